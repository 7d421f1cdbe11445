-- The result cache as users have it: with default settings, and without switches or Redis.
\getenv abs_srcdir PG_ABS_SRCDIR
\set until_counted :abs_srcdir '/sql/include/until_counted.psql'
\pset format unaligned
\pset tuples_only on
SET client_min_messages = warning;
CREATE EXTENSION mlcache;
SELECT FROM mlcache.cache_results();
CREATE TABLE sale AS SELECT n AS id, n % 2 AS shop, 1 + n % 2 AS amount FROM generate_series(1, 100000) n;
ANALYZE sale;

-- A hit
\set read 'SELECT sum(amount) AS value FROM sale'
\set write ''
\set counter hits
\i :until_counted

-- A write shows at once, in its own transaction too, and a rollback takes it back.
UPDATE sale SET amount = 12 WHERE id = 1;
:read;
\i :until_counted
BEGIN;
DELETE FROM sale WHERE id = 1;
:read;
ROLLBACK;
:read;

-- Under row security each shop has its own result, and a new policy holds at once.
CREATE ROLE regress_clerk;
GRANT SELECT ON sale TO regress_clerk;
ALTER TABLE sale ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON sale USING (shop = current_setting('app.shop')::int);
SET ROLE regress_clerk;
SET app.shop = 0;
\i :until_counted
:read;
SET app.shop = 1;
:read;
\i :until_counted
RESET ROLE;
ALTER POLICY own ON sale USING (id = 1);
SET ROLE regress_clerk;
:read;
RESET ROLE;

-- A recheck keeps a result that a new row does not concern, and no other.
\set read 'SELECT sum(amount) AS value FROM sale WHERE id > 50000'
\set write 'INSERT INTO sale VALUES (0, 0, 1)'
\set counter rechecked
\i :until_counted
INSERT INTO sale VALUES (100001, 0, 7);
:read;

-- Maintenance applies inserts, updates and deletes.
SET mlcache.result_incremental = on;
\set read 'SELECT avg(amount) AS value FROM sale'
\set counter maintained
\i :until_counted
\set write 'UPDATE sale SET amount = amount + 1 WHERE id = 2'
\i :until_counted
\set write 'DELETE FROM sale WHERE id = (SELECT max(id) FROM sale)'
\i :until_counted

DROP TABLE sale;
DROP ROLE regress_clerk;
DROP EXTENSION mlcache;
