-- The schema and the four roles.  Roles belong to the whole cluster, so they may exist.

-- complain if script is sourced in psql, rather than via CREATE EXTENSION
\echo Use "CREATE EXTENSION mlcache" to load this file. \quit

REVOKE ALL ON SCHEMA mlcache FROM PUBLIC;
GRANT USAGE ON SCHEMA mlcache TO PUBLIC;

DO $$
DECLARE
	wanted pg_catalog.name;
BEGIN
	FOREACH wanted IN ARRAY '{mlcache_admin,mlcache_locker,mlcache_reader,mlcache_writer}'::pg_catalog.name[] LOOP
		CONTINUE WHEN EXISTS (SELECT FROM pg_catalog.pg_roles WHERE rolname OPERATOR(pg_catalog.=) wanted);
		BEGIN
			EXECUTE pg_catalog.format('CREATE ROLE %I NOLOGIN', wanted);
		EXCEPTION WHEN unique_violation OR duplicate_object THEN
			NULL;				-- another database has created the extension meanwhile
		END;
	END LOOP;
END
$$;
GRANT mlcache_reader TO mlcache_writer, mlcache_admin;

-- Only the loaded library keeps our tables from subscribers (decode/consumers.c).
DO $$
DECLARE
	publication pg_catalog.name;
BEGIN
	FOR publication IN
		SELECT pubname FROM pg_catalog.pg_publication
		WHERE puballtables AND pg_catalog.current_setting('shared_preload_libraries') OPERATOR(pg_catalog.!~) 'mlcache'
	LOOP
		RAISE WARNING 'subscribers of publication "%" will stop at the tables of mlcache', publication
			USING HINT = 'Add mlcache to shared_preload_libraries and restart the server. They then go on.';
	END LOOP;
END
$$;
