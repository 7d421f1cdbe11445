# A dozing relay is woken for what concerns a cache or is waited for, and for no other commit.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

plan skip_all => 'it counts sleeps in /proc' unless -e "/proc/$$/status";

# A stream shortens the relay's naps.
my $t = MlcTest->new('wake_ups', no_tables => 1, server => "stream '1000'", conf => 'max_prepared_transactions = 2');

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE log (n int, line text);
ALTER TABLE log ALTER line SET STORAGE EXTERNAL;
CREATE TABLE logs (n int) PARTITION BY LIST (n);
CREATE TABLE logs_all PARTITION OF logs DEFAULT;
CREATE SEQUENCE counter;
CREATE TABLE item (id int PRIMARY KEY, n int);
CREATE TABLE firm (LIKE item INCLUDING ALL);
CREATE TABLE later (LIKE item INCLUDING ALL);
CREATE TABLE tree (LIKE item INCLUDING ALL) PARTITION BY LIST (id);
CREATE TABLE leaf PARTITION OF tree DEFAULT;
CREATE TABLE parent (id int PRIMARY KEY);
CREATE TABLE child (id int PRIMARY KEY REFERENCES parent ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED);
CREATE TABLE watched (n int);
CREATE TABLE cause (n int);
CREATE FUNCTION effect() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN UPDATE item SET n = n + 1; RETURN NULL; END $$;
CREATE CONSTRAINT TRIGGER effect AFTER INSERT ON cause INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION effect();
INSERT INTO item VALUES (1, 0);
INSERT INTO parent VALUES (1);
INSERT INTO child VALUES (1);
SELECT mlcache.attach(name::regclass, name || ':{id}') FROM unnest('{item,tree,child}'::text[]) name;
SELECT mlcache.attach('firm', 'firm:{id}', consistency => 'strong');
SELECT mlcache.watch('watched');
SQL
$t->quiesce;

my ($writer, $other) = map { MlcSession->new($t) } 1 .. 2;
my $relay = $t->running_relay;

# The session reads the rules before this table gets one.
$writer->ask("INSERT INTO later VALUES (-1)");
$t->set_relay_fault('relay-sleep-clock=skip');

# How often the relay has gone to sleep, once it sleeps.
sub sleeps
{
	my $count;

	$t->wait_for('a relay that sleeps',
		sub { ($count) = slurp_file("/proc/$relay/status") =~ /^State:\s+S.*^voluntary_ctxt_switches:\s+(\d+)/ms });
	return $count;
}

# ---------- commits that leave it alone ----------

my $commits = 40;
my %harmless = (
	'a table without rules' => 'INSERT INTO log VALUES (1)',
	'its TOAST' => "INSERT INTO log VALUES (1, repeat('x', 2100))",
	'its partition' => 'INSERT INTO logs VALUES (1)',
	'COPY' => "COPY log (n) FROM PROGRAM 'echo 1'",
	'a locked row under a rule' => 'SELECT FROM item FOR UPDATE',
	'a write under a rule that finds no row' => 'BEGIN; INSERT INTO log VALUES (1); DELETE FROM item WHERE id = 0; COMMIT',
	'a write under a rule that is rolled back' =>
	  'BEGIN; INSERT INTO log VALUES (1); SAVEPOINT s; UPDATE item SET n = 1; ROLLBACK TO s; COMMIT',
	'a sequence' => "SELECT setval('counter', 1)",
	'a large object' => 'SELECT lo_create(0)',
	'a message of somebody else' => "SELECT pg_logical_emit_message(true, 'other', 'text')",
	'a commit that would wait' => 'BEGIN; SET LOCAL mlcache.synchronous_apply = on; INSERT INTO log VALUES (1); COMMIT');

for my $kind (sort keys %harmless)
{
	my $before = sleeps();

	for (1 .. $commits)
	{
		$writer->ask($harmless{$kind});
		sleeps();
	}
	cmp_ok(sleeps() - $before, '<', $commits, "not woken each time by $kind");
}

# ---------- what wakes it ----------

# The relay has no timer, so it reads a row of the log only if the statements wake it.
sub wakes
{
	my ($name, @statements) = @_;
	my $lsn = $writer->ask('INSERT INTO log VALUES (1) RETURNING pg_current_wal_insert_lsn()');
	my $version = sprintf '%08x%08x%08x', 1, map { hex } split '/', $lsn;

	$writer->ask($_) for @statements;
	$t->is_soon("SELECT applied >= '$version' FROM mlcache.stat_servers", 't', "woken by $name");
	return;
}

wakes('a table with a rule', 'UPDATE item SET n = n + 1');
wakes('one beside another', 'BEGIN; INSERT INTO log VALUES (1); UPDATE item SET n = 0; INSERT INTO logs VALUES (1); COMMIT');
wakes('one in a savepoint', 'BEGIN; SAVEPOINT s; UPDATE item SET n = 0; COMMIT');
wakes('one in WITH', 'WITH changed AS (UPDATE item SET n = 0) SELECT 1');
wakes('its partition', 'INSERT INTO leaf VALUES (1)');
wakes('COPY', "COPY tree (id) FROM PROGRAM 'echo 2'");
wakes('TRUNCATE', 'TRUNCATE leaf');
wakes('DDL', 'ALTER TABLE tree ADD note text DEFAULT 1');
wakes('a cascade', 'DELETE FROM parent');
wakes('a deferred trigger', 'INSERT INTO cause VALUES (1)');
wakes('a strong rule', 'INSERT INTO firm VALUES (1)');
wakes('a watched table', 'INSERT INTO watched VALUES (1)');
wakes('a free key', "SELECT mlcache.set('free', 'value')");
wakes('a prepared transaction', "BEGIN; UPDATE item SET n = 0; PREPARE TRANSACTION 'p'", "COMMIT PREPARED 'p'");
wakes('a write without statistics', 'BEGIN; SET LOCAL track_counts = off; UPDATE item SET n = 0; COMMIT');
wakes('much WAL', "INSERT INTO log VALUES (1, repeat('x', 200000))");
wakes('last_commit_version()', 'SELECT mlcache.last_commit_version()');
wakes('a read with max_age', "SELECT mlcache.get('item:1', max_age => '0')");

$other->ask("SELECT mlcache.attach('later', 'later:{id}')");
$t->wait_applied;
wakes('a table that has got a rule since', 'INSERT INTO later VALUES (2)');

for my $table (qw(rule secret_mask))
{
	$writer->ask("CREATE TABLE new_$table (n int)");
	$other->ask("BEGIN; LOCK mlcache.$table");
	is($writer->ask("BEGIN; SET LOCAL lock_timeout = 1; INSERT INTO new_$table VALUES (7); COMMIT; TABLE new_$table"),
		7, "a commit does not wait for a lock on mlcache.$table");
	$other->ask('ROLLBACK');
}

# Two more turns, so that no reply of Redis is left to wake it.
$t->set_relay_fault('relay-sleep-clock=skip') for 1 .. 2;

# The timer returns with a reload, although the wait at this point has used up the signal.
my $turn = $t->hold('relay-turn');

$t->set_fault('relay-sleep-clock=skip', 'relay-turn=wait');
$t->wait_held('relay-turn');
$t->clear_fault;
$t->wait_for('the reload', sub { $t->sql('SHOW mlcache.fault_points') eq '' });
$turn->quit;
sleeps();
wakes('its timer');
$_->quit for $writer, $other;

$t->stop;
done_testing();
