-- One tenant never gets another's entry.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set begin :abs_srcdir '/sql/include/roles.psql'
\i :begin
\set begin :abs_srcdir '/sql/include/verdict.psql'
\i :begin
CREATE TABLE note (tenant text, body text);
INSERT INTO note VALUES ('a', 'of a'), ('b', 'of b'), ('regress_app', 'of app'), ('regress_clerk', 'of clerk');
CREATE TABLE open AS TABLE note;
CREATE TABLE own AS TABLE note;
CREATE FUNCTION tenant() RETURNS text STABLE LANGUAGE plpgsql AS $$ BEGIN RETURN current_setting('app.tenant', true); END $$;
CREATE FUNCTION setting(name text) RETURNS text STABLE LANGUAGE plpgsql AS 'BEGIN RETURN current_setting(name, true); END';
CREATE FUNCTION is_clerk() RETURNS boolean LANGUAGE plpgsql AS
	$$ BEGIN RETURN 'regress_clerk' IS NOT DISTINCT FROM current_user; END $$;
CREATE FUNCTION notes() RETURNS text LANGUAGE plpgsql AS $$ BEGIN RETURN (SELECT string_agg(body, ', ') FROM note); END $$;
CREATE FUNCTION owns() RETURNS text LANGUAGE plpgsql AS $$ BEGIN RETURN (SELECT string_agg(body, ', ') FROM own); END $$;
CREATE FUNCTION first_of(name text, OUT body text) LANGUAGE plpgsql AS
	$$ BEGIN EXECUTE format('SELECT body FROM %I', name) INTO body; END $$;
CREATE FUNCTION as_lib() RETURNS text SECURITY DEFINER RETURN notes();
CREATE FUNCTION unseen() RETURNS text SECURITY DEFINER RETURN first_of('no' || 'te');
CREATE VIEW by_lib AS SELECT body FROM note;
CREATE VIEW filtered AS SELECT body FROM open WHERE tenant = tenant();
ALTER FUNCTION as_lib OWNER TO regress_lib;
ALTER FUNCTION unseen OWNER TO regress_lib;
ALTER VIEW by_lib OWNER TO regress_lib;
ALTER TABLE note ENABLE ROW LEVEL SECURITY;
ALTER TABLE own ENABLE ROW LEVEL SECURITY;
CREATE POLICY by_setting ON note USING (tenant = tenant());
CREATE POLICY by_role ON own USING (tenant = current_user);
CREATE POLICY of_lib ON own TO regress_lib USING (tenant = 'a');
CREATE SCHEMA regress_app CREATE TABLE twin (n int);
CREATE SCHEMA second CREATE TABLE twin (n int);
GRANT USAGE ON SCHEMA regress_app, second TO PUBLIC;
GRANT SELECT ON ALL TABLES IN SCHEMA shop, regress_app, second TO PUBLIC;
SELECT sum(mlcache.watch(t)) FROM unnest('{note,open,own,regress_app.twin,second.twin}'::regclass[]) t;
SELECT armed();
CREATE VIEW mlctest.ways AS
SELECT ask(sql) AS first, ask(sql) AS second FROM unnest(ARRAY[
	'SELECT body FROM note', 'TABLE by_lib', 'TABLE filtered', 'SELECT notes()', 'SELECT as_lib()',
	'SELECT setting(''app.'' || ''tenant'')', 'SELECT first_of(''note'')', 'SELECT unseen()']) sql;
GRANT SELECT ON mlctest.ways TO PUBLIC;

-- A session without a tenant must not fill a key that tenants compute too.
CREATE FUNCTION any_tenant(OUT name text) SECURITY DEFINER LANGUAGE plpgsql AS
	$$ BEGIN EXECUTE 'SELECT set' || 'ting(''app.tenant'')' INTO name; END $$;
SELECT quiesce();
SELECT ask('SELECT any_tenant()');
SET app.tenant = 'a';
SELECT ask('SELECT any_tenant()');

-- All share a role.  What the key could not foresee, the last way, is not cached.
SET ROLE regress_app;
SET app.tenant = 'a';
TABLE ways;
SET app.tenant = 'b';
TABLE ways;

-- A setting splits only the entries that may read it.
SET app.tenant = 'a';
SET app.request_id = '1';
SELECT first FROM ways;
RESET app.request_id;

-- Each has a role.
SELECT ask('SELECT body FROM own'), ask('SELECT owns(), is_clerk()') FROM generate_series(1, 2);
SET ROLE regress_clerk;
SELECT ask('SELECT body FROM own'), ask('SELECT owns(), is_clerk()') FROM generate_series(1, 2);

-- A policy, a membership or an exemption counts at once, and the next result is cached.
\set owns 'SELECT ask(''SELECT owns()''); SELECT FROM quiesce(); SELECT FROM ask(''SELECT owns()''); SELECT ask(''SELECT owns()'');'
:owns
RESET ROLE; GRANT regress_lib TO regress_clerk; SET ROLE regress_clerk;
:owns
RESET ROLE; REVOKE regress_lib FROM regress_clerk; SET ROLE regress_clerk;
:owns
RESET ROLE; ALTER ROLE regress_clerk BYPASSRLS; SET ROLE regress_clerk;
:owns
RESET ROLE; ALTER ROLE regress_clerk NOBYPASSRLS; ALTER POLICY by_role ON own USING (tenant = 'b'); SET ROLE regress_clerk;
:owns

-- A recording is cached only under a scope that holds what it saw.
SET ROLE regress_app;
SELECT sql, why(sql), why(sql, '{app.tenant=b}'), why(sql, '{App.Tenant=a}') FROM unnest(ARRAY[
	'TABLE note', 'TABLE filtered', 'SELECT as_lib()', 'SELECT unseen()', 'SELECT setting(''app.tenant'')']) sql;
SELECT why($$ SELECT setting('app.tenant') $$, ARRAY['app.tenant=a', 'application_name=' || current_setting('application_name')]);
SELECT why($$ SELECT current_setting('app.unset', true) $$), why($$ SELECT current_setting('app.unset', true) $$, '{app.unset}');
SELECT why($$ SELECT current_setting('work_mem') $$);
SELECT why('SELECT session_user'), why('SELECT session_user', ARRAY['session_authorization=' || session_user]);
SELECT why('SELECT current_user, is_clerk() FROM own');
SELECT why('SET LOCAL ROLE regress_clerk; TABLE own');
SELECT why('SET LOCAL ROLE regress_clerk; SELECT is_clerk()');
SELECT why('SET LOCAL ROLE NONE; TABLE own');

-- A cursor reads the setting when it is fetched.
-- Without the empty SELECT, SET would reuse the snapshot of the cursor and fail an assertion of PostgreSQL.
\set late 'SELECT why($$ DECLARE c CURSOR FOR SELECT current_setting(''app.tenant''); SELECT; SET LOCAL app.tenant = b; MOVE c; SET LOCAL app.tenant = a $$, ''{app.tenant=a}'')'
:late;
SELECT why($$ SELECT set_config('app.tenant', 'b', true), tenant() $$, '{app.tenant=a}');

-- Each has a schema.
SET search_path = second, mlctest;
SELECT why('TABLE twin');
SELECT why('TABLE twin', '{"search_path=second, mlctest"}'), why('TABLE regress_app.twin');
SET search_path = shop, mlctest;
RESET ROLE;

-- Roles are also changed from other databases.  That removes all entries a moment later.
SELECT ask('SELECT count(*) FROM open') FROM generate_series(1, 2);
\set here :DBNAME
\c :here
SET search_path = shop, mlctest;
SET client_min_messages = warning;
SELECT ask('SELECT count(*) FROM open');
\c postgres
GRANT regress_lib TO regress_clerk;
\c :here
SET search_path = shop, mlctest;
SET client_min_messages = warning;
DO $$
BEGIN
	FOR i IN 1 .. 6000 LOOP
		IF ask('SELECT count(*) FROM open') !~ 'hit' THEN
			RETURN;
		END IF;
		PERFORM pg_sleep(0.01);
	END LOOP;
	RAISE 'the entry has stayed';
END $$;
DROP SCHEMA regress_app, second CASCADE;
:done
\i :end
