-- Loaders and filters keep the meaning that they had when they were attached.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set VERBOSITY terse
\pset format unaligned
\pset tuples_only on
CREATE TABLE t (id int PRIMARY KEY, price numeric, spare int);
CREATE TABLE part (id int, t_id int, name varchar(10));
INSERT INTO t VALUES (1, 5), (2, 500);
INSERT INTO part VALUES (1, 1, 'nut'), (2, 1, 'bolt');
CREATE FUNCTION label(anyelement) RETURNS text STABLE LANGUAGE plpgsql AS $$ BEGIN RETURN '#' || $1; END $$;
SELECT id FROM mlcache.attach('t', key => 'cheap:{id}', filter => 't.price < 100');
SELECT id FROM mlcache.attach('t', key => 'doc:{id}', loader => $$
	WITH p AS MATERIALIZED (SELECT name, t_id FROM part WHERE t_id = $1)
	SELECT label(t.id) || ' ' || price || ' ' || string_agg(name, ',' ORDER BY name), 'ignored'
	FROM t JOIN p ON t_id = t.id GROUP BY t.id; $$);
CREATE VIEW holders AS SELECT oid::regprocedure::text FROM pg_proc WHERE proname ~ '^(loader|filter)_\d' ORDER BY 1;
TABLE holders;
SELECT armed();

-- an operator and a function that fit better
CREATE FUNCTION later(numeric, int) RETURNS bool LANGUAGE plpgsql AS $$ BEGIN RAISE 'the later operator'; END $$;
CREATE OPERATOR < (leftarg = numeric, rightarg = int, function = later);
CREATE FUNCTION label(int) RETURNS text LANGUAGE plpgsql AS $$ BEGIN RAISE 'the later function'; END $$;
ALTER TABLE t DROP spare;
UPDATE t SET price = price + 1;
SELECT quiesce();
SELECT mlcache.get('cheap:1'), mlcache.get('cheap:2'), mlcache.get('doc:1'), mlcache.get('doc:2');
SET client_min_messages = warning;
SELECT count(*) FROM mlcache.audit('t');
RESET client_min_messages;
DROP FUNCTION label(int);

-- what they use may be renamed, and change its type
ALTER FUNCTION label RENAME TO caption;
ALTER TABLE part RENAME name TO title;
ALTER TABLE part ALTER title TYPE text USING upper(title);
ALTER TABLE t ALTER id TYPE bigint, ALTER price TYPE numeric(8, 2);
TABLE holders;
SELECT quiesce();
SELECT mlcache.get('cheap:1'), mlcache.get('doc:1');
-- a table that no longer fits leaves the rule, but a function that it needs stays
BEGIN;
ALTER TABLE part ALTER t_id TYPE text;
TABLE holders;
ROLLBACK;
BEGIN;
DROP TABLE part;
TABLE holders;
ROLLBACK;
DROP FUNCTION caption;

-- CASCADE takes the rule along
BEGIN;
DROP FUNCTION caption CASCADE;
SELECT key FROM mlcache.rules;
ROLLBACK;
-- detach, the table and the extension need none
BEGIN;
SELECT mlcache.detach('t', 'cheap:{id}');
TABLE holders;
SAVEPOINT s;
DROP TABLE t;
TABLE holders;
ROLLBACK TO s;
DROP SERVER redis;
DROP EXTENSION mlcache;
TABLE holders;
ROLLBACK;

-- what cannot be bound
CREATE TEMP TABLE mine (n int);
SELECT mlcache.attach('t', key => 'x:{id}', loader => 'SELECT n FROM mine');
SELECT mlcache.attach('t', key => 'x:{id}', loader => 'SELECT FROM t ORDER BY id');
SELECT mlcache.attach('t', key => 'x:{id}', loader => 'WITH d AS (DELETE FROM t RETURNING id) TABLE d');
SELECT mlcache.attach('t', key => 'x:{id}', filter => 'true) HAVING (true');
\set VERBOSITY default
SELECT mlcache.attach('t', key => 'x:{id}', loader => 'TABLE redis_cli');

DROP VIEW holders;
DROP TABLE t, part, mine;
DROP OPERATOR < (numeric, int);
DROP FUNCTION caption, later;
\i :end
