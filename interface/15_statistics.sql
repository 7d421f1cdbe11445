-- Counters.  Each view reads an internal function.

CREATE FUNCTION mlcache.stat_get_operations(
	OUT operation text, OUT count bigint, OUT p50 double precision,
	OUT p99 double precision, OUT p999 double precision,
	OUT max double precision, OUT mean double precision,
	OUT since timestamptz)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_operations'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_operations()
IS 'internal: how often and how fast, one row an operation; ms';
REVOKE ALL ON FUNCTION mlcache.stat_get_operations() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.stat_get_operations() TO pg_monitor, mlcache_admin;

CREATE VIEW mlcache.stat AS
SELECT operation, count, p50, p99, p999, max, mean, since
FROM mlcache.stat_get_operations();
COMMENT ON VIEW mlcache.stat
IS 'the count and latency of each kind of operation';
GRANT SELECT ON mlcache.stat TO pg_monitor, mlcache_admin;

CREATE FUNCTION mlcache.stat_get_servers(
	OUT serverid oid, OUT state text, OUT applied text, OUT lag_bytes bigint,
	OUT lag_ms double precision, OUT lag_ms_max double precision,
	OUT retained_bytes bigint, OUT batches bigint, OUT invalidated bigint,
	OUT updated bigint, OUT skipped bigint, OUT purges bigint,
	OUT errors bigint, OUT reconnects bigint, OUT last_error text,
	OUT last_error_at timestamptz,
	OUT catch_up_done bigint, OUT catch_up_total bigint,
	OUT catch_up_rate double precision)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_servers'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_servers()
IS 'internal: the relay''s counters, one row a server';
REVOKE ALL ON FUNCTION mlcache.stat_get_servers() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.stat_get_servers() TO pg_monitor, mlcache_admin;

CREATE VIEW mlcache.stat_servers AS
SELECT s.srvname AS server, coalesce(t.state, 'no relay') AS state,
	   t.applied, t.lag_bytes, t.lag_ms, t.lag_ms_max, t.retained_bytes,
	   t.batches, t.invalidated, t.updated, t.skipped, t.purges, t.errors,
	   t.reconnects, t.last_error, t.last_error_at
FROM pg_catalog.pg_foreign_server s
	JOIN pg_catalog.pg_foreign_data_wrapper w
		ON w.oid OPERATOR(pg_catalog.=) s.srvfdw
		   AND w.fdwname OPERATOR(pg_catalog.=) 'mlcache'
	LEFT JOIN mlcache.stat_get_servers() t
		ON t.serverid OPERATOR(pg_catalog.=) s.oid;
COMMENT ON VIEW mlcache.stat_servers
IS 'state, lag and counters of each Redis server';
GRANT SELECT ON mlcache.stat_servers TO pg_monitor, mlcache_admin;

CREATE FUNCTION mlcache.stat_get_nodes(
	OUT serverid oid, OUT node text, OUT state text, OUT applied text,
	OUT invalidated bigint, OUT updated bigint, OUT purges bigint,
	OUT errors bigint, OUT reconnects bigint, OUT last_error text,
	OUT last_error_at timestamptz)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_nodes'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_nodes()
IS 'internal: the relay''s counters, one row a master of a Redis Cluster';
REVOKE ALL ON FUNCTION mlcache.stat_get_nodes() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.stat_get_nodes() TO pg_monitor, mlcache_admin;

CREATE VIEW mlcache.stat_nodes AS
SELECT s.srvname AS server, t.node, t.state, t.applied, t.invalidated, t.updated,
	   t.purges, t.errors, t.reconnects, t.last_error, t.last_error_at
FROM mlcache.stat_get_nodes() t
	JOIN pg_catalog.pg_foreign_server s
		ON s.oid OPERATOR(pg_catalog.=) t.serverid;
COMMENT ON VIEW mlcache.stat_nodes
IS 'state and counters of each master of a Redis Cluster';
REVOKE ALL ON mlcache.stat_nodes FROM PUBLIC;
GRANT SELECT ON mlcache.stat_nodes TO pg_monitor, mlcache_admin;

CREATE FUNCTION mlcache.stat_get_rules(
	OUT rule int, OUT events bigint, OUT null_keys bigint, OUT purges bigint,
	OUT hits_l1 bigint, OUT hits_l2 bigint, OUT misses bigint,
	OUT bypassed bigint, OUT fills bigint, OUT refused bigint)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_rules'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_rules()
IS 'internal: counters, one row a rule';
REVOKE ALL ON FUNCTION mlcache.stat_get_rules() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.stat_get_rules() TO pg_monitor, mlcache_admin;

CREATE VIEW mlcache.stat_rules AS
SELECT r.id, r.relation, r.key,
	   coalesce(t.events, 0) AS events,
	   coalesce(t.null_keys, 0) AS null_keys,
	   coalesce(t.purges, 0) AS purges,
	   coalesce(t.hits_l1, 0) AS hits_l1,
	   coalesce(t.hits_l2, 0) AS hits_l2,
	   coalesce(t.misses, 0) AS misses,
	   pg_catalog.round((t.hits_l1 OPERATOR(pg_catalog.+) t.hits_l2)
		   OPERATOR(pg_catalog./) nullif(t.hits_l1 OPERATOR(pg_catalog.+) t.hits_l2
			   OPERATOR(pg_catalog.+) t.misses, 0)::numeric, 4) AS hit_ratio,
	   coalesce(t.bypassed, 0) AS bypassed,
	   coalesce(t.fills, 0) AS fills,
	   coalesce(t.refused, 0) AS refused
FROM (SELECT id, relation, key FROM mlcache.rule
	WHERE id OPERATOR(pg_catalog.>) 0
		AND id OPERATOR(pg_catalog.<>) ALL (SELECT pg_catalog.unnest(source_rules) FROM mlcache.document)
	UNION ALL VALUES (0, NULL::regclass, 'free keys'), (-1, NULL, 'fetch')) r
	LEFT JOIN mlcache.stat_get_rules() t ON t.rule OPERATOR(pg_catalog.=) r.id
WHERE r.id OPERATOR(pg_catalog.>) 0
	OR t.events OPERATOR(pg_catalog.+) t.hits_l1 OPERATOR(pg_catalog.+) t.hits_l2
		OPERATOR(pg_catalog.+) t.misses OPERATOR(pg_catalog.+) t.bypassed OPERATOR(pg_catalog.>) 0;
COMMENT ON VIEW mlcache.stat_rules
IS 'the changes, hits and misses of each rule';
GRANT SELECT ON mlcache.stat_rules TO pg_monitor, mlcache_admin;

CREATE FUNCTION mlcache.stat_get_l1(
	OUT budget bigint, OUT used bigint, OUT lines bigint,
	OUT line_bytes bigint, OUT payload bigint, OUT hits bigint,
	OUT misses bigint, OUT fills bigint, OUT refused bigint,
	OUT evictions bigint, OUT closed bigint)
RETURNS record
AS 'MODULE_PATHNAME', 'mlc_stat_get_l1'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_l1()
IS 'internal: counters of the cache in shared memory';
REVOKE ALL ON FUNCTION mlcache.stat_get_l1() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.stat_get_l1() TO pg_monitor, mlcache_admin;

CREATE VIEW mlcache.stat_l1 AS
SELECT budget, used, lines, payload,
	   round(payload OPERATOR(pg_catalog./) nullif(line_bytes, 0)::numeric, 3) AS payload_share,
	   hits, misses,
	   round(hits OPERATOR(pg_catalog./) nullif(hits OPERATOR(pg_catalog.+) misses, 0)::numeric, 4) AS hit_ratio,
	   fills, refused, evictions, closed
FROM mlcache.stat_get_l1();
COMMENT ON VIEW mlcache.stat_l1
IS 'the size, hits and evictions of the cache in shared memory, for all databases together';
GRANT SELECT ON mlcache.stat_l1 TO pg_monitor, mlcache_admin;

CREATE FUNCTION mlcache.stat_get_progress(
	OUT pid int, OUT activity text, OUT relid oid, OUT done bigint,
	OUT total bigint, OUT rate double precision, OUT state text,
	OUT ended timestamptz)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_progress'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_progress()
IS 'internal: long-running calls of sessions';
REVOKE ALL ON FUNCTION mlcache.stat_get_progress() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.stat_get_progress() TO pg_monitor, mlcache_admin;

CREATE VIEW mlcache.stat_progress AS
SELECT 'catch-up' AS activity, s.srvname::text AS object,
	   t.catch_up_done AS done, t.catch_up_total AS total,
	   t.catch_up_rate AS rate, 'running' AS state,
	   NULL::pg_catalog.timestamptz AS ended
FROM mlcache.stat_get_servers() t
	JOIN pg_catalog.pg_foreign_server s
		ON s.oid OPERATOR(pg_catalog.=) t.serverid
WHERE t.state OPERATOR(pg_catalog.=) 'catch-up'
UNION ALL
SELECT activity, relid::pg_catalog.regclass::text, done, total, rate, state,
	   ended
FROM mlcache.stat_get_progress();
COMMENT ON VIEW mlcache.stat_progress
IS 'long-running work, and work that has failed within the last hour';
GRANT SELECT ON mlcache.stat_progress TO pg_monitor, mlcache_admin;

CREATE FUNCTION mlcache.stat_get_history(
	OUT at timestamptz, OUT seconds int, OUT lag_ms real, OUT lag_mb real,
	OUT retained_mb real, OUT apply_p50 real, OUT apply_p99 real,
	OUT hits bigint, OUT misses bigint, OUT events bigint,
	OUT evictions bigint, OUT checked bigint, OUT violations bigint,
	OUT down int)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_history'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_history()
IS 'internal: what the monitor remembers: the last ten minutes by the second, the last day by the minute';
REVOKE ALL ON FUNCTION mlcache.stat_get_history() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.stat_get_history() TO pg_monitor, mlcache_admin;

CREATE VIEW mlcache.stat_history AS
SELECT at, seconds, lag_ms, lag_mb, retained_mb, apply_p50, apply_p99,
	   hits, misses, events, evictions, checked, violations, down
FROM mlcache.stat_get_history();
COMMENT ON VIEW mlcache.stat_history
IS 'lag, hits and other statistics for each second of the last ten minutes, and each minute of the last day';
GRANT SELECT ON mlcache.stat_history TO pg_monitor, mlcache_admin;

CREATE FUNCTION mlcache.hot_keys(n int DEFAULT 100)
RETURNS TABLE (key text, reads bigint)
AS 'MODULE_PATHNAME', 'mlc_sql_hot_keys'
LANGUAGE C STRICT VOLATILE PARALLEL SAFE;
COMMENT ON FUNCTION mlcache.hot_keys(int)
IS 'the keys of this database that are read most, estimated from a sample; older reads count less';
REVOKE ALL ON FUNCTION mlcache.hot_keys(int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.hot_keys(int) TO pg_monitor, mlcache_admin;

CREATE FUNCTION mlcache.reset_stats() RETURNS void
AS 'MODULE_PATHNAME', 'mlc_reset_stats'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.reset_stats()
IS 'sets the counters of this database to zero';
REVOKE ALL ON FUNCTION mlcache.reset_stats() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.reset_stats() TO mlcache_admin;
