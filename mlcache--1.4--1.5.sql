/* mlcache--1.4--1.5.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '1.5'" to load this file. \quit

-- DDL

CREATE OR REPLACE FUNCTION mlcache.on_ddl() RETURNS event_trigger
AS 'MODULE_PATHNAME', 'mlc_on_ddl'
LANGUAGE C SECURITY DEFINER
SET search_path = pg_catalog, pg_temp
SET jit = off;

-- Rules

-- Servers, commits and locks

-- Read sets

-- Reasons

CREATE FUNCTION mlcache.stat_get_misses(OUT query text, OUT missed_ms double precision,
	OUT hits bigint, OUT misses bigint, OUT reason text, OUT cure text, OUT harmless boolean)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_misses'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_misses()
IS 'internal: the statements of mlcache.result_payoff';

CREATE OR REPLACE VIEW mlcache.result_payoff AS
SELECT item, pg_catalog.round(ms::numeric, 1) AS ms, hits, misses, reason, cure
FROM (SELECT part.*, NULL AS reason, NULL AS cure
	  FROM mlcache.stat_result_totals t, LATERAL (SELECT t.spent_ms OPERATOR(pg_catalog.+) t.recheck_ms) readers (ms), LATERAL (VALUES
		(1, 'saved by hits', t.saved_ms, t.hits, NULL),
		(2, 'spent by readers', readers.ms, NULL, t.misses OPERATOR(pg_catalog.+) t.skipped),
		(3, 'spent by writers', t.writers_ms, NULL, NULL),
		(4, 'net gain', t.saved_ms OPERATOR(pg_catalog.-) readers.ms OPERATOR(pg_catalog.-) t.writers_ms, NULL, NULL)
	  ) part (place, item, ms, hits, misses)
	  UNION ALL
	  (SELECT CASE WHEN harmless THEN 6 ELSE 5 END, query, missed_ms, hits, misses, reason, cure
	   FROM mlcache.stat_get_misses() ORDER BY 1, missed_ms DESC LIMIT 10)) lines
ORDER BY place, lines.ms DESC;

-- The result cache
