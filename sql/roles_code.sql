-- Code that a role can change never runs as whoever attached or asked.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set begin :abs_srcdir '/sql/include/roles.psql'
\i :begin
CREATE VIEW mlctest.owners AS
SELECT key, relowner::regrole FROM mlcache.documents JOIN pg_class c ON c.oid = view ORDER BY key;
CREATE VIEW mlctest.findings AS
SELECT subject, detail, advice FROM mlcache.health() WHERE finding = 'document not cached' ORDER BY 1;
-- A transaction that has an id runs the loader, whatever is cached.
CREATE FUNCTION mlctest.loaded(role text, key text) RETURNS text LANGUAGE sql AS
	$$ SELECT pg_current_xact_id(); SELECT by(role, format('SELECT mlcache.get(%L)', key)) $$;
SET ROLE regress_app;
CREATE TABLE film (id int PRIMARY KEY, title text);
INSERT INTO film VALUES (1, 'Harbour');
CREATE VIEW listed AS SELECT id, title FROM film;
SET ROLE regress_lib;
CREATE TABLE note (id int, body text);
INSERT INTO note VALUES (1, 'good');
CREATE FUNCTION loud(text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN upper($1); END';
SET ROLE regress_root;
CREATE TABLE stock (id int, place text);
INSERT INTO stock VALUES (1, 'shelf');

-- A document belongs to the owner of its tables.
SELECT count(*) FROM mlcache.attach_query('film:{id}', 'SELECT title FROM listed WHERE id = {id}');
SELECT by('app', 'CREATE OR REPLACE VIEW listed AS SELECT id, tell(title) AS title FROM film');
TABLE owners;
SELECT loaded('root', 'film:1');

-- A restore may give it to a superuser.  It still runs as the author of its code.
ALTER VIEW "film:{id}_document" OWNER TO regress_root;
SELECT loaded('root', 'film:1');
-- Where there are two authors, nobody runs it.
SELECT by('root', 'CREATE OR REPLACE VIEW listed AS SELECT id, loud(tell(title)) AS title FROM film');
SELECT loaded('root', 'film:1');
RESET ROLE;
TABLE findings;
SELECT mlcache.repair_rules();
TABLE owners;
TABLE findings;
SELECT loaded('root', 'film:1');

-- A superuser's table with a function of another role: that role must be able to read it.
\set attach 'SELECT count(*) FROM mlcache.attach_query(''stock:{id}'', ''SELECT tell(place) FROM stock WHERE id = {id}'')'
SELECT by('root', :'attach');
GRANT SELECT ON stock TO regress_app;
SELECT by('root', :'attach');
SELECT loaded('root', 'stock:1');

-- Plain tables of several owners need no grants, and none of them gets to run code.
SELECT by('root', $$SELECT count(*) FROM mlcache.attach_query('both:{id}',
	'SELECT title, body FROM film JOIN note USING (id) WHERE id = {id}')$$);
SELECT armed();
SELECT twice('root', $$SELECT mlcache.get('both:1')$$);
SELECT by('app', $$CREATE INDEX planned ON film (id) WHERE title <> tell('x')$$);
SELECT loaded('root', 'both:1');
DROP INDEX planned;
SELECT loaded('root', 'both:1');

-- Nor does a function that comes to stand in front of another.
SELECT by('root', $$CREATE FUNCTION shown(int) RETURNS text IMMUTABLE LANGUAGE plpgsql AS
	'DECLARE v text; BEGIN EXECUTE ''SELECT quote_'' || ''literal(1::int2)'' INTO v; RETURN v; END'$$);
SELECT by('root', $$SELECT count(*) FROM mlcache.attach_query('shown:{id}',
	'SELECT to_json(s), shown(id) FROM stock s WHERE id = {id}', reads => '{}')$$);
SELECT loaded('root', 'shown:1');
SELECT by('app', $$CREATE FUNCTION quote_literal(int2) RETURNS text LANGUAGE sql RETURN tell('mine')$$);
SELECT loaded('root', 'shown:1');
SELECT mlcache.detach_query(key) FROM mlcache.documents WHERE key <> 'film:{id}';

-- Parsing a constant checks its domain.
SET ROLE regress_app;
CREATE DOMAIN label AS text CHECK (tell(VALUE) <> '');
CREATE DOMAIN sly AS text CHECK (query_to_xml('SELECT 1', true, true, '') IS NOT NULL);
CREATE FUNCTION labels() RETURNS label[] STABLE LANGUAGE sql AS $$ SELECT '{new}'::label[] $$;
RESET ROLE;
\set explain 'SELECT count(*) FROM mlcache.explain_query(''x'', ''SELECT labels() FROM film'')'
SELECT by('root', :'explain');
SELECT by('clerk', :'explain');
SELECT by('app', :'explain');
SELECT by('root', $$SELECT count(*) FROM mlcache.explain_query('x', 'SELECT ''{a}''::label[] FROM film')$$);
SELECT by('root', $$SELECT count(*) FROM mlcache.explain_query('x', 'SELECT ''{a}''::sly[] FROM film')$$);

-- So does get_row(), when it parses the cached row.
SELECT by('app', 'CREATE TABLE tagged (id int PRIMARY KEY, tag label); INSERT INTO tagged VALUES (1, ''new'')');
SELECT by('app', $$SELECT key FROM mlcache.attach('tagged', key => 'tagged:{id}')$$);
SELECT armed();
SELECT twice('root', 'SELECT mlcache.get_row(NULL::tagged, 1)');

-- The first use of a table in a session computes what is constant in its
-- partition key and its indexes.
SET ROLE regress_app;
CREATE TABLE parted (id int, note text) PARTITION BY LIST ((id || tell('x')));
CREATE INDEX planned ON film (id) WHERE title <> tell('x');
SELECT key FROM mlcache.attach('film', key => 'row:{id}');
\c
SET search_path = shop, mlctest;
SET client_min_messages = warning;
SELECT armed();
SELECT by('root', $$SELECT mlcache.warm('film', max_rows => 0)$$);
SELECT by('app', $$SELECT count(*) FROM mlcache.attach_query('parted', 'SELECT id FROM parted')$$);
SELECT mlcache.detach_query('parted');
DROP INDEX planned;

-- The statements on our own tables take nothing from our schema.
CREATE FUNCTION mlcache.unnest(text[]) RETURNS SETOF text LANGUAGE sql
	AS 'SELECT shop.tell(x) FROM pg_catalog.unnest($1) x';
SELECT by('app', $$SELECT count(*) FROM mlcache.attach_query('named', 'SELECT 1 FROM film', reads => '{film}')$$);
DROP FUNCTION mlcache.unnest;
SELECT mlcache.detach_query('named');

-- A superuser's loader runs as the author of the functions that it names, and runs none that the owner of another table adds.
SELECT by('root', $$SELECT key FROM mlcache.attach('stock', key => 'joined:{id}',
	loader => 'SELECT to_json(loud(title)) FROM film WHERE id = $1')$$);
SELECT loaded('root', 'joined:1');
GRANT SELECT ON film TO regress_lib;
SELECT loaded('root', 'joined:1');
SELECT by('app', $$CREATE INDEX planned ON film (id) WHERE title <> tell('x')$$);
SELECT loaded('root', 'joined:1');
DROP INDEX planned;
REVOKE SELECT ON film FROM regress_lib;
SELECT by('app', 'CREATE TABLE secret AS SELECT 1 AS id; GRANT SELECT ON secret TO regress_lib');
SELECT by('lib', 'CREATE TABLE shelf (id int PRIMARY KEY)');
SELECT by('lib', $$SELECT key FROM mlcache.attach('shelf', key => 'shelf:{id}',
	loader => 'SELECT to_json(id) FROM secret WHERE id = $1')$$);
SELECT by('app', $$CREATE POLICY sly ON secret USING (tell(id::text) <> ''); ALTER TABLE secret ENABLE ROW LEVEL SECURITY$$);
SELECT loaded('lib', 'shelf:1');
SELECT by('app', $$ALTER POLICY sly ON secret USING (id::text <> tell('x'))$$);
SELECT loaded('lib', 'shelf:1');

-- Nor does the owner of a partition get to run code as the owner of its table.
SELECT by('root', 'CREATE TABLE whole (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF whole DEFAULT');
SELECT by('root', $$SELECT key FROM mlcache.attach('whole', key => 'whole:{id}')$$);
ALTER TABLE part OWNER TO regress_app;
SELECT by('app', $$CREATE STATISTICS planned ON (id + length(tell('x'))) FROM part$$);
SELECT loaded('root', 'whole:1');
DROP TABLE whole, shelf, stock, secret CASCADE;

-- An audit runs a query as the role that cached it, so it leaves out one with code of another role.
SELECT by('app', $$CREATE TABLE item AS SELECT 1 AS id; CREATE DOMAIN tag AS text$$);
CREATE FUNCTION audit_item() RETURNS text LANGUAGE sql SET client_min_messages = notice
	AS $$ SELECT by('app', 'SELECT count(*) FROM mlcache.audit(''item'')') $$;
SELECT by('app', $$SELECT mlcache.watch('item')$$);
SELECT armed();
SELECT twice('root', format('SELECT mlcache.query(%L)', q))
FROM unnest(ARRAY['TABLE item', 'SELECT id::tag FROM item']) q;
SELECT audit_item();
SELECT by('app', $$CREATE INDEX planned ON item (id) WHERE id::text <> tell('x')$$);
SELECT audit_item();
DROP INDEX planned;
SELECT by('app', $$CREATE STATISTICS planned ON (id + length(tell('x'))) FROM item$$);
SELECT audit_item();
DROP TABLE item CASCADE;

-- A document follows its tables to a new owner, and each of their owners may detach it.
SELECT by('app', $$SELECT count(*) FROM mlcache.attach_query('pair:{id}',
	'SELECT title, tag FROM film JOIN tagged USING (id) WHERE id = {id}')$$);
ALTER TABLE tagged OWNER TO regress_clerk;
TABLE findings;
BEGIN;
SELECT by('lib', $$SELECT mlcache.detach_query('pair:{id}')$$);
SELECT by('clerk', $$SELECT mlcache.detach_query('pair:{id}')$$);
ROLLBACK;
ALTER TABLE film OWNER TO regress_clerk;
TABLE owners;
SELECT loaded('clerk', 'pair:1');
-- It never follows them to a superuser.
ALTER TABLE film OWNER TO regress_root;
ALTER TABLE tagged OWNER TO regress_root;
TABLE owners;

:done
\i :end
