-- What a user of 1.7 has stored beside that: objects that depend on coverage() and fence_check().
CREATE VIEW my_coverage AS SELECT * FROM mlcache.coverage(timeout => '60 s');

CREATE FUNCTION my_fenced(name text) RETURNS boolean
	RETURN mlcache.fence_check(name, mlcache.lock_acquire_xact(name));

-- A role for backups, with a grant on each table.  This built-in role has no other right to them.
GRANT SELECT ON ALL TABLES IN SCHEMA mlcache TO pg_checkpoint;
GRANT SELECT ON ALL SEQUENCES IN SCHEMA mlcache TO pg_checkpoint;
