-- Near caches in the memory of applications.

CREATE FUNCTION mlcache.lines(key text)
RETURNS TABLE (kind text, name text, server text, state text)
AS 'MODULE_PATHNAME', 'mlc_sql_lines'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.lines(text)
IS 'lists the caches that have a key, each with its state: Modified, Exclusive, Shared or Invalid';
REVOKE ALL ON FUNCTION mlcache.lines(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.lines(text) TO pg_monitor, mlcache_admin;

CREATE FUNCTION mlcache.stat_get_near()
RETURNS TABLE (serverid oid, caches int, directory_bytes bigint, grants bigint,
	invalidations bigint, acknowledgements bigint, waits bigint, timeouts bigint,
	waited_us bigint)
AS 'MODULE_PATHNAME', 'mlc_stat_get_near'
LANGUAGE C VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_near()
IS 'internal: the counters behind mlcache.stat_near';
REVOKE ALL ON FUNCTION mlcache.stat_get_near() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.stat_get_near() TO pg_monitor, mlcache_admin;

CREATE VIEW mlcache.stat_near AS
SELECT s.srvname::text AS server, caches, directory_bytes, grants, invalidations,
	acknowledgements, waits, timeouts,
	round(waited_us OPERATOR(pg_catalog./) 1000.0, 3) AS waited_ms
FROM mlcache.stat_get_near() n
	JOIN pg_catalog.pg_foreign_server s ON s.oid OPERATOR(pg_catalog.=) n.serverid;
COMMENT ON VIEW mlcache.stat_near
IS 'the activity of each server''s near caches, and how long strong commits have waited for them';
GRANT SELECT ON mlcache.stat_near TO pg_monitor, mlcache_admin;

CREATE FUNCTION mlcache.stat_get_near_caches()
RETURNS TABLE (serverid oid, name text, hold_ms int)
AS 'MODULE_PATHNAME', 'mlc_stat_get_near_caches'
LANGUAGE C VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_near_caches()
IS 'internal: the holds behind mlcache.near_caches';
REVOKE ALL ON FUNCTION mlcache.stat_get_near_caches() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.stat_get_near_caches() TO pg_monitor, mlcache_admin;

CREATE VIEW mlcache.near_caches AS
SELECT s.srvname::text AS server, name, hold_ms
FROM mlcache.stat_get_near_caches() n
	JOIN pg_catalog.pg_foreign_server s ON s.oid OPERATOR(pg_catalog.=) n.serverid;
COMMENT ON VIEW mlcache.near_caches
IS 'the near caches that may currently serve strong keys, and for how long';
GRANT SELECT ON mlcache.near_caches TO pg_monitor, mlcache_admin;
