-- DDL in a prepared transaction voids the read sets when it is committed.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set probes :abs_srcdir '/sql/include/watch.psql'
\i :probes
\pset format unaligned
\pset tuples_only on
CREATE SCHEMA one;
SET search_path = one, public, mlctest;
CREATE TABLE public.a AS SELECT 1 AS id;
CREATE TABLE public.heir () INHERITS (a);
CREATE TABLE public.b AS SELECT 1 AS id;
SELECT mlcache.watch_schema('public');
INSERT INTO probe VALUES ('b', 'TABLE b'), ('heir', 'SELECT id FROM a WHERE id = 7');
SELECT armed();

-- it rewrites a table
CALL voids('');
BEGIN;
ALTER TABLE a ALTER id TYPE numeric USING id + 6;
PREPARE TRANSACTION 'migration';
COMMIT PREPARED 'migration';
SELECT mlcache.wait_applied(mlcache.last_commit_version(), '60 s'), changed();

-- a prepared transaction hides a table that did not exist at PREPARE
BEGIN;
CREATE VIEW one.late AS SELECT 1 AS n;
PREPARE TRANSACTION 'hides';
CREATE VIEW public.late AS SELECT 2 AS n;
INSERT INTO probe VALUES ('late', $$SELECT unseen('SELECT n FROM late')$$);
CALL voids('');
COMMIT PREPARED 'hides';
SELECT quiesce(), changed();

DROP VIEW one.late, public.late;
DROP SCHEMA one;
DROP TABLE heir, a, b;
\i :end
