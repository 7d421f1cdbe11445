/* mlcache--1.4--1.5.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '1.5'" to load this file. \quit

-- Descriptions of unchanged objects

COMMENT ON FUNCTION mlcache.resume(name)
IS 'resumes delivery to a paused server';
COMMENT ON FUNCTION mlcache.take_over(name)
IS 'makes this database the owner of a server''s namespace and keys, in place of another database. Returns false if no other database owns them';
COMMENT ON FUNCTION mlcache.claim_prefix()
IS 'returns the prefix of the name that identifies this database in Redis. A copy of the database has a different one';
COMMENT ON FUNCTION mlcache.forget_server(name)
IS 'stops trying to clean up each Redis that this server used to point to. Returns how many there were';
COMMENT ON FUNCTION mlcache.surrogate_key(text)
IS 'encodes a key or tag for the response header by which an HTTP cache purges a page';
COMMENT ON FUNCTION mlcache.disable()
IS 'makes reads in this database bypass the caches, and lets strong commits succeed without Redis';
COMMENT ON FUNCTION mlcache.attach_query(text, text, text, interval, regclass[], text, text, text, text, interval, name[], interval)
IS 'caches the result of a query under a key template. Returns a row for each table, which says how mlcache finds the keys that a change affects';
COMMENT ON VIEW mlcache.document_sources
IS 'shows, for each table of an attached query, how mlcache finds the keys that a changed row affects';
COMMENT ON FUNCTION mlcache.advise(int)
IS 'lists the statements in pg_stat_statements that would gain most from a cache, each with the SQL that would cache it';
COMMENT ON FUNCTION mlcache.get(text, interval, text)
IS 'returns the cached value of a key, and loads it from the table on a miss. Returns NULL if there is no such row. The value lags by at most max_age, and shows at least the commit min_version';
COMMENT ON FUNCTION mlcache.get_row(anyelement, VARIADIC "any")
IS 'reads a row through the cache, and returns it with the table''s row type. Pass the values of the key''s columns, as in get_row(NULL::product, 42)';
COMMENT ON FUNCTION mlcache.fetch(text, text, text[], interval, text[])
IS 'returns a query''s rows as a JSON array, and caches them for this role until the ttl ends, or the key or one of the tags is invalidated. Pass the values of $1, $2 and so on as texts in params';
COMMENT ON FUNCTION mlcache.is_strong(text)
IS 'whether the key belongs to a strong rule';
COMMENT ON FUNCTION mlcache.last_read()
IS 'tells where this session''s last read came from: L1 (shared memory), L2 (Redis), stale (an invalidated entry), load (the table, now cached) or row (the table, not cached). A cached value shows all commits up to the returned version';
COMMENT ON FUNCTION mlcache.warm(regclass, text, bigint)
IS 'loads the rows that match the filter into the cache, at most max_rows for each rule. Returns how many entries it stored';
COMMENT ON FUNCTION mlcache.fill_version()
IS 'returns a version that is at least as new as every commit that this transaction has seen, and makes sure that WAL is flushed up to it. A client calls it in or after the query that loads a value, and passes the result to the Redis function mlc_fill as its argument hi';
COMMENT ON FUNCTION mlcache.wait_applied(text, interval)
IS 'waits until every commit up to the version has reached all servers. Returns false on a timeout. A NULL timeout means no limit';
COMMENT ON FUNCTION mlcache.query(text, text[], interval, interval, text)
IS 'returns a query''s rows as a JSON array, and caches them for this role until something that it has read changes. Its tables must be watched. Pass the values of $1, $2 and so on as texts in params';
COMMENT ON VIEW mlcache.stat_read_sets
IS 'the use of the shared memory that tracks what cached queries have read';
COMMENT ON VIEW mlcache.stat_queries
IS 'hits, misses and invalidations of each cached query of watched tables, for each role';
COMMENT ON FUNCTION mlcache.watch(regclass)
IS 'allows queries of a table to be cached. For a view, it watches the tables under it. Returns how many tables were not watched before';
COMMENT ON FUNCTION mlcache.begin_recording(text, text[], interval, text, boolean)
IS 'starts recording what this transaction reads, so that the application can cache a value that it computes from those reads. Returns the Redis key for the value';
COMMENT ON FUNCTION mlcache.end_recording(text, text[], text, boolean)
IS 'ends a recording. If it returns fill as true, the application may store the value. The value is invalidated when something that was read changes, or one of the entries listed in the argument used is invalidated';
COMMENT ON FUNCTION mlcache.set(text, text, interval, text[])
IS 'stores a value when the transaction commits. The key must not belong to a rule';
COMMENT ON FUNCTION mlcache.touch(text, interval)
IS 'gives a value of set() a new time to live when the transaction commits. With NULL it never expires';
COMMENT ON FUNCTION mlcache.invalidate(text)
IS 'invalidates a key of a rule, set() or fetch() when the transaction commits';
COMMENT ON FUNCTION mlcache.invalidate_tag(text)
IS 'invalidates all entries with the tag when the transaction commits';
COMMENT ON FUNCTION mlcache.invalidate_pattern(text)
IS 'invalidates all keys that match a Redis glob when the transaction commits. This scans every key in Redis';
COMMENT ON FUNCTION mlcache.lock_acquire(text, interval, interval, boolean)
IS 'takes a lock, and holds it until you release it or the session ends. Returns its fencing token, or NULL if the wait timed out';
COMMENT ON FUNCTION mlcache.lock_acquire_xact(text, interval, interval, boolean)
IS 'like lock_acquire(), but holds the lock until the transaction ends or rolls back to an earlier savepoint';
COMMENT ON FUNCTION mlcache.lock_release(text)
IS 'releases a lock that this session holds';
COMMENT ON FUNCTION mlcache.lock_renew(text, interval)
IS 'renews a lock now, optionally with a new ttl. Returns when it would expire without another renewal';
COMMENT ON FUNCTION mlcache.lock_holders(text)
IS 'asks Redis who holds a lock or any lock below its path. The answer includes programs outside PostgreSQL';
COMMENT ON FUNCTION mlcache.lock_token()
IS 'returns a fencing token for a program that has taken a lock directly in Redis. Take the lock, call this, and renew the lock before you use the token';
COMMENT ON FUNCTION mlcache.lock_token(boolean)
IS 'like lock_token(), but can return a token for a shared lock. Shared tokens do not make each other fail fence_check()';
COMMENT ON FUNCTION mlcache.fence_check(text, bigint)
IS 'raises SQLSTATE ML002 if a newer token has been checked for a conflicting lock, and otherwise returns true. Conflicting checks then wait until this transaction ends';
COMMENT ON FUNCTION mlcache.fence_guard()
IS 'a BEFORE trigger that calls fence_check(). It builds the lock''s name from the row, and takes the token from a column';
COMMENT ON FUNCTION mlcache.merge(text, jsonb)
IS 'queues changes for the row with this key, without locking the row. After the commit, each is combined with its column by the column''s merge rule';
COMMENT ON FUNCTION mlcache.flush(regclass)
IS 'waits until all changes that were queued earlier have reached the table, or mlcache.rejected';
COMMENT ON FUNCTION mlcache.retry(bigint, jsonb)
IS 'tries a change from mlcache.rejected again, and removes it from that list. Pass changes to write corrected values instead';
COMMENT ON FUNCTION mlcache.undo(bigint)
IS 'restores the value that lost a conflict, and removes that conflict from mlcache.conflicts';
COMMENT ON VIEW mlcache.sites IS 'the state and replication progress of each site, as far as this site knows';
COMMENT ON FUNCTION mlcache.site_expect
IS 'announces a new site, so that all sites keep the changes that it will need, however long its initial copy takes';
COMMENT ON FUNCTION mlcache.site_leave
IS 'sends this site''s last changes, and ends its membership. If the membership has already ended, it removes what this database knows about sites';
COMMENT ON FUNCTION mlcache.site_send
IS 'sends every row of a table to all sites, where it replaces the row with the same key. Returns the number of rows';
COMMENT ON FUNCTION mlcache.site_audit
IS 'compares a shared table with the other sites, and returns a row for each difference. With repair, it changes their rows to match this site''s';
COMMENT ON FUNCTION mlcache.lines(text)
IS 'lists the caches that have a key, each with its state: Modified, Exclusive, Shared or Invalid';
COMMENT ON VIEW mlcache.stat_near
IS 'the activity of each server''s near caches, and how long strong commits have waited for them';
COMMENT ON VIEW mlcache.near_caches
IS 'the near caches that may currently serve strong keys, and for how long';
COMMENT ON FUNCTION mlcache.check_setup()
IS 'checks each prerequisite of mlcache, and gives a fix for those that are not met';
COMMENT ON FUNCTION mlcache.audit(regclass, double precision, boolean)
IS 'compares a table''s cached values with its rows, and returns a row for each bad entry. With repair, it removes those entries when the transaction commits';
COMMENT ON FUNCTION mlcache.health()
IS 'returns a row for each problem, worst first, with advice on how to fix it. Returns no rows when all is well';
COMMENT ON FUNCTION mlcache.report()
IS 'returns the findings and statistics as one HTML page';
COMMENT ON VIEW mlcache.consistency
IS 'how many cached values audits have found wrong, and how long commits take to reach Redis';
COMMENT ON VIEW mlcache.stat
IS 'the count and latency of each kind of operation';
COMMENT ON VIEW mlcache.stat_rules
IS 'the changes, hits and misses of each rule';
COMMENT ON VIEW mlcache.stat_l1
IS 'the size, hits and evictions of the cache in shared memory, for all databases together';
COMMENT ON VIEW mlcache.stat_progress
IS 'long-running work, and work that has failed within the last hour';
COMMENT ON VIEW mlcache.stat_history
IS 'lag, hits and other statistics for each second of the last ten minutes, and each minute of the last day';
COMMENT ON FUNCTION mlcache.cache_results(boolean, regnamespace[], regclass[])
IS 'turns the result cache on for this database, or off if you pass false. Each call replaces the arguments of the previous one, and empties the cache';
COMMENT ON VIEW mlcache.result_payoff
IS 'shows whether the result cache saves more time than it costs. It also lists the ten statements that could gain most, with why they miss and how to fix that';
COMMENT ON VIEW mlcache.stat_result_history
IS 'the hits, misses, savings and costs of the result cache for each interval of mlcache.stat_history';

-- DDL

CREATE OR REPLACE FUNCTION mlcache.on_ddl() RETURNS event_trigger
AS 'MODULE_PATHNAME', 'mlc_on_ddl'
LANGUAGE C SECURITY DEFINER
SET search_path = pg_catalog, pg_temp
SET jit = off;

-- Rules

ALTER TABLE mlcache.rule DROP CONSTRAINT rule_action_check,
	ADD CONSTRAINT rule_action_check
	CHECK (action IN ('invalidate', 'update', 'replicate', 'refresh', 'delete'));

CREATE FUNCTION mlcache.preview(relation regclass, key text, action text DEFAULT 'delete',
	servers name[] DEFAULT NULL, timeout interval DEFAULT '2 s',
	OUT server name, OUT matching bigint, OUT without_row bigint, OUT complete boolean,
	OUT examples text[], OUT examples_without_row text[],
	OUT nearest text[], OUT other_databases int[])
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_sql_preview'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.preview
IS 'samples each Redis for the keys that a rule with this template would delete, and changes nothing';

-- Servers, commits and locks

-- Read sets

COMMENT ON FUNCTION mlcache.explain_reads(text, text[], interval)
IS 'runs a query, and shows which rows and columns its cached result would depend on, or why it would not be cached. If the result cache is on and you pass no ttl, it answers for that cache, and adds the key or a fix. If all the tables are also watched, it runs the query a second time to answer for mlcache.query()';

-- Reasons

CREATE FUNCTION mlcache.stat_get_misses(OUT query text, OUT missed_ms double precision,
	OUT hits bigint, OUT misses bigint, OUT reason text, OUT cure text, OUT harmless boolean)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_misses'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_misses()
IS 'internal: the statements of mlcache.result_payoff';

CREATE FUNCTION mlcache.stat_get_result_verify(OUT runs bigint, OUT matches bigint,
	OUT mismatches bigint, OUT inconclusive bigint, OUT forgone_ms double precision)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_result_verify'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED ROWS 1;
COMMENT ON FUNCTION mlcache.stat_get_result_verify()
IS 'internal: the counters of mlcache.result_verify';

CREATE VIEW mlcache.stat_result_verify AS
SELECT runs, matches, mismatches, inconclusive, forgone_ms FROM mlcache.stat_get_result_verify();
COMMENT ON VIEW mlcache.stat_result_verify
IS 'how many hits mlcache.result_verify has checked, and how many were wrong';
GRANT SELECT ON mlcache.stat_result_verify TO PUBLIC;

CREATE OR REPLACE VIEW mlcache.result_payoff AS
SELECT item, pg_catalog.round(ms::numeric, 1) AS ms, hits, misses, reason, cure
FROM (SELECT part.*, NULL AS reason, NULL AS cure
	  FROM mlcache.stat_result_totals t, LATERAL (SELECT t.spent_ms OPERATOR(pg_catalog.+) t.recheck_ms) readers (ms), LATERAL (VALUES
		(1, 'saved by hits', t.saved_ms, t.hits, NULL),
		(2, 'spent by readers', readers.ms, NULL, t.misses OPERATOR(pg_catalog.+) t.skipped),
		(3, 'spent by writers', t.writers_ms, NULL, NULL),
		(4, 'net gain', t.saved_ms OPERATOR(pg_catalog.-) readers.ms OPERATOR(pg_catalog.-) t.writers_ms, NULL, NULL)
	  ) part (place, item, ms, hits, misses)
	  UNION ALL
	  SELECT 5, 'savings forgone by result_verify', forgone_ms, runs, NULL, NULL, NULL
	  FROM mlcache.stat_result_verify WHERE runs OPERATOR(pg_catalog.>) 0
	  UNION ALL
	  (SELECT CASE WHEN harmless THEN 7 ELSE 6 END, query, missed_ms, hits, misses, reason, cure
	   FROM mlcache.stat_get_misses() ORDER BY 1, missed_ms DESC LIMIT 10)) lines
ORDER BY place, lines.ms DESC;

-- The result cache

CREATE FUNCTION mlcache.stat_get_statements(
	OUT userid oid, OUT dbid oid, OUT queryid bigint, OUT query text, OUT last_reason text,
	OUT hits bigint, OUT misses bigint, OUT fills bigint, OUT skipped bigint, OUT saved_ms double precision,
	OUT rechecked bigint, OUT recheck_ms double precision, OUT spent_ms double precision,
	OUT missed_ms double precision, OUT main_reason text, OUT cure text,
	OUT maintained bigint)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_results'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_statements()
IS 'internal: counters of the result cache, one row for each role and query';

CREATE OR REPLACE VIEW mlcache.stat_results AS
SELECT userid, dbid, queryid, query, hits, misses, fills, skipped, saved_ms, last_reason, rechecked, recheck_ms,
	   spent_ms, missed_ms, main_reason, cure, maintained
FROM mlcache.stat_get_statements();
COMMENT ON VIEW mlcache.stat_results
IS 'the hits, misses, savings and costs of the result cache for each role and query';

CREATE FUNCTION mlcache.stat_get_statement_totals(OUT active boolean,
	OUT hits bigint, OUT misses bigint, OUT fills bigint, OUT skipped bigint, OUT saved_ms double precision,
	OUT rechecked bigint, OUT recheck_ms double precision, OUT spent_ms double precision, OUT writers_ms double precision,
	OUT maintained bigint)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_result_totals'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED ROWS 1;
COMMENT ON FUNCTION mlcache.stat_get_statement_totals()
IS 'internal: the sums of the result cache';

CREATE OR REPLACE VIEW mlcache.stat_result_totals AS
SELECT active, hits, misses, fills, skipped, saved_ms, rechecked, recheck_ms, spent_ms, writers_ms, maintained
FROM mlcache.stat_get_statement_totals();
COMMENT ON VIEW mlcache.stat_result_totals
IS 'whether the result cache serves this database, the sums of mlcache.stat_results, and the time that writers have spent for it';
