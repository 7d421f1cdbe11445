# The result cache beside other extensions: their functions in C, and the tables that they own.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my ($include) = run_command([ $ENV{PG_CONFIG} // 'pg_config', '--includedir-server' ]);
my $library = PostgreSQL::Test::Utils::tempdir() . '/un-judged-1.2.so';

system_or_bail($ENV{CC} // 'cc', qw(-fPIC -shared -D_GNU_SOURCE -I), $include, '-o', $library, "$FindBin::RealBin/lib/unjudged.c");

my $node = $MlcScenes::primary = MlcNode->new('libraries');
$node->init;
$node->append_conf('postgresql.conf', "shared_preload_libraries = 'mlcache'\nallow_system_table_mods = on");
$node->start;

sub sql { return $node->safe_psql('postgres', $_[0]) }

sql(<<"SQL");
SET client_min_messages = warning;
CREATE EXTENSION mlcache; SELECT mlcache.cache_results(); CREATE ROLE one;
CREATE EXTENSION citext; CREATE EXTENSION isn;
CREATE FUNCTION set_factor(int) RETURNS void LANGUAGE c AS '$library';
CREATE FUNCTION scaled_sum(int, int) RETURNS int IMMUTABLE STRICT LANGUAGE c AS '$library';
CREATE FUNCTION stable_sum(int, int) RETURNS int STABLE STRICT LANGUAGE c AS '$library', 'scaled_sum';
CREATE FUNCTION scaled_less(int, int) RETURNS bool IMMUTABLE STRICT LANGUAGE c AS '$library';
CREATE FUNCTION scaled_compare(int, int) RETURNS int IMMUTABLE STRICT LANGUAGE c AS '$library';
CREATE AGGREGATE total(int) (sfunc = scaled_sum, stype = int);
CREATE OPERATOR <<< (function = scaled_less, leftarg = int, rightarg = int);
CREATE OPERATOR CLASS scaled_ops FOR TYPE int USING btree AS OPERATOR 1 <<<, OPERATOR 3 =, FUNCTION 1 scaled_compare(int, int);
CREATE FUNCTION scaled_in(cstring) RETURNS scaled IMMUTABLE STRICT LANGUAGE internal AS 'int4in';
CREATE FUNCTION scaled_out(scaled) RETURNS cstring IMMUTABLE STRICT LANGUAGE c AS '$library';
CREATE TYPE scaled (input = scaled_in, output = scaled_out, like = int);
CREATE TABLE measure AS SELECT '{7}'::scaled[] AS sizes;
CREATE FUNCTION dice() RETURNS float8 IMMUTABLE LANGUAGE internal AS 'drandom';
CREATE FUNCTION alias(text, bool) RETURNS text IMMUTABLE STRICT LANGUAGE internal AS 'show_config_by_name_missing_ok';
CREATE FUNCTION in_body() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN public.scaled_sum(1, 1); END';
SQL

for my $route (
	[ 'a call', 'public.scaled_sum(0, id) FROM t' ],
	[ 'a call that the planner folds', 'public.scaled_sum(0, 1) FROM t' ],
	[ 'an operator', 'id FROM t WHERE id OPERATOR(public.<<<) 2' ],
	[ 'an order', 'id FROM t ORDER BY id USING OPERATOR(public.<<<)' ],
	[ 'an aggregate', 'public.total(id) FROM t' ],
	[ 'the output of a type inside a row', 'to_json(m) FROM public.measure m' ],
	[ 'a body', 'public.in_body()' ])
{
	MlcScenes::run(<<"SCENE");
# an unknown library is not cached through $route->[0] [results-libraries]
b: SELECT public.set_factor(-1)
a! SELECT $route->[1]
a!
b!
SCENE
}
sql('SELECT FROM stable_sum(1, 2);' x 3);
is(sql("SELECT last_reason FROM mlcache.stat_results WHERE query ~ 'stable_sum'"),
	'mlcache.trusted_libraries lacks "un-judged", the library of stable_sum().', 'the reason names the setting and the library');
like(($node->psql('postgres', "SET mlcache.trusted_libraries = 'a b'"))[2], qr/Separate the names by commas/, 'the setting is a list');
is(sql(<<'SQL'), "2\n\n2", 'query() still believes the label');
SELECT mlcache.query('SELECT scaled_sum(1, cardinality(sizes)) AS n FROM measure')->0->'n'; SELECT set_factor(5);
SELECT mlcache.query('SELECT scaled_sum(1, cardinality(sizes)) AS n FROM measure')->0->'n';
SQL

MlcScenes::run(do { local $/; <DATA> });

SKIP:
{
	skip 'PostGIS is not installed', 8 unless sql("SELECT count(*) FROM pg_available_extensions WHERE name = 'postgis'");
	sql("CREATE EXTENSION postgis; ALTER DATABASE postgres SET session_preload_libraries = 'postgis-3'");
	MlcScenes::run(<<'SCENES');
# PostGIS is cached, but not its estimates [results-libraries]
a: SET search_path = SCENE, public
a: CREATE TABLE g AS SELECT public.ST_Point(n, n) AS p FROM generate_series(1, 10) n; ANALYZE g
a: SELECT public.ST_Extent(p) FROM g
a=
a! SELECT public.ST_EstimatedExtent('SCENE', 'g', 'p')
a!
a: INSERT INTO g SELECT public.ST_Point(n, n) FROM generate_series(11, 80) n; ANALYZE g
a!

# a projection depends on its coordinate system, although the loader had that in memory [results-hidden-table]
a: INSERT INTO public.spatial_ref_sys (srid, proj4text) VALUES (990000, '+proj=merc +x_0=0')
a: SELECT public.ST_Transform('SRID=4326;POINT(1 1)'::public.geometry, 990000) IS NULL
a: SELECT public.ST_X(public.ST_Transform('SRID=4326;POINT(0 0)'::public.geometry, 990000))
a=
a: UPDATE public.spatial_ref_sys SET proj4text = '+proj=merc +x_0=5' WHERE srid = 990000
b!
a: DELETE FROM public.spatial_ref_sys WHERE srid = 990000

# a session that remembers an old coordinate system stores nothing of it [results-hidden-old]
a: INSERT INTO public.spatial_ref_sys (srid, proj4text) VALUES (990000, '+proj=merc +x_0=0')
a: SELECT public.ST_X(public.ST_Transform(public.ST_SetSRID(public.ST_Point(v, v), 4326), 990000)) FROM t
b: UPDATE public.spatial_ref_sys SET proj4text = '+proj=merc +x_0=5' WHERE srid = 990000
a!
b!
b: DELETE FROM public.spatial_ref_sys WHERE srid = 990000

# nor of one that TRUNCATE has removed
b: CREATE TABLE systems AS TABLE public.spatial_ref_sys; INSERT INTO public.spatial_ref_sys (srid, proj4text) VALUES (990000, '+proj=merc')
a: SELECT public.ST_X(public.ST_Transform(public.ST_SetSRID(public.ST_Point(v, v), 4326), 990000)) FROM t
b: TRUNCATE public.spatial_ref_sys
a!
a!
a!
b: INSERT INTO public.spatial_ref_sys TABLE systems

# the planner may fold a function in SQL that projects
a: SELECT public.ST_Intersects(public.ST_Point(v, v)::public.geography, public.ST_Buffer('POINT(10 50)'::public.geography, 1)) FROM t
a! SELECT count(*) FROM t WHERE public.ST_Intersects(public.ST_Point(v, v)::public.geography, public.ST_Buffer('POINT(10 50)'::public.geography, 9))
a=
SCENES
	local $MlcScenes::rechecks = 'recheck-slow';
	MlcScenes::run(<<'SCENES');
# a radius is rechecked, also by a session that has yet to read the coordinate system
a: CREATE TABLE g AS SELECT 'POINT(0 0)'::public.geography AS p
a: SELECT public.ST_DWithin(p, p, 1) FROM g -- newer PostGIS reads pg_class in a session's first call
a: SELECT count(*) FROM g WHERE public.ST_DWithin(p, 'POINT(0 0.01)', 5000)
a=
a: INSERT INTO g VALUES ('POINT(50 50)')
b=
a: INSERT INTO g VALUES ('POINT(0 0.02)')
c!
SCENES
}

SKIP:
{
	skip 'pgvector is not installed', 4 unless sql("SELECT count(*) FROM pg_available_extensions WHERE name = 'vector'");
	sql("CREATE EXTENSION vector; ALTER DATABASE postgres SET session_preload_libraries = vector");
	local $MlcScenes::rechecks = 'recheck-slow';
	MlcScenes::run(<<'SCENES');
# an exact search for neighbours is rechecked
a: SET search_path = SCENE, public; CREATE TABLE e AS SELECT ARRAY[n]::vector(1) AS v FROM generate_series(1, 9) n
a! SELECT v FROM e ORDER BY v <-> '[0]' LIMIT 2
a: INSERT INTO e VALUES ('[20]')
a=
a: INSERT INTO e VALUES ('[0]')
a!

# in an approximate index, rows that fail the condition displace others
a: SET search_path = SCENE, public; CREATE TABLE e AS SELECT 1 AS kind, ARRAY[n]::vector(1) AS v FROM generate_series(11, 15) n
a: CREATE INDEX ON e (kind); CREATE INDEX ON e USING hnsw (v vector_l2_ops); SET enable_sort = off; SET hnsw.ef_search = 3
a! SELECT v FROM e WHERE kind = 1 ORDER BY v <-> '[0]' LIMIT 2
a=
a: INSERT INTO e SELECT 2, ARRAY[n] FROM generate_series(1, 5) n
a!
a: SET hnsw.ef_search = 20
a!
SCENES

	my $t = MlcTest->new('neighbours', bare => 1);
	my $nearest = q{SELECT mlcache.query('SELECT id FROM e WHERE kind = 1 ORDER BY v <-> ''[0]'' LIMIT 1'), (mlcache.last_read()).source};

	$t->create_server;
	$t->sql('CREATE TABLE fence (n int); ALTER DATABASE postgres SET enable_sort = off;'
		  . 'ALTER DATABASE postgres SET session_preload_libraries = vector; ALTER DATABASE postgres SET hnsw.ef_search = 3');
	$t->sql('CREATE EXTENSION vector; CREATE TABLE e AS SELECT id, 1 AS kind, ARRAY[id]::vector(1) AS v FROM generate_series(11, 15) id;'
		  . "CREATE INDEX ON e (kind); CREATE INDEX ON e USING hnsw (v vector_l2_ops); SELECT mlcache.watch('e')");
	$t->wait_armed;
	$t->ok_soon(sub { $t->sql($nearest) =~ /11.*[|]L[12]$/ }, 'such a search is cached in Redis');
	$t->sql('INSERT INTO e SELECT n, 2, ARRAY[n] FROM generate_series(1, 5) n');
	$t->wait_applied;
	like($t->sql($nearest), qr/^\[\][|]/, 'and outdated there too');
	$t->stop;
}

$node->stop;
done_testing();

__DATA__
# an administrator vouches for a library, and takes that back
a! SELECT public.stable_sum(0, id), public.in_body(), (SELECT to_json(sizes) FROM public.measure) FROM t
a: SET mlcache.trusted_libraries = 'other, un-judged'
a!
a=
a: RESET mlcache.trusted_libraries
a!
a!
a: SET ROLE one
a: SET mlcache.trusted_libraries = 'un-judged' -- fails

# another name for a built-in function is no better than that [results-libraries]
a: SET app.tenant = 1
a! SELECT public.alias('app.tenant', true)
a!
b!
a: SET seed = 0
a! SELECT public.dice()
a!
a!

# contrib is cached, but not what depends on a switch of the session
a: SELECT public.max(id::text::public.citext), '978-0-393-04002-9'::public.isbn FROM t
a:
a=
a! SELECT public.isn_weak()
a: SELECT public.isn_weak(true)
a! SELECT public.isn_weak()

# a table that Citus takes over is no longer cached, and its neighbour is
a: SELECT sum(v) FROM t
a=
b: CREATE TABLE pg_catalog.pg_dist_partition (logicalrelid regclass CONSTRAINT pg_dist_partition_logical_relid_index UNIQUE)
a: INSERT INTO pg_dist_partition VALUES ('t')
a!
a!
a! SELECT sum(v) FROM u
a=
a: DELETE FROM pg_dist_partition
a! SELECT sum(v) FROM t
a=
b: DROP TABLE pg_dist_partition

# nor are a hypertable, its chunks and the tables of TimescaleDB itself
b: CREATE SCHEMA _timescaledb_catalog CREATE TABLE hypertable (schema_name name, table_name name, UNIQUE (table_name, schema_name))
b: CREATE TABLE chunk () INHERITS (t); INSERT INTO _timescaledb_catalog.hypertable VALUES ('SCENE', 't'), ('other', 'u')
a! SELECT sum(v) FROM ONLY t
a!
a! SELECT sum(v) FROM chunk
a!
a! SELECT count(*) FROM _timescaledb_catalog.hypertable
a!
a! SELECT sum(v) FROM u
a=
a: ALTER TABLE _timescaledb_catalog.hypertable RENAME table_name TO unknown
a! SELECT max(v) FROM u
a!
a: ALTER TABLE _timescaledb_catalog.hypertable OWNER TO one
a!
a=
b: DROP SCHEMA _timescaledb_catalog CASCADE

# altering a dictionary reloads its files, so it counts although its row stays the same
a: CREATE TEXT SEARCH DICTIONARY d (TEMPLATE = synonym, SYNONYMS = synonym_sample)
a: SELECT ts_lexize('d', 'postgres') FROM u
a=
a: ALTER TEXT SEARCH DICTIONARY d (dummy)
a!
a=
