-- Read sets: watched tables, cached queries and recordings.

CREATE FUNCTION mlcache.watch_rows() RETURNS trigger
AS 'MODULE_PATHNAME', 'mlc_watch_rows'
LANGUAGE C;
COMMENT ON FUNCTION mlcache.watch_rows()
IS 'internal: names the tags of changed rows; its triggers are made by mlcache.watch()';

CREATE FUNCTION mlcache.query(query text, params text[] DEFAULT NULL,
	ttl interval DEFAULT NULL, max_age interval DEFAULT NULL,
	min_version text DEFAULT NULL)
RETURNS json
AS 'MODULE_PATHNAME', 'mlc_sql_query'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.query(text, text[], interval, interval, text)
IS 'returns a query''s rows as a JSON array, and caches them for this role until something that it has read changes. Its tables must be watched. Pass the values of $1, $2 and so on as texts in params';

CREATE FUNCTION mlcache.stat_get_read_sets(
	OUT budget bigint, OUT used bigint, OUT used_here bigint, OUT entries bigint,
	OUT registered bigint, OUT overtaken bigint, OUT no_room bigint, OUT evicted bigint)
RETURNS record
AS 'MODULE_PATHNAME', 'mlc_stat_get_read_sets'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_read_sets()
IS 'internal: size and counters of the directory of read sets';
REVOKE ALL ON FUNCTION mlcache.stat_get_read_sets() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.stat_get_read_sets() TO pg_monitor, mlcache_admin;

CREATE VIEW mlcache.stat_read_sets AS
SELECT budget, used, used_here, entries, registered, overtaken, no_room, evicted
FROM mlcache.stat_get_read_sets();
COMMENT ON VIEW mlcache.stat_read_sets
IS 'the use of the shared memory that tracks what cached queries have read';
GRANT SELECT ON mlcache.stat_read_sets TO pg_monitor, mlcache_admin;

CREATE FUNCTION mlcache.stat_get_queries(
	OUT roleid oid, OUT kind text, OUT query text, OUT hits_l1 bigint,
	OUT hits_l2 bigint, OUT misses bigint, OUT fills bigint,
	OUT not_cached bigint, OUT removed bigint, OUT evicted bigint,
	OUT last_reason text, OUT tables oid[], OUT removals bigint[])
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_queries'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_queries()
IS 'internal: counters, one row for each role and query';

CREATE VIEW mlcache.stat_queries AS
SELECT roleid::pg_catalog.regrole AS role, kind, query, hits_l1, hits_l2, misses, fills,
	   not_cached, last_reason, removed,
	   (SELECT pg_catalog.jsonb_object_agg(t::pg_catalog.regclass::pg_catalog.text, n)
		FROM ROWS FROM (pg_catalog.unnest(tables), pg_catalog.unnest(removals)) u (t, n)) AS removed_by,
	   evicted
FROM mlcache.stat_get_queries();
COMMENT ON VIEW mlcache.stat_queries
IS 'hits, misses and invalidations of each cached query of watched tables, for each role';
GRANT SELECT ON mlcache.stat_queries TO PUBLIC;

CREATE FUNCTION mlcache.watch(relation regclass) RETURNS int
AS 'MODULE_PATHNAME', 'mlc_sql_watch'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.watch(regclass)
IS 'allows queries of a table to be cached. For a view, it watches the tables under it. Returns how many tables were not watched before';

CREATE FUNCTION mlcache.unwatch(relation regclass) RETURNS int
AS 'MODULE_PATHNAME', 'mlc_sql_unwatch'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.unwatch(regclass)
IS 'undoes mlcache.watch(), and removes the entries that have read the tables; returns how many were watched';

CREATE FUNCTION mlcache.watch_schema(schema regnamespace) RETURNS int
AS 'MODULE_PATHNAME', 'mlc_sql_watch_schema'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.watch_schema(regnamespace)
IS 'watches the tables that a schema has now; returns how many were not watched before';

CREATE FUNCTION mlcache.unwatch_schema(schema regnamespace) RETURNS int
AS 'MODULE_PATHNAME', 'mlc_sql_unwatch_schema'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.unwatch_schema(regnamespace)
IS 'unwatches the tables of a schema; returns how many were watched';

CREATE VIEW mlcache.watched AS
SELECT c.oid::pg_catalog.regclass AS relation,
	   t.tgenabled OPERATOR(pg_catalog.=) 'A' AND c.relpersistence OPERATOR(pg_catalog.=) 'p'
		   AND c.relkind OPERATOR(pg_catalog.<>) 'f' AS active
FROM pg_catalog.pg_trigger t JOIN pg_catalog.pg_class c ON c.oid OPERATOR(pg_catalog.=) t.tgrelid
WHERE t.tgfoid OPERATOR(pg_catalog.=) 'mlcache.watch_rows()'::pg_catalog.regprocedure::pg_catalog.oid;
COMMENT ON VIEW mlcache.watched
IS 'watched tables and their partitions; queries of one that is not active are not cached';
GRANT SELECT ON mlcache.watched TO PUBLIC;

CREATE FUNCTION mlcache.explain_reads(query text, params text[] DEFAULT NULL,
	ttl interval DEFAULT NULL)
RETURNS TABLE (relation regclass, column_name text, value text, columns text[], reason text)
AS 'MODULE_PATHNAME', 'mlc_sql_explain_reads'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.explain_reads(text, text[], interval)
IS 'runs a query, and shows which rows and columns its cached result would depend on, or why it would not be cached. If the result cache is on and you pass no ttl, it answers for that cache, and also says what the cache key consists of or how to get the query cached. If all the tables are also watched, it runs the query a second time to answer for mlcache.query()';

CREATE FUNCTION mlcache.begin_recording(name text, scope text[] DEFAULT NULL,
	ttl interval DEFAULT NULL, label text DEFAULT NULL, page boolean DEFAULT false)
RETURNS text
AS 'MODULE_PATHNAME', 'mlc_sql_begin_recording'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.begin_recording(text, text[], interval, text, boolean)
IS 'starts recording what this transaction reads, so that the application can cache a value that it computes from those reads. Returns the Redis key for the value';

CREATE FUNCTION mlcache.end_recording(key text, used text[] DEFAULT NULL,
	applied text DEFAULT NULL, keep boolean DEFAULT true,
	OUT fill boolean, OUT hi text, OUT surrogate_keys text[], OUT reason text)
RETURNS record
AS 'MODULE_PATHNAME', 'mlc_sql_end_recording'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.end_recording(text, text[], text, boolean)
IS 'ends a recording. If it returns fill as true, the application may store the value. The value is invalidated when something that was read changes, or one of the entries listed in the argument used is invalidated';
