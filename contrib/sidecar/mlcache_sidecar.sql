-- Sets up the database of mlcache-sidecar from the two urls in the environment.

-- The urls hold passwords, so no statement of this session is logged.
SET log_min_messages = panic;
SET log_min_error_statement = panic;
SET track_activities = off;
\getenv primary_url MLCACHE_PRIMARY_URL
\getenv redis_url MLCACHE_REDIS_URL

CREATE EXTENSION mlcache;
CREATE SCHEMA sidecar;
CREATE EXTENSION postgres_fdw SCHEMA sidecar;
CREATE EXTENSION dblink SCHEMA sidecar;

-- Stands for a type that only the primary has.  postgres_fdw sends it no comparison with a text.
CREATE DOMAIN sidecar.label AS text;

CREATE FUNCTION sidecar.unescape(part text) RETURNS text STRICT
RETURN (SELECT convert_from(string_agg(coalesce(decode(m[1], 'hex'), convert_to(m[2], 'UTF8')), '' ORDER BY n), 'UTF8')
        FROM regexp_matches(part, '%([[:xdigit:]]{2})|(.)', 'g') WITH ORDINALITY found(m, n));

CREATE FUNCTION sidecar.parse(variable text, url text, schemes text,
                              OUT scheme text, OUT hosts text, OUT path text, OUT options jsonb)
LANGUAGE plpgsql AS $$
DECLARE
    host constant text := '(?:\[[[:xdigit:]:.]+\]|[\w.%-]*)(?::\d+)?';
    part text[] := regexp_match(url, format('^(%s)://(?:([^:/?]*)(?::([^/?]*))?@)?(%2$s(?:,%2$s)*)(/[^?@]*)?(?:\?([^@]*))?$', schemes, host));
BEGIN
    IF part IS NULL THEN
        RAISE '% is not a url of the form %://user:password@host:port/database', variable, split_part(schemes, '|', 1)
        USING HINT = 'In a password, write / as %2F, ? as %3F and % as %25.';
    END IF;
    SELECT part[1], part[4], part[5], coalesce(jsonb_object_agg(pair[1], sidecar.unescape(pair[2])), '{}')
    INTO scheme, hosts, path, options
    FROM regexp_matches(part[6], '([^&=]+)=([^&]*)', 'g') pair;
    options := jsonb_build_object('user', sidecar.unescape(part[2]), 'password', sidecar.unescape(part[3])) || options;
END $$;

CREATE PROCEDURE sidecar.create_server(name text, wrapper text, options jsonb)
LANGUAGE plpgsql AS $$
DECLARE
    personal constant text[] := '{user, username, password, sslpassword, sentinel_username, sentinel_password, tls_cert_file, tls_key_file}';
    of_server text;
    of_mapping text;
BEGIN
    SELECT string_agg(item, ', ') FILTER (WHERE key <> ALL (personal)), string_agg(item, ', ') FILTER (WHERE key = ANY (personal))
    INTO of_server, of_mapping
    FROM jsonb_each_text(options), format('%I %L', key, value) item
    WHERE value <> '';
    EXECUTE format('CREATE SERVER %I FOREIGN DATA WRAPPER %I OPTIONS (%s)', name, wrapper, of_server);
    EXECUTE format('CREATE USER MAPPING FOR CURRENT_USER SERVER %I %s', name, 'OPTIONS (' || of_mapping || ')');
END $$;

CREATE PROCEDURE sidecar.connect(primary_url text, redis_url text)
LANGUAGE plpgsql AS $$
DECLARE
    main record := sidecar.parse('MLCACHE_PRIMARY_URL', primary_url, 'postgres|postgresql');
    redis record := sidecar.parse('MLCACHE_REDIS_URL', redis_url, 'redis|rediss|unix');
    address jsonb;
BEGIN
    SELECT jsonb_build_object('host', string_agg(sidecar.unescape(btrim(regexp_replace(host, ':\d+$', ''), '[]')), ','),
                              'port', string_agg(coalesce(substring(host FROM ':(\d+)$'), '5432'), ','))
    INTO address FROM string_to_table(main.hosts, ',') host;
    CALL sidecar.create_server('main', 'postgres_fdw',
        address || jsonb_build_object('dbname', sidecar.unescape(substr(main.path, 2)), 'connect_timeout', 30,
                                      'target_session_attrs', 'primary') ||
        main.options || '{"updatable": false, "truncatable": false}');

    -- Redis knows a sidecar by the form of its namespace, and forgets those that have gone.
    CALL sidecar.create_server('redis', 'mlcache', redis.options - 'db' - 'user' || jsonb_build_object(
        'username', redis.options -> 'user',
        'url', concat(redis.scheme, '://', redis.hosts, redis.path, '?db=' || (redis.options ->> 'db')),
        'namespace', 'sidecar.' || replace(gen_random_uuid()::text, '-', '')));
END $$;

-- Makes a foreign table with the columns of one on the primary, unless it is there.
CREATE FUNCTION sidecar.import(schema_name text, table_name text) RETURNS regclass
LANGUAGE plpgsql SET client_min_messages = warning AS $$
DECLARE
    name text := format('%I.%I', schema_name, table_name);
    columns text;
BEGIN
    -- A domain has the output function of its base type.
    SELECT string_agg(format('%I %s', attname, coalesce(local.type, 'sidecar.label')), ', ') INTO columns
    FROM sidecar.dblink('main', format(
        'SELECT attname, typoutput::oid FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
         WHERE attrelid = to_regclass(%L) AND attnum > 0', name)) remote(attname text, output oid)
    LEFT JOIN (SELECT typoutput, CASE WHEN typname IN ('int2', 'int4') THEN 'int8' ELSE quote_ident(typname) END AS type
               FROM pg_type WHERE typtype = 'b' AND typcategory IN ('B', 'D', 'I', 'N', 'S', 'T') OR typname = 'uuid') local
        ON typoutput = output;
    IF columns IS NULL THEN
        RAISE 'the primary has no table %', name
        USING HINT = 'Write schema.table unless it is in public, and double quotes around a name with capitals.';
    END IF;
    EXECUTE format('CREATE SCHEMA IF NOT EXISTS %I', schema_name);
    EXECUTE format('CREATE FOREIGN TABLE IF NOT EXISTS %s (%s) SERVER main', name, columns);
    RETURN name;
END $$;

-- A wrong prefix or database number is no error, and would delete nothing.
CREATE PROCEDURE sidecar.warn_of_no_match(relation regclass, template text)
LANGUAGE plpgsql AS $$
DECLARE
    seen record;
BEGIN
    -- An empty twin of the table keeps the search for rows away from the primary.
    EXECUTE format('CREATE TABLE sidecar.twin (LIKE %s)', relation);
    SELECT * INTO seen FROM mlcache.preview('sidecar.twin'::text::regclass, template, timeout => '1 s');
    DROP TABLE sidecar.twin;
    IF seen.other_databases <> '{}' THEN
        RAISE WARNING 'keys that match ''%'' are only in the Redis databases %', template, seen.other_databases
        USING HINT = 'End MLCACHE_REDIS_URL with the number that your cache uses.';
    ELSIF seen.matching = 0 THEN
        RAISE WARNING 'no key was found that matches ''%''', template
        USING HINT = 'If some are cached, check the prefix. mlcache.preview() shows similar keys.';
    END IF;
EXCEPTION WHEN OTHERS THEN
    RAISE WARNING 'could not look for keys that match ''%'': %', template, SQLERRM;
END $$;

-- Takes one line of the file of rules.
CREATE PROCEDURE sidecar.attach(line text)
LANGUAGE plpgsql SET client_min_messages = warning AS $$
DECLARE
    rule text := regexp_replace(line, '\s+confirmed$', '');
    part text[] := regexp_match(rule, '^((?:"[^"]*"|[^\s"])+)\s+(.+)$');
    name text[] := parse_ident(part[1]);
    template text := coalesce((regexp_match(part[2], '^([''"])(.+)\1$'))[2], substring(part[2] FROM '^\S+$'));
    relation regclass;
    hint text;
BEGIN
    IF template IS NULL OR cardinality(name) > 2 THEN
        RAISE 'a rule is a table, a template, and perhaps the word "confirmed"'
        USING HINT = 'Put a template with blanks into quotes, and a comment on a line of its own.';
    END IF;
    IF cardinality(name) = 1 THEN
        name := ARRAY['public', name[1]];
    END IF;
    relation := sidecar.import(name[1], name[2]);
    IF rule <> line THEN
        PERFORM set_config('mlcache.confirm_template', template, true);
    END IF;
    CALL sidecar.warn_of_no_match(relation, template);
    PERFORM mlcache.attach(relation, template, action => 'delete');
EXCEPTION WHEN OTHERS THEN
    GET STACKED DIAGNOSTICS hint = PG_EXCEPTION_HINT;
    IF hint LIKE '%confirm_template%' THEN
        RAISE '%', SQLERRM USING HINT = 'Row security may hide rows. If all keys that match may be deleted, end the rule''s line with "confirmed".';
    ELSIF hint ~ 'SERVER redis' THEN
        RAISE WARNING 'correct the following in MLCACHE_REDIS_URL, and not in SQL; an option is written as in ?cluster=true';
    END IF;
    RAISE;
END $$;

-- What makes the sidecar unhealthy: anything under which keys may be stale.
CREATE FUNCTION sidecar.findings() RETURNS SETOF text
LANGUAGE plpgsql AS $$
BEGIN
    IF NOT mlcache.wait_applied(mlcache.fill_version(), '5 s') THEN
        RETURN NEXT 'Redis has not had all deletions yet.';
    END IF;
    RETURN QUERY
    SELECT format('%s: %s: %s %s', finding, subject, detail,
                  CASE finding WHEN 'rule not confirmed' THEN 'If they may all be deleted, end the rule''s line with "confirmed".' ELSE advice END)
    FROM mlcache.health()
    WHERE severity = 'critical' OR finding IN ('rule not confirmed', 'deletion overdue', 'waiting for the slot');
END $$;

CALL sidecar.connect(:'primary_url', :'redis_url');
