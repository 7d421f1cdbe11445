# A purge in steps in a Redis Cluster, where masters fail and come, and keys move.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('purge_steps_cluster', no_refill => 1, cluster => {}, no_tables => 1);
my $cluster = $t->redis;

sub owner { return $cluster->owner($cluster->slot($_[0])) }
sub entries { return map { @{ $_->command('KEYS', 'item:*') } } $cluster->masters }

# Commits, and waits until these masters are armed and have had it.
sub deliver
{
	my ($sql, @masters) = @_;
	my $version = $t->sql("$sql; SELECT mlcache.last_commit_version()");

	for my $master (@masters)
	{
		$t->wait_for("delivery of $sql", sub {
			my $state = $master->try('FCALL', 'mlc_state', 0, $t->ns);
			return ref $state eq 'ARRAY' && $state->[1] ge $version && $state->[4];
		});
	}
	return $version;
}

# Each master is large, since one that is slow to answer is not counted.
for my $tag (qw(a b c))
{
	owner($tag)->command('MSET', map { ("{$tag}$_", 'x') } 1 .. 20_000);
}
$t->sql("CREATE TABLE fence (n int); CREATE TABLE item (id int PRIMARY KEY, v text);"
	  . " SELECT mlcache.attach('item', key => 'item:{id}', action => 'replicate')");
$t->wait_applied;
$t->sql("INSERT INTO item SELECT generate_series(1, 300), 'old'");
$t->wait_applied;

$t->set_relay_fault('void-step=skip');
my $version = deliver("TRUNCATE item; INSERT INTO item VALUES (1, 'new')", $cluster->masters);
is(scalar entries(), 300, 'the entries are still there');
is($t->sql("SELECT count(mlcache.get('item:' || n)) FROM generate_series(100, 130) n"), 0, '...but void');

my $failing = owner('item:2');
$failing->command('SET', '{item:2}written', 1);
$failing->command('WAIT', 1, 60_000);
deliver('INSERT INTO fence VALUES (1)', $cluster->fail_over($failing));
$cluster->wait_ok(2);
like($cluster->command('GET', 'item:2'), qr/old/, 'a promoted replica has them');
is($t->look_up('item:2'), 'lease', '...as void');

my $new = $cluster->start_node;
$new->command('CLUSTER', 'MEET', '127.0.0.1', $_->{port}, $_->command(qw(CONFIG GET cluster-port))->[1])
  for grep { $_ != $new } $cluster->running;
$t->wait_for('the new node', sub { !grep { !MlcCluster::knows($_, 7) } grep { $_ != $new } $cluster->running });
$cluster->wait_ok(2);
$cluster->move_slot($cluster->slot('item:3'), $new);
deliver('INSERT INTO fence VALUES (1)', $new);
like($new->command('FCALL', 'mlc_voids', 0, $t->ns)->[0], qr/^item:\{id\}\t/, 'a new master is told of the floor');
is($t->sql("SELECT mlcache.wait_applied('$version', '0 s')"), 'f', 'wait_applied still waits');
$t->clear_fault;
$t->wait_applied;

$t->sql("INSERT INTO item SELECT generate_series(2, 300), 'old'");
$t->wait_applied;
# A master that is set aside for being slow is left to the scan.
$t->set_relay_fault('void-scan=skip', 'relay-aside=skip');
$t->sql("BEGIN; TRUNCATE item; INSERT INTO item VALUES (1, 'new'); COMMIT");
$t->wait_for('the roster', sub { entries() <= 1 });
is_deeply([ entries() ], ['item:1'], 'every master removes the keys of truncated rows without a scan');
$t->clear_fault;
$t->wait_applied;

# An entry and its guard are on different masters for the whole of a purge.
$t->sql("INSERT INTO item SELECT generate_series(2, 300), 'old'");
$t->wait_applied;
my $calls = 0;
$cluster->move_slot($cluster->slot('item:5'), $new, batch => 1, between => sub {
	return if ++$calls != 2;
	$t->sql("TRUNCATE item; INSERT INTO item VALUES (1, 'new')");
	$t->wait_applied;
	is_deeply([ entries() ], ['item:1'], 'only the new row is left, also of a slot on its way');
	is_deeply([ $cluster->copies('mlc:{item:5}') ], [], '...and no guard');
});
is_deeply([ map { @{ $_->command('FCALL', 'mlc_voids', 0, $t->ns) } } $cluster->masters ], [], 'no floor stays');

# Any other removal must find such a key, too, after one of another slot.
my ($before, $moving) = sort { $cluster->slot($a) <=> $cluster->slot($b) }
  grep { owner($_) == owner('a') } map { "other:$_" } 1 .. 30;
my $source = owner($moving);
$source->command('UNLINK', map { "{a}$_" } 1 .. 20_000);
for my $call ([ 'mlc_remove', 0, $t->ns, '', $before, $moving ], [ 'mlc_purge', 0, $t->ns, 0, 1000, 'other:*' ])
{
	$source->command('MSET', $_, 1, "mlc:{$_}", 1) for $before, $moving;
	$source->command('CLUSTER', 'SETSLOT', $cluster->slot($moving), 'MIGRATING', $new->command('CLUSTER', 'MYID'));
	while (my $cursor = $source->command('FCALL', @$call)->[0])
	{
		$call->[3] = $cursor;
	}
	is_deeply($source->command('KEYS', '*other:*'), [], "$call->[0] removes a key that has yet to move");
	$source->command('CLUSTER', 'SETSLOT', $cluster->slot($moving), 'STABLE');
}

$t->stop;
done_testing(12);
