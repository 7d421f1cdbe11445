-- Attached queries: what a change removes, and who may read.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set begin :abs_srcdir '/sql/include/documents.psql'
\i :begin
SELECT * FROM mlcache.attach_query('page:{id}', $$
	SELECT f.title, a.name, g.name AS agency, '{id}' AS "{x}" -- {y}
	FROM film f JOIN film_actor USING (film_id) JOIN actor a USING (actor_id)
		JOIN agency g ON g.id = a.agency_id
	WHERE f.film_id = {id} AND a.active ORDER BY a.name; $$);
SELECT relation, capture, columns, filter, missing_index FROM mlcache.document_sources ORDER BY rule;
SELECT key FROM mlcache.rules UNION ALL SELECT key FROM mlcache.stat_rules WHERE id > 0;
SELECT armed();
SELECT mlcache.warm('film', 'film_id < 3');
SELECT redis('GET page:2');
SELECT * FROM mlcache.mget('{page:1,page:4}');
CALL removed($$UPDATE film SET title = 'Uno' WHERE film_id = 1$$);
CALL removed($$UPDATE actor SET name = 'Anna' WHERE actor_id = 1$$);
CALL removed($$UPDATE agency SET name = 'West' WHERE id = 2$$);
CALL removed($$UPDATE film_actor SET film_id = 3 WHERE actor_id = 2$$);
CALL removed($$INSERT INTO film VALUES (4, 'Four'); INSERT INTO film_actor VALUES (4, 3)$$);

-- Columns that are not read and rows outside a filter remove nothing.
CALL removed($$UPDATE film SET views = 1; UPDATE actor SET fee = 1$$);
CALL removed($$UPDATE actor SET active = false WHERE actor_id = 2$$);
CALL removed($$UPDATE actor SET name = 'Rob' WHERE actor_id = 2$$);

-- One statement changes two tables, and each row's partner is gone.
CALL removed($$DELETE FROM agency WHERE id = 1$$);

-- Other consumers cannot follow a way back.
SELECT listen() \gset
UPDATE film SET title = 'Tres' WHERE film_id = 3;
UPDATE actor SET name = 'Cyd' WHERE actor_id = 3;
SELECT * FROM events();

-- An audit of any of the tables compares the documents.
CALL removed('SELECT');
SELECT redis('SET page:3 []');
SET client_min_messages = warning;
SELECT key, class FROM mlcache.audit('agency', repair => true);
RESET client_min_messages;
CALL removed('SELECT');

-- A reader needs every column that the query reads, cached or not.
CREATE ROLE regress_viewer;
GRANT USAGE, CREATE ON SCHEMA films TO regress_viewer;
GRANT USAGE ON FOREIGN SERVER redis TO regress_viewer;
GRANT SELECT ON ALL TABLES IN SCHEMA films TO regress_viewer;
REVOKE SELECT ON actor FROM regress_viewer;
SET ROLE regress_viewer;
SELECT mlcache.get('page:3');
SELECT mlcache.detach_query('page:{id}');
SELECT mlcache.attach_query('mine:{id}', 'SELECT title FROM film WHERE film_id = {id}');
RESET ROLE;
GRANT SELECT (actor_id, name, active, agency_id) ON actor TO regress_viewer;
SET ROLE regress_viewer;
SELECT mlcache.get('page:3');
CREATE TABLE note (id int, body text);
INSERT INTO note VALUES (1, 'mine');
SELECT * FROM mlcache.attach_query('mine:{id}', 'SELECT body FROM note WHERE id = $1', shape => 'value');
SELECT mlcache.get('mine:1');
RESET ROLE;
REVOKE SELECT ON agency FROM regress_viewer;
SET ROLE regress_viewer;
SELECT mlcache.get('page:3');
RESET ROLE;
DROP OWNED BY regress_viewer;
DROP ROLE regress_viewer;

-- Only detach_query takes a document's rules away, and it leaves nothing.
SELECT mlcache.detach('actor');
SELECT mlcache.attach_query('page:{n}', 'SELECT 1 FROM film WHERE film_id = {n}');
SELECT mlcache.attach_query('count', 'SELECT count(*) FROM agency', shape => 'row');
SELECT mlcache.detach_query('page:{id}');
SELECT mlcache.detach_query('page:{id}');
SELECT quiesce();
SELECT redis('EXISTS page:3');
SELECT tgrelid::regclass FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid
WHERE tgname = 'mlcache_capture' AND relnamespace = 'films'::regnamespace;
SELECT viewname FROM pg_views WHERE schemaname = 'films';
SELECT mlcache.get('count'), mlcache.get('counter');
SELECT mlcache.get('page:3');
INSERT INTO agency VALUES (3, 'East');
SELECT quiesce();
SELECT mlcache.get('count');

-- Partitions, no replica identity, and links of awkward types and values.
CREATE TABLE label (code text, rate numeric, day date, note text) PARTITION BY LIST (note);
CREATE TABLE label_a PARTITION OF label FOR VALUES IN ('a');
CREATE TABLE label_rest (note text, day date, rate numeric, code text);
ALTER TABLE label ATTACH PARTITION label_rest DEFAULT;
CREATE TABLE labelled (film_id bigint, code varchar, rate numeric, day date);
INSERT INTO labelled VALUES (1, E'a:{b}%\\"\n', 1.5, '2020-02-01'), (2, '', 2, '2020-02-01'),
	(3, repeat('x', 70000), 3, '2020-02-01');
SELECT relation, reach FROM mlcache.attach_query('page:{id}',
	'SELECT note FROM labelled JOIN label USING (code, rate, day) WHERE film_id = {id}');
SET DateStyle = 'SQL, DMY';
CALL removed($$INSERT INTO label SELECT code, 1.50, day, 'a' FROM labelled WHERE film_id = 1$$);
CALL removed($$UPDATE label SET code = '', rate = 2, note = 'b'$$);
CALL removed($$INSERT INTO label VALUES (NULL, 2, '2020-02-01', 'a')$$);
CALL removed($$INSERT INTO label SELECT code, rate, day, 'a' FROM labelled WHERE film_id = 3$$);
CALL removed($$ALTER TABLE label DETACH PARTITION label_rest$$);
CALL removed($$TRUNCATE label_a$$);
SELECT mlcache.detach_query('page:{id}');
ALTER TABLE label_a REPLICA IDENTITY FULL;
SELECT count(*) FROM mlcache.attach_query('page:{id}',
	'SELECT note FROM labelled JOIN label USING (code) WHERE film_id = {id}', capture => 'wal');
SELECT relation, capture FROM mlcache.document_sources WHERE key = 'page:{id}' ORDER BY rule;
CALL removed($$INSERT INTO label SELECT code, rate, day, 'a' FROM labelled WHERE film_id = 2$$);
CALL removed($$INSERT INTO label SELECT code, rate, day, 'a' FROM labelled WHERE film_id = 3$$);
SELECT mlcache.detach_query('page:{id}');

-- Joins by an expression and by padded text, and a transaction of several batches.
CREATE TABLE slot (id int, data jsonb, hall varchar(9) COLLATE "C", seat char(3));
CREATE TABLE price (hall varchar(9) COLLATE "C", seat char(5), n int);
INSERT INTO slot VALUES (1, '{"film": 2}', 'a', 'b');
SELECT relation, reach FROM mlcache.attach_query('page:{id}', $$
	SELECT title, sum(n) OVER (ORDER BY n ROWS 1 PRECEDING), e.*, CASE n WHEN 6 THEN 'six' END
	FROM slot LEFT JOIN price USING (hall, seat) JOIN film ON film_id = (data->>'film')::int,
		jsonb_each(data) WITH ORDINALITY e
	WHERE id = {id} AND hall IN ('a', 'b') $$);
CALL removed($$INSERT INTO price VALUES ('a', 'b', 5)$$);
CALL removed($$UPDATE film SET title = 'Dos' WHERE film_id = 2$$);
CALL removed($$UPDATE price SET n = 6; INSERT INTO slot SELECT n, NULL, 'a' FROM generate_series(10, 9000) n$$);
SELECT mlcache.get('page:1');
SELECT mlcache.detach_query('page:{id}');

-- A strong document is new when the commit returns.
SELECT mlcache.attach_query('page:{id}', consistency => 'strong',
	query => 'SELECT name FROM film_actor JOIN actor USING (actor_id) WHERE film_id = {id}');
SELECT * FROM mlcache.attach_query('page:{id}', consistency => 'strong',
	query => 'SELECT count(*) FROM film JOIN film_actor USING (film_id) WHERE film_id = {id}');
CALL removed('SELECT');
BEGIN \; INSERT INTO film_actor VALUES (1, 3) \; COMMIT \; SELECT mlcache.get('page:1');

-- A document is switched off and on by its view.
SELECT FROM mlcache.documents, mlcache.disable(view) WHERE key = 'page:{id}';
SELECT mlcache.get('page:1') IS NOT NULL, (mlcache.last_read()).source;
SELECT FROM mlcache.documents, mlcache.enable(view) WHERE key = 'page:{id}';

SET client_min_messages = warning;
DROP SCHEMA films CASCADE;
SELECT count(*) FROM mlcache.rule WHERE id > 0;
ALTER SYSTEM RESET mlcache.document_timeout;
ALTER SYSTEM RESET mlcache.negative_ttl;
SELECT pg_reload_conf();
\i :end
