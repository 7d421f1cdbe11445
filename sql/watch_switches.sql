-- What DDL does to watched tables and read sets without each safeguard.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set probes :abs_srcdir '/sql/include/watch.psql'
\i :probes
\pset format unaligned
\pset tuples_only on
\set SHOW_CONTEXT never
SET client_min_messages = warning;
CREATE TABLE a (id int, v text);
CREATE TABLE p (id int, v int) PARTITION BY LIST (id);
CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1);
CREATE VIEW watched AS SELECT string_agg(relation || CASE WHEN active THEN '' ELSE ' (off)' END, ', ' ORDER BY relation::text)
	FROM mlcache.watched;
SELECT mlcache.watch('a'), mlcache.watch('p');
SELECT armed();

-- ENABLE TRIGGER leaves a trigger that does not fire on a replica.
SET mlcache.fault_points = 'watch-always=skip';
ALTER TABLE p ENABLE TRIGGER ALL;
RESET mlcache.fault_points;
TABLE watched;
SELECT mlcache.watch('p');
TABLE watched;

-- A watched table cannot become a partition of a watched one.
CREATE TABLE q (v int, id int) PARTITION BY LIST (v);
CREATE TABLE q1 PARTITION OF q DEFAULT;
SELECT mlcache.watch('q1');
SET mlcache.fault_points = 'watch-attach=skip';
ALTER TABLE p ATTACH PARTITION q FOR VALUES IN (2);
RESET mlcache.fault_points;

-- The planner has left out a table because of a constraint.
CREATE SCHEMA front;
SET search_path = front, public, mlctest;
CREATE TABLE public.b AS SELECT 1 AS id;
CREATE TABLE public.heir (CONSTRAINT low CHECK (id < 5)) INHERITS (a);
SELECT mlcache.watch('b'), mlcache.watch('heir');
CREATE TABLE public.once (id int CONSTRAINT one UNIQUE);
SELECT mlcache.watch('once');
INSERT INTO probe VALUES ('join', 'SELECT b.id FROM b LEFT JOIN once USING (id) ORDER BY 1'), ('heir', 'SELECT id FROM a WHERE id = 7');
SET mlcache.fault_points = 'watch-constraints=skip';
CALL voids('ALTER TABLE once DROP CONSTRAINT one; INSERT INTO once VALUES (1), (1)');
CALL voids('ALTER TABLE heir DROP CONSTRAINT low; INSERT INTO heir VALUES (7)');
RESET mlcache.fault_points;
CALL voids('TRUNCATE once, heir');

-- A table is emptied, a column changes its type and back, and a table hides another.
TRUNCATE probe;
CREATE EXTENSION citext SCHEMA public;
CREATE TABLE public.c (name text);
SELECT mlcache.watch('c');
INSERT INTO probe VALUES ('c', $$SELECT * FROM c WHERE name = 'One'$$);
\set there_and_back 'ALTER TABLE c ALTER name TYPE citext; INSERT INTO c VALUES (''One''); ALTER TABLE c ALTER name TYPE text'
CALL voids(:'there_and_back');
SET mlcache.fault_points = 'watch-ddl=skip';
CALL voids('TRUNCATE c');
RESET mlcache.fault_points;
CALL voids('TRUNCATE c');
SET mlcache.fault_points = 'watch-column=skip';
CALL voids(:'there_and_back');
RESET mlcache.fault_points;
CALL voids('TRUNCATE c');
CREATE FUNCTION front.rows_of(name text, OUT n bigint) LANGUAGE plpgsql AS $$ BEGIN EXECUTE 'SELECT count(*) FROM ' || name INTO n; END $$;
UPDATE probe SET query = $$SELECT rows_of('c')$$;
SET mlcache.fault_points = 'watch-shadow=skip';
CALL voids('CREATE TABLE front.c AS SELECT 1');
RESET mlcache.fault_points;

-- A new role must not get the values that were recorded under its name.
DROP TABLE front.c;
UPDATE probe SET name = 'item', query = 'TABLE b';
SELECT 'regress_group_' || pg_current_xact_id() AS group \gset
CREATE ROLE :group;
CALL voids(format('DROP ROLE %s; CREATE ROLE %1$s', :'group'));
SET mlcache.fault_points = 'roles-namesake=skip';
CALL voids(format('DROP ROLE %s; CREATE ROLE %1$s', :'group'));
RESET mlcache.fault_points;
DROP ROLE :group;

DROP SCHEMA front CASCADE;
DROP VIEW watched;
DROP TABLE a, b, c, p, q, once CASCADE;
DROP EXTENSION citext;
\i :end
