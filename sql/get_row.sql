-- get_row() gives the row as the table has it, whatever its types.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\pset format unaligned
\pset tuples_only on
SET client_min_messages = warning;

\set VERBOSITY terse
CREATE SCHEMA typed;
SET search_path = typed, mlctest;
CREATE EXTENSION hstore;
CREATE TYPE pair AS (a int, b text);
CREATE TYPE nest AS (j jsonb);
CREATE TYPE mood AS ENUM ('sad');
CREATE TYPE shade AS ENUM ('dark');
CREATE FUNCTION shade_json(shade) RETURNS json LANGUAGE sql AS $$ SELECT '{"level":1}'::json $$;
CREATE CAST (shade AS json) WITH FUNCTION shade_json;
CREATE DOMAIN document AS jsonb NOT NULL;
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE DOMAIN late AS int;
CREATE TABLE sample (n serial, type text, value text);
INSERT INTO sample (type, value) VALUES
	('jsonb', 'null'), ('jsonb', NULL), ('jsonb', '"a\"b"'), ('jsonb', '{"a": [null, 1.50]}'),
	('json', ' {"a":"\u0000"} '), ('json', '"\u0041"'), ('jsonb[]', '{"[1]","null",NULL}'),
	('int[]', '[0:1]={7,8}'), ('int2vector', '1 2'), ('hstore', 'a=>1'), ('pair', '(,)'),
	('nest', '(null)'), ('mood', 'sad'), ('shade', 'dark'), ('document', 'null'),
	('positive', '1'), ('late', '-1'), ('float8', '-0'), ('numeric', 'NaN'),
	('timestamptz', '0044-03-05 10:00+00 BC'), ('interval', '-1 day +2 hours'),
	('daterange', '[2024-01-02,2024-03-04)'), ('bytea', '\x00ff'), ('char(3)', 'a'),
	('point', '(1,2)'), ('regclass', 'sample'), ('text', 'null');
\set ECHO errors
SELECT format('CREATE TABLE t%s AS SELECT 1 AS id, %L::%s AS r', n, value, type) FROM sample \gexec
\set ECHO all
ALTER DOMAIN late ADD CHECK (VALUE > 0) NOT VALID;
SELECT count(mlcache.attach(('t' || n)::regclass, key => 't' || n || ':{id}')) FROM sample;

CREATE TABLE keyed (day date, code char(3), mood mood, list int[]);
INSERT INTO keyed VALUES ('2024-02-01', 'ab', 'sad', '{1}'), ('2024-01-02', 'ab', 'sad', '{2}');
SELECT (mlcache.attach('keyed', key => 'keyed:{day}:{code}:{mood}')).key;
SELECT (mlcache.attach('keyed', key => 'code:{code}')).key;

CREATE FUNCTION compare(n int, OUT same text, OUT cached bool) LANGUAGE plpgsql AS $$
BEGIN
	PERFORM mlcache.get('t' || n || ':1');
	EXECUTE format('SELECT t::text = mlcache.get_row(NULL::typed.t%s, 1)::text FROM typed.t%1$s t', n) INTO same;
	cached := (mlcache.last_read()).source IN ('L1', 'L2');
EXCEPTION WHEN OTHERS THEN
	same := sqlerrm;
END
$$;
SELECT armed();
SET search_path = public, mlctest;
SET datestyle = 'SQL, DMY';
SET intervalstyle = sql_standard;
SELECT type, value, c.* FROM typed.sample, typed.compare(n) c ORDER BY n;

-- Values of the key mean what they mean in the session.
SELECT * FROM mlcache.get_row(NULL::typed.keyed, date '01/02/2024', 'ab', 'sad');
SELECT mlcache.get_row(NULL::typed.keyed, date '03/02/2024', 'ab', 'sad') IS NULL;
SELECT mlcache.get_row(NULL::typed.keyed, 'ab');

-- From the table, too, a transaction reads its own writes and needs rights.
BEGIN;
UPDATE typed.t8 SET r = '{3}';
SELECT mlcache.get_row(NULL::typed.t8, 1);
CREATE ROLE regress_stranger;
GRANT USAGE ON SCHEMA typed TO regress_stranger;
SET ROLE regress_stranger;
SELECT mlcache.get_row(NULL::typed.t8, 1);
ROLLBACK;

\set ECHO errors
SELECT format('DROP TABLE typed.%I', tablename) FROM pg_tables WHERE schemaname = 'typed' \gexec
DROP SCHEMA typed CASCADE;
\i :end
