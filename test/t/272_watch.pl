# A database that has only watched tables: its relay comes and goes, dumps carry the
# watching, and random migrations leave no cached query that differs from its plain run.
# For a long run set MLC_DDL_SEEDS, for example to 1-100.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use List::Util qw(shuffle);
use MlcSession;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my $t = MlcTest->new('watch', drops => 1, bare => 1);
my $node = $t->node;
my $url = $t->redis->url;
my $probes = slurp_file("$FindBin::RealBin/../../sql/include/watch.psql") =~ s/^\\.*//mgr;

sub relays_are
{
	my ($databases, $name) = @_;

	$t->is_soon("SELECT string_agg(datname, ' ' ORDER BY datname) FROM pg_stat_activity WHERE backend_type = 'mlcache relay'",
		$databases, $name);
}

# What two reads of a query get, after the barrier.
sub outcomes
{
	my ($query, $database) = @_;

	return $node->safe_psql($database // 'postgres', <<"SQL");
SELECT mlctest.quiesce('$PATIENCE s') \\gset
SELECT mlctest.outcome('$query') || ' ' || mlctest.outcome('$query');
SQL
}

$t->sql("CREATE SCHEMA mlctest; CREATE TABLE fence (n int); CREATE TABLE a AS SELECT 1 id, 1 v");
$t->sql(<<"SQL");
BEGIN;
CREATE EXTENSION mlcache;
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url', $TIMEOUTS);
CREATE TABLE p (id int, v int) PARTITION BY LIST (id);
CREATE TABLE p1 PARTITION OF p DEFAULT;
SELECT mlcache.watch('a'), mlcache.watch('p');
COMMIT;
$probes
SQL
relays_are('postgres', 'a relay comes for the transaction that made the extension');
$t->quiesce;	# This defines the barrier that outcomes() and the probes call.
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

# ---------- a temporary type that another session uses ----------

my $owner = MlcSession->new($t);

$owner->ask("CREATE TYPE pg_temp.lent AS ENUM ('a'); CREATE TABLE lent (v lent); SELECT mlcache.watch('lent')");
is(outcomes('TABLE lent'), 'row row', 'a query of a temporary type is not cached, since its DDL names nothing');
$owner->ask('DISCARD TEMP');
$owner->quit;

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
CREATE FUNCTION mlctest.try(sql text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
	EXECUTE sql;
EXCEPTION WHEN syntax_error_or_access_rule_violation OR feature_not_supported OR integrity_constraint_violation
	OR invalid_schema_name THEN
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

# ---------- random migrations of functions, types and schemas ----------

# Each case has a safeguard, the objects that it needs, a query, and changes of its result.
# Without the safeguard, the first change leaves the query stale.  # stands for a new number.
sub constant { return "CREATE OR REPLACE FUNCTION $_[0]() RETURNS int IMMUTABLE RETURN #" }
sub inlined { return constant(@_) =~ s/IMMUTABLE/STABLE/r }
sub polymorphic { return "CREATE FUNCTION $_[0](anyelement) RETURNS int STABLE LANGUAGE sql AS 'SELECT $_[1]'" }
sub plpgsql { return "CREATE FUNCTION $_[0] LANGUAGE plpgsql AS 'BEGIN $_[1]; END'" }
sub unseen { return "SELECT mlctest.unseen(\$u\$SELECT $_[0]\$u\$)" }

my $relabel = "UPDATE pg_enum SET enumlabel = 'l#' WHERE enumtypid = 'back.hue'::regtype";
my @cases = (
	[ 'notes-folded-tags', constant('back."In"') . ';' . plpgsql('back.folded() RETURNS int IMMUTABLE', 'RETURN /* " */ "In"()'),
		unseen('folded()'), constant('back."In"'), constant('front."In"'), 'DROP FUNCTION front."In"' ],
	[ 'objects-plans', 'CREATE VIEW back.kept AS SELECT 0 n', 'TABLE kept', 'CREATE VIEW front.kept AS SELECT # n', 'DROP VIEW front.kept' ],
	[ 'reach-stored', inlined('back.viewed') . '; CREATE VIEW back.shown AS SELECT viewed();'
		  . "CREATE FUNCTION back.showing() RETURNS SETOF int STABLE LANGUAGE sql AS 'TABLE shown';"
		  . plpgsql('back.show() RETURNS int STABLE', 'RETURN (SELECT * FROM showing())'),
		unseen('show()'), inlined('back.viewed') ],
	[ 'notes-folded-tags', constant('back.computed') . ';'
		  . plpgsql('back.dynamic(OUT n int) IMMUTABLE', "EXECUTE ''SELECT comp'' || ''uted()'' INTO n") . ';'
		  . plpgsql('back.planned() RETURNS int STABLE', 'RETURN dynamic()'),
		unseen('planned()'), constant('back.computed') ],
	[ 'reach-words', inlined('back."Of"') . ';' . polymorphic('back.worded', '/* " */ "Of"()'),
		unseen('worded(1)'), inlined('back."Of"'), inlined('front."Of"'), 'DROP FUNCTION front."Of"' ],
	[ 'carry-anything', inlined('back.spelled') . ';' . polymorphic('back.escaped', 'U&"sp\\0065lled"()'),
		unseen('escaped(1)'), inlined('back.spelled') ],
	[ 'reach-type', 'CREATE TYPE back.duo AS (x int); CREATE DOMAIN back.duos AS duo[]',
		unseen(q{to_json('{(1)}'::duos)}), 'ALTER TYPE duo RENAME ATTRIBUTE x TO y', 'ALTER TYPE duo RENAME ATTRIBUTE y TO x' ],
	[ 'objects-row-type', 'CREATE TABLE back.shape (x int)',
		unseen(q{json_populate_record(NULL::shape, '{}')}), 'ALTER TABLE shape ADD c# int' ],
	[ 'objects-parts', "CREATE TYPE back.mood AS ENUM ('sad')",
		unseen('enum_range(NULL::mood)'), "ALTER TYPE mood ADD VALUE 'l#'", 'CREATE TYPE front.mood AS ENUM ()', 'DROP TYPE front.mood' ],
	[ 'objects-parts', 'CREATE DOMAIN back.low AS int',
		unseen('5::low'), 'ALTER DOMAIN low ADD CONSTRAINT low CHECK (VALUE < 5)', 'ALTER DOMAIN low DROP CONSTRAINT low' ],
	[ 'objects-parts', 'CREATE AGGREGATE back.total(int) (sfunc = int4pl, stype = int, initcond = 0)',
		unseen('total(1)'), 'CREATE OR REPLACE AGGREGATE back.total(int) (sfunc = int4pl, stype = int, initcond = #)' ],
	[ 'objects-unnoted', "CREATE TYPE back.hue AS ENUM ('red')", unseen('enum_first(NULL::hue)'), $relabel ],
	[ 'objects-casts', "CREATE TYPE back.size AS ENUM ('s'); CREATE FUNCTION back.sized(size) RETURNS json RETURN to_json(1)",
		unseen("to_json('s'::size)"), 'CREATE CAST (size AS json) WITH FUNCTION sized', 'DROP CAST (size AS json)' ],
	[ 'reach-implicit', "CREATE TYPE back.tone AS ENUM ('a'); CREATE FUNCTION back.toned(tone) RETURNS int STABLE RETURN 0;"
		  . 'CREATE OPERATOR back.~~~ (rightarg = tone, function = toned);' . plpgsql('back.pitch() RETURNS int STABLE', "RETURN ~~~ ''a''::tone"),
		unseen('pitch()'), 'CREATE OR REPLACE FUNCTION back.toned(tone) RETURNS int STABLE RETURN #' ],
	[ 'reach-operator', 'CREATE OPERATOR aside.@@@ (rightarg = int, function = int4um)', unseen('OPERATOR(aside.@@@) 1'),
		map { "DROP OPERATOR aside.@@@ (NONE, int); CREATE OPERATOR aside.@@@ (rightarg = int, function = $_)" } qw(int4up int4um) ],
	[ 'reach-hidden', 'CREATE FUNCTION front.near(bigint) RETURNS int STABLE RETURN 0',
		unseen('near(1)'), 'CREATE FUNCTION back.near(int) RETURNS int RETURN #', 'DROP FUNCTION back.near' ],
	[ 'reach-hidden', 'CREATE VIEW back.far AS SELECT 0',
		unseen('* FROM far'), 'CREATE VIEW front.far AS SELECT #', 'ALTER VIEW front.far RENAME TO far#' ],
	[ 'objects-built-in', '',
		unseen("upper('a'::varchar)"), 'CREATE FUNCTION back.upper(varchar) RETURNS int RETURN #', 'DROP FUNCTION back.upper' ],
	[ 'reach-skipped', 'CREATE VIEW back.early AS SELECT 0; CREATE SCHEMA idle CREATE VIEW early AS SELECT 1',
		unseen('* FROM early'), 'ALTER SCHEMA idle RENAME TO ahead', 'ALTER SCHEMA ahead RENAME TO idle' ],
	[ 'reach-skipped', constant('back.pinned') . ';' . plpgsql('back.own_path() RETURNS int STABLE SET search_path = own, back', 'RETURN pinned()'),
		unseen('own_path()'), 'CREATE SCHEMA own;' . constant('own.pinned'), 'DROP SCHEMA own CASCADE' ],
	[ 'reach-schema', 'CREATE SCHEMA blue CREATE VIEW live AS SELECT 1; CREATE SCHEMA green CREATE VIEW live AS SELECT 2',
		unseen('* FROM blue.live'), 'ALTER SCHEMA blue RENAME TO swap; ALTER SCHEMA green RENAME TO blue; ALTER SCHEMA swap RENAME TO green' ],
	[ 'carry-checks', 'CREATE FUNCTION back.most(int) RETURNS int IMMUTABLE RETURN 0; CREATE TABLE back.elder (n int);'
		  . "CREATE TABLE back.heir (CHECK (n <= most(n))) INHERITS (elder); SELECT mlcache.watch('elder');"
		  . plpgsql('back.heirs() RETURNS int STABLE', 'RETURN count(*) FROM elder WHERE n = 1'),
		unseen('heirs()'), 'CREATE OR REPLACE FUNCTION back.most(int) RETURNS int IMMUTABLE RETURN #; INSERT INTO heir VALUES (1)' ]);

sub objects_of
{
	return <<'SQL' . join '', map { "$_->[1];\n" } @_;
SET search_path = ahead, front, back;
DROP SCHEMA IF EXISTS ahead, front, back, aside, idle, own, blue, green CASCADE;
CREATE SCHEMA front; CREATE SCHEMA back; CREATE SCHEMA aside;
SQL
}

sub tried { return join '', map { "SELECT FROM mlctest.try(\$s\$$_\$s\$);" } @_ }

# Returns what voids() says for each migration.  Plans are made before the loads that use them.
sub migrate_objects
{
	my ($fault, $cases, @migrations) = @_;
	my $number = 0;
	my $script = objects_of(@$cases) . 'DELETE FROM mlctest.probe;';

	$script .= "INSERT INTO mlctest.probe VALUES ('$_->[0]', \$q\$$_->[2]\$q\$);\n" for @$cases;
	$script .= <<"SQL";
SET mlcache.fault_points = '$fault';
SELECT FROM mlcache.begin_recording('drops outdated plans');
SELECT count(mlctest.answer(query, false)) FROM mlctest.probe;
SQL
	$script .= 'CALL mlctest.voids($m$' . tried(@$_) . "\$m\$);\n" for @migrations;
	return $t->sql($script =~ s/#/++$number/ger);
}

# The same for the result cache, with each query as the client's own.  Returns the queries
# that differ from a run with new plans, and the number of hits.
sub migrate_results
{
	my ($fault, $cases, @migrations) = @_;
	my @plain = map { $_->[2] =~ /\$u\$(.*)\$u\$/ ? $1 : $_->[2] } @$cases;
	my $round = join '', map { "SELECT q::text FROM ($_) q;\n\\echo :SQLSTATE;\n" } @plain;
	my $hits = 'SELECT coalesce(sum(hits), 0) FROM mlcache.stat_results';
	my $before = $t->sql($hits);
	my $number = 0;
	my $script = objects_of(@$cases) . "SELECT mlcache.cache_results(); SET mlcache.fault_points = 'results-admission=skip,$fault';\n\\unset ON_ERROR_STOP\n";
	my @stale;

	$script .= "$round $round BEGIN;" . tried(@$_) . "COMMIT;\n\\echo <cached>\n$round\\echo <plain>\n"
	  . "SET mlcache.result_cache = off; DISCARD PLANS; $round RESET mlcache.result_cache;\n\\echo <end>\n" for @migrations;

	my $out = $t->sql($script =~ s/#/++$number/ger . 'SELECT mlcache.cache_results(false)');

	while ($out =~ /<cached>(.*?)<plain>(.*?)<end>/sg)
	{
		my ($cached, $plain) = map { [ split /;/ ] } "$1", "$2";

		push @stale, @plain[ grep { $cached->[$_] ne $plain->[$_] } 0 .. $#plain ];
	}
	return ("@stale", $t->sql($hits) - $before);
}

for my $seed ($first .. $last)
{
	srand $seed;

	my @changes = map { @$_[ 3 .. $#$_ ] } @cases;
	my @migrations = ((map { [ $_->[3] ] } shuffle @cases), map { [ map { pick(@changes) } 0 .. rand 3 ] } 1 .. (MlcTest::LONG ? 40 : 5));
	my $out = migrate_objects('', \@cases, @migrations);

	unlike($out, qr/STALE|:row/, "seed $seed: every query of functions and types is cached, and equals its plain run");
	cmp_ok(scalar(() = $out =~ /:/g), '<', @migrations * @cases / 2, "seed $seed: and most stay cached");

	my ($stale, $hits) = migrate_results('', \@cases, @migrations);

	is($stale, '', "seed $seed: so does every statement under the result cache");
	cmp_ok($hits, '>', 0, "seed $seed: with $hits hits");
}
like(migrate_objects("$_->[0]=skip", [$_], [ $_->[3] ]), qr/STALE/, "without $_->[0], one is stale") for @cases;

for my $case (
	[ 'carry-keyed', 'CREATE TYPE back.step AS ENUM ()', 'SELECT enum_range(NULL::step)', "ALTER TYPE step ADD VALUE 'a'" ],
	[ 'objects-row-plans', 'CREATE TABLE back.form (x int);'
		  . plpgsql('back.formed() RETURNS json STABLE', 'RETURN to_json(r) FROM (SELECT (NULL::form).*) r'),
		'SELECT formed()', 'ALTER TABLE form ADD y int' ])
{
	is((migrate_results("$case->[0]=skip", [$case], [ $case->[3] ]))[0], $case->[2], "without $case->[0], a statement is stale");
	is((migrate_results('', [$case], [ $case->[3] ]))[0], '', 'and with it none');
}

$t->stop;
done_testing();
