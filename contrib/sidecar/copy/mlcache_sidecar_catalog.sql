-- The queries that ask the primary for its facts, in named pieces.
--
-- They run on PostgreSQL 14 and later, and lock no table of the application, so they neither wait for a
-- migration nor hold one up.  That rules out pg_publication_tables and the pg_get_*() functions.
-- Every change of a catalog row gives it another xmin, so a change shows even if it has been undone.

-- ---- The server.  $1 is the name of the publication, and d is the database's row. ----

-- A commit is sent to subscribers before it has waited for a synchronous standby, but is visible only afterwards.
CREATE FUNCTION sidecar.waiting_sql() RETURNS text RETURN $$
    CASE WHEN current_setting('synchronous_standby_names') = '' THEN '{}' ELSE ARRAY(
        SELECT backend_xid::text FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND datid = d.oid AND backend_xid IS NOT NULL) END$$;

-- lower() and comparisons of text must give the same here as there.  These are options of initdb.
-- The columns of pg_database differ between versions, so they are read from JSON.
CREATE FUNCTION sidecar.locale_sql() RETURNS text RETURN $$
    SELECT array_remove(ARRAY[
        '--lc-collate=' || datcollate, '--lc-ctype=' || datctype,
        '--locale-provider=' || provider, '--' || provider || '-locale=' || coalesce(row ->> 'datlocale', row ->> 'daticulocale'),
        '--icu-rules=' || (row ->> 'daticurules')], NULL)
    FROM to_jsonb(d) row,
         LATERAL (SELECT CASE row ->> 'datlocprovider' WHEN 'i' THEN 'icu' WHEN 'b' THEN 'builtin' END) known(provider)$$;

-- These decide what a literal in a query means.
CREATE FUNCTION sidecar.settings_sql() RETURNS text RETURN $$
    jsonb_build_object('TimeZone', current_setting('TimeZone'), 'DateStyle', current_setting('DateStyle'))$$;

-- A table that is published with its schema, or with all tables, can leave the publication and return without a trace.
-- PostgreSQL 14 has no catalog of published schemas, but their rows show in pg_depend.
CREATE FUNCTION sidecar.unnamed_tables_sql() RETURNS text RETURN $$
    p.puballtables OR EXISTS (SELECT FROM pg_depend WHERE refclassid = 'pg_publication'::regclass AND refobjid = p.oid
                              AND classid <> 'pg_publication_rel'::regclass)$$;

-- The slots of all sidecars of this publication.
CREATE FUNCTION sidecar.slots_sql() RETURNS text RETURN $$
    SELECT coalesce(jsonb_agg(slot), '[]') FROM (
        SELECT slot_name AS name, active AS is_active, wal_status = 'lost' AS is_lost, confirmed_flush_lsn AS confirmed
        FROM pg_replication_slots WHERE datoid = d.oid AND slot_name ~ ('^mlcache_sidecar_' || $1 || '_[0-9a-f]{8}$')) slot$$;

-- Gives the row of sidecar.seen_server.
CREATE FUNCTION sidecar.server_sql() RETURNS text RETURN format($$
    SELECT pg_current_wal_flush_lsn() AS wal,
           current_setting('server_version_num')::int AS version,
           current_setting('wal_level') AS wal_level,
           current_setting('max_slot_wal_keep_size') <> '-1' AS has_slot_limit,
           current_setting('synchronous_standby_names') AS standbys,
           pg_has_role('pg_read_all_stats', 'USAGE') AS sees_waits,
           (%s) AS waiting,
           d.oid AS database, pg_encoding_to_char(encoding) AS encoding, (%s) AS locale, (%s) AS settings,
           p.oid IS NOT NULL AS has_publication,
           pubinsert AND pubupdate AND pubdelete AND pubtruncate AS publishes_all_changes,
           (%s) AS publishes_unnamed_tables,
           pubviaroot AS publishes_via_root,
           to_jsonb(p) ->> 'pubgencols' IS NOT DISTINCT FROM 's' AS publishes_generated,
           (%s) AS slots
    FROM pg_database d LEFT JOIN pg_publication p ON pubname = $1 WHERE datname = current_database()$$,
    sidecar.waiting_sql(), sidecar.locale_sql(), sidecar.settings_sql(), sidecar.unnamed_tables_sql(), sidecar.slots_sql());

-- ---- A column, whose row is a. ----

-- A value changes without a write if a label of its enum or a field of its composite type is renamed, however deeply nested.
-- Built-in types do not change.
CREATE FUNCTION sidecar.type_stamp_sql() RETURNS text RETURN $$
    CASE WHEN a.atttypid >= 16384 THEN (
        WITH RECURSIVE used(type) AS (
            SELECT a.atttypid
            UNION SELECT inner_type FROM used JOIN pg_type t ON t.oid = used.type,
                  unnest(ARRAY[typbasetype, typelem] || ARRAY(SELECT atttypid FROM pg_attribute WHERE attrelid = typrelid AND attnum > 0)
                         || ARRAY(SELECT rngsubtype FROM pg_range WHERE t.oid IN (rngtypid, rngmultitypid))) inner_type
            WHERE inner_type >= 16384)
        SELECT md5(string_agg(concat(t.xmin, ARRAY(SELECT xmin FROM pg_enum WHERE enumtypid = t.oid ORDER BY oid),
                                     ARRAY(SELECT xmin FROM pg_attribute WHERE attrelid = typrelid ORDER BY attnum)), ' ' ORDER BY t.oid))
        FROM used JOIN pg_type t ON t.oid = used.type) END$$;

-- A domain compares and prints like its base type, and its constraints are the primary's concern.
CREATE FUNCTION sidecar.base_type_sql() RETURNS text RETURN $$
    WITH RECURSIVE chain(type, base) AS (
        SELECT oid, typbasetype FROM pg_type WHERE oid = a.atttypid
        UNION ALL SELECT oid, typbasetype FROM chain JOIN pg_type ON oid = base)
    SELECT type FROM chain WHERE base = 0$$;

-- The application finds rows by such a column, so the rules probably do too.
CREATE FUNCTION sidecar.is_indexed_sql() RETURNS text RETURN $$
    EXISTS (SELECT FROM pg_index i JOIN pg_opclass o ON o.oid = indclass[0] JOIN pg_am m ON m.oid = opcmethod
            WHERE indrelid = a.attrelid AND indkey[0] = a.attnum AND indpred IS NULL AND indisvalid AND amname = 'btree')$$;

-- ---- A table, whose row is c. ----

-- Gives the rows of sidecar.seen_column.  The collation is NULL if it is the database's.
CREATE FUNCTION sidecar.columns_sql() RETURNS text RETURN format($$
    SELECT jsonb_agg(each) FROM (
        SELECT attnum AS number, attname AS name, attgenerated AS generated, concat(a.xmin, ' ', %s) AS stamp, %s AS is_indexed,
               (SELECT nspname FROM pg_namespace WHERE oid = t.typnamespace) AS type_schema, t.typname AS type_name,
               CASE t.typtype WHEN 'e' THEN ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder) END AS labels,
               (SELECT nspname FROM pg_namespace WHERE oid = collnamespace) AS collation_schema, collname AS collation_name
        FROM pg_attribute a JOIN pg_type t ON t.oid = (%s)
        LEFT JOIN pg_collation l ON l.oid = attcollation AND collprovider <> 'd'
        WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped) each$$,
    sidecar.type_stamp_sql(), sidecar.is_indexed_sql(), sidecar.base_type_sql());

-- A cached value may show any column, kept or not.  A dropped column keeps its row, so one that has come and gone shows too.
CREATE FUNCTION sidecar.columns_stamp_sql() RETURNS text RETURN format($$
    SELECT md5(string_agg(concat(a.xmin, ' ', %s), ' ' ORDER BY attnum)) FROM pg_attribute a WHERE attrelid = c.oid AND attnum > 0$$,
    sidecar.type_stamp_sql());

-- The columns by which the stream names a changed row.  With REPLICA IDENTITY FULL it has all, and the primary key will do.
CREATE FUNCTION sidecar.key_sql(relation text) RETURNS text RETURN format($$
    SELECT (indkey::int2[])[0:indnkeyatts - 1] FROM pg_index
    WHERE indrelid = %1$s.oid AND indimmediate AND indisvalid
      AND CASE %1$s.relreplident WHEN 'i' THEN indisreplident WHEN 'n' THEN false ELSE indisprimary END$$, relation);

-- The table itself, and its partitions or child tables.
--
-- A table's file is a fact, since a rewrite can change values without sending them, and hides or moves the rows that a
-- copy has yet to read.  So is each row of pg_inherits, since the rows of a partition come and go with it, unsent.
--
-- A partition's changes are sent as the root's.  They are of use only if they have the columns of the root's key.
CREATE FUNCTION sidecar.parts_sql() RETURNS text RETURN format($$
    WITH RECURSIVE tree(oid, attached) AS (
        SELECT c.oid, '' UNION SELECT inhrelid, i.xmin::text FROM tree JOIN pg_inherits i ON inhparent = tree.oid)
    SELECT md5(string_agg(concat_ws(' ', oid, relfilenode, attached), ' ' ORDER BY oid, attached)) AS facts,
           array_agg(oid ORDER BY oid) AS oids,
           array_agg(format('%%s.%%I', relnamespace::regnamespace, relname) ORDER BY oid)
               FILTER (WHERE (oid = c.oid OR relkind = 'r') AND relreplident <> 'f' AND (%s) IS NULL) AS without_identity,
           bool_or(oid <> c.oid AND (NOT relispartition OR relpersistence <> 'p' OR relkind = 'f' OR
                   relkind = 'r' AND relreplident <> 'f' AND NOT (relreplident = 'd' AND c.relreplident IN ('d', 'f') AND (%s) IS NOT NULL)))
               AS has_unsent_parts
    FROM tree JOIN pg_class part USING (oid)$$, sidecar.key_sql('part'), sidecar.key_sql('c'));

-- A partition that has come and gone since the last look has left nothing but a count in the statistics.
CREATE FUNCTION sidecar.detachments_sql() RETURNS text RETURN $$
    CASE c.relkind WHEN 'p' THEN pg_stat_get_tuples_deleted('pg_inherits'::regclass) END$$;

-- A table that has left the publication and returned has another row there.  PostgreSQL 14 has no row filters or column lists.
CREATE FUNCTION sidecar.published_sql() RETURNS text RETURN $$
    SELECT prrelid AS oid, concat_ws(' ', p.oid, p.xmin, r.oid) AS facts,
           num_nonnulls(to_jsonb(r) ->> 'prqual', to_jsonb(r) ->> 'prattrs') = 0 AS is_whole
    FROM pg_publication p JOIN pg_publication_rel r ON prpubid = p.oid WHERE pubname = $1$$;

-- Without a publication: the tables that the file may mean, because its text $1 has their names.
CREATE FUNCTION sidecar.mentioned_sql() RETURNS text RETURN $$
    SELECT c.oid, '' AS facts, true AS is_whole FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    WHERE relkind IN ('r', 'p') AND c.oid >= 16384 AND relpersistence <> 't'
      AND strpos(lower($1), lower(relname::text COLLATE "default")) > 0
      AND (nspname = 'public' OR strpos(lower($1), lower(nspname::text COLLATE "default")) > 0)$$;

-- Gives the rows of sidecar.seen_table for the tables that another query chooses.
--
-- The stream names tables, so a change may have gone to the wrong one while two had swapped their names.  A rename changes
-- the row of a table's type, which a GRANT or a new column does not.  So that row and the schema's are facts, and the
-- table's own is in its stamp.
CREATE FUNCTION sidecar.tables_sql(chosen text, with_columns boolean) RETURNS text RETURN format($$
    SELECT format('%%I.%%I', nspname, relname) AS name, nspname AS schema_name, c.oid,
           concat_ws(' ', chosen.facts, parts.facts, (SELECT xmin FROM pg_type WHERE oid = c.reltype), n.xmin) AS facts,
           concat_ws(' ', c.xmin, (%s), (%s)) AS stamp,
           (%s) AS key, relreplident AS identity, relkind = 'p' AS is_partitioned, relpersistence = 'p' AS is_logged, is_whole,
           has_table_privilege(c.oid, 'SELECT') AND has_schema_privilege(n.oid, 'USAGE') AS is_readable,
           row_security_active(c.oid) AS has_row_security,
           parts.oids AS parts, without_identity, has_unsent_parts, (%s) AS columns
    FROM (%s) chosen JOIN pg_class c USING (oid) JOIN pg_namespace n ON n.oid = relnamespace, LATERAL (%s) parts
    ORDER BY c.oid$$,
    sidecar.columns_stamp_sql(), sidecar.detachments_sql(), sidecar.key_sql('c'),
    CASE WHEN with_columns THEN sidecar.columns_sql() ELSE 'NULL::jsonb' END, chosen, sidecar.parts_sql());
