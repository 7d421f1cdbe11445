# mlcache.result_incremental: each rule that keeps a maintained result exact.
#
# Here every second run begins to maintain its statement, whatever that costs.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use Test::More;

my $node = $MlcScenes::primary = MlcNode->new('incremental');
$node->init;
$node->append_conf('postgresql.conf', <<'CONF');
shared_preload_libraries = mlcache
max_prepared_transactions = 2
mlcache.l1_size = 1MB
mlcache.result_incremental = on
wal_level = logical
autovacuum = off
jit = off
CONF
$node->start;
$node->safe_psql('postgres', 'CREATE EXTENSION mlcache; CREATE EXTENSION citext; SELECT mlcache.cache_results(); CREATE ROLE one');

# Group 1 has three rows, group 2 has two, and 38 groups tie with one.
my $ties = 'TRUNCATE u; INSERT INTO u SELECT id, v FROM generate_series(1, 40) v, generate_series(1, greatest(4 - v, 1)) id';

MlcScenes::run_maintained(do { local $/ = undef; <DATA> } =~ s/: TIES/: $ties/gr);
done_testing();

__DATA__
# inserts, updates and deletes reach every session [delta-result-tags]
a* SELECT w, count(*), count(v), sum(v), avg(v), min(v), max(v) FROM t GROUP BY w ORDER BY w
b: INSERT INTO t VALUES (3, 5, 0), (4, NULL, 1), (5, 7, NULL), (6, 3, 0)
a=
b: UPDATE t SET w = 1 WHERE id = 6; DELETE FROM t WHERE id = 5
c=
b: INSERT INTO t VALUES (4, 9, 1) ON CONFLICT (id) DO UPDATE SET v = excluded.v
b=
b: MERGE INTO t USING (VALUES (4), (7)) s (id) ON s.id = t.id
	WHEN MATCHED THEN UPDATE SET v = 11 WHEN NOT MATCHED THEN INSERT VALUES (s.id, 1, 2)
a=

# all exact types, and what stands above the groups
a* SELECT w % 2, sum(v::int2), avg(v::int2), sum(v::int8), avg(v::int8), sum(v::money), avg(v / 7.0),
	sum(v * interval '1 month 1 hour'), avg(v * interval '1 day'), bool_or(v > 3), max(id::varchar),
	count(DISTINCT (v, w)), array_agg(DISTINCT v) FILTER (WHERE v > 0), sum(10 / v) FILTER (WHERE v <> 0),
	rank() OVER (ORDER BY count(*)) FROM t GROUP BY 1 HAVING count(*) > 1 ORDER BY 1 LIMIT 2
b: INSERT INTO t VALUES (3, 5, 0), (4, 1, 1), (5, 7, 1), (6, 7, 3), (7, NULL, 0)
a=
b: DELETE FROM t WHERE id IN (3, 5)
a=

# a group without rows goes [delta-empty-group]
a* SELECT DISTINCT v FROM t ORDER BY v
b: UPDATE t SET v = 1
a=

# a sum without values is NULL [delta-null-sum]
b: UPDATE t SET v = NULL WHERE id = 1
a* SELECT count(*), sum(v) FROM t
b: DELETE FROM t WHERE id = 2
a=
b: DELETE FROM t
a=

# a sum loses the scale of a value that leaves [delta-scale]
b: CREATE TABLE n AS SELECT unnest('{1.5, 2.125}'::numeric[]) AS x
a* SELECT sum(x), avg(x) FROM n
b: DELETE FROM n WHERE x > 2
a=

# so does a sum of products or quotients [delta-scale]
b: CREATE TABLE n AS SELECT * FROM (VALUES (1.5, 2::numeric, 3), (1.5, 2.25, 3), (0.1, 2, 3)) v (x, y, k)
a* SELECT sum(x * k - y + 1) FILTER (WHERE k > 0) FROM n
b: DELETE FROM n WHERE y > 2
a=
a* SELECT sum(x * 10 / k) FROM n
b: DELETE FROM n WHERE x < 1
a=

# a FILTER guards the column of a subquery
a* SELECT sum(x) FILTER (WHERE v > 0) FROM (SELECT v, 1.0 / v AS x FROM t) s
b: INSERT INTO t VALUES (3, 2, 0)
a=

# a key looks like one of its rows [delta-key-text]
b: CREATE TABLE n AS SELECT unnest('{1.0, 1.00}'::numeric[]) AS x
a* SELECT CASE WHEN count(*) = 1 THEN x END FROM n GROUP BY x
b: DELETE FROM n WHERE scale(x) = 1
a=

# an extreme that leaves is loaded again, unless a better one comes [delta-extreme]
b: UPDATE t SET v = id
a* SELECT max(v), sum(w) FROM t
b: UPDATE t SET v = 3 WHERE id = 2
a=
b: UPDATE t SET w = 1 WHERE id = 2
a=
b: DELETE FROM t WHERE id = 2
a!
b: UPDATE t SET v = 0
a=

# so is a NaN [delta-nan]
b: CREATE TABLE n AS SELECT 1::numeric(5, 1) AS x
a* SELECT sum(x) FROM n
b: INSERT INTO n VALUES ('NaN')
a=
b: DELETE FROM n WHERE x = 'NaN'
a!

# a sum of floats is kept while no row reaches it
a* SELECT sum(v::float8) FROM t WHERE w = 0
b: INSERT INTO t VALUES (3, 1, 1)
a=
b: INSERT INTO t VALUES (4, 1, 0)
a!

# two new rows that match each other count once [delta-cross-terms]
a* SELECT count(*), sum(t.v + u.v) FROM t JOIN u USING (id)
b: INSERT INTO t VALUES (3, 1, 0); INSERT INTO u VALUES (3, 2), (2, 5)
a=

# a table may be joined four times, and no more
a* SELECT count(*), sum(a.v + d.v) FROM t a JOIN t b USING (w) JOIN t c USING (w) JOIN t d USING (w)
b: INSERT INTO t VALUES (3, 1, 0); UPDATE t SET w = 1, v = 4 WHERE id = 1
a=
a* SELECT count(*) FROM t a, t b, t c, t d, t e
b: DELETE FROM t WHERE id = 3
a!

# an error of rows that never met is a miss
a* SELECT sum(6 / (t.v - u.v + 1)) FROM t JOIN u USING (id)
b: UPDATE t SET v = 2; UPDATE u SET v = 1
a!
b: UPDATE t SET v = 0
a! SELECT sum(6 / (t.v - u.v + 1)) FROM t JOIN u USING (id) -- fails

# a row of NULLs leaves with the first partner, and returns after the last [delta-null-row]
a* SELECT t.id, count(*), count(u.id), sum(u.v), sum(coalesce(u.v, 100)) FROM t LEFT JOIN u USING (id) GROUP BY 1 ORDER BY 1
b: INSERT INTO u VALUES (2, 5), (2, 5), (1, 0), (NULL, 1)
a=
b: UPDATE u SET v = v + 1
a=
b: DELETE FROM u WHERE ctid = (SELECT min(ctid) FROM u WHERE id = 2)
a=
b: UPDATE u SET id = 1 WHERE id = 2
a=
b: INSERT INTO t VALUES (3, 0, 0), (4, 0, 0); UPDATE u SET id = 3; DELETE FROM t WHERE id = 2
a=
c: BEGIN ISOLATION LEVEL REPEATABLE READ; VALUES (1)
b: DELETE FROM u
a=
c=

# a kept row that no written row matches is not in the delta [delta-pairs]
a* SELECT count(*), count(u.v) FROM u RIGHT JOIN t USING (id)
b: INSERT INTO u VALUES (1, 0)
a=

# ON may read both sides and match NULL, and all of a row's partners may be replaced [delta-null-row]
b: INSERT INTO t VALUES (3, NULL, 5); INSERT INTO u VALUES (7, NULL)
a* SELECT t.id, count(*), count(u.id) FROM t LEFT JOIN u ON u.v IS NOT DISTINCT FROM t.v AND u.id > (SELECT t.id + t.w)
	GROUP BY 1 ORDER BY 1
b: UPDATE u SET id = id + 1
a=
b: UPDATE u SET id = id + 1
a=
b: UPDATE u SET v = 9
a=

# or only the kept side, and its keys may be spelled in several ways
a* SELECT count(*), count(u.id) FROM t LEFT JOIN u ON u.id / 1.0 = t.id AND t.w = 0
b: INSERT INTO u VALUES (2, 0), (2, 1); INSERT INTO t VALUES (3, 0, 1); UPDATE u SET id = 3 WHERE id = 1
a=

# outer joins may follow each other, in a view too
b: CREATE VIEW chain AS SELECT t.id, a.id AS a, b.one FROM t LEFT JOIN u a USING (id)
	LEFT JOIN (SELECT id, 1 AS one FROM u WHERE v >= 0) b ON b.id = a.v
a* SELECT id, count(*), count(a), sum(one) FROM chain GROUP BY 1 ORDER BY 1
b: INSERT INTO u VALUES (2, 3), (3, 0); INSERT INTO t VALUES (3, 0, 0)
a=
b: UPDATE u SET v = -1 WHERE id = 3; DELETE FROM u WHERE id = 1
a=

# a row that a policy hides is no partner [delta-partner-policies]
b: ALTER TABLE u ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON u USING (v = 0); INSERT INTO u VALUES (2, 1)
a: SET ROLE one
a* SELECT t.id, count(*), count(u.id) FROM t LEFT JOIN u USING (id) GROUP BY 1 ORDER BY 1
b: INSERT INTO u VALUES (2, 0), (1, 1)
a=
b: UPDATE u SET v = 1
a=

# nor does a function in ON see such a row, or the statement would have to run
b: ALTER TABLE u ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON u USING (v::text::int = 0); INSERT INTO u VALUES (2, 1);
	CREATE FUNCTION f(x int) RETURNS bool STABLE COST 0.001 LANGUAGE plpgsql AS $$ BEGIN ASSERT x = 0; RETURN true; END $$
a: SET ROLE one
a* SELECT count(*), count(u.id) FROM t LEFT JOIN u ON u.id = t.id AND f(u.v)
b: INSERT INTO u VALUES (2, 0), (1, 1)
a=

# the counts of a joined subquery, as Prisma writes them
a: PREPARE p AS SELECT coalesce(s.n, 0) FROM t LEFT JOIN (SELECT id, count(*) AS n FROM u WHERE 1 = 1 GROUP BY id) s
	ON s.id = t.id WHERE 1 = 1 OFFSET $1
b: INSERT INTO u VALUES (2, 0)
a* EXECUTE p (0)
a! EXECUTE p (1)
a* SELECT count(u.id) FROM t LEFT JOIN u USING (id) GROUP BY t.id OFFSET 0
b: INSERT INTO u VALUES (1, 0), (2, 0)
a=
a= EXECUTE p (0)
a! EXECUTE p (1)
b: INSERT INTO u VALUES (1, 0), (2, 0)
a!

# these optional sides take no deltas
b: CREATE VIEW barred WITH (security_barrier) AS SELECT u.v FROM u RIGHT JOIN t USING (id)
a! SELECT count(*) FROM t FULL JOIN u USING (id)
a=
a* SELECT count(*) FROM t LEFT JOIN (u JOIN t s USING (id)) USING (id)
a* SELECT count(*) FROM t LEFT JOIN (SELECT id FROM t JOIN u USING (id)) s USING (id)
a* SELECT count(*) FROM t LEFT JOIN LATERAL (SELECT FROM u WHERE u.id = t.id) s ON true
a* SELECT count(v) FROM barred
a* SELECT t.id, u.v FROM t LEFT JOIN u USING (id) ORDER BY 1
b: INSERT INTO u VALUES (2, 0)
a!
a! SELECT count(*) FROM t FULL JOIN u USING (id)
a! SELECT count(*) FROM t LEFT JOIN (u JOIN t s USING (id)) USING (id)
a! SELECT count(*) FROM t LEFT JOIN (SELECT id FROM t JOIN u USING (id)) s USING (id)
a! SELECT count(*) FROM t LEFT JOIN LATERAL (SELECT FROM u WHERE u.id = t.id) s ON true
a! SELECT count(v) FROM barred

# an outer join is an inner one if a condition above rejects its NULLs, also through a view or a later join
b: CREATE VIEW tu AS SELECT t.id, u.v FROM t FULL JOIN u USING (id)
a* SELECT count(*) FROM t LEFT JOIN u USING (id) WHERE u.v >= 0
c* SELECT count(*) FROM tu JOIN t ON t.v = tu.v
b: INSERT INTO u VALUES (2, 0), (3, 0)
c=
a= SELECT count(*) FROM t LEFT JOIN u USING (id) WHERE u.v >= 0

# as IN does
a* SELECT count(*) FROM t LEFT JOIN u USING (id) WHERE u.v IN (SELECT w FROM t)
b: INSERT INTO u VALUES (2, 0)
a=

# which these conditions do not [delta-outer-join]
a* SELECT count(*) FROM t LEFT JOIN u USING (id) LEFT JOIN t s ON s.id = u.id
	WHERE (u.v = 0 OR t.v = 0) AND coalesce(u.v, 0) = 0 AND u.v <> ALL ('{}') AND u.v NOT IN (SELECT 1 WHERE false)
b: INSERT INTO u VALUES (2, 0)
a=

# nor does NOT ANY, since the array may be empty
a: PREPARE all_but (int[]) AS SELECT count(*) FROM t LEFT JOIN u USING (id) WHERE NOT (u.v = ANY ($1))
a* EXECUTE all_but ('{}')
b: INSERT INTO u VALUES (2, 0)
a=
a* SELECT count(*) FROM t LEFT JOIN u USING (id) WHERE NOT (u.v IN (7, 8))
b: DELETE FROM u WHERE id = 2
a=

# a subquery in a condition must keep its rows
a* SELECT count(*) FROM t WHERE id IN (SELECT id FROM u WHERE v = 0)
b: INSERT INTO u VALUES (2, 1); DELETE FROM t WHERE id = 1
a=
b: UPDATE u SET v = 0
a!
a* SELECT count(*) FROM t WHERE NOT EXISTS (SELECT FROM u WHERE u.id = t.id)
b: UPDATE u SET v = 7; INSERT INTO t VALUES (9, 0, 0)
a=
b: INSERT INTO u VALUES (9, 0)
a!

# and must not choose among ties [delta-undetermined]
b: INSERT INTO u VALUES (2, 0), (3, 0)
a* SELECT sum(t.v) FROM t JOIN (SELECT id FROM u LIMIT 2) s USING (id)
b: UPDATE t SET v = 1 WHERE id = 1
a!
b: UPDATE u SET v = 1 WHERE id = 1; UPDATE t SET v = 2 WHERE id = 2
a!

# aggregates in subqueries, CTEs and unions
a* SELECT * FROM (WITH rows AS (SELECT * FROM t WHERE id < 9), groups AS (SELECT w, sum(v) FROM rows GROUP BY w)
	SELECT (SELECT count(*) FROM rows), sum FROM groups WHERE sum >= (SELECT avg(sum) FROM groups)
	UNION ALL SELECT count(*), max(v) FROM u) s ORDER BY 1, 2
b: INSERT INTO t VALUES (3, 4, 1), (9, 9, 9); INSERT INTO u VALUES (2, 2)
a=

# the final query may read other tables
a* SELECT w, count(*), (SELECT max(v) FROM u WHERE u.id = t.w) FROM t GROUP BY w ORDER BY w
b: INSERT INTO t VALUES (3, 0, 1)
a=
b: UPDATE u SET v = 8
a=

# prepared statements, with either kind of plan
a: PREPARE p (int) AS SELECT count(*) + $1 FROM t WHERE w = $1
a* EXECUTE p (0)
a: SET plan_cache_mode = force_generic_plan
b: INSERT INTO t VALUES (3, 0, 0)
a=
a* EXECUTE p (1)
b: INSERT INTO t VALUES (4, 0, 1), (5, 0, 0)
a=
a= EXECUTE p (0)

# a feed stays until its stranger is followed
a* SELECT t.* FROM t JOIN u ON u.v = t.w WHERE u.id = 1 ORDER BY t.id DESC LIMIT 2
b: INSERT INTO t VALUES (3, 0, 5); INSERT INTO u VALUES (2, 5)
a=
b: INSERT INTO u VALUES (1, 5)
a!
b: UPDATE t SET v = 1 WHERE id = 3
a!
b: DELETE FROM t WHERE id = 3; DELETE FROM u WHERE v = 5
a!

# a list depends on every branch of a union, and on the order of a subquery
a* SELECT v FROM t WHERE w = 0 UNION ALL SELECT v FROM u
b: UPDATE u SET v = 1
a!
a* SELECT array_agg(id) FROM (SELECT id FROM t ORDER BY v, id) s
b: UPDATE t SET v = 1 WHERE id = 1
a!

# partitions may order their columns otherwise [delta-column-map]
b: CREATE TABLE p (k int, x int) PARTITION BY LIST (k); CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1);
	CREATE TABLE p2 (x int, k int); ALTER TABLE p ATTACH PARTITION p2 FOR VALUES IN (2)
a* SELECT k, sum(x) FROM p GROUP BY k ORDER BY k
b: INSERT INTO p VALUES (1, 10), (2, 20)
a=
b: UPDATE p SET k = 2 WHERE x = 10
a=
b: COPY p1 FROM PROGRAM 'echo 1,5' (FORMAT csv)
a!
b: ALTER TABLE p DETACH PARTITION p2
a!

# a partition does not take the rows of another [delta-other-partition]
b: CREATE TABLE p (k int) PARTITION BY LIST (k); CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1);
	CREATE TABLE p2 PARTITION OF p DEFAULT
a* SELECT count(*) FROM p1
b: INSERT INTO p VALUES (1), (2)
a=

# children by inheritance are not maintained [delta-children]
b: CREATE TABLE child () INHERITS (u)
a! SELECT count(*) FROM u
a=
b: INSERT INTO child VALUES (1, 1)
a!

# a policy hides logged rows too [delta-policies]
b: ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON t USING (w = current_setting('app.w')::int)
a: SET ROLE one; SET app.w = 0
a* SELECT count(*) FROM t
a: SET app.w = 1
a* SELECT count(*) FROM t
b: INSERT INTO t VALUES (3, 0, 0), (4, 0, 1), (5, 0, 2)
a=
a: SET app.w = 0
a=
b: REVOKE ALL ON t FROM PUBLIC
a! SELECT count(*) FROM t -- fails

# a delta that runs nothing still depends on what the load has read [delta-inherit]
a: SET app.w = 0
a* SELECT count(*) FROM t WHERE w = current_setting('app.w')::int
b: INSERT INTO t VALUES (3, 0, 0); DELETE FROM t WHERE id = 3
a=
a: SET app.w = 1
a!

# a new row may lead a function to a setting
b: CREATE FUNCTION f(x int) RETURNS int STABLE LANGUAGE plpgsql AS
	$$ BEGIN IF x = 0 THEN RETURN 1; END IF; RETURN current_setting('app.x'); END $$
a: SET app.x = 5
a* SELECT sum(f(v)) FROM t
b: INSERT INTO t VALUES (3, 1, 0)
a=
b: INSERT INTO t VALUES (4, 0, 0)
a=
a: SET app.x = 6
a!

# or to a table [delta-functions]
b: CREATE FUNCTION f(x int) RETURNS int STABLE LANGUAGE plpgsql AS
	$$ BEGIN IF x = 0 THEN RETURN 1; END IF; RETURN (SELECT max(v) FROM u); END $$
a* SELECT sum(f(v)) FROM t
b: INSERT INTO t VALUES (3, 1, 0)
a!
b: UPDATE u SET v = 7
a!

# or to a notice, which the client gets once
b: CREATE FUNCTION f(x int) RETURNS int STABLE LANGUAGE plpgsql AS
	$$ BEGIN IF x > 0 THEN RAISE NOTICE 'large'; END IF; RETURN x; END $$
a* SELECT sum(f(v)) FROM t
b: INSERT INTO t VALUES (3, 1, 0)
a!

# a function in FROM may bring tables into the plan [delta-inlined]
b: CREATE FUNCTION f() RETURNS SETOF u STABLE LANGUAGE sql AS 'SELECT * FROM u'
a! SELECT count(*) FROM t JOIN f() USING (id)
a=
b: INSERT INTO u VALUES (2, 0)
a!

# rows that were never logged [delta-gap]
a* SELECT count(*) FROM t
b: COPY t FROM PROGRAM 'echo 3,0,0' (FORMAT csv)
a!
b: BEGIN; DELETE FROM t WHERE id = 1; PREPARE TRANSACTION 'SCENE'
a!
b: COMMIT PREPARED 'SCENE'
a!
b: TRUNCATE t
a!

# also if they come after the state was found [delta-late-gap]
a* SELECT sum(v) FROM t
b: INSERT INTO t VALUES (3, 1, 0)
a@ delta-before-snapshot
a&
b: COPY t FROM PROGRAM 'echo 4,-5,0' (FORMAT csv); INSERT INTO t VALUES (5, 5, 0)
a>

# rows that a savepoint has taken back [delta-inexact]
a* SELECT count(*) FROM t
b: BEGIN; SAVEPOINT s; INSERT INTO t VALUES (3, 0, 0); RELEASE s; SAVEPOINT s; ROLLBACK TO s; COMMIT
a=
b: BEGIN; SAVEPOINT s; INSERT INTO t VALUES (4, 0, 0); ROLLBACK TO s; INSERT INTO t VALUES (5, 0, 0); COMMIT
a!

# more rows than a commit may log [delta-inexact]
a* SELECT count(*) FROM t
b: INSERT INTO t SELECT generate_series(3, 3000)
a!

# rows that the ring has overwritten [recheck-overrun]
a* SELECT count(*) FROM u
a* SELECT count(*) FROM t
b: INSERT INTO t VALUES (3, 0, 0)
b: DO $$ BEGIN FOR i IN 1 .. 80 LOOP INSERT INTO u SELECT generate_series(1, 200); COMMIT; END LOOP; END $$
a!

# a value that is too large for the log [delta-missing-value]
b: CREATE TABLE n (x text); ALTER TABLE n ALTER x SET STORAGE external
a* SELECT sum(length(x)) FROM n
b: INSERT INTO n VALUES (repeat('x', 5000))
a!
a* SELECT count(*) FROM (SELECT * FROM n) s
b: DELETE FROM n
a=

# a row that two triggers show [log-once]
b: CREATE TRIGGER mlcache_watch AFTER INSERT OR UPDATE OR DELETE ON t FOR EACH ROW EXECUTE FUNCTION mlcache.watch_rows()
b: ALTER TABLE t ENABLE REPLICA TRIGGER mlcache_watch; SET session_replication_role = replica
a* SELECT count(*) FROM t
b: INSERT INTO t VALUES (3, 0, 0)
a=

# an older snapshot takes commits back [delta-older-tick]
a* SELECT count(*), sum(v) FROM t
c: BEGIN ISOLATION LEVEL REPEATABLE READ; VALUES (1)
b: INSERT INTO t VALUES (3, 4, 0)
a=
c=
a=

# and takes no later ones [delta-reader-snapshot]
a* SELECT count(*) FROM t
c: BEGIN ISOLATION LEVEL REPEATABLE READ; VALUES (1)
b: INSERT INTO t VALUES (3, 4, 0)
c=

# a transaction gets no delta for a table that it has written
a* SELECT count(*) FROM t
a: BEGIN; INSERT INTO t VALUES (3, 0, 0)
a!
b: INSERT INTO t VALUES (4, 0, 0)
b=
a: ROLLBACK
a=

# one that has stored the state may write afterwards [delta-own-xid]
a* SELECT count(*) FROM t
a: BEGIN; INSERT INTO u VALUES (2, 0)
b: INSERT INTO t VALUES (3, 0, 0)
a=
a: INSERT INTO t VALUES (4, 0, 0); COMMIT
a=

# a commit is visible before it has its tick [recheck-under-way]
a* SELECT count(*) FROM t
b@ results-before-stamp
b& INSERT INTO t VALUES (3, 0, 0)
a=
b<
a=

# and is not applied again once it has it [delta-stored-snapshot]
a* SELECT count(*) FROM t
b@ results-before-stamp
b& INSERT INTO t VALUES (3, 0, 0)
a=
b<
a=

# nor when one reader meets it twice [delta-once]
a* SELECT count(*) FROM t
b@ results-before-stamp
b& INSERT INTO t VALUES (3, 0, 0)
a@ delta-under-way
a&
b< results-before-stamp
a>

# a commit under way may have failed [delta-failed-commit]
a* SELECT count(*) FROM t
b: INSERT INTO t VALUES (3, 0, 0)
b@ results-before-abort,results-before-commit=error
b& INSERT INTO t VALUES (4, 0, 0)
a=
b>

# a commit just after the snapshot is left to the next reader [delta-tick-first]
a* SELECT count(*) FROM t
b: INSERT INTO t VALUES (3, 0, 0)
a@ delta-after-snapshot
a&
b: INSERT INTO t VALUES (4, 0, 0)
a<
c=

# a condition stays above a materialized CTE
b: CREATE TABLE n AS SELECT unnest('{1.0, 1.00}'::numeric[]) AS x
a! SELECT * FROM (WITH g AS MATERIALIZED (SELECT x, count(*) FROM n GROUP BY x) SELECT count FROM g WHERE scale(x) = 1) s
a=

# two keys may have one text [delta-key-bytes]
b: CREATE TABLE n AS SELECT 0.11::float8 AS x
a: SET extra_float_digits = -15
a* SELECT count(DISTINCT x) FROM n
b: INSERT INTO n VALUES (0.11)
a=
b: INSERT INTO n VALUES (0.12)
a!

# a HAVING on the keys guards the aggregates
a* SELECT v, sum(6 / v) FROM t GROUP BY v HAVING v <> 0 AND count(*) > 0 ORDER BY v
b: INSERT INTO t VALUES (3, 2, 0), (4, 0, 0)
a=

# citext has extremes, and its spelling does not decide which groups pass
b: CREATE TABLE n AS SELECT unnest('{a, a, b}'::public.citext[]) AS x
a: SET search_path = SCENE, public
a* SELECT max(x) FROM n
a* SELECT count FROM (SELECT x, count(*) FROM n GROUP BY x) s WHERE x = 'a'::varchar
b: INSERT INTO n VALUES ('a'), ('C')
a=
b: INSERT INTO n VALUES ('A')
a!
a= SELECT max(x) FROM n

# how a value is stored is not cached
b: CREATE TABLE n AS SELECT repeat('word ', 900) AS x; CREATE FUNCTION size(text) RETURNS int STABLE RETURN pg_column_size($1)
a* SELECT sum(size(x)) FROM n
b: INSERT INTO n VALUES ('short')
a!

# a page without ORDER BY has the groups that a run gives it [delta-order]
b: INSERT INTO u SELECT n, n FROM generate_series(2, 40) n
a* SELECT v, count(*) FROM u GROUP BY v LIMIT 5
b: INSERT INTO u VALUES (0, 0)
a!

# a maximum age forgives rows, logged or not, but no DDL
a* SELECT count(*) > 0 FROM t
c: SET mlcache.result_max_age = '1h'
b: COPY t FROM PROGRAM 'echo 3,0,0' (FORMAT csv); INSERT INTO t VALUES (4, 0, 0)
c=
b: TRUNCATE t
c!

# nor what a policy reads [delta-age-policies]
b: CREATE VIEW ids AS SELECT id FROM u; GRANT ALL ON ids TO one;
	ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON t USING (w = 0 AND id IN (TABLE ids))
a: SET ROLE one
a* SELECT count(*) FROM t
a: SET mlcache.result_max_age = '1h'
b: INSERT INTO u VALUES (2, 0)
a!
b: UPDATE t SET w = 1 WHERE id = 1
a=

# a list under a policy is not tested on a version that no snapshot shows
b: ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON t USING (w = 0)
a: SET ROLE one
a* SELECT id FROM t WHERE v < 5
b: INSERT INTO t VALUES (3, 9, 0)
b: UPDATE t SET w = 1 WHERE id = 3
a=
b: INSERT INTO t VALUES (4, 9, 0); UPDATE t SET w = 1 WHERE id = 4
a!

# a tie at the end of a page is a load, and one elsewhere is not [delta-ties]
b: TIES
a* SELECT v, count(*) FROM u GROUP BY v ORDER BY 2 DESC LIMIT 2
b: INSERT INTO u VALUES (0, 1), (0, 41)
a=
b: DELETE FROM u WHERE v = 2 AND id > 1
a!
b: INSERT INTO u VALUES (0, 7)
a=

# so is one at its start, with parameters or without a limit [delta-ties]
b: TIES; DELETE FROM u WHERE v > 9
a: PREPARE page (int, int) AS SELECT count(*), v FROM u GROUP BY v ORDER BY 1 LIMIT $1 OFFSET $2
a* EXECUTE page (NULL, 7)
b: INSERT INTO u VALUES (0, 1)
a=
b: DELETE FROM u WHERE v = 2 AND id > 1
a!

# a tie that is all inside a page, or whose rows look alike, is no choice
b: TIES; INSERT INTO u VALUES (0, 2)
a* SELECT sum(v) FROM (SELECT v FROM u GROUP BY v ORDER BY count(*) DESC LIMIT 2) s
c* SELECT count(*) FROM u GROUP BY v ORDER BY 1 DESC LIMIT 5
b: INSERT INTO u VALUES (0, 1), (0, 2)
c=
a= SELECT sum(v) FROM (SELECT v FROM u GROUP BY v ORDER BY count(*) DESC LIMIT 2) s

# WITH TIES keeps them all, and can cut only at its offset
b: TIES
a* SELECT sum(v) FROM (SELECT v FROM u GROUP BY v ORDER BY count(*) DESC OFFSET 2 FETCH FIRST 3 ROWS WITH TIES) s
b: INSERT INTO u VALUES (0, 1)
a=
b: DELETE FROM u WHERE v = 2 AND id > 1
a!

# a limit may stand above the view that sorts [delta-ties]
b: TIES; CREATE VIEW ranking AS SELECT v, count(*) FROM u GROUP BY v ORDER BY 2 DESC
a* SELECT v FROM ranking LIMIT 2
b: INSERT INTO u VALUES (0, 1)
a=
b: DELETE FROM u WHERE v = 2 AND id > 1
a!

# or above a union, or a join with a table
b: TIES; INSERT INTO t SELECT n, 0, 0 FROM generate_series(3, 40) n
a* SELECT v, count(*) FROM u GROUP BY v UNION ALL SELECT 0, 0 ORDER BY 2 DESC LIMIT 2
c* SELECT id, w, count FROM t JOIN (SELECT v AS id, count(*) FROM u GROUP BY v) s USING (id) ORDER BY 3 DESC LIMIT 2
b: INSERT INTO u VALUES (0, 1)
c=
b: UPDATE t SET w = 5 WHERE id = 2
c=
b: DELETE FROM u WHERE v = 2 AND id > 1
c!
a! SELECT v, count(*) FROM u GROUP BY v UNION ALL SELECT 0, 0 ORDER BY 2 DESC LIMIT 2

# row_number() and DISTINCT ON cut through ties too [delta-ties]
b: TIES
a* SELECT v FROM (SELECT v, row_number() OVER (ORDER BY count(*) DESC) AS n FROM u GROUP BY v) s WHERE n <= 2 ORDER BY n
c* SELECT DISTINCT ON (v % 2) v FROM u GROUP BY v ORDER BY v % 2, count(*) DESC
b: INSERT INTO u VALUES (0, 1)
c=
a= SELECT v FROM (SELECT v, row_number() OVER (ORDER BY count(*) DESC) AS n FROM u GROUP BY v) s WHERE n <= 2 ORDER BY n
b: DELETE FROM u WHERE v = 2 AND id > 1
a!
c! SELECT DISTINCT ON (v % 2) v FROM u GROUP BY v ORDER BY v % 2, count(*) DESC
