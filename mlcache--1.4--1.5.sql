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

ALTER TABLE mlcache.rule DROP CONSTRAINT rule_action_check,
	ADD CONSTRAINT rule_action_check
	CHECK (action IN ('invalidate', 'update', 'replicate', 'refresh', 'delete'));

CREATE FUNCTION mlcache.preview(relation regclass, key text, action text DEFAULT 'delete',
	servers name[] DEFAULT NULL, timeout interval DEFAULT '2 s',
	OUT server name, OUT matching bigint, OUT without_row bigint, OUT complete boolean,
	OUT examples text[], OUT examples_without_row text[],
	OUT nearest text[], OUT other_databases int[])
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_sql_preview'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.preview
IS 'samples each Redis for the keys that a rule with this template would delete, and changes nothing';

-- Servers, commits and locks

-- Read sets

COMMENT ON FUNCTION mlcache.explain_reads(text, text[], interval)
IS 'runs a query and shows the tags of what it read, why it names a whole table, and why it would not be cached; where the result cache is on and there is no ttl, the answer is for that, with the key or a cure; if all its tables are watched too, it runs once more, for mlcache.query()';

-- Reasons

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
IS 'the hits that mlcache.result_verify has run anyway, those that gave the cached rows, those that proved them wrong, those that differed where two runs may differ too, and the time that they would have saved';
GRANT SELECT ON mlcache.stat_result_verify TO PUBLIC;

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
	  SELECT 5, 'savings forgone by result_verify', forgone_ms, runs, NULL, NULL, NULL
	  FROM mlcache.stat_result_verify WHERE runs OPERATOR(pg_catalog.>) 0
	  UNION ALL
	  (SELECT CASE WHEN harmless THEN 7 ELSE 6 END, query, missed_ms, hits, misses, reason, cure
	   FROM mlcache.stat_get_misses() ORDER BY 1, missed_ms DESC LIMIT 10)) lines
ORDER BY place, lines.ms DESC;

-- The result cache
