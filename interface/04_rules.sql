-- Attaching, detaching and disabling rules.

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

-- The rules that only report changes to a document are not shown as rules.
-- PUBLIC has SELECT on the columns, which shows a role its own rules.  Any other grant
-- shows all.  The views of documents and merge rules do the same.
CREATE VIEW mlcache.rules WITH (security_barrier) AS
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
COMMENT ON VIEW mlcache.rules
IS 'cache rules, one row each';
GRANT SELECT ON mlcache.rules TO pg_monitor, mlcache_admin;
GRANT SELECT (id, relation, key, action, consistency, capture, ttl, negative_ttl, columns, loader, filter,
	on_unreachable, servers, tag, stale)
	ON mlcache.rules TO PUBLIC;

CREATE FUNCTION mlcache.attach(
	relation regclass,
	key text DEFAULT NULL,
	consistency text DEFAULT 'eventual',
	action text DEFAULT 'invalidate',
	ttl interval DEFAULT NULL,
	columns name[] DEFAULT NULL,
	loader text DEFAULT NULL,
	filter text DEFAULT NULL,
	tag text DEFAULT NULL,
	capture text DEFAULT NULL,
	on_unreachable text DEFAULT 'error',
	negative_ttl interval DEFAULT NULL,
	servers name[] DEFAULT NULL,
	stale interval DEFAULT NULL)
RETURNS mlcache.rules
AS 'MODULE_PATHNAME', 'mlc_attach'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.attach(regclass, text, text, text, interval, name[], text, text, text, text, text, interval, name[], interval)
IS 'attaches a cache rule to a table; returns the rule, a row of mlcache.rules';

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

CREATE FUNCTION mlcache.coverage(servers name[] DEFAULT NULL, timeout interval DEFAULT '2 s',
	OUT server name, OUT family text, OUT keys bigint, OUT example text, OUT status text,
	OUT relation regclass, OUT template text, OUT complete boolean)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_sql_coverage'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.coverage
IS 'lists the families of keys in each Redis, the rules that cover them, and the rules that have no keys';

CREATE FUNCTION mlcache.confirm(key text) RETURNS int
AS 'MODULE_PATHNAME', 'mlc_sql_confirm'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.confirm(text)
IS 'confirms and purges the rules with this template that a release before 2.0 has left unconfirmed, and counts them';

CREATE FUNCTION mlcache.alter_rule(
	relation regclass,
	key text DEFAULT NULL,
	tag text DEFAULT NULL,
	columns name[] DEFAULT NULL,
	loader text DEFAULT NULL,
	filter text DEFAULT NULL,
	ttl interval DEFAULT NULL,
	negative_ttl interval DEFAULT NULL,
	stale interval DEFAULT NULL,
	action text DEFAULT NULL,
	consistency text DEFAULT NULL,
	capture text DEFAULT NULL,
	on_unreachable text DEFAULT NULL,
	reset name[] DEFAULT NULL)
RETURNS mlcache.rules
AS 'MODULE_PATHNAME', 'mlc_sql_alter_rule'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.alter_rule
IS 'changes the options that are given, and unsets those named in reset; returns the rule';

CREATE FUNCTION mlcache.detach(relation regclass, key text DEFAULT NULL,
	tag text DEFAULT NULL)
RETURNS int
AS 'MODULE_PATHNAME', 'mlc_detach'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.detach(regclass, text, text)
IS 'removes a table''s cache rules, or the one with this key or tag, and their entries; returns how many';

CREATE FUNCTION mlcache.disable() RETURNS int
AS 'MODULE_PATHNAME', 'mlc_disable'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.disable()
IS 'makes reads in this database bypass the caches, and lets strong commits succeed without Redis';
REVOKE ALL ON FUNCTION mlcache.disable() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.disable() TO mlcache_admin;

CREATE FUNCTION mlcache.disable(relation regclass, key text DEFAULT NULL) RETURNS int
AS 'MODULE_PATHNAME', 'mlc_disable'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.disable(regclass, text)
IS 'turns caching off for the rules of a table, or for one of them';
REVOKE ALL ON FUNCTION mlcache.disable(regclass, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.disable(regclass, text) TO mlcache_admin;

CREATE FUNCTION mlcache.enable() RETURNS int
AS 'MODULE_PATHNAME', 'mlc_enable'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.enable()
IS 'turns on again all that disable() has turned off';
REVOKE ALL ON FUNCTION mlcache.enable() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.enable() TO mlcache_admin;

CREATE FUNCTION mlcache.enable(relation regclass, key text DEFAULT NULL) RETURNS int
AS 'MODULE_PATHNAME', 'mlc_enable'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.enable(regclass, text)
IS 'turns caching on again for the rules of a table, or for one of them';
REVOKE ALL ON FUNCTION mlcache.enable(regclass, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.enable(regclass, text) TO mlcache_admin;

CREATE FUNCTION mlcache.repair_rules() RETURNS int
AS 'MODULE_PATHNAME', 'mlc_repair_rules'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.repair_rules()
IS 'completes rules that an upgrade, a restore or DDL without the library has left incomplete; returns how many things it put right';
REVOKE ALL ON FUNCTION mlcache.repair_rules() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.repair_rules() TO mlcache_admin;

CREATE FUNCTION mlcache.capture() RETURNS trigger
AS 'MODULE_PATHNAME', 'mlc_capture'
LANGUAGE C;
COMMENT ON FUNCTION mlcache.capture()
IS 'internal: collects the keys of changed rows; its triggers are made by mlcache.attach()';
