/* mlcache--1.7--1.8.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '1.8'" to load this file. \quit

CREATE FUNCTION mlcache.compare(relation regclass, key text, copies jsonb DEFAULT NULL,
	sample double precision DEFAULT 1, servers name[] DEFAULT NULL)
RETURNS TABLE (server name, key text, class text, field text, equal bigint, compared bigint)
AS 'MODULE_PATHNAME', 'mlc_sql_compare'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.compare
IS 'compares the values that an application has cached with their rows, and needs no rule';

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
