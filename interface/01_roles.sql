-- The schema and the three roles.  Roles belong to the whole cluster, so they may exist.

-- complain if script is sourced in psql, rather than via CREATE EXTENSION
\echo Use "CREATE EXTENSION mlcache" to load this file. \quit

REVOKE ALL ON SCHEMA mlcache FROM PUBLIC;
GRANT USAGE ON SCHEMA mlcache TO PUBLIC;

DO $$
BEGIN
	IF NOT EXISTS (SELECT FROM pg_catalog.pg_roles
				   WHERE rolname OPERATOR(pg_catalog.=) 'mlcache_admin') THEN
		CREATE ROLE mlcache_admin NOLOGIN;
	END IF;
	IF NOT EXISTS (SELECT FROM pg_catalog.pg_roles
				   WHERE rolname OPERATOR(pg_catalog.=) 'mlcache_reader') THEN
		CREATE ROLE mlcache_reader NOLOGIN;
	END IF;
	IF NOT EXISTS (SELECT FROM pg_catalog.pg_roles
				   WHERE rolname OPERATOR(pg_catalog.=) 'mlcache_writer') THEN
		CREATE ROLE mlcache_writer NOLOGIN;
	END IF;
END
$$;
GRANT mlcache_reader TO mlcache_writer, mlcache_admin;
