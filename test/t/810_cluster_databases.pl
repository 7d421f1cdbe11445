# A Valkey Cluster that has a second database.  Valkey 9.0.3 and 9.1.0 apply the writes made during an atomic
# migration to that database, so such a move purges all masters.  So does a later failover of its receiver.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IPC::Run;
use List::Util qw(first);
use MlcKeys;
use Test::More;

IPC::Run::run([ $ENV{MLC_REDIS_SERVER}, '--version' ], '>', \my $version);
plan skip_all => 'it needs Valkey 9 or later' if $version !~ /^Valkey server v=(\d+)/ || $1 < 9;

my $t = MlcKeys->new('databases', conf => "mlcache.delete_delays = ''",
	cluster => { masters => 2, seeds => 2, args => [ '--cluster-databases', 2 ] });
my $cluster = $t->redis;
my $id = 0;

$t->apply("CREATE TABLE fence (n int); CREATE TABLE product (id int PRIMARY KEY);
	SELECT mlcache.attach('product', 'product:{id}', action => 'delete')");

sub in_database_1
{
	my ($key) = @_;
	my $master = $cluster->owner($cluster->slot($key));

	$master->command(@$_) for [ 'SELECT', 1 ], [ 'SET', $key, 'other' ], [ 'SELECT', 0 ];
	return;
}

# Caches the next key and product:0, and moves the hash slot of the former atomically.  Returns that key.
sub move_next
{
	my (%options) = @_;
	my $key = 'product:' . ++$id;
	my $slot = $cluster->slot($key);

	$t->quiesce;
	$t->wait_for_record;
	$t->put($key, 'product:0');
	in_database_1("{$key}job") if $options{beside};
	$cluster->move_range($slot, $slot, $options{to} // $cluster->other_master($key));
	return $key;
}

# Caches this key and one of the other master, and promotes the replica of a master.  Counts the keys that are left.
sub left_after_failover
{
	my ($key, $master) = @_;
	my $other = first { $cluster->other_master($_) != $cluster->other_master($key) } map { "product:$_" } 100 .. 200;

	$t->quiesce;
	$t->wait_for_record;
	$t->put($key, $other);
	$cluster->hand_over($master);
	$t->wait_for_record;
	$t->wait_applied;
	return scalar grep { $t->present($_) } $key, $other;
}

my $key = move_next();
my $giver = $cluster->other_master($key);

$t->wait_for_record;
is($t->present($key, 'product:0'), "$key,product:0", 'a move purges nothing while the second database is empty');
in_database_1($cluster->key_in($cluster->first_slot($giver)));
is(left_after_failover($key, $giver), 2, 'nor does a failover beside its keys, if the replica has received no move');

$key = move_next(beside => 1);
$t->is_soon(sub { $t->present($key, 'product:0') }, '', 'a move beside keys in the second database purges all masters');
is(left_after_failover($key, $cluster->owner($cluster->slot($key))), 0, 'and so does a failover of its receiver');

# The receiver is in no record yet.
$key = move_next(beside => 1, to => $cluster->add_node);
$t->is_soon(sub { $t->present($key, 'product:0') }, '', 'a move to an added master purges all too');

$t->sql('CREATE TABLE page (id int PRIMARY KEY); INSERT INTO page SELECT generate_series(1, 30)');
$t->wait_for_record;
in_database_1("page:$_") for 1 .. 30;
like($t->messages("SELECT mlcache.attach('page', 'page:{id}', action => 'delete')"),
	qr/Redis database 1 .*only database 0 of a cluster/s, 'attach advises no url that a cluster refuses');

$t->stop;
done_testing();
