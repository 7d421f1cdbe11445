-- Event triggers.  They come late, so that they do not fire for the files before.

CREATE FUNCTION mlcache.on_ddl() RETURNS event_trigger
AS 'MODULE_PATHNAME', 'mlc_on_ddl'
LANGUAGE C SECURITY DEFINER
SET search_path = pg_catalog, pg_temp
SET jit = off;
COMMENT ON FUNCTION mlcache.on_ddl()
IS 'internal: event trigger: checks the rules that DDL on tables concerns, and purges them';
REVOKE ALL ON FUNCTION mlcache.on_ddl() FROM PUBLIC;

CREATE EVENT TRIGGER mlcache_ddl ON ddl_command_end
	WHEN TAG IN ('ALTER TABLE', 'ALTER FOREIGN TABLE', 'CREATE TABLE',
				 'CREATE FOREIGN TABLE', 'CREATE SCHEMA', 'ALTER TYPE')
	EXECUTE FUNCTION mlcache.on_ddl();
ALTER EVENT TRIGGER mlcache_ddl ENABLE ALWAYS;
COMMENT ON EVENT TRIGGER mlcache_ddl
IS 'keeps cache rules right when DDL changes their tables';

CREATE FUNCTION mlcache.documents_on_ddl() RETURNS event_trigger
AS 'MODULE_PATHNAME', 'mlc_sql_documents_on_ddl'
LANGUAGE C;
COMMENT ON FUNCTION mlcache.documents_on_ddl()
IS 'internal: event trigger: analyzes and empties the attached queries that DDL concerns';
REVOKE ALL ON FUNCTION mlcache.documents_on_ddl() FROM PUBLIC;

-- By its name this fires before mlcache_ddl, which checks the rules it leaves.
CREATE EVENT TRIGGER mlcache_attached_queries ON ddl_command_end
	EXECUTE FUNCTION mlcache.documents_on_ddl();
ALTER EVENT TRIGGER mlcache_attached_queries ENABLE ALWAYS;
COMMENT ON EVENT TRIGGER mlcache_attached_queries
IS 'keeps documents right when DDL changes what their queries use';

CREATE EVENT TRIGGER mlcache_attached_queries_drop ON sql_drop
	EXECUTE FUNCTION mlcache.documents_on_ddl();
ALTER EVENT TRIGGER mlcache_attached_queries_drop ENABLE ALWAYS;
COMMENT ON EVENT TRIGGER mlcache_attached_queries_drop
IS 'keeps documents right when DDL drops what their queries use';

CREATE FUNCTION mlcache.on_unwatched_ddl() RETURNS event_trigger
AS 'MODULE_PATHNAME', 'mlc_on_unwatched_ddl'
LANGUAGE C;
COMMENT ON FUNCTION mlcache.on_unwatched_ddl()
IS 'internal: event trigger: where the library is not preloaded, has the rules purged later that DDL may concern';
REVOKE ALL ON FUNCTION mlcache.on_unwatched_ddl() FROM PUBLIC;

-- Dropping any of these may take a column along.
CREATE EVENT TRIGGER mlcache_unwatched_ddl ON ddl_command_end
	WHEN TAG IN ('DROP TABLE', 'DROP SCHEMA', 'DROP OWNED', 'DROP TRIGGER', 'DROP TYPE',
				 'DROP DOMAIN', 'DROP COLLATION', 'DROP FUNCTION', 'DROP ROUTINE',
				 'DROP OPERATOR', 'DROP EXTENSION', 'DROP VIEW', 'DROP MATERIALIZED VIEW',
				 'ALTER TABLE', 'ALTER TYPE', 'CREATE FUNCTION', 'ALTER FUNCTION',
				 'CREATE VIEW', 'ALTER VIEW', 'REFRESH MATERIALIZED VIEW',
				 'CREATE POLICY', 'ALTER POLICY', 'DROP POLICY')
	EXECUTE FUNCTION mlcache.on_unwatched_ddl();
ALTER EVENT TRIGGER mlcache_unwatched_ddl ENABLE ALWAYS;
COMMENT ON EVENT TRIGGER mlcache_unwatched_ddl
IS 'keeps caches right through DDL while shared_preload_libraries lacks mlcache';

-- Without the library in shared_preload_libraries no worker drops the slot, and
-- the library's file may be gone, too.  An event trigger cannot ask what is about
-- to be dropped, so this goes by the command's text.  A slot that is dropped in
-- vain costs a purge, should the library be loaded again.
CREATE FUNCTION mlcache.on_uninstall() RETURNS event_trigger
LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	IF NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
		RETURN;
	END IF;
	IF current_setting('shared_preload_libraries') !~ 'mlcache'
		AND current_query() ~* '\mmlcache\M' THEN
		PERFORM pg_drop_replication_slot(slot_name) FROM pg_replication_slots
		WHERE database = current_database() AND slot_name = 'mlcache_' || datoid
			AND NOT active;
	END IF;
END
$$;
COMMENT ON FUNCTION mlcache.on_uninstall()
IS 'internal: event trigger: drops the relay''s slot with the extension where the library is not loaded';
REVOKE ALL ON FUNCTION mlcache.on_uninstall() FROM PUBLIC;

CREATE EVENT TRIGGER mlcache_uninstall ON ddl_command_start
	WHEN TAG IN ('DROP EXTENSION', 'DROP SCHEMA')
	EXECUTE FUNCTION mlcache.on_uninstall();
ALTER EVENT TRIGGER mlcache_uninstall ENABLE ALWAYS;
COMMENT ON EVENT TRIGGER mlcache_uninstall
IS 'sees to it that no replication slot outlives the extension';
