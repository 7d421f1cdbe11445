# The result cache takes a catalog column or an expression node for harmless only if it is listed so.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = $MlcScenes::primary = MlcNode->new('unknown');

$node->init;
$node->append_conf('postgresql.conf', "shared_preload_libraries = 'mlcache'");
$node->start;
$node->safe_psql('postgres', 'CREATE EXTENSION mlcache; SELECT mlcache.cache_results()');

my $major = $node->pg_version->major;

# ---------- each column of a catalog is on one side ----------

# A column that is on neither side already counts.  Decide whether it must, and list it here or in the source.
my %counted = (
	class => 'oid relname relnamespace reltype relowner relfilenode relisshared relpersistence relkind relrowsecurity'
	  . ' relforcerowsecurity relispopulated relispartition relacl reloptions relpartbound',
	attribute => 'attrelid attname atttypid attlen attnum atttypmod attbyval attalign attnotnull attisdropped'
	  . ' attcollation attacl',
	constraint => 'oid contype condeferrable condeferred conenforced convalidated conrelid contypid conindid confrelid'
	  . ' confupdtype confdeltype confmatchtype connoinherit conperiod conkey confkey conpfeqop conppeqop conffeqop'
	  . ' confdelsetcols conexclop conbin',
	index => 'indexrelid indrelid indnatts indnkeyatts indisunique indnullsnotdistinct indisexclusion indimmediate indisvalid'
	  . ' indisready indislive indkey indcollation indclass indoption indexprs indpred');
my $source = slurp_file("$FindBin::RealBin/../../src/commit/definition.c") =~ s/\\\n//gr;

for my $catalog (sort keys %counted)
{
	my ($harmless) = $source =~ /^#define HARMLESS_IN_\U$catalog\E (.*)/m or die "no harmless columns of pg_$catalog";
	my %sides;

	$sides{$_}++ for "$harmless $counted{$catalog}" =~ /\w+/g;
	is_deeply(
		[ grep { ($sides{$_} // 0) != 1 } split /\n/,
			$node->safe_psql('postgres', "SELECT attname FROM pg_attribute WHERE attrelid = 'pg_$catalog'::regclass AND attnum > 0") ],
		[], "each column of pg_$catalog either counts or is harmless");
}

# ---------- what the planner has relied on ----------

MlcScenes::run(<<'SCENES');
# a unique index that has removed a join becomes deferrable
a: CREATE UNIQUE INDEX once ON u (id)
a: SELECT count(*) FROM t LEFT JOIN u USING (id)
a=
b: ALTER TABLE u ADD UNIQUE USING INDEX once DEFERRABLE
a!
SCENES

MlcScenes::run(<<'SCENES') if $major >= 18;
# NOT NULL goes by its name, and returns as NOT VALID
a: ALTER TABLE t ADD CONSTRAINT given NOT NULL v
a: SELECT count(*) FROM t WHERE v IS NULL
a=
b: BEGIN; ALTER TABLE t DROP CONSTRAINT given; INSERT INTO t VALUES (3); ALTER TABLE t ADD CONSTRAINT given NOT NULL v NOT VALID; COMMIT
a!
SCENES

MlcScenes::run(<<'SCENES') if $major >= 19;
# a check is no longer enforced
a: ALTER TABLE t ADD CONSTRAINT positive CHECK (v >= 0)
a: SELECT count(*) FROM (SELECT v FROM t UNION ALL SELECT v FROM u) both_tables WHERE v < 0
a=
b: ALTER TABLE t ALTER CONSTRAINT positive NOT ENFORCED
b: INSERT INTO t VALUES (3, -1)
a!
SCENES

# ---------- expression nodes ----------

my @expressions = (
	'greatest(v, w), coalesce(v, w), nullif(v, w), v IS DISTINCT FROM w, v IN (1, 2), v IS NULL OR (v = 1) IS TRUE',
	'CASE v WHEN 1 THEN 2 END, (ARRAY[v])[w], ARRAY[v]::text[], (v, w) < (w, v), (SELECT (x).v FROM (SELECT u AS x FROM u OFFSET 0) s)',
	'v::text COLLATE "C" < \'a\', v IN (SELECT v FROM u), EXISTS (SELECT FROM u WHERE u.v = t.v), to_jsonb(ROW(v, w)), v::checked',
	'rank() OVER (ORDER BY v ROWS 1 PRECEDING), (SELECT array_agg(DISTINCT v ORDER BY v) FILTER (WHERE v > 0) FROM u)',
	'(SELECT grouping(v) FROM u GROUP BY ROLLUP (v) LIMIT 1), (SELECT heir::u FROM heir), xmlcomment(v::text) IS DOCUMENT',
	$major >= 16 ? q{JSON_OBJECT('v': v::text FORMAT JSON), JSON_ARRAY(v), v::text IS JSON, (SELECT JSON_ARRAYAGG(v) FROM u)} : (),
	$major >= 17 ? q{JSON_VALUE(to_jsonb(v), '$' RETURNING int DEFAULT 0 ON ERROR), JSON_SERIALIZE(JSON_SCALAR(v)),}
	  . q{ (SELECT n FROM JSON_TABLE(to_jsonb(v), '$' COLUMNS (n int PATH '$')))} : ());

MlcScenes::run(join "\n", "# the known nodes are cached", 'a: CREATE TABLE heir () INHERITS (u)',
	q{a: CREATE FUNCTION is_small(n int) RETURNS boolean IMMUTABLE RETURN (WITH one AS (SELECT 1 AS k) SELECT n < 9 FROM one a JOIN one b USING (k) UNION SELECT true LIMIT 1)},
	'a: CREATE DOMAIN checked AS int CHECK (is_small(n => VALUE))',
	map { ("a: SELECT $_ FROM t ORDER BY id", 'a=') } @expressions);

MlcScenes::run(<<'SCENES');
# a node that is not known is refused
a: SELECT set_config('mlcache.fault_points', current_setting('mlcache.fault_points') || ',observe-known-node=skip', false) IS NULL
a: SELECT greatest(v, w) FROM t
a!
a: SELECT coalesce(v, w) FROM t
a=
SCENES

$node->stop;
done_testing();
