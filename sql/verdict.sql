-- What a recording cannot follow is not cached, and the reason names it.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set begin :abs_srcdir '/sql/include/roles.psql'
\i :begin
\set begin :abs_srcdir '/sql/include/verdict.psql'
\i :begin
CREATE EXTENSION citext;
CREATE EXTENSION pg_trgm;
CREATE EXTENSION unaccent;
CREATE EXTENSION tablefunc;
CREATE TYPE mood AS ENUM ('sad', 'glad');
CREATE TABLE item (id int PRIMARY KEY, name citext, mood mood, made timestamptz);
INSERT INTO item VALUES (1, 'Lamp', 'glad', '2020-01-01 UTC');
CREATE TABLE loose (id int);
CREATE UNLOGGED TABLE scratch (id int);
CREATE TEMP TABLE mine (id int);
CREATE SEQUENCE counter;
CREATE EXTENSION file_fdw;
CREATE SERVER files FOREIGN DATA WRAPPER file_fdw;
CREATE FOREIGN TABLE far (id int) SERVER files OPTIONS (filename '/dev/null');
CREATE VIEW items AS TABLE item;
CREATE VIEW hidden AS TABLE loose;
CREATE MATERIALIZED VIEW kept AS TABLE loose;
CREATE LANGUAGE other HANDLER plpgsql_call_handler;
CREATE FUNCTION alien() RETURNS int STABLE LANGUAGE other AS 'BEGIN RETURN 1; END';
CREATE FUNCTION in_c(regclass) RETURNS bigint STABLE STRICT LANGUAGE internal AS 'pg_table_size';
CREATE FUNCTION run(sql text) RETURNS void LANGUAGE plpgsql AS 'BEGIN EXECUTE sql; END';
CREATE FUNCTION plain(n int) RETURNS text LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT name FROM item WHERE id = n); END';
CREATE FUNCTION plain_sql(n int) RETURNS text LANGUAGE sql AS 'SELECT name FROM item WHERE id = n';
CREATE FUNCTION dice() RETURNS float8 STABLE LANGUAGE plpgsql AS 'BEGIN RETURN random(); END';
CREATE FUNCTION this_year() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN extract(year FROM current_date); END';
CREATE FUNCTION stamp() RETURNS text LANGUAGE plpgsql AS 'BEGIN RETURN localtimestamp(0); END';
CREATE FUNCTION midnight() RETURNS date LANGUAGE plpgsql AS $$ BEGIN RETURN 'Today'; END $$;
CREATE FUNCTION folded() RETURNS float8 IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN random(); END';
CREATE FUNCTION frozen() RETURNS bigint IMMUTABLE LANGUAGE sql AS 'SELECT count(*) FROM item';
SELECT mlcache.watch('item'), count(mlcache.attach('item', key => 'item:{id}'));
SELECT armed();

-- Harmless things are cached.
SELECT ARRAY['TimeZone=' || current_setting('TimeZone')] AS zone \gset
SELECT why($$ SELECT to_char(made + '1 day', 'YYYY'), date_trunc('day', made), made::date - 1, age(date '2020-01-01', '2019-01-01') FROM item $$, :'zone');
SELECT why($$ SELECT json_agg(i), jsonb_build_object('a', concat(1, format('%s', 2))), pg_typeof(1)::text FROM item i $$);
SELECT why($$ SELECT ts_headline(name, to_tsquery('lamp')) FROM item WHERE to_tsvector(name) @@ plainto_tsquery('lamps') OR name::text = 'today' $$);
SELECT why($$ SELECT mood::text::mood, enum_range(mood), unaccent(name) FROM item WHERE name = 'LAMP' AND name % 'lump' $$);
SELECT why($$ SELECT * FROM crosstab('SELECT id, 1, id FROM item') t (a int, b int) $$);
SELECT why($$ SELECT plain(1), plain_sql(1) FROM items, kept $$);
SELECT why($$ SELECT mlcache.query('TABLE item'), mlcache.fetch('k', 'TABLE item'), mlcache.get('item:1') $$);
BEGIN;
SELECT mlcache.begin_recording('orm') AS key \gset
SAVEPOINT s;
SET LOCAL statement_timeout = '1 h';
SELECT set_config('app.request_id', '7', true);
DECLARE c CURSOR FOR SELECT id FROM item;
FETCH c;
CLOSE c;
PREPARE by_id (int) AS SELECT plain($1);
EXECUTE by_id (1);
RELEASE s;
SELECT fill, reason FROM mlcache.end_recording(:'key');
COMMIT;

-- Relations, also inside views and functions.
SELECT why('TABLE hidden');
SELECT why('TABLE loose');
SELECT why($$ SELECT run('TABLE loose') $$);
SELECT why('TABLE scratch');
SELECT why('TABLE mine');
SELECT why('TABLE far');
SELECT why('TABLE counter');
SELECT why('TABLE pg_am');
SELECT why('SELECT FROM item TABLESAMPLE bernoulli (50)');
SELECT why($$ SELECT run('DELETE FROM item WHERE id = 0') $$);
SELECT why('WITH gone AS (DELETE FROM item WHERE id = 0) SELECT 1');
SELECT why('SELECT FROM item WHERE id = 0 FOR KEY SHARE');

-- Functions.
SELECT why($$ SELECT nextval('counter') $$);
SELECT why('VALUES (1), (random())');
SELECT why($$ SELECT pg_get_userbyid(10) $$);
SELECT why($$ SELECT has_table_privilege('item', 'SELECT') $$);
SELECT why('SELECT pg_stat_get_numscans(0)');
SELECT why('SELECT inet_client_port()');
SELECT why('SELECT normal_rand(1, 0, 1)');
SELECT why($$ SELECT in_c('item') $$);
SELECT why('SELECT alien()');
SELECT why('SELECT frozen()');
SELECT why('SELECT mlcache.last_read()');

-- Utility statements.
SELECT why('SHOW work_mem');
SELECT why($$ SELECT run('NOTIFY somebody') $$);
SELECT why('LOCK item IN ACCESS SHARE MODE');
SELECT why('DO $$ BEGIN END $$');
SELECT why('EXECUTE by_id (length(current_user))');

-- The clock needs a ttl.
SELECT sql, why(sql, :'zone'), why(sql, :'zone', '1 min') FROM (VALUES
	('SELECT now()'), ('SELECT age(made) FROM item'), ('SELECT FROM item WHERE made < current_date'),
	('SELECT 1 LIMIT extract(hour FROM localtime)'), ('SELECT FROM generate_series(current_date, current_date, ''1 day'')'),
	('SELECT ''now''::timestamptz'), ('SELECT extract(day FROM date ''tomorrow'')'), ('SELECT ''now''::text::date'),
	('SELECT this_year()'), ('SELECT stamp()'), ('SELECT midnight()')) v (sql);
SELECT ask('SELECT $1::date > ''2020-01-01'' AS x', '{today}') FROM generate_series(1, 2);
SELECT ask('SELECT $1::date > ''2020-01-01'' AS x', '{today}', '1 h') FROM generate_series(1, 2);
SELECT ask('SELECT $1::text AS x', '{today}') FROM generate_series(1, 2);

-- A simple expression that was set up earlier in the transaction passes no hook.
BEGIN;
SELECT dice() < 1;
SELECT why('SELECT dice()');
COMMIT;

-- A call that the planner folds is in no plan, be that made now or earlier.
SELECT why('SELECT folded()');
PREPARE early AS SELECT folded() < 1;
EXECUTE early;
SELECT why('EXECUTE early');
SELECT ask('SELECT folded() < 1 AS x') FROM generate_series(1, 2);

-- What is remembered of a cached plan holds for no other scope, ttl or catalog.
PREPARE dated AS SELECT now() > made FROM item;
SELECT why('EXECUTE dated', ttl => '1 h'), why('EXECUTE dated');
PREPARE tenant AS SELECT current_setting('app.tenant', true);
SELECT why('EXECUTE tenant', '{app.tenant}'), why('EXECUTE tenant');
CREATE SCHEMA second;
PREPARE listed AS TABLE items;
SELECT why('EXECUTE listed'), why('EXECUTE listed');
CREATE TABLE second.items (id int);
SELECT quiesce();
SELECT why('EXECUTE listed', '{"search_path=shop, mlctest"}'), why('EXECUTE listed');
DROP SCHEMA second CASCADE;

-- Each recording gets the relations of a cached plan, a view among them.
CREATE FUNCTION listing() RETURNS bigint STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT count(*) FROM items); END';
SELECT quiesce();
SELECT ask('SELECT listing()'), ask('SELECT listing() AS again'), ask('SELECT listing() AS again');
ALTER VIEW items SET (check_option = local);
SELECT quiesce();
SELECT ask('SELECT listing() AS again');

-- The rows of a held cursor were read before the recording.
CREATE FUNCTION next_row(c refcursor) RETURNS int LANGUAGE plpgsql AS 'DECLARE n int; BEGIN FETCH c INTO n; RETURN n; END';
CREATE FUNCTION own_row() RETURNS int LANGUAGE plpgsql AS
	'DECLARE c CURSOR FOR SELECT id FROM item; n int; BEGIN OPEN c; n := next_row(c); CLOSE c; RETURN n; END';
SELECT quiesce();
DECLARE held CURSOR WITH HOLD FOR SELECT id FROM item, generate_series(1, 9);
SELECT why('FETCH held');
SELECT why($$ SELECT next_row('held') $$);
SELECT ask($$ SELECT next_row('held') $$) FROM generate_series(1, 2);
SELECT why('SELECT plain(1)');
CLOSE held;
SELECT why('SELECT own_row()');

DROP LANGUAGE other CASCADE;
DROP TABLE mine;
:done
\i :end
