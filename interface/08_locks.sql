-- Locks and fencing tokens.

CREATE FUNCTION mlcache.lock(name text, ttl interval DEFAULT '30 s',
	wait interval DEFAULT '10 s', shared boolean DEFAULT false)
RETURNS bigint
AS 'MODULE_PATHNAME', 'mlc_sql_lock'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.lock(text, interval, interval, boolean)
IS 'takes a lock until the transaction ends, and checks and returns its fencing token. Raises SQLSTATE 55P03 if the lock is not free in time';
REVOKE ALL ON FUNCTION mlcache.lock(text, interval, interval, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.lock(text, interval, interval, boolean) TO mlcache_admin, mlcache_locker;

CREATE FUNCTION mlcache.get_locked(key text, lock text DEFAULT NULL, ttl interval DEFAULT '30 s',
	wait interval DEFAULT '10 s', shared boolean DEFAULT false)
RETURNS text
AS 'MODULE_PATHNAME', 'mlc_sql_get_locked'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.get_locked(text, text, interval, interval, boolean)
IS 'does what lock() and then get() do. Without the name of a lock, it locks the key in all its spellings';
REVOKE ALL ON FUNCTION mlcache.get_locked(text, text, interval, interval, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.get_locked(text, text, interval, interval, boolean) TO mlcache_admin, mlcache_locker;

CREATE FUNCTION mlcache.lock_acquire(name text, ttl interval DEFAULT '30 s',
	wait interval DEFAULT '10 s', shared boolean DEFAULT false)
RETURNS bigint
AS 'MODULE_PATHNAME', 'mlc_sql_lock_acquire'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.lock_acquire(text, interval, interval, boolean)
IS 'takes a lock, and holds it until you release it or the session ends. Returns its fencing token, or NULL if the wait timed out';
REVOKE ALL ON FUNCTION mlcache.lock_acquire(text, interval, interval, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.lock_acquire(text, interval, interval, boolean) TO mlcache_admin, mlcache_locker;

CREATE FUNCTION mlcache.lock_acquire_xact(name text, ttl interval DEFAULT '30 s',
	wait interval DEFAULT '10 s', shared boolean DEFAULT false)
RETURNS bigint
AS 'MODULE_PATHNAME', 'mlc_sql_lock_acquire_xact'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.lock_acquire_xact(text, interval, interval, boolean)
IS 'like lock_acquire(), but holds the lock until the transaction ends or rolls back to an earlier savepoint';
REVOKE ALL ON FUNCTION mlcache.lock_acquire_xact(text, interval, interval, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.lock_acquire_xact(text, interval, interval, boolean) TO mlcache_admin, mlcache_locker;

CREATE FUNCTION mlcache.lock_release(name text) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_lock_release'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.lock_release(text)
IS 'releases a lock that this session holds';
REVOKE ALL ON FUNCTION mlcache.lock_release(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.lock_release(text) TO mlcache_admin, mlcache_locker;

CREATE FUNCTION mlcache.lock_renew(name text, ttl interval DEFAULT NULL)
RETURNS timestamptz
AS 'MODULE_PATHNAME', 'mlc_sql_lock_renew'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.lock_renew(text, interval)
IS 'renews a lock now, optionally with a new ttl. Returns when it would expire without another renewal';
REVOKE ALL ON FUNCTION mlcache.lock_renew(text, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.lock_renew(text, interval) TO mlcache_admin, mlcache_locker;

CREATE FUNCTION mlcache.lock_holders(name text,
	OUT owner text, OUT mode text, OUT path text, OUT expires timestamptz,
	OUT inside boolean, OUT pid int)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_sql_lock_holders'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.lock_holders(text)
IS 'asks Redis who holds a lock or any lock below its path. The answer includes programs outside PostgreSQL';
REVOKE ALL ON FUNCTION mlcache.lock_holders(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.lock_holders(text) TO mlcache_admin, mlcache_locker;

CREATE FUNCTION mlcache.lock_token() RETURNS bigint
AS 'MODULE_PATHNAME', 'mlc_sql_lock_token'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.lock_token()
IS 'returns a fencing token for a program that has taken a lock directly in Redis. Take the lock, call this, and renew the lock before you use the token';
REVOKE ALL ON FUNCTION mlcache.lock_token() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.lock_token() TO mlcache_admin, mlcache_locker;

CREATE FUNCTION mlcache.lock_token(shared boolean) RETURNS bigint
AS 'MODULE_PATHNAME', 'mlc_sql_lock_token'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.lock_token(boolean)
IS 'like lock_token(), but can return a token for a shared lock. Shared tokens do not make each other fail fence_check()';
REVOKE ALL ON FUNCTION mlcache.lock_token(boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.lock_token(boolean) TO mlcache_admin, mlcache_locker;

CREATE FUNCTION mlcache.lock_namespace() RETURNS text
AS 'MODULE_PATHNAME', 'mlc_sql_lock_namespace'
LANGUAGE C STRICT STABLE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.lock_namespace()
IS 'the namespace of this database''s locks: first argument of mlc_lock, mlc_unlock and mlc_renew';
REVOKE ALL ON FUNCTION mlcache.lock_namespace() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.lock_namespace() TO mlcache_admin, mlcache_locker;

CREATE FUNCTION mlcache.stat_get_locks(
	OUT name text, OUT mode text, OUT scope text, OUT pid int,
	OUT token bigint, OUT ttl bigint, OUT expires timestamptz,
	OUT lost boolean)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_locks'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_locks()
IS 'internal: the locks that sessions of this database hold';
REVOKE ALL ON FUNCTION mlcache.stat_get_locks() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.stat_get_locks() TO pg_monitor, mlcache_admin;

CREATE VIEW mlcache.locks AS
SELECT name, mode, scope, pid, token,
	   ttl OPERATOR(pg_catalog.*) interval '1 ms' AS ttl, expires, lost
FROM mlcache.stat_get_locks();
COMMENT ON VIEW mlcache.locks
IS 'the locks that sessions of this database hold; mlcache.lock_holders() shows programs outside, too';
GRANT SELECT ON mlcache.locks TO pg_monitor, mlcache_admin;

-- ---------------------------------------------------------------------
-- Fencing
-- ---------------------------------------------------------------------

CREATE FUNCTION mlcache.fence_check(name text, token bigint) RETURNS boolean
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	seen bigint;
BEGIN
	IF $1 IS NULL OR $2 IS NULL OR $2 OPERATOR(pg_catalog.<=) 0 THEN
		RAISE EXCEPTION 'a fencing check needs a name and a token'
			USING ERRCODE = 'null_value_not_allowed',
				  HINT = 'The token is what mlcache.lock_acquire() returned. It is NULL if the lock was not free in time.';
	END IF;
	PERFORM mlcache.lock_check($2);
	PERFORM mlcache.fence_record($1, $2);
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
IS 'raises SQLSTATE ML002 if a newer token has been checked for a conflicting lock, and otherwise returns true. Conflicting checks then wait until this transaction ends';
REVOKE ALL ON FUNCTION mlcache.fence_check(text, bigint) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.fence_check(text, bigint) TO mlcache_admin, mlcache_locker;

CREATE FUNCTION mlcache.fence_guard() RETURNS trigger
AS 'MODULE_PATHNAME', 'mlc_sql_fence_guard'
LANGUAGE C SECURITY INVOKER;
COMMENT ON FUNCTION mlcache.fence_guard()
IS 'a BEFORE trigger that calls fence_check(). It builds the lock''s name from the row, and takes the token from a column';
REVOKE ALL ON FUNCTION mlcache.fence_guard() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.fence_guard() TO mlcache_admin, mlcache_locker;

CREATE SEQUENCE mlcache.fence_seq;
COMMENT ON SEQUENCE mlcache.fence_seq
IS 'ranges of fencing tokens';
SELECT pg_catalog.pg_extension_config_dump('mlcache.fence_seq', '');
REVOKE ALL ON SEQUENCE mlcache.fence_seq FROM PUBLIC;
GRANT SELECT ON mlcache.fence_seq TO pg_database_owner;

CREATE TABLE mlcache.fence (
	name text PRIMARY KEY,
	token bigint NOT NULL
);
COMMENT ON TABLE mlcache.fence
IS 'the highest fencing token that mlcache.fence_check() has seen, by lock';
-- lock/rival.c reads both tables through these indexes.
CREATE INDEX fence_path_idx ON mlcache.fence (name COLLATE pg_catalog."C");
REVOKE ALL ON mlcache.fence FROM PUBLIC;

CREATE TABLE mlcache.fence_shared (
	name text COLLATE pg_catalog."C" NOT NULL,
	token bigint NOT NULL
) USING heap;
COMMENT ON TABLE mlcache.fence_shared
IS 'the newest fencing tokens of shared locks that mlcache.fence_check() has seen';
-- Not unique, or sharers would wait for each other.
CREATE INDEX fence_shared_path_idx ON mlcache.fence_shared (name);
ALTER TABLE mlcache.fence_shared REPLICA IDENTITY FULL;
REVOKE ALL ON mlcache.fence_shared FROM PUBLIC;

CREATE FUNCTION mlcache.lock_check(token bigint) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_lock_check'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.lock_check(bigint)
IS 'internal: raises ML001 where the token is of a lock that this session has lost';
REVOKE ALL ON FUNCTION mlcache.lock_check(bigint) FROM PUBLIC;

CREATE FUNCTION mlcache.fence_is_shared(token bigint) RETURNS boolean
AS 'MODULE_PATHNAME', 'mlc_sql_fence_is_shared'
LANGUAGE C STRICT IMMUTABLE PARALLEL SAFE;
COMMENT ON FUNCTION mlcache.fence_is_shared(bigint)
IS 'internal: part of fence_check(): is it the token of a shared lock?';
REVOKE ALL ON FUNCTION mlcache.fence_is_shared(bigint) FROM PUBLIC;

CREATE FUNCTION mlcache.fence_record(name text, token bigint) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_fence_record'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.fence_record(text, bigint)
IS 'internal: part of fence_check(): stores the token, also in a read-only transaction';
REVOKE ALL ON FUNCTION mlcache.fence_record(text, bigint) FROM PUBLIC;

CREATE FUNCTION mlcache.fence_rival(name text, token bigint) RETURNS bigint
AS 'MODULE_PATHNAME', 'mlc_sql_fence_rival'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.fence_rival(text, bigint)
IS 'internal: part of fence_check(): a newer token of a lock that excludes this one, or 0';
REVOKE ALL ON FUNCTION mlcache.fence_rival(text, bigint) FROM PUBLIC;
