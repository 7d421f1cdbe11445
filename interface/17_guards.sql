-- Guards against pg_repack and other roles.  They need all objects, so this file is last.

-- pg_repack learns of concurrent writes by a trigger.  The library writes to
-- these tables without firing triggers, so its rows would be lost.  pg_repack
-- skips a table that has a trigger of this name.
DO $$
DECLARE
	name text;
BEGIN
	FOREACH name IN ARRAY '{rule,paused_server,merge_queue,merge_stamp,site_stamp}'::text[] LOOP
		EXECUTE pg_catalog.format(
			'CREATE TRIGGER repack_trigger BEFORE UPDATE ON mlcache.%I FOR EACH ROW WHEN (false) '
			'EXECUTE FUNCTION pg_catalog.suppress_redundant_updates_trigger()', name);
		EXECUTE pg_catalog.format('COMMENT ON TRIGGER repack_trigger ON mlcache.%I IS %L', name,
			'keeps pg_repack away, which would lose concurrent writes; use VACUUM FULL');
	END LOOP;
END
$$;

-- The schema may have been there before the extension.  Whoever can create in it
-- can put an overload in the place of one of our functions.
DO $$
DECLARE
	path pg_catalog.text := pg_catalog.current_setting('search_path');
	keeper pg_catalog.regrole;
	strangers pg_catalog.text;
	creator pg_catalog.text;
BEGIN
	PERFORM pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);
	keeper := extowner FROM pg_extension WHERE extname = 'mlcache';
	WITH ours (classid, objid) AS (
		SELECT classid, objid FROM pg_depend
		WHERE refclassid = 'pg_namespace'::regclass AND refobjid = 'mlcache'::regnamespace
			AND classid IN ('pg_proc'::regclass, 'pg_operator'::regclass, 'pg_type'::regclass)
		UNION
		SELECT d.refclassid, d.refobjid
		FROM pg_depend d JOIN pg_rewrite r ON (d.classid, d.objid) = ('pg_rewrite'::regclass, r.oid)
			JOIN pg_depend e ON (e.classid, e.objid, e.deptype) = ('pg_class'::regclass, r.ev_class, 'e')
		WHERE e.refobjid = (SELECT oid FROM pg_extension WHERE extname = 'mlcache'))
	SELECT string_agg(pg_describe_object(classid, objid, 0), ', ' ORDER BY objid) INTO strangers
	FROM ours JOIN pg_shdepend USING (classid, objid) JOIN pg_roles r ON r.oid = refobjid
	WHERE dbid = (SELECT oid FROM pg_database WHERE datname = current_database())
		AND deptype = 'o' AND NOT r.rolsuper AND r.oid <> keeper;
	IF strangers IS NOT NULL THEN
		RAISE insufficient_privilege USING MESSAGE = 'schema "mlcache" holds code of other roles',
			DETAIL = format('It could run in the place of the extension''s own: %s.', strangers),
			HINT = 'Drop it, or move it to another schema.';
	END IF;
	EXECUTE format('ALTER SCHEMA mlcache OWNER TO %s', keeper);
	FOR creator IN
		SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END
		FROM pg_namespace, aclexplode(nspacl)
		WHERE nspname = 'mlcache' AND privilege_type = 'CREATE' AND grantee <> keeper
	LOOP
		EXECUTE format('REVOKE CREATE ON SCHEMA mlcache FROM %s CASCADE', creator);
	END LOOP;
	PERFORM set_config('search_path', path, true);
END
$$;
