# A Redis Cluster goes down in the middle of a batch, as it does for a moment before each election.
# Its masters then refuse every key, which must not be taken for hash slots that have moved.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('cluster_down', no_tables => 1, conf => 'mlcache.l1_size = 0',
	cluster => { masters => 1, replicas => 0, seeds => 1 });
my ($master) = $t->redis->masters;

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE item AS SELECT 1 AS id, 0 AS n; ALTER TABLE item ADD PRIMARY KEY (id);
SELECT mlcache.attach('item', key => 'item:{id}');
SQL
$t->wait_applied;
$t->set_relay_fault('relay-before-applying=wait', 'relay-before-applied=wait');

# A cluster is down while one of its hash slots has no master.
sub change_slot
{
	my ($command, $state) = @_;

	$master->command('CLUSTER', $command, 0);
	$t->wait_for("the state $state", sub { $master->command('CLUSTER', 'INFO') =~ /cluster_state:$state/ });
	return;
}

# The master takes the publications before and after the batch.  Returns the calls between them.
sub deliver_while_down
{
	my ($change) = @_;
	my ($before, $after) = map { $t->hold("relay-before-$_") } qw(applying applied);

	$t->sql($change);
	$t->wait_held('relay-before-applying');
	$master->command('CONFIG', 'RESETSTAT');
	change_slot('DELSLOTS', 'fail');
	$before->quit;
	$t->wait_held('relay-before-applied');
	my ($calls) = $master->command('INFO', 'commandstats') =~ /cmdstat_fcall:calls=(\d+)/;

	change_slot('ADDSLOTS', 'ok');
	$after->quit;
	$t->wait_applied;
	return $calls // 0;
}

for my $case ([ free => "SELECT mlcache.invalidate_tag('tag')" ], [ free => "SELECT mlcache.invalidate_pattern('fr*')" ],
	[ free => "SELECT mlcache.delete('free')" ], [ 'item:1' => 'UPDATE item SET n = 1' ])
{
	my ($key, $change) = @$case;

	$t->sql("SELECT mlcache.get('item:1'); SELECT mlcache.set('free', 'old', NULL, '{tag}')");
	$t->wait_applied;
	$t->wait_for('a copy', sub { $master->command('EXISTS', $key) });
	cmp_ok(deliver_while_down($change), '<', 100, "$change: the relay does not search each hash slot");
	is($master->command('GET', $key), undef, 'and removes the copy when the cluster is back');
}

# Without full coverage the cluster stays up.  The hash slot gets its master before the relay hears of it.
{
	my $slot = $t->redis->slot('item:1');

	$t->wait_for('a copy', sub { $t->sql("SELECT mlcache.get('item:1')"); $master->command('EXISTS', 'item:1') });
	$master->command('CONFIG', 'SET', 'cluster-require-full-coverage', 'no');
	$master->command('CLUSTER', 'DELSLOTS', $slot);
	$master->command('CONFIG', 'RESETSTAT');
	$t->wait_for('the relay to have that map',
		sub { $master->command('INFO', 'commandstats') =~ /cmdstat_cluster\|slots:calls=(\d+)/ && $1 > 2 });
	$t->sql('INSERT INTO item VALUES (2, 0)');
	$t->wait_applied;

	my $before = $t->hold('relay-before-applying');
	$t->sql('UPDATE item SET n = 2');
	$t->wait_held('relay-before-applying');
	$master->command('CLUSTER', 'ADDSLOTS', $slot);
	$before->quit;
	$t->wait_applied;
	is($master->command('GET', 'item:1'), undef, 'a change reaches a hash slot that had no master on the map');
}

$t->stop;
done_testing();
