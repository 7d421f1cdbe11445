-- One judge serves all open recordings, each by its own key, and mlcache.fetch().
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set begin :abs_srcdir '/sql/include/roles.psql'
\i :begin
\set begin :abs_srcdir '/sql/include/verdict.psql'
\i :begin
CREATE TABLE item AS SELECT 1 AS id, text 'now' AS due;
CREATE TABLE loose AS SELECT 1 AS id;
CREATE TABLE own AS SELECT 1 AS id; ALTER TABLE own ENABLE ROW LEVEL SECURITY; GRANT SELECT ON own TO PUBLIC;
CREATE LANGUAGE other HANDLER plpgsql_call_handler;
CREATE FUNCTION alien() RETURNS int STABLE LANGUAGE other AS 'BEGIN RETURN 1; END';
CREATE FUNCTION tenant() RETURNS text STABLE LANGUAGE plpgsql AS $$ BEGIN RETURN current_setting('app.tenant'); END $$;
CREATE FUNCTION pinned() RETURNS text SET app.tenant = b RETURN tenant();
CREATE FUNCTION frozen() RETURNS bigint IMMUTABLE LANGUAGE sql AS 'SELECT count(*) FROM item';
CREATE FUNCTION logs() RETURNS int LANGUAGE plpgsql AS $$ BEGIN RAISE LOG 'called'; RETURN 1; END $$;
CREATE FUNCTION asserts() RETURNS int LANGUAGE plpgsql AS 'BEGIN ASSERT false; RETURN 1; END';
CREATE FUNCTION same(anyelement) RETURNS anyelement STABLE LANGUAGE sql AS 'SELECT $1';
CREATE FUNCTION value_of(code text, OUT value text) LANGUAGE plpgsql AS $$ BEGIN EXECUTE 'SELECT ' || code INTO value; END $$;
CREATE FUNCTION reads_after() RETURNS text LANGUAGE plpgsql AS $$
DECLARE
	key text := mlcache.begin_recording('inner');
BEGIN
	key := key || left(current_setting('app.tenant'), 0);
	RETURN mlcache.end_recording(key);
END $$;
CREATE FUNCTION mlctest.nested(sql text, outer_scope text[], inner_scope text[],
	outer_ttl interval DEFAULT NULL, inner_ttl interval DEFAULT NULL) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
	key text := mlcache.begin_recording('outer', outer_scope, outer_ttl);
	inside text := why(sql, inner_scope, inner_ttl);
BEGIN
	RETURN format('outer: %s inner: %s', coalesce((mlcache.end_recording(key)).reason, 'cached'), inside);
END $$;
CREATE FUNCTION mlctest.fetched(sql text) RETURNS text LANGUAGE plpgsql AS
	$$ BEGIN PERFORM mlcache.fetch('k', sql); RETURN (mlcache.last_read()).source; END $$;
SELECT mlcache.watch('item');
SELECT armed();
SET app.tenant = a;

-- Each recording has its own scope and ttl.
SELECT nested('SELECT tenant()', '{app.tenant=a}', '{app.tenant=a}');
SELECT nested('SELECT tenant()', '{}', '{app.tenant=a}');
SELECT nested('SELECT tenant()', '{app.tenant=a}', '{}');
SELECT nested('SELECT due::timestamp FROM item', '{}', '{}', inner_ttl => '1 h');
SELECT nested('SELECT now()', '{}', '{}', outer_ttl => '1 h');

-- The outer one is judged on after the inner is refused, and in a function that begins the inner.
SELECT nested('SELECT now(); SELECT tenant()', '{}', '{}', outer_ttl => '1 h');
SELECT why('SELECT reads_after()'), why('SELECT reads_after()', '{app.tenant=a}');

-- What a SET clause gives is the same for all, but the same plan may run without it too.
SELECT why('SELECT pinned()'), why('SELECT pinned(), tenant()');

-- A loader that skips assertions needs that in its key.
SET plpgsql.check_asserts = off;
SELECT why('SELECT asserts()'), why('SELECT asserts()', '{plpgsql.check_asserts=off}');
RESET plpgsql.check_asserts;

-- Neither a body that cannot be analyzed by itself nor a driver's escapes cost a hit.
SELECT why('SELECT same(id) FROM item'), why($$ SELECT E'{"[\\"2020-01-01\\",)"}'::daterange[] $$);

-- fetch() caches what cannot be followed.
SET client_min_messages = notice;
\set VERBOSITY default
SELECT sql, fetched(sql) FROM unnest(ARRAY['TABLE loose', 'SELECT count(*) FROM pg_am', 'SELECT random(), now()',
	$$ SELECT 'today'::date, 'item'::regclass $$, 'SELECT frozen()', 'SELECT alien()', 'SELECT same(2)',
	'SELECT current_user, current_schema', $$ SELECT current_setting('TimeZone') $$,
	$$ SELECT value_of('tenant()') $$, $$ SELECT value_of('current_setting(''app.unset'', true)') $$]) sql;

-- It refuses effects and what its key lacks, also after such a read, and says so once.
SELECT fetched('SELECT random(), logs() FROM loose') FROM generate_series(1, 2);
SELECT fetched($$ SELECT value_of('pg_advisory_xact_lock(1)') $$);
SELECT fetched($$ SELECT value_of('pg_backend_pid()') $$);
SELECT fetched('SELECT pg_client_encoding()');
SET ROLE regress_app;
SELECT fetched($$ SELECT value_of('id FROM own') $$);
RESET ROLE;
SET client_min_messages = warning;

-- A reader's temporary table hides one that only dynamic SQL names.
SELECT ask($$ SELECT value_of('id FROM item') $$) FROM generate_series(1, 2);
CREATE TEMP TABLE item AS SELECT 2 AS id;
SELECT ask($$ SELECT value_of('id FROM item') $$);
DROP TABLE pg_temp.item;

DROP LANGUAGE other CASCADE;
:done
\i :end
