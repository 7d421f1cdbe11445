-- Every version that has ever been released can be updated to this one, and is
-- then what a fresh install of interface/ is.  mlcache--A--B.sql are found as they come.
\pset format unaligned
\pset tuples_only on
SET client_min_messages = warning;
CREATE SCHEMA mlctest;

-- Privileges in a fixed order, whoever owns the extension.
CREATE FUNCTION mlctest.sorted(acl aclitem[]) RETURNS text LANGUAGE sql AS $$
	SELECT 'privileges ' || coalesce(string_agg(item, ' ' ORDER BY item COLLATE "C"), 'default')
	FROM unnest(acl) a, replace(split_part(a::text, '/', 1), split_part(a::text, '/', 2) || '=', 'owner=') item
$$;

-- The rows of a table or sequence, without the random numbers.
CREATE FUNCTION mlctest.contents(relation regclass, OUT contents text) LANGUAGE plpgsql AS $$
BEGIN
	EXECUTE format($q$SELECT string_agg(line, E'\n' ORDER BY line)
		FROM (SELECT * FROM %s) t, concat('row ', to_jsonb(t) - 'secret' - 'mask') line$q$, relation) INTO contents;
END
$$;

-- The members of the extension, their parts, and its schema.
CREATE FUNCTION mlctest.shape() RETURNS TABLE (object text, definition text)
LANGUAGE sql SET search_path = pg_catalog AS $$
	WITH extension AS (SELECT * FROM pg_extension WHERE extname = 'mlcache'),
	member AS (
		SELECT classid, objid FROM pg_depend, extension e
		WHERE refclassid = 'pg_extension'::regclass AND refobjid = e.oid AND deptype = 'e'),
	relation AS (SELECT c.tableoid AS classid, c.* FROM pg_class c JOIN member ON (classid, objid) = (c.tableoid, c.oid)),
	part (classid, objid, subid, definition) AS (
		SELECT classid, objid, 0, CASE classid
			WHEN 'pg_proc'::regclass THEN (
				SELECT pg_get_functiondef(oid) || mlctest.sorted(proacl) FROM pg_proc WHERE oid = objid)
			WHEN 'pg_event_trigger'::regclass THEN (
				SELECT concat_ws(' ', evtevent, evtfoid::regproc, evtenabled, evttags) FROM pg_event_trigger WHERE oid = objid)
			WHEN 'pg_foreign_data_wrapper'::regclass THEN (
				SELECT concat_ws(' ', fdwhandler::regproc, fdwvalidator::regproc, fdwoptions, mlctest.sorted(fdwacl))
				FROM pg_foreign_data_wrapper WHERE oid = objid)
			WHEN 'pg_type'::regclass THEN (
				SELECT concat_ws(' ', typtype, typbasetype::regtype, mlctest.sorted(typacl),
					ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = objid ORDER BY enumsortorder))
				FROM pg_type WHERE oid = objid)
			WHEN 'pg_cast'::regclass THEN (
				SELECT concat_ws(' ', castfunc::regproc, castcontext, castmethod) FROM pg_cast WHERE oid = objid)
			ELSE 'a kind of object that this test must learn: ' || objid END
		FROM member WHERE classid <> 'pg_class'::regclass
		UNION ALL
		SELECT classid, c.oid, 0, concat_ws(E'\n',
			concat_ws(' ', relkind, relpersistence, relam, relreplident, relrowsecurity, reloptions),
			mlctest.sorted(relacl),
			(SELECT 'dumped ' || filter FROM extension, unnest(extconfig, extcondition) u (id, filter) WHERE id = c.oid),
			(SELECT (to_jsonb(s) - 'seqrelid')::text FROM pg_sequence s WHERE seqrelid = c.oid),
			(SELECT 'owned by ' || pg_describe_object(refclassid, refobjid, refobjsubid) FROM pg_depend d
			 WHERE (d.classid, objid, deptype) = (c.classid, c.oid, 'a')),
			CASE relkind WHEN 'v' THEN pg_get_viewdef(c.oid) ELSE mlctest.contents(c.oid) END)
		FROM relation c
		UNION ALL
		SELECT 'pg_class'::regclass, attrelid, attnum, concat_ws(' ', attnum, format_type(atttypid, atttypmod),
			attcollation::regcollation, attnotnull, attstorage, pg_get_expr(adbin, adrelid), mlctest.sorted(attacl))
		FROM pg_attribute LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
		WHERE attnum > 0 AND NOT attisdropped AND attrelid IN (
			SELECT oid FROM relation UNION SELECT typrelid FROM pg_type t JOIN member ON (classid, objid) = (t.tableoid, t.oid))
		UNION ALL
		SELECT 'pg_class'::regclass, indexrelid, 0, pg_get_indexdef(indexrelid)
		FROM pg_index WHERE indrelid IN (SELECT oid FROM relation)
		UNION ALL
		SELECT tableoid, oid, 0, pg_get_constraintdef(oid)
		FROM pg_constraint WHERE conrelid IN (SELECT oid FROM relation)
		UNION ALL
		SELECT tableoid, oid, 0, concat_ws(E'\n', pg_get_triggerdef(oid), 'enabled ' || tgenabled::text)
		FROM pg_trigger WHERE tgrelid IN (SELECT oid FROM relation) AND NOT tgisinternal
		UNION ALL
		SELECT tableoid, oid, 0, mlctest.sorted(nspacl) FROM pg_namespace WHERE nspname = 'mlcache')
	SELECT pg_describe_object(classid, objid, subid), concat_ws(E'\n', definition,
		(SELECT description FROM pg_description WHERE (classoid, objoid, objsubid) = (classid, objid, subid)))
	FROM part
$$;

CREATE EXTENSION mlcache;
SELECT extversion = (SELECT default_version FROM pg_available_extensions WHERE name = 'mlcache') AS newest
	FROM pg_extension WHERE extname = 'mlcache';
CREATE TABLE mlctest.fresh AS SELECT * FROM mlctest.shape();
SELECT count(*) > 500 AS objects, sum(length(definition)) > 50000 AS definitions FROM mlctest.fresh;

-- Each object that differs from that of the fresh install, with the first line that does.
CREATE VIEW mlctest.differences AS
SELECT format(E'%s\n  fresh: %s\n  here:  %s', object, coalesce(was, '(nothing)'), coalesce(now, '(nothing)'))
FROM mlctest.fresh f FULL JOIN mlctest.shape() s USING (object),
	LATERAL (SELECT * FROM unnest(string_to_array(f.definition, E'\n'), string_to_array(s.definition, E'\n'))
		WITH ORDINALITY u (was, now, line) WHERE was IS DISTINCT FROM now ORDER BY line LIMIT 1) first
ORDER BY object COLLATE "C";

-- A function is named in the manual or marked as internal, and not both.
\getenv abs_srcdir PG_ABS_SRCDIR
\set manual `cat :'abs_srcdir'/docs/*.md :'abs_srcdir'/docs/*/*.md`
CREATE VIEW mlctest.misfiled AS
SELECT proname FROM pg_proc
WHERE pronamespace = to_regnamespace('mlcache')
	AND (strpos(:'manual', 'mlcache.' || proname || '(') > 0 OR strpos(:'manual', '`' || proname || '(') > 0)
		= (obj_description(oid, 'pg_proc') LIKE 'internal: %' IS TRUE)
ORDER BY 1;
TABLE mlctest.misfiled;

-- what differs is seen
BEGIN;
COMMENT ON FUNCTION mlcache.lock_check(bigint) IS 'x';
ALTER EXTENSION mlcache DROP FUNCTION mlcache.last_commit_version();
ALTER FUNCTION mlcache.site_leave() STABLE;
ALTER EVENT TRIGGER mlcache_uninstall ENABLE;
ALTER TABLE mlcache.site_batch DISABLE TRIGGER receive;
ALTER TABLE mlcache.http_owner DROP database, ADD database oid NOT NULL;
DROP INDEX mlcache.site_stamp_number;
INSERT INTO mlcache.detached VALUES ('x');
GRANT EXECUTE ON FUNCTION mlcache.take_over(name) TO mlcache_admin;
UPDATE pg_extension SET extcondition[array_position(extconfig, 'mlcache.buffer'::regclass::oid)] = 'WHERE false'
	WHERE extname = 'mlcache';
TABLE mlctest.differences;
TABLE mlctest.misfiled;
ROLLBACK;
DROP EXTENSION mlcache;

-- there is a way from each version to the newest
SELECT source, target FROM pg_extension_update_paths('mlcache')
	WHERE target = (SELECT default_version FROM pg_available_extensions WHERE name = 'mlcache')
		AND path IS NULL;

-- and it leads to the same
SELECT format('CREATE EXTENSION mlcache VERSION %L', version), 'ALTER EXTENSION mlcache UPDATE',
	'TABLE mlctest.differences', 'DROP EXTENSION mlcache'
FROM pg_available_extension_versions JOIN pg_available_extensions USING (name)
WHERE name = 'mlcache' AND version <> default_version ORDER BY string_to_array(version, '.')::int[] \gexec
DROP SCHEMA mlctest CASCADE;
