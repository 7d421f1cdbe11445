-- audit: entries of mlcache.query() are run again.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set begin :abs_srcdir '/sql/include/query_audit.psql'
\i :begin

-- Each is run with its role, settings and parameters.
SELECT mlcache.query(:'one', '{1}'), came();
SELECT mlcache.query('TABLE other'), came();
SELECT json_array_length(mlcache.query('SELECT name FROM product')), came();
SELECT mlcache.query('SELECT now() FROM product LIMIT 1', ttl => '1 hour') IS NOT NULL, came();
SET ROLE mlctest_a;
SET app.tenant = 't1';
SET TimeZone = 'Asia/Tokyo';
SELECT mlcache.query($$SELECT count(*), timestamptz '2026-01-01 00:00+00' AS t FROM product$$), came();
RESET ROLE;
RESET TimeZone;
SET app.tenant = 't0';
SELECT * FROM found();

-- This moves a row, and leaves the entries.
UPDATE product SET extra = 1 WHERE id = 2;
SELECT quiesce();
SELECT * FROM found();
SELECT current_setting('app.tenant'), current_user = session_user, current_setting('transaction_read_only');
SELECT count(*) FROM mlcache.audit('product', sample => 0);
SELECT count(*) FROM mlcache.audit('other');

-- An auditor with temporary tables runs none.
SET ROLE mlctest_admin;
CREATE TEMP TABLE scratch ();
SELECT * FROM found();
DROP TABLE scratch;
RESET ROLE;
:done
\i :end
