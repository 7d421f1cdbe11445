-- The result cache.

CREATE TABLE mlcache.result_cache (
	except_schemas name[] NOT NULL,	-- pg_upgrade refuses a column of regnamespace
	except_tables regclass[] NOT NULL
);
COMMENT ON TABLE mlcache.result_cache
IS 'has a row while mlcache.cache_results() has turned the result cache on, with what is left out';
ALTER TABLE mlcache.result_cache REPLICA IDENTITY FULL;
SELECT pg_catalog.pg_extension_config_dump('mlcache.result_cache', '');
GRANT SELECT ON mlcache.result_cache TO PUBLIC;

CREATE FUNCTION mlcache.cache_results(enabled boolean DEFAULT true,
	except_schemas regnamespace[] DEFAULT '{}', except_tables regclass[] DEFAULT '{}')
RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_cache_results'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.cache_results(boolean, regnamespace[], regclass[])
IS 'turns the result cache on for this database, or off if you pass false. Each call replaces the arguments of the previous one, and empties the cache';
REVOKE ALL ON FUNCTION mlcache.cache_results(boolean, regnamespace[], regclass[]) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.cache_results(boolean, regnamespace[], regclass[]) TO pg_database_owner, mlcache_admin;

-- These two are released, and give the first columns of the two below.
CREATE FUNCTION mlcache.stat_get_results(
	OUT userid oid, OUT dbid oid, OUT queryid bigint, OUT query text, OUT last_reason text,
	OUT hits bigint, OUT misses bigint, OUT fills bigint, OUT skipped bigint, OUT saved_ms double precision)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_results'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_results()
IS 'internal: counters of the result cache, one row for each role and query';

CREATE FUNCTION mlcache.stat_get_result_totals(OUT active boolean,
	OUT hits bigint, OUT misses bigint, OUT fills bigint, OUT skipped bigint, OUT saved_ms double precision)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_result_totals'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED ROWS 1;
COMMENT ON FUNCTION mlcache.stat_get_result_totals()
IS 'internal: the sums of the result cache';

CREATE FUNCTION mlcache.stat_get_shapes(
	OUT userid oid, OUT dbid oid, OUT queryid bigint, OUT query text, OUT last_reason text,
	OUT hits bigint, OUT misses bigint, OUT fills bigint, OUT skipped bigint, OUT saved_ms double precision,
	OUT rechecked bigint, OUT recheck_ms double precision, OUT spent_ms double precision,
	OUT missed_ms double precision, OUT main_reason text, OUT cure text)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_results'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_shapes()
IS 'internal: counters of the result cache, one row for each role and query';

CREATE FUNCTION mlcache.stat_get_statements(
	OUT userid oid, OUT dbid oid, OUT queryid bigint, OUT query text, OUT last_reason text,
	OUT hits bigint, OUT misses bigint, OUT fills bigint, OUT skipped bigint, OUT saved_ms double precision,
	OUT rechecked bigint, OUT recheck_ms double precision, OUT spent_ms double precision,
	OUT missed_ms double precision, OUT main_reason text, OUT cure text,
	OUT maintained bigint)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_results'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_statements()
IS 'internal: counters of the result cache, one row for each role and query';

CREATE VIEW mlcache.stat_results AS
SELECT userid, dbid, queryid, query, hits, misses, fills, skipped, saved_ms, last_reason, rechecked, recheck_ms,
	   spent_ms, missed_ms, main_reason, cure, maintained
FROM mlcache.stat_get_statements();
COMMENT ON VIEW mlcache.stat_results
IS 'the hits, misses, savings and costs of the result cache for each role and query';
GRANT SELECT ON mlcache.stat_results TO PUBLIC;

CREATE FUNCTION mlcache.stat_get_shape_totals(OUT active boolean,
	OUT hits bigint, OUT misses bigint, OUT fills bigint, OUT skipped bigint, OUT saved_ms double precision,
	OUT rechecked bigint, OUT recheck_ms double precision, OUT spent_ms double precision, OUT writers_ms double precision)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_result_totals'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED ROWS 1;
COMMENT ON FUNCTION mlcache.stat_get_shape_totals()
IS 'internal: the sums of the result cache';

CREATE FUNCTION mlcache.stat_get_statement_totals(OUT active boolean,
	OUT hits bigint, OUT misses bigint, OUT fills bigint, OUT skipped bigint, OUT saved_ms double precision,
	OUT rechecked bigint, OUT recheck_ms double precision, OUT spent_ms double precision, OUT writers_ms double precision,
	OUT maintained bigint)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_result_totals'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED ROWS 1;
COMMENT ON FUNCTION mlcache.stat_get_statement_totals()
IS 'internal: the sums of the result cache';

CREATE VIEW mlcache.stat_result_totals AS
SELECT active, hits, misses, fills, skipped, saved_ms, rechecked, recheck_ms, spent_ms, writers_ms, maintained
FROM mlcache.stat_get_statement_totals();
COMMENT ON VIEW mlcache.stat_result_totals
IS 'whether the result cache serves this database, the sums of mlcache.stat_results, and the time that writers have spent for it';
GRANT SELECT ON mlcache.stat_result_totals TO PUBLIC;

CREATE FUNCTION mlcache.stat_get_misses(OUT query text, OUT missed_ms double precision,
	OUT hits bigint, OUT misses bigint, OUT reason text, OUT cure text, OUT harmless boolean)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_misses'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_misses()
IS 'internal: the statements of mlcache.result_payoff';

CREATE FUNCTION mlcache.stat_get_result_verify(OUT runs bigint, OUT matches bigint,
	OUT mismatches bigint, OUT inconclusive bigint, OUT forgone_ms double precision)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_result_verify'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED ROWS 1;
COMMENT ON FUNCTION mlcache.stat_get_result_verify()
IS 'internal: the counters of mlcache.result_verify';

CREATE VIEW mlcache.stat_result_verify AS
SELECT runs, matches, mismatches, inconclusive, forgone_ms FROM mlcache.stat_get_result_verify();
COMMENT ON VIEW mlcache.stat_result_verify
IS 'how many hits mlcache.result_verify has checked, and how many were wrong';
GRANT SELECT ON mlcache.stat_result_verify TO PUBLIC;

CREATE VIEW mlcache.result_payoff AS
SELECT item, pg_catalog.round(ms::numeric, 1) AS ms, hits, misses, reason, cure
FROM (SELECT part.*, NULL AS reason, NULL AS cure
	  FROM mlcache.stat_result_totals t, LATERAL (SELECT t.spent_ms OPERATOR(pg_catalog.+) t.recheck_ms) readers (ms), LATERAL (VALUES
		(1, 'saved by hits', t.saved_ms, t.hits, NULL),
		(2, 'spent by readers', readers.ms, NULL, t.misses OPERATOR(pg_catalog.+) t.skipped),
		(3, 'spent by writers', t.writers_ms, NULL, NULL),
		(4, 'net gain', t.saved_ms OPERATOR(pg_catalog.-) readers.ms OPERATOR(pg_catalog.-) t.writers_ms, NULL, NULL)
	  ) part (place, item, ms, hits, misses)
	  UNION ALL
	  SELECT 5, 'savings forgone by result_verify', forgone_ms, runs, NULL, NULL, NULL
	  FROM mlcache.stat_result_verify WHERE runs OPERATOR(pg_catalog.>) 0
	  UNION ALL
	  (SELECT CASE WHEN harmless THEN 7 ELSE 6 END, query, missed_ms, hits, misses, reason, cure
	   FROM mlcache.stat_get_misses() ORDER BY 1, missed_ms DESC LIMIT 10)) lines
ORDER BY place, lines.ms DESC;
COMMENT ON VIEW mlcache.result_payoff
IS 'shows whether the result cache saves more time than it costs. It also lists the ten statements that could gain most, with why they miss and how to fix that';
GRANT SELECT ON mlcache.result_payoff TO PUBLIC;

CREATE FUNCTION mlcache.stat_get_result_history(OUT at timestamptz, OUT seconds int,
	OUT hits bigint, OUT misses bigint, OUT saved_ms real, OUT spent_ms real)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_result_history'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_result_history()
IS 'internal: the samples of the result cache';

CREATE VIEW mlcache.stat_result_history AS
SELECT at, seconds, hits, misses, saved_ms, spent_ms FROM mlcache.stat_get_result_history();
COMMENT ON VIEW mlcache.stat_result_history
IS 'the hits, misses, savings and costs of the result cache for each interval of mlcache.stat_history';
GRANT SELECT ON mlcache.stat_result_history TO PUBLIC;
