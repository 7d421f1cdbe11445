-- watch() and unwatch(): which tables, who may, and the state of the trigger.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set probes :abs_srcdir '/sql/include/watch.psql'
\i :probes
\pset format unaligned
\pset tuples_only on
\set SHOW_CONTEXT never
CREATE TABLE a (id int, v text);
CREATE TABLE b (id int);
CREATE TABLE heir () INHERITS (b);
CREATE TABLE p (id int, v int) PARTITION BY LIST (id);
CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1);
CREATE UNLOGGED TABLE unlogged (id int);
CREATE TEMP TABLE temporary (id int);
CREATE FOREIGN DATA WRAPPER nowhere;
CREATE SERVER far FOREIGN DATA WRAPPER nowhere;
CREATE FOREIGN TABLE remote (id int) SERVER far;
CREATE MATERIALIZED VIEW frozen AS TABLE a;
CREATE SEQUENCE counter;
CREATE VIEW inner_view AS SELECT id FROM b WHERE id IN (TABLE unlogged);
CREATE VIEW outer_view AS WITH w AS (TABLE inner_view) SELECT (SELECT count(*) FROM p) FROM w, frozen;
CREATE VIEW watched AS SELECT string_agg(relation || CASE WHEN active THEN '' ELSE ' (off)' END, ', ' ORDER BY relation::text)
	FROM mlcache.watched;

-- a database without rules caches as soon as the commit is applied
SELECT mlcache.watch('a');
SELECT quiesce();
SELECT outcome('TABLE a'), outcome('TABLE a');
SELECT mlcache.watch('a');
SELECT count(*) FROM mlcache.check_setup() WHERE item = 'relay' AND detail ~ 'It runs';
SELECT mlcache.set('free', 'value');
SELECT quiesce(), mlcache.get('free');
SELECT mlcache.unwatch('a'), mlcache.unwatch('a'), mlcache.watch('b');
SELECT quiesce(), outcome('TABLE a');

-- what cannot be watched
SELECT mlcache.watch('unlogged');
SELECT mlcache.watch('temporary');
SELECT mlcache.watch('remote');
SELECT mlcache.watch('frozen');
SELECT mlcache.watch('counter');
SELECT mlcache.watch('pg_class');
SELECT mlcache.watch('mlcache.rule');
SELECT mlcache.watch(4000000000::oid);
SELECT mlcache.watch_schema(4000000000::oid);
SELECT mlcache.watch(NULL) IS NULL;

-- views and schemas
SELECT mlcache.watch('outer_view');
TABLE watched;
SELECT mlcache.watch_schema('public');
SELECT mlcache.watch_schema('public');
SELECT mlcache.unwatch('inner_view');
TABLE watched;
SELECT mlcache.watch('p1');
SELECT mlcache.unwatch('p1');

-- only the owner
CREATE ROLE regress_watcher;
CREATE TABLE own (id int);
ALTER TABLE own OWNER TO regress_watcher;
SET ROLE regress_watcher;
SELECT mlcache.watch('b');
SELECT mlcache.unwatch('a');
SELECT mlcache.watch('own');
RESET ROLE;
GRANT USAGE ON FOREIGN SERVER redis TO regress_watcher;
SET ROLE regress_watcher;
SELECT mlcache.watch_schema('public');
RESET ROLE;
DROP OWNED BY regress_watcher;
DROP ROLE regress_watcher;

-- fixtures disable and enable all triggers
ALTER TABLE a DISABLE TRIGGER ALL;
ALTER TABLE p1 DISABLE TRIGGER USER;
TABLE watched;
SELECT quiesce(), outcome('TABLE a'), outcome('TABLE p');
ALTER TABLE a ENABLE TRIGGER ALL;
ALTER TABLE p ENABLE TRIGGER USER;
TABLE watched;

-- a watched table becomes a partition, and a table of watched partitions is watched
CREATE TABLE q (v int, id int) PARTITION BY LIST (v);
CREATE TABLE q1 PARTITION OF q DEFAULT;
SELECT mlcache.watch('q1');
ALTER TABLE p ATTACH PARTITION q FOR VALUES IN (2);
TABLE watched;
SELECT mlcache.unwatch('p'), mlcache.watch('q1'), mlcache.watch('p');
ALTER TABLE p DETACH PARTITION q;
TABLE watched;

-- in a migration's transaction
BEGIN;
CREATE TABLE fresh (id int);
INSERT INTO fresh VALUES (1);
SELECT mlcache.watch('fresh');
INSERT INTO fresh VALUES (2);
ALTER TABLE fresh ADD v int;
SAVEPOINT s;
SELECT mlcache.unwatch_schema('public');
ROLLBACK TO s;
COMMIT;
SELECT quiesce(), outcome('TABLE fresh'), outcome('TABLE fresh');

SET client_min_messages = warning;
DROP VIEW watched;
DROP TABLE a, b, p, q, unlogged, temporary, fresh CASCADE;
DROP SEQUENCE counter;
DROP FOREIGN DATA WRAPPER nowhere CASCADE;
\i :end
