/* mlcache--1.3--1.4.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '1.4'" to load this file. \quit

-- The views of the result cache get more columns in place, so that users' views and grants stay.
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

CREATE OR REPLACE VIEW mlcache.stat_results AS
SELECT userid, dbid, queryid, query, hits, misses, fills, skipped, saved_ms, last_reason, rechecked, recheck_ms,
	   spent_ms, missed_ms, main_reason, cure
FROM mlcache.stat_get_shapes();
COMMENT ON VIEW mlcache.stat_results
IS 'the result cache for each role and query: hits, misses, fills, runs for which it was not asked, the time saved, the reason for a recent miss, the hits that a recheck has kept, the time of all rechecks, the time that the cache has added to misses, the time of all runs without a hit, and their commonest reason with its cure; texts of other roles are for pg_read_all_stats';

CREATE FUNCTION mlcache.stat_get_shape_totals(OUT active boolean,
	OUT hits bigint, OUT misses bigint, OUT fills bigint, OUT skipped bigint, OUT saved_ms double precision,
	OUT rechecked bigint, OUT recheck_ms double precision, OUT spent_ms double precision, OUT writers_ms double precision)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_result_totals'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED ROWS 1;
COMMENT ON FUNCTION mlcache.stat_get_shape_totals()
IS 'internal: the sums of the result cache';

CREATE OR REPLACE VIEW mlcache.stat_result_totals AS
SELECT active, hits, misses, fills, skipped, saved_ms, rechecked, recheck_ms, spent_ms, writers_ms
FROM mlcache.stat_get_shape_totals();
COMMENT ON VIEW mlcache.stat_result_totals
IS 'whether the result cache serves this database, the sums of mlcache.stat_results, and the time that writers have spent for it';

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
	  (SELECT CASE WHEN pg_catalog.starts_with(cure, 'None') THEN 6 ELSE 5 END,
			  query, missed_ms, hits, misses OPERATOR(pg_catalog.+) skipped, main_reason, cure
	   FROM mlcache.stat_results WHERE query IS NOT NULL ORDER BY 1, missed_ms DESC LIMIT 10)) lines
ORDER BY place, lines.ms DESC;
COMMENT ON VIEW mlcache.result_payoff
IS 'whether the result cache pays: the time saved, spent by readers, spent by writers and gained, and then the ten statements whose misses have taken longest, with reasons and cures; those that need no cure come last';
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
IS 'the result cache at the times of mlcache.stat_history: hits, runs without a hit, the time saved, and the time spent by readers and writers';
GRANT SELECT ON mlcache.stat_result_history TO PUBLIC;

COMMENT ON FUNCTION mlcache.explain_reads(text, text[], interval)
IS 'runs a query and shows the tags of what it read, why it names a whole table, and why it would not be cached; unless it has a ttl or all its tables are watched, the answer is for the result cache where that is on, with the key or a cure';
