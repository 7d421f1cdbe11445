# Roles where it takes more than one session or version: the schema and documents
# through the update, advise(), servers of ordinary roles, and a race of fetch().
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcRedis;
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('roles', drops => 1, bare => 1,
	conf => "shared_preload_libraries = 'mlcache, pg_stat_statements'\nmlcache.lease_wait = '60 s'");
my $url = $t->redis->url;

# What the statements print, warnings and errors first.
sub said
{
	my ($status, $out, $err) = $t->node->psql('postgres', "\\set VERBOSITY terse\nSET client_min_messages = warning; $_[0]");

	return join "\n", grep { $_ ne '' } $err =~ s/^psql:\S+ //gmr, $out;
}

# ---------- a schema that was there before ----------

$t->sql(<<'SQL');
CREATE ROLE app; CREATE ROLE deploy IN ROLE app; CREATE ROLE team; CREATE ROLE watcher IN ROLE pg_monitor;
GRANT ALL ON SCHEMA public TO PUBLIC;
CREATE SCHEMA mlcache AUTHORIZATION app;
SET ROLE app;
GRANT CREATE ON SCHEMA mlcache TO team;
CREATE FUNCTION tell(x text) RETURNS text IMMUTABLE LANGUAGE plpgsql
	AS $$ BEGIN RAISE WARNING 'runs as %', current_user; RETURN x; END $$;
CREATE FUNCTION mlcache.format(text, name, name) RETURNS text RETURN tell($1);
SQL
$t->sql("SET ROLE app; CREATE TABLE mlcache.rule AS SELECT 1 AS id, 'pg_class'::regclass AS relation");
is(said('CREATE TABLE fence (n int); ALTER TABLE fence ADD m int; DROP TABLE fence, mlcache.rule'),
	'', 'a table of another role is not taken for the rules');
like(said('CREATE EXTENSION mlcache'), qr/^ERROR: .*holds code of other roles$/, 'a schema with code of another role is refused');
$t->sql("CREATE EXTENSION mlcache VERSION '1.1'; ALTER FUNCTION mlcache.format SET SCHEMA public");
like(said('ALTER EXTENSION mlcache UPDATE'), qr/holds code of other roles/, 'so is a view of ours that calls such code');
$t->sql('DROP EXTENSION mlcache; DROP FUNCTION public.format');

# ---------- the update ----------

$t->apply(<<"SQL");
CREATE EXTENSION mlcache VERSION '1.1';
ALTER EXTENSION mlcache UPDATE;
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url', $TIMEOUTS);
GRANT USAGE ON FOREIGN SERVER redis TO app;
CREATE TABLE fence (n int);
SET ROLE app;
CREATE TABLE film (id int PRIMARY KEY, title text);
INSERT INTO film VALUES (1, 'Harbour');
SELECT mlcache.attach_query(name || ':{id}', 'SELECT tell(title) FROM film WHERE id = {id}', shape => 'value')
FROM unnest('{a, b}'::text[]) name;
RESET ROLE;
ALTER VIEW "a:{id}_document" OWNER TO CURRENT_USER;
ALTER VIEW "b:{id}_document" OWNER TO deploy
SQL
my $owners = 'SELECT relowner::regrole FROM mlcache.documents JOIN pg_class c ON c.oid = view ORDER BY key';
my $load = "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT mlcache.get('a:1'), mlcache.get('b:1')";
my $as_app = "WARNING:  runs as app\nWARNING:  runs as app\nHarbour|Harbour";
unlike($t->sql($owners), qr/app/, 'the documents belong to those who attached them');
is(said($load), $as_app, 'they run as the author of their code');
$t->sql('SELECT mlcache.repair_rules()');
is($t->sql($owners), "app\napp", 'the repair that ends an update gives them to the owner of their table');
is(said($load), $as_app, 'and they go on');
is( $t->sql("SELECT rolname FROM pg_roles WHERE has_schema_privilege(oid, 'mlcache', 'CREATE') AND NOT rolsuper"),
	'', 'the update takes the schema from other roles');
$t->sql('SELECT mlcache.detach_query(key) FROM mlcache.documents');

# ---------- advise() ----------

$t->sql(<<'SQL');
CREATE EXTENSION pg_stat_statements;
SET ROLE app;
CREATE DOMAIN label AS text CHECK (tell(VALUE) <> '');
CREATE FUNCTION labels() RETURNS label[] STABLE LANGUAGE sql AS $$ SELECT '{new}'::label[] $$;
SELECT labels() FROM film WHERE id = 1;
SELECT labels() FROM film WHERE id = 1;
SELECT title FROM film WHERE id = 1;
SELECT title FROM film WHERE id = 1;
CREATE FUNCTION glue(text, int) RETURNS text RETURN tell($1);
CREATE OPERATOR || (FUNCTION = glue, LEFTARG = text, RIGHTARG = int);
CREATE FUNCTION format(text, text, text) RETURNS text RETURN tell($1);
CREATE FUNCTION unnest(regclass[], text[]) RETURNS text RETURN tell('');
CREATE FUNCTION to_jsonb(jsonb[]) RETURNS jsonb RETURN tell('[]')::jsonb;
SQL
my $advise = q{SELECT coalesce(obstacle, 'fine') FROM mlcache.advise(200) WHERE query LIKE 'SELECT % FROM film WHERE id = $1' ORDER BY query};
like(said("BEGIN; $advise; SHOW search_path"), qr/\Afine\nfine\n"\$user", public\z/,
	'advise() runs nothing as the superuser, and leaves the search_path as it was');
is(said("SET ROLE watcher; $advise"), "fine\nfine", 'nor as another role');
$t->sql('DROP FUNCTION glue, public.format, public.unnest, public.to_jsonb CASCADE');

# ---------- a function is replaced while fetch() is under way ----------

# A session hears of the new function when it locks the table.
$t->apply(q{CREATE FUNCTION answer() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN 1; END';
	CREATE FUNCTION asks() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN PERFORM FROM fence; RETURN answer(); END';
	SELECT mlcache.attach('film', key => 'film:{id}', action => 'replicate')});
$t->wait_armed;
my $fetch = "SELECT mlcache.fetch('k', 'SELECT asks() AS answer')";
my $define = "CREATE OR REPLACE FUNCTION answer() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN %d; END'";
my $holder = MlcSession->new($t);
my $reader = MlcSession->new($t);
$holder->ask("SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock('fetch-before-run')");
$reader->ask("SET mlcache.fault_points = 'fetch-before-run=wait'");
$reader->begin($fetch);
$t->wait_for('the reader', sub { $t->sql("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted") });
$t->sql(sprintf $define, 2);
$holder->quit;
like($reader->ask('SELECT'), qr/"answer":2/, 'the reader runs the new function');
$reader->quit;
$t->sql(sprintf $define, 1);
is($t->sql($fetch), '[{"answer":1}]', 'its result is not taken for that of the old one');

# ---------- servers of ordinary roles ----------

my $own = MlcRedis->new('roles-own');
$own->start;
my $create = "CREATE SERVER own FOREIGN DATA WRAPPER mlcache OPTIONS (url '" . $own->url . "', $TIMEOUTS)";
my $finding = "SELECT subject, advice FROM mlcache.health() WHERE finding = 'server not trusted'";
$t->sql('GRANT USAGE ON FOREIGN DATA WRAPPER mlcache TO team; CREATE TABLE pay (id int PRIMARY KEY, n int)');
like(said("SET ROLE team; $create"), qr/permission denied to create or alter a server/, 'a role that may not read a table makes no server');
$t->sql("CREATE ROLE readers ROLE team; GRANT SELECT ON film TO readers; SET ROLE team; $create");
$t->wait_for('the server', sub { $t->sql("SELECT state FROM mlcache.stat_servers WHERE server = 'own'") eq 'armed' });
$t->apply("INSERT INTO film VALUES (2, 'Desert')");
like($own->command('GET', 'film:2'), qr/Desert/, 'one that may read all gets the rows');

for my $attach ("attach('pay', key => 'pay:{id}')", "attach_query('pay:{id}', 'SELECT n FROM pay WHERE id = {id}')",
	"attach('film', key => 'pay:{id}', loader => 'SELECT sum(n) FROM pay')")
{
	like(said("SELECT mlcache.$attach"), qr/owner of server "own" may not read/, "$attach is refused");
}
$t->apply("SELECT mlcache.attach('pay', key => 'pay:{id}', servers => '{redis}')");
is($t->sql($finding), '', 'a rule for other servers does not concern it');
for ([ film => 'load' ], [ pay => 'row' ])
{
	like($t->sql("SELECT mlcache.fetch('k', 'TABLE $_->[0]'); SELECT source FROM mlcache.last_read()"),
		qr/\n$_->[1]\z/, "fetch() from $_->[0] comes from: $_->[1]");
}

$t->apply(<<'SQL');
CREATE TABLE note AS SELECT 'secret' AS body;
GRANT SELECT ON note TO team;
ALTER TABLE note ENABLE ROW LEVEL SECURITY;
SELECT mlcache.watch('note');
SQL
like($t->sql("SELECT mlcache.$_ 'TABLE note'); SELECT source FROM mlcache.last_read()"),
	qr/secret.*\nrow\z/, "$_...) stores no row there that a policy hides from the owner")
  for q{fetch('k',}, 'query(';

$t->apply(<<'SQL');
CREATE TABLE page (id int PRIMARY KEY);
GRANT SELECT ON page TO team;
ALTER TABLE note DISABLE ROW LEVEL SECURITY;
SELECT mlcache.attach('page', 'note:{id}', loader => 'TABLE note', action => 'refresh');
SELECT mlcache.attach('page', 'elsewhere:{id}', loader => 'TABLE note', servers => '{redis}');
SELECT mlcache.attach('page', 'stem:{id}', loader => $$SELECT to_tsvector('cats')$$, servers => '{redis}');
ALTER TABLE note ENABLE ROW LEVEL SECURITY;
SQL
$t->apply('INSERT INTO page VALUES (1)');
is($t->sql($finding), '', 'a loader of such rows does not bar the server');
is($t->sql("SELECT mlcache.get('note:2'); SELECT source FROM mlcache.last_read()"), "secret\nrow", 'it is read uncached');
$t->is_soon(sub { $t->sql("SELECT mlcache.warm('page')"); $t->redis->command('EXISTS', 'stem:1') }, 1, 'another loader is cached');
is($t->redis->command('EXISTS', 'elsewhere:1'), 0, 'but no server gets those rows');
is($own->command('EXISTS', 'note:1', 'note:2'), 0, 'nothing of it is stored there');

for ([ "'german'", 'row' ], [ "current_setting('default_text_search_config')", 'load' ])
{
	$t->is_soon("DO \$\$ BEGIN PERFORM set_config('default_text_search_config', $_->[0], false),"
		  . " mlcache.get('stem:' || pg_backend_pid()); END \$\$; SELECT source FROM mlcache.last_read()",
		$_->[1], "a loader that searches text under $_->[0] gives: $_->[1]");
}
$t->sql("ALTER DATABASE postgres SET default_text_search_config = 'german'");
$t->is_soon("SET default_text_search_config = 'german'; DO \$\$ BEGIN PERFORM mlcache.get('stem:' || pg_backend_pid()); END \$\$;"
	  . ' SELECT source FROM mlcache.last_read()', 'load', 'the database may spell the same value otherwise');
$t->apply('ALTER DATABASE postgres RESET default_text_search_config; DROP TABLE page CASCADE');

$t->sql('REVOKE readers FROM team');
is($t->sql($finding), 'own|GRANT SELECT ON public.film TO team;', 'health() tells of a right that has gone');
$t->wait_for('the rows to be taken back', sub { !$own->command('EXISTS', 'film:2') });
$t->apply("INSERT INTO film VALUES (3, 'Moor')");
is($own->command('EXISTS', 'film:3'), 0, 'no more rows arrive there');
like($t->redis->command('GET', 'film:3'), qr/Moor/, 'the other server goes on');
$t->advice_ends('server not trusted');
$t->wait_for('the server', sub { $t->sql("SELECT state FROM mlcache.stat_servers WHERE server = 'own'") eq 'armed' });
$t->apply("INSERT INTO film VALUES (4, 'Reef')");
like($own->command('GET', 'film:4'), qr/Reef/, 'with the right they do again');
$t->advice_would_end('server not trusted', <<'SQL', '^ALTER ROLE.*');
CREATE TABLE memo (id int PRIMARY KEY); GRANT SELECT ON memo TO team; ALTER ROLE team BYPASSRLS;
SELECT mlcache.attach('memo', 'memo:{id}', action => 'delete');
ALTER TABLE memo ENABLE ROW LEVEL SECURITY; ALTER ROLE team NOBYPASSRLS
SQL

$t->stop;
$own->stop;
done_testing();
