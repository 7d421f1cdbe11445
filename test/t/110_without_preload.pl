# A server that has lost mlcache from shared_preload_libraries: nothing crashes,
# and nothing is stale once it is back.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('without_preload', no_tables => 1);
my @tables = qw(strong gone unseen captured altered loaded kept);

sub preload
{
	$t->node->append_conf('postgresql.auto.conf', "shared_preload_libraries = '$_[0]'");
	$t->node->restart;
}

$t->sql(join('', map { "CREATE TABLE $_ (id int PRIMARY KEY, v int); INSERT INTO $_ VALUES (1, 0);" } @tables) . <<'SQL');
CREATE TABLE fence (n int);
CREATE FUNCTION document() RETURNS text LANGUAGE sql RETURN 'old';
SELECT mlcache.attach(t, key => t || ':{id}', consistency => 'strong') FROM unnest('{strong,gone,unseen}'::regclass[]) t;
SELECT mlcache.attach(t, key => t || ':{id}', capture => 'trigger') FROM unnest('{captured,altered,kept}'::regclass[]) t;
SELECT mlcache.attach('loaded', key => 'loaded:{id}', loader => 'SELECT document()');
SQL
$t->quiesce;
$t->sql(join '', map { "SELECT mlcache.get('$_:1');" } @tables);
is($t->redis->command('EXISTS', map { "$_:1" } @tables), scalar @tables, 'everything is cached');

preload('');
my (undef, $out, $err) = $t->node->psql('postgres', 'UPDATE strong SET v = 1;' x 2, on_error_stop => 0);
is(scalar(() = $err =~ /ERROR: .*shared_preload_libraries/g), 2, 'strong writes are refused');

# Every function and view, in one session, with plausible arguments.
(undef, $out, $err) = $t->node->psql('postgres', <<'SQL', on_error_stop => 0);
SELECT 'BEGIN', format('SELECT count(*) FROM (SELECT %s(%s) OFFSET 0) f(v) WHERE v::text <> %L', oid::regproc,
	(SELECT string_agg(CASE type::regtype::text
		WHEN 'anyelement' THEN 'NULL::kept' WHEN '"any"' THEN '1' WHEN 'regclass' THEN $$'kept'$$
		WHEN 'text' THEN quote_literal(word) WHEN 'name' THEN $$'redis'$$
		WHEN 'text[]' THEN $$'{kept:1}'$$ ELSE $$'1'$$ END, ', ')
	 FROM unnest(proargtypes[:pronargs - pronargdefaults - 1]) type), ''), 'ROLLBACK'
FROM pg_proc, unnest('{kept:1,SELECT 1,000000010000000000000001}'::text[]) word
WHERE pronamespace = 'mlcache'::regnamespace \gexec
SELECT 'TABLE ' || oid::regclass FROM pg_class WHERE relnamespace = 'mlcache'::regnamespace AND relkind = 'v' \gexec
SELECT 'alive';
SQL
like($out, qr/alive$/, 'no function or view ends the session') or diag($err);
cmp_ok(scalar(() = $err =~ /ERROR: .*shared_preload_libraries/g), '>', 60, 'they say what is missing');

# The last table is dropped as with the objects of 1.0, which lack that trigger.
$t->sql(<<'SQL');
UPDATE captured SET v = 1;
UPDATE captured SET v = 2;
ALTER TABLE altered ALTER v TYPE text USING 'new';
ALTER TABLE strong DISABLE TRIGGER ALL;
CREATE OR REPLACE FUNCTION document() RETURNS text LANGUAGE sql RETURN 'new';
DROP TABLE gone;
ALTER EVENT TRIGGER mlcache_unwatched_ddl DISABLE;
DROP TABLE unseen;
SQL

preload('mlcache');
$t->quiesce;
is($t->redis->command('EXISTS', "$_:1"), 0, "$_: the old entry is gone") for qw(gone captured altered loaded);
is($t->redis->command('EXISTS', 'kept:1'), 1, 'what did not change is still cached');

my $findings = "SELECT finding, subject FROM mlcache.health() WHERE advice ~ 'repair_rules'";
is($t->sql($findings), 'rule without table|unseen:{id}', 'a rule that was left behind is named');
is($t->sql("SELECT mlcache.repair_rules(); $findings"), 1, 'and removed by the advice');

$t->sql("CREATE DOMAIN extra AS int; ALTER TABLE kept ADD e extra");
$t->quiesce;
like($t->sql("SELECT mlcache.get('kept:1')"), qr/"e"/, 'a column of a domain is cached');
$t->sql('ALTER EVENT TRIGGER mlcache_unwatched_ddl ENABLE ALWAYS');
preload('');
$t->sql('DROP DOMAIN extra CASCADE');
preload('mlcache');
$t->wait_applied;
is($t->sql("SELECT mlcache.get('kept:1')"), '{"id":1,"v":0}', 'and goes with its domain');

$t->sql(<<'SQL');
CREATE TYPE mood AS ENUM ('sad'); CREATE DOMAIN moods AS mood[]; CREATE TYPE diary AS (days moods);
ALTER TABLE kept ADD d diary DEFAULT '({sad})';
ALTER EVENT TRIGGER mlcache_unwatched_ddl DISABLE;
SQL
$t->quiesce;
$t->sql("SELECT mlcache.get('kept:1')");
like($t->redis->command('GET', 'kept:1'), qr/sad/, 'a label deep in a column is cached');
preload('');
$t->sql("ALTER TYPE mood RENAME VALUE 'sad' TO 'glad'");
preload('mlcache');
$t->wait_applied;
$t->wait_armed;
like($t->sql("SELECT mlcache.get('kept:1')"), qr/glad/, 'and follows its type');
is($t->count_log(qr/terminated by signal|cache lookup failed for relation [1-9]\d+/, 0), 0, 'no process died');

$t->stop;
done_testing();
