-- DDL removes only the entries that have used its object, or have looked for its name.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set probes :abs_srcdir '/sql/include/watch.psql'
\i :probes
\pset format unaligned
\pset tuples_only on
\set SHOW_CONTEXT never
SET client_min_messages = warning;
CREATE ROLE regress_tenant;
CREATE TABLE public.tariff (id int PRIMARY KEY);
CREATE TABLE public.post (id int PRIMARY KEY);
CREATE FUNCTION public.posts() RETURNS SETOF post LANGUAGE sql STABLE AS 'TABLE post';
CREATE PROCEDURE mlctest.sign_up(tenant text) LANGUAGE plpgsql SET search_path = public AS $p$
BEGIN
	EXECUTE format('CREATE SCHEMA IF NOT EXISTS %I; SET LOCAL search_path = %1$I', tenant);
	EXECUTE $$
		CREATE TYPE state AS ENUM ('new');
		CREATE CAST (varchar AS state) WITH INOUT AS IMPLICIT;
		CREATE TYPE period AS RANGE (subtype = int);
		CREATE DOMAIN price AS int CHECK (VALUE > 0);
		CREATE TABLE item (id serial PRIMARY KEY, state state, price price);
		CREATE VIEW items AS TABLE item;
		CREATE FUNCTION total() RETURNS bigint LANGUAGE plpgsql STABLE AS 'BEGIN RETURN sum(price) FROM items; END';
		CREATE FUNCTION lower(state) RETURNS text RETURN 'low';
		CREATE AGGREGATE product(int) (sfunc = int4mul, stype = int);
		CREATE OPERATOR + (rightarg = state, function = lower);
		INSERT INTO item VALUES (1, 'new', 5)$$;
	PERFORM mlcache.watch(format('%I.item', tenant)::regclass);
END
$p$;
CALL sign_up('one');
SET search_path = "$user", one, public, mlctest;
SELECT mlcache.watch('tariff'), mlcache.watch('post'), armed();
INSERT INTO probe VALUES ('item', 'TABLE item'), ('total', 'SELECT total()'), ('tariff', 'TABLE tariff'),
	('posts', 'SELECT * FROM posts()'), ('product', 'SELECT product(id), min(+ state) FROM items');

-- a recording needs no search_path in its scope until its names exist twice
CREATE FUNCTION mlctest.entries() RETURNS bigint LANGUAGE sql AS 'SELECT quiesce(); SELECT entries FROM mlcache.stat_read_sets';
CREATE SCHEMA first CREATE TABLE lone (id int);
SELECT mlcache.watch('first.lone');
SELECT entries() AS before \gset
BEGIN;
SET LOCAL search_path = first;
SELECT mlcache.begin_recording('without') AS key \gset
TABLE lone;
SELECT fill, reason FROM mlcache.end_recording(:'key');
SELECT mlcache.begin_recording('with', '{search_path=first}') AS key \gset
TABLE lone;
SELECT fill, reason FROM mlcache.end_recording(:'key');
COMMIT;
SELECT entries() - :before;
CREATE SCHEMA second CREATE TABLE lone (id int);
SELECT entries() - :before;

-- a prepared statement carries the call that its plan has folded before the recording
CREATE FUNCTION first.folded() RETURNS int IMMUTABLE RETURN 1;
CREATE FUNCTION first.unused() RETURNS int IMMUTABLE RETURN 1;
SELECT quiesce();
SELECT mlcache.begin_recording('drops outdated plans') AS key \gset
PREPARE folded AS SELECT first.folded();
BEGIN;
SET LOCAL search_path = first;
EXECUTE folded;
SELECT mlcache.begin_recording('prepared') AS key \gset
EXECUTE folded;
SELECT fill, reason FROM mlcache.end_recording(:'key');
COMMIT;
DROP FUNCTION first.unused;
SELECT entries() - :before;
DROP FUNCTION first.folded;
SELECT entries() - :before;

-- other tenants come, change and go
CALL voids($$CALL sign_up('two')$$);
CALL voids('CREATE SCHEMA three');
CALL voids($$CALL sign_up('three')$$);
CALL voids('GRANT USAGE ON SCHEMA two, one, public TO regress_tenant; GRANT SELECT ON tariff, items TO regress_tenant;
	GRANT EXECUTE ON FUNCTION posts TO regress_tenant');
CALL voids('ALTER SCHEMA two OWNER TO regress_tenant; ALTER FUNCTION two.total OWNER TO regress_tenant');
CALL voids($$ALTER TYPE two.state ADD VALUE 'old'; ALTER DOMAIN two.price SET NOT NULL; ALTER TABLE two.item ADD note text$$);
CALL voids('CREATE COLLATION three.plain FROM "C"; CREATE TEXT SEARCH CONFIGURATION three.english (COPY = english)');
CALL voids('ALTER SCHEMA two RENAME TO gone');
CALL voids('DROP SCHEMA gone CASCADE');

-- a role for a new tenant counts only if an existing role inherits from another through it
CALL voids('CREATE ROLE regress_gateway NOINHERIT; CREATE ROLE regress_shop ROLE regress_tenant');
CALL voids('GRANT regress_shop TO regress_gateway');
CALL voids('CREATE ROLE regress_bridge ROLE regress_tenant IN ROLE regress_gateway');
CALL voids('DROP ROLE regress_gateway, regress_shop, regress_bridge');

-- a table with the name of a built-in type hides that only before pg_catalog
CREATE FUNCTION mlctest.late_catalog() RETURNS text SET search_path = public, pg_catalog
	LANGUAGE sql AS $$SELECT to_json('(1,2)'::point)::text$$;
INSERT INTO probe VALUES ('point', $$SELECT unseen('SELECT late_catalog()')$$);
CALL voids('CREATE TABLE public.point (x int, y int)');
-- From PostgreSQL 18 on the function keeps its plan, whose constant has the dropped type.
CALL voids('DROP TABLE public.point; DISCARD PLANS');
DELETE FROM probe WHERE name = 'point';

-- rules, and a row type that is in use
CALL voids($$SELECT mlcache.attach('post', key => 'post:{id}')$$);
CALL voids($$SELECT mlcache.alter_rule('post', ttl => '1 h')$$);
CALL voids('ALTER TABLE post ADD title text');
CALL voids($$SELECT mlcache.detach('post')$$);
CALL voids($$CREATE OR REPLACE FUNCTION public.posts() RETURNS SETOF post LANGUAGE sql STABLE AS 'TABLE post'$$);

-- temporary objects
CALL voids($$CREATE TYPE pg_temp.size AS ENUM ('s'); CREATE DOMAIN pg_temp.odd AS int; CREATE TYPE pg_temp.duo AS (x int);
	CREATE TYPE pg_temp.span AS RANGE (subtype = int); CREATE AGGREGATE pg_temp.avg(int) (sfunc = int4pl, stype = int);
	CREATE OPERATOR pg_temp.+ (leftarg = int, rightarg = int, function = int4mi); CREATE COLLATION pg_temp.plain FROM "C";
	CREATE TEXT SEARCH CONFIGURATION pg_temp.words (COPY = english)$$);
CALL voids($$ALTER TYPE size ADD VALUE 'm'; ALTER DOMAIN odd ADD CHECK (VALUE > 0); ALTER TYPE duo ADD ATTRIBUTE y int;
	CREATE CAST (text AS size) WITH INOUT AS IMPLICIT; ALTER TEXT SEARCH CONFIGURATION pg_temp.words DROP MAPPING FOR url$$);
CALL voids('DISCARD TEMP');
CALL voids('CREATE TEMP TABLE tariff AS SELECT 1');
CALL voids('DISCARD TEMP');

-- after DDL on other objects a hit still locks no table
CREATE TEMP TABLE scratch (id int PRIMARY KEY);
CREATE FUNCTION pg_temp.scratch() RETURNS int RETURN 1;
CREATE TABLE public.staging (id int);
ALTER TABLE staging ADD v int;
ANALYZE staging;
DROP TABLE staging;
SELECT quiesce();
BEGIN;
SELECT mlcache.query('TABLE tariff');
SELECT source ~ '^L', (SELECT count(*) FROM pg_locks WHERE relation = 'tariff'::regclass AND pid = pg_backend_pid()) FROM mlcache.last_read();
-- but the query notices the DDL of its own transaction
CREATE TABLE one.tariff AS SELECT 1 AS hides;
SELECT mlcache.query('TABLE tariff');
ROLLBACK;
SELECT mlcache.query('TABLE tariff');

-- a schema of the path counts once the role may use it
CREATE SCHEMA regress_tenant CREATE VIEW tariff AS SELECT 7 AS id;
GRANT SELECT ON regress_tenant.tariff TO regress_tenant;
GRANT USAGE ON SCHEMA mlctest TO regress_tenant;
\set ask 'SELECT quiesce(); SET ROLE regress_tenant; SELECT outcome($$SELECT unseen(''TABLE tariff'')$$) FROM generate_series(1, 2); RESET ROLE;'
:ask
GRANT USAGE ON SCHEMA regress_tenant TO regress_tenant;
:ask

-- the tenant's own objects
CALL voids($$ALTER TYPE state ADD VALUE 'old'$$);
CALL voids('ALTER FUNCTION total STRICT');
CALL voids('REVOKE EXECUTE ON FUNCTION posts FROM PUBLIC');
CALL voids('REVOKE SELECT ON items FROM regress_tenant');
CALL voids('REVOKE USAGE ON SCHEMA one FROM regress_tenant');

-- what entries do not carry voids them all
CALL voids('ALTER SCHEMA three RENAME TO four');
CALL voids('ALTER TEXT SEARCH CONFIGURATION four.english DROP MAPPING FOR url');
CALL voids('DROP COLLATION four.plain');
CALL voids($$CREATE FUNCTION four.plus(int, int) RETURNS int LANGUAGE internal STRICT AS 'int4pl'$$);
CALL voids('ALTER FUNCTION four.plus IMMUTABLE');
CALL voids('REVOKE USAGE ON SCHEMA public FROM regress_tenant');

DROP SCHEMA one, four, first, second, regress_tenant CASCADE;
DROP TABLE tariff, post CASCADE;
DROP OWNED BY regress_tenant;
DROP ROLE regress_tenant;
\i :end
