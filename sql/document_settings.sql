-- A document has its own settings, reads the clock, and follows casts to JSON.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set begin :abs_srcdir '/sql/include/migrations.psql'
\i :begin
CREATE TABLE event (id int PRIMARY KEY, at timestamptz, body text);
INSERT INTO event VALUES (1, '2020-01-01 20:00+00', 'running foxes');
SELECT current_database() AS db \gset
SET TimeZone = UTC;

SELECT count(*) FROM mlcache.attach_query('utc:{id}', 'SELECT at::date FROM event WHERE id = {id}', shape => 'value');
ALTER DATABASE :db SET TimeZone = 'Asia/Tokyo';
SELECT count(*) FROM mlcache.attach_query('tokyo:{at}', $$
	SET TIME ZONE 'Asia/Tokyo'; -- comment;
	SET DateStyle = German, DMY;
	SELECT at::date FROM event WHERE at = {at} AND at > '02.01.2020' $$, shape => 'value');
SELECT shown('utc:1'), shown('tokyo:2020-01-01%2020%3A00%3A00+00');
-- Its literals are read in the same way when DDL has it parsed anew.
ALTER TABLE event ALTER id TYPE bigint;
SELECT shown('tokyo:2020-01-01%2020%3A00%3A00+00');
DELETE FROM event;
SELECT quiesce();
SELECT mlcache.get('tokyo:2020-01-01%2020%3A00%3A00+00');
INSERT INTO event VALUES (1, now(), 'running foxes');
-- A document of 1.1 could not say its time zone.
UPDATE mlcache.document SET parser_settings = NULL WHERE query ~ '^SELECT at::date';
SELECT mlcache.repair_rules();
TABLE findings;
ALTER DATABASE :db RESET TimeZone;

SELECT mlcache.attach_query('x', 'SET role = postgres; TABLE event');
SELECT mlcache.attach_query('x', 'SET TimeZone TO DEFAULT; TABLE event');
SELECT mlcache.attach_query('x', 'SET TimeZone = nowhere; TABLE event');
SELECT mlcache.attach_query('x', 'SET log_statement = none; TABLE event');
SELECT mlcache.attach_query('x', 'SET TimeZone = UTC');

-- A reader's own settings do not count, wherever they come from.
ALTER DATABASE :db SET default_text_search_config = 'pg_catalog.english';
SELECT count(*) FROM mlcache.attach_query('words:{id}', $$
	SELECT to_tsvector(body)::text || quote_ident('a') FROM event WHERE id = {id} $$, shape => 'value');
SELECT count(*) FROM mlcache.attach_query('simple:{id}', $$
	SET default_text_search_config = simple; SELECT to_tsvector(body) FROM event WHERE id = {id} $$, shape => 'value');
CREATE EXTENSION pg_trgm SCHEMA app;
SELECT count(*) FROM mlcache.attach_query('like', $$SELECT body % 'running fox' FROM event$$, shape => 'value', reads => '{}');
ALTER ROLE CURRENT_USER IN DATABASE :db SET default_text_search_config = 'pg_catalog.german';
\connect
SET search_path = app, mlctest;
SET quote_all_identifiers = on;
SET pg_trgm.similarity_threshold = 1;
SELECT shown('words:1'), shown('simple:1'), shown('like');
SHOW default_text_search_config;
RESET quote_all_identifiers;
ALTER ROLE CURRENT_USER IN DATABASE :db RESET ALL;

-- A new value of the database counts at once, also for a session that began before.
ALTER DATABASE :db SET default_text_search_config = 'pg_catalog.simple';
SELECT shown('words:1');
ALTER DATABASE :db SET default_text_search_config = 'pg_catalog.english';
\connect
SET search_path = app, mlctest;
SELECT shown('words:1');
ALTER DATABASE :db SET default_text_search_config = 'pg_catalog.simple';
SELECT shown('words:1');
ALTER DATABASE :db SET default_text_search_config = 'missing';
SELECT shown('simple:1');
ALTER DATABASE :db RESET default_text_search_config;

-- Each load reads the clock.  A transaction that has an id reads past the caches.
SELECT mlcache.attach_query('x', $$SELECT at::date = 'today' FROM event$$);
SELECT mlcache.attach_query('x', $$SELECT at < 'now'::text::timestamptz FROM event$$);
SELECT count(*) FROM mlcache.attach_query('text', $$SELECT 'now' = body FROM event$$);
CREATE FUNCTION past(at timestamptz) RETURNS bool STABLE LANGUAGE sql AS $$ SELECT at < 'now' $$;
SELECT count(*) FROM mlcache.attach_query('clock', $q$
	SELECT at < 'now', at < timestamptz $$ NOW $$, at <@ '(,now)'::tstzrange, at < ANY ('{now}'), past(at) FROM event
	WHERE at < 'now' $q$, ttl => '1 h');
SELECT mlcache.get('clock');
UPDATE event SET at = now();
SELECT mlcache.get('clock') FROM pg_current_xact_id();

-- The clock may hide in a view or a function, also in one that is vouched for.
CREATE VIEW cast_clock AS SELECT at < 'now'::text::timestamptz AS over FROM event;
CREATE FUNCTION immutable_clock() RETURNS date IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN current_date; END';
CREATE FUNCTION hidden_clock() RETURNS bool STABLE LANGUAGE plpgsql AS $$
	DECLARE found bool; BEGIN EXECUTE 'TABLE cast_' || 'clock' INTO found; RETURN found; END $$;
SELECT mlcache.attach_query('view', 'TABLE cast_clock');
SELECT mlcache.attach_query('body', 'SELECT past(at) FROM event');
SELECT mlcache.attach_query('immutable', 'SELECT immutable_clock() FROM event');
SELECT mlcache.attach_query('vouched', 'SELECT hidden_clock()', reads => '{cast_clock}');
SELECT count(*) FROM mlcache.attach_query('aging', 'TABLE cast_clock', ttl => '1 h');
SELECT mlcache.alter_query('aging', reset => '{ttl}');

-- A cast reads a table.
CREATE TYPE stage AS ENUM ('open');
CREATE TABLE task (id int PRIMARY KEY, stages stage[]);
CREATE TABLE label (stage text, words text);
INSERT INTO task VALUES (1, '{open}');
INSERT INTO label VALUES ('open', 'To do');
SELECT count(*) FROM mlcache.attach_query('task:{id}', 'SELECT to_json(t) FROM task t WHERE id = {id}', shape => 'value');
SELECT shown('task:1');
CREATE FUNCTION stage_json(stage) RETURNS json STABLE LANGUAGE sql AS 'SELECT to_json(words) FROM label WHERE stage = $1::text';
CREATE CAST (stage AS json) WITH FUNCTION stage_json;
SELECT quiesce();
SELECT shown('task:1');
UPDATE label SET words = 'Waiting';
SELECT shown('task:1');

-- A key may have a type with a length, or a domain over one.
CREATE DOMAIN code AS char(3);
CREATE DOMAIN price AS numeric(5, 2);
CREATE TABLE sized (c char(3), d code, v varchar(3), b bit(3), a char(3)[], p price, t time(1), n int);
INSERT INTO sized VALUES ('EU', 'EUR', 'EUR', '101', '{EUR}', 1.5, '10:00:00.5', 1);
CREATE TABLE spelled (name text, value text);
INSERT INTO spelled VALUES ('c', 'EU%20'), ('d', 'EUR'), ('v', 'EUR'), ('b', '101'), ('a', '%7BEUR%7D'),
	('p', '1.50'), ('t', '10%3A00%3A00.5');
SELECT count(*) FROM spelled,
	mlcache.attach_query(format('d%s:{k}', name), format('SELECT n FROM sized WHERE %s = {k}', name), shape => 'value');
SELECT count(mlcache.attach('sized', format('r%s:{%1$s}', name), columns => '{n}')) FROM spelled;
CREATE VIEW sized_reads AS
	SELECT name, shown(format('d%s:%s', name, value)) AS document, shown(format('r%s:%s', name, value)) AS rule FROM spelled;
TABLE sized_reads;
SELECT shown('dc:EU'), mlcache.get('dc:EURO') IS NULL, mlcache.get('db:1') IS NULL;
UPDATE sized SET n = 2;
TABLE sized_reads;
SELECT shown('dc:EU');
ALTER TABLE sized ALTER v TYPE char(3), ALTER c TYPE char(4);
SELECT shown('dv:EUR'), shown('dc:EU%20%20');

:done
\i :end
