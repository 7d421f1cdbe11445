-- What programs can have been written against, one line each.
CREATE TEMPORARY VIEW roles AS
SELECT rolname AS who FROM pg_roles WHERE rolname ~ '^(pg_monitor$|mlcache_)' UNION SELECT 'public';

SELECT format('%s(%s) %s for %s', proname, pg_get_function_identity_arguments(p.oid), pg_get_function_result(p.oid), who)
FROM pg_proc p, roles
WHERE pronamespace = 'mlcache'::regnamespace AND has_function_privilege(who, p.oid, 'EXECUTE');

-- A default must stay as it is, but an argument may gain one.
SELECT format('%s(%s) argument %s defaults to %s', proname, pg_get_function_identity_arguments(oid), n, value)
FROM pg_proc, generate_series(1, coalesce(cardinality(proallargtypes), pronargs)) n, pg_get_function_arg_default(oid, n) value
WHERE pronamespace = 'mlcache'::regnamespace AND value IS NOT NULL
	AND EXISTS (SELECT FROM roles WHERE has_function_privilege(who, oid, 'EXECUTE'));

SELECT format('%s column %s: %s %s', relname, attnum, attname, atttypid::regtype)
FROM pg_class c JOIN pg_attribute ON attrelid = c.oid
WHERE relnamespace = 'mlcache'::regnamespace AND (relkind = 'v' OR relkind = 'r' AND has_table_privilege('public', c.oid, 'SELECT'));

SELECT format('%s %s %s %s', name, vartype, unit, context) FROM pg_settings WHERE name LIKE 'mlcache.%';

SELECT format('%s can be %s', name, unnest(enumvals)) FROM pg_settings WHERE name LIKE 'mlcache.%';

SELECT format('%s can be read by %s', relname, who)
FROM pg_class c, roles
WHERE relnamespace = 'mlcache'::regnamespace AND relkind = 'v' AND has_table_privilege(who, c.oid, 'SELECT');

-- Another overload could make a call ambiguous.
SELECT format('%s has %s forms', proname, count(*))
FROM pg_proc WHERE pronamespace = 'mlcache'::regnamespace GROUP BY proname;

CREATE FUNCTION pg_temp.takes(catalog regclass, options text[]) RETURNS bool LANGUAGE plpgsql AS $$
BEGIN
	EXECUTE format('SELECT %s($1, $2)', fdwvalidator::regproc) FROM pg_foreign_data_wrapper WHERE fdwname = 'mlcache'
	USING options, catalog::oid;
	RETURN true;
EXCEPTION
	WHEN feature_not_supported THEN RETURN true;	-- a build without libcurl
	WHEN fdw_dynamic_parameter_value_needed THEN RETURN true;	-- no url, since a build may refuse rediss://
	WHEN OTHERS THEN RETURN false;
END $$;

-- No catalog lists the options.  Nothing connects to these addresses.
SELECT format('option %s of %s', options, catalog) FROM (VALUES
	('pg_foreign_server', '{url=redis://localhost:1/2,connect_timeout=1,timeout=1,namespace=a,stream=1}'),
	('pg_foreign_server', '{url=redis://localhost,cluster=true}'),
	('pg_foreign_server', '{url=redis://localhost,sentinel=main}'),
	('pg_foreign_server', '{url=redis://localhost,arming_timeout=1000}'),
	('pg_foreign_server', '{tls_ca_file=/a,tls_server_name=a,tls_verify=true}'),
	('pg_foreign_server', '{url=https://localhost,kind=varnish,soft=true,all_key=a,repeat_after=0,rate=1,backlog=1,timeout=1,tls_ca_file=/a}'),
	('pg_foreign_server', '{url=http://localhost,kind=nginx}'),
	('pg_foreign_server', '{url=https://localhost,kind=fastly,soft=true}'),
	('pg_foreign_server', '{url=https://localhost,kind=cloudflare}'),
	('pg_foreign_server', '{url=https://localhost,kind=cloudfront}'),
	('pg_user_mapping', '{username=a,password=a}'),
	('pg_user_mapping', '{sentinel_username=a,sentinel_password=a}'),
	('pg_user_mapping', '{tls_cert_file=/a,tls_key_file=/a}')
) AS tried (catalog, options)
WHERE pg_temp.takes(catalog::regclass, options::text[]);
