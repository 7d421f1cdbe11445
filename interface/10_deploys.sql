-- Deploying rules from one file, and test databases.

-- The rules that the caller may alter, as the entries of a file.  Defaults are left out.
CREATE VIEW mlcache.rule_entries WITH (security_barrier) AS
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
COMMENT ON VIEW mlcache.rule_entries
IS 'internal: what export_rules() returns, and apply_rules() compares a file with';
GRANT SELECT ON mlcache.rule_entries TO PUBLIC;

CREATE FUNCTION mlcache.apply_rules(rules jsonb, prune boolean DEFAULT false, dry_run boolean DEFAULT false)
RETURNS TABLE (change text, relation regclass, key text, tag text, options text[])
AS 'MODULE_PATHNAME', 'mlc_sql_apply_rules'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.apply_rules(jsonb, boolean, boolean)
IS 'attaches and alters rules until they are as the array says. With prune, it detaches your other rules';

CREATE FUNCTION mlcache.is_confirmed_broad(rule int) RETURNS boolean
AS 'MODULE_PATHNAME', 'mlc_sql_is_confirmed_broad'
LANGUAGE C STRICT STABLE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.is_confirmed_broad(int)
IS 'internal: whether export_rules() gives the rule the word "confirmed"';

-- A migration can give two rules one table and key, which a file must not repeat.
-- An infinite ttl is stored as MLC_INTERVAL_MAX.
CREATE FUNCTION mlcache.export_rules() RETURNS jsonb
LANGUAGE sql STABLE PARALLEL RESTRICTED
SET search_path = pg_catalog, pg_temp
SET IntervalStyle = postgres
AS $$SELECT coalesce(jsonb_agg(entry || CASE WHEN mlcache.is_confirmed_broad(id) THEN '{"confirmed": true}'::jsonb ELSE '{}' END
	|| CASE WHEN entry -> 'merge' <> '{}' THEN jsonb_build_object('merge', '{"insert": true}' || (entry -> 'merge')) ELSE '{}' END
	|| CASE WHEN (entry ->> 'ttl')::interval >= '36600000 days' THEN '{"ttl": "infinity"}'::jsonb ELSE '{}' END ORDER BY id), '[]')
FROM (SELECT DISTINCT ON (relation, entry -> 'key', entry -> 'tag') id, entry FROM mlcache.rule_entries
	  ORDER BY relation, entry -> 'key', entry -> 'tag', id) e$$;
COMMENT ON FUNCTION mlcache.export_rules()
IS 'returns your rules, oldest first, as apply_rules() takes them';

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
