-- Writing to the cache, as part of the transaction.

CREATE FUNCTION mlcache.set(key text, value text, ttl interval DEFAULT NULL,
	tags text[] DEFAULT NULL)
RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_set'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.set(text, text, interval, text[])
IS 'caches a value under a key that no rule gives, if and when the transaction commits';
REVOKE ALL ON FUNCTION mlcache.set(text, text, interval, text[]) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.set(text, text, interval, text[]) TO mlcache_writer, mlcache_admin;

CREATE FUNCTION mlcache.touch(key text, ttl interval DEFAULT NULL) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_touch'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.touch(text, interval)
IS 'gives the entry of a key that no rule gives another time to live, if and when the transaction commits; NULL: for ever';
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
IS 'removes what is cached under a key, be it a row''s, set or fetched, if and when the transaction commits';
REVOKE ALL ON FUNCTION mlcache.invalidate(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.invalidate(text) TO mlcache_writer, mlcache_admin;

CREATE FUNCTION mlcache.invalidate_tag(tag text) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_invalidate_tag'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.invalidate_tag(text)
IS 'removes all that was filled with a tag, if and when the transaction commits';
REVOKE ALL ON FUNCTION mlcache.invalidate_tag(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.invalidate_tag(text) TO mlcache_writer, mlcache_admin;

CREATE FUNCTION mlcache.invalidate_pattern(glob text) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_invalidate_pattern'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.invalidate_pattern(text)
IS 'removes all that is cached under keys that match a glob of Redis, if and when the transaction commits; looks at every key there is';
REVOKE ALL ON FUNCTION mlcache.invalidate_pattern(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.invalidate_pattern(text) TO mlcache_writer, mlcache_admin;
