# What watching must not do to an application: block it, change its statements, fill its
# memory or its Redis, or serve it old rows for long.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('application', no_tables => 1, conf => "mlcache.redelivery_window = 1h");
my ($shop, $admin) = map { MlcSession->new($t) } 1, 2;

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE ruled (id int PRIMARY KEY);
INSERT INTO ruled VALUES (1);
SELECT mlcache.attach('ruled', key => 'ruled:{id}');
CREATE ROLE keeper;
GRANT USAGE ON FOREIGN SERVER redis TO keeper;
CREATE SCHEMA s AUTHORIZATION keeper CREATE TABLE a (n int) CREATE TABLE b (n int) CREATE TABLE c (n int);
SQL
$t->quiesce;

# ---------- locks ----------

my $pid = $admin->ask('SET ROLE keeper; SELECT pg_backend_pid()');
my $watched = "SELECT string_agg(relation::text, ' ' ORDER BY relation) FROM mlcache.watched";

sub admin_waits
{
	$admin->begin($_[0]);
	$t->wait_for('it to wait', sub { $t->sql("SELECT wait_event_type FROM pg_stat_activity WHERE pid = $pid") =~ /Extension|Lock/ });
}

for ([ 'watch', 's.a s.c' ], [ 'unwatch', 's.b' ])
{
	my ($verb, $meanwhile) = @$_;

	$shop->ask('BEGIN; INSERT INTO s.b VALUES (1)');
	admin_waits("SELECT mlcache.${verb}_schema('s')");
	$t->is_soon('SELECT activity, object, done, total FROM mlcache.stat_progress', "$verb|s.b|2|3", "$verb: it shows where it waits");
	is($t->sql("INSERT INTO s.a VALUES (1); INSERT INTO s.b VALUES (1); $watched"), $meanwhile, "$verb: idle tables are done, and writers go on");
	is($shop->ask('TRUNCATE s.a; COMMIT') . $admin->ask('SELECT'), 3, "$verb: both succeed");
}

$shop->ask('BEGIN; INSERT INTO s.b VALUES (1)');
admin_waits("BEGIN; SELECT mlcache.watch_schema('s')");
is($shop->ask('TRUNCATE s.a, s.c; COMMIT') . $admin->ask('ROLLBACK'), 3, 'in a transaction it holds nothing while it waits');
is($t->sql($watched), '', 'and can be rolled back');

# Two sessions take turns, and each gets its table before the other lets go.
my @turns = ([ $shop, 's.b' ], [ MlcSession->new($t), 's.c' ]);

$shop->ask('BEGIN; LOCK s.b IN ROW EXCLUSIVE MODE');
admin_waits("BEGIN; SELECT mlcache.watch_schema('s')");
$t->wait_for('it to give up', sub {
	@turns = reverse @turns;
	$turns[0][0]->ask("BEGIN; LOCK $turns[0][1] IN ROW EXCLUSIVE MODE");
	return $turns[1][0]->ask("COMMIT; SELECT state FROM pg_stat_activity WHERE pid = $pid") ne 'active';
});
like($admin->ask('ROLLBACK'), qr/together with the others/, 'tables that are never free together end the call');
$turns[0][0]->ask('COMMIT');
$_->[0]->quit for grep { $_->[0] != $shop } @turns;

$shop->ask('BEGIN; INSERT INTO s.b VALUES (1)');
admin_waits("SELECT mlcache.watch('s.a'), mlcache.watch('s.b')");
is($shop->ask('INSERT INTO s.a VALUES (1)'), '', "a deadlock with the caller's earlier locks spares the application");
like($admin->ask('SELECT'), qr/deadlock detected/, 'and ends the caller');

like($admin->ask("SET lock_timeout = '50 ms'; SELECT mlcache.$_; RESET lock_timeout"), qr/lock timeout/, "lock_timeout ends $_")
  for "watch('s.b')", "watch_schema('s')";
$t->is_soon("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'mlcache watcher'", 0, 'and the worker');
$shop->ask('COMMIT');
$admin->ask("SELECT mlcache.watch_schema('s')");
is($admin->ask("SELECT mlcache.${_}_schema('s') FROM s.b LIMIT 1"), 3, "$_: the statement may read one of the tables") for qw(unwatch watch);

# ---------- foreign partitions ----------

$t->sql(<<'SQL');
CREATE EXTENSION postgres_fdw;
CREATE SERVER archive FOREIGN DATA WRAPPER postgres_fdw;
CREATE USER MAPPING FOR PUBLIC SERVER archive;
CREATE TABLE event (id int) PARTITION BY LIST (id);
CREATE FOREIGN TABLE earlier PARTITION OF event FOR VALUES IN (1) SERVER archive;
SELECT mlcache.watch('event');
CREATE FOREIGN TABLE later PARTITION OF event FOR VALUES IN (2) SERVER archive;
CREATE TABLE attached (id int) PARTITION BY LIST (id);
CREATE FOREIGN TABLE below PARTITION OF attached DEFAULT SERVER archive;
ALTER TABLE event ATTACH PARTITION attached FOR VALUES IN (3);
SQL
is(join(' ', $t->sql('EXPLAIN DELETE FROM event') =~ /->  Foreign Delete on (\w+)/g), 'earlier later below',
	'a foreign partition gets the whole statement, whenever it came');
is($t->sql("SELECT mlcache.watch('event'), mlcache.unwatch('event')"), '0|1', 'its table is watched and unwatched as any');

# ---------- the queue of trigger events ----------

$t->sql(<<'SQL');
CREATE TABLE tenant (id int PRIMARY KEY);
CREATE TABLE note (tenant int REFERENCES tenant ON DELETE CASCADE ON UPDATE SET NULL) PARTITION BY LIST (tenant);
CREATE TABLE note1 PARTITION OF note FOR VALUES IN (1);
CREATE TABLE note2 PARTITION OF note DEFAULT;
INSERT INTO tenant VALUES (1), (2);
INSERT INTO note TABLE tenant;
CREATE FUNCTION evict() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN EXECUTE format('DROP TABLE note%s', OLD.id); RETURN OLD; END $$;
CREATE TRIGGER evict AFTER UPDATE OR DELETE ON tenant FOR EACH ROW EXECUTE FUNCTION evict();
CREATE TABLE bulk (n int) PARTITION BY LIST (n);
CREATE TABLE bulk1 PARTITION OF bulk DEFAULT;
CREATE FUNCTION queued() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
	RAISE NOTICE 'queue of % MB', (SELECT sum(total_bytes)::int >> 20 FROM pg_backend_memory_contexts WHERE name = 'AfterTriggerEvents');
	RETURN NULL;
END $$;
CREATE TRIGGER queued AFTER INSERT OR DELETE ON bulk EXECUTE FUNCTION queued();
SELECT mlcache.watch('note'), mlcache.watch('bulk');
SQL
is($shop->ask('DELETE FROM tenant WHERE id = 1; UPDATE tenant SET id = 3'), '', 'a table can be dropped after a cascade into it');

# Only the last row has the value 1.
my $ones = "SELECT mlcache.query('SELECT count(*) FROM bulk WHERE n = 1')->0->'count', (mlcache.last_read()).source";
my $rows = "awk ''BEGIN { while (++n <= 200000) print n == 200000 }''";

$t->quiesce;
$t->is_soon($ones, '0|L1', 'a count is cached');
for ([ "COPY bulk FROM PROGRAM '$rows'", 1 ], [ 'DELETE FROM bulk', 0 ], [ 'INSERT INTO bulk SELECT generate_series(1, 200000) / 200000', 1 ])
{
	my ($statement, $count) = @$_;
	my ($verb) = split ' ', $statement;

	like($shop->ask($statement), qr/queue of [01] MB/, "$verb queues a bounded number of rows");
	$t->is_soon($ones, "$count|L1", "$verb removes the entry of its last row");
}
is($shop->ask(<<'SQL'), '', 'a writer needs no right to execute the function');
DROP TRIGGER queued ON bulk;
GRANT INSERT ON bulk TO keeper;
COPY bulk FROM PROGRAM 'echo 2';
REVOKE ALL ON FUNCTION mlcache.watch_rows() FROM PUBLIC;
SET ROLE keeper;
INSERT INTO bulk VALUES (2);
RESET ROLE
SQL

# ---------- dead rows of catalogs ----------

my $xid = $t->node->safe_psql('template1', 'CREATE TEMP TABLE wide (' . join(', ', map { "c$_ int" } 1 .. 1100) . ');'
	  . ' CREATE TEMP TABLE wider (LIKE wide); BEGIN; DROP TABLE wide, wider; SELECT txid_current(); COMMIT');

$t->is_soon(sub { $t->slot("catalog_xmin::text::bigint > $xid") }, 't', "the slot lets go of another database's dead rows before its window ends");

# ---------- Redis ----------

my $source = "SELECT (mlcache.last_read()).source FROM mlcache.query('TABLE s.c')";

sub peek { return $t->redis->command('FCALL', 'mlc_peek', 1, $_[0], $t->ns)->[0] }

$t->set_relay_conf('mlcache.read_set_timeout = 1s');
$t->quiesce;
$t->is_soon($source, 'L1', 'a query is cached');
$t->sql("SELECT mlcache.get('ruled:1')");

my ($key) = @{ $t->redis->command('KEYS', '#r:*') };

cmp_ok($t->redis->command('PTTL', $_), '>', 0, 'entry and guard expire without a ttl') for $key, "mlc:{$key}";
cmp_ok($t->redis->command('TTL', 'ruled:1'), '>', 3600, "a rule's entry lasts longer");

# ---------- a relay that does not get on ----------

my $holder = $t->hold('relay-turn');

$t->wait_held('relay-turn');
$t->is_soon($source, 'row', 'L1 and Redis cease to serve the query');
is(join(' ', $t->look_up($key), peek($key)), 'unarmed unarmed', 'also to programs');
$shop->ask("SET mlcache.synchronous_apply = on; SET mlcache.synchronous_apply_timeout = '50 ms'");
$t->ok_soon(sub { $shop->ask('INSERT INTO s.a VALUES (1)') =~ /too far behind/ }, 'commits cease to wait');
$holder->quit;
$t->is_soon(sub { peek($key) }, 'hit', 'the entry is served again when the relay has caught up');
$t->is_soon(sub { $shop->ask('INSERT INTO s.a VALUES (1)') }, '', 'and commits wait again');

$_->quit for $shop, $admin;
$t->node->stop;
$t->is_soon(sub { peek($key) }, 'unarmed', 'Redis needs no word from PostgreSQL to stop');
$t->redis->stop;
done_testing();
