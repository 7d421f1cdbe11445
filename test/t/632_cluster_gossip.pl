# Masters without hash slots come and go in the gossip of a cluster.  That purges nothing, unless keys
# have missed changes there.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcListed;
use Test::More;

my $t = MlcListed->new('cluster_gossip', cluster => { replicas => 0, args => [qw(--cluster-allow-replica-migration no)] },
	patient => 1, conf => "mlcache.delete_delays = ''\nmlcache.l1_size = 0");
my $cluster = $t->redis;
my @masters = $cluster->masters;
my $slot = $cluster->slot('page:a');

# The record is renewed after a move.
sub move_to
{
	my ($master) = @_;

	$cluster->move_slot($slot, $master);
	return $t->wait_recorded;
}

sub move_on { return move_to($masters[ $cluster->owner($slot) == $masters[0] ? 1 : 0 ]) }

$t->sql('CREATE TABLE fence (n int)');
$t->attach_pages;
$t->wait_recorded;
my $position = $t->log_position;
my $former;

$t->without_relay(sub { $former = $cluster->add_node; $masters[0]->command('SAVE') });
$t->wait_for('the record to have it', sub { $t->record =~ / $former->{port} 0 / });
$t->behind_relay(sub { $cluster->restart($masters[0]) });
$t->wait_recorded;
is($t->count_log(qr/is purged/, $position), 0, 'a new node does not outdate the snapshot of a master');

move_to($former);
$t->put('page:a');
move_on();
is($t->present('page:a'), 'page:a', 'the key of a master that is emptied stays');

SKIP:
{
	skip 'from Redis 7.2 on, all nodes forget a node together', scalar @masters
	  if $former->info('server', 'redis_version') !~ /^7\.0\./;
	for my $i (0 .. $#masters)
	{
		my @unaware = grep { $_ != $masters[$i] } @masters;

		$t->put('page:a');
		$_->command('CLUSTER', 'FORGET', $former->{id}) for @unaware;
		move_on();
		$cluster->meet($former, $_) for @unaware;
		$t->wait_for('all to know it again', sub { !grep { !MlcCluster::knows($_, 4) } @unaware });
		move_on();
		is($t->present('page:a'), 'page:a', "...also if only master $i has known of it for a time");
	}
}

# It gets an entry, misses its change, gives it back and becomes a replica, which no survey asks.
{
	my $of_item = $cluster->slot('item:1');
	my $owner = $cluster->owner($of_item);
	my $read = "SELECT mlcache.get('item:1')::json ->> 'n'";

	$t->apply("CREATE TABLE item (id int PRIMARY KEY, n int); INSERT INTO item VALUES (1, 0);
		SELECT mlcache.attach('item', 'item:{id}')");
	$t->wait_for('an entry', sub { $t->sql($read); $t->present('item:1') });
	$former->command(qw(CONFIG SET cluster-allow-replica-migration yes));
	$cluster->move_keys($of_item, $former);
	$t->apply('UPDATE item SET n = 1');
	$t->quiesce;
	$t->wait_for('the record to have the move', sub { $t->record =~ / $former->{port} 0 $of_item / });
	$t->without_relay(sub {
		$cluster->move_slot($of_item, $_) for $former, $owner;
		$t->wait_for('the gossip', sub { !grep { $_->command('CLUSTER', 'NODES') !~ /^$former->{id} \S+ slave/m } @masters });
	});
	$t->wait_recorded;
	is($t->sql($read), 1, 'keys that have passed through a master that is a replica now are purged');
}
$t->stop;
done_testing();
