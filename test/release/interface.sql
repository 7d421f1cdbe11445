-- What programs can have been written against, one line each.
SELECT format('%s(%s) %s for %s', proname, pg_get_function_arguments(p.oid), pg_get_function_result(p.oid), who)
FROM pg_proc p, unnest('{public,pg_monitor,mlcache_admin,mlcache_writer}'::name[]) who
WHERE pronamespace = 'mlcache'::regnamespace AND has_function_privilege(who, p.oid, 'EXECUTE');

SELECT format('%s column %s: %s %s', relname, attnum, attname, atttypid::regtype)
FROM pg_class c JOIN pg_attribute ON attrelid = c.oid
WHERE relnamespace = 'mlcache'::regnamespace AND relkind = 'v';

SELECT format('%s %s %s %s', name, vartype, unit, context) FROM pg_settings WHERE name LIKE 'mlcache.%';
