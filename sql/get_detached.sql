-- The key of a rule that is gone is an error, never "no such row".
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\pset format unaligned
\pset tuples_only on
SET client_min_messages = warning;

CREATE TABLE gone (id int PRIMARY KEY);
CREATE TABLE stays (id int PRIMARY KEY);
INSERT INTO gone VALUES (1);

-- A database without rules, as after restoring the tables alone.
SELECT mlcache.get('gone:1');

SELECT (mlcache.attach('stays', tag => 'stays')).tag;
SELECT (mlcache.attach('gone', key => 'gone:{id}')).key;
SELECT armed();
SELECT mlcache.get('gone:1');
SELECT mlcache.detach('gone');
SELECT mlcache.get('gone:1');
\set VERBOSITY terse
SELECT mlcache.exists('gone:1');
SELECT * FROM mlcache.mget('{free,gone:1}');
SELECT mlcache.get('free') IS NULL;

-- A rule gives the key again; then the table is dropped.
SELECT (mlcache.attach('gone', key => 'gone:{id}')).key;
SELECT (mlcache.attach('gone', key => 'dropped:{id}')).key;
SELECT mlcache.get('gone:1');
DROP TABLE gone;
SELECT mlcache.get('dropped:1');
SELECT * FROM mlcache.detached ORDER BY 1;

-- A set() that commits makes free keys of them, and so does the hint.
BEGIN;
SELECT mlcache.set('gone:1', 'mine'), mlcache.get('gone:1');
ROLLBACK;
SELECT mlcache.get('gone:1');
SELECT mlcache.set('gone:1', 'mine'), mlcache.set('gone:2', 'too');
SELECT quiesce();
SELECT mlcache.get('gone:1'), mlcache.get('gone:3') IS NULL;
DELETE FROM mlcache.detached WHERE key = 'dropped:{id}';
SELECT mlcache.get('dropped:1') IS NULL;

DROP TABLE stays;
\i :end
