-- DDL that mlcache does not see, because a switch has taken a safeguard out.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
CREATE SCHEMA s;
CREATE TABLE s.tt (id int PRIMARY KEY, b bigint);
INSERT INTO s.tt VALUES (1, 4), (2, 2);
SELECT FROM mlcache.attach('s.tt', key => 'u:{id}', action => 'update', columns => '{b}');

-- the replica identity goes unseen: under wal nobody knows what a row was
SET mlcache.fault_points = 'ddl-identity=skip';
ALTER TABLE s.tt REPLICA IDENTITY NOTHING;
SELECT listen() \gset
INSERT INTO s.tt VALUES (4, 2);
SELECT * FROM events();
UPDATE s.tt SET b = 5 WHERE id = 1;
SELECT * FROM events();
DELETE FROM s.tt WHERE id = 1;
SELECT * FROM events();
ALTER TABLE s.tt REPLICA IDENTITY DEFAULT;
SELECT listen() \gset
UPDATE s.tt SET b = 5 WHERE id = 2;
SELECT * FROM events();
-- one that no longer holds the key
CREATE TABLE i (id int PRIMARY KEY, k int NOT NULL UNIQUE);
SELECT mlcache.attach('i', key => 'i:{id}');
ALTER TABLE i REPLICA IDENTITY USING INDEX i_k_key;
SELECT listen() \gset
INSERT INTO i VALUES (1, 1);
UPDATE i SET k = 2;
SELECT * FROM events();
DELETE FROM i;
SELECT * FROM events();
ALTER TABLE i REPLICA IDENTITY DEFAULT;
ALTER TABLE i DROP CONSTRAINT i_pkey;
SELECT listen() \gset
INSERT INTO i VALUES (1, 1);
SELECT * FROM events();
RESET mlcache.fault_points;
DROP TABLE i;

-- a trigger that fires only at the origin is as if it were not there where a replica applies
CREATE TABLE kid (id int PRIMARY KEY, p int);
SELECT FROM mlcache.attach('kid', key => 'kid:{id}');
SELECT mlcache.attach('kid', key => 'kids:{p}');
SET mlcache.fault_points = 'trigger-mend=skip';
ALTER TABLE kid ENABLE TRIGGER mlcache_capture;
RESET mlcache.fault_points;
SELECT listen() \gset
SET session_replication_role = replica;
INSERT INTO kid VALUES (12, 4);
RESET session_replication_role;
SELECT * FROM events();
DROP TABLE kid;

\set VERBOSITY terse
\pset format unaligned
\pset tuples_only on
SET client_min_messages = warning;

-- a rule that has lost its replica identity unseen is named, and repaired
CREATE TABLE shelf (id int PRIMARY KEY, code int NOT NULL);
SELECT capture FROM mlcache.attach('shelf', 'shelf:{code}');
SELECT capture FROM mlcache.attach('shelf', 'board:{id}');
SET mlcache.fault_points = 'ddl-identity=skip';
ALTER TABLE shelf DROP CONSTRAINT shelf_pkey;
RESET mlcache.fault_points;
SELECT subject, advice FROM mlcache.health() WHERE finding = 'key not in WAL';
SELECT mlcache.repair_rules();
SELECT subject, advice FROM mlcache.health() WHERE finding = 'key not in WAL';

-- where the trigger was lost unseen, strong keys are not cached until it is repaired
CREATE TABLE s (id int PRIMARY KEY, v int) PARTITION BY LIST (id);
CREATE TABLE s1 PARTITION OF s DEFAULT;
CREATE TABLE e (id int, v int) PARTITION BY LIST (id);
CREATE TABLE e2 PARTITION OF e DEFAULT;
INSERT INTO s VALUES (1, 0), (2, 0);
SELECT id FROM mlcache.attach('s', key => 's:{id}', consistency => 'strong');
SELECT id FROM mlcache.attach('e', key => 'e:{id}');
CREATE VIEW findings AS SELECT finding, subject, advice FROM mlcache.health() WHERE finding ~ 'trigger' ORDER BY 1, 2;
SELECT armed();
SET mlcache.fault_points = 'trigger-mend=skip';
DROP TRIGGER mlcache_capture ON s;
RESET mlcache.fault_points;
DROP TRIGGER mlcache_capture ON e;
TABLE findings;
SELECT quiesce(), mlcache.get('s:2'), (mlcache.last_read()).source;
SELECT mlcache.repair_rules();
TABLE findings;
SELECT quiesce(), mlcache.get('s:2'), (mlcache.last_read()).source;

-- a loader that is parsed anew takes a later function that fits better
CREATE TABLE t (id int PRIMARY KEY, price numeric, spare int);
CREATE TABLE part (id int, t_id int, name varchar(10));
INSERT INTO t VALUES (1, 5), (2, 500);
INSERT INTO part VALUES (1, 1, 'nut'), (2, 1, 'bolt');
CREATE FUNCTION label(anyelement) RETURNS text STABLE LANGUAGE plpgsql AS $$ BEGIN RETURN '#' || $1; END $$;
SELECT id FROM mlcache.attach('t', key => 'doc:{id}', loader => $$
	WITH p AS MATERIALIZED (SELECT name, t_id FROM part WHERE t_id = $1)
	SELECT label(t.id) || ' ' || price || ' ' || string_agg(name, ',' ORDER BY name), 'ignored'
	FROM t JOIN p ON t_id = t.id GROUP BY t.id; $$);
SELECT armed();
CREATE FUNCTION label(int) RETURNS text LANGUAGE plpgsql AS $$ BEGIN RAISE 'the later function'; END $$;
SET mlcache.fault_points = 'rule-bound=skip';
SELECT mlcache.get('doc:1');
RESET mlcache.fault_points;
ALTER TABLE t DROP spare;
SELECT quiesce(), mlcache.get('doc:1');

-- a change of a function that a loader calls purges nothing
CREATE FUNCTION inside() RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 1';
CREATE FUNCTION outside() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN INSIDE(); END';
SELECT FROM mlcache.attach('t', key => 'call:{id}', loader => 'SELECT outside()');
CREATE VIEW purged AS
	SELECT coalesce(string_agg(split_part(key, ':', 1), ' ' ORDER BY id), 'none')
	FROM events() JOIN mlcache.rules ON id = (event::json->>'rule')::int;
SELECT armed(), listen() \gset
SET mlcache.fault_points = 'ddl-dependents=skip';
ALTER FUNCTION outside SET TimeZone = 'UTC';
TABLE purged;
RESET mlcache.fault_points;
ALTER FUNCTION outside RESET TimeZone;
TABLE purged;

DROP VIEW findings, purged;
DROP TABLE s.tt, shelf, s, e, t, part;
DROP SCHEMA s;
DROP FUNCTION label(anyelement), label(int), inside, outside;
\i :end
