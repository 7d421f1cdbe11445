# mlcache.synchronous_apply and max_age => '0': a read shows every commit that has returned.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my $t = MlcTest->new('synchronous', no_deadline => 1, no_tables => 1);

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE plain (id int PRIMARY KEY, n int);
CREATE TABLE weak (LIKE plain INCLUDING ALL);
CREATE TABLE triggered (LIKE plain INCLUDING ALL);
CREATE TABLE tagged (LIKE plain INCLUDING ALL);
CREATE TABLE watched (LIKE plain INCLUDING ALL);
CREATE TABLE part (LIKE plain INCLUDING ALL) PARTITION BY RANGE (id);
CREATE TABLE part1 PARTITION OF part DEFAULT;
CREATE TABLE maker (LIKE plain INCLUDING ALL);
CREATE TABLE item (id int PRIMARY KEY, maker_id int);
CREATE INDEX ON item (maker_id);
INSERT INTO item VALUES (5, 1);
SELECT mlcache.attach('plain', key => 'plain:{id}');
SELECT mlcache.attach('weak', key => 'weak:{id}', consistency => 'weak');
SELECT mlcache.attach('triggered', key => 'triggered:{id}', capture => 'trigger');
SELECT mlcache.attach('tagged', tag => 'tagged:{id}');
SELECT mlcache.attach('part', key => 'part:{id}');
SELECT mlcache.watch('watched');
SELECT mlcache.attach_query('item:{id}', 'SELECT n FROM item i JOIN maker m ON m.id = maker_id WHERE i.id = $1');
SQL

my %reads = (
	(map { $_ => "get('$_:1')" } qw(plain weak triggered)),
	part1 => "get('part:1')",
	maker => "get('item:5')",
	watched => "query('SELECT n FROM watched')",
	tagged => "fetch('tagged', 'SELECT n FROM tagged', tags => '{tagged:1}')");
$t->sql("INSERT INTO $_ VALUES (1, 0)") for keys %reads;
$t->quiesce;

my $writer = MlcSession->new($t);
my $reader = MlcSession->new($t);
my $pid = $writer->ask('SELECT pg_backend_pid()');

sub shown { return $reader->ask("SELECT mlcache.$_[0]") =~ /"n":(\d+)/ ? $1 : 'nothing' }
sub source { return $reader->ask('SELECT source FROM mlcache.last_read()') }

sub hold_relay
{
	my $holder = $t->hold('relay-turn');

	$t->wait_held('relay-turn');
	return $holder;
}

$t->set_relay_fault('relay-turn=wait');
$writer->ask("SET mlcache.synchronous_apply = on");

# ---------- a commit that waits ----------

for my $table (sort keys %reads)
{
	shown($reads{$table});

	my $holder = hold_relay();

	$writer->begin("UPDATE $table SET n = 1");
	$t->is_soon("SELECT n, (SELECT count(*) FROM pg_locks WHERE pid = $pid), "
		  . "(SELECT wait_event_type FROM pg_stat_activity WHERE pid = $pid) FROM $table",
		'1|0|Extension', "$table: the commit is visible, and waits without locks");
	is(shown($reads{$table}), 0, "$table: while the old copy is served");
	$holder->quit;
	is($writer->ask('SELECT') . shown($reads{$table}), 1, "$table: when it has returned, the new one is");
}

is($writer->ask('ALTER TABLE watched RENAME n TO m; ALTER TABLE watched RENAME m TO n'),
	'', 'DDL, whose lock the relay waits for, does not wait in vain');

my $holder = hold_relay();

$writer->ask("SET mlcache.synchronous_apply_timeout = '10 ms'");
is($writer->ask($_), '', "no wait: $_")
  for 'INSERT INTO fence VALUES (1)', 'UPDATE plain SET n = 2 WHERE id = 9', 'CREATE TABLE other (n text)',
  'BEGIN; SAVEPOINT s; DELETE FROM plain; ROLLBACK TO s; INSERT INTO fence VALUES (1); COMMIT',
  'BEGIN; DELETE FROM plain; ROLLBACK',
  'BEGIN; SET LOCAL mlcache.synchronous_apply = off; UPDATE weak SET n = 2; COMMIT';
like($writer->ask($_), qr/WARNING:  the transaction is committed, but caches may not show it yet/, "it gives up: $_")
  for 'UPDATE plain SET n = 2', 'BEGIN; SAVEPOINT s; UPDATE plain SET n = 3; RELEASE s; COMMIT', 'TRUNCATE part',
  "COPY weak FROM PROGRAM 'echo 2,0' CSV", "SELECT mlcache.invalidate('plain:1')",
  "BEGIN; UPDATE plain SET n = 4; PREPARE TRANSACTION 'p'; COMMIT PREPARED 'p'",
  "BEGIN; SET LOCAL mlcache.fault_points = 'synchronous-tables=skip'; UPDATE plain SET n = 4; COMMIT",
  'SET track_counts = off; UPDATE plain SET n = 5; RESET track_counts';

$writer->ask('RESET mlcache.synchronous_apply_timeout');
$writer->begin('UPDATE plain SET n = 6');
$t->is_soon("SELECT n, wait_event_type FROM plain, pg_stat_activity WHERE pid = $pid", '6|Extension', 'a commit waits');
$t->sql("SELECT pg_cancel_backend($pid)");
like($writer->ask('SELECT'), qr/^(?!.*ERROR).*The wait was canceled/s, 'a cancel ends the wait, and is no error');
$holder->quit;

# ---------- max_age => '0' ----------

my $newest = "get('plain:1', max_age => '0')";

$writer->ask('RESET mlcache.synchronous_apply');
$reader->ask("SET mlcache.fault_points = 'read-age-moment=skip'");
$t->wait_applied;
shown($newest);
is(shown($newest) . source(), '6L1', 'max_age 0 hits');

my $reader_pid = $reader->ask('SELECT pg_backend_pid()');

$holder = hold_relay();
$writer->ask('UPDATE plain SET n = 7');
$reader->begin("SELECT mlcache.$newest");
$t->is_soon("SELECT wait_event_type FROM pg_stat_activity WHERE pid = $reader_pid", 'Extension', 'it waits for the relay');
$holder->quit;
like($reader->ask('SELECT source FROM mlcache.last_read()'), qr/"n":7.*load/s, 'and then fills');

$holder = hold_relay();
$writer->ask('UPDATE plain SET n = 8');
$reader->ask('RESET mlcache.fault_points');
is(shown($reads{plain}) . shown($newest) . source(), '78row', 'if the relay does not come, it reads the row');
$holder->quit;

# ---------- a server that is away ----------

my $second = MlcRedis->new('second')->start;

$t->sql("CREATE SERVER second FOREIGN DATA WRAPPER mlcache OPTIONS (url '" . $second->url . "')");
$t->wait_applied;
$second->stop;
$t->is_soon(sub { $t->stat('state', 'second') }, 'down', 'one of two servers is down');
$writer->ask("SET mlcache.synchronous_apply = on; SET mlcache.synchronous_apply_timeout = '1 s'");
like($writer->ask('UPDATE weak SET n = 3'), qr/WARNING/, 'a commit waits for it in vain');
shown($reads{plain});
like($writer->ask('UPDATE plain SET n = 9'), qr/a server is down or paused/, 'the next one gives up early');
is(shown($reads{plain}), 9, 'but not before the other server has its change');

$_->quit for $writer, $reader;

# ---------- the postmaster is killed while commits wait ----------

$t->sql('DROP SERVER second');
$t->wait_applied;

my @sessions = (hold_relay(), $t->hold('results-before-stamp'));
my %waits = (plain => 'synchronous_apply = on', weak => "fault_points = 'results-before-stamp=wait'");

for my $table (sort keys %waits)
{
	$writer = MlcSession->new($t);
	push @sessions, $writer->{psql};
	$pid = $writer->ask("CREATE TEMP TABLE own (); SET mlcache.$waits{$table}; SELECT pg_backend_pid()");
	$writer->begin("UPDATE $table SET n = 10");
	$t->is_soon("SELECT n, wait_event_type IN ('Extension', 'Lock') FROM $table, pg_stat_activity WHERE id = 1 AND pid = $pid",
		'10|t', "a commit waits for $waits{$table}");
}
$t->node->crash_postmaster;
$_->{run}->kill_kill for @sessions;
unlike(slurp_file($t->node->logfile), qr/PANIC/, 'they end with the postmaster, and none is said to have failed');

# The relay waits at a fault point outside of any transaction.  A busy session outlives it.
my $holder = hold_relay();

$holder->query_safe(<<'SQL');
CREATE FUNCTION outlive_waiter() RETURNS text LANGUAGE plpgsql AS $$
DECLARE
	waiter int := pid FROM pg_locks WHERE NOT granted;
BEGIN
	SET application_name = busy;
	WHILE waiter IN (SELECT pid FROM pg_stat_activity) LOOP
		PERFORM pg_stat_clear_snapshot();
	END LOOP;
	PERFORM pg_advisory_unlock_all();
	RETURN 'released';
END $$;
SQL
$holder->query_until(qr/begun\n/, "\\echo begun\nSELECT outlive_waiter();\n");
$t->is_soon("SELECT count(*) FROM pg_stat_activity WHERE application_name = 'busy'", 1, 'a session is busy');
$t->node->crash_postmaster;
is($holder->query_until(qr/\n/, ''), "released\n", 'it can release a lock whose waiter has ended with the postmaster');
$holder->{run}->kill_kill;
$t->stop;
done_testing();
