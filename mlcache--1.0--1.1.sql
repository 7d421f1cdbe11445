/* mlcache--1.0--1.1.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '1.1'" to load this file. \quit

-- ---------------------------------------------------------------------
-- Redis servers
-- ---------------------------------------------------------------------

-- ---------------------------------------------------------------------
-- Rules
-- ---------------------------------------------------------------------

-- ---------------------------------------------------------------------
-- Documents
-- ---------------------------------------------------------------------

-- ---------------------------------------------------------------------
-- Guarded reads
-- ---------------------------------------------------------------------

CREATE TABLE mlcache.detached (
	key text NOT NULL
);
ALTER TABLE mlcache.detached REPLICA IDENTITY FULL;
COMMENT ON TABLE mlcache.detached
IS 'key templates of rules that are gone; reading their keys is an error';
GRANT SELECT ON mlcache.detached TO pg_database_owner, pg_monitor, mlcache_admin;
GRANT DELETE ON mlcache.detached TO mlcache_admin;
SELECT pg_catalog.pg_extension_config_dump('mlcache.detached', '');

-- ---------------------------------------------------------------------
-- Delivery
-- ---------------------------------------------------------------------

-- ---------------------------------------------------------------------
-- Strong commits
-- ---------------------------------------------------------------------

-- ---------------------------------------------------------------------
-- Locks
-- ---------------------------------------------------------------------

-- ---------------------------------------------------------------------
-- Operations
-- ---------------------------------------------------------------------
