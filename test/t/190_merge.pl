# The queue of mlcache.merge() under locks, open transactions, failures and kills.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('merge', drops => 1, no_tables => 1,
	conf => "mlcache.alert_lag = 300\nmlcache.flush_interval = 20\nmax_prepared_transactions = 2");
my $flushers = "FROM pg_stat_activity WHERE backend_type = 'mlcache flusher'";

sub add { return join '', map { "SELECT mlcache.merge('$_', '{\"n\": 1}') \\gset\n" } @_ }
sub counts { return "SELECT string_agg(n::text, ' ' ORDER BY id) FROM $_[0]" }
sub found { return "SELECT count(*) FROM mlcache.health() WHERE finding = '$_[0]'" }

sub becomes
{
	my ($sql, $expected, $what) = @_;

	$t->is_soon($sql, $expected, $what);
}

$t->sql(<<'SQL');
CREATE TABLE t (id int PRIMARY KEY, n int DEFAULT 0 CHECK (n >= 0), s text);
CREATE TABLE u (LIKE t INCLUDING ALL);
INSERT INTO t VALUES (1), (2);
SELECT mlcache.attach(r::regclass, r || ':{id}', merge => '{"n": "sum", "s": "last", "insert": true}') FROM unnest('{t,u}'::text[]) r;
SQL
$t->wait_armed;
my $other = MlcSession->new($t);

$other->ask('BEGIN; UPDATE t SET n = n + 10 WHERE id = 1; INSERT INTO t VALUES (3, 10)');
$t->sql(add('t:1', 't:1', 't:2', 't:3', 't:4'));
becomes(counts('t'), '0 1 1', 'a locked row and one that is being inserted hold up no other');
becomes(found('changes wait'), 1, 'health() tells of them');
is($t->sql("SELECT mlcache.get('t:1')::json->'n'"), 2, 'a read shows what waits');
$t->set_conf('mlcache.merge_queue_limit = 2');
becomes(found('merge queue is full'), 1, 'health() tells of a full queue');
is($t->sql('BEGIN;' . add('t:2') . counts('t')), '0 2 1', 'merge() then writes the row itself');
$t->clear_fault;
$other->ask('COMMIT');
becomes(counts('t'), '12 1 11 1', 'what waited is added to what the lock holder wrote');

$t->set_fault('flusher-turn=skip');
$t->sql("SELECT mlcache.flush('t');" . add('t:2', 'u:1'));
my $ended = $t->sql("SELECT pid $flushers");
$t->sql("SELECT pg_terminate_backend($ended)");
$t->wait_for('the next flusher to rest', sub { $t->sql("SELECT 1 $flushers AND pid <> $ended AND wait_event = 'Extension'") });
is($t->sql('SELECT count(*) FROM mlcache.merge_queue'), 2, 'a new flusher does not repeat a flush() that was served');
$other->ask('BEGIN; LOCK t');
$t->clear_fault;
becomes(counts('u'), 1, 'a locked table holds up no other');
$other->ask('COMMIT');
becomes(counts('t'), '12 2 11 1', 'and gets its changes afterwards');

# An error that says nothing about the row is no reason to reject its changes.
$t->sql(<<'SQL');
CREATE TABLE v (LIKE t INCLUDING ALL);
CREATE SEQUENCE tries;
CREATE FUNCTION fail_at_first() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
	code text := ('{55P03, 40P01, 53100, 57P03, 58030}'::text[])[nextval('tries')];
BEGIN
	IF code IS NOT NULL THEN
		RAISE USING ERRCODE = code;
	END IF;
	RETURN NEW;
END $$;
CREATE TRIGGER fail BEFORE INSERT ON v FOR EACH ROW EXECUTE FUNCTION fail_at_first();
SELECT mlcache.attach('v', 'v:{id}', merge => '{"n": "sum", "insert": true}');
SQL
$t->sql(add('v:1'));
$t->wait_for('the queue to empty', sub { $t->sql('SELECT count(*) FROM mlcache.merge_queue') == 0 });
is($t->sql(counts('v') . '; SELECT last_value FROM tries; DROP TABLE v'), "1\n6",
	'a change outlasts errors that may pass');

# The flusher passes positions that are committed only later, and prunes stamps.
$t->sql(q{BEGIN; SELECT mlcache.merge('u:1', '{"n": 10, "s": "early"}'); PREPARE TRANSACTION 'p'});
$t->sql("UPDATE u SET s = 'later'; UPDATE u SET s = 'late';" . add('u:1'));
becomes("SELECT count(*) < 2 FROM mlcache.merge_stamp WHERE key = 'u:1'", 't', 'only the latest stamp is kept');
is($t->sql("COMMIT PREPARED 'p'; SELECT mlcache.flush('u') \\gset\nSELECT n, s FROM u"),
	'12|late', 'a late commit is applied, and loses by its time of writing');
becomes('SELECT count(*) FROM mlcache.merge_stamp', 0, 'stamps go when nothing older can come');

# The cached copy is old until the relay has delivered the flusher's commit.
my $read = "SELECT mlcache.get('u:1')::json->'n', (mlcache.last_read()).source IN ('L1', 'L2')";
becomes($read, '12|t', 'a key without queued changes is read from a cache');
my $relay = $t->running_relay;
$t->stop_asleep($relay);
is($t->sql(add('u:1') . $read), '13|f', 'a change shows at once');
$t->sql(q{SELECT mlcache.merge('t:2', '{"n": -100}')});
becomes(found('changes rejected'), 1, 'health() tells of a rejected change');
$t->sql('DELETE FROM mlcache.rejected');
becomes(found('changes rejected'), 0, 'until it is given up');
$t->sql("INSERT INTO mlcache.merge_conflict (relation, key, column_name, writer) SELECT 't', 't:1', 'n', 'many' FROM generate_series(1, 10000)");
becomes("SELECT detail ~ 't.n has the most' FROM mlcache.health() WHERE finding = 'many conflicts'", 't', 'health() tells of many conflicts');
$t->sql(q{CREATE TABLE retired ();
	INSERT INTO mlcache.merge_conflict (relation, key, column_name, writer) SELECT 'retired', 'r:1', 'n', 'many' FROM generate_series(1, 10000);
	DROP TABLE retired});
$t->sql("DELETE FROM mlcache.conflicts WHERE writer = 'many'");
becomes(found('many conflicts'), 0, 'until they are deleted, which those of a dropped table cannot be');
is($t->sql(counts('u') . "; $read"), "13\n13|f", 'an applied change shows once while the caches lack it');
kill 'CONT', $relay;
becomes($read, '13|t', 'and from the caches when they have it');

$t->set_fault('flusher-before-commit=error');
$t->sql("SELECT mlcache.flush('u');" . add('u:1'));
becomes(found('batch fails') . " AND subject = 'public.u'", 1, 'health() tells of a batch that fails');
$other->ask("SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock('flusher-before-commit')");
$t->set_fault('flusher-before-commit=wait');
$t->wait_held('flusher-before-commit');
becomes(found('flusher stalled'), 1, 'and of a flusher that hangs');
is($t->sql(counts('u') . "; $read"), "13\n14|f", 'a change shows once while it is being applied');
$t->sql("SELECT pg_terminate_backend(pid, 180000) $flushers");
$t->wait_held('flusher-before-commit');
$t->node->stop('immediate');
$other->quit;
$t->node->start;
$t->clear_fault;
becomes(counts('u'), 14, 'after errors, a lost flusher and a crash it is applied once');

# Transfers keep the total, by whichever way they go.
$t->sql('TRUNCATE t; INSERT INTO t SELECT i, 10000 FROM generate_series(0, 3) i');
my $transfer = "\\set id random(1, 3)\nBEGIN; SELECT mlcache.merge('t:0', '{\"n\": -1}');";
$t->node->pgbench('-n -c 4 -t 200', 0, [qr{processed: 800/800}], [qr/^$/], 'concurrent transfers',
	{   merge => "$transfer SELECT mlcache.merge('t:' || :id, '{\"n\": 1}'); COMMIT;",
		update => "$transfer UPDATE t SET n = n + 1 WHERE id = :id; COMMIT;" });
is($t->sql("SELECT mlcache.flush('t') \\gset\nSELECT min(n), sum(n) FROM t"), '9200|40000', 'none is lost or doubled');

$t->sql(q{SELECT count(mlcache.merge('u:1', '{"n": 1}')) FROM generate_series(1, 25000)});
becomes(counts('u'), 25014, 'a transaction may be larger than a batch');
becomes("SELECT pg_relation_size('mlcache.merge_queue') < 100000", 't', 'the queue shrinks without autovacuum');

$t->sql(q{SELECT count(mlcache.merge('u:1', jsonb_build_object('s', repeat('x', 1600)))) FROM generate_series(1, 4000)});
becomes(add('u:1') . "SELECT pg_relation_size('mlcache.merge_queue') < 6000000", 't', 'and also while changes keep coming');

$t->sql('DROP TABLE t, u');
becomes("SELECT count(*) $flushers", 0, 'the flusher leaves with the last merge rule');

$t->sql(<<'SQL');
CREATE TABLE t (id int PRIMARY KEY, n int CHECK (n < 0));
SELECT mlcache.attach('t', 't:{id}', merge => '{"n": "sum", "insert": true}');
SQL
$t->sql(add('t:1'));
becomes(found('changes rejected'), 1, 'and comes back with the next');
like(($t->node->psql('postgres', 'DROP EXTENSION mlcache CASCADE'))[2], qr/would discard merged changes.*DELETE FROM mlcache.rejected;/s,
	'the extension is not dropped with a rejected change');
$t->sql('DELETE FROM mlcache.rejected; DROP EXTENSION mlcache CASCADE');
becomes("SELECT count(*) $flushers", 0, 'it leaves with the extension');
is($t->sql('CREATE EXTENSION mlcache;' . found('changes rejected')), 0, 'and takes its findings along');
done_testing();
