-- Reading through the cache.

CREATE FUNCTION mlcache.get(key text, max_age interval DEFAULT NULL,
	min_version text DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'mlc_sql_get'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.get(text, interval, text)
IS 'returns the cached value of a key, and loads it from the table on a miss. Returns NULL if there is no such row. The value lags by at most max_age, and shows at least the commit min_version';

CREATE FUNCTION mlcache.mget(keys text[], max_age interval DEFAULT NULL,
	min_version text DEFAULT NULL)
RETURNS TABLE (key text, value text)
AS 'MODULE_PATHNAME', 'mlc_sql_mget'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.mget(text[], interval, text)
IS 'get() for many keys at once, in the order asked for';

CREATE FUNCTION mlcache.get_row(base anyelement, VARIADIC keys "any")
RETURNS anyelement
AS 'MODULE_PATHNAME', 'mlc_sql_get_row'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.get_row(anyelement, VARIADIC "any")
IS 'reads a row through the cache, and returns it with the table''s row type. Pass the values of the key''s columns, as in get_row(NULL::product, 42)';

CREATE FUNCTION mlcache.exists(key text) RETURNS boolean
AS 'MODULE_PATHNAME', 'mlc_sql_exists'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.exists(text)
IS 'whether get() would find a value for the key';

CREATE FUNCTION mlcache.fetch(key text, query text,
	params text[] DEFAULT NULL, ttl interval DEFAULT NULL,
	tags text[] DEFAULT NULL)
RETURNS json
AS 'MODULE_PATHNAME', 'mlc_sql_fetch'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.fetch(text, text, text[], interval, text[])
IS 'returns a query''s rows as a JSON array, and caches them for this role until the ttl ends, or the key or one of the tags is invalidated. Pass the values of $1, $2 and so on as texts in params';

CREATE FUNCTION mlcache.is_strong(key text) RETURNS boolean
AS 'MODULE_PATHNAME', 'mlc_sql_is_strong'
LANGUAGE C STRICT STABLE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.is_strong(text)
IS 'whether the key belongs to a strong rule';

CREATE FUNCTION mlcache.last_read(OUT source text, OUT version text)
RETURNS record
AS 'MODULE_PATHNAME', 'mlc_sql_last_read'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.last_read()
IS 'tells where this session''s last read came from: L1 (shared memory), L2 (Redis), stale (an invalidated entry), load (the table, now cached) or row (the table, not cached). A cached value shows all commits up to the returned version';

CREATE FUNCTION mlcache.warm(relation regclass, filter text DEFAULT NULL,
	max_rows bigint DEFAULT NULL)
RETURNS bigint
AS 'MODULE_PATHNAME', 'mlc_sql_warm'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.warm(regclass, text, bigint)
IS 'loads the rows that match the filter into the cache, at most max_rows for each rule. Returns how many entries it stored';

-- ---------------------------------------------------------------------
-- Reading one's own writes across connections
-- ---------------------------------------------------------------------

CREATE FUNCTION mlcache.last_commit_version() RETURNS text
AS 'MODULE_PATHNAME', 'mlc_last_commit_version'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.last_commit_version()
IS 'version of this session''s last commit that wrote something, or NULL';

CREATE FUNCTION mlcache.fill_version() RETURNS text
AS 'MODULE_PATHNAME', 'mlc_fill_version'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.fill_version()
IS 'returns a version that is at least as new as every commit that this transaction has seen, and makes sure that WAL is flushed up to it. A client calls it in or after the query that loads a value, and passes the result to the Redis function mlc_fill as its argument hi';

CREATE FUNCTION mlcache.wait_applied(version text DEFAULT mlcache.last_commit_version(),
	timeout interval DEFAULT '10 s')
RETURNS boolean
AS 'MODULE_PATHNAME', 'mlc_wait_applied'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.wait_applied(text, interval)
IS 'waits until every commit up to the version, by default this session''s last, has reached all servers. Returns false on a timeout. A NULL timeout means no limit';
