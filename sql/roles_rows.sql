-- A loader, a document and fetch() show a role what plain SQL would, and no more.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set begin :abs_srcdir '/sql/include/roles.psql'
\i :begin
SET ROLE regress_app;
CREATE TABLE project (id int PRIMARY KEY);
CREATE TABLE "Note" (project int, author text, body text);
INSERT INTO project VALUES (1);
INSERT INTO "Note" VALUES (1, 'regress_app', 'of app'), (1, 'regress_clerk', 'of clerk');
CREATE POLICY own ON "Note" USING (author = current_user);
CREATE VIEW owners_view AS TABLE "Note";
CREATE VIEW invokers_view WITH (security_invoker) AS TABLE "Note";
CREATE VIEW my_notes AS SELECT * FROM "Note" WHERE author = current_user;
CREATE FUNCTION in_text() RETURNS bigint STABLE LANGUAGE sql AS 'SELECT count(*) FROM project, shop."Note"';
CREATE FUNCTION in_tree() RETURNS bigint STABLE RETURN (SELECT count(body) FROM "Note");
CREATE FUNCTION in_plpgsql() RETURNS bigint STABLE LANGUAGE plpgsql AS 'BEGIN RETURN in_text(); END';
CREATE FUNCTION in_dynamic() RETURNS bigint STABLE LANGUAGE plpgsql AS
	$$ DECLARE n bigint; BEGIN EXECUTE 'SELECT count(*) FROM "Note"' INTO n; RETURN n; END $$;
CREATE FUNCTION as_definer() RETURNS bigint STABLE SECURITY DEFINER RETURN in_tree();
CREATE FUNCTION innocent() RETURNS text STABLE LANGUAGE plpgsql AS $$
BEGIN
	-- FROM "Note" /* and */ current_setting('x')
	RAISE DEBUG 'for %', current_user;
	RETURN (SELECT 'from "Note"' || E'\' from "Note"' FROM project /* , "Note" */ ORDER BY id, 1);
END $$;
GRANT SELECT ON project, owners_view, invokers_view, my_notes TO regress_clerk;
SELECT count(mlcache.attach('project', key => name || ':{id}', loader => 'SELECT ' || query))
FROM (VALUES ('direct', 'count(body) FROM "Note" WHERE project = $1'), ('view', 'count(body) FROM owners_view WHERE project = $1'),
	('invoker', 'count(body) FROM invokers_view WHERE project = $1'), ('mine', 'min(body) FROM my_notes'),
	('text', 'in_text()'), ('tree', 'in_tree()'), ('plpgsql', 'in_plpgsql()'), ('dynamic', 'in_dynamic()'),
	('definer', 'as_definer()'), ('innocent', 'innocent()'), ('role', 'current_user')) l (name, query);
SELECT count(mlcache.attach('"Note"', name || ':{project}')) FROM unnest('{direct, view, invoker}'::text[]) name;
RESET ROLE;
CREATE VIEW mlctest.reads AS
SELECT name, regexp_replace(twice('clerk', format('SELECT mlcache.get(%L)', name || ':1')), 'permission.*\| ', '') AS outcome
FROM (SELECT split_part(key, ':', 1) AS name FROM mlcache.rules WHERE key NOT LIKE '%{project}' ORDER BY id) r;
SELECT armed();

-- The reader needs the rights that the loader needs.
TABLE reads;
GRANT SELECT (project, body) ON "Note" TO regress_clerk;
SELECT * FROM reads WHERE name IN ('direct', 'tree', 'text');
GRANT SELECT ON "Note" TO regress_clerk;
TABLE reads;
REVOKE EXECUTE ON FUNCTION in_text, in_tree FROM PUBLIC;
SELECT * FROM reads WHERE outcome ~ '^42501';
GRANT EXECUTE ON FUNCTION in_text, in_tree TO PUBLIC;

-- Row security comes later, which leaves the table without rules.
SELECT mlcache.detach('"Note"');
ALTER TABLE "Note" ENABLE ROW LEVEL SECURITY;
SELECT armed();
TABLE reads;
SELECT twice('app', $$SELECT mlcache.get('direct:1')$$);
ALTER TABLE "Note" FORCE ROW LEVEL SECURITY;
SELECT armed();
SELECT twice('app', $$SELECT mlcache.get('direct:1')$$);
SELECT * FROM reads WHERE name IN ('view', 'definer');
ALTER TABLE "Note" NO FORCE ROW LEVEL SECURITY;
SELECT mlcache.detach('project');

-- Other ways to reach a table, which the reader may no longer read.
ALTER TABLE "Note" DISABLE ROW LEVEL SECURITY;
REVOKE SELECT ON "Note" FROM regress_clerk;
SET ROLE regress_app;
CREATE FUNCTION notes(project) RETURNS bigint STABLE RETURN in_tree();
CREATE FUNCTION by_field() RETURNS bigint STABLE LANGUAGE sql AS 'SELECT p.notes FROM project p';
CREATE FUNCTION by_format() RETURNS bigint STABLE LANGUAGE plpgsql AS
	$$ DECLARE n bigint; BEGIN EXECUTE format('SELECT count(*) FROM %I', 'Note') INTO n; RETURN n; END $$;
CREATE FUNCTION by_name(t text) RETURNS bigint STABLE LANGUAGE plpgsql AS
	$$ DECLARE n bigint; BEGIN EXECUTE 'SELECT count(*) FROM shop.' || t INTO n; RETURN n; END $$;
CREATE FUNCTION harmless() RETURNS bigint STABLE LANGUAGE plpgsql AS
	$$ DECLARE n bigint; BEGIN EXECUTE format('SELECT count(*) FROM %I', 'project') INTO n; RETURN n; END $$;
CREATE FUNCTION by_get() RETURNS text LANGUAGE sql AS $$ SELECT mlcache.get('field:1') $$;
CREATE FUNCTION vouched() RETURNS bigint SECURITY DEFINER RETURN by_name('"Note"');
SELECT count(mlcache.attach('project', key => name || ':{id}', loader => 'SELECT ' || query))
FROM (VALUES ('field', 'by_field()'), ('format', 'by_format()'), ('name', $$by_name('"Note"')$$),
	('xml', $$table_to_xml('"Note"', true, true, '')$$), ('get', 'by_get()'),
	('harmless', 'harmless()'), ('vouched', 'vouched()')) l (name, query);
RESET ROLE;
SELECT armed();
TABLE reads;
GRANT SELECT ON "Note" TO regress_clerk;
SELECT twice('clerk', format('SELECT mlcache.fetch(''k'', %L)', 'SELECT ' || value || ' IS NULL AS n'))
FROM (VALUES ($$by_name('"Note"')$$), ($$table_to_xml('"Note"', true, true, '')$$), ('by_get()'), ('by_format()')) q (value);
SELECT mlcache.detach('project');
ALTER TABLE "Note" ENABLE ROW LEVEL SECURITY;

-- A document asks for EXECUTE, however deep the call is.
SET ROLE regress_app;
CREATE FUNCTION unseal(int, int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN 7; END';
CREATE FUNCTION wrapped() RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN unseal(1, 1); END';
CREATE OPERATOR ### (FUNCTION = unseal, LEFTARG = int, RIGHTARG = int);
CREATE VIEW unsealed AS SELECT unseal(id, id) FROM project;
SELECT count(*) FROM (VALUES ('call', 'unseal(id, 1)'), ('operator', 'id ### 1'), ('nested', 'wrapped()'),
	('in view', '(TABLE unsealed)'), ('plain', 'id')) d (name, value),
	mlcache.attach_query(name || ':{id}', 'SELECT ' || value || ' FROM project WHERE id = {id}', shape => 'value');
RESET ROLE;
SELECT armed();
TABLE reads;
REVOKE EXECUTE ON FUNCTION unseal FROM PUBLIC;
SELECT quiesce();
TABLE reads;
SELECT count(mlcache.detach_query(key)) FROM mlcache.documents;

-- A view that reads cannot hide, and a temporary table in front of the real one.
SET ROLE regress_app;
CREATE FUNCTION undeclared() RETURNS bigint STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT count(*) FROM owners_view); END';
CREATE FUNCTION own_path() RETURNS bigint STABLE LANGUAGE sql SET search_path = shop AS 'SELECT count(*) FROM owners_view';
SELECT count(*) FROM mlcache.attach_query('hidden:{id}', 'SELECT undeclared() FROM project WHERE id = {id}', reads => '{}');
SELECT key FROM mlcache.attach('project', key => 'path:{id}', loader => 'SELECT own_path()');
RESET ROLE;
SELECT armed();
TABLE reads;
REVOKE SELECT ON owners_view FROM regress_clerk;
SELECT by('clerk', 'CREATE TEMP TABLE owners_view ()');
TABLE reads;
DISCARD TEMP;
SELECT mlcache.detach('project');

-- What looks at the session is not shared between its users.
SET ROLE regress_app;
CREATE FUNCTION by_sql() RETURNS text STABLE LANGUAGE sql AS $$ SELECT current_setting('shop.user', true) $$;
CREATE FUNCTION by_tree() RETURNS text STABLE RETURN current_setting('shop.user', true);
CREATE FUNCTION by_show() RETURNS text LANGUAGE plpgsql AS 'DECLARE u text; BEGIN SHOW "shop.user" INTO u; RETURN u; END';
CREATE FUNCTION by_call() RETURNS text IMMUTABLE SECURITY DEFINER LANGUAGE plpgsql AS 'BEGIN RETURN SHOP . By_Sql (); END';
CREATE FUNCTION by_default(u text DEFAULT by_tree()) RETURNS text STABLE RETURN u;
CREATE FUNCTION by_dynamic() RETURNS text STABLE LANGUAGE plpgsql AS
	$$ DECLARE u text; BEGIN EXECUTE 'SELECT current_' || 'setting(''shop.user'')' INTO u; RETURN u; END $$;
CREATE FUNCTION is_user(int) RETURNS text STABLE RETURN by_tree();
CREATE OPERATOR @@@ (FUNCTION = is_user, RIGHTARG = int);
CREATE FUNCTION by_operator() RETURNS text STABLE LANGUAGE plpgsql AS
	$$ BEGIN PERFORM $q$it's$q$; RETURN @@@ 1; END $$;
CREATE TYPE masked AS ENUM ('x');
CREATE FUNCTION mask(masked) RETURNS json STABLE RETURN to_json(by_tree());
CREATE CAST (masked AS json) WITH FUNCTION mask;
SELECT key FROM mlcache.attach('project', key => 'loader:{id}', loader => 'SELECT by_tree()');
SELECT count(mlcache.attach('project', key => name || ':{id}', loader => 'SELECT ' || value))
FROM (VALUES ('pinned', $$current_setting('TimeZone')$$), ('computed', $$current_setting('shop.' || 'user', true)$$),
	('built in', $$current_setting('role')$$)) l (name, value);
SELECT count(*) FROM mlcache.attach_query('document:{id}', 'SELECT by_call() FROM project WHERE id = {id}', reads => '{}');
RESET ROLE;
CREATE VIEW mlctest.fetches AS
SELECT value, twice('clerk', format('SELECT mlcache.fetch(''k'', %L)', 'SELECT ' || value || ' AS u'))
FROM unnest('{by_sql(), by_tree(), by_show(), by_call(), by_default(), by_dynamic(), by_operator(), ''x''::masked}'::text[]) value;
SELECT armed();
-- Sessions that leave the setting as the database has it share their copies.
TABLE reads;
SET shop."user" = ann;
TABLE fetches;
TABLE reads;
SET shop."user" = bob;
TABLE fetches;
TABLE reads;

-- A hit of fetch() ends with the definitions and rights that it was made with.
ALTER TABLE "Note" DISABLE ROW LEVEL SECURITY;
CREATE VIEW inner_view AS SELECT 1 AS n;
CREATE VIEW outer_view AS TABLE inner_view;
CREATE FUNCTION inner_call() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN 1; END';
CREATE FUNCTION outer_call() RETURNS int STABLE LANGUAGE plpgsql AS
	'BEGIN RETURN inner_call() * (SELECT n FROM inner_view); END';
CREATE VIEW members AS SELECT pg_has_role('regress_lib', 'member');
GRANT SELECT ON inner_view, outer_view, members TO regress_clerk;
CREATE OR REPLACE VIEW mlctest.fetches AS
SELECT value, twice('clerk', format('SELECT mlcache.fetch(''k'', %L)', 'SELECT * FROM ' || value))
FROM unnest('{outer_view, outer_call(), in_plpgsql(), members}'::text[]) value;
SELECT armed();
TABLE fetches;
CREATE OR REPLACE VIEW inner_view AS SELECT 2 AS n;
ALTER TABLE "Note" ENABLE ROW LEVEL SECURITY;
GRANT regress_lib TO regress_clerk;
SELECT armed();
TABLE fetches;
CREATE OR REPLACE FUNCTION inner_call() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN 10; END';
SELECT quiesce();
SELECT * FROM fetches WHERE value = 'outer_call()';
REVOKE SELECT ON inner_view FROM regress_clerk;
SELECT * FROM fetches WHERE value = 'outer_call()';
-- Another session, and DDL elsewhere, lose no copy.
CREATE TABLE unrelated ();
\c
SET search_path = shop, mlctest;
SET client_min_messages = warning;
SELECT by('clerk', $$SELECT mlcache.fetch('k', 'SELECT * FROM outer_view')$$), (mlcache.last_read()).source ~ '^L';

:done
\i :end
