# Write-back beside open transactions, and at the beginning and end of a rule.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcBuffer;
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('beside', drops => 1, no_tables => 1,
	buffer => 1, conf => "max_prepared_transactions = 1\ntimezone = 'Asia/Tokyo'");
my $load = MlcBuffer->new($t);
my ($one, $other) = map { MlcSession->new($t) } 1, 2;
my $flushers = "FROM pg_stat_activity WHERE backend_type = 'mlcache flusher'";

sub add { return join '', map { "SELECT FROM mlcache.merge('$_', '{\"n\": 1}');" } @_ }
sub n_of { return "SELECT n FROM t WHERE id = $_[0]" }
sub peek { return $t->redis->command('FCALL_RO', 'mlc_peek', 1, $_[0], $t->ns) }

sub becomes
{
	my ($sql, $expected, $what) = @_;

	$t->is_soon($sql, $expected, $what);
}

# Until the flusher has been through the buffer and the queue so many times.
sub passes { $t->sql("SELECT mlcache.flush('account');" x $_[0]) }

$t->sql(<<'SQL');
CREATE TABLE t (id int PRIMARY KEY, n int DEFAULT 0, stock int DEFAULT 5 CHECK (stock >= 0),
	sold int DEFAULT 0, title text) PARTITION BY HASH (id);
CREATE TABLE t0 PARTITION OF t FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE t1 PARTITION OF t FOR VALUES WITH (MODULUS 2, REMAINDER 1);
INSERT INTO t SELECT generate_series(1, 100);
SELECT mlcache.attach('t', 't:{id}', action => 'update',
	merge => '{"n": "sum", "stock": "sum", "sold": "sum", "title": "last", "insert": true}');
CREATE TABLE thread (id serial PRIMARY KEY, title text NOT NULL, n int DEFAULT 0, zone text);
SELECT mlcache.attach('thread', 'thread:{id}', merge => '{"n": "sum", "insert": true}');
SQL
$load->merge('t:1', n => 0);

# ---------- a commit is visible before it has announced its rule ----------

$t->set_fault('flusher-before-survey=wait');
passes(2);

my ($flusher, $committer) = map { $t->hold($_) } qw(flusher-before-survey commit-before-invalidations);

# Any change of rules makes the flusher look for changes that have none.
$t->sql(<<'SQL');
CREATE TABLE late (id int PRIMARY KEY, n int); INSERT INTO late VALUES (1, 0);
SELECT mlcache.attach('late', 'other:{id}');
SQL
$t->wait_held('flusher-before-survey');
$one->begin(<<'SQL' . add('late:1') . 'COMMIT');
BEGIN; SET LOCAL mlcache.fault_points = 'commit-before-invalidations=wait';
SELECT FROM mlcache.attach('late', 'late:{id}', merge => '{"n": "sum", "insert": true}');
SQL
$t->wait_held('commit-before-invalidations');
$flusher->quit;
passes(2);
$committer->quit;
$one->ask('SELECT');
$t->clear_fault;
becomes('SELECT n, (SELECT count(*) FROM mlcache.rejected) FROM late', '1|0', 'a merge in the transaction of attach is applied');
$t->sql('DROP TABLE late');

# ---------- a row that is being inserted ----------

$one->ask("BEGIN; INSERT INTO thread (title) VALUES ('new')");
$load->merge('thread:1', n => 10);
$t->sql(add('thread:1'));
passes(2);
$other->begin("SELECT mlcache.flush('thread')");
becomes("SELECT count(*) FROM pg_locks WHERE locktype = 'transactionid' AND NOT granted", 1, 'flush() waits for an INSERT');
$one->ask('COMMIT');
is($other->ask('SELECT n FROM thread') =~ s/^\s+//r, 11, 'and the changes reach its row');
$one->ask("BEGIN; INSERT INTO thread (title) VALUES ('undone')");
$t->sql(add('thread:2'));
passes(2);
$one->ask('ROLLBACK');
becomes('SELECT key, sqlstate FROM mlcache.rejected', 'thread:2|P0002', 'after a rollback they are listed');
$t->sql('DELETE FROM mlcache.rejected');

# ---------- the server's own settings ----------

$t->sql(<<'SQL');
CREATE FUNCTION zone() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.zone = current_setting('TimeZone'); RETURN NEW; END $$;
CREATE TRIGGER zone BEFORE UPDATE ON thread FOR EACH ROW EXECUTE FUNCTION zone();
SQL
my $zone = 'SET TimeZone = UTC;' . add('thread:1') . "SELECT FROM mlcache.flush('thread'); SELECT zone FROM thread";
is($t->sql($zone), 'Asia/Tokyo', "a trigger sees the server's time zone");
$t->sql("ALTER SYSTEM SET timezone = 'Europe/Paris'; SELECT pg_reload_conf()");
becomes($zone, 'Europe/Paris', '...also after a reload');

# ---------- waiting writes nothing ----------

my $places = 'SELECT count(*), sum(position) FROM mlcache.merge_queue';
$t->sql(<<'SQL');
CREATE FUNCTION climb() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN UPDATE t SET n = n WHERE id = 1; RETURN NULL; END $$;
CREATE TRIGGER climb AFTER UPDATE ON thread FOR EACH ROW EXECUTE FUNCTION climb();
SQL
for my $hold ('UPDATE t SET title = title', 'SELECT FROM t FOR SHARE')
{
	$t->sql('UPDATE t SET n = 0');
	$one->ask("BEGIN; $hold");
	$other->ask('BEGIN; SELECT FROM t FOR KEY SHARE');
	$t->sql(add(map { "t:$_" } 1 .. 50));
	$load->merge('t:51', n => 1);
	passes(3);
	my $before = $t->sql($places);
	passes(5);
	is($t->sql($places), $before, "$hold: changes that wait are left where they are");
	is($t->sql("SELECT sum((mlcache.get('t:' || id)::json ->> 'n')::int) FROM t"), 51, '...and reads show them');
	$one->ask('COMMIT');
	becomes('SELECT sum(n) FROM t', 51, '...until the holder has ended');
	$other->ask('COMMIT');
}
$one->ask('BEGIN; UPDATE t SET title = title');
$t->sql(add('thread:1'));
becomes('SELECT count(*) FROM mlcache.merge_queue WHERE position < 0', 1, 'a change whose trigger meets a lock is parked');
$one->ask('COMMIT');
becomes('SELECT count(*) FROM mlcache.merge_queue', 0, '...and tried again');
$t->sql('DROP TRIGGER climb ON thread; UPDATE t SET n = 0');

# ---------- reads do not go through what has been applied ----------

sub pages
{
	my $plan = $t->sql(add('t:1') . "SELECT FROM mlcache.get('t:1'); BEGIN;" . add('t:1')
		  . "EXPLAIN (ANALYZE, BUFFERS) SELECT mlcache.get('t:1'); ROLLBACK");

	return $plan =~ /shared hit=(\d+)/ ? $1 : die $plan;
}

$one->ask('BEGIN;' . add('t:1') . 'UPDATE t SET title = title WHERE id = 2');
$t->sql(add('t:2') . q{SELECT count(mlcache.merge('t:1', '{"n": 1}')) FROM generate_series(1, 20000)});
becomes(n_of(1), 20000, 'changes pass an open merge and a locked row');
passes(2);
cmp_ok(pages(), '<', 150, 'and a read does not touch their 400 pages');
$one->ask(add('t:3'));
becomes(n_of(1), 20001, 'the flusher goes on');
like($one->ask("SELECT mlcache.get('t:1')"), qr/"n":20002,/, 'the open transaction sees its own change');
$t->set_fault('flusher-turn=skip');
passes(2);
$one->ask('COMMIT');
like($t->sql("SELECT mlcache.get('t:1')"), qr/"n":20002,/, 'others see it from its commit on');
$t->clear_fault;
becomes(n_of(1), 20002, 'and the flusher goes back for it');

# ---------- Redis does not show a count without what waits ----------

$t->sql("SELECT mlcache.flush('t'); UPDATE t SET n = 0");
$t->wait_for('a hit', sub { $t->sql("SELECT mlcache.get('t:4')"); (peek('t:4')->[1] // '') =~ /"n":0,/ });
$one->ask('BEGIN; UPDATE t SET title = title WHERE id = 4');
$load->merge('t:4', n => 10);
passes(3);
is(peek('t:4')->[0], 'miss', 'a key whose change waits for its row is no hit');
$t->sql("SELECT pg_terminate_backend(pid, 180000) $flushers");
passes(2);
is(peek('t:4')->[0], 'miss', '...nor under the next flusher');
$one->ask('COMMIT');
my $shown;
$t->wait_for('the next hit', sub { ($shown = peek('t:4'))->[0] eq 'hit' });
like($shown->[1], qr/"n":10,/, 'the next hit has the change');

# ---------- a refused column, and a delete that is not committed yet ----------

$load->pause;
for my $locked (0, 1)
{
	$t->sql('UPDATE t SET n = 0; DELETE FROM mlcache.rejected');
	$one->ask('BEGIN; UPDATE t SET title = title') if $locked;
	for my $key (map { "t:$_" } 1 .. 70)
	{
		$load->merge($key, stock => -8, sold => 8);
		$load->merge($key, n => 1);
	}
	$load->flush;
	$one->ask('COMMIT') if $locked;
	is( $t->sql("SELECT FROM mlcache.flush('t'); SELECT sum(n), sum(sold) FROM t;"
			  . 'SELECT count(*), changes FROM mlcache.rejected GROUP BY 2'),
		qq(70|0\n70|{"sold": "8", "stock": "-8"}), 'a refused column takes only those of its calls along' . ' after a wait' x $locked);
}
$t->sql('DELETE FROM mlcache.rejected');
$load->flush;

my $ids = "SELECT FROM mlcache.flush('t'); SELECT string_agg(id || '=' || n, ' ' ORDER BY id) FROM t WHERE id < 7";
$other->ask('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');
$one->ask('BEGIN; SAVEPOINT s; DELETE FROM t WHERE id < 7; RELEASE s');
$t->sql(add('t:1', 't:4'));
$load->merge('t:2', n => 1);
$load->merge('t:6', title => 'waits');
$load->flush;
$load->merge('t:5', n => 1);
$one->ask('COMMIT');
$other->ask(add('t:3') . 'COMMIT');
is($t->sql("SELECT count(mlcache.get('t:' || g)) FROM generate_series(1, 6) g"), 0, 'reads show no row that changes saw being deleted');
$t->sql(q{SELECT mlcache.merge('t:4', '{"n": 7}')});
is($t->sql($ids), '4=7', 'only a change after the commit inserts one');
is($t->sql("SELECT string_agg(key, ' ' ORDER BY key) FROM mlcache.rejected"), 't:2 t:5', 'the sums from Redis are listed');
$one->ask('BEGIN; DELETE FROM t WHERE id = 4');
$t->sql(add('t:4'));
$one->ask('ROLLBACK');
is($t->sql($ids), '4=8', 'a delete that is rolled back takes nothing');
$t->sql("BEGIN; DELETE FROM t WHERE id IN (8, 9, 10); PREPARE TRANSACTION 'p'");
$load->merge('t:8', n => 1);
$load->flush;
$load->merge('t:9', n => 1);
$t->sql("COMMIT PREPARED 'p'");
$load->merge('t:10', n => 1);
is($t->sql("SELECT FROM mlcache.flush('t'); SELECT id FROM t WHERE id IN (8, 9, 10)"),
	10, 'a prepared delete wins over all that came before its commit');
becomes("SELECT count(*) FROM mlcache.merge_stamp WHERE stamp > 2 ^ 62", 0, '...and gets the time of that');

# ---------- the end of a rule, and of the extension ----------

$t->sql('DELETE FROM mlcache.rejected');
$load->merge('t:4', n => 1);
$one->ask("BEGIN; SELECT mlcache.detach('t')");
is($load->offer('t:4', n => 1), 'unarmed', 'Redis takes nothing that detach() would miss');
is($one->ask(n_of(4)), 9, '...and what it has taken is in the table');
is($load->offer('thread:1', n => 0), 'ok', '...while other tables go on');
$one->ask('ROLLBACK');
$load->merge('t:4', n => 1);

like($one->ask(q{BEGIN; SELECT mlcache.merge('t:7', '{"stock": -9}'); DROP EXTENSION mlcache CASCADE; ROLLBACK}),
	qr/ERROR: .*would discard merged changes/, 'DROP EXTENSION fails if a table refuses a queued change');
$load->merge('t:4', n => 1);
$t->sql(add('t:4'));
$committer = $t->hold('commit-before-invalidations');
unlike($one->ask('DROP EXTENSION mlcache CASCADE'), qr/ERROR/, '...and works otherwise');
is($t->sql(n_of(4)), 12, '...and applies the changes from Redis and the queue');
becomes("SELECT count(*) $flushers", 0, 'the flusher leaves');

# A flusher that sees no extension would leave at its first look, which is before it sleeps.
$t->set_conf('');
$one->ask(<<"SQL");
BEGIN; CREATE EXTENSION mlcache;
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $t->redis->url ]}', $TIMEOUTS);
SELECT mlcache.attach('t', 't:{id}', merge => '{"n": "sum", "insert": true}')
SQL
becomes("SELECT count(*) $flushers AND wait_event = 'Extension'", 1, 'a flusher waits for the transaction that makes the extension');
$one->begin("SET LOCAL mlcache.fault_points = 'commit-before-invalidations=wait'; COMMIT");
becomes("SELECT count(*) $flushers AND wait_event_type = 'Lock'", 1, '...also while its commit has not announced the tables');
$committer->quit;
$one->ask('SELECT');
$load->merge('t:4', n => 1);
becomes(n_of(4), 13, '...and then serves Redis');
$_->quit for $one, $other;
$t->stop;
done_testing();
