-- Tells a user without a publication which tables the file needs, and how to publish them without harm.
--
-- Only PostgreSQL's parser knows which tables a query reads.  So the tables that the file mentions are made here
-- for a moment, and the entries are tried on them.

CREATE FUNCTION sidecar.tables_of(item jsonb) RETURNS oid[]
LANGUAGE plpgsql SET search_path = public AS $$
BEGIN
    IF item ->> 'query' IS NULL THEN
        RETURN ARRAY[(item ->> 'relation')::regclass];
    END IF;
    PERFORM set_config('search_path', sidecar.schema_of(item), true);
    RETURN ARRAY(SELECT relation FROM mlcache.explain_query(item ->> 'key', item ->> 'query'));
END $$;

-- The final error takes the tables away again.
CREATE FUNCTION sidecar.rehearse(OUT tables text[], OUT mistakes text[])
LANGUAGE plpgsql SET client_min_messages = error AS $$
DECLARE
    each sidecar.file_entry;
    needed oid[];
    detail text;
    hint text;
BEGIN
    CALL sidecar.create_tables(sidecar.words_of(sidecar.text_of_files()));
    FOR each IN SELECT * FROM sidecar.file_entry ORDER BY number LOOP
        BEGIN
            PERFORM mlcache.apply_rules(jsonb_build_array(sidecar.as_deployed(each.item)), dry_run => true);
            needed := needed || sidecar.tables_of(each.item);
        EXCEPTION WHEN OTHERS THEN
            GET STACKED DIAGNOSTICS detail = PG_EXCEPTION_DETAIL, hint = PG_EXCEPTION_HINT;
            mistakes := mistakes || (sidecar.name_entry(each.number, each.item) || ': ' || sidecar.explain_entry(SQLSTATE, SQLERRM, detail, hint));
        END;
    END LOOP;
    tables := ARRAY(SELECT name FROM sidecar.seen_table WHERE to_regclass(name) = ANY (needed) ORDER BY 1);
    RAISE transaction_rollback;
EXCEPTION WHEN SQLSTATE '40000' THEN
    IF tables IS NULL THEN
        RAISE;
    END IF;
END $$;

-- From PostgreSQL 18 on, a table with REPLICA IDENTITY FULL can be updated only if its generated columns are published.
CREATE FUNCTION sidecar.publishing_statement(tables text[]) RETURNS text
RETURN (SELECT format('CREATE PUBLICATION %I FOR TABLE %s WITH (publish_via_partition_root = true%s);', publication, array_to_string(tables, ', '),
                      CASE WHEN version >= 180000 THEN ', publish_generated_columns = stored' END)
        FROM sidecar.state, sidecar.seen_server);

-- The statement comes last, after all that must be done before it.
CREATE PROCEDURE sidecar.advise()
LANGUAGE plpgsql AS $$
DECLARE
    found record := sidecar.rehearse();
    fixes text[] := ARRAY(SELECT refusal FROM sidecar.table_refusals() WHERE relation = ANY (found.tables) ORDER BY relation);
    lines text[] := coalesce(found.mistakes, '{}');
BEGIN
    IF found.tables <> '{}' THEN
        lines := lines || format('the file needs these tables: %s', array_to_string(found.tables, ', ')) || fixes ||
            format('%s as their owner: %s', CASE WHEN fixes = '{}' THEN 'publish them,' ELSE 'only when that is mended, publish them,' END,
                   sidecar.publishing_statement(found.tables));
    END IF;
    UPDATE sidecar.round SET advice = lines;
END $$;
