# The result cache on a server that has nothing but the library: nobody can tell but by the speed.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use Test::More;

our $node = $MlcScenes::primary = MlcNode->new('results');
$node->init;
$node->append_conf('postgresql.conf', <<'CONF');
shared_preload_libraries = 'mlcache, pg_stat_statements'
max_prepared_transactions = 2
mlcache.l1_size = 4MB
CONF
$node->start;

sub sql { return $node->safe_psql('postgres', $_[0]) }

sql(<<'SQL');
CREATE EXTENSION mlcache; CREATE EXTENSION pg_stat_statements; SELECT mlcache.cache_results();
CREATE ROLE one; CREATE ROLE two; CREATE DATABASE other;
CREATE TABLE item AS SELECT n AS id, 0 AS v FROM generate_series(1, 3) n;
SQL
is(sql('SELECT bool_and(ok) FROM mlcache.check_setup()'), 't', 'nothing else is asked for');

MlcScenes::run(do { local $/; <DATA> });

sub counts { return sql("SELECT $_[1] FROM mlcache.stat_results WHERE query LIKE 'SELECT $_[0] %'") }

sql("SELECT v AS plain FROM item WHERE id = 1 AND 'secret' <> '';" x 4);
is(counts('v AS plain', 'query, hits, misses, fills, saved_ms > 0'), 'SELECT v AS plain FROM item WHERE id = ? AND ? <> ?|2|2|1|t',
	'a statement is stored when it repeats, and shown without its literals');
is(sql("SELECT calls FROM pg_stat_statements JOIN mlcache.stat_results r USING (userid, dbid, queryid) WHERE r.query ~ 'AS plain'"),
	4, 'pg_stat_statements counts hits, and can be joined');
is(sql("SET ROLE one; SELECT count(query) + count(last_reason) FROM mlcache.stat_results WHERE userid = 10"),
	0, 'texts of other roles are hidden');

# A quick shape has credit for 1,000 to 5,000 lookups, by the speed of the machine.
sql(join '', map { "SELECT id AS once FROM item WHERE id = $_;" } 1 .. 5100);
is(counts('id AS once', 'fills < 5, skipped > 0, main_reason'), 't|t|It comes with new values of the literal for column "id".', 'what never repeats is left alone');
sql('UPDATE item SET v = v + 1 WHERE id = 2; SELECT sum(v) AS hot FROM item;' x 250);
is(counts('sum(v) AS hot', 'hits, skipped > 0'), '0|t', 'so is what every write outdates');

my $audit = sub { sql("SELECT class, server FROM mlcache.audit('item', repair => $_[0])") };
my $read = "SET ROLE one; SET TimeZone = 'Asia/Tokyo'; SET app.id = 3;"
  . "PREPARE p AS SELECT count(*) FROM item WHERE id = current_setting('app.id')::int + \$1;";

sql("GRANT SELECT ON item TO one; $read" . 'EXECUTE p(1);' x 2);
is($audit->('false'), '', 'the audit finds nothing');
sql("SET mlcache.fault_points = 'results-counts=skip'; COPY item FROM PROGRAM 'echo 4,0' CSV");
is($audit->('true'), 'stale|result cache', 'it finds a write that was missed, as the role and under its settings');
is(sql("$read EXECUTE p(1)"), 1, 'and repairs it');

my $query = "SELECT mlcache.query('SELECT v FROM item WHERE id = 3'), (mlcache.last_read()).source;";

is(sql("$query $query UPDATE item SET v = 7; $query"), qq([{"v":0}]|load\n[{"v":0}]|L1\n[{"v":7}]|load), 'query needs no watch');
is(sql("SELECT mlcache.reset_stats(); SELECT active, hits FROM mlcache.stat_result_totals"), "\nt|0", 'the counters can be reset');

done_testing();

__DATA__
# a commit outdates what it concerns, and nothing else
a! SELECT v FROM t WHERE id = 1
b= /* trace /* nested */ 'id */ SELECT v FROM t WHERE id = 1 -- one more
b: UPDATE t SET w = 1; UPDATE t SET v = 1 WHERE id = 2; INSERT INTO t VALUES (3, 0, 0); BEGIN; COMMIT
b: BEGIN; UPDATE t SET v = 9; ROLLBACK
a=
b: SET session_replication_role = replica; UPDATE t SET v = 1 WHERE id = 1
a!
a! SELECT v FROM t WHERE id = 4
a=
b: MERGE INTO t USING u ON t.id = 4 WHEN NOT MATCHED THEN INSERT VALUES (4, 4, 4)
a!
b: TRUNCATE t
a!

# only comments are left out of the key
a! SELECT id AS "/*", -id AS "*/" FROM t ORDER BY '/*' || id ASC, '*/' || id
a! SELECT id AS "/*", -id AS "*/" FROM t ORDER BY '/*' || id DESC, '*/' || id
a! SELECT E'\'/*' FROM t UNION ALL SELECT '*/'
a! SELECT E'\'/*' FROM t UNION SELECT '*/'
a! SELECT $$/*$$ FROM t UNION ALL SELECT $$*/$$
a! SELECT $$/*$$ FROM t UNION SELECT $$*/$$

# prepared statements hit with custom and generic plans
a: PREPARE p AS SELECT v FROM t WHERE id = $1; PREPARE q AS SELECT sum(v) FROM u
b: PREPARE q AS SELECT sum(v) FROM u
a! EXECUTE p(1)
a=
a: SET plan_cache_mode = force_generic_plan
a=
a=
a! EXECUTE q
b=
b: EXPLAIN (COSTS OFF) EXECUTE q
b: UPDATE t SET v = 1; UPDATE u SET v = 1
b:
b:
b=
a! EXECUTE p(1)

# a commit is under way from before it is visible [results-count-in]
a! SELECT v FROM t WHERE id = 1
b@ results-before-stamp
b& UPDATE t SET v = 1
a!
b<

# a load takes its snapshot after its tick [results-new-snapshot]
a: PREPARE p AS SELECT v FROM t WHERE id = 1
a@ results-before-load
a& EXECUTE p
b: UPDATE t SET v = 1
a<
a=

# a transaction keeps its snapshot [results-snapshot]
b! SELECT v FROM u
a: BEGIN ISOLATION LEVEL REPEATABLE READ
a=
b: UPDATE u SET v = 1
b!
a!
b=

# also one that it has imported [results-imported]
c: BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE u
b: UPDATE u SET v = 1
b! SELECT v FROM u
a: BEGIN ISOLATION LEVEL REPEATABLE READ
c: select pg_export_snapshot()
a: SET TRANSACTION SNAPSHOT 'TOLD'
a!

# a transaction sees its own writes, and nobody else does [results-own-writes]
a! SELECT v FROM t WHERE id = 1
a: BEGIN; UPDATE u SET v = 1
a=
a: SAVEPOINT s; UPDATE t SET v = 1; SAVEPOINT t
a!
a! SELECT v FROM u
b!

# rows that pass the executor by [results-counts]
a! SELECT v FROM u WHERE id = 2
b: COPY u FROM PROGRAM 'echo 2,2' CSV
a!
b: SET track_counts = off; COPY u FROM PROGRAM 'echo 2,3' CSV; RESET track_counts
a!

# rows that were rolled back do not stand in for them [results-savepoint]
a! SELECT v FROM u WHERE id = 2
b: BEGIN; SAVEPOINT s; INSERT INTO u VALUES (7, 7); ROLLBACK TO s; COPY u FROM PROGRAM 'echo 2,2' CSV; COMMIT
a!

# partitions, and the locks of a run [results-locks]
a: CREATE TABLE p (id int, v int) PARTITION BY LIST (id); CREATE TABLE p1 (v int, id int);
	ALTER TABLE p ATTACH PARTITION p1 FOR VALUES IN (1, 2); CREATE TABLE p2 PARTITION OF p DEFAULT
a! SELECT v FROM p WHERE id = 1
b: INSERT INTO p VALUES (2, 1), (3, 3)
a=
b: UPDATE p SET id = 1 WHERE id = 3
a!
b: WITH i AS (INSERT INTO p VALUES (1, 5)) SELECT
a!
a: BEGIN
a=
b: BEGIN; LOCK p1 NOWAIT -- fails

# two-phase commit [results-prepared]
b: BEGIN; UPDATE t SET v = 1; INSERT INTO t SELECT generate_series(3, 500); PREPARE TRANSACTION 'x'
a! SELECT v FROM u
a=
a! SELECT v FROM t WHERE id = 1
c: COMMIT PREPARED 'x'
a!
a=

# a transaction that was prepared before the cache came on [results-adopt]
b: select mlcache.cache_results(false)
b: BEGIN; UPDATE u SET v = 1; PREPARE TRANSACTION 'x'
b: select mlcache.cache_results()
b: TABLE t
a! SELECT v FROM u
b: COMMIT PREPARED 'x'
a!

# a commit that began before the cache came on [results-unstamped]
c: select mlcache.cache_results(false)
b@ results-before-commit
b& UPDATE u SET v = 1
c: select mlcache.cache_results()
c: TABLE t
a! SELECT v FROM u
b<
a!

# a function that is replaced between parsing and loading [results-catalogs]
c: CREATE FUNCTION f(int) RETURNS int STABLE LANGUAGE sql AS 'SELECT 1'
a: PREPARE p AS SELECT f(id) FROM u
a: EXECUTE p
b: UPDATE u SET id = 2; INSERT INTO u VALUES (3, 3)
a@ results-before-load
a&
b: CREATE OR REPLACE FUNCTION f(int) RETURNS int STABLE LANGUAGE sql AS 'SELECT 2'
a<
a!
a=

# a plan that keeps an old result of a function [notes-folded]
c: CREATE FUNCTION f() RETURNS text IMMUTABLE LANGUAGE sql RETURN current_setting('app.id')
a: PREPARE p AS SELECT f() FROM u; SET app.id = 1
b: PREPARE p AS SELECT f() FROM u; SET app.id = 2
a! EXECUTE p
a: SET app.id = 2
a!
b!

# a prepared statement keeps its constants [results-key-tree]
a: SET DateStyle = dmy; PREPARE p AS SELECT '1/2/2020'::date FROM u; RESET DateStyle
b: PREPARE p AS SELECT '1/2/2020'::date FROM u
a! EXECUTE p
b!

# settings, however they change [results-key-settings]
a! SELECT to_timestamp(v)::text FROM u
a=
a: BEGIN; select set_config('TimeZone', 'Asia/Tokyo', true)
a!
a=
a: COMMIT
a=

# tenants [results-key-vary]
a: ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (id::text = coalesce(current_setting('app.id', true), '2'))
a: SET ROLE one
a! SELECT id FROM t
a: SET app.id = 1
a!
a: SET app.request = 7
a=
a: RESET app.id
a!

# roles and their rights [results-key-role]
a: REVOKE ALL ON t FROM PUBLIC; GRANT SELECT (v) ON t TO one; GRANT one TO two;
	CREATE FUNCTION f() RETURNS bigint STABLE LANGUAGE plpgsql AS 'BEGIN RETURN sum(v) FROM t; END'
a! SELECT current_user, f()
a: SET ROLE two
a!
a=
-: $::node->safe_psql('other', 'REVOKE one FROM two')
a! SELECT current_user, f() -- fails

# a change of roles that another database has prepared before a restart
-: sql('GRANT one TO two'); $::node->safe_psql('other', "BEGIN; REVOKE one FROM two; PREPARE TRANSACTION 'x'"); $::node->restart
a: REVOKE ALL ON t FROM PUBLIC; GRANT SELECT ON t TO one; TABLE u;
	CREATE FUNCTION f() RETURNS bigint STABLE LANGUAGE plpgsql AS 'BEGIN RETURN sum(v) FROM t; END'
a: SET ROLE two
a! SELECT f()
a=
-: $::node->safe_psql('other', "COMMIT PREPARED 'x'")
a! SELECT f() -- fails

# temporary tables that hide or extend others [results-temporary]
a: CREATE FUNCTION f() RETURNS SETOF int STABLE LANGUAGE sql AS 'SELECT v FROM u'
b: CREATE TEMP TABLE u () INHERITS (t); INSERT INTO u VALUES (5, 5, 5)
c! SELECT * FROM f()
b!
c! SELECT v FROM t
b!
c=

# anonymous records [results-records]
b: select row('x'::text, 'y'::text)
a! SELECT row(3, 3) FROM u
b!

# what does more than to read
a: CREATE FUNCTION f(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RAISE NOTICE ''here''; RETURN 1; END'; CREATE SEQUENCE s
a! SELECT f(1) FROM u
a!
a! SELECT f(v) FROM u
a!
a! SELECT nextval('s') FROM u
a!
a! SELECT statement_timestamp() IS NULL FROM u
a!
a! SELECT v FROM u FOR SHARE
a!
a! SELECT v FROM u
a: BEGIN ISOLATION LEVEL SERIALIZABLE
a!

# parallel workers [record-workers]
a: SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0; SET min_parallel_table_scan_size = 0; SET parallel_leader_participation = off;
	ALTER TABLE u SET (parallel_workers = 2)
a! SELECT sum(v) FROM u
a=
b: UPDATE u SET v = 1
a!

# large values, also after their rows have moved
a: CREATE TABLE big AS SELECT string_agg(md5(n::text), '') AS v FROM generate_series(1, 500) n
a! SELECT v FROM big
b: VACUUM FULL big
a=
a! SELECT v FROM big, generate_series(1, 10)
a!

# leaving out, and turning off
a! SELECT v FROM u
a: BEGIN; SET LOCAL mlcache.result_cache = off
a!
a: COMMIT
a=
b: select mlcache.cache_results(except_tables => '{u}')
a! SELECT v FROM t
a:
a=
a! SELECT v FROM u
a!
b: select mlcache.cache_results(except_schemas => '{SCENE}')
c! SELECT v FROM t
c!
b: select mlcache.cache_results()
d!
b: select mlcache.disable()
e!
e!
b: select mlcache.enable()
b:
f:
f=
b: BEGIN; DROP EXTENSION mlcache
g: SET lock_timeout = 1; TABLE u; UPDATE u SET v = 1
b: COMMIT
b: TRUNCATE t
f:
b: CREATE EXTENSION mlcache; select mlcache.cache_results()
b:

# a finished commit does not stay pending beside another, which does
a! SELECT v FROM t
c! SELECT w FROM t
b@ results-before-stamp
b& UPDATE t SET w = 1 WHERE id = 1
d: INSERT INTO t VALUES (3, 0, 0)
a! SELECT v FROM t
a=
c! SELECT w FROM t
c!
b<
