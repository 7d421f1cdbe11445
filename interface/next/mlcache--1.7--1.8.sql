/* mlcache--1.7--1.8.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '1.8'" to load this file. \quit

CREATE FUNCTION mlcache.compare(relation regclass, key text, copies jsonb DEFAULT NULL,
	sample double precision DEFAULT 1, servers name[] DEFAULT NULL)
RETURNS TABLE (server name, key text, class text, field text, equal bigint, compared bigint)
AS 'MODULE_PATHNAME', 'mlc_sql_compare'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.compare
IS 'compares the values that an application has cached with their rows, and needs no rule';
