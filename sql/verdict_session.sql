-- A load is cached only if it is a function of its key and its tags, and leaves nothing behind.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set begin :abs_srcdir '/sql/include/roles.psql'
\i :begin
\set begin :abs_srcdir '/sql/include/verdict.psql'
\i :begin
CREATE EXTENSION hstore;
CREATE EXTENSION pg_trgm;
CREATE TABLE item (id int PRIMARY KEY, name text, due text, doc jsonb, relid oid, during tstzrange);
INSERT INTO item VALUES (1, 'lamp', 'now', '{"id": 1, "colour": "red"}', 'item'::regclass, '[2020-01-01 UTC,)');
CREATE TABLE shape (id int);
CREATE TABLE "Size" (id int, width int);
CREATE TYPE dated AS (day date);
CREATE FUNCTION run(sql text) RETURNS void LANGUAGE plpgsql AS 'BEGIN EXECUTE sql; END';
CREATE FUNCTION setting(name text) RETURNS text STABLE LANGUAGE plpgsql AS 'BEGIN RETURN current_setting(name, true); END';
CREATE FUNCTION log_in() RETURNS int LANGUAGE plpgsql AS $$ BEGIN PERFORM set_config('app.tenant', 'a', false); RETURN 1; END $$;
CREATE FUNCTION enter() RETURNS int LANGUAGE plpgsql AS 'BEGIN SET LOCAL app.tenant = a; RETURN 1; END';
CREATE FUNCTION pinned() RETURNS int SET work_mem = '1MB' LANGUAGE plpgsql AS 'BEGIN RETURN 1; END';
CREATE FUNCTION warns() RETURNS int LANGUAGE plpgsql AS $$ BEGIN RAISE WARNING 'not now'; RETURN 1; END $$;
CREATE FUNCTION opens() RETURNS int LANGUAGE plpgsql AS $$ DECLARE c refcursor = 'c'; BEGIN OPEN c FOR SELECT 1; RETURN 1; END $$;
CREATE FUNCTION closes() RETURNS int LANGUAGE plpgsql AS $$ DECLARE c refcursor = 'c'; BEGIN CLOSE c; RETURN 1; END $$;
CREATE FUNCTION loops() RETURNS int LANGUAGE plpgsql AS 'DECLARE n int; BEGIN FOR n IN SELECT id FROM item LOOP END LOOP; RETURN n; END';
CREATE FUNCTION or_zero(n int) RETURNS int LANGUAGE plpgsql AS
	'BEGIN IF n > 0 THEN PERFORM FROM absent; END IF; RETURN 1; EXCEPTION WHEN OTHERS THEN RETURN 0; END';
CREATE FUNCTION of_caller() RETURNS text SECURITY DEFINER RETURN ask($$ SELECT current_setting('role') AS role $$);
CREATE FUNCTION for_caller() RETURNS text SECURITY DEFINER RETURN why($$ SELECT current_setting('role') $$);
CREATE FUNCTION assigns(t text) RETURNS date STABLE LANGUAGE plpgsql AS 'BEGIN RETURN t; END';
CREATE FUNCTION selects() RETURNS date STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT due FROM item); END';
CREATE FUNCTION begins() RETURNS timestamptz STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT min(lower(during)) FROM item); END';
CREATE FUNCTION inlined() RETURNS date STABLE LANGUAGE sql AS $$ SELECT 'today'::date $$;
CREATE FUNCTION named() RETURNS text STABLE LANGUAGE plpgsql AS 'BEGIN RETURN 1::regnamespace; END';
CREATE FUNCTION shaped(doc jsonb) RETURNS jsonb STABLE LANGUAGE plpgsql AS
	'DECLARE r shape%ROWTYPE; BEGIN RETURN to_jsonb(jsonb_populate_record(r, doc)); END';
CREATE FUNCTION wide() RETURNS text STABLE LANGUAGE plpgsql AS 'DECLARE w shop."Size".width%TYPE = 1.5; BEGIN RETURN w; END';
SELECT mlcache.watch('item');
SELECT armed();
CREATE FUNCTION mlctest.twice(sql text, params text[] DEFAULT NULL) RETURNS boolean LANGUAGE plpgsql AS
	$$ BEGIN PERFORM ask(sql, params); RETURN ask(sql, params) ~ '\(hit\)$'; END $$;
SELECT quiesce();

-- A hit would not set a setting.  That holds also where the load has found the value in place.
SET app.tenant = 'a';
SELECT sql, twice(sql), why(sql), why(sql, '{app.tenant=a}') FROM unnest(ARRAY[
	'SELECT log_in()', 'SELECT enter()', $$ SELECT run('RESET ' || 'work_mem') $$, 'SELECT pinned()',
	$$ SELECT set_config('app.tenant', 'a', true) $$, $$ SELECT set_config('app.other', name, true) FROM item $$]) sql;
SELECT sql, why(sql) FROM unnest(ARRAY['SET app.other = 1', 'SET ROLE NONE', 'SET LOCAL app.other = 1',
	$$ SELECT set_config('app.other', '1', false) $$, $$ SELECT set_config('app.other', '1', true) $$]) sql;
SELECT why('SET app.tenant = a', '{app.tenant=a}');
RESET app.other;
SELECT sql, mlcache.fetch('k', sql) IS NOT NULL, (mlcache.last_read()).source
FROM unnest(ARRAY['SELECT enter()', 'SELECT pg_advisory_xact_lock(1)', 'SELECT pinned()']) sql;

-- Nor would it warn, or open, close or prepare anything.
SELECT why('SELECT warns()');
SELECT why('SELECT opens()'), why('SELECT loops()'), why('SELECT closes()'), why('SELECT loops()');
SELECT why($$ SELECT run('PREPARE left_over AS SELECT') $$);

-- An error counts at whatever step it comes.
SELECT why('SELECT or_zero(0)'), why('SELECT or_zero(1)');

-- Where the tags are declared, only an error that comes of the rows may be caught.
CREATE FUNCTION locked_out(n int) RETURNS int STABLE LANGUAGE plpgsql AS
	'BEGIN IF n > 1 THEN RAISE lock_not_available; END IF; RETURN 1 / (n - 1); EXCEPTION WHEN OTHERS THEN RETURN 0; END';
SELECT count(*) FROM mlcache.attach_query('locked:{n}', 'SELECT locked_out({n}::int) FROM item', reads => '{}');
SELECT armed();
SELECT n, mlcache.get('locked:' || n), (mlcache.last_read()).source,
	mlcache.fetch('k', 'SELECT locked_out($1)', params => ARRAY[n::text]), (mlcache.last_read()).source
FROM generate_series(1, 2) n;

-- The key has every defined setting that is not known to be harmless.
SELECT twice('SELECT id FROM item');
SET statement_timeout = '1 h'; SET random_page_cost = 9; SET work_mem = '9MB';
SELECT ask('SELECT id FROM item'), why('SELECT id FROM item');
SET enable_indexscan = off;
SELECT ask('SELECT id FROM item'), why('SELECT id FROM item');
RESET enable_indexscan;
SET pg_trgm.word_similarity_threshold = 0.1;
SELECT ask('SELECT id FROM item'), ask('SELECT id FROM item'), why('SELECT id FROM item'),
	why('SELECT id FROM item', '{pg_trgm.word_similarity_threshold=0.1}');
RESET pg_trgm.word_similarity_threshold;
SET default_text_search_config = simple;
SELECT why('SELECT to_tsvector(name) FROM item');
RESET default_text_search_config;

-- The check of a domain is part of the load.
CREATE DOMAIN own AS int CHECK (current_setting('app.tenant') = 'a');
CREATE FUNCTION checked() RETURNS int STABLE LANGUAGE plpgsql AS 'DECLARE n own = 1; BEGIN RETURN n; END';
SELECT quiesce();
SELECT twice('SELECT id::own FROM item'), twice('SELECT checked()'), why('SELECT id::own FROM item');
SET app.tenant = 'b';
SELECT ask('SELECT id::own FROM item');
SELECT ask('SELECT checked()');
SET app.tenant = 'a';

-- A computed name may mean any setting, and one that was reset is not unset.
RESET statement_timeout; RESET random_page_cost;
SET application_name = 'north';
SELECT ask($$ SELECT setting('application_name') $$) FROM generate_series(1, 2);
SET application_name = 'south';
SELECT ask($$ SELECT setting('application_name') $$), why($$ SELECT setting('application_name') $$, '{app.tenant=a}');
SELECT ask($$ SELECT setting('work_mem') $$) FROM generate_series(1, 2);
SET work_mem = '8MB';
SELECT ask($$ SELECT setting('work_mem') $$), ask($$ SELECT setting('app.once') $$);
SET app.once = 1; RESET app.once;
SELECT ask($$ SELECT setting('app.once') $$);

-- Inside a SECURITY DEFINER function the setting "role" tells its callers apart.
SET ROLE regress_app;
SELECT of_caller(), of_caller(), for_caller();
SET ROLE regress_clerk;
SELECT of_caller();
RESET ROLE;

-- A temporary type may hide another.
CREATE DOMAIN pg_temp.dated AS int;
SELECT why('SELECT 1::dated');
DROP DOMAIN pg_temp.dated;

-- Tenants may have functions of one name.
CREATE SCHEMA north; CREATE FUNCTION north.tenant() RETURNS int STABLE RETURN 1;
CREATE SCHEMA south; CREATE FUNCTION south.tenant() RETURNS int STABLE RETURN 2;
SELECT quiesce();
SET search_path = north, mlctest;
SELECT why('SELECT tenant()'), why('SELECT tenant()', '{"search_path=north, mlctest"}');
SET search_path = shop, mlctest;
DROP SCHEMA north, south CASCADE;

-- Text that becomes a time may be "now".
SELECT quiesce();
SELECT ARRAY['TimeZone=' || current_setting('TimeZone')] AS zone \gset
SELECT sql, twice(sql), why(sql, :'zone'), why(sql, :'zone', '1 min') FROM unnest(ARRAY[
	$$ SELECT id FROM item WHERE during && '[now,)' $$, $$ SELECT '{2020-01-01,today}'::date[] $$, $$ SELECT '(today)'::dated $$,
	$$ SELECT $q$10:00 Today$q$::timestamp $$, $$ SELECT E'n\x6fw'::date $$, E'SELECT ''n''\n''ow''::date',
	$$ SELECT extract(day FROM date 'today') FROM item WHERE name <> 'today' $$,
	'SELECT due::date FROM item', 'SELECT assigns(due) FROM item', 'SELECT selects()', 'SELECT begins()', $$ SELECT '{n\ow}'::date[] $$,
	'SELECT inlined()', $$ SELECT '10:00'::time::timetz $$,
	'SELECT day FROM item, jsonb_to_record(doc) r (day date)', 'SELECT jsonb_populate_record(NULL::dated, doc) FROM item',
	$$ SELECT populate_record(NULL::dated, hstore('day', due)) FROM item $$,
	$$ SELECT id FROM item WHERE name <> 'buy now' AND during && '[2020-01-01 UTC,)' /* 'today' */ $$,
	$$ SELECT '2020-01-01'::text::date $$]) sql;
SELECT text, twice($$ SELECT nullif($1, '')::date $$, ARRAY[text]) FROM unnest('{2020-01-01,now,""}'::text[]) text;
SELECT text, twice('SELECT $1::daterange', ARRAY[text]) FROM unnest('{"[2020-01-01,)","[today,)"}'::text[]) text;
SELECT count(*) FROM mlcache.attach_query('due', 'SELECT due::date FROM item');

-- What is printed from the catalogs is read from them.
SELECT sql, twice(sql), why(sql) FROM unnest(ARRAY[
	'SELECT relid::regclass FROM item', 'SELECT ARRAY[relid]::regrole[] FROM item', $$ SELECT 'item'::regclass::oid $$,
	'SELECT named()', 'SELECT current_schema', 'SELECT current_schemas(true)', 'SELECT current_database()']) sql;
CREATE TABLE former ();
SELECT count(*) FROM mlcache.attach_query('name', format('SELECT %s::oid::regclass::text', 'former'::regclass::oid) || ' FROM item', shape => 'value');
SELECT armed();
SELECT mlcache.get('name'), (mlcache.last_read()).source;
ALTER TABLE former RENAME TO latter;
SELECT quiesce();
SELECT mlcache.get('name');

-- A row type is a read of its table's definition, watched or not.
SELECT twice('SELECT shaped(doc) FROM item'), twice('SELECT wide()');
ALTER TABLE shape ADD colour text;
SELECT quiesce();
SELECT ask('SELECT shaped(doc) FROM item'), ask('SELECT wide()');
ALTER TABLE "Size" ADD height int;
SELECT quiesce();
SELECT ask('SELECT wide()');

-- This session has compiled the function with the column's former type.
ALTER TABLE "Size" ALTER width TYPE numeric;
SELECT quiesce();
SELECT ask('SELECT wide()'), why('SELECT wide()');
\connect
SET search_path = shop, mlctest;
SET client_min_messages = warning;
SELECT ask('SELECT wide()'), ask('SELECT wide()');

-- A library's settings count once it is loaded, so the load that loads it is not cached.
CREATE FUNCTION alike() RETURNS real STABLE LANGUAGE plpgsql AS $$ BEGIN RETURN similarity('a', 'a'); END $$;
SELECT quiesce();
SELECT ask('SELECT alike()') FROM generate_series(1, 3);

-- The highest parameter is refused before room is made for it.
SELECT mlcache.query('SELECT $200000000');
SELECT mlcache.fetch('k', 'SELECT (SELECT $65536)');

-- Every built-in function of this PostgreSQL that is not immutable has been judged.
CREATE SCHEMA caller;
SELECT count(run(format('CREATE FUNCTION caller.%I() RETURNS int LANGUAGE plpgsql AS %L', 'of_' || proname,
	format('BEGIN IF false THEN PERFORM pg_catalog.%I(); END IF; RETURN 1; END', proname)))) > 500
FROM (SELECT DISTINCT proname FROM pg_proc WHERE provolatile <> 'i' AND pronamespace = 'pg_catalog'::regnamespace) f;
SELECT quiesce();
CREATE FUNCTION caller.estimate(name) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
	PERFORM mlcache.estimate_reads(format('SELECT caller.%I()', 'of_' || $1));
	RETURN 'cached';
EXCEPTION WHEN feature_not_supported THEN
	RETURN SQLERRM;
END $$;
SELECT string_agg(DISTINCT proname, ' ') FILTER (WHERE reason ~ 'does not know') AS unjudged,
	string_agg(DISTINCT proname, ' ') FILTER (WHERE reason ~ 'cached|no table' AND provolatile = 'v') AS volatile
FROM pg_proc, caller.estimate(proname) reason WHERE provolatile <> 'i' AND pronamespace = 'pg_catalog'::regnamespace;
-- A load judges set_config() by its arguments, and no branch that has not run.
SELECT why('SELECT caller.of_random()');
DROP SCHEMA caller CASCADE;
-- One that nobody has judged is not cached.
UPDATE pg_proc SET provolatile = 's' WHERE oid = 'pi'::regproc;
SELECT why('SELECT pi()');
UPDATE pg_proc SET provolatile = 'i' WHERE oid = 'pi'::regproc;
:done
\i :end
