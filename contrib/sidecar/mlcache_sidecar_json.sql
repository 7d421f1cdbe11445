-- Reads a JSON file of rules into sidecar.file_entry.  It checks what can be told without the primary.

CREATE TABLE sidecar.file_entry (
    number int PRIMARY KEY,
    item jsonb NOT NULL,
    problem text                        -- why the file cannot be taken because of this entry
);

CREATE FUNCTION sidecar.name_entry(number int, item jsonb) RETURNS text
RETURN concat('entry ', number, ' (' || quote_literal(coalesce(item ->> 'key', item ->> 'tag')) || ')');

-- The first line of the error's context has the line of the file.
CREATE FUNCTION sidecar.parse_json(path text) RETURNS json
LANGUAGE plpgsql AS $$
DECLARE
    file text := sidecar.decode_file(pg_read_binary_file(path));
    detail text;
    context text;
BEGIN
    PERFORM file::jsonb;
    RETURN file::json;
EXCEPTION
    WHEN data_exception THEN
        GET STACKED DIAGNOSTICS detail = PG_EXCEPTION_DETAIL, context = PG_EXCEPTION_CONTEXT;
        RAISE 'the file of rules is not valid JSON. % See %', detail, translate(split_part(context, E'\n', 1), E'\r', '')
        USING HINT = 'JSON has straight double quotes, no comments, no line break in a string, and no comma after the last entry or field.';
END $$;

-- The type json keeps a field that is given twice, and jsonb only its last value.
CREATE FUNCTION sidecar.malformation(item json) RETURNS text
RETURN CASE
    WHEN json_typeof(item) <> 'object' THEN 'it is not a JSON object.'
    WHEN coalesce(item ->> 'relation', item ->> 'query') IS NULL THEN 'it has neither "relation" nor "query".'
    WHEN coalesce(item ->> 'key', item ->> 'tag') IS NULL THEN 'it has no "key".'
    ELSE (SELECT format('it has the field "%s" twice. If two entries have run together, put "}, {" between them.', field)
          FROM json_object_keys(item) field GROUP BY field HAVING count(*) > 1 ORDER BY field LIMIT 1) END;

CREATE FUNCTION sidecar.names_other_server(item jsonb) RETURNS boolean
RETURN jsonb_path_exists(item, '$.servers[*] ? (@.type() == "string" && @ != "redis")');

CREATE PROCEDURE sidecar.read_json(path text)
LANGUAGE plpgsql AS $$
DECLARE
    file json := sidecar.parse_json(path);
    each sidecar.file_entry;
BEGIN
    IF json_typeof(file) <> 'array' THEN
        RAISE 'the file of rules is not a JSON array' USING HINT = 'Put its entries between [ and ].';
    END IF;
    DELETE FROM sidecar.file_entry;
    INSERT INTO sidecar.file_entry
    SELECT number, item::jsonb, sidecar.malformation(item) FROM json_array_elements(file) WITH ORDINALITY entry(item, number);
    FOR each IN SELECT * FROM sidecar.file_entry WHERE sidecar.has_invisible_character(item ->> 'key') ORDER BY number LOOP
        CALL sidecar.speak_of(each.number);
        RAISE WARNING '''%'' has an invisible character, which counts as part of the key', each.item ->> 'key'
        USING HINT = 'If that is a mistake, type the template again.';
    END LOOP;
END $$;
