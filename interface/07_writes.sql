-- Writing to the cache, as part of the transaction.

CREATE FUNCTION mlcache.set(key text, value text, ttl interval DEFAULT NULL,
	tags text[] DEFAULT NULL)
RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_set'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.set(text, text, interval, text[])
IS 'stores a value when the transaction commits. The key must not belong to a rule';
REVOKE ALL ON FUNCTION mlcache.set(text, text, interval, text[]) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.set(text, text, interval, text[]) TO mlcache_writer, mlcache_admin;

CREATE FUNCTION mlcache.touch(key text, ttl interval DEFAULT NULL) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_touch'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.touch(text, interval)
IS 'gives a value of set() a new time to live when the transaction commits. With NULL it never expires';
REVOKE ALL ON FUNCTION mlcache.touch(text, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.touch(text, interval) TO mlcache_writer, mlcache_admin;

CREATE FUNCTION mlcache.delete(key text) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_delete'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.delete(text)
IS 'removes what is cached under a key, if and when the transaction commits';
REVOKE ALL ON FUNCTION mlcache.delete(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.delete(text) TO mlcache_writer, mlcache_admin;

CREATE FUNCTION mlcache.invalidate(key text) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_invalidate'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.invalidate(text)
IS 'invalidates a key of a rule, set() or fetch() when the transaction commits';
REVOKE ALL ON FUNCTION mlcache.invalidate(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.invalidate(text) TO mlcache_writer, mlcache_admin;

CREATE FUNCTION mlcache.invalidate_tag(tag text) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_invalidate_tag'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.invalidate_tag(text)
IS 'invalidates all entries with the tag when the transaction commits';
REVOKE ALL ON FUNCTION mlcache.invalidate_tag(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.invalidate_tag(text) TO mlcache_writer, mlcache_admin;

CREATE FUNCTION mlcache.invalidate_pattern(glob text) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_invalidate_pattern'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.invalidate_pattern(text)
IS 'invalidates all keys that match a Redis glob when the transaction commits. This scans all of Redis, where the keys of fetch() begin with a digest';
REVOKE ALL ON FUNCTION mlcache.invalidate_pattern(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.invalidate_pattern(text) TO mlcache_writer, mlcache_admin;
