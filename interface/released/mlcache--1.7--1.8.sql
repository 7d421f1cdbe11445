/* mlcache--1.7--1.8.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '1.8'" to load this file. \quit

COMMENT ON EXTENSION mlcache
IS 'Redis caches that follow every commit, with events, locks and audits; a result cache';

ALTER TABLE mlcache.attached_table ADD owner name;
ALTER TABLE mlcache.dropped_query ADD owner name;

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

CREATE FUNCTION mlcache.lock(name text, ttl interval DEFAULT '30 s',
	wait interval DEFAULT '10 s', shared boolean DEFAULT false)
RETURNS bigint
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	token bigint;
BEGIN
	IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
		RAISE feature_not_supported USING MESSAGE = 'this lock needs READ COMMITTED',
			DETAIL = 'The transaction''s snapshot is older than the lock, and may lack the last holder''s commit.',
			HINT = 'Call mlcache.lock_acquire() before BEGIN, and then mlcache.fence_check().';
	END IF;
	token := mlcache.lock_acquire_xact(name, ttl, wait, shared);
	IF token IS NULL THEN
		RAISE lock_not_available USING MESSAGE = format('lock "%s" was not free within %s', name, wait),
			HINT = format('SELECT * FROM mlcache.lock_holders(%L);', name);
	END IF;
	PERFORM mlcache.fence_check(name, token);
	RETURN token;
END
$$;
COMMENT ON FUNCTION mlcache.lock(text, interval, interval, boolean)
IS 'takes a lock until the transaction ends, and checks and returns its fencing token. Raises SQLSTATE 55P03 if the lock is not free in time';
REVOKE ALL ON FUNCTION mlcache.lock(text, interval, interval, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.lock(text, interval, interval, boolean) TO mlcache_admin, mlcache_locker;

-- The read is a statement of its own, so its snapshot is taken after the wait.
CREATE FUNCTION mlcache.get_locked(key text, lock text DEFAULT NULL, ttl interval DEFAULT '30 s',
	wait interval DEFAULT '10 s', shared boolean DEFAULT false)
RETURNS text
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
AS $$
BEGIN
	PERFORM mlcache.lock(coalesce(lock, key), ttl, wait, shared);
	RETURN mlcache.get(key);
END
$$;
COMMENT ON FUNCTION mlcache.get_locked(text, text, interval, interval, boolean)
IS 'calls lock() and then get(). The name of the lock defaults to the key';
REVOKE ALL ON FUNCTION mlcache.get_locked(text, text, interval, interval, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.get_locked(text, text, interval, interval, boolean) TO mlcache_admin, mlcache_locker;

CREATE FUNCTION mlcache.shows_all_support(internal) RETURNS internal
AS 'MODULE_PATHNAME', 'mlc_sql_shows_all_support'
LANGUAGE C STRICT;
COMMENT ON FUNCTION mlcache.shows_all_support(internal)
IS 'internal: fills in the reader and the columns of shows_all()';

-- Reader 0 is the current user, and column 0 the whole row.
CREATE FUNCTION mlcache.shows_all(view name, reader oid DEFAULT NULL, columns int[] DEFAULT '{0}')
RETURNS boolean
LANGUAGE sql STABLE PARALLEL SAFE SUPPORT mlcache.shows_all_support
SET search_path = pg_catalog, pg_temp
AS $$
SELECT has_table_privilege(who, c.oid, 'SELECT') OR (
	SELECT bool_or(granted) AND bool_and(granted OR NOT columns && ARRAY[0, attnum])
	FROM pg_attribute,
		LATERAL (SELECT count(*) > 0 FROM aclexplode(attacl)
				 WHERE privilege_type = 'SELECT' AND pg_has_role(who, nullif(grantee, 0), 'USAGE')) g (granted)
	WHERE attrelid = c.oid)
FROM pg_class c, coalesce(pg_get_userbyid(nullif(reader, 0)), current_user) who
WHERE relname = view AND relnamespace = 'mlcache'::regnamespace
$$;
COMMENT ON FUNCTION mlcache.shows_all(name, oid, int[])
IS 'internal: could the role read these columns of a view of rules without the grant of columns to PUBLIC?';
GRANT EXECUTE ON FUNCTION mlcache.shows_all(name, oid, int[]) TO PUBLIC;

CREATE OR REPLACE VIEW mlcache.rules WITH (security_barrier) AS
SELECT id, relation, key, action, consistency, capture,
	   ttl OPERATOR(pg_catalog.*) interval '1 ms' AS ttl,
	   negative_ttl OPERATOR(pg_catalog.*) interval '1 ms' AS negative_ttl,
	   columns, loader, filter, on_unreachable, servers, tag,
	   stale OPERATOR(pg_catalog.*) interval '1 ms' AS stale
FROM mlcache.rule
WHERE id OPERATOR(pg_catalog.>) 0
	AND id OPERATOR(pg_catalog.<>) ALL (SELECT pg_catalog.unnest(source_rules) FROM mlcache.document)
	AND ((SELECT mlcache.shows_all('rules'))
		OR (SELECT pg_catalog.pg_has_role(relowner, 'USAGE') FROM pg_catalog.pg_class
			WHERE oid OPERATOR(pg_catalog.=) relation::oid));
GRANT SELECT (id, relation, key, action, consistency, capture, ttl, negative_ttl, columns, loader, filter,
	on_unreachable, servers, tag, stale)
	ON mlcache.rules TO PUBLIC;

CREATE OR REPLACE VIEW mlcache.documents WITH (security_barrier) AS
SELECT r.key, d.query, d.shape, r.action, r.consistency,
	   r.ttl OPERATOR(pg_catalog.*) interval '1 ms' AS ttl, d.reads, r.relation AS view, d.rule
FROM mlcache.document d JOIN mlcache.rule r ON r.id OPERATOR(pg_catalog.=) d.rule
WHERE (SELECT mlcache.shows_all('documents'))
	OR (SELECT pg_catalog.pg_has_role(relowner, 'USAGE') FROM pg_catalog.pg_class
		WHERE oid OPERATOR(pg_catalog.=) r.relation::oid);
GRANT SELECT (key, query, shape, action, consistency, ttl, reads, view, rule)
	ON mlcache.documents TO PUBLIC;

CREATE OR REPLACE VIEW mlcache.document_sources WITH (security_barrier) AS
SELECT h.key, s.relation, s.reach, s.detail, s.depth, r.capture, s.columns, r.filter,
	   (SELECT pg_catalog.string_agg(line, ' ' ORDER BY line)
		FROM (SELECT pg_catalog.format('CREATE INDEX ON %s (%s);', t,
				  pg_catalog.string_agg(DISTINCT pg_catalog.quote_ident(c), ', '))
			  FROM ROWS FROM (pg_catalog.unnest(s.searched_tables),
							  pg_catalog.unnest(s.searched_columns)) u (t, c)
			  GROUP BY t
			  HAVING NOT pg_catalog.bool_or(EXISTS (
				  SELECT FROM pg_catalog.pg_index i, pg_catalog.pg_attribute a
				  WHERE (i.indrelid, a.attrelid, a.attnum, a.attname)
						OPERATOR(pg_catalog.=) (t::oid, t::oid, i.indkey[0], c)
					  AND i.indisvalid))) m (line)) AS missing_index,
	   s.rule
FROM mlcache.document d
	JOIN mlcache.rule h ON h.id OPERATOR(pg_catalog.=) d.rule
	CROSS JOIN ROWS FROM (pg_catalog.unnest(d.source_rules), pg_catalog.unnest(d.sources)) s (rule)
	JOIN mlcache.rule r ON r.id OPERATOR(pg_catalog.=) s.rule
WHERE (SELECT mlcache.shows_all('document_sources'))
	OR (SELECT pg_catalog.pg_has_role(relowner, 'USAGE') FROM pg_catalog.pg_class
		WHERE oid OPERATOR(pg_catalog.=) h.relation::oid);
GRANT SELECT (key, relation, reach, detail, depth, capture, columns, filter, missing_index, rule)
	ON mlcache.document_sources TO PUBLIC;

CREATE OR REPLACE VIEW mlcache.merge_rules WITH (security_barrier) AS
SELECT r.relation, r.key, c.name AS column_name, c.how AS merge, c.rule, u.rule IS NOT NULL AS update_only
FROM mlcache.merge_column c JOIN mlcache.rule r ON r.id OPERATOR(pg_catalog.=) c.rule
	LEFT JOIN mlcache.merge_update_only u ON u.rule OPERATOR(pg_catalog.=) c.rule
WHERE (SELECT mlcache.shows_all('merge_rules'))
	OR (SELECT pg_catalog.pg_has_role(relowner, 'USAGE') FROM pg_catalog.pg_class
		WHERE oid OPERATOR(pg_catalog.=) r.relation::oid);
GRANT SELECT (relation, key, column_name, merge, rule, update_only)
	ON mlcache.merge_rules TO PUBLIC;

CREATE OR REPLACE VIEW mlcache.stat_rules AS
SELECT r.id, r.relation, r.key,
	   coalesce(t.events, 0) AS events,
	   coalesce(t.null_keys, 0) AS null_keys,
	   coalesce(t.purges, 0) AS purges,
	   coalesce(t.hits_l1, 0) AS hits_l1,
	   coalesce(t.hits_l2, 0) AS hits_l2,
	   coalesce(t.misses, 0) AS misses,
	   pg_catalog.round((t.hits_l1 OPERATOR(pg_catalog.+) t.hits_l2)
		   OPERATOR(pg_catalog./) nullif(t.hits_l1 OPERATOR(pg_catalog.+) t.hits_l2
			   OPERATOR(pg_catalog.+) t.misses, 0)::numeric, 4) AS hit_ratio,
	   coalesce(t.bypassed, 0) AS bypassed,
	   coalesce(t.fills, 0) AS fills,
	   coalesce(t.refused, 0) AS refused
FROM (SELECT id, relation, key FROM mlcache.rule
	WHERE id OPERATOR(pg_catalog.>) 0
		AND id OPERATOR(pg_catalog.<>) ALL (SELECT pg_catalog.unnest(source_rules) FROM mlcache.document)
	UNION ALL VALUES (0, NULL::regclass, 'free keys'), (-1, NULL, 'fetch')) r
	LEFT JOIN mlcache.stat_get_rules() t ON t.rule OPERATOR(pg_catalog.=) r.id
WHERE r.id OPERATOR(pg_catalog.>) 0
	OR t.events OPERATOR(pg_catalog.+) t.hits_l1 OPERATOR(pg_catalog.+) t.hits_l2
		OPERATOR(pg_catalog.+) t.misses OPERATOR(pg_catalog.+) t.bypassed OPERATOR(pg_catalog.>) 0;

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
		'capture', CASE WHEN d.rule IS NULL THEN nullif(r.capture, 'wal') ELSE d.capture END,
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

CREATE FUNCTION mlcache.export_rules() RETURNS jsonb
LANGUAGE sql STABLE PARALLEL RESTRICTED
SET search_path = pg_catalog, pg_temp
SET IntervalStyle = postgres
AS $$SELECT coalesce(jsonb_agg(entry ORDER BY id), '[]') FROM mlcache.rule_entries$$;
COMMENT ON FUNCTION mlcache.export_rules()
IS 'returns your rules, oldest first, as apply_rules() takes them';

-- redis/lineage.c explains it.
CREATE TABLE mlcache.lineage (
	system_identifier bigint NOT NULL DEFAULT 0,
	database oid NOT NULL DEFAULT 0,	-- 0: unknown, as after a dump of the schema
	for_tests boolean NOT NULL DEFAULT false	-- inserted by the user: never a shard
);
COMMENT ON TABLE mlcache.lineage
IS 'internal: this database and those that it is a copy of, if they have had rules with the action delete';
ALTER TABLE mlcache.lineage REPLICA IDENTITY FULL;
SELECT pg_catalog.pg_extension_config_dump('mlcache.lineage', '');
-- It holds no secret, and a role that could dump an older release needs no new grant.
GRANT SELECT ON mlcache.lineage TO PUBLIC;
INSERT INTO mlcache.lineage
SELECT system_identifier, oid FROM pg_catalog.pg_control_system(), pg_catalog.pg_database
WHERE datname OPERATOR(pg_catalog.=) pg_catalog.current_database()
	AND EXISTS (SELECT FROM mlcache.rule WHERE action OPERATOR(pg_catalog.=) 'delete');
