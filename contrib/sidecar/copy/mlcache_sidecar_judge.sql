-- The judgment: compares what the look has seen with the state of the copy.
--
-- It says whether a copy may be made, whether a new one is needed, and which purges are owed.  It asks the primary nothing.

-- ---- Which columns are kept ----

-- The cast cuts a long word as PostgreSQL cuts a name.
CREATE FUNCTION sidecar.words_of(phrase text) RETURNS name[] IMMUTABLE
RETURN ARRAY(SELECT DISTINCT word::name FROM regexp_split_to_table(lower(phrase COLLATE "C"), '[^a-z0-9_]+') word WHERE word <> '');

CREATE FUNCTION sidecar.words_of_entries() RETURNS name[] STABLE
RETURN sidecar.words_of((SELECT string_agg(value, ' ') FROM sidecar.entry, jsonb_each_text(item)));

-- The columns that the stream has.  One is kept if it helps to find a changed row, or if its name is among the words.
CREATE FUNCTION sidecar.sent_columns(words name[]) RETURNS TABLE (seen sidecar.seen_column, is_kept boolean) STABLE
BEGIN ATOMIC
    SELECT c, t.key IS NULL OR c.number = ANY (t.key) OR sidecar.words_of(c.name) <@ words
    FROM sidecar.seen_column c JOIN sidecar.seen_table t ON t.name = c.relation, sidecar.seen_server server
    WHERE generated = '' OR generated = 's' AND (publishes_generated OR NOT has_publication AND version >= 180000);
END;

CREATE FUNCTION sidecar.facts(words name[]) RETURNS text[] STABLE
RETURN ARRAY(
    SELECT settings::text FROM sidecar.seen_server
    UNION ALL SELECT concat_ws(' ', name, facts, key) FROM sidecar.seen_table
    UNION ALL SELECT concat_ws(' ', (seen).relation, (seen).number, (seen).name, (seen).stamp) FROM sidecar.sent_columns(words) WHERE is_kept
    ORDER BY 1);

-- ---- What forbids a copy ----

-- Under these the sidecar keeps no slot, since the slot could harm the primary or would be of no use.
CREATE FUNCTION sidecar.dangers() RETURNS SETOF text STABLE
BEGIN ATOMIC
    SELECT danger FROM sidecar.seen_server, sidecar.state, LATERAL (VALUES
        (NOT has_slot_limit, 'set max_slot_wal_keep_size on the primary, or a sidecar that is stopped could fill its disk.'),
        (standbys ~ '\*', 'name the standbys in the primary''s synchronous_standby_names, since * would include the sidecar.'),
        (NOT has_publication, format('the primary has no publication %I.', publication)),
        (NOT publishes_all_changes, format('the publication leaves out some changes. Run: ALTER PUBLICATION %I SET (publish = %L);',
                                           publication, 'insert, update, delete, truncate'))) checks(applies, danger)
    WHERE applies;
END;

CREATE FUNCTION sidecar.server_refusals() RETURNS SETOF text STABLE
BEGIN ATOMIC
    SELECT refusal FROM sidecar.seen_server, LATERAL (VALUES
        (wal_level <> 'logical', 'set wal_level = logical on the primary, and restart it.'),
        (encoding <> 'UTF8', format('the primary''s database has the encoding %s, and a JSON file needs UTF8.', encoding)),
        (standbys <> '' AND NOT sees_waits, 'grant pg_read_all_stats to the sidecar''s role, so that it sees commits that wait for a standby.'),
        (publishes_unnamed_tables, 'the publication is FOR ALL TABLES or has a schema. Make it anew with FOR TABLE and the tables'' names.'),
        (has_publication AND NOT publishes_unnamed_tables AND NOT EXISTS (SELECT FROM sidecar.seen_table), 'the publication has no table.'))
        checks(applies, refusal)
    WHERE applies;
END;

-- Does the table's replica identity have a generated column that the stream lacks?
CREATE FUNCTION sidecar.has_unsent_identity(t sidecar.seen_table) RETURNS boolean STABLE
RETURN EXISTS (
    SELECT FROM sidecar.seen_column c, sidecar.seen_server
    WHERE relation = t.name AND generated <> '' AND (number = ANY (t.key) OR t.identity = 'f' AND version >= 180000)
      AND NOT EXISTS (SELECT FROM sidecar.sent_columns('{}') WHERE (seen).relation = t.name AND (seen).number = c.number));

CREATE FUNCTION sidecar.table_refusals() RETURNS TABLE (relation text, refusal text) STABLE
BEGIN ATOMIC
    SELECT name, format('%s has no replica identity, and THE PRIMARY REFUSES UPDATE AND DELETE on such a table while it is published. '
                        'Give it a primary key, or run: ALTER TABLE %1$s REPLICA IDENTITY FULL;', part)
    FROM sidecar.seen_table, unnest(without_identity) part
    UNION ALL
    SELECT name, name || ' ' || refusal FROM sidecar.seen_table t, sidecar.seen_server, LATERAL (VALUES
        (sidecar.has_unsent_identity(t), 'has a generated column in its replica identity that is not published. '
            'FROM POSTGRESQL 18 ON, THE PRIMARY THEN REFUSES UPDATE AND DELETE. Use a primary key without that column as its identity.'),
        (NOT is_logged, 'is unlogged, so it cannot be published.'),
        (NOT is_whole, 'is published with a row filter or a column list. Publish it whole.'),
        (is_partitioned AND NOT publishes_via_root, 'is partitioned, so the publication needs publish_via_partition_root = true.'),
        (EXISTS (SELECT FROM sidecar.seen_table root WHERE root.oid <> t.oid AND root.is_partitioned AND t.oid = ANY (root.parts)),
            'is a partition of another table of the publication. Publish only that one, and name it in the rules.'),
        (has_unsent_parts AND without_identity IS NULL, 'has a child table, or a partition that is unlogged, is foreign, '
            'or has a replica identity that is neither FULL nor the table''s primary key.'),
        (has_row_security, 'has row security. Give the sidecar''s role BYPASSRLS.'),
        (NOT is_readable, 'cannot be read. Grant the sidecar''s role SELECT on it, and USAGE on its schema.'),
        (schema_name IN ('mlcache', 'sidecar'), 'is in a schema whose name the sidecar needs for itself.')) checks(applies, refusal)
    WHERE applies;
END;

-- Under these no copy is made, and the health check fails.  A copy that exists goes on deleting keys.
CREATE FUNCTION sidecar.refusals() RETURNS SETOF text STABLE
BEGIN ATOMIC
    SELECT sidecar.server_refusals()
    UNION ALL SELECT refusal FROM sidecar.table_refusals(), sidecar.seen_server WHERE has_publication;
END;

CREATE FUNCTION sidecar.lacks_locale() RETURNS boolean STABLE
RETURN EXISTS (SELECT FROM sidecar.seen_server server, sidecar.state WHERE server.locale <> state.locale AND encoding = 'UTF8');

-- ---- Whether the copy is good ----

CREATE FUNCTION sidecar.changed_tables() RETURNS SETOF text STABLE
BEGIN ATOMIC
    SELECT name FROM sidecar.copied_table copied JOIN sidecar.seen_table seen USING (name) WHERE copied.stamp IS DISTINCT FROM seen.stamp;
END;

-- The subscription repeats a change that does not fit twice a second, for ever.  Other errors pass: the slot advances
-- again, or the table gets its new column.  So this counts the errors since the last sign of progress.
CREATE PROCEDURE sidecar.count_errors()
LANGUAGE plpgsql AS $$
DECLARE
    errors bigint := (SELECT coalesce(sum(apply_error_count), 0) FROM pg_stat_subscription_stats);
    slot pg_lsn := (SELECT confirmed FROM sidecar.seen_slot WHERE is_ours);
BEGIN
    UPDATE sidecar.round SET errors_before = errors, confirmed = slot
    WHERE confirmed IS DISTINCT FROM slot OR slot >= (SELECT wal FROM sidecar.seen_server) OR EXISTS (SELECT sidecar.changed_tables());
    UPDATE sidecar.round SET errors_since = coalesce(errors - errors_before, 0);
END $$;

-- A column that the primary has dropped stays in the copy, for the changes that are still on their way.
CREATE FUNCTION sidecar.names_unkept_column() RETURNS boolean STABLE
RETURN EXISTS (SELECT FROM sidecar.words_of_entries() words, sidecar.copied_table JOIN pg_attribute ON attrelid = to_regclass(name)
               WHERE atttypid = 'sidecar.unkept'::regtype AND sidecar.words_of(attname) <@ words);

-- The rule.  Returns NULL while the copy is good.
--
-- mlcache itself finds a gap in the stream.  Its finding about the previous copy can last for two more seconds.
CREATE FUNCTION sidecar.why_outdated() RETURNS text
RETURN (SELECT CASE
    WHEN EXISTS (SELECT sidecar.dangers()) THEN 'the sidecar may keep no slot'
    WHEN sidecar.names_unkept_column() THEN 'the file names a column that is not kept'
    WHEN facts <> sidecar.facts(words || sidecar.words_of_entries()) THEN 'the publication, a table or a kept column has changed'
    WHEN NOT EXISTS (SELECT FROM sidecar.seen_slot WHERE is_ours AND is_lost IS FALSE) THEN 'the slot is lost'
    WHEN errors_since > 10 THEN 'a change does not fit the copy'
    WHEN EXISTS (SELECT FROM pg_stat_subscription_stats WHERE confl_update_missing + confl_delete_missing > 0) THEN 'the copy lacks a row'
    WHEN copied_at < clock_timestamp() - interval '5 s' AND EXISTS (SELECT FROM mlcache.health() WHERE finding = 'table not replicated')
        THEN 'the subscription may have missed changes' END
    FROM sidecar.state, sidecar.round);

-- A copy that has failed or has not lasted ten seconds doubles the pause before the next.
CREATE PROCEDURE sidecar.order_copy(reason text)
BEGIN ATOMIC
    UPDATE sidecar.state SET outdated_by = reason, pause = CASE
        WHEN copied_at > clock_timestamp() - interval '10 s' THEN least(greatest(2 * pause, '250 ms'), '2 min') ELSE '0' END;
END;

-- ---- Which purges are owed ----

-- Might a commit be waiting for a standby for so long that it becomes visible after the last deletion of its keys?
-- That deletion comes two seconds after the commit was sent.
CREATE FUNCTION sidecar.commit_may_wait() RETURNS boolean STABLE
RETURN EXISTS (SELECT FROM sidecar.waiting_commit, sidecar.round WHERE since < looked_at - interval '900 ms')
    OR EXISTS (SELECT FROM sidecar.seen_server WHERE standbys <> '' AND NOT sees_waits);

-- What can come and go without a trace may have done so while we were not looking.
CREATE PROCEDURE sidecar.owe_for_absence()
LANGUAGE plpgsql AS $$
DECLARE
    last sidecar.round := (SELECT round FROM sidecar.round);
    absence interval := coalesce(clock_timestamp() - last.looked_at, 'infinity');
    has_standbys boolean := (SELECT standbys <> '' FROM sidecar.seen_server);
    subscribed_at timestamptz := (SELECT min(backend_start) FROM pg_stat_subscription JOIN pg_stat_activity USING (pid));
BEGIN
    -- That is a partition with its rows.
    IF absence > '3 s' THEN
        UPDATE sidecar.copied_table SET stamp = NULL WHERE name IN (SELECT name FROM sidecar.seen_table WHERE is_partitioned);
    END IF;

    -- And it is a commit's wait for a standby that has outlasted its deletions, if the subscription has run meanwhile.
    IF (has_standbys OR last.had_standbys) AND absence > '2 s' AND subscribed_at < clock_timestamp() - interval '2 s' THEN
        UPDATE sidecar.entry SET is_purge_owed = true;
        RAISE INFO 'all rules are purged, since a commit may have waited for a standby while the sidecar was not looking';
    END IF;
    UPDATE sidecar.round SET looked_at = clock_timestamp(), had_standbys = has_standbys;
END $$;

CREATE PROCEDURE sidecar.owe_for_waits()
BEGIN ATOMIC
    DELETE FROM sidecar.waiting_commit USING sidecar.seen_server WHERE xid <> ALL (waiting);
    INSERT INTO sidecar.waiting_commit SELECT unnest(waiting), looked_at FROM sidecar.seen_server, sidecar.round ON CONFLICT DO NOTHING;
    UPDATE sidecar.entry SET is_purge_owed = true WHERE NOT is_purge_owed AND (SELECT sidecar.commit_may_wait());
END;

-- A reason for a new copy is stored, since its evidence may not last.
CREATE PROCEDURE sidecar.judge()
LANGUAGE plpgsql AS $$
DECLARE
    reason text;
BEGIN
    CALL sidecar.count_errors();
    CALL sidecar.owe_for_absence();
    CALL sidecar.owe_for_waits();
    IF (SELECT outdated_by FROM sidecar.state) IS NULL THEN
        reason := sidecar.why_outdated();
    END IF;
    IF reason IS NOT NULL THEN
        CALL sidecar.order_copy(reason);
    END IF;
END $$;
