/* mlcache--1.8--1.9.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '1.9'" to load this file. \quit

CREATE OR REPLACE FUNCTION mlcache.lock(name text, ttl interval DEFAULT '30 s',
	wait interval DEFAULT '10 s', shared boolean DEFAULT false)
RETURNS bigint
AS 'MODULE_PATHNAME', 'mlc_sql_lock'
LANGUAGE C VOLATILE PARALLEL UNSAFE;

CREATE OR REPLACE FUNCTION mlcache.get_locked(key text, lock text DEFAULT NULL, ttl interval DEFAULT '30 s',
	wait interval DEFAULT '10 s', shared boolean DEFAULT false)
RETURNS text
AS 'MODULE_PATHNAME', 'mlc_sql_get_locked'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.get_locked(text, text, interval, interval, boolean)
IS 'does what lock() and then get() do. Without the name of a lock, it locks the key in all its spellings';

CREATE PROCEDURE mlcache.deploy_rules(rules text, prune boolean DEFAULT false)
AS 'MODULE_PATHNAME', 'mlc_sql_deploy_rules'
LANGUAGE C;
COMMENT ON PROCEDURE mlcache.deploy_rules(text, boolean)
IS 'checks a file of rules, given as text or in base64, and then commits its changes a few at a time. With prune, it detaches your other rules';

CREATE FUNCTION mlcache.for_tests() RETURNS void
LANGUAGE sql VOLATILE PARALLEL UNSAFE SECURITY DEFINER
SET search_path = pg_catalog, pg_temp
AS $$INSERT INTO mlcache.lineage (for_tests) SELECT true WHERE NOT EXISTS (SELECT FROM mlcache.lineage WHERE for_tests)$$;
COMMENT ON FUNCTION mlcache.for_tests()
IS 'marks this database and its future clones as test databases, which leave the keys of other databases alone';
REVOKE ALL ON FUNCTION mlcache.for_tests() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.for_tests() TO pg_database_owner, mlcache_admin;

COMMENT ON FUNCTION mlcache.invalidate_pattern(text)
IS 'invalidates all keys that match a Redis glob when the transaction commits. This scans all of Redis, where the keys of fetch() begin with a digest';

-- It is replaced in place, so the views and functions that use it stay.
CREATE OR REPLACE FUNCTION mlcache.wait_applied(version text DEFAULT mlcache.last_commit_version(),
	timeout interval DEFAULT '10 s')
RETURNS boolean
AS 'MODULE_PATHNAME', 'mlc_wait_applied'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.wait_applied(text, interval)
IS 'waits until every commit up to the version, by default this session''s last, has reached all servers. Returns false on a timeout. A NULL timeout means no limit';

CREATE OR REPLACE VIEW mlcache.rules WITH (security_barrier) AS
SELECT id, relation, key, action, consistency, capture,
	   ttl OPERATOR(pg_catalog.*) interval '1 ms' AS ttl,
	   negative_ttl OPERATOR(pg_catalog.*) interval '1 ms' AS negative_ttl,
	   columns, loader, filter, on_unreachable, servers, tag,
	   stale OPERATOR(pg_catalog.*) interval '1 ms' AS stale
FROM mlcache.rule
WHERE id OPERATOR(pg_catalog.>) 0
	AND id OPERATOR(pg_catalog.<>) ALL (SELECT pg_catalog.unnest(source_rules) FROM mlcache.document)
	-- A query that is left to the monitor has a temporary source, which source_rules lacks.
	AND (key OPERATOR(pg_catalog.=) '#' AND loader OPERATOR(pg_catalog.~) '^-- document [0-9]+$'
		AND id OPERATOR(pg_catalog.<>) ALL (SELECT rule FROM mlcache.document)) IS NOT TRUE
	AND ((SELECT mlcache.shows_all('rules'))
		OR (SELECT pg_catalog.pg_has_role(relowner, 'USAGE') FROM pg_catalog.pg_class
			WHERE oid OPERATOR(pg_catalog.=) relation::oid));

ALTER TABLE mlcache.attached_table ADD deletes boolean NOT NULL DEFAULT true;

CREATE OR REPLACE FUNCTION mlcache.export_rules() RETURNS jsonb
LANGUAGE sql STABLE PARALLEL RESTRICTED
SET search_path = pg_catalog, pg_temp
SET IntervalStyle = postgres
AS $$SELECT coalesce(jsonb_agg(entry ORDER BY id), '[]')
FROM (SELECT DISTINCT ON (relation, entry -> 'key', entry -> 'tag') id, entry FROM mlcache.rule_entries
	  ORDER BY relation, entry -> 'key', entry -> 'tag', id) e$$;

CREATE OR REPLACE VIEW mlcache.rule_entries WITH (security_barrier) AS
SELECT r.id, r.relation, pg_catalog.jsonb_strip_nulls(pg_catalog.jsonb_build_object(
		'relation', CASE WHEN d.rule IS NULL THEN r.relation END,
		'key', r.key, 'tag', r.tag, 'query', d.query, 'shape', nullif(d.shape, 'rows'),
		'reads', CASE WHEN d.reads IS NOT NULL
			THEN ARRAY(SELECT name FROM pg_catalog.unnest(d.reads) name WHERE pg_catalog.to_regclass(name) IS NOT NULL) END,
		'search_path', pg_catalog.substring(d.parser_settings[1], '^search_path=(.*), pg_temp$'),
		'action', nullif(r.action, 'invalidate'),
		'consistency', nullif(r.consistency, 'eventual'),
		'on_unreachable', nullif(r.on_unreachable, 'error'),
		-- Naming "wal" for a table would forbid a later switch to the trigger.
		-- But a rule that deletes and has columns gets the trigger unless it is named.
		'capture', CASE WHEN d.rule IS NOT NULL THEN d.capture
			WHEN r.action OPERATOR(pg_catalog.=) 'delete' AND r.columns IS NOT NULL THEN r.capture
			ELSE nullif(r.capture, 'wal') END,
		'ttl', r.ttl, 'negative_ttl', r.negative_ttl, 'stale', r.stale,
		'columns', r.columns, 'filter', r.filter, 'servers', r.servers,
		'loader', CASE WHEN d.rule IS NULL THEN r.loader END,
		'merge', m.columns OPERATOR(pg_catalog.||) CASE WHEN u.rule IS NULL THEN '{}'::jsonb ELSE '{"insert": false}' END)) AS entry
FROM mlcache.rules r
	JOIN pg_catalog.pg_class c ON c.oid OPERATOR(pg_catalog.=) r.relation::oid
	LEFT JOIN mlcache.document d ON d.rule OPERATOR(pg_catalog.=) r.id
	LEFT JOIN mlcache.merge_update_only u ON u.rule OPERATOR(pg_catalog.=) r.id
	LEFT JOIN (SELECT rule, pg_catalog.jsonb_object_agg(name, how) OPERATOR(pg_catalog.-) ''::text AS columns
			   FROM mlcache.merge_column GROUP BY rule) m ON m.rule OPERATOR(pg_catalog.=) r.id
WHERE pg_catalog.pg_has_role(c.relowner, 'USAGE');
