# The result cache does only the work that some entry needs, and what it leaves out costs no truth.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use Test::More;

my $node = $MlcScenes::primary = MlcNode->new('costs');
$node->init;
$node->append_conf('postgresql.conf', <<'CONF');
shared_preload_libraries = mlcache
max_prepared_transactions = 2
mlcache.l1_size = 1MB
jit = off
CONF
$node->start;

sub sql
{
	my ($text) = @_;

	return scalar $node->safe_psql('postgres', $text);
}

sql('CREATE EXTENSION mlcache; SELECT mlcache.cache_results()');
MlcScenes::run(do { local $/ = undef; <DATA> });

# ---- what writers fetch ----

sql(<<'SQL');
CREATE TABLE document (id int PRIMARY KEY, views int, body jsonb, padded bpchar);
ALTER TABLE document ALTER body SET STORAGE EXTERNAL, ALTER padded SET STORAGE EXTERNAL;
CREATE INDEX ON document ((body ->> 'a')); CREATE INDEX ON document ((body ->> 'b'));
INSERT INTO document SELECT n, 0, jsonb_build_object('a', n, 'b', repeat('x', 3000)), repeat('x', 3000) FROM generate_series(1, 9) n;
SQL

sub fetches
{
	my ($write) = @_;

	return sql("BEGIN; $write; SELECT pg_stat_get_xact_numscans(indexrelid) FROM pg_index, pg_class"
		  . " WHERE indrelid = reltoastrelid AND oid = 'document'::regclass; ROLLBACK");
}

my $delete = 'DELETE FROM document WHERE id = 1';

is(fetches($delete), 2, 'a delete that nobody has cached visits its two large values once');
sql('SELECT views FROM document WHERE id = 2;' x 2 . "SELECT views FROM document WHERE padded = 'y';" x 2);
is(fetches($delete), 2, 'also beside entries that search by columns');
sql("SELECT views FROM document WHERE body ->> 'a' = '2';" x 2);
is(fetches($delete), 3, 'of two expressions it computes the one that an entry searches by');
is(fetches('UPDATE document SET views = 1 WHERE id = 1'), 0, 'an update fetches nothing that it has not changed');
fetches("SET mlcache.fault_points = 'results-hint-life=skip'; DELETE FROM document");
is(fetches($delete), 2, 'a hint ends when no reader renews it');
sql("SELECT mlcache.watch('document');" . "SELECT views FROM document WHERE body ->> 'a' = '2';" x 2);
is(fetches($delete), 5, 'the row of a watched table is named once for both caches');

sql('CREATE TABLE log AS SELECT generate_series(1, 70000) AS id;');

# It is about 1, and 2 with a trigger, which fetches the page once more.
sub pages_per_row
{
	my ($first, $rows) = @_;

	return sql("BEGIN; DELETE FROM log WHERE id - $first BETWEEN 1 AND $rows;"
		  . " SELECT round(pg_stat_get_xact_blocks_fetched('log'::regclass)::numeric / $rows, 1); COMMIT");
}

sql('SELECT count(*) FROM log;' x 2);
is(pages_per_row(0, 55000), '1.6', 'a large delete stops following its rows');
is(pages_per_row(55000, 15000), '1.0', 'and the next does not pay for the entries that it has outdated');

# ---- admission ----

sub counts
{
	my ($alias, $columns) = @_;

	return sql("SELECT $columns FROM mlcache.stat_results WHERE query ~ 'AS $alias '");
}

sql('CREATE TABLE item AS SELECT n AS id, 0 AS v FROM generate_series(0, 500) n');
sql(join '', map { 'SELECT v AS mixed FROM item WHERE id = ' . ($_ % 2 ? $_ : 0) . ';' } 1 .. 600);
is(counts('mixed', 'fills, hits > 0'), '1|t', 'a hot key does not make cold keys load');
sql(join '', map { "SELECT v AS twice FROM item WHERE id = $_ OR v < 0;" x 4 } 1 .. 100);
is(counts('twice', 'hits > 200'), 't', 'where new keys repeat, they load at once');

sql('SELECT count(*) AS slow FROM item a, item b WHERE a.id < b.id;' x 2);
sql("SET mlcache.fault_points = 'results-admission=skip';"
	  . join '', map { "SELECT repeat('x', 20000) FROM item WHERE id = $_;" x 2 } 1 .. 200);
sql('SELECT count(*) AS slow FROM item a, item b WHERE a.id < b.id;');
is(counts('slow', 'hits'), 1, 'a slow result outlives cheap ones');

done_testing();

__DATA__
# a generic plan lends a custom one neither its locks nor its cost [results-generic]
a: CREATE TABLE p (id int) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1); CREATE TABLE p2 PARTITION OF p DEFAULT
a: SET plan_cache_mode = force_generic_plan; PREPARE q AS SELECT id FROM p WHERE id = $1
b: PREPARE q AS SELECT id FROM p WHERE id = $1
a! EXECUTE q(1)
a=
b: BEGIN
b!
b=
c: BEGIN; LOCK p2 NOWAIT

# a hit waits for no lock
a: CREATE TABLE p (id int) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1); CREATE TABLE p2 PARTITION OF p DEFAULT;
	CREATE FUNCTION f(n int) RETURNS bigint STABLE LANGUAGE plpgsql AS 'BEGIN RETURN count(*) FROM p WHERE id = n; END'
a: SET plan_cache_mode = force_generic_plan
b: SET lock_timeout = '1s'
a! SELECT f(1)
b=
c: BEGIN; LOCK p2
b!

# a table that nobody had read when it was written [results-counts]
b: BEGIN; UPDATE t SET v = 1
a! SELECT v FROM t WHERE id = 1
a=
b: COMMIT
a!

# a column that nobody had read
a! SELECT w FROM t WHERE id = 1
b: BEGIN; UPDATE t SET v = 1
a! SELECT v FROM t WHERE id = 1
b: COMMIT
a!
a= SELECT w FROM t WHERE id = 1

# a key that nobody had searched by, though later rows are named by it [record-unnamed]
a! SELECT v, w FROM t WHERE id = 2
b: BEGIN; UPDATE t SET w = 5 WHERE id = 1
a! SELECT v FROM t WHERE w = 5
b: INSERT INTO t VALUES (3, 3, 3); COMMIT
a!
b: INSERT INTO t VALUES (4, 4, 4)
a=
a= SELECT v, w FROM t WHERE id = 2

# the same for an expression and a prepared transaction [record-unnamed]
b: CREATE INDEX ON t ((w + 1))
a! SELECT v, w FROM t WHERE id = 2
b: BEGIN; UPDATE t SET w = 5 WHERE id = 1
a! SELECT v FROM t WHERE w + 1 = 6
b: PREPARE TRANSACTION 'x'
b: COMMIT PREPARED 'x'
a!

# a large value that is not worth fetching [record-unnamed]
b: ALTER TABLE u ADD padded bpchar; UPDATE u SET padded = repeat('x', 9000)
a! SELECT v FROM u WHERE padded = repeat('x', 9000)::bpchar
a=
b: UPDATE u SET v = 1
a!

# the key of a returned row counts as read [record-unnamed]
b: INSERT INTO t SELECT n, 0, n FROM generate_series(3, 50) n; ANALYZE t
a! SELECT v FROM t WHERE w > 49
b: UPDATE t SET id = 99 WHERE id = 50
a! SELECT v FROM t WHERE id = 1
b: UPDATE t SET v = 1 WHERE id = 99
a! SELECT v FROM t WHERE w > 49

# a value that moves within a row of the same length [tags-moved-value]
b: CREATE TABLE n (a text, b "char", c text); INSERT INTO n VALUES ('', 'x', 'yz')
a! SELECT b FROM n
b: UPDATE n SET c = 'zy'
a=
b: UPDATE n SET a = 'x', b = 'w', c = 'z'
a!

# a NULL that moves
b: UPDATE t SET v = NULL
a! SELECT w FROM t WHERE id = 1
b: UPDATE t SET v = 0, w = NULL
a!

# a large write leaves room for the rows that change other columns
b: ALTER TABLE u ADD w int; INSERT INTO u SELECT n, 0 FROM generate_series(2, 33000) n
a! SELECT w FROM u WHERE id = 33000
a! SELECT v FROM u WHERE id = 1
b: UPDATE u SET w = 1; UPDATE u SET v = 1 WHERE id = 2
a=
a! SELECT w FROM u WHERE id = 33000

# more names than there are stamps outlive the writes of another table
b: INSERT INTO t SELECT generate_series(3, 8000)
a! SELECT v FROM u WHERE id = 1
a! SELECT count(*) FROM t WHERE id = ANY (ARRAY(SELECT generate_series(1, 900)))
a: select count(*) FROM t WHERE id = ANY (ARRAY(SELECT generate_series(1000, 1900)));
	select count(*) FROM t WHERE id = ANY (ARRAY(SELECT generate_series(2000, 2900)));
	select count(*) FROM t WHERE id = ANY (ARRAY(SELECT generate_series(3000, 3900)));
	select count(*) FROM t WHERE id = ANY (ARRAY(SELECT generate_series(4000, 4900)));
	select count(*) FROM t WHERE id = ANY (ARRAY(SELECT generate_series(5000, 5900)))
b: INSERT INTO u SELECT generate_series(2, 2000)
a=

# a table that is attached for one write [tags-other-root]
b: CREATE TABLE p (id int, v int) PARTITION BY LIST (id); CREATE TABLE p0 PARTITION OF p DEFAULT
a! SELECT count(*) FROM p
a! SELECT count(*) FROM u
b: ALTER TABLE p ATTACH PARTITION u FOR VALUES IN (1); INSERT INTO p VALUES (1); ALTER TABLE p DETACH PARTITION u
a!

# an indexed expression without a collation
b: CREATE TABLE n (a text COLLATE "C", b text COLLATE "POSIX"); CREATE INDEX ON n ((a || b) COLLATE "C")
a! SELECT count(*) FROM n WHERE (a || b) COLLATE "C" = 'ab'
b: INSERT INTO n VALUES ('a', 'c')
a=
b: INSERT INTO n VALUES ('a', 'b')
a!

# own writes count in savepoints that were passed, released and rolled back
a! SELECT v FROM t WHERE id = 1
a: BEGIN; UPDATE u SET v = 1; SAVEPOINT a; SAVEPOINT b; SAVEPOINT c
a=
a: RELEASE b; UPDATE t SET v = 1; SAVEPOINT b; SAVEPOINT c; UPDATE t SET v = 2; SAVEPOINT d
a!
a: ROLLBACK TO c
a!
a: ROLLBACK TO a
a=
