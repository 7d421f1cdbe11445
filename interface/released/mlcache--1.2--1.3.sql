/* mlcache--1.2--1.3.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '1.3'" to load this file. \quit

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
IS 'answers repeated SELECTs of this database from shared memory, or with false stops that; each call replaces the last and empties the cache';
REVOKE ALL ON FUNCTION mlcache.cache_results(boolean, regnamespace[], regclass[]) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.cache_results(boolean, regnamespace[], regclass[]) TO pg_database_owner, mlcache_admin;

CREATE FUNCTION mlcache.stat_get_results(
	OUT userid oid, OUT dbid oid, OUT queryid bigint, OUT query text, OUT last_reason text,
	OUT hits bigint, OUT misses bigint, OUT fills bigint, OUT skipped bigint, OUT saved_ms double precision)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_results'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_results()
IS 'internal: counters of the result cache, one row for each role and query';

CREATE VIEW mlcache.stat_results AS
SELECT userid, dbid, queryid, query, hits, misses, fills, skipped, saved_ms, last_reason
FROM mlcache.stat_get_results();
COMMENT ON VIEW mlcache.stat_results
IS 'the result cache for each role and query: hits, misses, fills, runs for which it was not asked, the time saved, and why a result was last not cached; texts of other roles are for pg_read_all_stats';
GRANT SELECT ON mlcache.stat_results TO PUBLIC;

CREATE FUNCTION mlcache.stat_get_result_totals(OUT active boolean,
	OUT hits bigint, OUT misses bigint, OUT fills bigint, OUT skipped bigint, OUT saved_ms double precision)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_result_totals'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED ROWS 1;
COMMENT ON FUNCTION mlcache.stat_get_result_totals()
IS 'internal: the sums of the result cache';

CREATE VIEW mlcache.stat_result_totals AS
SELECT active, hits, misses, fills, skipped, saved_ms FROM mlcache.stat_get_result_totals();
COMMENT ON VIEW mlcache.stat_result_totals
IS 'whether the result cache serves this database, and the sums of mlcache.stat_results';
GRANT SELECT ON mlcache.stat_result_totals TO PUBLIC;
