-- What DDL voids of the read sets, and what it leaves.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set probes :abs_srcdir '/sql/include/watch.psql'
\i :probes
\pset format unaligned
\pset tuples_only on
\set SHOW_CONTEXT never
SET client_min_messages = warning;
CREATE SCHEMA front;
SET search_path = front, public, mlctest;
CREATE TYPE public.mood AS ENUM ('sad', 'glad');
CREATE TYPE public.pair AS (x int, y int);
CREATE TABLE public.a (id int, v int, name varchar(9));
CREATE TABLE public.b (id int PRIMARY KEY, mood mood, pair pair);
CREATE TABLE public.p (id int, v int) PARTITION BY LIST (id);
CREATE TABLE public.p1 PARTITION OF p FOR VALUES IN (1);
CREATE FUNCTION public.f(bigint) RETURNS int LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN 1; END';
INSERT INTO a VALUES (1, 1, 'one');
INSERT INTO b VALUES (1, 'sad', '(1,2)');
INSERT INTO p VALUES (1, 1);
CREATE VIEW public.v AS SELECT id FROM b;
CREATE MATERIALIZED VIEW public.m AS SELECT id FROM b;
CREATE UNIQUE INDEX ON m (id);
SELECT mlcache.watch_schema('public');
INSERT INTO probe VALUES ('a', 'SELECT * FROM a WHERE id = 1'), ('b', 'SELECT *, f(id) FROM b WHERE id = 1'),
	('p', 'SELECT * FROM p ORDER BY id'), ('v', 'SELECT * FROM v ORDER BY id'), ('m', 'SELECT * FROM m ORDER BY id');
SELECT armed();

-- these void nothing
CALL voids('ANALYZE a, b, p, m');
CALL voids('CREATE INDEX a_v ON a (v); CREATE UNIQUE INDEX ON p (id); COMMENT ON TABLE a IS ''a''; REINDEX TABLE b');
CALL voids('DROP INDEX a_v; ALTER TABLE a SET (fillfactor = 80), ADD CHECK (id > 0), ALTER v SET DEFAULT 0');
CALL voids('CREATE TEMP TABLE t (id serial PRIMARY KEY); ALTER TABLE t ADD v text; TRUNCATE t');
CALL voids('ALTER TABLE t ADD w text; TRUNCATE t');
CALL voids('DROP TABLE t; CREATE TEMP TABLE t ON COMMIT DROP AS TABLE a');
CALL voids('CREATE SCHEMA back; CREATE TABLE back.other (id int); CREATE FUNCTION back.g() RETURNS int RETURN 1');
CALL voids('CREATE TYPE back.state AS ENUM (''on'', ''off'')');
CALL voids('DO $$ BEGIN DROP TABLE p; ALTER TYPE mood RENAME TO m2; RAISE division_by_zero; EXCEPTION WHEN OTHERS THEN END $$');
VACUUM a, b, p;
VACUUM FULL a, b, p, m;
CREATE INDEX CONCURRENTLY ON a (id);
SELECT quiesce(), changed();

-- nor do changes of harmless columns and rows of the catalogs
CREATE TABLE public.k (id int NOT NULL, b_id int CONSTRAINT link REFERENCES b, note text, CONSTRAINT low CHECK (id < 9));
CREATE UNIQUE INDEX k_id ON k (id);
INSERT INTO k VALUES (1, 1);
ALTER TABLE k ADD later int DEFAULT 1, ADD CONSTRAINT high CHECK (id > 0) NOT VALID;
SELECT mlcache.watch('k');
INSERT INTO probe VALUES ('k', 'TABLE k');
CALL voids('ALTER TABLE k VALIDATE CONSTRAINT high');
CALL voids('ALTER TABLE k RENAME CONSTRAINT low TO lower');
CALL voids('ALTER TABLE k DROP CONSTRAINT link');
CALL voids('ALTER TABLE k CLUSTER ON k_id, REPLICA IDENTITY USING INDEX k_id');
CALL voids('ALTER TABLE k ADD UNIQUE USING INDEX k_id');
CALL voids('CREATE TRIGGER same BEFORE UPDATE ON k FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()');
VACUUM FULL k;
SELECT quiesce(), changed();
DELETE FROM probe WHERE name = 'k';
DROP TABLE k;

-- columns and tables
CALL voids('ALTER TABLE a ADD w int DEFAULT 7');
CALL voids('ALTER TABLE a RENAME w TO x');
CALL voids('ALTER TABLE a DROP x');
CALL voids('ALTER TABLE a ALTER v TYPE int USING v + 1');
CALL voids('ALTER TABLE a ALTER id TYPE numeric');
CALL voids('CREATE TABLE public.a2 AS SELECT 1 id, 9 v; SELECT mlcache.watch(''a2'');
	ALTER TABLE a RENAME TO a0; ALTER TABLE a2 RENAME TO a');
CALL voids('ALTER TABLE a SET SCHEMA back');
CALL voids('ALTER TABLE a0 RENAME TO a');
CALL voids('CREATE TABLE front.a AS SELECT 1 id');
CALL voids('DROP TABLE front.a');
CALL voids('ALTER TABLE back.a SET SCHEMA front');
CALL voids('TRUNCATE a');
CALL voids('ALTER TABLE a SET UNLOGGED');
CALL voids('ALTER TABLE a SET LOGGED');
CALL voids('ALTER TABLE a DISABLE TRIGGER ALL; INSERT INTO a VALUES (1, 2); ALTER TABLE a ENABLE TRIGGER ALL');
CALL voids('SELECT mlcache.unwatch(''a''); UPDATE a SET v = 3; SELECT mlcache.watch(''a'')');
CALL voids('SET LOCAL session_replication_role = replica; UPDATE a SET v = 4');
CALL voids('GRANT SELECT ON a TO PUBLIC');
CALL voids('REVOKE SELECT ON a FROM PUBLIC');
CALL voids('GRANT SELECT (v) ON a TO PUBLIC');
CALL voids('REVOKE SELECT (v) ON a FROM PUBLIC');
CALL voids('ALTER TABLE a OWNER TO pg_database_owner');
CALL voids('CREATE POLICY everyone ON a USING (true)');
CALL voids('ALTER TABLE a ENABLE ROW LEVEL SECURITY');
CALL voids('DROP TABLE a');

-- partitions and inheritance
CALL voids('CREATE TABLE public.p2 AS SELECT 5 v, 2 id; ALTER TABLE p ATTACH PARTITION p2 FOR VALUES IN (2)');
CALL voids('UPDATE p2 SET v = 6');
CALL voids('TRUNCATE p1');
CALL voids('CREATE TABLE public.p3 PARTITION OF p DEFAULT');
CALL voids('INSERT INTO p3 VALUES (3, 3)');
CALL voids('DROP TABLE p3');
ALTER TABLE p DETACH PARTITION p2 CONCURRENTLY;
SELECT quiesce(), changed();
CALL voids('CREATE TABLE public.heir () INHERITS (a); INSERT INTO heir VALUES (1)');
CALL voids('SELECT mlcache.watch(''a'')');
CALL voids('ALTER TABLE heir NO INHERIT a');

-- views
CALL voids('CREATE OR REPLACE VIEW public.v AS SELECT -id AS id FROM b');
CALL voids('ALTER VIEW v SET (security_invoker)');
CALL voids('INSERT INTO b VALUES (2)');
CALL voids('REFRESH MATERIALIZED VIEW CONCURRENTLY m');
CALL voids('REFRESH MATERIALIZED VIEW m');

-- functions, types and schemas
CALL voids('CREATE OR REPLACE FUNCTION public.f(bigint) RETURNS int LANGUAGE plpgsql IMMUTABLE AS ''BEGIN RETURN 2; END''');
CALL voids('CREATE FUNCTION public.f(int) RETURNS int IMMUTABLE RETURN 3');
CALL voids('ALTER TYPE mood RENAME VALUE ''sad'' TO ''blue''');
CALL voids('ALTER TYPE pair RENAME ATTRIBUTE x TO z');
CALL voids('ALTER TYPE mood RENAME TO temper');
CALL voids('ALTER SCHEMA back RENAME TO rear');
CALL voids('ALTER TABLE b ADD other p2; UPDATE b SET other = ''(1,1)''');
CALL voids('ALTER TABLE p2 ADD more int');
TRUNCATE probe;
CREATE DOMAIN public.small AS int;
INSERT INTO probe VALUES ('d', 'SELECT id::small FROM b WHERE id = 2');
CALL voids('ALTER DOMAIN small ADD CHECK (VALUE < 2)');

-- the planner has left out a table because of a constraint
TRUNCATE probe;
CREATE TABLE public.once (id int CONSTRAINT one UNIQUE);
ALTER TABLE heir INHERIT a, ADD CONSTRAINT low CHECK (id < 5);
SELECT mlcache.watch('once');
INSERT INTO probe VALUES ('join', 'SELECT b.id FROM b LEFT JOIN once USING (id) ORDER BY 1'), ('heir', 'SELECT id FROM a WHERE id = 7');
CALL voids('ALTER TABLE once DROP CONSTRAINT one; INSERT INTO once VALUES (1), (1)');
CALL voids('ALTER TABLE heir DROP CONSTRAINT low; INSERT INTO heir VALUES (7)');
CALL voids('TRUNCATE once, heir');

-- a column changes its type and back, and a table hides one that only dynamic SQL names
TRUNCATE probe;
CREATE EXTENSION citext SCHEMA public;
CREATE TABLE public.c (name text);
SELECT mlcache.watch('c');
INSERT INTO probe VALUES ('c', $$SELECT * FROM c WHERE name = 'One'$$);
\set there_and_back 'ALTER TABLE c ALTER name TYPE citext; INSERT INTO c VALUES (''One''); ALTER TABLE c ALTER name TYPE text'
CALL voids(:'there_and_back');
CALL voids('TRUNCATE c');
CREATE FUNCTION front.rows_of(name text, OUT n bigint) LANGUAGE plpgsql AS $$ BEGIN EXECUTE 'SELECT count(*) FROM ' || name INTO n; END $$;
UPDATE probe SET query = $$SELECT rows_of('c')$$;
CALL voids('CREATE TABLE rear.c ()');
CALL voids('CREATE TABLE front.c AS SELECT 1');

DROP SCHEMA front, rear CASCADE;
DROP TABLE a, b, c, p, p2, once CASCADE;
DROP EXTENSION citext;
DROP TYPE temper, pair, small;
DROP FUNCTION f(int), f(bigint);
\i :end
