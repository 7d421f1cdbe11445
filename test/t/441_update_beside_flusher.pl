# ALTER EXTENSION UPDATE does not deadlock with a flusher that works between two of its scripts,
# nor with monitoring that reads several relations in one transaction.  While it waits for a reader,
# it keeps its turn, and write-back goes on.  Beside outdated SQL objects write-back waits for the
# update, and refuses whatever would lose a change.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my $t = MlcTest->new('update', bare => 1, buffer => 1);

sub waits
{
	my ($type) = @_;

	return $t->sql("SELECT count(*) FROM pg_locks JOIN pg_stat_activity USING (pid)
		WHERE backend_type = '$type' AND locktype <> 'advisory' AND NOT granted");
}

# The flusher has read the rejected changes, and will write the stamps.
# The two LOCKs stand for scripts that alter these tables in the other order.
sub deadlocks
{
	my ($faults) = @_;
	my $position = $t->log_position;

	$t->sql("CREATE EXTENSION mlcache VERSION '1.11'; CREATE TABLE counter (id int PRIMARY KEY, n int)");
	my $holder = $t->hold('flusher-before-prune');
	my $admin = MlcSession->new($t);

	$t->sql(q{SELECT mlcache.attach('counter', 'c:{id}', merge => '{"n": "sum", "insert": true}');
		SELECT mlcache.merge('c:1', '{"n": 1}')});
	$t->wait_held('flusher-before-prune');
	$admin->begin("SET mlcache.fault_points = '$faults'; BEGIN; ALTER EXTENSION mlcache UPDATE");
	$faults ? $admin->ask('LOCK mlcache.merge_stamp') : $t->wait_for('the update to wait', sub { waits('client backend') });
	is(scalar $t->node->psql('postgres', 'BEGIN; LOCK mlcache.rules IN ACCESS SHARE MODE NOWAIT'),
		0, 'the rules are free while it waits for a batch')
	  unless $faults;
	$holder->quit;
	$admin->ask('SELECT');
	$t->wait_for('the flusher to wait', sub { waits('mlcache flusher') });
	$admin->ask('LOCK mlcache.merge_rejected; COMMIT');
	$admin->quit;
	$t->is_soon('SELECT n FROM counter', 1, 'the change is flushed');
	$t->sql('DROP EXTENSION mlcache CASCADE; DROP TABLE counter');
	return $t->count_log(qr/deadlock detected/, $position);
}

$t->set_fault('flusher-before-prune=wait');
is(deadlocks(''), 0, 'the flusher waits for the whole update');
is(deadlocks('update-lock=skip'), 1, '... and without update-lock the two deadlock');

# The monitor reads one of the relations that the update locks, and the others once that waits.
# It takes only a reader's locks, since some of these views refuse to be read before the update.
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
		$monitor->ask("BEGIN; LOCK $first IN ACCESS SHARE MODE");
		$admin->begin('BEGIN; ALTER EXTENSION mlcache UPDATE');
		$t->wait_for('the update to wait', sub { waits('client backend') });
		my $said = $monitor->ask(join '', (map { "LOCK $_ IN ACCESS SHARE MODE; " } @locked), 'COMMIT');

		unlike($said . $admin->ask('ROLLBACK'), qr/ERROR/, "...and gets past a monitor that begins with $first");
	}
	$monitor->ask('BEGIN; LOCK mlcache.rules IN ACCESS SHARE MODE');
	like($admin->ask("SET lock_timeout = 10; ALTER EXTENSION mlcache UPDATE"), qr/lock timeout/, '...or ends at lock_timeout');
	$_->quit for $admin, $monitor;
	$t->sql('DROP EXTENSION mlcache');
}

$t->sql(q{CREATE EXTENSION mlcache VERSION '1.11'; CREATE TABLE counter (id int PRIMARY KEY, n int);
	SELECT mlcache.attach('counter', 'c:{id}', merge => '{"n": "sum", "insert": true}')});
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
$t->sql('DROP EXTENSION mlcache CASCADE; DROP TABLE counter');

# ---------- outdated SQL objects ----------

sub buffered
{
	return $t->redis->try('FCALL', 'mlc_merge', 1, $_[0], $t->ns, n => 100);
}

sub is_refused
{
	my ($statement) = @_;
	my (undef, undef, $said) = $t->node->psql('postgres', "\\set VERBOSITY verbose\n$statement");

	return like($said, qr/55000: .*ALTER EXTENSION mlcache UPDATE/, "refused: $statement");
}

# The switch and the column let this library store the rules, as that of 1.8 would have.
$t->set_fault('outdated-objects=skip');
$t->node->restart;
$t->sql(<<"SQL");
CREATE EXTENSION mlcache VERSION '1.8';
ALTER TABLE mlcache.attached_table ADD deletes boolean NOT NULL DEFAULT true;
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $t->redis->url ]}', $TIMEOUTS);
CREATE DOMAIN label AS text;
CREATE TABLE page (id int PRIMARY KEY, n int, title label) PARTITION BY RANGE (id);
CREATE TABLE page_low PARTITION OF page FOR VALUES FROM (0) TO (10);
CREATE TABLE counter (id int PRIMARY KEY, n int);
INSERT INTO page VALUES (1, 0, 'old');
INSERT INTO counter VALUES (1, 0);
SELECT mlcache.attach('page', 'p:{id}', merge => '{"n": "sum", "title": "last", "insert": true}');
SELECT mlcache.attach('counter', 'c:{id}', merge => '{"n": "sum", "insert": true}');
SQL
$t->set_fault('outdated-objects=skip, flusher-turn=skip');
$t->node->restart;
$t->sql("SELECT mlcache.flush('page')");
$t->wait_for('Redis to take a change', sub { $t->sql("SELECT mlcache.flush('page')"); buffered('p:1') eq 'ok' });
is(buffered('c:1'), 'ok', 'Redis acknowledges a change');
$t->sql(<<'SQL');
SELECT mlcache.merge('p:1', '{"n": 10, "title": "new"}'), mlcache.merge('c:1', '{"n": 10}');
ALTER TABLE mlcache.attached_table DROP deletes;
SQL
$t->node->stop;
$t->clear_fault;
$t->node->start;

my $rows = 'SELECT page.n, title, counter.n FROM page, counter';
my $taken = 0;

# What Redis still acknowledges before it is disarmed must arrive, too.
$t->wait_for('Redis to be disarmed', sub { buffered('c:1') eq 'unarmed' or !++$taken });
is_refused($_)
  for q{SELECT mlcache.merge('c:1', '{"n": 1}')}, "SELECT mlcache.flush('counter')",
  "UPDATE page SET title = 'lost'", 'INSERT INTO page VALUES (2)', 'DELETE FROM counter',
  'TRUNCATE counter', 'TRUNCATE page_low', 'ALTER TABLE counter RENAME n TO m',
  'ALTER TABLE counter ALTER n TYPE text', 'ALTER TABLE page_low DISABLE TRIGGER ALL',
  'ALTER TABLE page DETACH PARTITION page_low CONCURRENTLY', 'DROP TABLE page_low', 'DROP TABLE counter',
  'DROP DOMAIN label CASCADE', 'DROP EXTENSION mlcache CASCADE';
is($t->sql('SELECT count(*) FROM pg_inherits WHERE inhdetachpending'), 0, 'no partition is half detached');
is($t->sql('UPDATE counter SET n = n + 1 RETURNING n'), 1, 'an UPDATE that needs no stamp goes on');
is($t->sql('CREATE TABLE other (id int); ALTER TABLE other ADD n int; TRUNCATE other; DROP TABLE other; VACUUM page'),
	'', '...and so does DDL on other tables');
$t->node->command_ok([ 'pg_dump', '-f', PostgreSQL::Test::Utils::tempdir() . '/dump', 'postgres' ], 'pg_dump works');
is($t->sql("$rows; SELECT count(*) FROM mlcache.merge_queue; SELECT state FROM mlcache.buffer"),
	"0|old|1\n2\nopen", 'the changes wait in the queue and in Redis');

# A statement that began before the update has no hook to follow it.
($admin, $tool) = map { MlcSession->new($t) } 1, 2;
$admin->ask('BEGIN; LOCK counter');
$tool->begin('TRUNCATE counter');
$t->wait_for('TRUNCATE to wait', sub { waits('client backend') });
unlike($admin->ask('ALTER EXTENSION mlcache UPDATE; COMMIT'), qr/ERROR/, 'the update works');
like($tool->ask('SELECT'), qr/mlcache was updated while this statement ran/, 'a TRUNCATE that has waited for it is refused');
$_->quit for $admin, $tool;

$t->is_soon($rows, '110|new|' . (111 + 100 * $taken), 'every change arrives once, though nobody asks for a flush');
is($t->sql('TABLE mlcache.rejected'), '', '...and none is rejected');
$t->stop;
done_testing();
