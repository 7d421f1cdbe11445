# ALTER EXTENSION UPDATE does not deadlock with a flusher that works between two of its scripts.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('update', bare => 1);

sub waits
{
	my ($type) = @_;

	return $t->sql("SELECT count(*) FROM pg_locks JOIN pg_stat_activity USING (pid)
		WHERE backend_type = '$type' AND locktype <> 'advisory' AND NOT granted");
}

# The flusher has read the rejected changes, and will write a table that the script of 1.2 locks.
# LOCK stands for a later script that alters the first table.
sub deadlocks
{
	my ($faults) = @_;
	my $position = $t->log_position;

	$t->sql("CREATE EXTENSION mlcache VERSION '1.1'; CREATE TABLE counter (id int PRIMARY KEY, n int)");
	my $holder = $t->hold('flusher-before-prune');
	my $admin = MlcSession->new($t);

	$t->sql(q{SELECT mlcache.attach('counter', 'c:{id}', merge => '{"n": "sum"}');
		SELECT mlcache.merge('c:1', '{"n": 1}')});
	$t->wait_held('flusher-before-prune');
	$admin->begin("SET mlcache.fault_points = '$faults'; BEGIN; ALTER EXTENSION mlcache UPDATE TO '1.2'");
	$faults ? $admin->ask('SELECT') : $t->wait_for('the update to wait', sub { waits('client backend') });
	$holder->quit;
	$admin->ask('SELECT');
	$t->wait_for('the flusher to wait', sub { waits('mlcache flusher') });
	$admin->ask('ALTER EXTENSION mlcache UPDATE; LOCK mlcache.merge_rejected; COMMIT');
	$admin->quit;
	$t->is_soon('SELECT n FROM counter', 1, 'the change is flushed');
	$t->sql('DROP EXTENSION mlcache CASCADE; DROP TABLE counter');
	return $t->count_log(qr/deadlock detected/, $position);
}

$t->set_fault('flusher-before-prune=wait');
is(deadlocks(''), 0, 'the flusher waits for the whole update');
is(deadlocks('update-lock=skip'), 1, '... and without update-lock the two deadlock');
$t->stop;
done_testing();
