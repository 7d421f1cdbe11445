-- The capture trigger is disabled, enabled, replaced and dropped.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set VERBOSITY terse
\pset format unaligned
\pset tuples_only on
SET client_min_messages = warning;
CREATE TABLE s (id int PRIMARY KEY, v int) PARTITION BY LIST (id);
CREATE TABLE s1 PARTITION OF s DEFAULT;
CREATE TABLE e (id int, v int) PARTITION BY LIST (id);
CREATE TABLE e1 PARTITION OF e FOR VALUES IN (1);
CREATE TABLE e2 PARTITION OF e DEFAULT;
INSERT INTO s VALUES (1, 0), (2, 0);
SELECT id FROM mlcache.attach('s', key => 's:{id}', consistency => 'strong');
SELECT id FROM mlcache.attach('e', key => 'e:{id}');
CREATE VIEW states AS SELECT string_agg(format('%s=%s', tgrelid::regclass, tgenabled), ' ' ORDER BY tgrelid)
	FROM pg_trigger WHERE tgfoid = 'mlcache.capture'::regproc AND tgrelid <> 'e'::regclass;
CREATE VIEW findings AS SELECT finding, subject, advice FROM mlcache.health() WHERE finding ~ 'trigger' ORDER BY 1, 2;
SELECT armed(), listen() \gset

-- a strong rule keeps it
ALTER TABLE s DISABLE TRIGGER ALL;
ALTER TABLE s1 ENABLE REPLICA TRIGGER mlcache_capture;
ALTER TABLE s ENABLE TRIGGER ALL;
TABLE states;
DROP TRIGGER mlcache_capture ON s;
CREATE TRIGGER mlcache_capture AFTER INSERT OR UPDATE OR DELETE ON s FOR EACH ROW EXECUTE FUNCTION mlcache.capture();
CREATE OR REPLACE TRIGGER mlcache_capture AFTER INSERT ON s FOR EACH ROW EXECUTE FUNCTION mlcache.capture();
TABLE states;
SELECT mlcache.get('s:1');
SET session_replication_role = replica;
UPDATE s SET v = 1 WHERE id = 1;
RESET session_replication_role;
SELECT mlcache.get('s:1');
SELECT * FROM events();

-- another rule is purged, even if the trigger saw a part of the transaction
ALTER TABLE e1 DISABLE TRIGGER ALL;
TABLE findings;
INSERT INTO e VALUES (1), (2);
SELECT * FROM events();
BEGIN;
DELETE FROM e WHERE id = 1;
ALTER TABLE e1 ENABLE TRIGGER ALL;
INSERT INTO e VALUES (1);
COMMIT;
SELECT * FROM events();
TABLE states;

-- one that was dropped is named until it is repaired
DROP TRIGGER mlcache_capture ON e;
TABLE findings;
SELECT mlcache.repair_rules();
TABLE findings;

-- a partition with a rule of its own leaves its root
SELECT id FROM mlcache.attach('e2', key => 'e2:{id}', consistency => 'strong');
ALTER TABLE e DETACH PARTITION e1;
ALTER TABLE e DETACH PARTITION e2;
TABLE states;

-- a table that is restored without its rule
CREATE TRIGGER mlcache_capture AFTER INSERT OR UPDATE OR DELETE ON e1 FOR EACH ROW EXECUTE FUNCTION mlcache.capture();
TABLE findings;
SELECT id FROM mlcache.attach('e1', key => 'e1:{id}', consistency => 'strong');
TABLE findings;
TABLE states;

DROP VIEW states, findings;
DROP TABLE s, e, e1, e2;
\i :end
