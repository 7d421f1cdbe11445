/* mlcache--1.0--1.1.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '1.1'" to load this file. \quit

-- ---------------------------------------------------------------------
-- Redis servers
-- ---------------------------------------------------------------------

CREATE FUNCTION mlcache.take_over(server name) RETURNS boolean
AS 'MODULE_PATHNAME', 'mlc_take_over'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.take_over(name)
IS 'takes the namespace and the keys of a server from the database that has them; false if none has';

CREATE FUNCTION mlcache.forget_server(server name) RETURNS int
AS 'MODULE_PATHNAME', 'mlc_forget_server'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.forget_server(name)
IS 'stops trying to clear the Redis servers that a server has left; returns how many there were';

-- take_over() reaches into another database's cache, so it is for superusers.
REVOKE ALL ON FUNCTION mlcache.take_over(name), mlcache.forget_server(name) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.forget_server(name) TO mlcache_admin;

-- ---------------------------------------------------------------------
-- Rules
-- ---------------------------------------------------------------------

CREATE FUNCTION mlcache.repair_rules() RETURNS int
AS 'MODULE_PATHNAME', 'mlc_repair_rules'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.repair_rules()
IS 'completes rules that an upgrade, a restore or DDL without the library has left incomplete; returns how many things it put right';
REVOKE ALL ON FUNCTION mlcache.repair_rules() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.repair_rules() TO mlcache_admin;

SELECT mlcache.repair_rules();

CREATE FUNCTION mlcache.on_unwatched_ddl() RETURNS event_trigger
AS 'MODULE_PATHNAME', 'mlc_on_unwatched_ddl'
LANGUAGE C;
COMMENT ON FUNCTION mlcache.on_unwatched_ddl()
IS 'event trigger: where the library is not preloaded, has the rules purged later that DDL may concern';
REVOKE ALL ON FUNCTION mlcache.on_unwatched_ddl() FROM PUBLIC;

CREATE EVENT TRIGGER mlcache_unwatched_ddl ON ddl_command_end
	WHEN TAG IN ('DROP TABLE', 'DROP SCHEMA', 'DROP OWNED', 'DROP TRIGGER',
				 'ALTER TABLE', 'ALTER TYPE', 'CREATE FUNCTION', 'ALTER FUNCTION',
				 'CREATE VIEW', 'ALTER VIEW', 'REFRESH MATERIALIZED VIEW',
				 'CREATE POLICY', 'ALTER POLICY', 'DROP POLICY')
	EXECUTE FUNCTION mlcache.on_unwatched_ddl();
ALTER EVENT TRIGGER mlcache_unwatched_ddl ENABLE ALWAYS;
COMMENT ON EVENT TRIGGER mlcache_unwatched_ddl
IS 'keeps caches right through DDL while shared_preload_libraries lacks mlcache';

-- pg_dump reads every column of mlcache.rule, so the owner of the database must
-- be able to.  From here on the column holds each secret XOR this mask.  The
-- secrets themselves stay, for the transactions that are under way.
CREATE TABLE mlcache.secret_mask (mask bigint NOT NULL) WITH (user_catalog_table = true);
COMMENT ON TABLE mlcache.secret_mask
IS 'hides the secrets in mlcache.rule from those who may dump it';
REVOKE ALL ON mlcache.secret_mask FROM PUBLIC;
LOCK TABLE mlcache.rule;
ALTER TABLE mlcache.rule DISABLE TRIGGER rules_restored;
INSERT INTO mlcache.secret_mask
VALUES (pg_catalog.uuid_hash_extended(pg_catalog.gen_random_uuid(), 0));
UPDATE mlcache.rule SET secret = secret OPERATOR(pg_catalog.#) mask FROM mlcache.secret_mask;
ALTER TABLE mlcache.rule ENABLE ALWAYS TRIGGER rules_restored;
GRANT SELECT ON mlcache.rule, mlcache.rule_id_seq, mlcache.paused_server, mlcache.fence_seq
	TO pg_database_owner;

-- ---------------------------------------------------------------------
-- Documents
-- ---------------------------------------------------------------------

CREATE TYPE mlcache.document_source AS (
	relation regclass,
	reach text,
	detail text,
	key text,
	filter text,
	columns text[],
	depth int,
	searched_tables regclass[],
	searched_columns text[]
);
COMMENT ON TYPE mlcache.document_source
IS 'how changed rows of one table find their documents';

CREATE TABLE mlcache.document (
	rule int PRIMARY KEY,
	query text NOT NULL,
	shape text NOT NULL,
	capture text,
	reads text[],
	relations regclass[] NOT NULL DEFAULT '{}',
	late_bound boolean NOT NULL DEFAULT false,
	sources mlcache.document_source[] NOT NULL DEFAULT '{}',
	source_rules int[] NOT NULL DEFAULT '{}'
);
COMMENT ON TABLE mlcache.document
IS 'what mlcache.attach_query() stored; seen through mlcache.documents and mlcache.document_sources';
REVOKE ALL ON mlcache.document FROM PUBLIC;
GRANT SELECT ON mlcache.document TO pg_database_owner;
SELECT pg_catalog.pg_extension_config_dump('mlcache.document', '');

-- The rules that only report changes to a document are not shown as rules.
CREATE OR REPLACE VIEW mlcache.rules AS
SELECT id, relation, key, action, consistency, capture,
	   ttl OPERATOR(pg_catalog.*) interval '1 ms' AS ttl,
	   negative_ttl OPERATOR(pg_catalog.*) interval '1 ms' AS negative_ttl,
	   columns, loader, filter, on_unreachable, servers, tag,
	   stale OPERATOR(pg_catalog.*) interval '1 ms' AS stale
FROM mlcache.rule
WHERE id OPERATOR(pg_catalog.>) 0
	AND id OPERATOR(pg_catalog.<>) ALL (SELECT pg_catalog.unnest(source_rules) FROM mlcache.document);

CREATE OR REPLACE VIEW mlcache.stat_rules AS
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
FROM (SELECT id, relation, key FROM mlcache.rules
	UNION ALL VALUES (0, NULL::regclass, 'free keys'), (-1, NULL, 'fetch')) r
	LEFT JOIN mlcache.stat_get_rules() t ON t.rule OPERATOR(pg_catalog.=) r.id
WHERE r.id OPERATOR(pg_catalog.>) 0
	OR t.events OPERATOR(pg_catalog.+) t.hits_l1 OPERATOR(pg_catalog.+) t.hits_l2
		OPERATOR(pg_catalog.+) t.misses OPERATOR(pg_catalog.+) t.bypassed OPERATOR(pg_catalog.>) 0;

CREATE VIEW mlcache.documents AS
SELECT r.key, d.query, d.shape, r.action, r.consistency, r.ttl, d.reads,
	   r.relation AS view, d.rule
FROM mlcache.document d JOIN mlcache.rules r ON r.id OPERATOR(pg_catalog.=) d.rule;
COMMENT ON VIEW mlcache.documents
IS 'attached queries, as they were written';

CREATE VIEW mlcache.document_sources AS
SELECT h.key, s.relation, s.reach, s.detail, s.depth, r.capture, s.columns, r.filter,
	   (SELECT pg_catalog.string_agg(line, ' ' ORDER BY line)
		FROM (SELECT pg_catalog.format('CREATE INDEX ON %s (%s);', t,
				  pg_catalog.string_agg(DISTINCT pg_catalog.quote_ident(c), ', '))
			  FROM ROWS FROM (pg_catalog.unnest(s.searched_tables),
							  pg_catalog.unnest(s.searched_columns)) u (t, c)
			  GROUP BY t
			  HAVING NOT pg_catalog.bool_or(EXISTS (
				  SELECT FROM pg_catalog.pg_index i, pg_catalog.pg_attribute a
				  WHERE (i.indrelid, a.attrelid, a.attnum, a.attname)
						OPERATOR(pg_catalog.=) (t::oid, t::oid, i.indkey[0], c)
					  AND i.indisvalid))) m (line)) AS missing_index,
	   s.rule
FROM mlcache.document d
	JOIN mlcache.rule h ON h.id OPERATOR(pg_catalog.=) d.rule
	CROSS JOIN ROWS FROM (pg_catalog.unnest(d.source_rules), pg_catalog.unnest(d.sources)) s (rule)
	JOIN mlcache.rule r ON r.id OPERATOR(pg_catalog.=) s.rule;
COMMENT ON VIEW mlcache.document_sources
IS 'for each table of an attached query, how a changed row finds its documents';
GRANT SELECT ON mlcache.documents, mlcache.document_sources TO pg_monitor, mlcache_admin;

CREATE FUNCTION mlcache.parameter(number int, type anyelement) RETURNS anyelement
AS 'SELECT $2'
LANGUAGE sql STABLE PARALLEL SAFE;
COMMENT ON FUNCTION mlcache.parameter(int, anyelement)
IS 'stands for a parameter of the key in the view that keeps an attached query';

CREATE FUNCTION mlcache.attach_query(
	key text,
	query text,
	action text DEFAULT 'invalidate',
	ttl interval DEFAULT NULL,
	reads regclass[] DEFAULT NULL,
	shape text DEFAULT 'rows',
	consistency text DEFAULT 'eventual',
	capture text DEFAULT NULL,
	on_unreachable text DEFAULT 'error',
	negative_ttl interval DEFAULT NULL,
	servers name[] DEFAULT NULL,
	stale interval DEFAULT NULL)
RETURNS TABLE (relation regclass, reach text, detail text)
AS 'MODULE_PATHNAME', 'mlc_sql_attach_query'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.attach_query(text, text, text, interval, regclass[], text, text, text, text, interval, name[], interval)
IS 'caches the result of a query under a key template; returns how a changed row of each table finds its documents';

CREATE FUNCTION mlcache.explain_query(key text, query text,
	ttl interval DEFAULT NULL, reads regclass[] DEFAULT NULL)
RETURNS TABLE (relation regclass, reach text, detail text)
AS 'MODULE_PATHNAME', 'mlc_sql_explain_query'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.explain_query(text, text, interval, regclass[])
IS 'what attach_query() would return, without attaching anything';

CREATE FUNCTION mlcache.detach_query(key text) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_detach_query'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.detach_query(text)
IS 'removes an attached query and its documents';

-- It keeps the caller's search_path, by which the statements find their tables.
CREATE FUNCTION mlcache.advise(n int DEFAULT 10)
RETURNS TABLE (query text, calls bigint, total_ms numeric, changes bigint,
	hit_ratio numeric, saved_ms numeric, attach text, obstacle text)
LANGUAGE plpgsql STRICT VOLATILE PARALLEL UNSAFE
AS $$
DECLARE
	home regnamespace := (SELECT extnamespace FROM pg_catalog.pg_extension
						  WHERE extname = 'pg_stat_statements');
BEGIN
	IF home IS NULL THEN
		RAISE EXCEPTION 'mlcache.advise() needs pg_stat_statements'
			USING ERRCODE = 'object_not_in_prerequisite_state',
				  HINT = 'Add it to shared_preload_libraries, restart, and CREATE EXTENSION pg_stat_statements;';
	END IF;
	RETURN QUERY EXECUTE pg_catalog.format($q$
		SELECT query, calls, round(ms, 1), changes, round(hit_ratio, 3),
			round(ms * hit_ratio, 1), attach, obstacle
		FROM (SELECT min(query) AS query, sum(calls)::bigint AS calls,
				  sum(total_exec_time + total_plan_time)::numeric AS ms
			  FROM %s.pg_stat_statements JOIN pg_catalog.pg_database d ON d.oid = dbid
			  WHERE datname = current_database() AND toplevel AND calls > 1
				  AND query ~* '^(\s|\(|--[^\n]*\n|/\*.*\*/)*(select|with)\M.*\mfrom\M'
				  AND query !~* '\m(mlcache\.|information_schema\.|pg_)'
			  GROUP BY queryid ORDER BY ms DESC LIMIT greatest($1, 200)) s,
			mlcache.estimate_query(query, calls)
		ORDER BY ms * hit_ratio DESC NULLS LAST, ms DESC LIMIT $1 $q$, home::text) USING n;
END
$$;
COMMENT ON FUNCTION mlcache.advise(int)
IS 'the statements of pg_stat_statements that would gain most from attach_query(), each with the line to type';

-- There are taken to be as many documents as the smallest table that names them
-- has rows.  Of a document's reads and removals, a read hits if a read came last.
CREATE FUNCTION mlcache.estimate_query(query text, calls bigint,
	OUT changes bigint, OUT hit_ratio numeric, OUT attach text, OUT obstacle text)
LANGUAGE plpgsql STRICT VOLATILE PARALLEL UNSAFE
AS $$
DECLARE
	key text;
BEGIN
	SELECT 'query' || to_hex(hashtext(query)) || coalesce(string_agg(':{p' || n || '}', '' ORDER BY n), '')
	INTO key
	FROM (SELECT DISTINCT m[1]::int FROM regexp_matches(query, '\$(\d+)', 'g') m) p (n);

	WITH tables AS (
		SELECT e.*, s.*
		FROM (SELECT relation, array_agg(reach) AS reaches
			  FROM mlcache.explain_query(key, query) GROUP BY relation) e,
			LATERAL (SELECT coalesce(sum(n_tup_ins + n_tup_upd + n_tup_del), 0) AS changed,
						 greatest(sum(greatest(n_live_tup, reltuples::bigint)), 1) AS size
					 FROM pg_catalog.pg_stat_all_tables JOIN pg_catalog.pg_class c ON c.oid = relid
					 WHERE relkind = 'r' AND relid = ANY (relation::oid || ARRAY(
						 SELECT t.relid::oid FROM pg_catalog.pg_partition_tree(relation) t))) s)
	SELECT sum(changed), calls / greatest(1, calls + sum(changed * CASE
			WHEN 'all' = ANY (reaches) THEN documents
			WHEN 'query' = ANY (reaches) THEN greatest(documents / size, 1)
			ELSE 1 END))
	INTO changes, hit_ratio
	FROM tables, (SELECT coalesce(min(size) FILTER (WHERE 'column' = ANY (reaches)), max(size))
				  FROM tables) d (documents);
	attach := pg_catalog.format('SELECT * FROM mlcache.attach_query(%L, %L);', key, query);
EXCEPTION WHEN feature_not_supported OR syntax_error_or_access_rule_violation
		OR data_exception OR program_limit_exceeded OR invalid_schema_name THEN
	obstacle := SQLERRM;
END
$$;
COMMENT ON FUNCTION mlcache.estimate_query(text, bigint)
IS 'for advise(): the hit ratio that a statement would have as a document, or why it cannot be one';

CREATE FUNCTION mlcache.documents_on_ddl() RETURNS event_trigger
AS 'MODULE_PATHNAME', 'mlc_sql_documents_on_ddl'
LANGUAGE C;
COMMENT ON FUNCTION mlcache.documents_on_ddl()
IS 'event trigger: analyzes and empties the attached queries that DDL concerns';
REVOKE ALL ON FUNCTION mlcache.documents_on_ddl() FROM PUBLIC;

-- By its name this fires before mlcache_ddl, which checks the rules it leaves.
CREATE EVENT TRIGGER mlcache_attached_queries ON ddl_command_end
	EXECUTE FUNCTION mlcache.documents_on_ddl();
CREATE EVENT TRIGGER mlcache_attached_queries_drop ON sql_drop
	EXECUTE FUNCTION mlcache.documents_on_ddl();
ALTER EVENT TRIGGER mlcache_attached_queries ENABLE ALWAYS;
ALTER EVENT TRIGGER mlcache_attached_queries_drop ENABLE ALWAYS;
COMMENT ON EVENT TRIGGER mlcache_attached_queries
IS 'keeps documents right when DDL changes what their queries use';
COMMENT ON EVENT TRIGGER mlcache_attached_queries_drop
IS 'keeps documents right when DDL drops what their queries use';

-- ---------------------------------------------------------------------
-- Guarded reads
-- ---------------------------------------------------------------------

CREATE TABLE mlcache.detached (
	key text NOT NULL
);
ALTER TABLE mlcache.detached REPLICA IDENTITY FULL;
COMMENT ON TABLE mlcache.detached
IS 'key templates of rules that are gone; reading their keys is an error';
GRANT SELECT ON mlcache.detached TO pg_database_owner, pg_monitor, mlcache_admin;
GRANT DELETE ON mlcache.detached TO mlcache_admin;
SELECT pg_catalog.pg_extension_config_dump('mlcache.detached', '');

-- ---------------------------------------------------------------------
-- Delivery
-- ---------------------------------------------------------------------

-- ---------------------------------------------------------------------
-- HTTP caches
-- ---------------------------------------------------------------------

CREATE FUNCTION mlcache.surrogate_key(key text) RETURNS text
AS 'MODULE_PATHNAME', 'mlc_sql_surrogate_key'
LANGUAGE C STRICT IMMUTABLE PARALLEL SAFE;
COMMENT ON FUNCTION mlcache.surrogate_key(text)
IS 'a key or tag as HTTP caches are told it, and as the headers of a page must name it';

-- ---------------------------------------------------------------------
-- Strong commits
-- ---------------------------------------------------------------------

-- Sessions keep a copy of this table: only the functions below may change it.
CREATE TABLE mlcache.disabled_rule (
	id int NOT NULL
);
COMMENT ON TABLE mlcache.disabled_rule
IS 'rules that mlcache.disable() has turned off; 0 stands for the whole database';
ALTER TABLE mlcache.disabled_rule REPLICA IDENTITY FULL;
REVOKE ALL ON mlcache.disabled_rule FROM PUBLIC;
GRANT SELECT ON mlcache.disabled_rule TO pg_database_owner, pg_monitor, mlcache_admin;
SELECT pg_catalog.pg_extension_config_dump('mlcache.disabled_rule', '');

CREATE FUNCTION mlcache.disable() RETURNS int
AS 'MODULE_PATHNAME', 'mlc_disable'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.disable()
IS 'makes sessions read rows and commit without Redis';

CREATE FUNCTION mlcache.disable(relation regclass, key text DEFAULT NULL) RETURNS int
AS 'MODULE_PATHNAME', 'mlc_disable'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.disable(regclass, text)
IS 'turns caching off for the rules of a table, or for one of them';

CREATE FUNCTION mlcache.enable() RETURNS int
AS 'MODULE_PATHNAME', 'mlc_enable'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.enable()
IS 'turns on again all that disable() has turned off';

CREATE FUNCTION mlcache.enable(relation regclass, key text DEFAULT NULL) RETURNS int
AS 'MODULE_PATHNAME', 'mlc_enable'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.enable(regclass, text)
IS 'turns caching on again for the rules of a table, or for one of them';

REVOKE ALL ON FUNCTION mlcache.disable(), mlcache.disable(regclass, text),
	mlcache.enable(), mlcache.enable(regclass, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.disable(), mlcache.disable(regclass, text),
	mlcache.enable(), mlcache.enable(regclass, text) TO mlcache_admin;

-- ---------------------------------------------------------------------
-- Locks
-- ---------------------------------------------------------------------

-- lock/rival.c reads both tables through these indexes.
CREATE INDEX fence_path_idx ON mlcache.fence (name COLLATE pg_catalog."C");
CREATE TABLE mlcache.fence_shared (
	name text COLLATE pg_catalog."C" NOT NULL,
	token bigint NOT NULL
) USING heap;
-- Not unique, or sharers would wait for each other.
CREATE INDEX fence_shared_path_idx ON mlcache.fence_shared (name);
ALTER TABLE mlcache.fence_shared REPLICA IDENTITY FULL;
COMMENT ON TABLE mlcache.fence_shared
IS 'the newest fencing tokens of shared locks that mlcache.fence_check() has seen';
REVOKE ALL ON mlcache.fence_shared FROM PUBLIC;

CREATE FUNCTION mlcache.lock_token(shared boolean) RETURNS bigint
AS 'MODULE_PATHNAME', 'mlc_sql_lock_token'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.lock_token(boolean)
IS 'a fencing token for a program outside; shared ones do not refuse each other';

CREATE FUNCTION mlcache.fence_is_shared(token bigint) RETURNS boolean
AS 'MODULE_PATHNAME', 'mlc_sql_fence_is_shared'
LANGUAGE C STRICT IMMUTABLE PARALLEL SAFE;
COMMENT ON FUNCTION mlcache.fence_is_shared(bigint)
IS 'part of fence_check(): is it the token of a shared lock?';

CREATE FUNCTION mlcache.fence_rival(name text, token bigint) RETURNS bigint
AS 'MODULE_PATHNAME', 'mlc_sql_fence_rival'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.fence_rival(text, bigint)
IS 'part of fence_check(): a newer token of a lock that excludes this one, or 0';

REVOKE ALL ON FUNCTION mlcache.lock_token(boolean),
	mlcache.fence_is_shared(bigint), mlcache.fence_rival(text, bigint)
FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.lock_token(boolean) TO mlcache_admin;

CREATE OR REPLACE FUNCTION mlcache.fence_check(name text, token bigint) RETURNS boolean
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER
SET search_path = pg_catalog, pg_temp
AS $$
#variable_conflict use_column
DECLARE
	seen bigint;
BEGIN
	IF $1 IS NULL OR $2 IS NULL OR $2 OPERATOR(pg_catalog.<=) 0 THEN
		RAISE EXCEPTION 'a fencing check needs a name and a token'
			USING ERRCODE = 'null_value_not_allowed',
				  HINT = 'The token is what mlcache.lock_acquire() returned.';
	END IF;
	PERFORM mlcache.lock_check($2);
	IF mlcache.fence_is_shared($2) THEN
		INSERT INTO mlcache.fence_shared VALUES ($1, $2);
	ELSE
		-- the row stays locked until the transaction ends, changed or not
		INSERT INTO mlcache.fence AS f VALUES ($1, $2)
			ON CONFLICT (name) DO UPDATE SET token = excluded.token
			WHERE f.token OPERATOR(pg_catalog.<) excluded.token;
	END IF;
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
IS 'true, or ERROR ML002 where a newer fencing token has been seen for a lock that excludes this one; holds off such checks until the transaction ends';

CREATE OR REPLACE FUNCTION mlcache.fence_guard() RETURNS trigger
AS 'MODULE_PATHNAME', 'mlc_sql_fence_guard'
LANGUAGE C SECURITY INVOKER;

-- ---------------------------------------------------------------------
-- Operations
-- ---------------------------------------------------------------------

-- Without the library in shared_preload_libraries no worker drops the slot, and
-- the library's file may be gone, too.  An event trigger cannot ask what is about
-- to be dropped, so this goes by the command's text.  A slot that is dropped in
-- vain costs a purge, should the library be loaded again.
CREATE FUNCTION mlcache.on_uninstall() RETURNS event_trigger
LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	IF NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
		RETURN;
	END IF;
	IF current_setting('shared_preload_libraries') !~ 'mlcache'
		AND current_query() ~* '\mmlcache\M' THEN
		PERFORM pg_drop_replication_slot(slot_name) FROM pg_replication_slots
		WHERE database = current_database() AND slot_name = 'mlcache_' || datoid
			AND NOT active;
	END IF;
END
$$;
COMMENT ON FUNCTION mlcache.on_uninstall()
IS 'event trigger: drops the relay''s slot with the extension where the library is not loaded';
REVOKE ALL ON FUNCTION mlcache.on_uninstall() FROM PUBLIC;

CREATE EVENT TRIGGER mlcache_uninstall ON ddl_command_start
	WHEN TAG IN ('DROP EXTENSION', 'DROP SCHEMA')
	EXECUTE FUNCTION mlcache.on_uninstall();
ALTER EVENT TRIGGER mlcache_uninstall ENABLE ALWAYS;
COMMENT ON EVENT TRIGGER mlcache_uninstall
IS 'sees to it that no replication slot outlives the extension';

-- ---------------------------------------------------------------------
-- Write-back in SQL
-- ---------------------------------------------------------------------

-- The form of 1.0 stays, with its grants and dependent objects.  Both have the
-- same type in every position but the third, so no call of it becomes ambiguous.
CREATE FUNCTION mlcache.attach(
	relation regclass,
	key text,
	merge jsonb,
	action text DEFAULT 'invalidate',
	ttl interval DEFAULT NULL,
	columns name[] DEFAULT NULL,
	loader text DEFAULT NULL,
	filter text DEFAULT NULL,
	tag text DEFAULT NULL,
	capture text DEFAULT NULL,
	on_unreachable text DEFAULT 'error',
	negative_ttl interval DEFAULT NULL,
	servers name[] DEFAULT NULL,
	stale interval DEFAULT NULL,
	consistency text DEFAULT 'eventual')
RETURNS mlcache.rules
AS 'MODULE_PATHNAME', 'mlc_attach'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.attach(regclass, text, jsonb, text, interval, name[], text, text, text, text, text, interval, name[], interval, text)
IS 'attaches a cache rule whose columns have merge rules: sum, greatest, least, union or last';

-- src/merge reads the next four tables by the numbers of their columns.  Stamps
-- and positions are microseconds since 1970.
CREATE TABLE mlcache.merge_column (
	rule int,
	name text,
	how text NOT NULL CHECK (how IN ('sum', 'greatest', 'least', 'union', 'last')),
	former text[] NOT NULL DEFAULT '{}',
	PRIMARY KEY (rule, name)
) WITH (user_catalog_table = true);
COMMENT ON TABLE mlcache.merge_column
IS 'the merge rules that mlcache.attach() stored; seen through mlcache.merge_rules';

CREATE TABLE mlcache.merge_queue (
	rule int,
	hash int NOT NULL,
	position bigint,
	since bigint NOT NULL,
	may_insert boolean NOT NULL,
	key text COLLATE "C" NOT NULL,
	columns text[] NOT NULL,
	operands text[] NOT NULL,
	stamps bigint[] NOT NULL,
	PRIMARY KEY (rule, position)
);
CREATE INDEX merge_queue_key_idx ON mlcache.merge_queue (hash, position);
COMMENT ON TABLE mlcache.merge_queue
IS 'changes that are committed, but not in their tables yet';

CREATE TABLE mlcache.merge_stamp (
	hash bigint NOT NULL,
	stamp bigint NOT NULL,
	key text NOT NULL,
	column_name text NOT NULL
);
CREATE INDEX merge_stamp_idx ON mlcache.merge_stamp (hash, stamp);
COMMENT ON TABLE mlcache.merge_stamp
IS 'when columns with the merge rule "last" were written, for as long as an older change may arrive';

CREATE TABLE mlcache.applied (
	writer text COLLATE "C" PRIMARY KEY,
	number bigint NOT NULL DEFAULT 0,
	batches bigint NOT NULL DEFAULT 0,
	rows bigint NOT NULL DEFAULT 0,
	refused bigint NOT NULL DEFAULT 0,
	lost bigint NOT NULL DEFAULT 0,
	applied_at timestamptz
);
COMMENT ON TABLE mlcache.applied
IS 'the last batch of each writer that has been applied';

CREATE SEQUENCE mlcache.merge_id_seq;
COMMENT ON SEQUENCE mlcache.merge_id_seq
IS 'numbers of rejected changes and conflicts';

CREATE TABLE mlcache.merge_rejected (
	id bigint PRIMARY KEY DEFAULT pg_catalog.nextval('mlcache.merge_id_seq'),
	at timestamptz NOT NULL DEFAULT pg_catalog.clock_timestamp(),
	relation regclass,
	key text NOT NULL,
	writer text NOT NULL,
	columns text[] NOT NULL,
	operands text[] NOT NULL,
	sqlstate text NOT NULL,
	error text NOT NULL,
	patch jsonb
);
COMMENT ON TABLE mlcache.merge_rejected
IS 'changes that their table has refused; seen through mlcache.rejected';

CREATE TABLE mlcache.merge_conflict (
	id bigint PRIMARY KEY DEFAULT pg_catalog.nextval('mlcache.merge_id_seq'),
	at timestamptz NOT NULL DEFAULT pg_catalog.clock_timestamp(),
	relation regclass NOT NULL,
	key text NOT NULL,
	column_name text,
	writer text NOT NULL,
	lost text,
	lost_at timestamptz,
	won text,
	won_at timestamptz,
	patch jsonb
);
COMMENT ON TABLE mlcache.merge_conflict
IS 'writes that have lost to a later one; seen through mlcache.conflicts';

REVOKE ALL ON mlcache.merge_column, mlcache.merge_queue, mlcache.merge_stamp, mlcache.applied,
	mlcache.merge_id_seq, mlcache.merge_rejected, mlcache.merge_conflict FROM PUBLIC;
GRANT SELECT ON mlcache.merge_column, mlcache.merge_queue, mlcache.merge_stamp, mlcache.applied,
	mlcache.merge_id_seq, mlcache.merge_rejected, mlcache.merge_conflict TO pg_database_owner;
SELECT pg_catalog.pg_extension_config_dump('mlcache.merge_column', '');
SELECT pg_catalog.pg_extension_config_dump('mlcache.merge_queue', '');
SELECT pg_catalog.pg_extension_config_dump('mlcache.merge_stamp', '');
SELECT pg_catalog.pg_extension_config_dump('mlcache.merge_id_seq', '');
SELECT pg_catalog.pg_extension_config_dump('mlcache.merge_rejected', '');
SELECT pg_catalog.pg_extension_config_dump('mlcache.merge_conflict', '');
SELECT pg_catalog.pg_extension_config_dump('mlcache.applied', $$WHERE writer OPERATOR(pg_catalog.<>) 'queue'$$);

CREATE FUNCTION mlcache.merge_stored() RETURNS trigger
AS 'MODULE_PATHNAME', 'mlc_sql_merge_stored'
LANGUAGE C;
COMMENT ON FUNCTION mlcache.merge_stored()
IS 'tells sessions and the flusher of merge rules, and of changes that a dump brought';
REVOKE ALL ON FUNCTION mlcache.merge_stored() FROM PUBLIC;
CREATE TRIGGER merge_stored AFTER INSERT OR UPDATE OR DELETE ON mlcache.merge_column
	FOR EACH ROW EXECUTE FUNCTION mlcache.merge_stored();
CREATE TRIGGER merge_stored BEFORE INSERT ON mlcache.merge_queue
	FOR EACH ROW EXECUTE FUNCTION mlcache.merge_stored();
ALTER TABLE mlcache.merge_column ENABLE ALWAYS TRIGGER merge_stored;
ALTER TABLE mlcache.merge_queue ENABLE ALWAYS TRIGGER merge_stored;

CREATE FUNCTION mlcache.stamp_write() RETURNS trigger
AS 'MODULE_PATHNAME', 'mlc_sql_stamp_write'
LANGUAGE C;
COMMENT ON FUNCTION mlcache.stamp_write()
IS 'notes when plain SQL wrote to a table with merge rules; its triggers are made by mlcache.attach()';

CREATE FUNCTION mlcache.merge(key text, changes jsonb) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_merge'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.merge(text, jsonb)
IS 'merges operands into the columns of a row, if the transaction commits; locks no row';

CREATE FUNCTION mlcache.flush(relation regclass) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_flush'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.flush(regclass)
IS 'returns when all changes that were merged before are in the table, or in mlcache.rejected';

CREATE FUNCTION mlcache.retry(id bigint, changes jsonb DEFAULT NULL) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_retry'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.retry(bigint, jsonb)
IS 'writes a row of mlcache.rejected, or other changes in its place, and removes it from there';

CREATE FUNCTION mlcache.undo(id bigint) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_undo'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.undo(bigint)
IS 'writes the value that lost in a row of mlcache.conflicts, and removes it from there';

CREATE VIEW mlcache.merge_rules AS
SELECT r.relation, r.key, c.name AS column_name, c.how AS merge, c.rule
FROM mlcache.merge_column c JOIN mlcache.rule r ON r.id OPERATOR(pg_catalog.=) c.rule;
COMMENT ON VIEW mlcache.merge_rules
IS 'the columns that have a merge rule';

-- The next two show values of rows, so they follow the rights on each table.
CREATE VIEW mlcache.rejected WITH (security_barrier) AS
SELECT id, at, relation, key, writer,
	   (SELECT pg_catalog.jsonb_object_agg(name, operand)
		FROM (SELECT name, CASE pg_catalog.count(*) WHEN 1
					 THEN pg_catalog.to_jsonb(pg_catalog.min(operand))
					 ELSE pg_catalog.jsonb_agg(operand) END
			  FROM ROWS FROM (pg_catalog.unnest(columns), pg_catalog.unnest(operands)) u (name, operand)
			  GROUP BY name) c (name, operand)) AS changes,
	   sqlstate, error
FROM mlcache.merge_rejected
WHERE coalesce(pg_catalog.has_table_privilege(relation::oid, 'SELECT')
			   AND pg_catalog.has_table_privilege(relation::oid, 'UPDATE')
			   AND NOT pg_catalog.row_security_active(relation::oid),
			   pg_catalog.pg_has_role('pg_database_owner', 'USAGE'));
COMMENT ON VIEW mlcache.rejected
IS 'changes that their table has refused; mlcache.retry() writes one, DELETE gives it up';

CREATE VIEW mlcache.conflicts WITH (security_barrier) AS
SELECT id, at, relation, key, column_name, writer, lost, lost_at, won, won_at
FROM mlcache.merge_conflict
WHERE pg_catalog.has_table_privilege(relation::oid, 'SELECT')
	AND pg_catalog.has_table_privilege(relation::oid, 'UPDATE')
	AND NOT pg_catalog.row_security_active(relation::oid);
COMMENT ON VIEW mlcache.conflicts
IS 'writes that have lost to a later one; mlcache.undo() puts one back, DELETE gives it up';
GRANT SELECT, DELETE ON mlcache.rejected, mlcache.conflicts TO mlcache_writer, mlcache_admin;
GRANT SELECT ON mlcache.rejected, mlcache.conflicts TO pg_monitor;

CREATE FUNCTION mlcache.stat_get_writers(OUT writer text, OUT keys bigint, OUT since bigint)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_writers'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_writers()
IS 'what the writers outside this database have pending';
REVOKE ALL ON FUNCTION mlcache.stat_get_writers() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.stat_get_writers() TO pg_monitor, mlcache_admin;

CREATE VIEW mlcache.stat_writers AS
SELECT writer, coalesce(keys, 0) AS pending_keys,
	   pg_catalog.clock_timestamp() OPERATOR(pg_catalog.-)
		   pg_catalog.to_timestamp(since::float8 OPERATOR(pg_catalog./) 1e6::float8) AS oldest,
	   coalesce(number, 0) AS number, coalesce(batches, 0) AS batches,
	   coalesce(rows, 0) AS rows, coalesce(refused, 0) AS refused, coalesce(lost, 0) AS lost,
	   applied_at
FROM (SELECT * FROM mlcache.stat_get_writers()
	  UNION ALL
	  SELECT 'queue', pg_catalog.count(DISTINCT key), pg_catalog.min(since) FROM mlcache.merge_queue) p
	FULL JOIN mlcache.applied USING (writer);
COMMENT ON VIEW mlcache.stat_writers
IS 'for each source of merged changes: keys that wait, the age of the oldest, and what the flusher has applied';
GRANT SELECT ON mlcache.merge_rules, mlcache.stat_writers, mlcache.applied TO pg_monitor, mlcache_admin;

-- ---------------------------------------------------------------------
-- Write-back through Redis
-- ---------------------------------------------------------------------

CREATE TABLE mlcache.buffer (
	id text PRIMARY KEY,			-- random, and stored in the buffer itself
	writer text NOT NULL,			-- in mlcache.applied
	server name NOT NULL,
	place bigint NOT NULL,			-- a hash of the server's url and namespace
	slot integer NOT NULL,			-- -1 outside a Redis Cluster
	lineage text,					-- tells this database from one restored from its dump
	changes bigint NOT NULL,		-- that are applied or counted as lost
	state text NOT NULL				-- open, emptied or left
);
COMMENT ON TABLE mlcache.buffer
IS 'the buffers in which Redis servers take changes, and the writer that each is';
REVOKE ALL ON mlcache.buffer FROM PUBLIC;
GRANT SELECT ON mlcache.buffer TO pg_database_owner;
SELECT pg_catalog.pg_extension_config_dump('mlcache.buffer', '');

-- ---------------------------------------------------------------------
-- Sites
-- ---------------------------------------------------------------------

-- A site's id is its name, a slash and a random suffix, so that one that begins
-- anew under its old name is a new origin of batches.  Whoever changes the next
-- two tables holds site_lock().
CREATE TABLE mlcache.site_self (
	id			text COLLATE "C" PRIMARY KEY,
	place		bigint NOT NULL,	-- site_place() where it was named
	state		text NOT NULL DEFAULT 'member',
	reason		text,
	notes		jsonb NOT NULL DEFAULT '{}',	-- for the next batch
	owes		smallint,			-- the urge of the answer that is due
	forgotten	jsonb NOT NULL DEFAULT '{}',	-- the vector of what is no longer kept
	shape		text				-- a digest of site_name
);
COMMENT ON TABLE mlcache.site_self IS 'internal: one row if this database is a site';

CREATE TABLE mlcache.site_peer (
	id			text COLLATE "C" PRIMARY KEY,
	state		text NOT NULL DEFAULT 'member',
	reason		text,
	number		bigint NOT NULL DEFAULT 0,	-- these four are of its last applied batch
	clock		bigint NOT NULL DEFAULT 0,
	vector		jsonb NOT NULL DEFAULT '{}',
	heard_at	timestamptz NOT NULL DEFAULT pg_catalog.now(),
	slots		jsonb NOT NULL DEFAULT '[]',	-- of its subscriptions
	gone_at		bigint				-- our first batch that knows of its departure
);
COMMENT ON TABLE mlcache.site_peer IS 'internal: all sites, this one included; see mlcache.sites';

-- There is no unique index, on which the workers of two subscriptions would wait
-- for each other and fail.  A batch that arrives on two links at once is kept twice.
CREATE TABLE mlcache.site_batch (
	origin		text COLLATE "C" NOT NULL,
	number		bigint NOT NULL,
	part		int NOT NULL,
	changes		bytea NOT NULL,
	-- only in part 0:
	parts		int,
	rows		bigint,
	directory	bytea,
	vector		jsonb,
	clock		bigint,
	previous	bigint,				-- the clock of the batch before
	sealed_at	timestamptz,
	urge		smallint,			-- above 0 it is answered, with an urge of one less
	notes		jsonb
);
ALTER TABLE mlcache.site_batch ALTER changes SET STORAGE EXTERNAL, REPLICA IDENTITY FULL;
CREATE INDEX site_batch_order ON mlcache.site_batch (origin, number, part);
CREATE INDEX site_batch_notes ON mlcache.site_batch (origin, number) WHERE notes IS NOT NULL;
COMMENT ON TABLE mlcache.site_batch IS 'internal: the published table, with the batches that some site may lack';

CREATE TABLE mlcache.site_outbox (
	stamp		bigint NOT NULL,
	place		bigint NOT NULL,
	relation	regclass NOT NULL,
	event		"char" NOT NULL,
	key			bytea NOT NULL,
	detail		bytea NOT NULL
);
ALTER TABLE mlcache.site_outbox REPLICA IDENTITY FULL;
COMMENT ON TABLE mlcache.site_outbox IS 'internal: what this site has written and not sealed yet';

-- A row stays until all sites have our batch of that number.  NULL: it holds values
-- for a column that is missing here.  0: that column may have been added.
CREATE TABLE mlcache.site_stamp (
	number		bigint,
	relation	regclass,
	digest		bytea,
	key			bytea,
	marks		bytea NOT NULL,
	PRIMARY KEY (relation, digest)
);
CREATE INDEX site_stamp_number ON mlcache.site_stamp (number);
COMMENT ON TABLE mlcache.site_stamp IS 'internal: stamps and tombstones of rows whose changes some site may lack';

CREATE TABLE mlcache.site_name (
	relation	regclass,			-- NULL: it was dropped
	attnum		smallint,			-- 0: the table itself
	name		text COLLATE "C" NOT NULL,
	present		text COLLATE "C"	-- NULL: it was dropped
);
ALTER TABLE mlcache.site_name REPLICA IDENTITY FULL;
COMMENT ON TABLE mlcache.site_name IS 'internal: every name that a shared table or its columns have had';

SELECT pg_catalog.pg_extension_config_dump('mlcache.site_self', '');
SELECT pg_catalog.pg_extension_config_dump('mlcache.site_peer', '');
SELECT pg_catalog.pg_extension_config_dump('mlcache.site_batch', '');
SELECT pg_catalog.pg_extension_config_dump('mlcache.site_outbox', '');
SELECT pg_catalog.pg_extension_config_dump('mlcache.site_stamp', '');
SELECT pg_catalog.pg_extension_config_dump('mlcache.site_name', '');
-- site() takes this back for those that hold the data of rows.
GRANT SELECT ON mlcache.site_self, mlcache.site_peer, mlcache.site_batch, mlcache.site_outbox,
	mlcache.site_stamp, mlcache.site_name TO pg_database_owner;

CREATE FUNCTION mlcache.site_place() RETURNS bigint
AS 'MODULE_PATHNAME', 'mlc_sql_site_place'
LANGUAGE C STABLE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.site_place
IS 'internal: a number that differs between a database and its restored dump';
REVOKE ALL ON FUNCTION mlcache.site_place FROM PUBLIC;

CREATE FUNCTION mlcache.site_lock() RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_site_lock'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.site_lock
IS 'internal: holds off sealing and applying until the transaction ends';
REVOKE ALL ON FUNCTION mlcache.site_lock FROM PUBLIC;

CREATE FUNCTION mlcache.site_disown() RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_site_disown'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.site_disown
IS 'internal: takes back what the original of a copy had not sealed';
REVOKE ALL ON FUNCTION mlcache.site_disown FROM PUBLIC;

CREATE FUNCTION mlcache.site_capture() RETURNS trigger
AS 'MODULE_PATHNAME', 'mlc_sql_site_capture'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.site_capture
IS 'trigger: notes the changes of a table for the other sites';
REVOKE ALL ON FUNCTION mlcache.site_capture FROM PUBLIC;

CREATE FUNCTION mlcache.site_send(relation regclass) RETURNS bigint
AS 'MODULE_PATHNAME', 'mlc_sql_site_send'
LANGUAGE C VOLATILE STRICT PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.site_send
IS 'sends every row of a table to all sites, in place of theirs with the same key; returns how many';
REVOKE ALL ON FUNCTION mlcache.site_send FROM PUBLIC;

CREATE VIEW mlcache.site_origin AS
WITH RECURSIVE heard (id) AS (
	SELECT min(origin) FROM mlcache.site_batch
	UNION ALL
	SELECT (SELECT min(origin) FROM mlcache.site_batch WHERE origin > id) FROM heard WHERE id IS NOT NULL)
SELECT id, coalesce(p.number, 0) AS applied, coalesce(p.clock, 0) AS clock, p.gone_at IS NULL AS member,
	greatest(p.number, (SELECT max(number) FROM mlcache.site_batch WHERE origin = id)) AS received
FROM heard FULL JOIN mlcache.site_peer p USING (id) WHERE id IS NOT NULL;
COMMENT ON VIEW mlcache.site_origin IS 'internal: the sites that are known or have sent a batch';

CREATE VIEW mlcache.sites AS
SELECT split_part(o.id, '/', 1) AS name, o.id = s.id AS local,
	CASE WHEN o.id = s.id THEN s.state ELSE coalesce(p.state, 'expected') END AS state,
	o.received, o.applied, k.confirmed,
	CASE WHEN o.member THEN coalesce((
		SELECT clock_timestamp() - sealed_at FROM mlcache.site_batch
		WHERE origin = s.id AND number > k.confirmed AND urge > 0 ORDER BY number LIMIT 1), '0') END AS lag,
	p.heard_at, p.vector, o.id
FROM (TABLE mlcache.site_self LIMIT 1) s, mlcache.site_origin o LEFT JOIN mlcache.site_peer p USING (id),
	LATERAL (SELECT CASE WHEN o.id = s.id THEN o.applied ELSE coalesce((p.vector ->> s.id)::bigint, 0) END) k (confirmed);
COMMENT ON VIEW mlcache.sites IS 'one row a site: how far it is, as this one knows';
GRANT SELECT ON mlcache.sites TO pg_monitor, mlcache_admin;

CREATE VIEW mlcache.site_table AS
SELECT c.oid::regclass AS relation, format('%I.%I', n.nspname, c.relname) AS name, r.id AS rule, r.key
FROM mlcache.rule r JOIN pg_class c ON c.oid = r.relation JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE r.id IN (SELECT rule FROM mlcache.merge_column);
COMMENT ON VIEW mlcache.site_table IS 'internal: the tables that a site shares';

CREATE VIEW mlcache.site_slot AS
SELECT p.id, s.slot_name, s.active, s.confirmed_flush_lsn,
	pg_current_wal_lsn() - s.confirmed_flush_lsn AS retained
FROM mlcache.site_peer p JOIN pg_replication_slots s ON p.slots ? s.slot_name
WHERE s.database = current_database() AND s.plugin = 'pgoutput' AND s.wal_status <> 'lost'
	AND p.id NOT IN (SELECT id FROM mlcache.site_self);
COMMENT ON VIEW mlcache.site_slot IS 'internal: the replication slots through which other sites hear from this one';

CREATE FUNCTION mlcache.site_receive()
RETURNS trigger LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	IF EXISTS (SELECT FROM mlcache.site_batch
			   WHERE origin = NEW.origin AND number = NEW.number AND part = NEW.part)
		OR EXISTS (SELECT FROM mlcache.site_self s LEFT JOIN mlcache.site_peer p ON p.id = NEW.origin
				   WHERE s.place = mlcache.site_place()
					   AND (NEW.number <= p.number OR p.gone_at <= (s.forgotten ->> s.id)::bigint
							OR s.state NOT IN ('member', 'leaving'))) THEN
		RETURN NULL;
	END IF;
	RETURN NEW;
END
$$;
COMMENT ON FUNCTION mlcache.site_receive
IS 'trigger: drops a batch that this site has had, so that it is not passed on again';
REVOKE ALL ON FUNCTION mlcache.site_receive FROM PUBLIC;
CREATE TRIGGER receive BEFORE INSERT ON mlcache.site_batch
	FOR EACH ROW EXECUTE FUNCTION mlcache.site_receive();
ALTER TABLE mlcache.site_batch ENABLE ALWAYS TRIGGER receive;

CREATE FUNCTION mlcache.site_publish(stamp bigint, part_count bigint, row_count bigint, names bytea, body bytea)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	me mlcache.site_self := (SELECT s FROM mlcache.site_self s);
	seen jsonb := (SELECT coalesce(jsonb_object_agg(id, number), '{}') FROM mlcache.site_peer WHERE number > 0);
BEGIN
	INSERT INTO mlcache.site_batch
	SELECT id, number + 1, 0, body, part_count, row_count, names, seen, stamp, clock, clock_timestamp(),
		CASE WHEN row_count > 0 OR me.notes <> '{}' THEN 2 ELSE me.owes END, nullif(me.notes, '{}')
	FROM mlcache.site_peer WHERE id = me.id;
	UPDATE mlcache.site_peer SET number = number + 1, clock = stamp, vector = seen, heard_at = now()
	WHERE id = me.id;
	UPDATE mlcache.site_self SET notes = '{}', owes = NULL, state = replace(state, 'leaving', 'left')
	WHERE notes <> '{}' OR owes IS NOT NULL;
END
$$;
COMMENT ON FUNCTION mlcache.site_publish
IS 'internal: completes this site''s next batch';
REVOKE ALL ON FUNCTION mlcache.site_publish FROM PUBLIC;

CREATE FUNCTION mlcache.site_announce(who text, what text, why text)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	UPDATE mlcache.site_self SET notes = notes || jsonb_build_object(who, jsonb_build_array(what, why));
END
$$;
COMMENT ON FUNCTION mlcache.site_announce
IS 'internal: has the next batch tell the new state of a site';
REVOKE ALL ON FUNCTION mlcache.site_announce FROM PUBLIC;

CREATE FUNCTION mlcache.site_dismiss(who text, what text, why text, announce boolean)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	UPDATE mlcache.site_self SET state = what, reason = why WHERE id = who;
	IF FOUND THEN
		RETURN;
	END IF;
	INSERT INTO mlcache.site_peer AS p (id, state, reason, gone_at)
	SELECT who, what, why, number + 1 FROM mlcache.site_peer JOIN mlcache.site_self USING (id)
	ON CONFLICT (id) DO UPDATE SET state = what, reason = why, gone_at = coalesce(p.gone_at, excluded.gone_at)
	WHERE p.state NOT IN ('left', 'removed');
	IF announce THEN
		PERFORM mlcache.site_announce(who, what, why);
	END IF;
END
$$;
COMMENT ON FUNCTION mlcache.site_dismiss
IS 'internal: ends the membership of a site, which may be this one';
REVOKE ALL ON FUNCTION mlcache.site_dismiss FROM PUBLIC;

CREATE FUNCTION mlcache.site_advance(who text, batch bigint)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	b record;
BEGIN
	SELECT clock, vector, urge, notes INTO b FROM mlcache.site_batch
	WHERE origin = who AND number = batch AND part = 0;
	IF batch = 1 THEN
		INSERT INTO mlcache.site_peer (id) VALUES (who) ON CONFLICT DO NOTHING;
		PERFORM mlcache.site_dismiss(id, 'removed', 'Another site has taken its name.', true)
		FROM mlcache.site_peer
		WHERE id <> who AND split_part(id, '/', 1) = split_part(who, '/', 1) AND state IN ('expected', 'given up');
	END IF;
	UPDATE mlcache.site_peer SET number = batch, clock = b.clock, vector = b.vector, heard_at = now(),
		state = replace(state, 'expected', 'member'), slots = coalesce(b.notes -> 'slots', slots)
	WHERE id = who;
	UPDATE mlcache.site_self SET owes = b.urge - 1 WHERE b.urge - 1 > coalesce(owes, -1);
	IF b.notes IS NOT NULL THEN
		INSERT INTO mlcache.site_peer (id, state)
		SELECT key, 'expected' FROM jsonb_each(b.notes - 'slots') WHERE value ->> 0 = 'expected'
		ON CONFLICT DO NOTHING;
		PERFORM mlcache.site_dismiss(key, value ->> 0, value ->> 1, false)
		FROM jsonb_each(b.notes - 'slots') WHERE value ->> 0 <> 'expected';
	END IF;
END
$$;
COMMENT ON FUNCTION mlcache.site_advance
IS 'internal: raises the vector, and follows the notes of the batch';
REVOKE ALL ON FUNCTION mlcache.site_advance FROM PUBLIC;

-- A site that has applied our batch n has all that we had then, and we have all
-- that it wrote before.  A departed site counts until all know of its departure,
-- since up to then any of them may apply another batch of it.
CREATE FUNCTION mlcache.site_forget(grace interval, most bigint)
RETURNS boolean LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	me mlcache.site_self := (SELECT s FROM mlcache.site_self s);
	done bigint := coalesce((me.forgotten ->> me.id)::bigint, 0);
	known bigint := (SELECT min(confirmed) FROM mlcache.sites WHERE state IN ('member', 'expected'));
	seen jsonb;
	other record;
	removed bigint;
BEGIN
	-- Until somebody has written and somebody has listened, any site may still come.
	IF done = 0 AND (NOT EXISTS (SELECT FROM mlcache.site_batch WHERE rows > 0)
			OR (SELECT count(*) FROM mlcache.site_peer) = 1
				AND (pg_table_size('mlcache.site_batch') > most) IS NOT TRUE) THEN
		RETURN false;
	END IF;
	known := least(known, (SELECT min(coalesce((vector ->> me.id)::bigint, 0))
						   FROM mlcache.site_peer WHERE gone_at > known));
	SELECT vector || jsonb_build_object(me.id, number) INTO seen FROM mlcache.site_batch
	WHERE origin = me.id AND number > done AND number <= least(known, done + 500) AND sealed_at < now() - grace
	ORDER BY number DESC LIMIT 1;
	IF FOUND THEN
		done := seen ->> me.id;
		UPDATE mlcache.site_self SET forgotten = seen;
		FOR other IN SELECT id, gone_at FROM mlcache.site_peer LOOP
			DELETE FROM mlcache.site_batch WHERE origin = other.id AND number <=
				CASE WHEN other.gone_at <= done THEN 9223372036854775807 ELSE (seen ->> other.id)::bigint END;
		END LOOP;
	END IF;
	DELETE FROM mlcache.site_stamp WHERE ctid = ANY (ARRAY(
		SELECT ctid FROM mlcache.site_stamp WHERE number BETWEEN 1 AND done ORDER BY number LIMIT 20000));
	GET DIAGNOSTICS removed = ROW_COUNT;
	RETURN removed = 20000;
END
$$;
COMMENT ON FUNCTION mlcache.site_forget
IS 'internal: removes batches and stamps that all sites have; true if there are more';
REVOKE ALL ON FUNCTION mlcache.site_forget FROM PUBLIC;

-- Only a side with at least half of the members gives others up.  Otherwise one site
-- that was cut off would dismiss all the rest.
CREATE FUNCTION mlcache.site_give_up(grace interval, most bigint)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	away text[] := ARRAY(
		SELECT id FROM mlcache.sites s,
			LATERAL (SELECT bool_or(active) AS listens FROM mlcache.site_slot WHERE id = s.id) l
		WHERE NOT local AND state IN ('member', 'expected') AND (lag > '5 s' OR NOT listens));
	other mlcache.site_peer;
	listens boolean;
	held numeric;
BEGIN
	FOR other IN SELECT * FROM mlcache.site_peer WHERE id = ANY (away) LOOP
		SELECT bool_or(active), max(retained) INTO listens, held FROM mlcache.site_slot WHERE id = other.id;
		-- One that may be connected may be busy with a large batch.
		CONTINUE WHEN now() - other.heard_at < greatest('10 s', CASE WHEN listens IS NOT FALSE THEN grace END);
		IF (held > most) IS NOT TRUE AND pg_table_size('mlcache.site_batch') > most THEN
			SELECT sum(length(changes) + 200) INTO held FROM mlcache.site_batch
			WHERE origin <> other.id AND number > coalesce((other.vector ->> origin)::bigint, 0);
		END IF;
		CONTINUE WHEN (held > most) IS NOT TRUE;
		-- Idle sites are silent, so they are asked for an answer.
		UPDATE mlcache.site_self SET owes = 1;
		IF (SELECT avg((local OR heard_at > now() - interval '5 s')::int) >= 0.5
			FROM mlcache.sites WHERE state = 'member') THEN
			PERFORM mlcache.site_dismiss(other.id, 'given up',
				'It was away, and more than mlcache.slot_max_retained was held for it.', true);
		END IF;
	END LOOP;
END
$$;
COMMENT ON FUNCTION mlcache.site_give_up
IS 'internal: gives up the sites that are away and hold more than the limit';
REVOKE ALL ON FUNCTION mlcache.site_give_up FROM PUBLIC;

-- The slot is not dropped, so that the site can come back and be told.
CREATE FUNCTION mlcache.site_release_wal(most bigint)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	PERFORM pg_replication_slot_advance(slot_name, confirmed_flush_lsn + least(retained, 268435456))
	FROM (SELECT slot_name, min(confirmed_flush_lsn) AS confirmed_flush_lsn, min(retained) AS retained
		  FROM mlcache.site_slot JOIN mlcache.site_peer USING (id)
		  GROUP BY slot_name HAVING every(gone_at IS NOT NULL AND NOT active AND retained > most)) departed;
END
$$;
COMMENT ON FUNCTION mlcache.site_release_wal
IS 'internal: moves on the slots of departed sites that hold more than the limit';
REVOKE ALL ON FUNCTION mlcache.site_release_wal FROM PUBLIC;

CREATE FUNCTION mlcache.site_tend(grace interval, most bigint)
RETURNS boolean LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	me mlcache.site_peer := (SELECT p FROM mlcache.site_peer p JOIN mlcache.site_self USING (id));
	subscribed jsonb := to_jsonb(ARRAY(
		SELECT subslotname FROM pg_subscription JOIN pg_database d ON d.oid = subdbid
		WHERE datname = current_database() AND 'mlcache' = ANY (subpublications) ORDER BY 1));
	names text := (SELECT md5(string_agg(n::text, '' ORDER BY n)) FROM mlcache.site_name n);
BEGIN
	-- A batch that tells of our own end may be one that can never be applied.
	PERFORM mlcache.site_dismiss(me.id, notes -> me.id ->> 0, notes -> me.id ->> 1, false)
	FROM mlcache.site_origin o JOIN mlcache.site_batch ON origin = o.id AND number > o.applied
	WHERE o.member AND notes IS NOT NULL AND notes -> me.id ->> 0 <> 'expected';
	PERFORM mlcache.site_dismiss(me.id, 'given up', 'It has lost batches that it had sent.', false)
	FROM mlcache.site_origin o JOIN mlcache.site_batch ON origin = o.id AND number = o.received
	WHERE (vector ->> me.id)::bigint > me.number;
	IF (SELECT state <> 'member' FROM mlcache.site_self) THEN
		RETURN false;
	END IF;

	IF subscribed <> me.slots THEN
		UPDATE mlcache.site_peer SET slots = subscribed WHERE id = me.id;
		UPDATE mlcache.site_self SET notes = notes || jsonb_build_object('slots', subscribed);
	END IF;
	UPDATE mlcache.site_self SET shape = names WHERE shape IS DISTINCT FROM names;
	IF FOUND THEN
		DELETE FROM mlcache.site_stamp
		WHERE (number IS NULL OR number = 0) AND relation NOT IN (SELECT relation FROM mlcache.site_table);
		UPDATE mlcache.site_stamp SET number = 0 WHERE number IS NULL;
		UPDATE mlcache.site_self SET owes = 1;
	END IF;
	PERFORM mlcache.site_give_up(grace, most);

	-- A site that was given up may have missed that, so it is said again.
	PERFORM mlcache.site_announce(id, state, reason) FROM mlcache.site_peer
	WHERE state = 'given up' AND NOT EXISTS (SELECT FROM mlcache.site_batch
		WHERE origin = me.id AND notes IS NOT NULL AND sealed_at > now() - interval '5 s');
	RETURN mlcache.site_forget(grace, most);
END
$$;
COMMENT ON FUNCTION mlcache.site_tend
IS 'internal: what a site does once a second; true if there is more to do';
REVOKE ALL ON FUNCTION mlcache.site_tend FROM PUBLIC;

CREATE FUNCTION mlcache.site_findings(OUT finding text, OUT subject text, OUT detail text, OUT advice text)
RETURNS SETOF record LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	me mlcache.site_self := (SELECT s FROM mlcache.site_self s);
BEGIN
	IF me.place <> mlcache.site_place() THEN
		RETURN QUERY SELECT 'copy of a site', split_part(me.id, '/', 1),
			'This database was restored from a site. It neither sends nor applies changes, and write-back waits.',
			'SELECT mlcache.site(name), with a new name to join or the old one to replace the original; or SELECT mlcache.site_leave();';
	ELSIF me.state IN ('given up', 'removed') THEN
		RETURN QUERY SELECT 'this site was given up', split_part(me.id, '/', 1),
			me.reason || ' What is written here reaches no other site.',
			'Begin from a copy of another site, or SELECT mlcache.site_leave();';
	ELSIF me.state = 'member' THEN
		RETURN QUERY SELECT 'site was given up', n, reason,
			format('Have it begin from a copy, or SELECT mlcache.site_remove(%L);', n)
		FROM mlcache.site_peer, split_part(id, '/', 1) n WHERE state = 'given up'
		UNION ALL
		SELECT 'site is behind', name, format('It has not confirmed what was sealed here %s ago.', date_trunc('second', lag)),
			format('See mlcache.health() and pg_stat_subscription there and here. If it is gone for good: SELECT mlcache.site_remove(%L);', name)
		FROM mlcache.sites WHERE lag > '10 s'
		UNION ALL
		SELECT 'batches of a site are missing', split_part(id, '/', 1),
			format('Batch %s has arrived, but batch %s has not.', received, applied + 1),
			'Create the subscription again, with copy_data. If no site keeps the batch any more, begin from a copy.'
		FROM mlcache.site_origin WHERE member AND received > applied
			AND NOT EXISTS (SELECT FROM mlcache.site_batch WHERE origin = id AND number = applied + 1)
		UNION ALL
		SELECT 'sites differ', relation::text, 'The table has refused a change that other sites have applied.',
			'Remove the cause, then SELECT mlcache.retry(id) FROM mlcache.rejected ORDER BY id;'
		FROM (SELECT relation FROM mlcache.merge_rejected WHERE patch IS NOT NULL LIMIT 1) refused
		UNION ALL
		SELECT 'column is missing at this site', relation::text,
			'Other sites write a column that the table lacks here. Its values are kept.', 'Add the column.'
		FROM (SELECT relation FROM mlcache.site_stamp WHERE number IS NULL ORDER BY number LIMIT 1) waiting;
	END IF;
END
$$;
COMMENT ON FUNCTION mlcache.site_findings
IS 'internal: what health() says of sites';
REVOKE ALL ON FUNCTION mlcache.site_findings FROM PUBLIC;

CREATE FUNCTION mlcache.site_note_names()
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	UPDATE mlcache.site_name SET relation = NULL, present = NULL
	WHERE relation IS NOT NULL AND NOT EXISTS (SELECT FROM pg_class WHERE oid = relation);
	WITH actual AS (
		SELECT relation, 0 AS attnum, name COLLATE "C" FROM mlcache.site_table
		UNION ALL
		SELECT relation, attnum, CASE WHEN NOT attisdropped THEN attname::text END
		FROM mlcache.site_table JOIN pg_attribute ON attrelid = relation AND attnum > 0
	), taken AS (
		DELETE FROM mlcache.site_name n USING actual a
		WHERE n.name = a.name AND (n.relation = a.relation OR n.attnum = 0 AND a.attnum = 0)
			AND (n.relation, n.attnum) IS DISTINCT FROM (a.relation, a.attnum)
		RETURNING n.ctid AS place
	), renamed AS (
		UPDATE mlcache.site_name n SET present = a.name FROM actual a
		WHERE (n.relation, n.attnum) = (a.relation, a.attnum) AND n.present IS DISTINCT FROM a.name
			AND n.ctid NOT IN (TABLE taken)
	)
	INSERT INTO mlcache.site_name SELECT relation, attnum, name, name FROM actual WHERE name IS NOT NULL
	EXCEPT SELECT relation, attnum, name, name FROM mlcache.site_name;
END
$$;
COMMENT ON FUNCTION mlcache.site_note_names
IS 'internal: brings site_name up to date';
REVOKE ALL ON FUNCTION mlcache.site_note_names FROM PUBLIC;

-- A copy is left alone, since its triggers may be yet to come from the dump.
CREATE FUNCTION mlcache.site_misfits(OUT relid oid, OUT to_drop oid, OUT to_make name)
RETURNS SETOF record LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	me mlcache.site_self := (SELECT s FROM mlcache.site_self s);
BEGIN
	IF me.place <> mlcache.site_place() THEN
		RETURN;
	END IF;
	IF me.state = 'member' THEN
		PERFORM mlcache.site_note_names();
	END IF;
	RETURN QUERY
	WITH RECURSIVE tree (oid) AS (
		SELECT relation::oid FROM mlcache.site_table WHERE me.state = 'member'
		UNION ALL
		SELECT c.oid FROM tree JOIN pg_inherits ON inhparent = tree.oid
			JOIN pg_class c ON c.oid = inhrelid AND c.relispartition
	), wanted AS (
		SELECT oid AS tgrelid, unnest('{mlcache_site, mlcache_site_truncate}'::name[]) AS tgname
		FROM tree JOIN pg_class USING (oid) WHERE relkind = 'r')
	SELECT tgrelid, t.oid, wanted.tgname
	FROM wanted FULL JOIN (SELECT * FROM pg_trigger
		WHERE tgfoid = 'mlcache.site_capture'::regproc AND tgparentid = 0) t USING (tgrelid, tgname)
	WHERE wanted.tgname IS NULL OR tgenabled IS DISTINCT FROM 'A' ORDER BY 1;
END
$$;
COMMENT ON FUNCTION mlcache.site_misfits
IS 'internal: notes the names of shared tables, and lists the triggers that are missing, off or needless';
REVOKE ALL ON FUNCTION mlcache.site_misfits FROM PUBLIC;

CREATE FUNCTION mlcache.site_on_ddl() RETURNS event_trigger
AS 'MODULE_PATHNAME', 'mlc_sql_site_on_ddl'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.site_on_ddl
IS 'event trigger: keeps the triggers and names of shared tables up to date';
REVOKE ALL ON FUNCTION mlcache.site_on_ddl FROM PUBLIC;

CREATE FUNCTION mlcache.site_on_attach() RETURNS trigger
AS 'MODULE_PATHNAME', 'mlc_sql_site_on_ddl'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.site_on_attach
IS 'trigger: shares a table that gets merge rules, and ends that when it loses them';
REVOKE ALL ON FUNCTION mlcache.site_on_attach FROM PUBLIC;
CREATE TRIGGER site_on_attach AFTER INSERT OR DELETE ON mlcache.merge_column
	EXECUTE FUNCTION mlcache.site_on_attach();
ALTER TABLE mlcache.merge_column ENABLE ALWAYS TRIGGER site_on_attach;

CREATE FUNCTION mlcache.site_new_id(name text)
RETURNS text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	IF (name COLLATE "C" ~ '^[A-Za-z0-9_.-]{1,63}$') IS NOT TRUE THEN
		RAISE invalid_parameter_value USING MESSAGE = 'invalid name of a site',
			DETAIL = 'A name has 1 to 63 ASCII letters, digits, underscores, dots or hyphens.';
	END IF;
	IF EXISTS (SELECT FROM mlcache.site_peer WHERE split_part(id, '/', 1) = name AND state = 'member') THEN
		RAISE duplicate_object USING MESSAGE = format('site "%s" exists already', name),
			HINT = format('If it is gone for good: SELECT mlcache.site_remove(%L);', name);
	END IF;
	RETURN coalesce((SELECT min(id) FROM mlcache.site_peer WHERE split_part(id, '/', 1) = name AND state = 'expected'),
		name || '/' || left(gen_random_uuid()::text, 6));
END
$$;
COMMENT ON FUNCTION mlcache.site_new_id
IS 'internal: checks the name of a new site, and returns its id';
REVOKE ALL ON FUNCTION mlcache.site_new_id FROM PUBLIC;

CREATE FUNCTION mlcache.site(name text)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	me mlcache.site_self;
	new_id text;
BEGIN
	PERFORM mlcache.site_lock();
	SELECT * INTO me FROM mlcache.site_self;
	IF me.state <> 'member' THEN
		RAISE object_not_in_prerequisite_state USING MESSAGE = 'this database is no longer one of the sites',
			HINT = 'Begin from a copy of one that is.';
	END IF;
	IF me.place <> mlcache.site_place() THEN
		-- A dump leaves out dropped columns, so the others have new numbers.
		UPDATE mlcache.site_name n SET attnum = (SELECT a.attnum FROM pg_attribute a
			WHERE attrelid = relation AND attname = present) WHERE n.attnum > 0;
	END IF;
	IF split_part(me.id, '/', 1) = name THEN
		UPDATE mlcache.site_self SET place = mlcache.site_place(), owes = 1;
	ELSIF me.place = mlcache.site_place() THEN
		RAISE duplicate_object USING MESSAGE = format('this database is site "%s" already', split_part(me.id, '/', 1)),
			HINT = 'A new site begins from a dump, restored into a database of its own.';
	ELSE
		new_id := mlcache.site_new_id(name);
		IF me.id IS NOT NULL THEN
			-- The original sends what it had queued or not sealed yet.
			DELETE FROM mlcache.merge_queue;
			PERFORM mlcache.site_disown();
			UPDATE mlcache.site_stamp SET number = 1 WHERE number > 1;
			UPDATE mlcache.site_peer SET heard_at = now(), gone_at = sign(gone_at);
			DELETE FROM mlcache.site_peer WHERE id = new_id;
			DELETE FROM mlcache.site_self;
		END IF;
		INSERT INTO mlcache.site_self (id, place, notes, forgotten)
		VALUES (new_id, mlcache.site_place(), coalesce(me.notes, '{}') || '{"slots": []}', coalesce(me.forgotten, '{}'));
		INSERT INTO mlcache.site_peer (id) VALUES (new_id);
	END IF;

	REVOKE SELECT ON mlcache.site_batch, mlcache.site_outbox, mlcache.site_stamp FROM pg_database_owner;
	IF NOT EXISTS (SELECT FROM pg_publication WHERE pubname = 'mlcache') THEN
		CREATE PUBLICATION mlcache WITH (publish = 'insert');
	ELSIF EXISTS (SELECT FROM pg_publication WHERE pubname = 'mlcache' AND (pubdelete OR NOT pubinsert)) THEN
		RAISE duplicate_object USING MESSAGE = 'publication "mlcache" exists for another purpose';
	END IF;
	IF NOT EXISTS (SELECT FROM pg_publication_tables WHERE pubname = 'mlcache' AND tablename = 'site_batch') THEN
		ALTER PUBLICATION mlcache ADD TABLE mlcache.site_batch;
	END IF;
	IF NOT EXISTS (SELECT FROM pg_event_trigger WHERE evtname = 'mlcache_site') THEN
		CREATE EVENT TRIGGER mlcache_site ON ddl_command_end EXECUTE FUNCTION mlcache.site_on_ddl();
	END IF;
	ALTER EVENT TRIGGER mlcache_site ENABLE ALWAYS;
	PERFORM mlcache.site_refit();
END
$$;
COMMENT ON FUNCTION mlcache.site
IS 'names this database as one of several sites that all write, and publishes its changes';
REVOKE ALL ON FUNCTION mlcache.site FROM PUBLIC;

CREATE FUNCTION mlcache.site_refit() RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_site_refit'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.site_refit
IS 'internal: gives the shared tables their triggers, and takes them from all others';
REVOKE ALL ON FUNCTION mlcache.site_refit FROM PUBLIC;

CREATE FUNCTION mlcache.site_expect(name text)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	new_id text;
BEGIN
	PERFORM mlcache.site_lock();
	IF NOT EXISTS (SELECT FROM mlcache.site_self WHERE state = 'member') THEN
		RAISE object_not_in_prerequisite_state USING MESSAGE = 'this database is not a site',
			HINT = 'Name it with mlcache.site().';
	END IF;
	new_id := mlcache.site_new_id(name);
	INSERT INTO mlcache.site_peer (id, state) VALUES (new_id, 'expected') ON CONFLICT DO NOTHING;
	PERFORM mlcache.site_announce(new_id, 'expected', NULL);
END
$$;
COMMENT ON FUNCTION mlcache.site_expect
IS 'has all sites keep what a new site will need, however long its copy takes';
REVOKE ALL ON FUNCTION mlcache.site_expect FROM PUBLIC;

CREATE FUNCTION mlcache.site_remove(name text)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	PERFORM mlcache.site_lock();
	PERFORM mlcache.site_dismiss(s.id, 'removed', 'It was removed with mlcache.site_remove().', true)
	FROM mlcache.sites s WHERE s.name = site_remove.name AND NOT s.local;
	IF NOT FOUND THEN
		RAISE undefined_object USING MESSAGE = format('there is no other site "%s"', name),
			HINT = 'See mlcache.sites. This site leaves with mlcache.site_leave().';
	END IF;
END
$$;
COMMENT ON FUNCTION mlcache.site_remove
IS 'tells all sites that another one is gone for good';
REVOKE ALL ON FUNCTION mlcache.site_remove FROM PUBLIC;

CREATE FUNCTION mlcache.site_leave()
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	PERFORM mlcache.site_lock();
	UPDATE mlcache.site_self SET state = 'leaving'
	WHERE state IN ('member', 'leaving') AND place = mlcache.site_place();
	IF FOUND THEN
		PERFORM mlcache.site_announce(id, 'left', NULL) FROM mlcache.site_self;
	ELSE
		DELETE FROM mlcache.site_self;
	END IF;
	-- Dropping the triggers waits for the last writers.
	PERFORM mlcache.site_refit();
	IF NOT EXISTS (SELECT FROM mlcache.site_self) THEN
		DROP EVENT TRIGGER IF EXISTS mlcache_site;
		IF EXISTS (SELECT FROM pg_publication WHERE pubname = 'mlcache' AND NOT pubdelete) THEN
			DROP PUBLICATION mlcache;
		END IF;
		TRUNCATE mlcache.site_peer, mlcache.site_batch, mlcache.site_outbox, mlcache.site_stamp, mlcache.site_name;
		GRANT SELECT ON mlcache.site_batch, mlcache.site_outbox, mlcache.site_stamp TO pg_database_owner;
	END IF;
END
$$;
COMMENT ON FUNCTION mlcache.site_leave
IS 'sends this site''s last changes and ends its membership; where that is over, forgets all about sites';
REVOKE ALL ON FUNCTION mlcache.site_leave FROM PUBLIC;

CREATE FUNCTION mlcache.site_obstacles(shared regclass, key_columns smallint[], OUT detail text, OUT fix text)
RETURNS SETOF record LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	family regclass[] := shared || ARRAY(SELECT relid FROM pg_partition_tree(shared));
	key_names name[] := ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = shared AND attnum = ANY (key_columns));
BEGIN
	RETURN QUERY
	SELECT format('The %s %s is beside the key. Two sites can each accept a row that the other then rejects.',
			CASE WHEN indisexclusion THEN 'exclusion constraint' ELSE 'unique constraint' END, indexrelid::regclass),
		'Drop it, or let only one site write its columns.'
	FROM pg_index JOIN pg_class c ON c.oid = indexrelid
	WHERE indrelid = ANY (family) AND (indisunique OR indisexclusion) AND NOT c.relispartition
		AND NOT key_names <@ ARRAY(SELECT attname FROM pg_attribute
			WHERE attrelid = indrelid AND attnum = ANY (indkey[0:indnkeyatts - 1]))
	UNION ALL
	SELECT format('The foreign key %I of %s is not checked across sites. One can delete a row while another refers to it.',
			conname, conrelid::regclass),
		'Drop it, or never delete the rows that it refers to.'
	FROM pg_constraint WHERE contype = 'f' AND conparentid = 0 AND ARRAY[conrelid, confrelid]::regclass[] && family
	UNION ALL
	SELECT format('The sequence %s gives the same numbers at several sites.', seqrelid::regclass),
		format('ALTER SEQUENCE %s INCREMENT 100 RESTART n; with an n above all its numbers that ends in other digits at each site.',
			seqrelid::regclass)
	FROM pg_sequence
	WHERE abs(seqincrement) < greatest(2, (SELECT count(*) FROM mlcache.site_peer WHERE gone_at IS NULL))
		AND seqrelid IN (
			SELECT refobjid FROM pg_depend JOIN pg_attrdef d ON d.oid = objid
			WHERE classid = 'pg_attrdef'::regclass AND adrelid = shared
			UNION ALL
			SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND refobjid = shared AND deptype = 'i')
	UNION ALL
	SELECT format(k.what, attname), k.remedy
	FROM pg_attribute a JOIN pg_type t ON t.oid = atttypid
		JOIN pg_type b ON b.oid = coalesce(nullif(t.typbasetype, 0), t.oid)
		LEFT JOIN pg_collation l ON l.oid = attcollation,
		LATERAL (SELECT attnum = ANY (key_columns), EXISTS (
			SELECT FROM mlcache.site_table s JOIN mlcache.merge_column m USING (rule)
			WHERE s.relation = shared AND m.name = attname AND m.how = 'sum')) r (is_key, is_sum),
		LATERAL (VALUES
			(is_key AND NOT attnotnull, 'Rows whose key column %I is NULL stay at their site.', 'Make it NOT NULL.'),
			(is_key AND (NOT l.collisdeterministic OR b.typname IN ('citext', 'interval')
					OR b.typname = 'numeric' AND greatest(atttypmod, t.typtypmod) < 0),
				'Equal values of key column %I can be spelled differently. Two sites that insert them reject each other''s row.',
				'Use a type with one spelling, or always write the same one.'),
			(is_sum AND b.typname IN ('float4', 'float8'),
				'Sites round the sum %I differently, since they add in different orders.', 'Make it numeric.'),
			(is_sum AND EXISTS (SELECT FROM pg_constraint WHERE conrelid = shared AND contype = 'c' AND attnum = ANY (conkey)),
				'The sum %I has a check constraint. Changes that pass it at their sites can break it together.',
				'Drop it, or watch mlcache.rejected.')) k (applies, what, remedy)
	WHERE attrelid = shared AND k.applies
	ORDER BY 1;
END
$$;
COMMENT ON FUNCTION mlcache.site_obstacles
IS 'internal: what check_setup() says of a shared table';
REVOKE ALL ON FUNCTION mlcache.site_obstacles FROM PUBLIC;

CREATE FUNCTION mlcache.site_prerequisites(OUT item text, OUT ok boolean, OUT detail text, OUT fix text)
RETURNS SETOF record LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	links bigint := (SELECT count(*) FROM pg_subscription JOIN pg_database d ON d.oid = subdbid
		WHERE datname = current_database() AND subenabled AND 'mlcache' = ANY (subpublications));
	-- A new subscription needs a second worker for its first copy.
	workers bigint := (SELECT count(*) + 1 FROM pg_subscription WHERE subenabled);
BEGIN
	RETURN QUERY VALUES
		('site', EXISTS (SELECT FROM mlcache.site_self WHERE place = mlcache.site_place() AND state = 'member')
				AND EXISTS (SELECT FROM pg_publication_tables WHERE pubname = 'mlcache' AND tablename = 'site_batch'),
			'A site must be named, be a member and have the publication mlcache.',
			'SELECT mlcache.site(name); see also mlcache.health().'),
		('site subscriptions', links > 0, format('It subscribes to %s other sites.', links),
			'CREATE SUBSCRIPTION here_from_there CONNECTION ''host=there dbname=...'' PUBLICATION mlcache;'),
		('site workers', current_setting('max_logical_replication_workers')::int >= workers
				AND current_setting('max_worker_processes')::int >= workers + 6,
			format('The subscriptions need %s worker processes, beside 6 for mlcache and the launchers.', workers),
			format('Raise max_logical_replication_workers to %s and max_worker_processes to %s, then restart the server.',
				workers + 4, workers + 12));
END
$$;
COMMENT ON FUNCTION mlcache.site_prerequisites
IS 'internal: what check_setup() says of a site';
REVOKE ALL ON FUNCTION mlcache.site_prerequisites FROM PUBLIC;

-- ---------------------------------------------------------------------
-- Near caches
-- ---------------------------------------------------------------------

CREATE FUNCTION mlcache.lines(key text)
RETURNS TABLE (kind text, name text, server text, state text)
AS 'MODULE_PATHNAME', 'mlc_sql_lines'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.lines(text)
IS 'who has a key, and in which state: Modified, Exclusive, Shared or Invalid';

CREATE FUNCTION mlcache.stat_get_near()
RETURNS TABLE (serverid oid, caches int, directory_bytes bigint, grants bigint,
	invalidations bigint, acknowledgements bigint, waits bigint, timeouts bigint,
	waited_us bigint)
AS 'MODULE_PATHNAME', 'mlc_stat_get_near'
LANGUAGE C VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_near()
IS 'the counters behind mlcache.stat_near';

CREATE VIEW mlcache.stat_near AS
SELECT s.srvname::text AS server, caches, directory_bytes, grants, invalidations,
	acknowledgements, waits, timeouts,
	round(waited_us OPERATOR(pg_catalog./) 1000.0, 3) AS waited_ms
FROM mlcache.stat_get_near() n
	JOIN pg_catalog.pg_foreign_server s ON s.oid OPERATOR(pg_catalog.=) n.serverid;
COMMENT ON VIEW mlcache.stat_near
IS 'for each server with near caches: their holds, and what they have cost strong commits';

CREATE FUNCTION mlcache.stat_get_near_caches()
RETURNS TABLE (serverid oid, name text, hold_ms int)
AS 'MODULE_PATHNAME', 'mlc_stat_get_near_caches'
LANGUAGE C VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_near_caches()
IS 'the holds behind mlcache.near_caches';

CREATE VIEW mlcache.near_caches AS
SELECT s.srvname::text AS server, name, hold_ms
FROM mlcache.stat_get_near_caches() n
	JOIN pg_catalog.pg_foreign_server s ON s.oid OPERATOR(pg_catalog.=) n.serverid;
COMMENT ON VIEW mlcache.near_caches
IS 'the near caches that have a hold, and for how long it lasts';

REVOKE ALL ON FUNCTION mlcache.lines(text), mlcache.stat_get_near(),
	mlcache.stat_get_near_caches() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.lines(text), mlcache.stat_get_near(),
	mlcache.stat_get_near_caches() TO pg_monitor, mlcache_admin;
GRANT SELECT ON mlcache.stat_near, mlcache.near_caches TO pg_monitor, mlcache_admin;
