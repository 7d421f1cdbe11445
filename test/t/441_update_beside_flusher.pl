# ALTER EXTENSION UPDATE does not deadlock with a flusher that works between two of its scripts,
# nor with monitoring that reads several relations in one transaction.  While it waits for a reader,
# it keeps its turn, and write-back goes on.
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
	is(scalar $t->node->psql('postgres', 'BEGIN; LOCK mlcache.rules IN ACCESS SHARE MODE NOWAIT'),
		0, 'the rules are free while it waits for a batch')
	  unless $faults;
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

# The monitor reads one of the relations that the update locks, and the others once that waits.
$t->clear_fault;
for my $release ('1.7', '1.8')
{
	my ($admin, $monitor) = map { MlcSession->new($t) } 1, 2;

	$t->sql("CREATE EXTENSION mlcache VERSION '$release'");
	my @locked = split /\n/, $t->sql(q{BEGIN;
		CREATE TEMP TABLE old AS SELECT oid FROM pg_class WHERE relnamespace = 'mlcache'::regnamespace AND relkind IN ('r', 'v');
		ALTER EXTENSION mlcache UPDATE;
		SELECT oid::regclass FROM old JOIN pg_locks ON relation = oid AND mode = 'AccessExclusiveLock' ORDER BY 1;
		ROLLBACK});

	cmp_ok(scalar @locked, '>', 1, "the update from $release locks several relations");
	for my $first (@locked)
	{
		$monitor->ask("BEGIN; SELECT FROM $first");
		$admin->begin('BEGIN; ALTER EXTENSION mlcache UPDATE');
		$t->wait_for('the update to wait', sub { waits('client backend') });
		my $said = $monitor->ask(join '', (map { "SELECT FROM $_; " } @locked), 'COMMIT');

		unlike($said . $admin->ask('ROLLBACK'), qr/ERROR/, "...and gets past a monitor that begins with $first");
	}
	$monitor->ask('BEGIN; SELECT FROM mlcache.rules');
	like($admin->ask("SET lock_timeout = 10; ALTER EXTENSION mlcache UPDATE"), qr/lock timeout/, '...or ends at lock_timeout');
	$_->quit for $admin, $monitor;
	$t->sql('DROP EXTENSION mlcache');
}

$t->sql(q{CREATE EXTENSION mlcache VERSION '1.8'; CREATE TABLE counter (id int PRIMARY KEY, n int);
	SELECT mlcache.attach('counter', 'c:{id}', merge => '{"n": "sum"}')});
my ($admin, $monitor, $dump, $tool) = map { MlcSession->new($t) } 1 .. 4;
my $advisory_waits = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted";

sub wait_in_queue
{
	my ($relation, $mode) = @_;

	return $t->wait_for("a wait for $relation", sub {
		$t->sql("SELECT count(*) FROM pg_locks WHERE relation = 'mlcache.$relation'::regclass AND mode = '$mode' AND NOT granted");
	});
}

$monitor->ask('BEGIN; SELECT FROM mlcache.rules');
$admin->begin('BEGIN; ALTER EXTENSION mlcache UPDATE');
$t->wait_for('the update to wait', sub { waits('client backend') });
$t->sql(q{SELECT mlcache.merge('c:1', '{"n": 1}')});
$t->is_soon('SELECT n FROM counter', 1, 'write-back goes on while the update waits');
unlike($monitor->ask("SELECT mlcache.flush('counter')"), qr/ERROR/, '...also for the reader that it waits for');
$monitor->begin('COMMIT AND CHAIN; SELECT FROM mlcache.rules');
is($admin->ask('ROLLBACK'), '', 'the update comes before the next transaction of that reader');

# The monitor queues behind the update for the table, and holds the view that the update needs next.
# A second migration tool waits for the lock of the first, and is no part of that circle.
$monitor->ask('SELECT');
$admin->ask('SELECT pg_advisory_lock(1)');
$tool->begin('BEGIN; SELECT pg_advisory_xact_lock(1)');
$t->wait_for('the second tool to wait', sub { $t->sql($advisory_waits) });
$dump->ask('BEGIN; LOCK mlcache.attached_table IN ACCESS SHARE MODE');
$admin->begin('BEGIN; ALTER EXTENSION mlcache UPDATE');
wait_in_queue('attached_table', 'AccessExclusiveLock');
is($t->sql('SELECT key FROM mlcache.rules'), 'c:{id}', 'the rules can be read while the update waits for a dump');
is($t->sql("SET lock_timeout = '1min'; SELECT count(*) >= 0 FROM mlcache.health()"), 't', '...and health() answers');
$monitor->begin('SELECT FROM mlcache.attached_table');
wait_in_queue('attached_table', 'AccessShareLock');
$dump->ask('COMMIT');
unlike($monitor->ask('COMMIT'), qr/ERROR/, 'the update gives way to a second reader');
is($admin->ask('ROLLBACK'), '', '...and then gets through');

# This reader is part of a circle that no rollback of the update ends.
$monitor->ask('BEGIN; SELECT FROM mlcache.rules');
$monitor->begin('SELECT pg_advisory_xact_lock_shared(1); COMMIT');
$t->wait_for('the reader to wait', sub { $t->sql($advisory_waits) == 2 });
like($admin->ask('ALTER EXTENSION mlcache UPDATE'), qr/deadlock detected/, 'it gives up if a reader waits for its session');
$admin->ask('SELECT pg_advisory_unlock(1)');
$tool->ask('COMMIT');
unlike($monitor->ask('SELECT') . $admin->ask('ALTER EXTENSION mlcache UPDATE'), qr/ERROR/, '...and both work after that');
$_->quit for $admin, $monitor, $dump, $tool;
$t->stop;
done_testing();
