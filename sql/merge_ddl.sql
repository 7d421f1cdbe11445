-- DDL, TRUNCATE and detach() while changes are pending.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set merge :abs_srcdir '/sql/include/merge.psql'
\i :merge
SET client_min_messages = error;
CREATE TABLE t (id int PRIMARY KEY, a int, b int, s text) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (10);
CREATE TABLE high PARTITION OF t DEFAULT;
INSERT INTO t VALUES (1);
SELECT key FROM mlcache.attach('t', 't:{id}', merge => '{"a": "sum", "b": "sum", "s": "last", "insert": true}');
SELECT mlcache.flush('t');

-- Changes and stamps follow new names and types.
SELECT mlcache.merge('t:1', '{"a": 5000000000, "s": "loser"}');
UPDATE t SET s = 'winner';
ALTER TABLE t RENAME a TO n;
ALTER TABLE t RENAME s TO title;
ALTER TABLE t ALTER n TYPE bigint;
ALTER TABLE t RENAME TO u;
SELECT mlcache.merge('t:1', '{"n": 1}');
SELECT mlcache.flush('u');
TABLE u;
ALTER TABLE u ALTER n TYPE text;
ALTER TABLE u DROP CONSTRAINT t_pkey;

-- They also follow columns that swap their names.
SELECT mlcache.merge('t:3', '{"n": 1, "b": 2}');
BEGIN;
ALTER TABLE u RENAME n TO x;
ALTER TABLE u RENAME b TO n;
ALTER TABLE u RENAME x TO b;
COMMIT;
SELECT mlcache.flush('u');
DELETE FROM u WHERE id = 3 RETURNING b, n;

-- A dropped column loses its rule, and its changes are rejected.
SELECT mlcache.merge('t:1', '{"b": 1}'), mlcache.merge('t:2', '{"n": 2}');
ALTER TABLE u DROP b, ADD b int;
SELECT mlcache.flush('u');
SELECT column_name FROM mlcache.merge_rules ORDER BY 1;
SELECT key, changes, sqlstate FROM mlcache.rejected;
TABLE u ORDER BY id;

-- TRUNCATE drops the changes of its own rows, if it commits.
CREATE TABLE other (id int PRIMARY KEY, n int);
SELECT key FROM mlcache.attach('other', 'other:{id}', merge => '{"n": "sum", "insert": true}', consistency => 'strong');
SELECT armed();
SELECT mlcache.merge('t:1', '{"n": 1}'), mlcache.merge('t:11', '{"n": 1}'), mlcache.merge('other:1', '{"n": 1}');
BEGIN;
TRUNCATE u;
ROLLBACK;
TRUNCATE low, other;
SELECT mlcache.flush('u');
SELECT id, n FROM u UNION ALL TABLE other;

-- A table that loses its last merging column.
SELECT mlcache.merge('other:1', '{"n": 1}');
ALTER TABLE other DROP n;
SELECT mlcache.flush('u');
DELETE FROM mlcache.rejected WHERE key = 'other:1' RETURNING relation, changes, error;

-- detach() applies what is pending, so rules can be changed in one transaction.
BEGIN;
SELECT mlcache.merge('t:11', '{"n": 1}');
SELECT mlcache.detach('u');
SELECT n, (SELECT count(*) FROM pg_trigger WHERE tgname = 'mlcache_merge') FROM u;
SELECT key FROM mlcache.attach('u', 't:{id}', merge => '{"n": "greatest", "insert": true}');
COMMIT;
SELECT mlcache.merge('t:11', '{"n": 7}'), mlcache.flush('u');
SELECT n FROM u;

-- The trigger fires always again once it is enabled.
ALTER TABLE u DISABLE TRIGGER ALL;
ALTER TABLE u ENABLE TRIGGER ALL;
SELECT DISTINCT tgenabled FROM pg_trigger WHERE tgname = 'mlcache_merge';

-- Nothing outlives the table.
SELECT mlcache.merge('t:11', '{"n": 8}');
DROP TABLE u;
SELECT (SELECT count(*) FROM mlcache.merge_column), (SELECT count(*) FROM mlcache.merge_queue),
	(SELECT count(*) FROM mlcache.merge_rejected), (SELECT count(*) FROM mlcache.merge_conflict);
:done
\set end :abs_srcdir '/sql/include/end.psql'
\i :end
