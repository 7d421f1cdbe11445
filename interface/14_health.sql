-- The check of the setup, audits and health.

CREATE FUNCTION mlcache.check_setup(
	OUT item text, OUT ok boolean, OUT detail text, OUT fix text)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_check_setup'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.check_setup()
IS 'checks each prerequisite of mlcache, and gives a fix for those that are not met';
REVOKE ALL ON FUNCTION mlcache.check_setup() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.check_setup() TO pg_monitor, mlcache_admin;

CREATE FUNCTION mlcache.audit(relation regclass,
	sample double precision DEFAULT 1, repair boolean DEFAULT false,
	OUT key text, OUT class text, OUT cached_version text,
	OUT row_version text, OUT age interval, OUT detail text,
	OUT rule int, OUT server name)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_sql_audit'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.audit(regclass, double precision, boolean)
IS 'compares a table''s cached values with its rows, and returns a row for each bad entry. With repair, it removes those entries when the transaction commits';

CREATE FUNCTION mlcache.compare(relation regclass, key text, copies jsonb DEFAULT NULL,
	sample double precision DEFAULT 1, servers name[] DEFAULT NULL)
RETURNS TABLE (server name, key text, class text, field text, equal bigint, compared bigint)
AS 'MODULE_PATHNAME', 'mlc_sql_compare'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.compare
IS 'compares the values that an application has cached with their rows, and needs no rule';

CREATE FUNCTION mlcache.last_comparison() RETURNS text
AS 'MODULE_PATHNAME', 'mlc_sql_last_comparison'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.last_comparison()
IS 'returns the totals of this session''s last compare(), for drivers that drop notices';

CREATE FUNCTION mlcache.health(
	OUT severity text, OUT subject text, OUT finding text, OUT detail text,
	OUT advice text)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_health'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.health()
IS 'returns a row for each problem, worst first, with advice on how to fix it. Returns no rows when all is well';
REVOKE ALL ON FUNCTION mlcache.health() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.health() TO pg_monitor, mlcache_admin;

CREATE FUNCTION mlcache.report() RETURNS text
AS 'MODULE_PATHNAME', 'mlc_report_page'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp;
COMMENT ON FUNCTION mlcache.report()
IS 'returns the findings and statistics as one HTML page';
REVOKE ALL ON FUNCTION mlcache.report() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.report() TO pg_monitor, mlcache_admin;

CREATE FUNCTION mlcache.stat_get_consistency(
	OUT "window" interval, OUT checked bigint, OUT violations bigint,
	OUT probes bigint, OUT overdue bigint, OUT p50 double precision,
	OUT p99 double precision, OUT p999 double precision,
	OUT max double precision)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_consistency'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_consistency()
IS 'internal: what audits found, and how long commits took to reach Redis, over windows';
REVOKE ALL ON FUNCTION mlcache.stat_get_consistency() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.stat_get_consistency() TO pg_monitor, mlcache_admin;

CREATE VIEW mlcache.consistency AS
SELECT "window", checked, violations,
	   round(violations OPERATOR(pg_catalog.*) 1000000.0
			 OPERATOR(pg_catalog./) nullif(checked, 0), 2) AS per_million,
	   CASE WHEN checked OPERATOR(pg_catalog.>) 0 THEN
			round(log(checked::numeric OPERATOR(pg_catalog./) greatest(violations, 1)), 2)
	   END AS nines,
	   probes, overdue,
	   p50 AS convergence_p50_ms, p99 AS convergence_p99_ms,
	   p999 AS convergence_p999_ms, max AS convergence_max_ms
FROM mlcache.stat_get_consistency();
COMMENT ON VIEW mlcache.consistency
IS 'how many cached values audits have found wrong, and how long commits take to reach Redis';
GRANT SELECT ON mlcache.consistency TO pg_monitor, mlcache_admin;

CREATE FUNCTION mlcache.fault_lock(point text, OUT classid int, OUT objid int)
RETURNS record
AS 'MODULE_PATHNAME', 'mlc_fault_lock'
LANGUAGE C STRICT IMMUTABLE PARALLEL SAFE;
COMMENT ON FUNCTION mlcache.fault_lock(text)
IS 'internal: the advisory lock that a stop point of the tests waits for';
REVOKE ALL ON FUNCTION mlcache.fault_lock(text) FROM PUBLIC;
