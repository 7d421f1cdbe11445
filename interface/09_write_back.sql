-- Write-back: changes that are merged into rows later, from SQL or through Redis.

-- This and the other form of attach() have the same type in every position but the
-- third, so no call is ambiguous.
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

CREATE FUNCTION mlcache.merge(key text, changes jsonb) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_merge'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.merge(text, jsonb)
IS 'queues changes for the row with this key, without locking the row. After the commit, each is combined with its column by the column''s merge rule';

CREATE FUNCTION mlcache.flush(relation regclass) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_flush'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.flush(regclass)
IS 'waits until all changes that were queued earlier have reached the table, or mlcache.rejected';

CREATE FUNCTION mlcache.retry(id bigint, changes jsonb DEFAULT NULL) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_retry'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.retry(bigint, jsonb)
IS 'tries a change from mlcache.rejected again, and removes it from that list. Pass changes to write corrected values instead';

CREATE FUNCTION mlcache.undo(id bigint) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_undo'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.undo(bigint)
IS 'restores the value that lost a conflict, and removes that conflict from mlcache.conflicts';

-- ---------------------------------------------------------------------
-- Tables
-- ---------------------------------------------------------------------

-- The library reads the next five tables by the numbers of their columns.  Stamps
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
SELECT pg_catalog.pg_extension_config_dump('mlcache.merge_column', '');
REVOKE ALL ON mlcache.merge_column FROM PUBLIC;
GRANT SELECT ON mlcache.merge_column TO pg_database_owner;

CREATE TABLE mlcache.merge_update_only (
	rule int PRIMARY KEY
) WITH (user_catalog_table = true);
COMMENT ON TABLE mlcache.merge_update_only
IS 'the rules whose merges never insert a row; seen through mlcache.merge_rules';
SELECT pg_catalog.pg_extension_config_dump('mlcache.merge_update_only', '');
REVOKE ALL ON mlcache.merge_update_only FROM PUBLIC;
GRANT SELECT ON mlcache.merge_update_only TO pg_database_owner;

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
COMMENT ON TABLE mlcache.merge_queue
IS 'changes that are committed, but not in their tables yet';
CREATE INDEX merge_queue_key_idx ON mlcache.merge_queue (hash, position);
SELECT pg_catalog.pg_extension_config_dump('mlcache.merge_queue', '');
REVOKE ALL ON mlcache.merge_queue FROM PUBLIC;
GRANT SELECT ON mlcache.merge_queue TO pg_database_owner;

CREATE TABLE mlcache.merge_stamp (
	hash bigint NOT NULL,
	stamp bigint NOT NULL,
	key text NOT NULL,
	column_name text NOT NULL
);
COMMENT ON TABLE mlcache.merge_stamp
IS 'when columns with the merge rule "last" were written, for as long as an older change may arrive';
CREATE INDEX merge_stamp_idx ON mlcache.merge_stamp (hash, stamp);
SELECT pg_catalog.pg_extension_config_dump('mlcache.merge_stamp', '');
REVOKE ALL ON mlcache.merge_stamp FROM PUBLIC;
GRANT SELECT ON mlcache.merge_stamp TO pg_database_owner;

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
SELECT pg_catalog.pg_extension_config_dump('mlcache.applied', $$WHERE writer OPERATOR(pg_catalog.<>) 'queue'$$);
REVOKE ALL ON mlcache.applied FROM PUBLIC;
GRANT SELECT ON mlcache.applied TO pg_database_owner, pg_monitor, mlcache_admin;

CREATE SEQUENCE mlcache.merge_id_seq;
COMMENT ON SEQUENCE mlcache.merge_id_seq
IS 'numbers of rejected changes and conflicts';
SELECT pg_catalog.pg_extension_config_dump('mlcache.merge_id_seq', '');
REVOKE ALL ON mlcache.merge_id_seq FROM PUBLIC;
GRANT SELECT ON mlcache.merge_id_seq TO pg_database_owner;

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
SELECT pg_catalog.pg_extension_config_dump('mlcache.merge_rejected', '');
REVOKE ALL ON mlcache.merge_rejected FROM PUBLIC;
GRANT SELECT ON mlcache.merge_rejected TO pg_database_owner;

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
SELECT pg_catalog.pg_extension_config_dump('mlcache.merge_conflict', '');
REVOKE ALL ON mlcache.merge_conflict FROM PUBLIC;
GRANT SELECT ON mlcache.merge_conflict TO pg_database_owner;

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
SELECT pg_catalog.pg_extension_config_dump('mlcache.buffer', '');
REVOKE ALL ON mlcache.buffer FROM PUBLIC;
GRANT SELECT ON mlcache.buffer TO pg_database_owner;

CREATE FUNCTION mlcache.merge_stored() RETURNS trigger
AS 'MODULE_PATHNAME', 'mlc_sql_merge_stored'
LANGUAGE C;
COMMENT ON FUNCTION mlcache.merge_stored()
IS 'internal: tells sessions and the flusher of merge rules, and of changes that a dump brought';
REVOKE ALL ON FUNCTION mlcache.merge_stored() FROM PUBLIC;
CREATE TRIGGER merge_stored AFTER INSERT OR UPDATE OR DELETE ON mlcache.merge_column
	FOR EACH ROW EXECUTE FUNCTION mlcache.merge_stored();
CREATE TRIGGER merge_stored BEFORE INSERT ON mlcache.merge_queue
	FOR EACH ROW EXECUTE FUNCTION mlcache.merge_stored();
ALTER TABLE mlcache.merge_column ENABLE ALWAYS TRIGGER merge_stored;
ALTER TABLE mlcache.merge_queue ENABLE ALWAYS TRIGGER merge_stored;
CREATE TRIGGER merge_stored AFTER INSERT OR UPDATE OR DELETE ON mlcache.merge_update_only
	FOR EACH ROW EXECUTE FUNCTION mlcache.merge_stored();
ALTER TABLE mlcache.merge_update_only ENABLE ALWAYS TRIGGER merge_stored;

CREATE FUNCTION mlcache.stamp_write() RETURNS trigger
AS 'MODULE_PATHNAME', 'mlc_sql_stamp_write'
LANGUAGE C;
COMMENT ON FUNCTION mlcache.stamp_write()
IS 'internal: notes when plain SQL wrote to a table with merge rules; its triggers are made by mlcache.attach()';

-- ---------------------------------------------------------------------
-- Views
-- ---------------------------------------------------------------------

CREATE VIEW mlcache.merge_rules WITH (security_barrier) AS
SELECT r.relation, r.key, c.name AS column_name, c.how AS merge, c.rule, u.rule IS NOT NULL AS update_only
FROM mlcache.merge_column c JOIN mlcache.rule r ON r.id OPERATOR(pg_catalog.=) c.rule
	LEFT JOIN mlcache.merge_update_only u ON u.rule OPERATOR(pg_catalog.=) c.rule
WHERE (SELECT mlcache.shows_all('merge_rules'))
	OR (SELECT pg_catalog.pg_has_role(relowner, 'USAGE') FROM pg_catalog.pg_class
		WHERE oid OPERATOR(pg_catalog.=) r.relation::oid);
COMMENT ON VIEW mlcache.merge_rules
IS 'the columns that have a merge rule';
GRANT SELECT ON mlcache.merge_rules TO pg_monitor, mlcache_admin;
GRANT SELECT (relation, key, column_name, merge, rule, update_only)
	ON mlcache.merge_rules TO PUBLIC;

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
GRANT SELECT, DELETE ON mlcache.rejected TO mlcache_writer, mlcache_admin;
GRANT SELECT ON mlcache.rejected TO pg_monitor;

CREATE VIEW mlcache.conflicts WITH (security_barrier) AS
SELECT id, at, relation, key, column_name, writer, lost, lost_at, won, won_at
FROM mlcache.merge_conflict
WHERE pg_catalog.has_table_privilege(relation::oid, 'SELECT')
	AND pg_catalog.has_table_privilege(relation::oid, 'UPDATE')
	AND NOT pg_catalog.row_security_active(relation::oid);
COMMENT ON VIEW mlcache.conflicts
IS 'writes that have lost to a later one; mlcache.undo() puts one back, DELETE gives it up';
GRANT SELECT, DELETE ON mlcache.conflicts TO mlcache_writer, mlcache_admin;
GRANT SELECT ON mlcache.conflicts TO pg_monitor;

CREATE FUNCTION mlcache.stat_get_writers(OUT writer text, OUT keys bigint, OUT since bigint)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_stat_get_writers'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.stat_get_writers()
IS 'internal: what the writers outside this database have pending';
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
GRANT SELECT ON mlcache.stat_writers TO pg_monitor, mlcache_admin;
