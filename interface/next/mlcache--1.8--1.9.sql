/* mlcache--1.8--1.9.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '1.9'" to load this file. \quit

CREATE OR REPLACE FUNCTION mlcache.lock(name text, ttl interval DEFAULT '30 s',
	wait interval DEFAULT '10 s', shared boolean DEFAULT false)
RETURNS bigint
AS 'MODULE_PATHNAME', 'mlc_sql_lock'
LANGUAGE C VOLATILE PARALLEL UNSAFE;

CREATE OR REPLACE FUNCTION mlcache.get_locked(key text, lock text DEFAULT NULL, ttl interval DEFAULT '30 s',
	wait interval DEFAULT '10 s', shared boolean DEFAULT false)
RETURNS text
AS 'MODULE_PATHNAME', 'mlc_sql_get_locked'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.get_locked(text, text, interval, interval, boolean)
IS 'does what lock() and then get() do. Without the name of a lock, it locks the key in all its spellings';

-- It is replaced in place, so the views and functions that use it stay.
CREATE OR REPLACE FUNCTION mlcache.wait_applied(version text DEFAULT mlcache.last_commit_version(),
	timeout interval DEFAULT '10 s')
RETURNS boolean
AS 'MODULE_PATHNAME', 'mlc_wait_applied'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.wait_applied(text, interval)
IS 'waits until every commit up to the version, by default this session''s last, has reached all servers. Returns false on a timeout. A NULL timeout means no limit';
