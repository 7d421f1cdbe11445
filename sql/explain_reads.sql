-- explain_reads: the tags that each kind of plan gives.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
CREATE TABLE author (id int PRIMARY KEY, name text, country text, bio jsonb);
CREATE TABLE book (id int8 PRIMARY KEY, author_id int2, title text, year int, price numeric, sold bool,
	twice numeric GENERATED ALWAYS AS (price * 2) STORED);
CREATE INDEX book_author ON book (author_id, year);
CREATE TABLE sale (day int, book_id int, amount int) PARTITION BY RANGE (day);
CREATE TABLE sale_1 PARTITION OF sale FOR VALUES FROM (0) TO (10);
CREATE TABLE sale_2 (amount int, book_id int, day int);
ALTER TABLE sale ATTACH PARTITION sale_2 FOR VALUES FROM (10) TO (20);
CREATE TABLE empty (id int, n int);
INSERT INTO author SELECT i, 'a' || i, 'c' || i % 2 FROM generate_series(1, 20) i;
INSERT INTO book SELECT i, (i + 1) / 2, 'b' || i, 2000 + i % 3, 1.5, i > 1 FROM generate_series(1, 40) i;
INSERT INTO sale SELECT i % 20, i, 1 FROM generate_series(1, 40) i;
ANALYZE author, book, sale, empty;
SELECT count(mlcache.watch(t::regclass)) FROM unnest('{author, book, sale, empty}'::text[]) t;
SELECT armed();
\pset format unaligned
\pset tuples_only on

-- One line for the values of each column.  "method" is the only join or scan that is allowed.
CREATE FUNCTION reads(query text, params text[] DEFAULT NULL, method text DEFAULT NULL) RETURNS SETOF text
LANGUAGE plpgsql AS $$
BEGIN
	PERFORM set_config('enable_' || m, (m = method)::text, true)
	FROM unnest('{"{nestloop, hashjoin, mergejoin}", "{seqscan, indexscan, bitmapscan}"}'::text[]) kind,
		unnest(kind::text[]) m
	WHERE method = ANY (kind::text[]);
	SET LOCAL plan_cache_mode = force_generic_plan;
	DISCARD PLANS;
	RETURN QUERY
	SELECT concat_ws(' ', concat_ws('.', relation, column_name), '= ' || string_agg(value, ',' ORDER BY n), columns, reason)
	FROM mlcache.explain_reads(query, params) WITH ORDINALITY e (relation, column_name, value, columns, reason, n)
	GROUP BY relation, column_name, columns, reason ORDER BY min(n);
END $$;

SELECT * FROM mlcache.explain_reads('SELECT name FROM author WHERE id = $1', '{7}');
SELECT * FROM mlcache.explain_reads(NULL);
SELECT * FROM mlcache.explain_reads('SELECT $1');
SELECT * FROM mlcache.explain_reads('SELECT 1');

-- each kind of scan; an ordered index adds its keys
SELECT m, reads('SELECT title FROM book WHERE author_id = $1', '{3}', m) FROM unnest('{seqscan, indexscan, bitmapscan}'::text[]) m;
SELECT reads('SELECT year FROM book WHERE author_id = ANY ($1)', '{"{3,NULL,99}"}', 'indexscan');
SELECT m, reads('SELECT FROM book WHERE id = 1 OR author_id IN ($1, 5)', '{4}', m) FROM unnest('{seqscan, bitmapscan}'::text[]) m;
SELECT reads('SELECT FROM book WHERE id = 1 OR year > 2001');
SELECT reads('SELECT FROM book WHERE id <> ALL (''{1,2}'')');
SELECT reads('SELECT title FROM book WHERE ctid = ''(0,1)''');
SELECT reads('SELECT FROM book WHERE id = $1', '{NULL}');
SELECT reads('SELECT FROM book WHERE NOT sold');

-- the most selective equality
SELECT reads('SELECT FROM book WHERE sold AND year = 2001 AND title = ''b1''');
SELECT reads('SELECT FROM book WHERE author_id = 1 AND title IN (''a'', ''b'', ''c'')', NULL, 'seqscan');

-- columns
SELECT reads('SELECT b FROM book b WHERE id = 1');
SELECT reads('SELECT xmin, twice FROM book WHERE id = 1');
SELECT reads('SELECT xmax FROM book WHERE id = 1');
SELECT reads('SELECT year, count(*) FROM book GROUP BY 1');
CREATE VIEW shelf AS SELECT b.*, a.name FROM book b JOIN author a ON a.id = b.author_id;
SELECT reads('SELECT title FROM shelf WHERE id = 3');
CREATE INDEX book_unsold ON book (lower(title)) WHERE price > 1;
SELECT m, reads('SELECT id FROM book WHERE price > 1 AND lower(title) = ''b1''', NULL, m) FROM unnest('{indexscan, bitmapscan}'::text[]) m;
DROP INDEX book_unsold;

-- VACUUM FULL moves rows, which concerns only those who have read ctid
INSERT INTO empty VALUES (1, 1), (2, 2);
DELETE FROM empty WHERE id = 1;
SELECT quiesce();
SELECT mlcache.query('SELECT ctid FROM empty'), mlcache.query('SELECT id FROM empty');
VACUUM FULL empty;
UPDATE author SET name = name WHERE id = 20;	-- a commit to wait for
SELECT quiesce();
SELECT mlcache.query('SELECT ctid FROM empty') IS NOT NULL, (mlcache.last_read()).source;
SELECT mlcache.query('SELECT id FROM empty'), (mlcache.last_read()).source <> 'load';
TRUNCATE empty;
ANALYZE empty;

-- equalities that writers do not name
SELECT reads('SELECT FROM author WHERE bio = ''{}''');
SELECT reads('SELECT FROM author WHERE name::bpchar = ''a1 ''');

-- A value is computed only if the plan has computed it.
CREATE FUNCTION loud(i int) RETURNS int STABLE LANGUAGE plpgsql AS $$ BEGIN RAISE NOTICE 'called'; RETURN i; END $$;
SELECT reads('SELECT FROM empty WHERE id = 1 / $1', '{0}');
SELECT reads('SELECT FROM empty WHERE id = loud($1) AND n = 5', '{1}');
SELECT reads('SELECT FROM empty WHERE id = (SELECT loud($1))', '{1}');
SELECT reads('SELECT FROM author WHERE id = loud($1)', '{99}', 'indexscan');
SELECT reads('SELECT FROM author WHERE name = lower($1)', '{A1}');

-- rescans, also after an early stop; a node that never ran names nothing
SELECT reads('SELECT (SELECT name FROM author WHERE name = ''a'' || i LIMIT 1) FROM generate_series(1, 3) i');
SELECT reads('SELECT FROM book WHERE author_id = (SELECT id FROM author WHERE name = ''a2'')', NULL, 'seqscan');
SELECT reads('SELECT CASE WHEN $1 THEN (SELECT count(*) FROM book) END', '{false}');
SELECT reads('WITH RECURSIVE r (i) AS (SELECT 8 UNION SELECT author_id FROM book JOIN r ON id = i) TABLE r');

-- joins
SELECT m, reads('SELECT name FROM book b JOIN author a ON a.id = b.author_id WHERE title IN (''b3'', ''b9'')', NULL, m)
FROM unnest('{nestloop, hashjoin, mergejoin}'::text[]) m;
SELECT reads('SELECT FROM author a LEFT JOIN book b ON a.id = b.author_id AND title = ''b3''', NULL, 'hashjoin');
SELECT reads('SELECT FROM author a WHERE name = ''a1'' AND NOT EXISTS (SELECT FROM sale WHERE book_id = a.id)', NULL, 'hashjoin');
SELECT reads('SELECT FROM author a FULL JOIN empty e USING (id) WHERE coalesce(name, '''') <> ''a''');
SELECT reads('SELECT n FROM book LEFT JOIN (SELECT book_id, sum(amount) n FROM sale GROUP BY 1) s ON book_id = id WHERE author_id = 2', NULL, 'hashjoin');
SELECT reads('SELECT FROM book JOIN (SELECT * FROM sale ORDER BY day LIMIT 3) s ON book_id = id WHERE title = ''b1''', NULL, 'hashjoin');
SELECT reads('SELECT FROM book b LEFT JOIN empty e ON n = b.id WHERE author_id = 2', NULL, 'hashjoin');
SELECT reads('SELECT FROM book b JOIN empty e ON n = b.id WHERE author_id = 2', NULL, 'mergejoin');
-- the rest of the other side is not read if that could fail
SELECT reads('SELECT FROM book b JOIN empty e ON n = b.id WHERE author_id = 2 AND 1 / (b.id - 4) < 9', NULL, 'hashjoin');
-- a join replaces a weak equality
SELECT reads('SELECT FROM book b JOIN author a ON a.id = b.author_id WHERE title = ''b3'' AND country = ''c0''', NULL, 'hashjoin');

-- partitions name their root, also those that are pruned at run time
SELECT reads('SELECT amount FROM sale WHERE book_id = 1');
SELECT reads('SELECT (SELECT sum(amount) FROM sale WHERE day = i) FROM unnest(''{1,11,99}''::int[]) i');

-- returned rows are named where they are few of those that the scan depends on
SELECT reads('SELECT id, title FROM book ORDER BY year, id LIMIT 2');
SELECT reads('SELECT id, title FROM book WHERE id > 38');
SELECT reads('SELECT id, title FROM book WHERE id > 2');
SELECT reads('SELECT id, title FROM book LIMIT 2');
SELECT reads('SELECT id, title FROM book WHERE author_id = 1 ORDER BY id LIMIT 5');

-- a value after FROM is no table
CREATE FUNCTION parts(book text, sale date) RETURNS bool IMMUTABLE LANGUAGE sql
AS 'SELECT trim(FROM book) || extract(year FROM sale)::text IS NOT DISTINCT FROM book';
SELECT reads('SELECT parts(title, ''2001-01-01'') FROM book WHERE id = 1');
CREATE OR REPLACE FUNCTION parts(book text, sale date) RETURNS bool IMMUTABLE LANGUAGE sql
AS 'SELECT trim(FROM $1) = (SELECT max(title) AS distinct FROM book)';
SELECT reads('SELECT parts(''a'', ''2001-01-01'')');
DROP FUNCTION parts;

-- too many values
SELECT count(*), max(reason) FROM mlcache.explain_reads('SELECT FROM book WHERE id = ANY (ARRAY(SELECT generate_series(1, 5000)))');

-- no workers
CREATE FUNCTION in_parallel() RETURNS SETOF int8 STABLE LANGUAGE plpgsql
AS 'BEGIN RETURN QUERY SELECT count(*) FROM book WHERE year = 2001; END';
BEGIN;
SET LOCAL parallel_setup_cost = 0;
SET LOCAL parallel_tuple_cost = 0;
SET LOCAL min_parallel_table_scan_size = 0;
SET LOCAL parallel_leader_participation = off;
SELECT reads('SELECT in_parallel()', NULL, 'seqscan');
COMMIT;

-- functions and cursors
CREATE FUNCTION titles(a int) RETURNS SETOF text STABLE STRICT LANGUAGE sql AS 'SELECT title FROM book WHERE year = a';
CREATE FUNCTION names() RETURNS text STABLE LANGUAGE plpgsql AS $$
DECLARE
	b record;
	result text;
BEGIN
	FOR b IN SELECT author_id FROM book WHERE title IN ('b1', 'b5') LOOP
		SELECT name INTO result FROM author WHERE id = b.author_id;
	END LOOP;
	RETURN result;
END $$;
CREATE FUNCTION next_of(c refcursor) RETURNS int STABLE LANGUAGE plpgsql AS $$ DECLARE i int; BEGIN FETCH c INTO i; RETURN i; END $$;
CREATE FUNCTION catches() RETURNS int STABLE LANGUAGE plpgsql AS $$
BEGIN
	RETURN (SELECT 1 / (id - 1) FROM author WHERE id = 1);
EXCEPTION WHEN division_by_zero THEN
	RETURN 0;
END $$;
SELECT reads('SELECT titles(2001) LIMIT 1', NULL, 'seqscan');
SELECT reads('SELECT names()');
SELECT reads('SELECT catches()');
BEGIN;
DECLARE early CURSOR FOR SELECT id FROM author;
SELECT reads('SELECT next_of(''early'')');
COMMIT;

-- Values are hidden once the query reads what the role may not.
CREATE ROLE mlctest_reader IN ROLE mlcache_reader;
GRANT USAGE ON SCHEMA mlctest TO mlctest_reader;
GRANT SELECT ON author, shelf TO mlctest_reader;
CREATE FUNCTION by_owner() RETURNS text STABLE SECURITY DEFINER LANGUAGE sql AS 'SELECT name FROM author WHERE id = 5';
SET ROLE mlctest_reader;
SELECT reads('SELECT (SELECT name FROM author WHERE id = a.id + 1) FROM author a WHERE name = ''a1''');
SELECT reads('SELECT by_owner() FROM author WHERE id = 1');
SELECT reads('SELECT name FROM shelf WHERE title IN ($1, ''b9'')', '{b3}');
SELECT reads('SELECT FROM book');
RESET ROLE;
GRANT SELECT (id, title) ON book TO mlctest_reader;
SET ROLE mlctest_reader;
SELECT reads('SELECT name FROM shelf WHERE title = ''b3''');
RESET ROLE;
GRANT SELECT ON book TO mlctest_reader;
ALTER TABLE book ENABLE ROW LEVEL SECURITY;
CREATE POLICY recent ON book USING (year > 2000);
SET ROLE mlctest_reader;
SELECT reads('SELECT name FROM book b JOIN author a ON a.id = b.author_id WHERE b.id = 1');
RESET ROLE;

-- With a ttl a query may read the clock.
SELECT reason FROM mlcache.explain_reads('SELECT now()');
SELECT count(*) FROM mlcache.explain_reads('SELECT now()', ttl => '1 min');

DROP VIEW shelf;
DROP TABLE author, book, sale, empty;
DROP FUNCTION reads, loud, in_parallel, titles, names, next_of, catches, by_owner;
DROP OWNED BY mlctest_reader;
DROP ROLE mlctest_reader;
\i :end
