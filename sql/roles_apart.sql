-- One role's documents and analyses do not stop the other roles.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set begin :abs_srcdir '/sql/include/roles.psql'
\i :begin
CREATE SCHEMA store;
GRANT ALL ON SCHEMA store TO regress_app;
SET ROLE regress_lib;
CREATE FUNCTION loud(text) RETURNS text IMMUTABLE RETURN upper($1);
SET ROLE regress_app;
CREATE TABLE store.film (id int PRIMARY KEY, title text);
INSERT INTO store.film VALUES (1, 'Harbour');
CREATE FUNCTION title_of(i int) RETURNS text STABLE LANGUAGE sql AS 'SELECT loud(title) FROM store.film WHERE id = i';
SELECT count(*) FROM mlcache.attach_query('title:{id}', 'SELECT title_of({id}::int)', shape => 'value');
RESET ROLE;
CREATE VIEW mlctest.findings AS SELECT subject, advice FROM mlcache.health() WHERE finding = 'document not cached';
\set read 'SELECT armed(); SELECT twice(''app'', ''SELECT mlcache.get(''''title:1'''')'');'
:read

-- A new function takes no lock that the document's owner could hold, unless it is an overload.
BEGIN;
CREATE OR REPLACE FUNCTION unrelated() RETURNS int RETURN 1;
SELECT count(*) FROM pg_locks WHERE pid = pg_backend_pid() AND relation IN ('store.film'::regclass, '"title:{id}_document"'::regclass);
CREATE FUNCTION loud(int) RETURNS int RETURN 1;
SELECT count(*) > 0 FROM pg_locks WHERE pid = pg_backend_pid() AND relation = '"title:{id}_document"'::regclass;
ROLLBACK;

-- The owner of the document loses a right, and gets it back.
REVOKE ALL ON SCHEMA store FROM regress_app;
TABLE findings;
SELECT by('app', 'CREATE FUNCTION one() RETURNS int RETURN 1');
SELECT by('app', 'CREATE OR REPLACE FUNCTION one() RETURNS int RETURN 11');
SELECT by('lib', 'CREATE FUNCTION two() RETURNS int RETURN 2');
SELECT by('root', 'ALTER TABLE store.film ADD year int; CREATE TYPE mood AS ENUM (); ALTER TYPE mood RENAME TO moods');
GRANT USAGE ON SCHEMA store TO regress_app;
TABLE findings;
:read

-- Without the right, a schema in the path of a function seems to be empty.
GRANT CREATE ON SCHEMA store TO regress_app;
SET search_path = store, shop, mlctest;
SELECT by('app', $$CREATE FUNCTION films() RETURNS bigint STABLE LANGUAGE sql AS 'SELECT count(*) FROM film'$$);
SELECT by('app', $$SELECT count(*) FROM mlcache.attach_query('films', 'SELECT films()')$$);
SET search_path = shop, mlctest;
BEGIN;
CREATE FUNCTION store.spare() RETURNS int RETURN 1;
REVOKE ALL ON SCHEMA store FROM regress_app;
DROP FUNCTION one, store.spare;
ROLLBACK;
SELECT mlcache.detach_query('films');

-- The author of a function may change it, whoever has attached a query that calls it.
SELECT by('lib', $$CREATE OR REPLACE FUNCTION loud(text) RETURNS text LANGUAGE plpgsql AS 'BEGIN EXECUTE ''SELECT''; RETURN $1 || ''!''; END'$$);
TABLE findings;
:read
SELECT substring(advice FROM 'SELECT.*?;') AS repair, substring(advice FROM ' or (.*)') AS detach FROM findings \gset
BEGIN;
:detach
TABLE findings;
ROLLBACK;
SELECT by('root', 'ALTER TABLE store.film DROP year');
SELECT by('lib', $$CREATE OR REPLACE FUNCTION loud(text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1 || ''!''; END'$$);
TABLE findings;
:repair
TABLE findings;
:read
-- Who could detach the document is stopped from breaking it.
SELECT by('app', 'CREATE OR REPLACE FUNCTION title_of(i int) RETURNS text RETURN now()::text');

-- No table of another role gets a trigger by way of somebody else's DDL.
CREATE TABLE secret (id int, title text);
GRANT SELECT ON secret TO PUBLIC;
SELECT by('lib', 'CREATE OR REPLACE FUNCTION loud(text) RETURNS text STABLE RETURN (SELECT min(title) FROM secret)');
SELECT by('root', 'CREATE FUNCTION three() RETURNS int RETURN 3');
SELECT relation FROM mlcache.document_sources;
SELECT mlcache.detach_query('title:{id}');

-- Queries that double at each of 40 levels.
CREATE TABLE item (id int PRIMARY KEY, n int);
CREATE FUNCTION argument0(i int) RETURNS int STABLE RETURN (SELECT n FROM item WHERE id = i);
CREATE FUNCTION call0() RETURNS int STABLE RETURN 1;
CREATE FUNCTION default0() RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN 1; END';
CREATE VIEW view0 AS SELECT id FROM item;
\set ECHO none
SELECT format('CREATE FUNCTION argument%s(i int) RETURNS int STABLE RETURN argument%s(i + i)', n, n - 1),
	format('CREATE FUNCTION call%s() RETURNS int STABLE RETURN call%s() + call%2$s()', n, n - 1),
	format('CREATE FUNCTION default%s(i int DEFAULT default%s() + default%2$s()) RETURNS int IMMUTABLE'
		   ' LANGUAGE plpgsql AS ''BEGIN RETURN i; END''', n, n - 1),
	format('CREATE VIEW view%s AS SELECT id + id AS id FROM view%s', n, n - 1)
FROM generate_series(1, 40) n \gexec
\set ECHO all
SELECT query, by('clerk', format('SELECT string_agg(reach, '' '' ORDER BY reach) FROM mlcache.explain_query(''x:{id}'', %L)', query))
FROM (VALUES ('SELECT argument40(n) FROM item WHERE id = {id}'), ('SELECT call40() FROM item WHERE id = {id}'),
	('SELECT default40() FROM item WHERE id = {id}'), ('SELECT FROM view40 WHERE id = {id}'),
	('SELECT FROM view3 WHERE id = {id}')) q (query);
-- A long query is no such query.
SELECT reach, count(*) FROM mlcache.explain_query('x:{id}', 'SELECT FROM item WHERE id = {id} AND n IN (' ||
	(SELECT string_agg(n::text, ', ') FROM generate_series(1, 20000) n) || ')') GROUP BY 1;
SELECT reach, count(*) FROM mlcache.explain_query('x:{id}', 'SELECT FROM item t0' ||
	(SELECT string_agg(format(' JOIN item t%s ON t%1$s.id = t%s.id', n, n - 1), '') FROM generate_series(1, 300) n) ||
	' WHERE t0.id = {id}') GROUP BY 1;
-- Of many conditions a way back keeps only some, since it compares each with all it has.
SELECT reach, regexp_count(detail, ' AND ') FROM mlcache.explain_query('x:{id}', 'SELECT FROM item a, item b WHERE ' ||
	(SELECT string_agg(format('a.n <> %s AND a.id + %1$s = b.n', n), ' AND ') FROM generate_series(1, 2000) n) ||
	' AND b.id = {id}') ORDER BY 1;
BEGIN;
SET LOCAL statement_timeout = 10;
SELECT FROM mlcache.explain_query('x:{id}', 'SELECT default40() FROM item WHERE id = {id}');
ROLLBACK;

DROP SCHEMA store CASCADE;
:done
\i :end
