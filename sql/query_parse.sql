-- query_parse: a query that a session keeps means what its text would mean now.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\pset format unaligned
\pset tuples_only on
CREATE TYPE mood AS ENUM ('glad', 'sad');
CREATE TYPE pair AS (a int, b int);
CREATE TABLE event (id int, day date, at timestamptz, mood mood, pair pair);
INSERT INTO event VALUES (1, '2026-01-02', '2026-01-01 00:00+00', 'glad', '(1,2)'),
	(2, '2026-02-01', '2026-01-01 00:00+09', 'sad', '(3,4)');
CREATE FUNCTION glad() RETURNS int LANGUAGE plpgsql AS $$ BEGIN RETURN (SELECT id FROM event WHERE mood = 'glad'); END $$;
CREATE FUNCTION ask(query text, params text[] DEFAULT NULL) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
	RETURN mlcache.query(query, params)::text || ' ' || (SELECT source FROM mlcache.last_read());
END $$;
SELECT mlcache.watch('event');
SELECT armed();
SELECT quiesce();

-- literals are read under the settings of the call
\set at 'SELECT id FROM event WHERE at = ''2026-01-01'''
\set day 'SELECT id FROM event WHERE day = ''01/02/2026'''
SET TimeZone = 'UTC';
SET DateStyle = 'ISO, MDY';
SELECT ask(:'at'), ask(:'day'), mlcache.fetch('at', :'at', ttl => '1 min');
SET TimeZone = 'Asia/Tokyo';
SET DateStyle = 'ISO, DMY';
SELECT ask(:'at'), ask(:'day'), mlcache.fetch('at', :'at', ttl => '1 min');
RESET TimeZone;
RESET DateStyle;
SELECT ask($$SELECT quote_ident('a') AS name$$);
SET quote_all_identifiers = on;
SELECT ask($$SELECT quote_ident('a') AS name$$);
RESET quote_all_identifiers;

-- fetch() does not keep the parser's constant for 'now' either
SET client_min_messages = warning;
SELECT mlcache.fetch('first', $$SELECT 'now'::timestamptz = now() AS x$$, ttl => '1 min');
SELECT mlcache.fetch('second', $$SELECT 'now'::timestamptz = now() AS x$$, ttl => '1 min');
RESET client_min_messages;

-- the planner calls a function that runs more queries than a session keeps
BEGIN;
CREATE FUNCTION crowd() RETURNS int STABLE LANGUAGE plpgsql AS $$
BEGIN
	PERFORM mlcache.query('SELECT ' || n) FROM generate_series(1, 260) n;
	RETURN 1;
END $$;
SELECT ask('SELECT id FROM event WHERE id = crowd()');
ROLLBACK;

-- a label of an enum, also in a function
\set glad 'SELECT id FROM event WHERE mood = ''glad'''
SELECT ask(:'glad'), ask('SELECT glad()');
ALTER TYPE mood RENAME VALUE 'glad' TO 'happy';
ALTER TYPE mood RENAME VALUE 'sad' TO 'glad';
SELECT quiesce();
SELECT ask(:'glad'), ask('SELECT glad()');

-- the fields of a composite type, also in a function
CREATE FUNCTION fields() RETURNS json LANGUAGE plpgsql AS $$
BEGIN
	RETURN (SELECT to_json(f) FROM (SELECT (pair).* FROM event WHERE id = 1) f);
END $$;
SELECT quiesce();
SELECT ask('SELECT (pair).* FROM event WHERE id = 1'), ask('SELECT fields()');
ALTER TYPE pair ADD ATTRIBUTE c int;
SELECT quiesce();
SELECT ask('SELECT (pair).* FROM event WHERE id = 1'), ask('SELECT fields()');

-- parameters take the new type of their column
\set by_id 'SELECT day FROM event WHERE id = $1'
\set by_mood 'SELECT id FROM event WHERE mood = $1'
SELECT ask(:'by_id', '{1}'), ask(:'by_mood', '{glad}');
ALTER TABLE event ALTER id TYPE bigint;
SELECT quiesce();
SELECT ask(:'by_id', '{3000000000}');
ALTER TABLE event ALTER mood TYPE text;
SELECT quiesce();
SELECT ask(:'by_mood', '{glad}');

-- a reason tells tables of one name apart
CREATE SCHEMA other;
CREATE TABLE other.event (id int);
SELECT reason FROM mlcache.explain_reads('TABLE other.event') WHERE relation IS NULL;

-- a regclass shows the name of a relation that the query does not read
ALTER TABLE event ADD origin regclass;
SELECT reason FROM mlcache.explain_reads('SELECT origin FROM event') WHERE relation IS NULL;

-- a setting of the database, which the query does not name
CREATE EXTENSION pg_trgm SCHEMA public;
SELECT quiesce();
\set similar 'SELECT ''running'' % ''run'' AS similar'
\c
SELECT public.ask(:'similar');
ALTER DATABASE :"DBNAME" SET pg_trgm.similarity_threshold = 0.9;
\c
SELECT public.ask(:'similar');
ALTER DATABASE :"DBNAME" RESET pg_trgm.similarity_threshold;
\c

DROP EXTENSION pg_trgm;
DROP TABLE event, other.event;
DROP SCHEMA other;
DROP FUNCTION glad, fields, ask;
DROP TYPE mood, pair;
\i :end
