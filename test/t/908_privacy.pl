# Keys, names of locks, literals and merged values show only to those who may read the rows.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my $t = MlcTest->new('privacy', bare => 1, conf => "mlcache.max_value_size = '1 kB'\nmax_worker_processes = 16");
my $node = $t->node;
my $url = $t->redis->url;

# ---------- the tables of merges ----------

my $readable = "SELECT count(*) FROM unnest('{merge_queue,merge_stamp,merge_rejected,merge_conflict}'::text[]) name"
  . " WHERE has_table_privilege('host', 'mlcache.' || name, 'SELECT')";

$t->sql(<<"SQL");
CREATE EXTENSION mlcache VERSION '1.11';
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url', timeout '60000', connect_timeout '60000');
CREATE ROLE host; CREATE ROLE payroll; CREATE ROLE clerk IN ROLE mlcache_writer;
ALTER DATABASE postgres OWNER TO host;
CREATE SCHEMA pay;
CREATE TABLE pay.salary (id int PRIMARY KEY, amount int CHECK (amount > 0));
INSERT INTO pay.salary VALUES (7, 1);
GRANT USAGE ON SCHEMA pay TO payroll, clerk;
GRANT SELECT, UPDATE ON pay.salary TO payroll, clerk;
SELECT mlcache.attach('pay.salary', 'salary:{id}', merge => '{"amount": "last", "insert": false}');
SQL
is($t->sql($readable), 0, 'the owner of the database reads no merges of a table that is closed to her');
$t->sql('ALTER EXTENSION mlcache UPDATE');
is($t->sql($readable), 0, '...nor after the update');
$t->wait_armed;
$t->sql(q{SELECT mlcache.merge('salary:7', '{"amount": -81234}'); SELECT mlcache.flush('pay.salary')});

my $dump = PostgreSQL::Test::Utils::tempdir() . '/dump';
system_or_bail('pg_dump', '--no-privileges', '-f', $dump, $node->connstr('postgres'));
$t->sql('CREATE DATABASE restored OWNER host');
is($node->safe_psql('restored', "\\o /dev/null\n\\i $dump\n\\o\n$readable"), 0, 'a restore closes the tables too');
$t->sql('ALTER DATABASE restored OWNER TO postgres');
$t->is_soon(sub { $node->safe_psql('restored', $readable =~ s/host/pg_database_owner/r) }, 4,
	'the flusher follows a statement in another database');
$t->sql('DROP DATABASE restored (FORCE)');

for (
	[ 'GRANT SELECT ON pay.salary TO host', 0 ],
	[ 'GRANT payroll TO host', 4 ],
	[ q{DO $$ BEGIN PERFORM mlcache.detach('pay.salary'); END $$}, 4 ],
	[ 'ALTER TABLE pay.salary ENABLE ROW LEVEL SECURITY', 0 ],
	[ 'ALTER ROLE host BYPASSRLS', 4 ],
	[ 'REVOKE payroll FROM host', 0 ],
	[ 'ALTER TABLE pay.salary DISABLE ROW LEVEL SECURITY', 0 ])
{
	is($t->sql("BEGIN; $_->[0]; $readable; COMMIT"), $_->[1], "after $_->[0]");
}
my $granter = MlcSession->new($t);

$granter->ask('BEGIN; GRANT payroll TO host');
is($t->sql('SET client_min_messages = error; VACUUM (SKIP_LOCKED) mlcache.merge_queue, mlcache.merge_stamp, mlcache.site_outbox'),
	'', "an open GRANT does not hold up the flusher's VACUUM");
$granter->quit;
is($t->sql('SET ROLE clerk; DELETE FROM mlcache.rejected RETURNING changes'), '{"amount": "-81234"}',
	'a writer of the table sees and clears its rejected changes');

$t->is_soon($readable, 4, 'the owner may dump again when no change is left');
$t->sql(<<'SQL');
SELECT mlcache.attach('pay.salary', 'salary:{id}', merge => '{"amount": "last", "insert": false}');
BEGIN; SELECT mlcache.merge('salary:7', '{"amount": 2}'); UPDATE pay.salary SET amount = 3; COMMIT;
SELECT mlcache.detach('pay.salary');
SQL
$t->node->restart;
$t->is_soon("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'mlcache flusher'", 1, 'the flusher looks after a conflict that is left');
$t->sql('DELETE FROM mlcache.conflicts');
$t->is_soon($readable, 4, '...and opens the tables when that is deleted');

# ---------- keys and locks ----------

$t->sql(<<'SQL');
CREATE ROLE agent IN ROLE pg_monitor, mlcache_locker;
CREATE TABLE login (token text PRIMARY KEY, note text);
CREATE TABLE visit (token text PRIMARY KEY, n int);
INSERT INTO login VALUES ('secret', '');
SELECT mlcache.attach('login', 'login:{token}', action => 'replicate');
SELECT mlcache.attach_query('visits:{token}', 'SELECT n FROM login JOIN visit USING (token) WHERE token = $1');
SQL
$t->quiesce;
$t->apply("UPDATE login SET note = repeat('x', 2000)");
$t->sql("SELECT count(mlcache.get(key)) FROM generate_series(1, 1000), unnest('{login:secret,visits:secret,free}'::text[]) key");

my $holder = MlcSession->new($t);
$holder->ask("SELECT mlcache.lock_acquire(name, shared => true) FROM unnest('{login:secret,login:other:edit,job}'::text[]) name");
$holder->ask("SET ROLE agent; SELECT mlcache.lock_acquire('other login')");

my $parallel = MlcTest::knows_setting('debug_parallel_query') ? 'debug_parallel_query' : 'force_parallel_mode';

sub agent_sees
{
	my $list = "string_agg(coalesce(name, '-'), ' ' ORDER BY name COLLATE \"C\")";

	return $t->sql(<<"SQL") =~ s/\n/, /gr;
SET SESSION AUTHORIZATION agent;
SET $parallel = on;
SELECT $list FROM mlcache.hot_keys() h (name) WHERE reads > 0;
SELECT $list FROM mlcache.locks WHERE pid > 0;
SELECT count(state) > 0 FROM mlcache.lines('login:secret');
SELECT subject FROM mlcache.health() WHERE finding = 'value not cached';
SQL
}

my $nothing = '- - -, - - - -, f, login:{token}';

is(agent_sees(), $nothing, 'a monitor gets rows without keys');
is($holder->ask('SELECT name FROM mlcache.locks WHERE name IS NOT NULL'), 'other login', '...except for its own locks');
is($t->sql("SET ROLE agent; SELECT count(*) > 0, count(path) FROM mlcache.lock_holders('login')"), 't|0', 'a locker sees no keys below a name');
$t->sql('GRANT SELECT (note) ON login TO agent');
is(agent_sees(), $nothing, 'another column does not help');
$t->sql('GRANT mlcache_reader TO agent');
is(agent_sees(), '- - -, job other login - -, f, login:{token}', 'a reader of free keys sees such locks, but no hot key that may have lost its rule');
$t->sql('GRANT SELECT ON login TO agent');
is(agent_sees(), 'login:secret - -, job login:other:edit login:secret other login, t, login:secret', 'a reader of the table sees its keys');
$t->sql('GRANT SELECT ON visit TO agent');
like(agent_sees(), qr/^login:secret visits:secret -,/, "a document's keys take all of its tables");
$t->sql(<<'SQL');
SELECT mlcache.detach_query('visits:{token}'), mlcache.detach('login');
SET mlcache.confirm_template = 'login:{token}';
SELECT mlcache.attach('login', 'login:{token}', action => 'delete');
ALTER TABLE login ENABLE ROW LEVEL SECURITY;
SQL
unlike(agent_sees(), qr/login:secret/, 'row security hides them again');
$holder->quit;

# ---------- literals ----------

$t->sql(<<'SQL');
SELECT mlcache.watch('visit');
SELECT mlcache.query($q$SELECT /*+ secret */ n FROM visit WHERE token IN ('secret', E'se\'cret', $$secret$$) LIMIT/* secret */4711 -- secret$q$);
SQL
is($t->sql('SELECT query FROM mlcache.stat_queries'), 'SELECT  n FROM visit WHERE token IN (?, E?, ?) LIMIT?',
	'statistics have neither literals nor comments');

done_testing();
