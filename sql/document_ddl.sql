-- DDL on what an attached query uses leaves no stale document.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set begin :abs_srcdir '/sql/include/documents.psql'
\i :begin
CREATE TYPE mood AS ENUM ('glad', 'sad');
CREATE TABLE review (film_id int, mood mood);
INSERT INTO review VALUES (1, 'glad');
CREATE VIEW names AS SELECT actor_id, name FROM actor;
CREATE VIEW credits AS SELECT film_id, name FROM film_actor JOIN names USING (actor_id);
CREATE FUNCTION inner_note(int) RETURNS text LANGUAGE sql AS $$ SELECT 'none' $$;
CREATE FUNCTION note(int) RETURNS text LANGUAGE sql RETURN inner_note($1);
SELECT relation, reach FROM mlcache.attach_query('page:{id}', $$
	SELECT to_json(f) AS film, note(film_id),
		ARRAY(SELECT name FROM credits c WHERE c.film_id = f.film_id ORDER BY 1) AS actors,
		(SELECT max(mood) FROM review r WHERE r.film_id = f.film_id AND mood = 'glad') AS mood
	FROM film f WHERE film_id = {id} $$, shape => 'row');
CALL removed('CREATE TABLE other (n int); CREATE VIEW others AS TABLE other; DROP VIEW others');

-- A view or function comes to read another table.
CALL removed('CREATE OR REPLACE VIEW names AS SELECT actor_id, g.name FROM actor JOIN agency g ON id = agency_id');
CALL removed($$UPDATE agency SET name = 'Far' WHERE id = 1$$);
CALL removed($$CREATE OR REPLACE FUNCTION inner_note(int) RETURNS text LANGUAGE sql
	AS 'SELECT count(*)::text FROM other WHERE n = $1'$$);
CALL removed('INSERT INTO other VALUES (3)');

-- Names and types change.
CALL removed($$ALTER TYPE mood RENAME VALUE 'glad' TO 'happy'$$);
CALL removed($$INSERT INTO review VALUES (2, 'happy'), (3, 'sad')$$);
CALL removed('ALTER TABLE film_actor RENAME actor_id TO "Who"');
CALL removed('ALTER TABLE film_actor RENAME TO "Cast"');
CALL removed('ALTER TABLE film RENAME film_id TO id');
CALL removed('ALTER SCHEMA films RENAME TO movies');
CALL removed($$UPDATE movies.agency SET name = 'Near' WHERE id = 2$$);
ALTER SCHEMA movies RENAME TO films;
CALL removed('ALTER TABLE film ADD year int DEFAULT 1999');
CALL removed('UPDATE film SET year = 2000 WHERE id = 2');
CALL removed('ALTER TABLE other ALTER n TYPE bigint USING n - 1');
SELECT mlcache.get('page:2');

-- A statement removes nothing unless one of its commands changes something.
SET client_min_messages = warning;
CALL removed('ALTER TABLE film ADD IF NOT EXISTS year int NOT NULL DEFAULT 0, DROP IF EXISTS missing');
CALL removed('ALTER TABLE film ADD IF NOT EXISTS year int, ADD IF NOT EXISTS extra int');
CALL removed('ALTER TABLE film ADD IF NOT EXISTS year int, DROP IF EXISTS extra');
RESET client_min_messages;

-- What would hide changes from the query is refused.
ALTER TABLE review ENABLE ROW LEVEL SECURITY;
ALTER TABLE review SET UNLOGGED;
CREATE TABLE child () INHERITS (review);
CREATE OR REPLACE FUNCTION note(int) RETURNS text LANGUAGE sql RETURN now()::text;
CREATE OR REPLACE FUNCTION note(int) RETURNS text LANGUAGE plpgsql AS 'BEGIN EXECUTE ''SELECT''; RETURN 1; END';
CREATE OR REPLACE VIEW "page:{id}_document" AS SELECT 1 AS id;
ALTER VIEW "page:{id}_document" RENAME id TO n;
CALL removed('ALTER TABLE "page:{id}_document" RENAME TO page');
CALL removed('ALTER TABLE review DISABLE TRIGGER ALL');
CALL removed('DELETE FROM review WHERE film_id = 1');

-- A query goes with its view.
SELECT count(*) FROM mlcache.attach_query('others', 'TABLE other');
DROP VIEW page;
SELECT key FROM mlcache.rule WHERE id > 0;
SELECT quiesce();
SELECT redis('EXISTS page:2');

-- The tables of a function that cannot be read are named by the user.
CREATE FUNCTION total() RETURNS bigint STABLE LANGUAGE plpgsql
	AS 'BEGIN RETURN (SELECT count(*) FROM review); END';
SELECT * FROM mlcache.attach_query('page:{id}', 'SELECT total() FROM film WHERE id = {id}', reads => '{review}');
CALL removed('INSERT INTO review VALUES (9)');
CALL removed($$CREATE OR REPLACE FUNCTION total() RETURNS bigint STABLE LANGUAGE plpgsql
	AS 'BEGIN RETURN (SELECT -count(*) FROM review); END'$$);
ALTER TABLE review RENAME TO old_review;
ALTER TABLE old_review RENAME TO review;
CALL removed('INSERT INTO review VALUES (9)');

-- One transaction puts another query in its place.
CALL removed($$SELECT mlcache.detach_query('page:{id}');
	SELECT mlcache.attach_query('page:{id}', 'SELECT title FROM film WHERE id = {id}')$$);
CALL removed($$UPDATE film SET title = 'Dos' WHERE id = 2$$);

-- A query follows the row type of a relation whose rows it does not read, however it comes by that type.
CREATE TABLE shape (a int);
CREATE TABLE unused (a int);
CREATE VIEW outline AS SELECT 1 AS a;
CREATE VIEW shaped AS SELECT to_json(json_populate_record(NULL::shape, '{}')) AS shape;
CREATE FUNCTION by_name() RETURNS json STABLE LANGUAGE plpgsql AS 'DECLARE r shape%ROWTYPE; BEGIN r.a := 1; RETURN to_json(r); END';
CREATE FUNCTION by_result(OUT r shape) STABLE LANGUAGE plpgsql AS 'BEGIN r.a := 1; END';
CREATE FUNCTION by_call() RETURNS json STABLE LANGUAGE sql AS 'SELECT to_json(by_result())';
CREATE FUNCTION show(expression text) RETURNS void LANGUAGE sql AS $$
	SELECT mlcache.detach_query('page:{id}');
	SELECT FROM mlcache.attach_query('page:{id}', format('SELECT %s AS shown FROM film WHERE id = {id}', expression), reads => '{film}') $$;
SELECT show($$to_json(json_populate_record(NULL::shape, '{}'))$$);
CALL removed('ALTER TABLE shape ADD b int');
CALL removed('ALTER TABLE unused ADD b int');
SELECT show('(TABLE shaped)');
CALL removed('ALTER TABLE shape RENAME b TO c');
CALL removed('ALTER TABLE shape DROP c');
SELECT show('by_call()');
CALL removed('ALTER TABLE shape ADD d int');
SELECT show($$json_populate_record(NULL::outline, '{}')$$);
CALL removed('CREATE OR REPLACE VIEW outline AS SELECT 1 AS a, 2 AS b');
CREATE TYPE pair AS (first shape);
BEGIN;
SELECT show($$to_json(json_populate_record(NULL::pair, '{"first": {}}'))$$);
SELECT mode FROM pg_locks WHERE pid = pg_backend_pid() AND relation = 'shape'::regclass;
COMMIT;
CALL removed('ALTER TABLE shape ADD f int');

-- Such DDL does not wait for the attaching of other queries.
BEGIN;
ALTER TABLE shape DROP f;
SELECT count(*) FROM pg_locks WHERE pid = pg_backend_pid() AND relation = 'mlcache.document_source'::regclass AND mode = 'RowExclusiveLock';
COMMIT;
SELECT show('by_name()');
DROP TYPE pair;
DROP VIEW shaped;
DROP FUNCTION by_call, by_result;
CALL removed('ALTER TABLE shape ADD e int');
CALL removed('ALTER TABLE unused ADD c int');
CALL removed('DROP TABLE shape; CREATE TABLE shape (a int, g int)');
CALL removed('DROP TABLE shape; CREATE TYPE shape AS (a int, h int)');

-- CREATE TABLE IF NOT EXISTS removes nothing if its table is there, even if another event trigger writes a row.
DROP TYPE shape;
CREATE TABLE shape (a int);
SELECT show('to_json(film)::text || by_name()');
CREATE TABLE ddl_log (tag text);
CREATE FUNCTION log_ddl() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO ddl_log VALUES (tg_tag); END';
CREATE EVENT TRIGGER log_ddl ON ddl_command_start EXECUTE FUNCTION log_ddl();
CALL removed('CREATE TABLE IF NOT EXISTS film ()');
CALL removed('CREATE TABLE IF NOT EXISTS shape AS SELECT 1');
DROP EVENT TRIGGER log_ddl;
CALL removed('DROP TABLE shape; CREATE TABLE IF NOT EXISTS shape (a int, i int)');
CALL removed('DROP TABLE shape; CREATE TABLE IF NOT EXISTS shape AS SELECT 1 AS a');

-- An aggregate has no code of its own to load.
CREATE AGGREGATE total(int) (SFUNC = int4pl, STYPE = int);
SELECT show('total(id)');
SELECT mlcache.get('page:2');

-- attach() cannot make a rule that passes for a document's.
SELECT mlcache.attach('film', key => 'fake:{id}', loader => '-- document 1');

SET client_min_messages = warning;
DROP SCHEMA films CASCADE;
SELECT count(*) FROM mlcache.rule WHERE id > 0;
ALTER SYSTEM RESET mlcache.document_timeout;
ALTER SYSTEM RESET mlcache.negative_ttl;
SELECT pg_reload_conf();
\i :end
