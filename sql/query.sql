-- query: the result of any query, cached until what it has read changes.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\pset format unaligned
\pset tuples_only on
CREATE TABLE product (id int PRIMARY KEY, name text, price int);
INSERT INTO product SELECT i, 'p' || i, i * 10 FROM generate_series(1, 5) i;
CREATE TABLE stock (id int PRIMARY KEY, n int);
INSERT INTO stock VALUES (1, 5);
CREATE FUNCTION came() RETURNS text LANGUAGE sql AS $$ SELECT source FROM mlcache.last_read() $$;
CREATE FUNCTION why(text) RETURNS text LANGUAGE sql AS $$ SELECT last_reason FROM mlcache.stat_queries WHERE query LIKE $1 $$;
CREATE ROLE mlctest_a;
CREATE ROLE mlctest_b;
GRANT SELECT ON product TO mlctest_a, mlctest_b;
\set one 'SELECT name FROM product WHERE id = $1'
\set both 'SELECT name, n FROM product JOIN stock USING (id)'

-- without a relay it only runs
SELECT mlcache.query(:'one', '{1}'), came(), why(:'one');
SELECT mlcache.watch('product');
SELECT armed();
SELECT mlcache.query(:'both'), came(), why(:'both');
SELECT mlcache.watch('stock');
SELECT quiesce();
SELECT mlcache.reset_stats();
SELECT count(*) FROM mlcache.stat_queries;

-- a miss, a hit in L1, and one in Redis, which takes plain commands
SELECT mlcache.query(:'one', '{1}'), came();
SELECT mlcache.query(:'one', '{1}'), came();
CREATE TABLE note (id int PRIMARY KEY, body text);
INSERT INTO note VALUES (1, 'a');
SELECT key FROM mlcache.attach('note', key => 'note:{id}', capture => 'wal');
SELECT armed();
SELECT redis('CONFIG RESETSTAT');
SELECT quiesce();
SELECT mlcache.query(:'one', '{1}'), came();
SELECT split_part(line, ',', 1) FROM redis('INFO commandstats') line WHERE line LIKE 'cmdstat_mget:%';
SELECT quiesce();

-- other parameters, ttl or settings: another entry
SELECT mlcache.query(:'one', '{2}'), came();
SELECT mlcache.query(:'one', '{NULL}'), came();
SELECT mlcache.query(:'one', '{1}', '1 hour'), came();
SELECT mlcache.query($$SELECT timestamptz '2026-01-01 00:00+00' AS t, interval '1 day' AS i$$) IS NOT NULL, came();
SET TimeZone = 'Asia/Tokyo';
SELECT mlcache.query($$SELECT timestamptz '2026-01-01 00:00+00' AS t, interval '1 day' AS i$$)->0->>'t', came();
SET IntervalStyle = iso_8601;
SELECT mlcache.query($$SELECT timestamptz '2026-01-01 00:00+00' AS t, interval '1 day' AS i$$)->0->>'i', came();
RESET TimeZone;
RESET IntervalStyle;

-- a custom setting counts only for a query that reads it
\set tenant 'SELECT id FROM product WHERE name = current_setting(''app.tenant'')'
SET app.tenant = 'p1';
SELECT mlcache.query(:'one', '{1}'), came();
SELECT mlcache.query(:'tenant'), came();
SET app.tenant = 'p2';
SELECT mlcache.query(:'tenant'), came();
SET app.tenant = 'p1';
SELECT mlcache.query(:'tenant'), came();

-- changes, and the tables that they are counted for
SELECT mlcache.query(:'both'), came();
UPDATE stock SET n = 6;
SELECT quiesce();
SELECT mlcache.query(:'both'), came();
UPDATE stock SET n = 7;
SELECT quiesce();
SELECT mlcache.query(:'both'), came();
UPDATE product SET name = 'new' WHERE id = 1;
SELECT quiesce();
SELECT mlcache.query(:'both'), came();
SELECT mlcache.query(:'both'), came();
SELECT kind, hits_l1, hits_l2, misses, fills, not_cached, removed, removed_by, evicted FROM mlcache.stat_queries WHERE query = :'both';
SELECT hits_l1, hits_l2 FROM mlcache.stat_queries WHERE query = :'one';
SELECT 0 < used_here AND used_here <= used AND used < budget, entries > 0, overtaken, no_room, evicted,
	registered = (SELECT sum(fills) FROM mlcache.stat_queries) FROM mlcache.stat_read_sets;

-- what may not be cached is returned all the same
BEGIN;
UPDATE stock SET n = 8;
SELECT mlcache.query(:'both'), came(), why(:'both');
ROLLBACK;
BEGIN ISOLATION LEVEL REPEATABLE READ;
SELECT mlcache.query(:'both'), came(), why(:'both');
COMMIT;
SELECT mlcache.query('TABLE stock FOR UPDATE'), came(), why('TABLE stock FOR UPDATE');
SELECT mlcache.query('SELECT $1::date = current_date AS x', '{today}', '1 hour'), came();
SELECT mlcache.query('SELECT $1::date', '{today}') IS NOT NULL, came(), why('SELECT $1::date');
SELECT misses, not_cached FROM mlcache.stat_queries WHERE query = :'both';

-- the parser's constant for 'now' is not kept from an earlier call
SELECT mlcache.query($$SELECT 'now'::timestamptz = now() AS x$$);
SELECT mlcache.query($$SELECT 'now'::timestamptz = now() AS x$$);

-- each role has its entries, needs its rights at every call, and sees its own texts
SET ROLE mlctest_a;
SELECT mlcache.query(:'one', '{3}'), came();
SELECT mlcache.query(:'one', '{3}'), came();
SET ROLE mlctest_b;
SELECT mlcache.query(:'one', '{3}'), came();
SELECT role, query, fills FROM mlcache.stat_queries WHERE role::text LIKE 'mlctest%' ORDER BY role::text;
SELECT count(*) > 2, count(last_reason), count(removed_by) FROM mlcache.stat_queries;
RESET ROLE;
GRANT pg_read_all_stats TO mlctest_b;
REVOKE SELECT ON product FROM mlctest_b;
SET ROLE mlctest_b;
SELECT mlcache.query(:'one', '{3}');
SELECT query FROM mlcache.stat_queries WHERE role = 'mlctest_a'::regrole;
RESET ROLE;

-- a server whose owner may not read the table does not get it
GRANT SELECT ON note TO mlctest_b;
ALTER SERVER redis OWNER TO mlctest_b;
SELECT mlcache.query('SELECT max(price) FROM product'), came(), why('SELECT max(price) FROM product');
ALTER SERVER redis OWNER TO CURRENT_USER;
SELECT armed();

-- reads inside a load go to their tables, although they are cached
SELECT mlcache.watch('note');
SELECT quiesce();
\set inner 'SELECT mlcache.get(''note:1'')::json->>''body'' AS get, (mlcache.get_row(NULL::note, 1)).body AS get_row, '
\set inner :inner '(SELECT value::json->>''body'' FROM mlcache.mget(''{note:1}'')) AS mget'
\set nested 'SELECT mlcache.query(''SELECT body FROM note'') AS query'
\set fetched 'SELECT mlcache.fetch(''k'', ''SELECT body FROM note'') AS fetch'
:inner;
:nested;
:fetched;
SELECT mlcache.query(:'inner'), came(), why('SELECT mlcache.get(?)::json%');
SELECT mlcache.query(:'nested'), came(), why('SELECT mlcache.query(?) AS query');
SELECT mlcache.query(:'fetched'), came(), why('SELECT mlcache.fetch(?, ?) AS fetch');
UPDATE note SET body = 'b';
SELECT quiesce();
SELECT mlcache.query(:'inner'), came();
SELECT mlcache.query(:'nested'), came();
SELECT mlcache.query(:'fetched'), came();
SELECT mlcache.query($$SELECT mlcache.get('free')$$), came(), why('SELECT mlcache.get(?)');

SELECT mlcache.query(:'both'), came();
SELECT mlcache.disable();
SELECT mlcache.query(:'both'), came(), why(:'both');
SELECT mlcache.enable();
-- The relay may not know yet that this has closed the server.
DO $$ BEGIN
	LOOP
		PERFORM mlcache.query('SELECT FROM stock');
		EXIT WHEN (mlcache.last_read()).source <> 'row';
		PERFORM pg_sleep(0.01);
	END LOOP;
END $$;
SELECT armed();

-- an error gives the lease back
SELECT count(*) AS guards FROM redis($$--scan --pattern 'mlc:{#r:*'$$) \gset
SELECT quiesce();
SELECT mlcache.query('SELECT 1 / (n - 7) FROM stock');
SELECT mlcache.query('SELECT n FROM stock'), came(), why('SELECT n FROM stock');
SELECT count(*) - :guards FROM redis($$--scan --pattern 'mlc:{#r:*'$$);

-- bad input
SELECT mlcache.query(NULL);
SELECT mlcache.query('DELETE FROM product');
SELECT mlcache.query('SELECT 1; SELECT 2');
SELECT mlcache.query(:'one');
SELECT mlcache.query(:'one', '{x}');
SELECT mlcache.query(:'one', '{1}', '0');
SELECT mlcache.query(:'one', '{1}', max_age => '-1 s');
SELECT mlcache.query(:'one', '{1}', min_version => 'ffffffffffffffffffffffff');

-- more texts than there are counters: the latest are kept
SELECT count(mlcache.query('SELECT ' || i || ' FROM pg_am')) FROM generate_series(1, 1100) i, txid_current();
SELECT mlcache.query('SELECT ' || repeat('1 + ', 500) || '1 AS x');
SELECT count(*) <= 1024, max(length(query)) FROM mlcache.stat_queries;

DROP TABLE product, stock, note;
DROP FUNCTION came, why;
DROP ROLE mlctest_a, mlctest_b;
\i :end
