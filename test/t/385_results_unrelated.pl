# Events that cost only the hits which they concern, and do cost those.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use Test::More;

our $node = $MlcScenes::primary = MlcNode->new('unrelated');
$node->init(allows_streaming => 1);
$node->append_conf('postgresql.conf', "shared_preload_libraries = 'mlcache'\nautovacuum = off\nmax_prepared_transactions = 1\n");

# It is about noon there, so current_date does not change.
$node->append_conf('postgresql.conf', "timezone = 'NOON" . ((gmtime)[2] - 12) . "'");
$node->start;
$node->safe_psql('postgres', 'CREATE EXTENSION mlcache; SELECT mlcache.cache_results(); CREATE ROLE viewer');
$node->backup('base');
$MlcScenes::standby = MlcNode->new('standby');
$MlcScenes::standby->init_from_backup($node, 'base', has_streaming => 1);
$MlcScenes::standby->start;

my %setups = (
	PARTITIONS => 'CREATE TABLE e (k int, v int) PARTITION BY LIST (k); CREATE TABLE e1 PARTITION OF e FOR VALUES IN (1);'
	  . 'CREATE TABLE e2 PARTITION OF e FOR VALUES IN (2); INSERT INTO e VALUES (1, 1)',
	ROLES => 'CREATE ROLE SCENE_top; CREATE ROLE SCENE_team; CREATE ROLE SCENE_app IN ROLE SCENE_team;'
	  . 'ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t TO SCENE_top USING (true)',
	TEXTS => "CREATE TABLE d AS SELECT '2020-01-01' AS word, date '2020-01-01' AS day",
	WORKERS => 'SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0; SET min_parallel_table_scan_size = 0;'
	  . 'SET parallel_leader_participation = off',
);
my $scenes = do { local $/ = undef; <DATA> };

$scenes =~ s/\b$_\b/$setups{$_}/g for keys %setups;
$MlcScenes::rechecks = 'recheck-slow';
MlcScenes::run(MlcScenes::with_functions($scenes));
done_testing();

__DATA__
# a bulk write concerns the readers of its partition [tags-partition]
b: PARTITIONS
a! SELECT sum(v) FROM e WHERE k < 2
A!
b: COPY e FROM PROGRAM 'echo 2,1' CSV
a=
A=
b: INSERT INTO e SELECT 2, generate_series(1, 40000)
a=
b: COPY e FROM PROGRAM 'echo 2,1; echo 1,1' CSV
a!
A!
b: INSERT INTO e SELECT 2 - n / 40000, n FROM generate_series(1, 40000) n
a!
b: UPDATE e SET k = 1 WHERE k = 2
a!
b: BEGIN; COPY e1 FROM PROGRAM 'echo 1,1' CSV; PREPARE TRANSACTION 'p'
b: COMMIT PREPARED 'p'
a!

# so does an upsert through the parent
b: PARTITIONS; CREATE UNIQUE INDEX ON e (k)
a! SELECT sum(v) FROM e WHERE k = 1
a=
b: INSERT INTO e VALUES (1, 5) ON CONFLICT (k) DO UPDATE SET v = excluded.v
a!

# and those who prune while they run [tags-partition]
b: PARTITIONS
a: SET plan_cache_mode = force_generic_plan; PREPARE p AS SELECT sum(v) FROM e WHERE k = $1
a! EXECUTE p(1)
a! EXECUTE p(2)
a! SELECT sum(v) FROM e WHERE k = (SELECT max(id) FROM t)
b: COPY e2 FROM PROGRAM 'echo 2,1' CSV
a!
a! EXECUTE p(2)
a= EXECUTE p(1)

# a maximum age does not forgive a bulk update of what a policy tests
b: PARTITIONS; INSERT INTO e SELECT 2, generate_series(1, 40000); GRANT SELECT ON e TO viewer;
	ALTER TABLE e ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON e USING (v > 0)
a: SET ROLE viewer; SET mlcache.result_max_age = '1h'
a! SELECT count(*) FROM e
b: UPDATE e2 SET v = -v
a!

# a temporary table costs hits only while it exists [results-temporary]
b: PL f() bigint STABLE: BEGIN RETURN count(*) FROM t; END
b! SELECT f()
a: CREATE TEMP TABLE t () ON COMMIT DROP
a=
a: CREATE TEMP TABLE t (); DISCARD PLANS
a!
a: BEGIN; DROP TABLE t
a!
a: ROLLBACK; DISCARD PLANS
a!
a: DISCARD TEMP
a=
b: DELETE FROM t
a!
b=

# a plan that was made with a temporary type fills no entry once that is gone [temporary-plans]
b: CREATE TYPE mood AS ENUM ('a', 'b')
b: SQL less() bool STABLE: SELECT 'a'::mood < 'b'::mood
a: CREATE TYPE pg_temp.mood AS ENUM ('b', 'a')
a: PREPARE p AS SELECT less() FROM u
b: PREPARE p AS SELECT less() FROM u
a! EXECUTE p
a: DISCARD TEMP
a!
b!
b=

# nor does one with the row type of a temporary table, dropped or rolled back [temporary-plans]
b: PL f() text STABLE: BEGIN RETURN (ROW(1, 1.5)::u).v::text; END
a: CREATE TEMP TABLE x () ON COMMIT DROP -- making the schema later would reset all plans
a: BEGIN; CREATE TEMP TABLE u (id int, v numeric)
a! SELECT f()
a: ROLLBACK
a? DISCARD PLANS
a!
b=
a: BEGIN; CREATE TEMP TABLE u (id int, v numeric) ON COMMIT DROP; DISCARD PLANS
a! SELECT f() FROM t
a: COMMIT
a? DISCARD PLANS
a!
b=

# an empty temporary schema can still be the current one
b: PL f() name STABLE SET search_path = pg_temp: BEGIN RETURN current_schema; END
a: CREATE TEMP TABLE x () ON COMMIT DROP
b: CREATE TEMP TABLE x () ON COMMIT DROP
a! SELECT f() ~ 'temp'
b!

# the life of another login costs no hits
b: ROLES; CREATE VIEW seen AS TABLE t; GRANT SELECT ON seen TO PUBLIC
a: SET ROLE SCENE_app
a! SELECT count(*) FROM seen
b: CREATE ROLE SCENE_login LOGIN
b: GRANT SCENE_team TO SCENE_login
b: ALTER ROLE SCENE_login BYPASSRLS
b: REVOKE SCENE_team FROM SCENE_login
b: DROP ROLE SCENE_login
b: CREATE ROLE SCENE_login LOGIN
a=

# a change of the reader's role or of its groups does [roles-groups]
b: ROLES
b: PL f() bigint STABLE: BEGIN RETURN count(*) FROM t; END
a: SET ROLE SCENE_app
A: SET ROLE SCENE_app
a! SELECT f()
A!
A=
b: GRANT SCENE_top TO SCENE_team
a? DISCARD PLANS -- older minor releases keep the function's plan with its policies
A? DISCARD PLANS
a!
A!
a:
a=
b: DROP ROLE SCENE_team
a? DISCARD PLANS
a!
a:
a=
b: CREATE ROLE SCENE_new ROLE SCENE_app
a!
a:
a=
b: GRANT SCENE_top TO SCENE_new
a? DISCARD PLANS
a!
a:
a=
b: REVOKE SCENE_top FROM SCENE_new
a? DISCARD PLANS
a!
a:
a=
b: ALTER ROLE SCENE_app BYPASSRLS
a? DISCARD PLANS
a!

# also among very many groups
b: ROLES; DO $$BEGIN FOR n IN 1..40 LOOP EXECUTE format('CREATE ROLE SCENE_%s ROLE SCENE_app', n); END LOOP; END$$
b: PL f() bigint STABLE: BEGIN RETURN count(*) FROM t; END
a: SET ROLE SCENE_app
a! SELECT f()
a=
b: GRANT SCENE_top TO SCENE_40
a? DISCARD PLANS
a!

# so does one of a view's owner [roles-views]
b: ROLES; CREATE VIEW seen AS TABLE t; ALTER VIEW seen OWNER TO SCENE_app
b: SQL f() SETOF t STABLE: TABLE seen
a! SELECT count(*) FROM f()
a=
b: GRANT SCENE_top TO SCENE_team
a!

# or of a role that a function acts as [roles-definer]
b: PL f() bigint STABLE SECURITY DEFINER: BEGIN RETURN count(*) FROM t; END
b: ROLES; ALTER FUNCTION f OWNER TO SCENE_app
b: PL g() bigint STABLE SET role = SCENE_app: BEGIN RETURN count(*) FROM t; END
a! SELECT f()
a=
a! SELECT g()
b: GRANT SCENE_top TO SCENE_team
a? DISCARD PLANS
a!
a! SELECT f()

# or of the owner of an aggregate, who must be allowed to call its functions [roles-definer]
b: SQL step(int, int) int IMMUTABLE: SELECT $2
b: ROLES; REVOKE ALL ON FUNCTION step FROM PUBLIC; GRANT ALL ON FUNCTION step TO SCENE_team;
	CREATE AGGREGATE latest(int) (sfunc = step, stype = int); ALTER AGGREGATE latest(int) OWNER TO SCENE_app
a! SELECT latest(v) FROM u
a=
a! SELECT latest(v) OVER () FROM u
a=
b: REVOKE SCENE_team FROM SCENE_app
a: SELECT latest(v) OVER () FROM u -- fails
a: SELECT latest(v) FROM u -- fails

# a date from a text is cached beside current_date, unless the text is "now"
b: TEXTS; CREATE INDEX ON d (day)
b: PL parse(text) timestamp STABLE: BEGIN RETURN $1::timestamp; END
a! SELECT count(*) FROM d WHERE parse(word) < current_date AND day <> current_date
a=
a! SELECT count(*) FROM d WHERE coalesce(word::date, current_date) > day OR day = current_date
a=
a: SET enable_seqscan = off
a! SELECT max(word::date) FROM d WHERE day = current_date
a=
b: INSERT INTO d VALUES ('2020-02-02', current_date)
a!
a: PREPARE p AS SELECT count(*) FROM d WHERE word::timestamp < current_date - 1 AND day < current_date
a! EXECUTE p
a=
a: EXPLAIN (COSTS OFF) EXECUTE p
b: INSERT INTO d VALUES ('now', '2020-01-01')
a!
a!
a! SELECT count(*) FROM d WHERE parse(word) < current_date
a!

# parallel workers say whether they have read "now"
b: TEXTS; INSERT INTO d SELECT d.* FROM d, generate_series(1, 2000); ANALYZE d
a: WORKERS
a! SELECT count(*) FROM d WHERE word::timestamp < current_date
a=
b: INSERT INTO d VALUES ('now')
a!
a!
a: SET mlcache.fault_points = 'results-admission=skip,calendar-workers=skip'
a!
a=
