-- "mlcache-sidecar compare": tells for a line of the rules how many cached values differ from their rows.
--
-- mlcache.compare() runs on a foreign table with the primary's columns.  It reads their rows over a
-- connection of its own, so postgres_fdw only holds the names and the login.

CREATE SCHEMA compared;

-- A stall of Redis would cost a whole line, and nobody else waits here.
SELECT 'ALTER SERVER redis OPTIONS (ADD timeout ''30000'')' FROM pg_foreign_server
WHERE srvname = 'redis' AND NOT EXISTS (SELECT FROM pg_options_to_table(srvoptions) WHERE option_name = 'timeout') \gexec

-- The status is that of diff: 0 if nothing differs, 1 if something does, and 2 if that cannot be told.
CREATE TABLE sidecar.outcome (number int PRIMARY KEY, status int, report text);
CREATE UNLOGGED TABLE sidecar.difference (key text, class text, field text, equal bigint, compared bigint);

CREATE FUNCTION sidecar.compare(relation regclass, key text, copies jsonb, sample float8, servers name[],
                                decoder_input int, decoder_output int)
RETURNS TABLE (server name, key text, class text, field text, equal bigint, compared bigint)
LANGUAGE C AS 'mlcache', 'mlc_sql_compare';

-- A domain has the output function of its base type.  A bytea stands for a type that is not known here.
CREATE FUNCTION sidecar.all_columns(line sidecar.line) RETURNS text
RETURN (
    SELECT string_agg(format('%I %s', name, CASE
        WHEN category = 'A' THEN coalesce(built_in.type, 'text') || '[]'
        WHEN built_in.type IS NOT NULL THEN built_in.type
        WHEN category IN ('E', 'S') OR strpos(line.template, '{' || name || '}') > 0 THEN 'text'
        ELSE 'bytea' END), ', ' ORDER BY place)
    FROM json_to_recordset(sidecar.primary_rows(format(
        'SELECT attnum AS place, attname AS name, coalesce(e.typoutput, t.typoutput)::oid AS output,
                t.typcategory AS category, greatest(atttypmod, t.typtypmod) AS modifier
         FROM pg_attribute JOIN pg_type t ON t.oid = atttypid LEFT JOIN pg_type e ON e.oid = t.typelem AND t.typcategory = ''A''
         WHERE attrelid = to_regclass(%L) AND attnum > 0', line.relation)))
        remote(place int, name text, output oid, category text, modifier int)
    LEFT JOIN LATERAL (SELECT format_type(oid, modifier) AS type FROM pg_type
                       WHERE typoutput = output AND typtype = 'b' AND typcategory <> 'A' LIMIT 1) built_in ON true);

-- The table keeps its name, which messages show.
CREATE FUNCTION sidecar.import_whole(line sidecar.line) RETURNS regclass
LANGUAGE plpgsql AS $$
DECLARE
    name text := (parse_ident(line.relation))[2];
    columns text := sidecar.all_columns(line);
BEGIN
    IF columns IS NULL THEN
        RAISE 'the database has no table %', line.relation
        USING HINT = 'Write schema.table unless it is in public, and double quotes around a name with capitals.';
    END IF;
    EXECUTE format('DROP FOREIGN TABLE IF EXISTS compared.%I', name);
    EXECUTE format('CREATE FOREIGN TABLE compared.%I (%s) SERVER main OPTIONS (schema_name %L)', name, columns, line.schema_name);
    RETURN format('compared.%I', name);
END $$;

CREATE FUNCTION sidecar.total(class text) RETURNS bigint
RETURN coalesce(substring(split_part(mlcache.last_comparison(), E'\n', 1) FROM '(\d+) ' || class || '[^"]*$')::bigint, 0);

-- One line for each class and field, with up to five keys.
CREATE FUNCTION sidecar.differences(shows_keys boolean) RETURNS text
RETURN (
    SELECT string_agg(text, E'\n' ORDER BY class DESC, keys DESC, text) FROM (
        SELECT class, count(DISTINCT key) AS keys,
               concat(CASE class WHEN 'orphan' THEN 'no row' ELSE concat(class, ' in ' || field) END, ': ', count(DISTINCT key),
                      ' (the field is right in ' || max(equal) || ' of ' || max(compared) || ')',
                      CASE WHEN shows_keys THEN ', such as ' ||
                          regexp_replace(array_to_string((array_agg(DISTINCT key))[:5], ' '), '[[:cntrl:]]', '?', 'g') END) AS text
        FROM sidecar.difference GROUP BY class, field) each);

-- A text or a UUID in a key may be the token of somebody's session, whether or not it has a row.
CREATE FUNCTION sidecar.may_match_sessions(relation regclass, template text) RETURNS boolean
RETURN EXISTS (SELECT FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
               WHERE attrelid = relation AND (typcategory = 'S' OR t.oid = 'uuid'::regtype)
                 AND strpos(template, '{' || attname || '}') > 0);

CREATE FUNCTION sidecar.judge(line sidecar.line, decoder_input int, decoder_output int, OUT status int, OUT report text)
LANGUAGE plpgsql AS $$
DECLARE
    relation regclass := sidecar.import_whole(line);
    shows_keys boolean := line.is_confirmed OR NOT sidecar.may_match_sessions(relation, line.template);
    stale bigint;
    empty bigint;                       -- lists, which are fresh without a field that was compared
    judged bigint;
    unjudged bigint;
    changed bigint;
BEGIN
    TRUNCATE sidecar.difference;
    INSERT INTO sidecar.difference
    SELECT key, class, field, equal, compared FROM sidecar.compare(relation, line.template, NULL, 1, NULL, decoder_input, decoder_output);
    IF sidecar.total('keys') = 0 THEN
        SELECT 2, concat('no key matches.', ' Keys that match are in the Redis database ' || other_databases[1] || '.',
                         ' A template needs the prefix that keys have in Redis.')
        INTO status, report FROM mlcache.preview(relation, line.template);
        RETURN;
    END IF;
    stale := sidecar.total('stale');
    empty := coalesce(substring(mlcache.last_comparison() FROM 'Empty lists among the fresh values: (\d+)\.$')::bigint, 0);
    changed := sidecar.total('changed');
    judged := sidecar.total('fresh') - empty + stale + sidecar.total('differs');
    unjudged := sidecar.total('not comparable');
    status := CASE WHEN stale = 0 AND (judged = 0 OR judged < unjudged + changed) THEN 2 WHEN EXISTS (SELECT FROM sidecar.difference) THEN 1 ELSE 0 END;
    report := concat_ws(E'\n',
        concat_ws(', ', format('%s keys: %s fresh', sidecar.total('keys'), sidecar.total('fresh')),
                  concat(stale, ' stale', ' (' || CASE WHEN unjudged + changed > 0 THEN 'at least ' ELSE '' END ||
                                           round(100.0 * nullif(stale, 0) / nullif(judged + empty + unjudged + changed, 0), 2) || ' %)'),
                  nullif(sidecar.total('differs'), 0) || ' differing', nullif(sidecar.total('orphan'), 0) || ' without a row',
                  nullif(unjudged, 0) || ' not comparable', nullif(changed, 0) || ' changed meanwhile'),
        sidecar.differences(shows_keys),
        CASE WHEN NOT shows_keys AND EXISTS (SELECT FROM sidecar.difference) THEN
            format('Keys may hold the tokens of sessions, so only %s shows them.',
                   CASE sidecar.unit() WHEN 'line' THEN 'a line that ends with "confirmed"' ELSE 'an entry with "confirmed": true' END) END,
        substring(mlcache.last_comparison() FROM '\n(.*)'),
        CASE WHEN judged < unjudged THEN 'Most were not compared, or not in full. That takes fields with the names and values of the columns, and rows that this role may see.' END,
        CASE WHEN judged = 0 AND unjudged > 0 AND decoder_input IS NULL THEN 'For values that are neither JSON nor hashes, name a decoder.' END);
END $$;

-- Makes lines of the entries of a JSON file.  An entry of a kind that cannot be compared gets its outcome at once, without a status.
CREATE PROCEDURE sidecar.read_entries()
LANGUAGE plpgsql AS $$
DECLARE
    each sidecar.file_entry;
    name text[];
    reason text;
BEGIN
    FOR each IN SELECT * FROM sidecar.file_entry LOOP
        reason := CASE WHEN each.problem IS NOT NULL THEN NULL
                       WHEN each.item ->> 'query' IS NOT NULL THEN 'only the keys of a table can be compared with rows, and this entry has a query.'
                       WHEN each.item ->> 'key' IS NULL THEN 'it has a tag, and no key.'
                       WHEN each.item ->> 'loader' IS NOT NULL THEN 'its values come from a loader.'
                       WHEN sidecar.names_other_server(each.item) THEN 'it names another server than "redis".' END;
        INSERT INTO sidecar.line (number, template, is_confirmed, problem)
        VALUES (each.number, each.item ->> 'key', each.item @> '{"confirmed": true}', each.problem);
        IF reason IS NOT NULL THEN
            INSERT INTO sidecar.outcome VALUES (each.number, NULL, format(E'%s:\n  not compared: %s', sidecar.name_entry(each.number, each.item), reason));
        ELSIF each.problem IS NULL THEN
            BEGIN
                name := ARRAY['public'] || parse_ident(each.item ->> 'relation');
                name := name[cardinality(name) - 1:];
                UPDATE sidecar.line SET relation = format('%I.%I', name[1], name[2]), schema_name = name[1] WHERE number = each.number;
            EXCEPTION WHEN invalid_parameter_value THEN
                UPDATE sidecar.line SET problem = SQLERRM WHERE number = each.number;
            END;
        END IF;
    END LOOP;
END $$;

CREATE PROCEDURE sidecar.compare_line(line_number int, decoder_input int, decoder_output int)
LANGUAGE plpgsql AS $$
DECLARE
    line sidecar.line := (SELECT l FROM sidecar.line l WHERE number = line_number);
    status int := 2;
    report text := 'not compared: ' || line.problem;
    detail text;
    hint text;
BEGIN
    IF EXISTS (SELECT FROM sidecar.outcome WHERE number = line_number) THEN
        RETURN;
    END IF;
    CALL sidecar.speak_of(line_number);
    FOR try IN 1 .. 2 LOOP
        BEGIN
            IF line.relation IS NOT NULL THEN
                SELECT * INTO status, report FROM sidecar.judge(line, decoder_input, decoder_output);
            END IF;
            EXIT;
        EXCEPTION WHEN OTHERS OR query_canceled THEN
            GET STACKED DIAGNOSTICS detail = PG_EXCEPTION_DETAIL, hint = PG_EXCEPTION_HINT;
            report := 'not compared: ' || sidecar.explain(SQLERRM, detail, CASE WHEN hint !~ 'check_setup' THEN hint END);

            -- After a lost connection, a conflict with recovery or a moved hash slot the line begins again.
            EXIT WHEN SQLSTATE NOT IN ('08006', '40001') AND detail !~ '^(MOVED|ASK) ';

            -- A slow query would only be slow again.
            EXIT WHEN try = 2 OR SQLERRM LIKE 'the primary has not answered%';
            PERFORM pg_sleep(2);
        END;
    END LOOP;
    INSERT INTO sidecar.outcome
    VALUES (line_number, status, concat(sidecar.unit(), ' ', line_number, ':', ' ' || line.relation, ' ' || line.template, replace(E'\n' || report, E'\n', E'\n  ')));
END $$;
