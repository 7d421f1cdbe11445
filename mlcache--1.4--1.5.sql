/* mlcache--1.4--1.5.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '1.5'" to load this file. \quit

-- DDL

CREATE OR REPLACE FUNCTION mlcache.on_ddl() RETURNS event_trigger
LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp
SET jit = off
AS $$
DECLARE
	relation oid;
	altered boolean;
BEGIN
	-- a new table has no entries, but may be the child of one with rules
	FOR relation, altered IN
		SELECT objid, pg_catalog.bool_or(command_tag OPERATOR(pg_catalog.~) '^ALTER')
		FROM pg_catalog.pg_event_trigger_ddl_commands()
		WHERE classid OPERATOR(pg_catalog.=) 'pg_catalog.pg_class'::pg_catalog.regclass
		GROUP BY objid
	LOOP
		PERFORM mlcache.after_ddl(relation, altered);
	END LOOP;

	-- an enum's label or a composite's column has another name: so have keys
	-- and documents, though no row has changed
	IF TG_TAG OPERATOR(pg_catalog.<>) 'ALTER TYPE' THEN
		RETURN;
	END IF;

	-- Each step asks an index for one object, so the size of the catalogs does
	-- not matter.  OFFSET keeps the planner from making a join of that.
	FOR relation IN
		WITH RECURSIVE changed (classid, objid) AS (
			SELECT classid, objid FROM pg_event_trigger_ddl_commands()
			WHERE command_tag = 'ALTER TYPE'
			UNION
			SELECT dependent.*
			FROM changed, LATERAL (
				SELECT d.classid, d.objid FROM pg_depend d
				WHERE changed.classid = 'pg_type'::regclass
					AND d.refclassid = changed.classid AND d.refobjid = changed.objid
					AND (d.classid = 'pg_type'::regclass OR d.objsubid > 0)
				UNION ALL
				SELECT 'pg_type'::regclass::oid, reltype FROM pg_class
				WHERE changed.classid = 'pg_class'::regclass AND oid = changed.objid
				OFFSET 0) dependent)
		SELECT objid FROM changed
		WHERE classid = 'pg_class'::regclass
			AND (SELECT relkind FROM pg_class WHERE oid = objid) IN ('r', 'p')
	LOOP
		PERFORM mlcache.after_ddl(relation, true);
	END LOOP;
END
$$;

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
