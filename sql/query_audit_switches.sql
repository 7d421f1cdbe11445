-- audit: entries of mlcache.query() that are wrong, because a switch has taken a safeguard out.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set begin :abs_srcdir '/sql/include/query_audit.psql'
\i :begin
-- A load that raises a message is not cached, so this one takes that safeguard out.
CREATE FUNCTION loud() RETURNS int LANGUAGE plpgsql STABLE SET client_min_messages = log
	SECURITY DEFINER SET mlcache.fault_points = 'observe-raise=skip' AS $$ BEGIN RAISE LOG 'loud'; RETURN 1; END $$;

-- Each is run with its role, settings and parameters, and says nothing to the auditor.
SELECT mlcache.query(:'one', '{1}'), came();
SELECT mlcache.query('TABLE other'), came();
SELECT json_array_length(mlcache.query('SELECT name FROM product')), came();
SELECT mlcache.query('SELECT now() FROM product LIMIT 1', ttl => '1 hour') IS NOT NULL, came();
SET ROLE mlctest_a;
SET app.tenant = 't1';
SET TimeZone = 'Asia/Tokyo';
SELECT mlcache.query($$SELECT count(*), timestamptz '2026-01-01 00:00+00' AS t, loud() FROM product$$), came();
RESET ROLE;
RESET TimeZone;
SET app.tenant = 't0';
SELECT * FROM found();

-- Without the safeguard, the auditor's settings give false findings.
SET app.tenant = 't1';
SET mlcache.fault_points = 'rerun-settings=skip';
SELECT class, server FROM found();
RESET mlcache.fault_points;
SET app.tenant = 't0';

-- Entries that were never registered go stale.
SET mlcache.fault_points = 'query-register=skip';
SELECT mlcache.query(:'one', '{3}'), came();
SET ROLE mlctest_a;
SELECT mlcache.query(:'one', '{4}'), came();
RESET ROLE;
RESET mlcache.fault_points;
UPDATE product SET name = 'new' WHERE id > 2;
SELECT quiesce();
SELECT * FROM found();
SELECT count(*) FROM mlcache.audit('other');

-- An auditor sees no text of other roles, and with temporary tables runs none.
SET ROLE mlctest_admin;
SELECT DISTINCT detail FROM found();
CREATE TEMP TABLE scratch ();
SELECT * FROM found();
DROP TABLE scratch;
RESET ROLE;

SELECT count(*) FROM found(repair => true);
SELECT quiesce();
SELECT * FROM found();
SELECT mlcache.query(:'one', '{3}'), came();

DROP FUNCTION loud;
:done
\i :end
