-- The look: connects to the primary, and notes what its catalog says.  It decides nothing.
--
-- The connection is named "look", and a copy has a second one, "slot".  After a failure, the next round connects anew.

CREATE FUNCTION sidecar.conninfo() RETURNS text
RETURN (SELECT 'application_name=mlcache_sidecar tcp_user_timeout=30000 ' ||
               string_agg(format('%s=''%s''', option_name, regexp_replace(option_value, '[''\\]', '\\\&', 'g')), ' ')
        FROM pg_user_mappings m JOIN pg_foreign_server s ON s.oid = srvid, pg_options_to_table(srvoptions || umoptions)
        WHERE s.srvname = 'main' AND option_name NOT IN ('updatable', 'truncatable'));

CREATE FUNCTION sidecar.is_connected(link text) RETURNS boolean
RETURN coalesce(link = ANY (sidecar.dblink_get_connections()), false);

CREATE PROCEDURE sidecar.disconnect(link text)
BEGIN ATOMIC
    SELECT sidecar.dblink_disconnect(link) WHERE sidecar.is_connected(link);
END;

-- Has the answer to the query that was sent arrived within that time?
CREATE FUNCTION sidecar.await(link text, patience interval) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    began_at timestamptz := clock_timestamp();
BEGIN
    WHILE sidecar.dblink_is_busy(link) = 1 LOOP
        IF clock_timestamp() > began_at + patience THEN
            RETURN false;
        END IF;
        PERFORM pg_sleep_for(interval '1 ms' + (clock_timestamp() - began_at) / 10);
    END LOOP;
    RETURN true;
END $$;

-- Runs a statement that gives one value.  A primary that hangs must not keep us from finding its successor.
CREATE FUNCTION sidecar.ask(link text, statement text) RETURNS jsonb
LANGUAGE plpgsql AS $$
DECLARE
    answer jsonb;
BEGIN
    PERFORM sidecar.dblink_send_query(link, statement);
    IF NOT sidecar.await(link, '30 s') THEN
        RAISE connection_failure USING MESSAGE = 'the primary has not answered for 30 seconds';
    END IF;
    SELECT value INTO answer FROM sidecar.dblink_get_result(link) result(value jsonb);
    IF NOT FOUND THEN
        RAISE connection_failure USING MESSAGE = 'the connection to the primary is lost';
    END IF;
    PERFORM FROM sidecar.dblink_get_result(link) result(value jsonb);
    RETURN answer;
END $$;

-- Wraps a query, so that it gives its rows as one array of objects.
CREATE FUNCTION sidecar.as_json(query text) RETURNS text
RETURN format('SELECT coalesce(jsonb_agg(found), ''[]'') FROM (%s) found', query);

-- Values must be printed as the stream prints them.  The role's timeouts are meant for the application's queries.
CREATE PROCEDURE sidecar.open(link text, options text)
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM sidecar.dblink_connect(link, sidecar.conninfo() || options);
    PERFORM sidecar.dblink_exec(link, concat_ws('; ',
        'SET search_path = pg_catalog', 'SET row_security = off', 'SET quote_all_identifiers = off',
        'SET DateStyle = ISO', 'SET IntervalStyle = postgres', 'SET extra_float_digits = 3',
        'SET jit = off', 'SET max_parallel_workers_per_gather = 0', 'SET plan_cache_mode = force_generic_plan',
        'SET statement_timeout = 0', 'SET lock_timeout = 0', 'SET idle_in_transaction_session_timeout = 0'));

    -- Not every version has these two.
    PERFORM sidecar.ask(link, sidecar.as_json($sql$
        SELECT set_config(name, '0', false) FROM unnest('{idle_session_timeout, transaction_timeout}'::text[]) name
        WHERE current_setting(name, true) IS NOT NULL$sql$));
END $$;

-- Planning the queries of a look takes longer than running them.
CREATE PROCEDURE sidecar.prepare_look()
BEGIN ATOMIC
    SELECT sidecar.dblink_exec('look', format('PREPARE server(text) AS %s; PREPARE published(text) AS %s',
        sidecar.as_json(sidecar.server_sql()), sidecar.as_json(sidecar.tables_sql(sidecar.published_sql(), false))));
END;

-- The values of all fields of the file, and of the last one that was accepted.
CREATE FUNCTION sidecar.text_of_files() RETURNS text
RETURN (SELECT string_agg(value, ' ') FROM (SELECT item FROM sidecar.file_entry UNION SELECT item FROM sidecar.entry) entry, jsonb_each_text(item));

-- Gives the published tables, or if there is no publication, those that the file mentions.
CREATE FUNCTION sidecar.ask_for_tables(with_columns boolean) RETURNS jsonb
LANGUAGE plpgsql AS $$
DECLARE
    is_published boolean := (SELECT has_publication FROM sidecar.seen_server);
    chosen text := CASE WHEN is_published THEN sidecar.published_sql() ELSE sidecar.mentioned_sql() END;
    argument text := CASE WHEN is_published THEN (SELECT publication::text FROM sidecar.state) ELSE sidecar.text_of_files() END;
BEGIN
    IF is_published AND NOT with_columns THEN
        RETURN sidecar.ask('look', format('EXECUTE published(%L)', argument));
    END IF;
    RETURN sidecar.ask('look', sidecar.as_json(sidecar.tables_sql(replace(chosen, '$1', quote_literal(argument) || '::text'), with_columns)));
END $$;

-- One query gives the tables with their columns, so both are of one moment.
CREATE PROCEDURE sidecar.read_tables()
LANGUAGE plpgsql AS $$
DECLARE
    answer jsonb := sidecar.ask_for_tables(with_columns => true);
BEGIN
    DELETE FROM sidecar.seen_table;
    DELETE FROM sidecar.seen_column;
    INSERT INTO sidecar.seen_table SELECT * FROM jsonb_populate_recordset(NULL::sidecar.seen_table, answer);
    INSERT INTO sidecar.seen_column
    SELECT seen.* FROM jsonb_array_elements(answer) t, jsonb_array_elements(nullif(t -> 'columns', 'null')) c,
         jsonb_populate_record(NULL::sidecar.seen_column, c || jsonb_build_object('relation', t -> 'name')) seen;
    UPDATE sidecar.round
    SET tables = (SELECT coalesce(jsonb_agg(t || '{"columns": null}'), '[]') FROM jsonb_array_elements(answer) t), advice = NULL;
END $$;

CREATE VIEW sidecar.seen_slot AS
SELECT slot.*, name IS NOT DISTINCT FROM state.slot AS is_ours
FROM sidecar.state, sidecar.seen_server, jsonb_to_recordset(slots) slot(name name, is_active boolean, is_lost boolean, confirmed pg_lsn);

-- The position in WAL is read before the tables, so their facts hold for all changes up to there.
-- A change of a column changes its table's stamp, so the columns are read only then.
CREATE PROCEDURE sidecar.look()
LANGUAGE plpgsql AS $$
BEGIN
    IF NOT sidecar.is_connected('look') THEN
        CALL sidecar.open('look', '');
        CALL sidecar.prepare_look();
    END IF;
    DELETE FROM sidecar.seen_server;
    INSERT INTO sidecar.seen_server
    SELECT seen.* FROM sidecar.state,
         jsonb_populate_recordset(NULL::sidecar.seen_server, sidecar.ask('look', format('EXECUTE server(%L)', publication))) seen;
    IF sidecar.ask_for_tables(with_columns => false) IS DISTINCT FROM (SELECT tables FROM sidecar.round) THEN
        CALL sidecar.read_tables();
    END IF;
END $$;
