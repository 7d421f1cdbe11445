-- DDL removes the documents that it can change, and no others.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\pset format unaligned
\pset tuples_only on
SET client_min_messages = warning;
CREATE SCHEMA app;
SET search_path = app, mlctest;
CREATE TYPE mood AS ENUM ('sad');
CREATE TYPE size AS ENUM ('big');
CREATE TYPE pair AS (a int, b int);
CREATE TABLE t (id int PRIMARY KEY, v text, s size);
CREATE TABLE side (m mood);
INSERT INTO t VALUES (1, 'a', 'big');
INSERT INTO side VALUES ('sad');
CREATE VIEW below AS SELECT m::text FROM side;
CREATE VIEW above AS TABLE below;
CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM side;
CREATE FUNCTION inside() RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 1';
CREATE FUNCTION outside() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN INSIDE(); END';
SELECT count(mlcache.attach('t', key => name || ':{id}', loader => loader, filter => filter))
FROM (VALUES ('row', NULL, NULL), ('view', 'TABLE above', NULL), ('call', 'SELECT outside()', NULL),
	('pair', 'SELECT to_json((1, 2)::pair)', NULL), ('total', 'TABLE total', NULL),
	('filter', NULL, 'id = inside()')) r(name, loader, filter);
CREATE VIEW purged AS
	SELECT coalesce(string_agg(split_part(key, ':', 1), ' ' ORDER BY id), 'none')
	FROM mlcache.rules WHERE id IN (SELECT (event::json->>'rule')::int FROM events());
SELECT armed(), listen() \gset
SELECT mlcache.get('view:1'), mlcache.get('call:1');
UPDATE t SET v = 'b';
SELECT listen() \gset

-- functions, also through a body that is a string
CREATE OR REPLACE FUNCTION inside() RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 2';
TABLE purged;
SELECT quiesce(), mlcache.get('call:1');
INSERT INTO t VALUES (2);
SELECT event FROM events() WHERE event ~ 'filter';
ALTER FUNCTION outside SET TimeZone = 'UTC';
TABLE purged;
ALTER FUNCTION outside RESET TimeZone;
TABLE purged;
BEGIN;
CREATE FUNCTION insider() RETURNS int LANGUAGE sql AS 'SELECT 1';
SAVEPOINT s;
ALTER FUNCTION outside STRICT;
ROLLBACK TO s;
COMMIT;
TABLE purged;

-- views, types, policies, casts
CREATE OR REPLACE VIEW below AS SELECT upper(m::text) AS m FROM side;
TABLE purged;
ALTER TYPE mood RENAME VALUE 'sad' TO 'blue';
TABLE purged;
SELECT quiesce(), mlcache.get('view:1');
ALTER TYPE pair RENAME ATTRIBUTE a TO x;
TABLE purged;
REFRESH MATERIALIZED VIEW total;
TABLE purged;
CREATE POLICY nobody ON side USING (false);
TABLE purged;
CREATE FUNCTION shown(size) RETURNS json LANGUAGE sql AS 'SELECT to_json(1)';
CREATE CAST (size AS json) WITH FUNCTION shown;
TABLE purged;
DROP CAST (size AS json);
TABLE purged;

-- any body that is a string may use these, and no other rule is purged
SELECT count(*) FROM mlcache.attach_query('query:{id}', 'SELECT outside() FROM t WHERE id = {id}');
SELECT listen() \gset
SELECT command, 'TABLE purged' FROM unnest(ARRAY[
	'CREATE DOMAIN whole AS int', 'ALTER DOMAIN whole ADD CHECK (VALUE > 0)', 'CREATE TYPE lone AS (a int)', 'DROP TYPE lone',
	'CREATE COLLATION bytes FROM "C"', 'CREATE OPERATOR ### (FUNCTION = int4um, RIGHTARG = int)',
	'CREATE TEXT SEARCH CONFIGURATION words (COPY = simple)', 'GRANT USAGE ON SCHEMA app TO PUBLIC']) command \gexec
-- a body names a table only as a type, or has lost a function
CREATE SCHEMA away;
CREATE TABLE shape (a int);
CREATE FUNCTION inside(text) RETURNS int LANGUAGE sql AS 'SELECT 3';
CREATE OR REPLACE FUNCTION outside() RETURNS int STABLE LANGUAGE plpgsql AS 'DECLARE s shape; BEGIN RETURN INSIDE(); END';
SELECT listen() \gset
SELECT command, 'TABLE purged' FROM unnest(ARRAY[
	'ALTER TABLE shape ADD b int', 'ALTER TABLE shape RENAME TO form', 'CREATE TABLE shape (c int)', 'ALTER TABLE shape SET SCHEMA away',
	'ALTER TABLE form RENAME TO shape', 'DROP TABLE shape, away.shape', 'ALTER FUNCTION inside(text) SET SCHEMA away']) command \gexec
DROP SCHEMA away CASCADE;
SELECT listen() \gset
-- but not these
CREATE TEMP TABLE scratch (id serial PRIMARY KEY, v text);
DROP TABLE scratch;
CREATE TABLE other (id int PRIMARY KEY);
VACUUM FULL other;
ALTER TABLE other ALTER id TYPE bigint;
GRANT SELECT ON other TO PUBLIC;
DROP TABLE other;
CREATE COLLATION IF NOT EXISTS bytes FROM "C";
TABLE purged;
SELECT mlcache.detach_query('query:{id}');
CREATE OR REPLACE FUNCTION outside() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN INSIDE(); END';
SELECT listen() \gset

-- what changes no document
ALTER TABLE t ALTER v SET STATISTICS 10, ALTER v SET STORAGE MAIN, ALTER v SET DEFAULT '';
ALTER TABLE t ADD CONSTRAINT positive CHECK (id > 0) NOT VALID, ADD UNIQUE (v), ADD FOREIGN KEY (id) REFERENCES t;
ALTER TABLE t VALIDATE CONSTRAINT positive;
ALTER TABLE t RENAME CONSTRAINT positive TO plus;
ALTER TABLE t DROP CONSTRAINT plus, SET (fillfactor = 80), CLUSTER ON t_pkey, REPLICA IDENTITY FULL;
ALTER TABLE t DISABLE TRIGGER ALL;
ALTER TABLE t ENABLE TRIGGER ALL;
ALTER TABLE side ALTER m SET NOT NULL;
TABLE purged;
-- loaders run as the owner
ALTER TABLE t OWNER TO pg_database_owner;
TABLE purged;
ALTER TABLE t SET (fillfactor = 90), ADD w int;
TABLE purged;

-- columns that print names
CREATE ROLE regress_named;
CREATE TABLE grants (id int PRIMARY KEY, item aclitem[]);
SELECT count(mlcache.attach('grants', key => 'grants:{id}'));
SELECT listen() \gset
ALTER ROLE regress_named RENAME TO regress_renamed;
TABLE purged;
DROP ROLE regress_renamed;

-- rules stay with a table or view that gives its name up
ALTER TABLE t RENAME TO t_old;
ALTER VIEW above RENAME TO above_old;

DROP SCHEMA app CASCADE;
\i :end
