/* mlcache--1.0--1.1.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '1.1'" to load this file. \quit

-- ---------------------------------------------------------------------
-- Redis servers
-- ---------------------------------------------------------------------

CREATE FUNCTION mlcache.take_over(server name) RETURNS boolean
AS 'MODULE_PATHNAME', 'mlc_take_over'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.take_over(name)
IS 'takes the namespace and the keys of a server from the database that has them; false if none has';

CREATE FUNCTION mlcache.forget_server(server name) RETURNS int
AS 'MODULE_PATHNAME', 'mlc_forget_server'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.forget_server(name)
IS 'stops trying to clear the Redis servers that a server has left; returns how many there were';

-- take_over() reaches into another database's cache, so it is for superusers.
REVOKE ALL ON FUNCTION mlcache.take_over(name), mlcache.forget_server(name) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.forget_server(name) TO mlcache_admin;

-- ---------------------------------------------------------------------
-- Rules
-- ---------------------------------------------------------------------

CREATE FUNCTION mlcache.repair_rules() RETURNS int
AS 'MODULE_PATHNAME', 'mlc_repair_rules'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.repair_rules()
IS 'completes rules that an upgrade, a restore or DDL without the library has left incomplete; returns how many things it put right';
REVOKE ALL ON FUNCTION mlcache.repair_rules() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.repair_rules() TO mlcache_admin;

SELECT mlcache.repair_rules();

CREATE FUNCTION mlcache.on_unwatched_ddl() RETURNS event_trigger
AS 'MODULE_PATHNAME', 'mlc_on_unwatched_ddl'
LANGUAGE C;
COMMENT ON FUNCTION mlcache.on_unwatched_ddl()
IS 'event trigger: where the library is not preloaded, has the rules purged later that DDL may concern';
REVOKE ALL ON FUNCTION mlcache.on_unwatched_ddl() FROM PUBLIC;

CREATE EVENT TRIGGER mlcache_unwatched_ddl ON ddl_command_end
	WHEN TAG IN ('DROP TABLE', 'DROP SCHEMA', 'DROP OWNED', 'DROP TRIGGER',
				 'ALTER TABLE', 'ALTER TYPE', 'CREATE FUNCTION', 'ALTER FUNCTION',
				 'CREATE VIEW', 'ALTER VIEW', 'REFRESH MATERIALIZED VIEW',
				 'CREATE POLICY', 'ALTER POLICY', 'DROP POLICY')
	EXECUTE FUNCTION mlcache.on_unwatched_ddl();
ALTER EVENT TRIGGER mlcache_unwatched_ddl ENABLE ALWAYS;
COMMENT ON EVENT TRIGGER mlcache_unwatched_ddl
IS 'keeps caches right through DDL while shared_preload_libraries lacks mlcache';

-- pg_dump reads every column of mlcache.rule, so the owner of the database must
-- be able to.  From here on the column holds each secret XOR this mask.  The
-- secrets themselves stay, for the transactions that are under way.
CREATE TABLE mlcache.secret_mask (mask bigint NOT NULL) WITH (user_catalog_table = true);
COMMENT ON TABLE mlcache.secret_mask
IS 'hides the secrets in mlcache.rule from those who may dump it';
REVOKE ALL ON mlcache.secret_mask FROM PUBLIC;
LOCK TABLE mlcache.rule;
ALTER TABLE mlcache.rule DISABLE TRIGGER rules_restored;
INSERT INTO mlcache.secret_mask
VALUES (pg_catalog.uuid_hash_extended(pg_catalog.gen_random_uuid(), 0));
UPDATE mlcache.rule SET secret = secret OPERATOR(pg_catalog.#) mask FROM mlcache.secret_mask;
ALTER TABLE mlcache.rule ENABLE ALWAYS TRIGGER rules_restored;
GRANT SELECT ON mlcache.rule, mlcache.rule_id_seq, mlcache.paused_server, mlcache.fence_seq
	TO pg_database_owner;

-- ---------------------------------------------------------------------
-- Documents
-- ---------------------------------------------------------------------

-- ---------------------------------------------------------------------
-- Guarded reads
-- ---------------------------------------------------------------------

CREATE TABLE mlcache.detached (
	key text NOT NULL
);
ALTER TABLE mlcache.detached REPLICA IDENTITY FULL;
COMMENT ON TABLE mlcache.detached
IS 'key templates of rules that are gone; reading their keys is an error';
GRANT SELECT ON mlcache.detached TO pg_database_owner, pg_monitor, mlcache_admin;
GRANT DELETE ON mlcache.detached TO mlcache_admin;
SELECT pg_catalog.pg_extension_config_dump('mlcache.detached', '');

-- ---------------------------------------------------------------------
-- Delivery
-- ---------------------------------------------------------------------

-- ---------------------------------------------------------------------
-- HTTP caches
-- ---------------------------------------------------------------------

CREATE FUNCTION mlcache.surrogate_key(key text) RETURNS text
AS 'MODULE_PATHNAME', 'mlc_sql_surrogate_key'
LANGUAGE C STRICT IMMUTABLE PARALLEL SAFE;
COMMENT ON FUNCTION mlcache.surrogate_key(text)
IS 'a key or tag as HTTP caches are told it, and as the headers of a page must name it';

-- ---------------------------------------------------------------------
-- Strong commits
-- ---------------------------------------------------------------------

-- Sessions keep a copy of this table: only the functions below may change it.
CREATE TABLE mlcache.disabled_rule (
	id int NOT NULL
);
COMMENT ON TABLE mlcache.disabled_rule
IS 'rules that mlcache.disable() has turned off; 0 stands for the whole database';
ALTER TABLE mlcache.disabled_rule REPLICA IDENTITY FULL;
REVOKE ALL ON mlcache.disabled_rule FROM PUBLIC;
GRANT SELECT ON mlcache.disabled_rule TO pg_database_owner, pg_monitor, mlcache_admin;
SELECT pg_catalog.pg_extension_config_dump('mlcache.disabled_rule', '');

CREATE FUNCTION mlcache.disable() RETURNS int
AS 'MODULE_PATHNAME', 'mlc_disable'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.disable()
IS 'makes sessions read rows and commit without Redis';

CREATE FUNCTION mlcache.disable(relation regclass, key text DEFAULT NULL) RETURNS int
AS 'MODULE_PATHNAME', 'mlc_disable'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.disable(regclass, text)
IS 'turns caching off for the rules of a table, or for one of them';

CREATE FUNCTION mlcache.enable() RETURNS int
AS 'MODULE_PATHNAME', 'mlc_enable'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.enable()
IS 'turns on again all that disable() has turned off';

CREATE FUNCTION mlcache.enable(relation regclass, key text DEFAULT NULL) RETURNS int
AS 'MODULE_PATHNAME', 'mlc_enable'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.enable(regclass, text)
IS 'turns caching on again for the rules of a table, or for one of them';

REVOKE ALL ON FUNCTION mlcache.disable(), mlcache.disable(regclass, text),
	mlcache.enable(), mlcache.enable(regclass, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.disable(), mlcache.disable(regclass, text),
	mlcache.enable(), mlcache.enable(regclass, text) TO mlcache_admin;

-- ---------------------------------------------------------------------
-- Locks
-- ---------------------------------------------------------------------

-- lock/rival.c reads both tables through these indexes.
CREATE INDEX fence_path_idx ON mlcache.fence (name COLLATE pg_catalog."C");
CREATE TABLE mlcache.fence_shared (
	name text COLLATE pg_catalog."C" NOT NULL,
	token bigint NOT NULL
) USING heap;
-- Not unique, or sharers would wait for each other.
CREATE INDEX fence_shared_path_idx ON mlcache.fence_shared (name);
ALTER TABLE mlcache.fence_shared REPLICA IDENTITY FULL;
COMMENT ON TABLE mlcache.fence_shared
IS 'the newest fencing tokens of shared locks that mlcache.fence_check() has seen';
REVOKE ALL ON mlcache.fence_shared FROM PUBLIC;

CREATE FUNCTION mlcache.lock_token(shared boolean) RETURNS bigint
AS 'MODULE_PATHNAME', 'mlc_sql_lock_token'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.lock_token(boolean)
IS 'a fencing token for a program outside; shared ones do not refuse each other';

CREATE FUNCTION mlcache.fence_is_shared(token bigint) RETURNS boolean
AS 'MODULE_PATHNAME', 'mlc_sql_fence_is_shared'
LANGUAGE C STRICT IMMUTABLE PARALLEL SAFE;
COMMENT ON FUNCTION mlcache.fence_is_shared(bigint)
IS 'part of fence_check(): is it the token of a shared lock?';

CREATE FUNCTION mlcache.fence_rival(name text, token bigint) RETURNS bigint
AS 'MODULE_PATHNAME', 'mlc_sql_fence_rival'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.fence_rival(text, bigint)
IS 'part of fence_check(): a newer token of a lock that excludes this one, or 0';

REVOKE ALL ON FUNCTION mlcache.lock_token(boolean),
	mlcache.fence_is_shared(bigint), mlcache.fence_rival(text, bigint)
FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.lock_token(boolean) TO mlcache_admin;

CREATE OR REPLACE FUNCTION mlcache.fence_check(name text, token bigint) RETURNS boolean
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER
SET search_path = pg_catalog, pg_temp
AS $$
#variable_conflict use_column
DECLARE
	seen bigint;
BEGIN
	IF $1 IS NULL OR $2 IS NULL OR $2 OPERATOR(pg_catalog.<=) 0 THEN
		RAISE EXCEPTION 'a fencing check needs a name and a token'
			USING ERRCODE = 'null_value_not_allowed',
				  HINT = 'The token is what mlcache.lock_acquire() returned.';
	END IF;
	PERFORM mlcache.lock_check($2);
	IF mlcache.fence_is_shared($2) THEN
		INSERT INTO mlcache.fence_shared VALUES ($1, $2);
	ELSE
		-- the row stays locked until the transaction ends, changed or not
		INSERT INTO mlcache.fence AS f VALUES ($1, $2)
			ON CONFLICT (name) DO UPDATE SET token = excluded.token
			WHERE f.token OPERATOR(pg_catalog.<) excluded.token;
	END IF;
	seen := mlcache.fence_rival($1, $2);
	IF seen OPERATOR(pg_catalog.>) $2 THEN
		RAISE EXCEPTION 'mlcache fencing: lock "%" has been held by somebody else since', $1
			USING ERRCODE = 'ML002',
				  DETAIL = pg_catalog.format('This token is %s, the newest seen is %s.', $2, seen),
				  HINT = 'Take the lock again, and begin anew.';
	END IF;
	RETURN true;
END
$$;
COMMENT ON FUNCTION mlcache.fence_check(text, bigint)
IS 'true, or ERROR ML002 where a newer fencing token has been seen for a lock that excludes this one; holds off such checks until the transaction ends';

CREATE OR REPLACE FUNCTION mlcache.fence_guard() RETURNS trigger
AS 'MODULE_PATHNAME', 'mlc_sql_fence_guard'
LANGUAGE C SECURITY INVOKER;

-- ---------------------------------------------------------------------
-- Operations
-- ---------------------------------------------------------------------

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
IS 'event trigger: drops the relay''s slot with the extension where the library is not loaded';
REVOKE ALL ON FUNCTION mlcache.on_uninstall() FROM PUBLIC;

CREATE EVENT TRIGGER mlcache_uninstall ON ddl_command_start
	WHEN TAG IN ('DROP EXTENSION', 'DROP SCHEMA')
	EXECUTE FUNCTION mlcache.on_uninstall();
ALTER EVENT TRIGGER mlcache_uninstall ENABLE ALWAYS;
COMMENT ON EVENT TRIGGER mlcache_uninstall
IS 'sees to it that no replication slot outlives the extension';
