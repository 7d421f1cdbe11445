# Rechecks: a write that cannot change a slow result leaves it cached, and any other shows.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use MlcWait;
use Test::More;

my $node = $MlcScenes::primary = MlcNode->new('rechecks');
$node->init;
$node->append_conf('postgresql.conf', <<'CONF');
shared_preload_libraries = mlcache
max_prepared_transactions = 2
mlcache.l1_size = 1MB
jit = off
CONF
$node->start;

sub sql { my ($text) = @_; return $node->safe_psql('postgres', $text) }

sql(<<'SQL');
CREATE EXTENSION mlcache; SELECT mlcache.cache_results(); CREATE ROLE one;
CREATE PROCEDURE in_parallel() LANGUAGE sql AS $$
	SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0; SET min_parallel_table_scan_size = 0; SET enable_indexscan = off $$;
CREATE TABLE item AS SELECT n AS id FROM generate_series(1, 50000) n;
SQL

my $report = 'SELECT count(*) AS report FROM item WHERE id > 9;';

sql("$report $report INSERT INTO item VALUES (1); $report");
is(sql("SELECT hits, rechecked, recheck_ms > 0 FROM mlcache.stat_results WHERE query ~ 'AS report'"), '1|1|t',
	'a slow read is rechecked with nothing set, and that is counted');
is(sql("INSERT INTO item VALUES (2); SELECT class FROM mlcache.audit('item')"), '', 'the audit finds nothing');
sql("SET mlcache.fault_points = 'recheck-old-row=skip'; UPDATE item SET id = 0 WHERE id = 10");
is(sql("SELECT class FROM mlcache.audit('item')"), 'stale', 'it finds what a recheck has kept wrongly');

# Which rows the leader gets is up to the scheduler, so this tries until one has gone to a worker.
sub misses_partner
{
	my ($faults) = @_;
	my $join = "SELECT count(*) FROM line JOIN item USING (id) WHERE md5(repeat(item.id::text, 40)) LIKE '0%';";
	my $add = "INSERT INTO line SELECT id FROM partner ORDER BY random() LIMIT 1;";
	my @counts = split /\n/, sql("SET mlcache.fault_points = 'results-admission=skip$faults'; CALL in_parallel(); $join $add $join");

	return $counts[0] == $counts[1];
}

sql("CREATE TABLE line AS TABLE item; CREATE TABLE partner AS SELECT id FROM item WHERE md5(repeat(id::text, 40)) LIKE '0%'; ANALYZE");
is(scalar(grep { misses_partner('') } 1 .. 4), 0, 'the values of a join that workers have shared are unknown');
ok(MlcWait::comes_true('a wrong count', sub { misses_partner(',record-partial=skip') }), '... but not without record-partial');

$MlcScenes::rechecks = 'recheck-slow';
MlcScenes::run(do { local $/ = undef; <DATA> });
done_testing();

__DATA__
# the old and the new row are tested [recheck-old-row]
a! SELECT sum(v) FROM t WHERE w < 5
b: INSERT INTO t VALUES (3, 1, 5), (4, 1, NULL); UPDATE t SET v = 2, w = 6 WHERE id = 3; DELETE FROM t WHERE id = 4
a=
b: VACUUM FULL t
b: BEGIN; UPDATE t SET v = 9; ROLLBACK
b=
b: UPDATE t SET w = 4 WHERE id = 3
a!
b: UPDATE t SET w = 5 WHERE id = 3
a!

# any condition on a row will do, also with parameters
a: CREATE TABLE d (body text, doc jsonb, tags int[], spot point); SET plan_cache_mode = force_generic_plan
a: PREPARE p AS SELECT count(*) FROM d WHERE body LIKE $1 OR to_tsvector(body) @@ 'cat' OR doc @> '{"a": 1}' OR tags[1] = 2
	OR spot <@ box '0,0,1,1' OR CASE doc ->> 'a' WHEN 'x' THEN true END
a! EXECUTE p('%x%')
b: INSERT INTO d VALUES ('dogs', '{"a": 2}', '{1,2}', '2,2')
a=
b: UPDATE d SET body = 'cats'
a!

# a large value passes, and the other conditions still count [recheck-unknown]
a: ALTER TABLE u ADD body text
a! SELECT count(*) FROM u WHERE body LIKE 'x%' AND v::text::int > 0
b: INSERT INTO u VALUES (2, 0, repeat('x', 9000))
a=
b: INSERT INTO u VALUES (2, 1, repeat('x', 9000))
a!

# an arm that cannot be tested passes [recheck-arms]
a! SELECT count(*) FROM t WHERE v > 5 OR w > (SELECT max(v) FROM u WHERE u.id < t.id)
b: INSERT INTO t VALUES (3, 0, 1)
a!

# a function that reads tables is not called for a row [recheck-pure]
a: CREATE FUNCTION f(int) RETURNS bool STABLE LANGUAGE sql AS 'SELECT EXISTS (SELECT FROM u WHERE id = $1)'
a: SELECT count(*) FROM t WHERE f(id)
a:
b: INSERT INTO t VALUES (3, 0, 0)
a!
b: INSERT INTO u VALUES (3, 0)
a!

# a function without a column is a constant while its own reads hold
a: CREATE FUNCTION f() RETURNS bool STABLE LANGUAGE sql AS 'SELECT max(v) > 0 FROM u WHERE id < 5'
a! SELECT count(*) FROM t WHERE v > 0 OR f()
b: INSERT INTO t VALUES (3, 0, 0); INSERT INTO u VALUES (5, 5)
a=
b: UPDATE u SET v = 1
a!
b: INSERT INTO t VALUES (4, 0, 0)
a!

# but it is not called unless the scan has called it [recheck-uncalled]
a: CREATE FUNCTION f() RETURNS bool LANGUAGE plpgsql AS $$ BEGIN RAISE INFO 'called'; RETURN true; END $$
a: SELECT count(*) FROM t WHERE v = 0 OR f()

# an error is a miss, and only the statement's own is told
a! SELECT count(*) FROM t WHERE 1 / (v + 1) > 0
b: INSERT INTO t VALUES (3, -1, 0); DELETE FROM t WHERE id = 3
a!

# a subquery is a constant, unless it is correlated [recheck-correlated]
a! SELECT count(*) FROM t WHERE v > (SELECT max(v) FROM u)
b: INSERT INTO t VALUES (3, 0, 0)
a=
a! SELECT (SELECT count(*) FROM u WHERE v > (SELECT t.id)) FROM t ORDER BY id
b: INSERT INTO u VALUES (2, 2)
a!

# a function's own time zone is not the reader's [recheck-settings]
a: SET TimeZone = UTC; CREATE TABLE e (at timestamptz)
a: CREATE FUNCTION f() RETURNS bigint STABLE LANGUAGE sql SET TimeZone = 'Asia/Tokyo' AS 'SELECT count(*) FROM e WHERE extract(hour FROM at) = 9'
a! SELECT f()
b: INSERT INTO e VALUES ('2020-01-01 00:00Z')
a!
a: CREATE TABLE d (b bytea); CREATE FUNCTION g() RETURNS bigint LANGUAGE sql SET bytea_output = escape AS $$ SELECT count(*) FROM d WHERE b::text = 'x' $$
a! SELECT g()
b: INSERT INTO d VALUES ('x')
a!

# past a limit, the runs of a statement go by their tags [recheck-untested]
a: CREATE FUNCTION f(int) RETURNS bigint STABLE LANGUAGE sql AS 'SELECT count(*) FROM u WHERE v BETWEEN $1 AND $1'
a! SELECT sum(f(n)) FROM generate_series(1, 5) n
b: INSERT INTO u VALUES (2, 6)
a=
a! SELECT sum(f(n / 300)) FROM generate_series(1, 300) n
b: INSERT INTO u VALUES (2, 1)
a!

# a loop reads on past its first rows [recheck-fetches]
a: INSERT INTO t SELECT generate_series(3, 200), 0, 0
a: CREATE FUNCTION f(OUT s int) STABLE LANGUAGE plpgsql AS $$ DECLARE r t; BEGIN
	FOR r IN SELECT * FROM t WHERE w < 1 ORDER BY id LOOP s := r.v; EXIT WHEN r.id = 99; END LOOP; END $$
a! SELECT f()
b: INSERT INTO t VALUES (0, 0, 1)
a=
b: UPDATE t SET v = 1 WHERE id = 99
a!

# partitions have their own columns, and rows move between them
a: CREATE TABLE p (k int, v int) PARTITION BY LIST (k); CREATE TABLE p1 (v int, k int); CREATE TABLE p2 PARTITION OF p DEFAULT;
	ALTER TABLE p ATTACH PARTITION p1 FOR VALUES IN (1)
a! SELECT count(*) FROM p WHERE k < 2 AND v > 5
b: INSERT INTO p VALUES (1, 5), (9, 9)
a=
b: UPDATE p SET k = 1
a!

# each kind of join keeps the values of its other side, also many
a: INSERT INTO u SELECT n, n % 3 FROM generate_series(2, 4000) n; INSERT INTO t SELECT generate_series(3, 4000), 0, 0; ANALYZE t, u
a! SELECT sum(t.v) FROM t JOIN u USING (id) WHERE u.v < 1 AND w = 0
b: UPDATE t SET v = 1 WHERE id = 4; INSERT INTO u VALUES (4, 1)
a=
b: UPDATE t SET v = 1 WHERE id = 3999
a: SET enable_hashjoin = off; SET enable_mergejoin = off
b!
a!
b: UPDATE t SET v = 2 WHERE id = 4
a=
b: UPDATE t SET v = 2 WHERE id = 3999
a!

# IN keeps the values of its subplan, and NOT IN does not
a! SELECT count(*) FROM t WHERE v > 5 OR w IN (SELECT id FROM u)
b: INSERT INTO t VALUES (3, 0, 2)
a=
b: INSERT INTO t VALUES (4, 0, 1)
a!
a! SELECT count(*) FROM t WHERE w NOT IN (SELECT id FROM u)
b: INSERT INTO t VALUES (5, 0, 2)
a!

# a subplan that has not run has no values [recheck-lost-values]
a! SELECT count(*) FROM t WHERE v < 5 OR w IN (SELECT id FROM u)
b: INSERT INTO t VALUES (3, 5, 1)
a!

# rows below a limit do not count, and the last one does [recheck-ties]
a! SELECT id, w FROM t ORDER BY v DESC, id LIMIT 2
b: INSERT INTO t VALUES (3, 0, 0), (0, -2, 0); UPDATE t SET v = -1 WHERE id = 0
a=
b: UPDATE t SET w = 1 WHERE id = 2
a!
b: UPDATE t SET v = NULL WHERE id = 3
a!
a! SELECT min(id) FROM t
b: INSERT INTO t VALUES (9, 0, 0)
a=
b: DELETE FROM t WHERE id = 0
a!

# an index that is searched for each element of an array gives no order
a: CREATE TABLE d (x, y) AS VALUES (9, 1), (2, 2); CREATE INDEX ON d (x, y); SET enable_seqscan = off; SET enable_bitmapscan = off
a! SELECT x FROM d WHERE x > 0 AND y IN (1, 2) LIMIT 2
b: DELETE FROM d WHERE x = 9
a!

# rows do not count past the nearest ones
a: CREATE TABLE d AS SELECT point(n, 0) AS spot FROM generate_series(1, 3) n; CREATE INDEX ON d USING gist (spot); SET enable_sort = off
a! SELECT spot FROM d ORDER BY spot <-> '0,0' LIMIT 2
b: INSERT INTO d VALUES ('0,2.5')
a=
b: INSERT INTO d VALUES ('0,1.5')
a!

# a row below the limit still raises its error
a! SELECT 1 / (v + 1) FROM u ORDER BY id LIMIT 1
b: INSERT INTO u VALUES (8, 8)
a=
b: INSERT INTO u VALUES (9, -1)
a! SELECT 1 / (v + 1) FROM u ORDER BY id LIMIT 1 -- fails

# a window sees the rows below the limit [recheck-combined]
a! SELECT id, count(*) OVER () FROM u ORDER BY id LIMIT 1
b: INSERT INTO u VALUES (9, 9)
a!

# so does an outer join [recheck-nullable]
a! SELECT t.id FROM t LEFT JOIN u USING (id) ORDER BY u.v NULLS FIRST LIMIT 1
b: INSERT INTO u VALUES (2, 9)
a!

# a limit that runs again has several last rows [recheck-once]
a: INSERT INTO u VALUES (2, -5)
a! SELECT x.v FROM t, LATERAL (SELECT v FROM u WHERE u.id <= t.id ORDER BY v LIMIT 1) x
b: INSERT INTO u VALUES (1, -1)
a!

# a parallel plan keeps its conditions and its limit, but not what only workers saw
a: CALL public.in_parallel(); INSERT INTO u SELECT n, n FROM generate_series(2, 3000) n; ANALYZE u
a! SELECT x.id FROM u x JOIN u y ON y.id = x.v WHERE y.v % 2 = 0 ORDER BY x.id LIMIT 3
b: INSERT INTO u VALUES (5000, 1)
a=
a: SET parallel_leader_participation = off
a! SELECT count(*) FROM u x JOIN u y ON y.id = x.v WHERE y.v % 2 = 0
b: INSERT INTO u VALUES (5000, 1)
a!

# a commit under way is tested [recheck-under-way]
a! SELECT count(*) FROM t WHERE v < 5
b@ results-before-stamp
b& INSERT INTO t VALUES (3, 5, 0)
a=
b<
b@ results-before-stamp
b& INSERT INTO t VALUES (4, 4, 0)
a!
b<

# a commit during a recheck is left for the next [recheck-clock-first]
a! SELECT count(*) FROM t WHERE v < 5
b: INSERT INTO t VALUES (4, 5, 0)
a@ recheck-before-verified
a&
b: INSERT INTO t VALUES (3, 4, 0)
a<
a!

# a load that a write overtakes is stored
a! SELECT count(*) FROM t WHERE v < 4
a@ results-before-store
a& SELECT count(*) FROM t WHERE v < 5
b: INSERT INTO t VALUES (3, 5, 0)
a<
a=

# an older snapshot tests the commits before the load [recheck-snapshot]
a! SELECT count(*) FROM t WHERE v < 5
a: BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE u
b: INSERT INTO t VALUES (3, 5, 0)
a=
b: INSERT INTO t VALUES (4, 4, 0)
b!
a!

# a prepared transaction is a gap, and so is COPY [recheck-gap]
a! SELECT count(*) FROM t WHERE v < 5
b: BEGIN; INSERT INTO t VALUES (3, 4, 0); PREPARE TRANSACTION 'x'
b: COMMIT PREPARED 'x'
a!
b: COPY t FROM PROGRAM 'echo 4,4,4' CSV
a!

# DDL is never rechecked [recheck-required]
a! SELECT count(*) FROM t WHERE v < 5
b: ALTER TABLE t ALTER v TYPE int USING 5
a!

# a large write is a gap only in its own columns [recheck-omitted]
a: INSERT INTO t SELECT generate_series(3, 2000), 0, 0
a! SELECT sum(w) FROM t
a! SELECT sum(v) FROM t WHERE id < 5
b: UPDATE t SET v = 1 WHERE id = 5; UPDATE t SET w = 1; UPDATE t SET v = 1 WHERE id = 6
a=
a! SELECT sum(w) FROM t

# an overrun is a miss [recheck-overrun]
a! SELECT count(*) FROM u WHERE v < 5
a! SELECT count(*) FROM t WHERE v < 5
b: INSERT INTO t VALUES (3, 4, 0)
b: DO $$ BEGIN FOR i IN 1..30 LOOP INSERT INTO u SELECT generate_series(1, 200), 5; COMMIT; END LOOP; END $$
a!

# a recheck gives up when its time is over
a! SELECT count(*) FROM u WHERE v < 5
b: INSERT INTO u SELECT generate_series(1, 200), 5
a=
b: INSERT INTO u SELECT generate_series(1, 200), 5
a: SET mlcache.fault_points = 'recheck-slow=skip,recheck-budget=skip'
a!

# a hidden row meets only leakproof conditions
a: CREATE FUNCTION f(int) RETURNS bool STABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1 < 3; END';
	ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (f(id)); SET ROLE one
a! SELECT count(*) FROM t WHERE w < 5 AND abs(v) < 5
b: INSERT INTO t VALUES (3, 0, 5)
a=
b: INSERT INTO t VALUES (4, 5, 0)
a!
b: INSERT INTO t VALUES (5, 5, 0)
a: RESET ROLE; SET mlcache.fault_points = 'recheck-slow=skip,recheck-leakproof=skip'; SET ROLE one
a=

# a comparison with the clock holds until it reaches a row [span-rows]
a: CREATE TABLE e (k int, ends timestamp); INSERT INTO e VALUES (1, 'tomorrow'::date + 1), (1, 'yesterday'), (1, NULL), (1, 'infinity')
a: CREATE FUNCTION f() RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN RETURN count(*) FROM e WHERE k = 1 AND ends > now(); END $$
a: BEGIN
b: INSERT INTO e VALUES (2, now())
a! SELECT f()
a: COMMIT
b: INSERT INTO e VALUES (1, 'yesterday')
a=
a: BEGIN
b: BEGIN
c: INSERT INTO e SELECT 1, xact_start FROM pg_stat_activity WHERE application_name = 'SCENEb'
a!
b!
a!

# an index is asked for the next row to come [span-index]
a: CREATE TABLE e (k int, starts timestamptz); CREATE INDEX ON e (k, starts DESC); INSERT INTO e VALUES (1, now() + '1 day')
a! SELECT count(*) FROM e WHERE k = 1 AND starts <= now()
b: INSERT INTO e VALUES (1, now() + '2 days')
a=
a: BEGIN
b: INSERT INTO e VALUES (1, now())
a!
b!

# a written row counts if it comes within the span [span-widen]
a: CREATE TABLE e (starts timestamptz)
a! SELECT count(*) FROM e WHERE starts <= now()
a=
b: INSERT INTO e VALUES (now())
a!

# the comparison may stand anywhere
a: CREATE TABLE e AS SELECT 1 AS id, now() + '1 day' AS ends
a! SELECT count(*) FILTER (WHERE ends > now()) FROM t LEFT JOIN e USING (id)
a=
a: BEGIN
b: INSERT INTO e VALUES (2, now())
a!
b!
b! SELECT count(*) FROM e WHERE CASE WHEN ends > now() THEN id > 5 ELSE true END
b=
b: INSERT INTO e VALUES (2, now())
b!

# a partition key gives no span [span-exact]
a: CREATE TABLE e (starts timestamptz) PARTITION BY RANGE (starts); CREATE TABLE e0 PARTITION OF e DEFAULT
a: CREATE TABLE e1 PARTITION OF e FOR VALUES FROM ('2020-01-01') TO ('2021-01-01'); INSERT INTO e VALUES ('2020-01-01')
a: BEGIN
b: INSERT INTO e VALUES (now())
a! SELECT count(*) FROM e WHERE starts <= now()
b!

# workers tell their leader of the rows that they have seen [span-workers]
a: CREATE TABLE e (ends timestamptz); CALL public.in_parallel(); SET parallel_leader_participation = off
a: BEGIN
b: INSERT INTO e VALUES (now())
a! SELECT count(*) FROM e WHERE ends > now()
a: COMMIT
a!
a=

# an error of the planner that a function catches may come of the clock [notes-clock]
b: CREATE TABLE e (at timestamptz); CREATE FUNCTION f() RETURNS bigint LANGUAGE plpgsql AS $$ DECLARE opens timestamptz := at FROM e; BEGIN
	RETURN count(*) FROM t WHERE id = (CASE WHEN now() < opens THEN 'closed' ELSE '1' END)::int; EXCEPTION WHEN OTHERS THEN RETURN -1; END $$
a: BEGIN
b: INSERT INTO e VALUES (now())
a: SELECT f()
a:
a: COMMIT; BEGIN
a!
