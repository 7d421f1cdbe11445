/* mlcache--1.6--1.7.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '1.7'" to load this file. \quit

-- fence_check() in read-only transactions

CREATE FUNCTION mlcache.fence_record(name text, token bigint) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_fence_record'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.fence_record(text, bigint)
IS 'internal: part of fence_check(): stores the token, also in a read-only transaction';
REVOKE ALL ON FUNCTION mlcache.fence_record(text, bigint) FROM PUBLIC;

CREATE OR REPLACE FUNCTION mlcache.fence_check(name text, token bigint) RETURNS boolean
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	seen bigint;
BEGIN
	IF $1 IS NULL OR $2 IS NULL OR $2 OPERATOR(pg_catalog.<=) 0 THEN
		RAISE EXCEPTION 'a fencing check needs a name and a token'
			USING ERRCODE = 'null_value_not_allowed',
				  HINT = 'The token is what mlcache.lock_acquire() returned. It is NULL if the lock was not free in time.';
	END IF;
	PERFORM mlcache.lock_check($2);
	PERFORM mlcache.fence_record($1, $2);
	seen := mlcache.fence_rival($1, $2);
	IF seen OPERATOR(pg_catalog.>) $2 THEN
		RAISE EXCEPTION 'mlcache fencing: lock "%" has been held by somebody else since', $1
			USING ERRCODE = 'ML002',
				  DETAIL = pg_catalog.format('This token is %s, the newest seen is %s.', $2, seen),
				  HINT = 'Take the lock again, and begin anew.';
	END IF;
	RETURN true;
END
$$;

-- The role for locks

DO $$
BEGIN
	IF pg_catalog.to_regrole('mlcache_locker') IS NULL THEN
		CREATE ROLE mlcache_locker NOLOGIN;
	END IF;
EXCEPTION WHEN unique_violation OR duplicate_object THEN
	NULL;						-- another database has been updated meanwhile
END
$$;

-- A GRANT in this script makes the function's whole ACL its initial one.  pg_dump would then
-- leave out what users have granted or revoked, so the initial ACL is set right afterwards.
DO $$
DECLARE
	granted regprocedure;
	initial aclitem[];
BEGIN
	FOREACH granted IN ARRAY ARRAY[
		'mlcache.lock_acquire(text, interval, interval, boolean)',
		'mlcache.lock_acquire_xact(text, interval, interval, boolean)',
		'mlcache.lock_release(text)',
		'mlcache.lock_renew(text, interval)',
		'mlcache.lock_holders(text)',
		'mlcache.lock_token()',
		'mlcache.lock_token(boolean)',
		'mlcache.lock_namespace()',
		'mlcache.fence_check(text, bigint)',
		'mlcache.fence_guard()']
	LOOP
		SELECT i.initprivs || makeaclitem('mlcache_locker'::regrole, p.proowner, 'EXECUTE', false) INTO initial
		FROM pg_proc p JOIN pg_init_privs i ON (i.classoid, i.objoid) = (p.tableoid, p.oid) WHERE p.oid = granted;
		EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO mlcache_locker', granted);
		CONTINUE WHEN initial IS NULL;
		UPDATE pg_init_privs SET initprivs = initial WHERE classoid = 'pg_proc'::regclass AND objoid = granted;

		-- PostgreSQL 17 and later note which roles an initial ACL names.
		DELETE FROM pg_shdepend
		WHERE dbid = (SELECT oid FROM pg_database WHERE datname = current_database())
			AND classid = 'pg_proc'::regclass AND objid = granted AND deptype = 'i'
			AND refobjid NOT IN (SELECT grantee FROM aclexplode(initial));
	END LOOP;
END
$$;

-- Rules that migrations take away, and coverage()

CREATE TABLE mlcache.attached_table (
	rule int NOT NULL,
	key text NOT NULL,
	schema_name name NOT NULL,
	table_name name NOT NULL
);
COMMENT ON TABLE mlcache.attached_table
IS 'the names that tables have had under rules with the action delete; by them health() finds the rules that a migration has taken away';
ALTER TABLE mlcache.attached_table REPLICA IDENTITY FULL;
SELECT pg_catalog.pg_extension_config_dump('mlcache.attached_table', '');
GRANT SELECT ON mlcache.attached_table TO pg_database_owner, pg_monitor, mlcache_admin;
GRANT DELETE ON mlcache.attached_table TO mlcache_admin;

INSERT INTO mlcache.attached_table
SELECT r.id, r.key, n.nspname, c.relname
FROM mlcache.rule r
JOIN pg_catalog.pg_class c ON c.oid OPERATOR(pg_catalog.=) r.relation::pg_catalog.oid
JOIN pg_catalog.pg_namespace n ON n.oid OPERATOR(pg_catalog.=) c.relnamespace
WHERE r.action OPERATOR(pg_catalog.=) 'delete' AND r.loader IS NULL;

CREATE FUNCTION mlcache.coverage(servers name[] DEFAULT NULL, timeout interval DEFAULT '2 s',
	OUT server name, OUT family text, OUT keys bigint, OUT example text, OUT status text,
	OUT relation regclass, OUT template text, OUT complete boolean)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_sql_coverage'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.coverage
IS 'lists the families of keys in each Redis, the rules that cover them, and the rules that have no keys';
