-- Without each safeguard, one tenant gets another's entry.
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
CREATE FUNCTION tenant() RETURNS text STABLE LANGUAGE plpgsql AS $$ BEGIN RETURN current_setting('app.tenant', true); END $$;
CREATE FUNCTION setting(name text) RETURNS text STABLE LANGUAGE plpgsql AS 'BEGIN RETURN current_setting(name, true); END';
CREATE FUNCTION notes() RETURNS text LANGUAGE plpgsql AS $$ BEGIN RETURN (SELECT string_agg(body, ', ') FROM note); END $$;
CREATE FUNCTION first_of(name text, OUT body text) LANGUAGE plpgsql AS
	$$ BEGIN EXECUTE format('SELECT body FROM %I', name) INTO body; END $$;
CREATE FUNCTION unseen() RETURNS text SECURITY DEFINER RETURN first_of('no' || 'te');
ALTER FUNCTION unseen OWNER TO regress_lib;
ALTER TABLE note ENABLE ROW LEVEL SECURITY;
CREATE POLICY by_setting ON note USING (tenant = tenant());
GRANT SELECT ON note TO PUBLIC;
SELECT mlcache.watch('note'), mlcache.watch('open');
SELECT armed();

-- A session without a tenant must not fill a key that tenants compute too.
CREATE FUNCTION any_tenant(OUT name text) SECURITY DEFINER LANGUAGE plpgsql AS
	$$ BEGIN EXECUTE 'SELECT set' || 'ting(''app.tenant'')' INTO name; END $$;
SELECT quiesce();
SELECT ask('SELECT any_tenant()');
\set unguarded 'SELECT any_tenant() AS unguarded WHERE current_setting(''application_name'') <> '''''
SET mlcache.fault_points = 'reader-unforeseen=skip';
SELECT ask(:'unguarded');
RESET mlcache.fault_points;
SET app.tenant = 'a';
SELECT ask('SELECT any_tenant()'), ask(:'unguarded');

-- A load that has read a setting is cached only for those who have the same value.
SET ROLE regress_app;
SELECT why('TABLE note'), ask('SELECT unseen()');
SELECT why('TABLE note'), ask('SELECT unseen()');
-- Without the empty SELECT, SET would reuse the snapshot of the cursor and fail an assertion of PostgreSQL.
\set late 'SELECT why($$ DECLARE c CURSOR FOR SELECT current_setting(''app.tenant''); SELECT; SET LOCAL app.tenant = b; MOVE c; SET LOCAL app.tenant = a $$, ''{app.tenant=a}'')'
:late;
SELECT ask('SELECT notes()') FROM generate_series(1, 2);
RESET ROLE; SET mlcache.fault_points = 'reader-scope=skip'; SET ROLE regress_app;
SELECT why('TABLE note'), ask('SELECT unseen()');
SET app.tenant = 'b';
SELECT ask('SELECT unseen()');
RESET ROLE; SET mlcache.fault_points = 'query-scope=skip'; SET ROLE regress_app;
SELECT ask('SELECT body FROM note');
SET app.tenant = 'a';
SELECT ask('SELECT body FROM note');
RESET ROLE; SET mlcache.fault_points = 'reader-settle=skip,reader-epoch=skip'; SET ROLE regress_app;
:late;
RESET ROLE; SET mlcache.fault_points = 'uses-policies=skip'; SET ROLE regress_app;
SELECT ask('SELECT notes() AS again') FROM generate_series(1, 2);
RESET ROLE; RESET mlcache.fault_points;

-- A role is changed from another database, which does not tell this one.
SELECT ask('SELECT count(*) FROM open') FROM generate_series(1, 2);
\set here :DBNAME
\c postgres
SET mlcache.fault_points = 'roles-tell=skip';
GRANT regress_lib TO regress_app;
\c :here
SET search_path = shop, mlctest;
SET client_min_messages = warning;
SELECT ask('SELECT count(*) FROM open');
:done
\i :end
