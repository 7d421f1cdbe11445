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
