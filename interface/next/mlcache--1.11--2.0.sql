/* mlcache--1.11--2.0.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '2.0'" to load this file. \quit

DROP FUNCTION mlcache.after_ddl(oid, boolean);

-- This call stays last, since the library repairs only beside today's objects.  It completes
-- the rules of old releases, and makes up for the DDL that has run beside outdated objects.
SELECT mlcache.repair_rules();
