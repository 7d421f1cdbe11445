/* mlcache--1.3--1.4.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '1.4'" to load this file. \quit

-- The views of the result cache get more columns in place, so that users' views and grants stay.
ALTER FUNCTION mlcache.stat_get_results() RENAME TO stat_get_results_1_3;
ALTER FUNCTION mlcache.stat_get_result_totals() RENAME TO stat_get_result_totals_1_3;

CREATE FUNCTION mlcache.stat_get_results(
	OUT userid oid, OUT dbid oid, OUT queryid bigint, OUT query text, OUT last_reason text,
	OUT hits bigint, OUT misses bigint, OUT fills bigint, OUT skipped bigint, OUT saved_ms double precision,
	OUT rechecked bigint, OUT recheck_ms double precision)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_results'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_results()
IS 'internal: counters of the result cache, one row for each role and query';

CREATE OR REPLACE VIEW mlcache.stat_results AS
SELECT userid, dbid, queryid, query, hits, misses, fills, skipped, saved_ms, last_reason, rechecked, recheck_ms
FROM mlcache.stat_get_results();
COMMENT ON VIEW mlcache.stat_results
IS 'the result cache for each role and query: hits, misses, fills, runs for which it was not asked, the time saved, why a result was last not cached, the hits that a recheck has kept, and the time of all rechecks; texts of other roles are for pg_read_all_stats';

CREATE FUNCTION mlcache.stat_get_result_totals(OUT active boolean,
	OUT hits bigint, OUT misses bigint, OUT fills bigint, OUT skipped bigint, OUT saved_ms double precision,
	OUT rechecked bigint, OUT recheck_ms double precision)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_result_totals'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED ROWS 1;
COMMENT ON FUNCTION mlcache.stat_get_result_totals()
IS 'internal: the sums of the result cache';

CREATE OR REPLACE VIEW mlcache.stat_result_totals AS
SELECT active, hits, misses, fills, skipped, saved_ms, rechecked, recheck_ms FROM mlcache.stat_get_result_totals();
COMMENT ON VIEW mlcache.stat_result_totals
IS 'whether the result cache serves this database, and the sums of mlcache.stat_results';

DROP FUNCTION mlcache.stat_get_results_1_3(), mlcache.stat_get_result_totals_1_3();
