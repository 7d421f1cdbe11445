/* mlcache--1.1--1.2.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '1.2'" to load this file. \quit

-- ---------------------------------------------------------------------
-- Roles and rights
-- ---------------------------------------------------------------------

-- The schema may have been there before the extension.  Whoever can create in it
-- can put an overload in the place of one of our functions.
DO $$
DECLARE
	path pg_catalog.text := pg_catalog.current_setting('search_path');
	keeper pg_catalog.regrole;
	strangers pg_catalog.text;
	creator pg_catalog.text;
BEGIN
	PERFORM pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);
	keeper := extowner FROM pg_extension WHERE extname = 'mlcache';
	WITH ours (classid, objid) AS (
		SELECT classid, objid FROM pg_depend
		WHERE refclassid = 'pg_namespace'::regclass AND refobjid = 'mlcache'::regnamespace
			AND classid IN ('pg_proc'::regclass, 'pg_operator'::regclass, 'pg_type'::regclass)
		UNION
		SELECT d.refclassid, d.refobjid
		FROM pg_depend d JOIN pg_rewrite r ON (d.classid, d.objid) = ('pg_rewrite'::regclass, r.oid)
			JOIN pg_depend e ON (e.classid, e.objid, e.deptype) = ('pg_class'::regclass, r.ev_class, 'e')
		WHERE e.refobjid = (SELECT oid FROM pg_extension WHERE extname = 'mlcache'))
	SELECT string_agg(pg_describe_object(classid, objid, 0), ', ' ORDER BY objid) INTO strangers
	FROM ours JOIN pg_shdepend USING (classid, objid) JOIN pg_roles r ON r.oid = refobjid
	WHERE dbid = (SELECT oid FROM pg_database WHERE datname = current_database())
		AND deptype = 'o' AND NOT r.rolsuper AND r.oid <> keeper;
	IF strangers IS NOT NULL THEN
		RAISE insufficient_privilege USING MESSAGE = 'schema "mlcache" holds code of other roles',
			DETAIL = format('It could run in the place of the extension''s own: %s.', strangers),
			HINT = 'Drop it, or move it to another schema.';
	END IF;
	EXECUTE format('ALTER SCHEMA mlcache OWNER TO %s', keeper);
	FOR creator IN
		SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END
		FROM pg_namespace, aclexplode(nspacl)
		WHERE nspname = 'mlcache' AND privilege_type = 'CREATE' AND grantee <> keeper
	LOOP
		EXECUTE format('REVOKE CREATE ON SCHEMA mlcache FROM %s CASCADE', creator);
	END LOOP;
	PERFORM set_config('search_path', path, true);
END
$$;

-- The next two need the caller's search_path, by which statements find their tables.
-- They pin their own for all but one statement, in which every name is qualified.
CREATE OR REPLACE FUNCTION mlcache.advise(n int DEFAULT 10)
RETURNS TABLE (query text, calls bigint, total_ms numeric, changes bigint,
	hit_ratio numeric, saved_ms numeric, attach text, obstacle text)
LANGUAGE plpgsql STRICT VOLATILE PARALLEL UNSAFE
AS $$
DECLARE
	path pg_catalog.text := pg_catalog.current_setting('search_path');
	home pg_catalog.regnamespace;
	statement record;
	estimate record;
	estimates pg_catalog.jsonb[];
BEGIN
	PERFORM pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);
	home := extnamespace FROM pg_extension WHERE extname = 'pg_stat_statements';
	IF home IS NULL THEN
		RAISE EXCEPTION 'mlcache.advise() needs pg_stat_statements'
			USING ERRCODE = 'object_not_in_prerequisite_state',
				  HINT = 'Add it to shared_preload_libraries, restart, and CREATE EXTENSION pg_stat_statements;';
	END IF;
	FOR statement IN EXECUTE format($q$
		SELECT min(query) AS query, sum(calls)::bigint AS calls,
			sum(total_exec_time + total_plan_time)::numeric AS ms
		FROM %s.pg_stat_statements JOIN pg_database d ON d.oid = dbid
		WHERE datname = current_database() AND toplevel AND calls > 1
			AND query ~* '^(\s|\(|--[^\n]*\n|/\*.*\*/)*(select|with)\M.*\mfrom\M'
			AND query !~* '\mmlcache\.'
		GROUP BY queryid ORDER BY ms DESC LIMIT greatest($1, 200) $q$, home) USING n
	LOOP
		PERFORM set_config('search_path', path, true);
		SELECT * INTO estimate FROM mlcache.estimate_query(statement.query, statement.calls);
		PERFORM pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);
		estimates := estimates || (to_jsonb(statement) || to_jsonb(estimate));
	END LOOP;
	RETURN QUERY
	SELECT e.query, e.calls, round(e.ms, 1), e.changes, round(e.hit_ratio, 3),
		round(e.ms * e.hit_ratio, 1), e.attach, e.obstacle
	FROM jsonb_to_recordset(to_jsonb(estimates))
		e (query text, calls bigint, ms numeric, changes bigint, hit_ratio numeric, attach text, obstacle text)
	ORDER BY e.ms * e.hit_ratio DESC NULLS LAST, e.ms DESC LIMIT n;
	PERFORM set_config('search_path', path, true);
END
$$;
COMMENT ON FUNCTION mlcache.advise(int)
IS 'the statements of pg_stat_statements that would gain most from a cache, each with the line to type';

-- There are taken to be as many entries as the smallest table that a value names has
-- rows.  Of an entry's reads and removals, a read hits if a read came last.
CREATE OR REPLACE FUNCTION mlcache.estimate_query(query text, calls bigint,
	OUT changes bigint, OUT hit_ratio numeric, OUT attach text, OUT obstacle text)
LANGUAGE plpgsql STRICT VOLATILE PARALLEL UNSAFE
AS $$
DECLARE
	path pg_catalog.text := pg_catalog.current_setting('search_path');
	all_relations pg_catalog.regclass[];
	all_tags pg_catalog.text[];
	timed boolean;
BEGIN
	PERFORM pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);

	-- The grammar takes no parameter in "interval $1" or "extract($1 FROM ...)", but a string.
	query := regexp_replace(query, '(?<![\w$])\$\d+', $x$'0'$x$, 'g');

	PERFORM set_config('search_path', path, true);
	SELECT pg_catalog.array_agg(relation), pg_catalog.array_agg(tags), pg_catalog.bool_or(needs_ttl)
	INTO all_relations, all_tags, timed FROM mlcache.estimate_reads(query);
	PERFORM pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);

	WITH tables AS (
		SELECT e.*, s.*
		FROM (SELECT relation, array_agg(tags) AS kinds
			  FROM unnest(all_relations, all_tags) u (relation, tags) GROUP BY relation) e,
			LATERAL (SELECT coalesce(sum(n_tup_ins + n_tup_upd + n_tup_del), 0) AS changed,
						 greatest(sum(greatest(n_live_tup, reltuples::bigint)), 1) AS size
					 FROM pg_stat_all_tables JOIN pg_class c ON c.oid = relid
					 WHERE relkind = 'r' AND relid = ANY (relation::oid || ARRAY(
						 SELECT t.relid::oid FROM pg_partition_tree(relation) t))) s)
	SELECT sum(changed), calls / greatest(1, calls + sum(changed * CASE
			WHEN 'table' = ANY (kinds) THEN entries
			WHEN 'join' = ANY (kinds) THEN greatest(entries / size, 1)
			ELSE 1 END))
	INTO changes, hit_ratio
	FROM tables, (SELECT coalesce(min(size) FILTER (WHERE 'value' = ANY (kinds)), 1) FROM tables) d (entries);

	SELECT concat('SELECT ' || string_agg(format('mlcache.watch(%L)', oid::regclass), ', ' ORDER BY oid) || '; ',
		'/* run it with mlcache.query(', CASE WHEN timed THEN '..., ttl => ...' END, ') */')
	INTO attach FROM pg_class WHERE oid = ANY (all_relations) AND relkind <> 'm';
	PERFORM set_config('search_path', path, true);
EXCEPTION WHEN OTHERS THEN
	-- One statement must not cost the advice on all the others.
	obstacle := SQLERRM;
END
$$;
COMMENT ON FUNCTION mlcache.estimate_query(text, bigint)
IS 'internal: for advise(): the hit ratio that a statement would have under query(), or why it would not be cached';

CREATE FUNCTION mlcache.estimate_reads(query text)
RETURNS TABLE (relation regclass, tags text, needs_ttl boolean)
AS 'MODULE_PATHNAME', 'mlc_sql_estimate_reads'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.estimate_reads(text)
IS 'internal: for advise(): the tables that the text of a statement names, and whether a value or a join picks their rows';

CREATE TABLE mlcache.rule_column (
	rule int,
	written name,
	present name,
	PRIMARY KEY (rule, written)
);
COMMENT ON TABLE mlcache.rule_column
IS 'columns of rules that were renamed or, without a present name, dropped; a column that gets the written name takes their place';
SELECT pg_catalog.pg_extension_config_dump('mlcache.rule_column', '');
REVOKE ALL ON mlcache.rule_column FROM PUBLIC;
GRANT SELECT ON mlcache.rule_column TO pg_database_owner;

CREATE FUNCTION mlcache.end_of_schema() RETURNS event_trigger
LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp
AS 'BEGIN END';
COMMENT ON FUNCTION mlcache.end_of_schema()
IS 'internal: does nothing; its event trigger comes last in a dump, and has the rules restored that the dump has no rows for';
REVOKE ALL ON FUNCTION mlcache.end_of_schema() FROM PUBLIC;

CREATE FUNCTION mlcache.alter_rule(
	relation regclass,
	key text DEFAULT NULL,
	tag text DEFAULT NULL,
	columns name[] DEFAULT NULL,
	loader text DEFAULT NULL,
	filter text DEFAULT NULL,
	ttl interval DEFAULT NULL,
	negative_ttl interval DEFAULT NULL,
	stale interval DEFAULT NULL,
	action text DEFAULT NULL,
	consistency text DEFAULT NULL,
	capture text DEFAULT NULL,
	on_unreachable text DEFAULT NULL,
	reset name[] DEFAULT NULL)
RETURNS mlcache.rules
AS 'MODULE_PATHNAME', 'mlc_sql_alter_rule'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.alter_rule
IS 'changes the options that are given, and unsets those named in reset; returns the rule';

CREATE FUNCTION mlcache.alter_query(
	key text,
	query text DEFAULT NULL,
	shape text DEFAULT NULL,
	reads regclass[] DEFAULT NULL,
	ttl interval DEFAULT NULL,
	negative_ttl interval DEFAULT NULL,
	stale interval DEFAULT NULL,
	action text DEFAULT NULL,
	consistency text DEFAULT NULL,
	capture text DEFAULT NULL,
	on_unreachable text DEFAULT NULL,
	reset name[] DEFAULT NULL)
RETURNS TABLE (relation regclass, reach text, detail text)
AS 'MODULE_PATHNAME', 'mlc_sql_alter_query'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.alter_query
IS 'changes the query or the options that are given, and unsets those named in reset; returns what attach_query() does';

ALTER TABLE mlcache.document
	ADD parser_settings text[],
	ADD drift text,
	ADD last_query text,
	ADD unchecked boolean NOT NULL DEFAULT true;

-- Gives each document to the owner of its tables, and notes which have drifted.
SELECT mlcache.repair_rules();

-- ---------------------------------------------------------------------
-- Rules and DDL
-- ---------------------------------------------------------------------

-- Dropping any of these may take a column along.
DROP EVENT TRIGGER mlcache_unwatched_ddl;
CREATE EVENT TRIGGER mlcache_unwatched_ddl ON ddl_command_end
	WHEN TAG IN ('DROP TABLE', 'DROP SCHEMA', 'DROP OWNED', 'DROP TRIGGER', 'DROP TYPE',
				 'DROP DOMAIN', 'DROP COLLATION', 'DROP FUNCTION', 'DROP ROUTINE',
				 'DROP OPERATOR', 'DROP EXTENSION', 'DROP VIEW', 'DROP MATERIALIZED VIEW',
				 'ALTER TABLE', 'ALTER TYPE', 'CREATE FUNCTION', 'ALTER FUNCTION',
				 'CREATE VIEW', 'ALTER VIEW', 'REFRESH MATERIALIZED VIEW',
				 'CREATE POLICY', 'ALTER POLICY', 'DROP POLICY')
	EXECUTE FUNCTION mlcache.on_unwatched_ddl();
ALTER EVENT TRIGGER mlcache_unwatched_ddl ENABLE ALWAYS;
COMMENT ON EVENT TRIGGER mlcache_unwatched_ddl
IS 'keeps caches right through DDL while shared_preload_libraries lacks mlcache';

-- ---------------------------------------------------------------------
-- Delivery
-- ---------------------------------------------------------------------

-- pg_repack learns of concurrent writes by a trigger.  The library writes to
-- these tables without firing triggers, so its rows would be lost.  pg_repack
-- skips a table that has a trigger of this name.
DO $$
DECLARE
	name text;
BEGIN
	FOREACH name IN ARRAY '{rule,paused_server,merge_queue,merge_stamp,site_stamp}'::text[] LOOP
		EXECUTE pg_catalog.format(
			'CREATE TRIGGER repack_trigger BEFORE UPDATE ON mlcache.%I FOR EACH ROW WHEN (false) '
			'EXECUTE FUNCTION pg_catalog.suppress_redundant_updates_trigger()', name);
		EXECUTE pg_catalog.format('COMMENT ON TRIGGER repack_trigger ON mlcache.%I IS %L', name,
			'keeps pg_repack away, which would lose concurrent writes; use VACUUM FULL');
	END LOOP;
END
$$;

-- ---------------------------------------------------------------------
-- Write-back
-- ---------------------------------------------------------------------

CREATE TABLE mlcache.merge_update_only (
	rule int PRIMARY KEY
) WITH (user_catalog_table = true);
COMMENT ON TABLE mlcache.merge_update_only
IS 'the rules whose merges never insert a row; seen through mlcache.merge_rules';
REVOKE ALL ON mlcache.merge_update_only FROM PUBLIC;
GRANT SELECT ON mlcache.merge_update_only TO pg_database_owner;
SELECT pg_catalog.pg_extension_config_dump('mlcache.merge_update_only', '');
CREATE TRIGGER merge_stored AFTER INSERT OR UPDATE OR DELETE ON mlcache.merge_update_only
	FOR EACH ROW EXECUTE FUNCTION mlcache.merge_stored();
ALTER TABLE mlcache.merge_update_only ENABLE ALWAYS TRIGGER merge_stored;

CREATE OR REPLACE VIEW mlcache.merge_rules AS
SELECT r.relation, r.key, c.name AS column_name, c.how AS merge, c.rule, u.rule IS NOT NULL AS update_only
FROM mlcache.merge_column c JOIN mlcache.rule r ON r.id OPERATOR(pg_catalog.=) c.rule
	LEFT JOIN mlcache.merge_update_only u ON u.rule OPERATOR(pg_catalog.=) c.rule;

-- ---------------------------------------------------------------------
-- Sites
-- ---------------------------------------------------------------------

-- Servers from one machine image can agree in site_place(), so restored rows lose their
-- place.  site() holds site_lock(), and the outbox is otherwise written past its triggers.
CREATE FUNCTION mlcache.site_restored()
RETURNS trigger LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	IF TG_TABLE_NAME = 'site_outbox' OR NOT EXISTS (SELECT FROM pg_locks
			WHERE pid = pg_backend_pid() AND locktype = 'object' AND objid = TG_RELID) THEN
		NEW.place := 0;
	END IF;
	RETURN NEW;
END
$$;
COMMENT ON FUNCTION mlcache.site_restored
IS 'internal: trigger: marks what a dump brings as made elsewhere';
REVOKE ALL ON FUNCTION mlcache.site_restored FROM PUBLIC;
CREATE TRIGGER restored BEFORE INSERT ON mlcache.site_self
	FOR EACH ROW EXECUTE FUNCTION mlcache.site_restored();
CREATE TRIGGER restored BEFORE INSERT ON mlcache.site_outbox
	FOR EACH ROW EXECUTE FUNCTION mlcache.site_restored();
ALTER TABLE mlcache.site_self ENABLE ALWAYS TRIGGER restored;
ALTER TABLE mlcache.site_outbox ENABLE ALWAYS TRIGGER restored;

CREATE VIEW mlcache.site_broken_link AS
SELECT s.oid, subname::text AS name, k.detail, k.fix
FROM pg_subscription s JOIN pg_database d ON d.oid = subdbid
	LEFT JOIN pg_subscription_rel r ON srsubid = s.oid AND srrelid = 'mlcache.site_batch'::regclass,
	LATERAL (SELECT detail, fix FROM (VALUES
		(1, NOT subenabled, 'The subscription is disabled.', format('ALTER SUBSCRIPTION %I ENABLE;', subname)),
		(2, NOT EXISTS (SELECT FROM pg_stat_subscription WHERE subid = s.oid AND relid IS NULL AND received_lsn IS NOT NULL),
			'The subscription is not connected. The other site is away, refuses the role or has lost the slot, or no worker is free.',
			'This server''s log has the error.'),
		(3, srsubstate IS NULL, 'The other database was not a site yet when the subscription was made.',
			format('Name it with mlcache.site(), then here: ALTER SUBSCRIPTION %I REFRESH PUBLICATION;', subname)),
		(4, srsubstate NOT IN ('r', 's'),
			'The first copy has not ended. The role of the connection may lack a right, or no worker or slot is free.',
			'At the other site, give that role USAGE on the schema mlcache and SELECT on mlcache.site_batch. This server''s log has the error.')
		) v (rank, applies, detail, fix) WHERE applies ORDER BY rank LIMIT 1) k
WHERE datname = current_database() AND 'mlcache' = ANY (subpublications);
COMMENT ON VIEW mlcache.site_broken_link IS 'internal: the subscriptions to other sites that bring nothing';

-- Three tables hold the data of rows.  The database's owner needs them for a dump, and
-- has them while it can read all rows of all shared tables anyway.
CREATE FUNCTION mlcache.site_fit_rights()
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	dba pg_roles := (SELECT r FROM pg_roles r JOIN pg_database ON datdba = r.oid WHERE datname = current_database());
	reads_all boolean := NOT dba.rolsuper AND NOT EXISTS (
		SELECT FROM mlcache.site_name JOIN pg_class c ON c.oid = relation
		WHERE attnum = 0 AND NOT (has_table_privilege(dba.oid, c.oid, 'SELECT')
			AND has_schema_privilege(dba.oid, relnamespace, 'USAGE')
			AND (NOT relrowsecurity OR dba.rolbypassrls
				 OR NOT relforcerowsecurity AND pg_has_role(dba.oid, relowner, 'USAGE'))));
BEGIN
	IF reads_all = EXISTS (SELECT FROM pg_class, aclexplode(relacl)
			WHERE oid = 'mlcache.site_batch'::regclass AND grantee = 'pg_database_owner'::regrole AND grantor = relowner) THEN
		RETURN;
	ELSIF reads_all THEN
		GRANT SELECT ON mlcache.site_batch, mlcache.site_outbox, mlcache.site_stamp TO pg_database_owner;
	ELSE
		REVOKE ALL ON mlcache.site_batch, mlcache.site_outbox, mlcache.site_stamp FROM pg_database_owner CASCADE;
	END IF;
END
$$;
COMMENT ON FUNCTION mlcache.site_fit_rights
IS 'internal: lets the owner of the database dump it, unless that would show it hidden rows';
REVOKE ALL ON FUNCTION mlcache.site_fit_rights FROM PUBLIC;

-- A site that was given up keeps its triggers, which warn those who write there.
CREATE OR REPLACE FUNCTION mlcache.site_misfits(OUT relid oid, OUT to_drop oid, OUT to_make name)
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
		PERFORM mlcache.site_fit_rights();
		DELETE FROM mlcache.site_stamp WHERE number = -1 AND NOT EXISTS (SELECT FROM pg_class WHERE oid = relation);
	END IF;
	RETURN QUERY
	WITH RECURSIVE tree (oid) AS (
		SELECT relation::oid FROM mlcache.site_table WHERE me.state IN ('member', 'given up', 'removed')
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

-- In site_stamp the number -1 stands for a row that its table has refused.
CREATE OR REPLACE FUNCTION mlcache.site_findings(OUT finding text, OUT subject text, OUT detail text, OUT advice text)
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
		SELECT 'sites differ', relation::text,
			CASE WHEN bool_and(unsent) THEN 'A change of the table could not be sent to the other sites.'
				ELSE 'The table has refused a change that other sites have applied.' END,
			CASE WHEN bool_or(listed) THEN 'Remove the cause, then SELECT mlcache.retry(id) FROM mlcache.rejected ORDER BY id;'
				ELSE format('It was deleted from mlcache.rejected. At a site whose rows are right: SELECT * FROM mlcache.site_audit(%L, repair => true);',
					relation) END
		FROM ((SELECT relation, true, patch ? 'unsent' FROM mlcache.merge_rejected WHERE patch IS NOT NULL LIMIT 10000)
			  UNION ALL
			  (SELECT relation, false, false FROM mlcache.site_stamp
			   WHERE number = -1 AND relation IN (SELECT relation FROM mlcache.site_table) LIMIT 10000)) r (relation, listed, unsent)
		GROUP BY relation
		UNION ALL
		SELECT 'column is missing at this site', relation::text,
			'Other sites write a column that the table lacks here. Its values are kept.', 'Add the column.'
		FROM (SELECT relation FROM mlcache.site_stamp WHERE number IS NULL ORDER BY number LIMIT 1) waiting;
	END IF;
END
$$;

CREATE OR REPLACE FUNCTION mlcache.site_obstacles(shared regclass, key_columns smallint[], OUT detail text, OUT fix text)
RETURNS SETOF record LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	family regclass[] := shared || ARRAY(SELECT relid FROM pg_partition_tree(shared));
	key_names name[] := ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = shared AND attnum = ANY (key_columns));
	members text[] := ARRAY(SELECT id FROM mlcache.site_peer WHERE gone_at IS NULL ORDER BY id);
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
	SELECT format('The check constraint %I of %s depends on several columns. Changes that pass it at their sites can break it together.',
			conname, conrelid::regclass),
		'Drop it, or let only one site write its columns.'
	FROM pg_constraint WHERE conrelid = ANY (family) AND contype = 'c' AND (conislocal OR conrelid = shared)
		AND (0 = ANY (conkey) OR 1 < (SELECT sum(CASE attgenerated WHEN '' THEN 1 ELSE 2 END) FROM pg_attribute
			WHERE attrelid = conrelid AND attnum = ANY (conkey) AND attname <> ALL (key_names)))
	UNION ALL
	SELECT format('The sequence %s gives the same numbers at several sites.', seqrelid::regclass),
		CASE WHEN cardinality(members) < 2 OR seqincrement < 0 OR atttypid NOT IN ('int4'::regtype, 'int8'::regtype)
			THEN 'Give it a step of 100, and at each site a next number that ends in other digits.'
			ELSE format('ALTER SEQUENCE %1$s INCREMENT 100; SELECT setval(%1$L, (greatest(last_value, (SELECT max(%2$I) FROM %3$s)) / 100 + 1) * 100 + %4$s) FROM %1$s;',
				seqrelid::regclass, attname, shared, array_position(members, (SELECT id FROM mlcache.site_self))) END
	FROM (SELECT refobjid, adnum FROM pg_depend JOIN pg_attrdef d ON d.oid = objid
		  WHERE classid = 'pg_attrdef'::regclass AND adrelid = shared
		  UNION ALL
		  SELECT objid, refobjsubid FROM pg_depend
		  WHERE classid = 'pg_class'::regclass AND refobjid = shared AND deptype = 'i') u (seqrelid, attnum)
		JOIN pg_sequence USING (seqrelid) JOIN pg_attribute a ON attrelid = shared AND a.attnum = u.attnum
	WHERE abs(seqincrement) < greatest(2, cardinality(members))
	UNION ALL
	SELECT format(k.what, attname), k.remedy
	FROM pg_attribute a JOIN pg_type t ON t.oid = atttypid
		JOIN pg_type b ON b.oid = coalesce(nullif(t.typbasetype, 0), t.oid)
		LEFT JOIN pg_collation l ON l.oid = attcollation,
		LATERAL (SELECT attnum = ANY (key_columns),
			(SELECT m.how FROM mlcache.site_table s JOIN mlcache.merge_column m USING (rule)
			 WHERE s.relation = shared AND m.name = attname),
			EXISTS (SELECT FROM pg_constraint WHERE contype = 'c'
				AND (conrelid = shared AND attnum = ANY (conkey) OR contypid IN (t.oid, b.oid)))) r (is_key, how, checked),
		LATERAL (VALUES
			(is_key AND NOT attnotnull, 'Rows whose key column %I is NULL stay at their site.', 'Make it NOT NULL.'),
			(is_key AND (NOT l.collisdeterministic OR b.typname IN ('citext', 'interval')
					OR b.typname = 'numeric' AND greatest(atttypmod, t.typtypmod) < 0),
				'Equal values of key column %I can be spelled differently. Two sites that insert them reject each other''s row.',
				'Use a type with one spelling, or always write the same one.'),
			(how = 'sum' AND b.typname IN ('float4', 'float8'),
				'Sites round the sum %I differently, since they add in different orders.', 'Make it numeric.'),
			(how IN ('sum', 'union') AND checked,
				'The ' || how || ' %I has a check constraint. Changes that pass it at their sites can break it together.',
				'Drop it, or watch mlcache.rejected.')) k (applies, what, remedy)
	WHERE attrelid = shared AND k.applies
	ORDER BY 1;
END
$$;

-- ---------------------------------------------------------------------
-- Comparing sites
-- ---------------------------------------------------------------------

-- A question is a row of site_batch with part -1, and an answer one with part -2.
-- A question is listed here until it expires, since the batches beyond its cut
-- must be kept so long.  One that arrives on two links at once is listed twice.
CREATE TABLE mlcache.site_question (
	origin		text COLLATE "C" NOT NULL,
	number		bigint NOT NULL,
	cut			jsonb NOT NULL,
	patience	interval NOT NULL,
	arrived_at	timestamptz NOT NULL DEFAULT pg_catalog.clock_timestamp(),
	open		boolean NOT NULL	-- this site is yet to answer it
);
ALTER TABLE mlcache.site_question REPLICA IDENTITY FULL;
COMMENT ON TABLE mlcache.site_question IS 'internal: the recent questions of site_audit() that concern this site';

CREATE TABLE mlcache.site_audits (
	relation	regclass,
	site		text COLLATE "C",
	audited_at	timestamptz NOT NULL,
	differing	bigint NOT NULL,
	problem		text,
	outdated	boolean NOT NULL DEFAULT false,
	PRIMARY KEY (relation, site)
);
COMMENT ON TABLE mlcache.site_audits
IS 'one row for each shared table and other site: what the last audit from here has found';
GRANT SELECT ON mlcache.site_audits TO pg_monitor, mlcache_admin;

CREATE FUNCTION mlcache.site_audit(relation regclass, repair boolean DEFAULT false,
	OUT key text, OUT site text, OUT class text, OUT columns text[], OUT mended boolean, OUT detail text)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_sql_site_audit'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.site_audit
IS 'compares a shared table with the other sites: one row a difference; repair makes their rows like those here';

CREATE FUNCTION mlcache.site_audit_receive()
RETURNS trigger LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	INSERT INTO mlcache.site_question (origin, number, cut, patience, open)
	SELECT NEW.origin, NEW.number, NEW.notes -> 'cut', (NEW.notes -> 'patience')::bigint * interval '1 ms', id <> NEW.origin
	FROM mlcache.site_self WHERE place = mlcache.site_place() AND (id = NEW.origin OR NEW.notes -> 'to' ? id);
	RETURN NULL;
END
$$;
COMMENT ON FUNCTION mlcache.site_audit_receive IS 'internal: trigger: lists a question that is from this site or for it';
REVOKE ALL ON FUNCTION mlcache.site_audit_receive FROM PUBLIC;
CREATE TRIGGER question AFTER INSERT ON mlcache.site_batch
	FOR EACH ROW WHEN (NEW.part OPERATOR(pg_catalog.=) -1) EXECUTE FUNCTION mlcache.site_audit_receive();
ALTER TABLE mlcache.site_batch ENABLE ALWAYS TRIGGER question;

CREATE FUNCTION mlcache.site_audit_send(kind int, heading jsonb, body bytea)
RETURNS SETOF mlcache.site_batch LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	-- The last batch of a site that leaves must be the flusher's.
	UPDATE mlcache.site_self SET owes = 2 WHERE state = 'member';
	IF NOT FOUND THEN
		RAISE object_not_in_prerequisite_state USING MESSAGE = 'this database is not one of the sites';
	END IF;
	RETURN QUERY INSERT INTO mlcache.site_batch (origin, number, part, changes, notes)
	SELECT id, number + 1, kind, body, heading FROM mlcache.site_peer JOIN mlcache.site_self USING (id) RETURNING *;
END
$$;
COMMENT ON FUNCTION mlcache.site_audit_send
IS 'internal: adds a message to this site''s next batch; needs site_lock(), and site_publish() afterwards';
REVOKE ALL ON FUNCTION mlcache.site_audit_send FROM PUBLIC;

-- A site that comes back does not answer what its asker has given up on.  The
-- asker's own batches tell that, since clocks of sites cannot be compared.
CREATE FUNCTION mlcache.site_audit_take()
RETURNS SETOF mlcache.site_batch LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	q mlcache.site_question;
BEGIN
	FOR q IN SELECT s.* FROM mlcache.site_question s JOIN mlcache.site_peer p ON p.id = s.origin
			 WHERE s.open AND s.number <= p.number ORDER BY s.arrived_at LOOP
		UPDATE mlcache.site_question SET open = false WHERE origin = q.origin AND number = q.number AND open;
		CONTINUE WHEN NOT FOUND OR q.arrived_at + q.patience < clock_timestamp()
			OR (SELECT sealed_at FROM mlcache.site_batch WHERE origin = q.origin AND part = 0 ORDER BY number DESC LIMIT 1)
			> (SELECT sealed_at + q.patience FROM mlcache.site_batch WHERE origin = q.origin AND number = q.number AND part = 0 LIMIT 1);
		RETURN QUERY SELECT * FROM mlcache.site_batch WHERE origin = q.origin AND number = q.number AND part = -1 LIMIT 1;
		RETURN;
	END LOOP;
END
$$;
COMMENT ON FUNCTION mlcache.site_audit_take IS 'internal: closes the next question that can be answered, and returns it';
REVOKE ALL ON FUNCTION mlcache.site_audit_take FROM PUBLIC;

-- The next three are stable, so that they read with the snapshot of the rows.
CREATE FUNCTION mlcache.site_audit_cut()
RETURNS jsonb LANGUAGE sql STABLE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$ SELECT coalesce(jsonb_object_agg(id, number), '{}') FROM mlcache.site_peer WHERE number > 0 $$;
COMMENT ON FUNCTION mlcache.site_audit_cut IS 'internal: the vector of what this site has applied';
REVOKE ALL ON FUNCTION mlcache.site_audit_cut FROM PUBLIC;

CREATE FUNCTION mlcache.site_audit_range(after jsonb, up_to jsonb)
RETURNS SETOF mlcache.site_batch LANGUAGE sql STABLE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
	SELECT b.* FROM jsonb_each_text(up_to), LATERAL (
		SELECT * FROM mlcache.site_batch WHERE origin = key AND part = 0
			AND number > coalesce((after ->> key)::bigint, 0) AND number <= value::bigint OFFSET 0) b
$$;
COMMENT ON FUNCTION mlcache.site_audit_range IS 'internal: the first parts of the batches between two vectors';
REVOKE ALL ON FUNCTION mlcache.site_audit_range FROM PUBLIC;

CREATE FUNCTION mlcache.site_audit_span(cut jsonb, OUT applied jsonb, OUT batches bigint, OUT seen jsonb)
LANGUAGE sql STABLE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
	WITH later AS MATERIALIZED (
		SELECT vector FROM mlcache.site_audit_range(cut, mlcache.site_audit_cut()) WHERE rows > 0)
	SELECT mlcache.site_audit_cut(),
		(SELECT sum(abs(number - coalesce((cut ->> id)::bigint, 0)))::bigint FROM mlcache.site_peer),
		(SELECT coalesce(jsonb_object_agg(key,
			least(value::bigint, (SELECT min(coalesce((vector ->> key)::bigint, 0)) FROM later))), '{}')
		 FROM jsonb_each_text(cut))
$$;
COMMENT ON FUNCTION mlcache.site_audit_span
IS 'internal: what was applied, how many batches of it lie beyond a cut, and what all of those had seen of the cut';
REVOKE ALL ON FUNCTION mlcache.site_audit_span FROM PUBLIC;

-- An audit that was cut short does not end what an earlier one has found.
CREATE FUNCTION mlcache.site_audit_record(shared regclass, other text, found bigint, reason text)
RETURNS void LANGUAGE sql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
	INSERT INTO mlcache.site_audits AS a VALUES (shared, other, clock_timestamp(), found, reason)
	ON CONFLICT (relation, site) DO UPDATE SET audited_at = excluded.audited_at, problem = reason, outdated = false,
		differing = CASE WHEN reason IS NULL THEN found ELSE greatest(a.differing, found) END
$$;
COMMENT ON FUNCTION mlcache.site_audit_record IS 'internal: keeps the outcome of an audit for one site';
REVOKE ALL ON FUNCTION mlcache.site_audit_record FROM PUBLIC;

-- After another site has mended a table, it is due when that site has fallen silent.
CREATE FUNCTION mlcache.site_audit_due(seconds bigint)
RETURNS SETOF regclass LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	IF seconds = 0 AND NOT EXISTS (SELECT FROM mlcache.site_audits WHERE outdated) THEN
		RETURN;
	END IF;
	RETURN QUERY SELECT t.relation
	FROM mlcache.site_table t JOIN mlcache.sites s ON NOT s.local AND s.state IN ('member', 'expected')
		LEFT JOIN mlcache.site_audits a ON a.relation = t.relation AND a.site = s.name
	WHERE seconds > 0 AND (a.audited_at BETWEEN now() - seconds * interval '1 s' AND clock_timestamp()) IS NOT TRUE
		OR a.outdated AND NOT EXISTS (SELECT FROM mlcache.site_question WHERE open OR arrived_at > now() - interval '2 s')
	ORDER BY a.audited_at NULLS FIRST;
END
$$;
COMMENT ON FUNCTION mlcache.site_audit_due IS 'internal: the tables to audit in the background, the most urgent first';
REVOKE ALL ON FUNCTION mlcache.site_audit_due FROM PUBLIC;

-- A batch of ours has seen nothing beyond a cut that it belongs to.  So to keep our
-- batches beyond the cut is to keep those of all sites: see site_forget().
CREATE FUNCTION mlcache.site_audit_tend(seconds bigint, OUT keep int, OUT asked boolean, OUT due boolean)
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	me text := (SELECT id FROM mlcache.site_self);
	oldest bigint;
BEGIN
	DELETE FROM mlcache.site_question WHERE ctid = ANY (ARRAY(
		SELECT ctid FROM mlcache.site_question WHERE arrived_at + 2 * patience < now() FOR UPDATE SKIP LOCKED));
	IF EXISTS (TABLE mlcache.site_audits) THEN
		DELETE FROM mlcache.site_audits WHERE ctid = ANY (ARRAY(
			SELECT ctid FROM mlcache.site_audits WHERE relation NOT IN (SELECT relation FROM mlcache.site_table)
				OR site NOT IN (SELECT name FROM mlcache.sites WHERE state IN ('member', 'expected'))
			FOR UPDATE SKIP LOCKED));
	END IF;
	SELECT min(coalesce((cut ->> me)::bigint, 0)), coalesce(bool_or(open), false) INTO oldest, asked
	FROM mlcache.site_question;
	keep := coalesce((SELECT ceil(extract(epoch FROM now() - min(sealed_at))) + 1 FROM mlcache.site_batch
					  WHERE origin = me AND number > oldest), 0);
	due := EXISTS (SELECT FROM mlcache.site_audit_due(seconds));
END
$$;
COMMENT ON FUNCTION mlcache.site_audit_tend
IS 'internal: removes what has expired; tells how many seconds batches must be kept, and which workers are needed';
REVOKE ALL ON FUNCTION mlcache.site_audit_tend FROM PUBLIC;

CREATE FUNCTION mlcache.site_audit_findings(OUT subject text, OUT detail text, OUT advice text)
RETURNS SETOF record LANGUAGE sql STABLE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
	SELECT format('%s at %s', relation, site),
		format('An audit has found rows that are not the same there as here: %s.', differing),
		format('SELECT * FROM mlcache.site_audit(%L); names them. To mend them, add repair => true at a site whose rows are right.', relation)
	FROM mlcache.site_audits WHERE differing > 0
$$;
COMMENT ON FUNCTION mlcache.site_audit_findings IS 'internal: what health() says of the last audits';
REVOKE ALL ON FUNCTION mlcache.site_audit_findings FROM PUBLIC;

-- ---------------------------------------------------------------------
-- HTTP caches
-- ---------------------------------------------------------------------

-- A dump leaves it out, since OIDs mean nothing elsewhere.
CREATE TABLE mlcache.http_owner (
	url_hash bigint NOT NULL,
	database oid NOT NULL			-- 0: the original of this copy
);
ALTER TABLE mlcache.http_owner REPLICA IDENTITY FULL;
COMMENT ON TABLE mlcache.http_owner
IS 'internal: which database may purge the HTTP cache at a url';
REVOKE ALL ON mlcache.http_owner FROM PUBLIC;
GRANT SELECT ON mlcache.http_owner TO pg_database_owner;

INSERT INTO mlcache.http_owner
SELECT DISTINCT pg_catalog.hashtextextended(pg_catalog.rtrim(o.option_value, '/') COLLATE "C", 0), d.oid
FROM pg_catalog.pg_foreign_server s, pg_catalog.pg_foreign_data_wrapper w,
	pg_catalog.pg_options_to_table(s.srvoptions) o, pg_catalog.pg_database d
WHERE w.oid OPERATOR(pg_catalog.=) s.srvfdw AND w.fdwname OPERATOR(pg_catalog.=) 'mlcache'
	AND o.option_name OPERATOR(pg_catalog.=) 'url' AND o.option_value OPERATOR(pg_catalog.~) '^http'
	AND d.datname OPERATOR(pg_catalog.=) pg_catalog.current_database();

-- ---------------------------------------------------------------------
-- Internal functions
-- ---------------------------------------------------------------------

-- The comment of a function that is not for users begins with "internal: ".
DO $$
DECLARE
	path pg_catalog.text := pg_catalog.current_setting('search_path');
	command pg_catalog.text;
BEGIN
	PERFORM pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);
	FOR command IN
		SELECT format('COMMENT ON FUNCTION %s IS %L', oid::regprocedure, 'internal: ' || obj_description(oid, 'pg_proc'))
		FROM pg_proc
		WHERE pronamespace = 'mlcache'::regnamespace AND (starts_with(proname, 'stat_get_') OR proname IN (
			'after_ddl', 'capture', 'documents_on_ddl', 'fault_lock', 'fdw_validator',
			'fence_is_shared', 'fence_rival', 'lock_check', 'merge_stored', 'on_ddl', 'on_uninstall',
			'on_unwatched_ddl', 'parameter', 'rules_restored', 'site_capture', 'site_on_attach',
			'site_on_ddl', 'site_receive', 'stamp_write'))
			AND oid IN (SELECT objid FROM pg_depend WHERE classid = 'pg_proc'::regclass AND deptype = 'e')
	LOOP
		EXECUTE command;
	END LOOP;
	PERFORM set_config('search_path', path, true);
END
$$;

-- ---------------------------------------------------------------------
-- Clients
-- ---------------------------------------------------------------------

CREATE FUNCTION mlcache.claim_prefix() RETURNS text
AS 'MODULE_PATHNAME', 'mlc_sql_claim_prefix'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.claim_prefix()
IS 'how the name begins under which this database holds a namespace in Redis; a copy of the database has another';

CREATE FUNCTION mlcache.is_strong(key text) RETURNS boolean
AS 'MODULE_PATHNAME', 'mlc_sql_is_strong'
LANGUAGE C STRICT STABLE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.is_strong(text)
IS 'whether a strong rule gives this key';

-- ---------------------------------------------------------------------
-- Read sets
-- ---------------------------------------------------------------------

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
IS 'the result of a query as a JSON array of its rows, cached for this role until something that it has read changes; params are the texts of $1, $2, ...';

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
IS 'the directory of read sets: its bytes, those used by all databases and by this one; of this database its entries, the loads registered, those refused because a change overtook them or for lack of room, and evictions';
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
IS 'for each role and each text of mlcache.query() or named recording: hits, misses, fills, results that were not cached and the last reason, and entries that changes of each table removed; texts of other roles are for pg_read_all_stats';
GRANT SELECT ON mlcache.stat_queries TO PUBLIC;

CREATE FUNCTION mlcache.watch(relation regclass) RETURNS int
AS 'MODULE_PATHNAME', 'mlc_sql_watch'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.watch(regclass)
IS 'lets read sets follow a table, or the tables under a view; returns how many were not watched before';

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
IS 'runs a query and shows the tags of what it read, why it names a whole table, and why it would not be cached';

CREATE FUNCTION mlcache.begin_recording(name text, scope text[] DEFAULT NULL,
	ttl interval DEFAULT NULL, label text DEFAULT NULL, page boolean DEFAULT false)
RETURNS text
AS 'MODULE_PATHNAME', 'mlc_sql_begin_recording'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.begin_recording(text, text[], interval, text, boolean)
IS 'records what the following statements of this transaction read, for the value of this name, role and scope; returns its key';

CREATE FUNCTION mlcache.end_recording(key text, used text[] DEFAULT NULL,
	applied text DEFAULT NULL, keep boolean DEFAULT true,
	OUT fill boolean, OUT hi text, OUT surrogate_keys text[], OUT reason text)
RETURNS record
AS 'MODULE_PATHNAME', 'mlc_sql_end_recording'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.end_recording(text, text[], text, boolean)
IS 'ends a recording; if fill is true, a change of what it read, or of the entries in used, removes the key from now on';

-- The manual's reference is made from the comments.
COMMENT ON FUNCTION mlcache.get(text, interval, text)
IS 'the value of a key, from the cache or else from its row, which is then cached; NULL where there is no such row; never older than max_age, or than the commit min_version';
COMMENT ON FUNCTION mlcache.exists(text)
IS 'whether get() would find a value for the key';
COMMENT ON FUNCTION mlcache.last_read()
IS 'where this session''s last read came from: L1, L2 (Redis), stale (a removed copy), load (the row, now cached) or row; and the version that a cached value is no older than';
