# A database that has only watched tables: its relay comes and goes, dumps carry the
# watching, and random migrations leave no cached query that differs from its plain run.
# For a long run set MLC_DDL_SEEDS, for example to 1-100.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my $t = MlcTest->new('watch', bare => 1);
my $node = $t->node;
my $url = $t->redis->url;
my $probes = slurp_file("$FindBin::RealBin/../../sql/include/watch.psql") =~ s/^\\.*//mgr;
my $settle = "mlcache.wait_applied(mlcache.last_commit_version(), '60 s')";

sub relays_are
{
	my ($databases, $name) = @_;

	$t->is_soon("SELECT string_agg(datname, ' ' ORDER BY datname) FROM pg_stat_activity WHERE backend_type = 'mlcache relay'",
		$databases, $name);
}

# What two reads of a query get, once all commits so far are applied.
sub outcomes
{
	my ($query, $database) = @_;

	return $node->safe_psql($database // 'postgres', <<"SQL");
INSERT INTO fence VALUES (1);
DO \$\$ BEGIN ASSERT $settle; END \$\$;
SELECT mlctest.outcome('$query') || ' ' || mlctest.outcome('$query');
SQL
}

$t->sql("CREATE SCHEMA mlctest; CREATE TABLE fence (n int); CREATE TABLE a AS SELECT 1 id, 1 v");
$t->sql(<<"SQL");
BEGIN;
CREATE EXTENSION mlcache;
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url', timeout '60000');
CREATE TABLE p (id int, v int) PARTITION BY LIST (id);
CREATE TABLE p1 PARTITION OF p DEFAULT;
SELECT mlcache.watch('a'), mlcache.watch('p');
COMMIT;
$probes
SQL
relays_are('postgres', 'a relay comes for the transaction that made the extension');
is(outcomes('TABLE a'), 'load hit', 'and queries are cached');
is($t->sql("SELECT count(*) FROM mlcache.health() WHERE severity <> 'notice'"), 0, 'health() finds nothing wrong');

# ---------- without the library ----------

for my $libraries ('', 'mlcache')
{
	$node->append_conf('postgresql.auto.conf', "shared_preload_libraries = '$libraries'");
	$node->restart;
	$t->sql('UPDATE a SET v = 2; ALTER TABLE a DISABLE TRIGGER ALL; ALTER TABLE a ENABLE TRIGGER ALL') unless $libraries;
}
relays_are('postgres', 'the relay comes after a restart');
is(outcomes('TABLE a'), 'load hit', 'writes without the library leave nothing stale');

# ---------- dumps and templates ----------

my $dir = PostgreSQL::Test::Utils::tempdir();
my $watched = 'SELECT relation, active FROM mlcache.watched ORDER BY relation::text';
my %copies = (
	parallel => sub { $node->command_ok([ 'pg_restore', '-e', '-j', 2, '-d', 'parallel', "$dir/dump" ], 'restored') },
	bare => sub {
		$node->command_ok([ 'pg_restore', '-e', '-s', '-d', 'bare', "$dir/dump" ], 'schema restored');
		$node->command_ok([ 'pg_restore', '-e', '-a', '--disable-triggers', '-d', 'bare', "$dir/dump" ], 'data restored');
	});

$node->command_ok([ 'pg_dump', '-Fc', '-f', "$dir/dump", 'postgres' ], 'dumped');
for my $database (sort keys %copies)
{
	$t->sql("CREATE DATABASE $database");
	$copies{$database}->();
	relays_are(join(' ', sort $database, 'postgres'), "$database: a relay comes");
	is($node->safe_psql($database, $watched), "a|t\np|t\np1|t", "$database: the tables are watched");
	is(outcomes('TABLE p', $database), 'load hit', "$database: queries are cached");
	next if $database eq 'parallel';
	$node->safe_psql($database, 'DROP EXTENSION mlcache CASCADE; UPDATE a SET v = 3');
	relays_are('postgres', 'the relay goes with the extension');
}

# The workers of a template have to end before it is copied.
$t->set_conf('mlcache.relay_enabled = off');
$t->sql('CREATE DATABASE copy TEMPLATE parallel');
$t->set_conf('');
relays_are('copy parallel postgres', 'a copy of a template gets its relay');
$t->sql('DROP DATABASE copy');

# ---------- roles, changed from another database ----------

$t->sql('CREATE ROLE heir');
for my $change ('ALTER DATABASE postgres OWNER TO heir', 'REASSIGN OWNED BY heir TO current_user',
	"BEGIN; ALTER ROLE heir BYPASSRLS; PREPARE TRANSACTION 'role'; COMMIT PREPARED 'role'")
{
	like(outcomes('TABLE a'), qr/ hit$/, 'cached');
	$node->safe_psql('bare', $change);
	is(outcomes('TABLE a'), 'load hit', "from another database: $change");
}

# ---------- a detach that is left pending ----------

$t->sql(<<'SQL');
CREATE TABLE top (id int, v int) PARTITION BY LIST (id);
CREATE TABLE mid (id int, v int) PARTITION BY LIST (id);
CREATE TABLE low PARTITION OF mid FOR VALUES IN (1) PARTITION BY LIST (v);
CREATE TABLE leaf PARTITION OF low DEFAULT;
INSERT INTO mid VALUES (1, 1);
SELECT mlcache.watch('leaf');
SQL
is(outcomes('TABLE leaf'), 'load hit', 'a partition is cached');

my $writer = MlcSession->new($t);

$writer->ask('BEGIN; SELECT count(*) FROM mid; UPDATE leaf SET v = 2');
like(($node->psql('postgres', "SET lock_timeout = '50 ms'; ALTER TABLE mid DETACH PARTITION low CONCURRENTLY"))[2],
	qr/lock timeout/, 'its detach waits for a writer');
is(outcomes('TABLE leaf'), 'row row', 'it is not cached while that is pending');
$writer->ask('COMMIT');
$writer->quit;
$t->sql('ALTER TABLE top ATTACH PARTITION mid DEFAULT');
is(outcomes('TABLE leaf'), 'row row', 'also when its parent gets another root');
$t->sql('ALTER TABLE mid DETACH PARTITION low FINALIZE');
is(outcomes('TABLE leaf'), 'load hit', 'FINALIZE ends that');
$t->sql('UPDATE leaf SET v = 3');
is(outcomes('TABLE leaf'), 'load hit', 'and writers name it again');
$t->sql('DROP TABLE top, low');

# ---------- logical replication ----------

$node->safe_psql('bare', "CREATE PUBLICATION a FOR TABLE a; SELECT pg_create_logical_replication_slot('a', 'pgoutput')");
$t->sql("CREATE SUBSCRIPTION a CONNECTION '" . ($node->connstr('bare') =~ s/'/''/gr)
	  . "' PUBLICATION a WITH (create_slot = false, copy_data = false)");
for ([ 'INSERT INTO a VALUES (2, 2)', 2 ], [ 'TRUNCATE a', 0 ])
{
	my ($change, $rows) = @$_;

	like(outcomes('TABLE a'), qr/ hit$/, 'cached');
	$node->safe_psql('bare', $change);
	$t->wait_for('the subscriber', sub { $t->sql('SELECT count(*) FROM a') == $rows });
	is(outcomes('TABLE a'), 'load hit', "by logical replication: $change");
}
$t->sql('DROP SUBSCRIPTION a');

# ---------- pg_repack ----------

SKIP:
{
	skip 'pg_repack is not installed', 2
	  unless $t->sql("SELECT count(*) FROM pg_available_extensions WHERE name = 'pg_repack'");

	$t->sql('CREATE EXTENSION pg_repack; ALTER TABLE a ADD PRIMARY KEY (id)');
	$node->command_ok([ 'pg_repack', '-d', 'postgres', '-t', 'a' ], 'pg_repack runs');
	outcomes('TABLE a');
	$t->sql('INSERT INTO a VALUES (1, 1)');
	is(outcomes('TABLE a'), 'load hit', 'its table is still watched');
}

# ---------- the last table goes, and a first one comes ----------

$node->safe_psql('parallel', "BEGIN; DROP TABLE p; SELECT mlcache.unwatch('a'); PREPARE TRANSACTION 'last'; COMMIT PREPARED 'last'");
relays_are('postgres', 'the relay retires with the last watched table');
$t->is_soon("SELECT count(*) FROM pg_replication_slots WHERE database = 'parallel'", 0, 'and drops its slot');
$node->safe_psql('parallel', "BEGIN; CREATE TRIGGER mlcache_watch AFTER INSERT OR UPDATE OR DELETE ON a"
	  . " FOR EACH ROW EXECUTE FUNCTION mlcache.watch_rows(); PREPARE TRANSACTION 'first'; COMMIT PREPARED 'first'");
relays_are('parallel postgres', 'a prepared transaction brings it back');
$t->sql('DROP DATABASE parallel');

# ---------- random migrations ----------

sub pick { return $_[ rand @_ ] }
sub table { return 't' . int rand 3 }
sub number { return int rand 4 }

my @statements = (
	(sub { 'INSERT INTO ' . pick(table(), 'r') . ' (id, v) VALUES (' . number() . ', ' . number() . ')' }) x 4,
	(sub { 'UPDATE ' . pick(table(), 'r') . ' SET v = v + 1 WHERE id = ' . number() }) x 3,
	(sub { "SELECT mlcache.watch_schema('back'), mlcache.watch_schema('front')" }) x 2,
	sub { "SELECT mlcache.unwatch('" . pick(table(), 'r') . "')" },
	sub { 'ALTER TABLE ' . table() . ' ' . pick('ADD w int DEFAULT 1', 'DROP w', 'RENAME w TO x', 'DROP x') },
	sub { 'ALTER TABLE ' . table() . ' ALTER id TYPE ' . pick('int', 'numeric', 'int USING 3 - id') },
	sub { 'ALTER TABLE ' . table() . ' ' . pick('SET UNLOGGED', ('SET LOGGED') x 3) },
	sub { 'ALTER TABLE ' . table() . ' ' . pick('DISABLE', 'ENABLE', 'ENABLE') . ' TRIGGER ALL' },
	sub { 'ALTER TABLE ' . table() . ' SET SCHEMA ' . pick('front', 'back') },
	sub { 'ALTER TABLE ' . table() . ' ' . pick('INHERIT ', 'NO INHERIT ') . table() },
	sub { 'ALTER TABLE r ATTACH PARTITION ' . table() . ' DEFAULT' },
	sub { 'ALTER TABLE r DETACH PARTITION ' . table() },
	sub { my ($x, $y) = (table(), table()); "ALTER TABLE $x RENAME TO swap; ALTER TABLE $y RENAME TO $x; ALTER TABLE swap RENAME TO $y" },
	sub { 'CREATE TABLE ' . pick('front.', 'back.') . table() . ' AS SELECT ' . number() . ' v, ' . number() . ' id' },
	sub { 'DROP TABLE front.' . table() . ' CASCADE' },
	sub { 'TRUNCATE ' . pick(table(), 'r') },
	sub { 'CREATE OR REPLACE VIEW back.w AS SELECT v FROM ' . table() },
	sub { 'REFRESH MATERIALIZED VIEW m' },
	sub { 'CREATE OR REPLACE FUNCTION back.f() RETURNS int IMMUTABLE RETURN ' . number() },
	sub { 'SET LOCAL session_replication_role = replica' });

my @queries = ((map { ("SELECT * FROM $_ t WHERE id = 1 ORDER BY t::text", "SELECT sum(v) FROM $_") } qw(t0 t1 t2 r)),
	'SELECT sum(v) FROM w', 'SELECT * FROM m', 'SELECT count(*), f() FROM t0 JOIN t1 USING (id)');

# A statement that does not fit the schema is rolled back to its savepoint.
$t->sql(<<'SQL');
ALTER DATABASE postgres SET search_path = front, back, public;
ALTER DATABASE postgres SET client_min_messages = warning;
CREATE FUNCTION mlctest.settle() RETURNS boolean RETURN mlcache.wait_applied(mlcache.last_commit_version(), '60 s');
CREATE FUNCTION mlctest.try(sql text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
	EXECUTE sql;
EXCEPTION WHEN syntax_error_or_access_rule_violation OR feature_not_supported OR integrity_constraint_violation THEN
	ASSERT SQLERRM !~ 'mlcache', SQLERRM;
END
$$;
SQL
$t->sql("INSERT INTO mlctest.probe VALUES ('q$_', '$queries[$_]')") for 0 .. $#queries;

# How many queries were stale, and how many were hits, after all migrations of a seed.
sub migrate
{
	my ($seed, $steps, $fault) = @_;
	my $script = <<"SQL";
DROP SCHEMA IF EXISTS front, back CASCADE;
CREATE SCHEMA front;
CREATE SCHEMA back;
CREATE TABLE back.r (id int, v int) PARTITION BY LIST (id);
CREATE TABLE back.r1 PARTITION OF r FOR VALUES IN (0);
CREATE TABLE back.t0 AS SELECT 1 id, 1 v;
CREATE TABLE back.t1 AS SELECT 2 v, 1 id;
CREATE TABLE back.t2 AS SELECT 1 id, 3 v;
CREATE VIEW back.w AS SELECT v FROM r;
CREATE MATERIALIZED VIEW back.m AS SELECT sum(v) FROM r;
CREATE FUNCTION back.f() RETURNS int IMMUTABLE RETURN 0;
SELECT mlcache.watch_schema('back');
SET mlcache.fault_points = '$fault';
SQL

	srand $seed;
	$script .= 'CALL mlctest.voids($m$' . join('', map { 'SELECT mlctest.try($s$' . pick(@statements)->() . '$s$);' } 0 .. rand 4) . "\$m\$);\n"
	  for 1 .. $steps;

	my $out = $t->sql($script);

	note $script if $out =~ /STALE/ && !$fault;
	return (scalar(() = $out =~ /STALE/g), $steps * @queries - (() = $out =~ /:/g));
}

my ($first, $last) = split /-/, $ENV{MLC_DDL_SEEDS} // (MlcTest::LONG ? '1-30' : '1-1');

for my $seed ($first .. $last)
{
	my ($stale, $hits) = migrate($seed, 40, '');

	is($stale, 0, "seed $seed: every query equals its plain run");
	cmp_ok($hits, '>', 40, "seed $seed: with $hits hits");
}
cmp_ok((migrate(1, 20, 'watch-ddl=skip'))[0], '>', 0, 'unless DDL names nothing');

$t->stop;
done_testing();
