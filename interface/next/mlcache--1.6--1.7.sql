/* mlcache--1.6--1.7.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '1.7'" to load this file. \quit

-- fence_check() in read-only transactions

CREATE FUNCTION mlcache.fence_record(name text, token bigint) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_fence_record'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.fence_record(text, bigint)
IS 'internal: part of fence_check(): stores the token, also in a read-only transaction';
REVOKE ALL ON FUNCTION mlcache.fence_record(text, bigint) FROM PUBLIC;

CREATE OR REPLACE FUNCTION mlcache.fence_check(name text, token bigint) RETURNS boolean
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
