-- Redis servers and HTTP caches, which are foreign servers of the wrapper mlcache.

CREATE FUNCTION mlcache.fdw_validator(options text[], catalog oid)
RETURNS void
AS 'MODULE_PATHNAME', 'mlc_fdw_validator'
LANGUAGE C STRICT STABLE PARALLEL SAFE;
COMMENT ON FUNCTION mlcache.fdw_validator(text[], oid)
IS 'internal: checks the options of Redis servers and their user mappings';

CREATE FOREIGN DATA WRAPPER mlcache VALIDATOR mlcache.fdw_validator;
COMMENT ON FOREIGN DATA WRAPPER mlcache
IS 'a server of this wrapper names a Redis that mlcache keeps coherent';

CREATE TABLE mlcache.paused_server (
	server name PRIMARY KEY
);
COMMENT ON TABLE mlcache.paused_server
IS 'servers that mlcache.pause() holds back';
SELECT pg_catalog.pg_extension_config_dump('mlcache.paused_server', '');
REVOKE ALL ON mlcache.paused_server FROM PUBLIC;
GRANT SELECT ON mlcache.paused_server TO pg_database_owner;

CREATE FUNCTION mlcache.pause(server name) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_pause'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE SECURITY DEFINER
SET search_path = pg_catalog, pg_temp;
COMMENT ON FUNCTION mlcache.pause(name)
IS 'stops delivery to a server; what changes meanwhile is delivered by resume()';
REVOKE ALL ON FUNCTION mlcache.pause(name) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.pause(name) TO mlcache_admin;

CREATE FUNCTION mlcache.resume(server name) RETURNS void
AS 'MODULE_PATHNAME', 'mlc_resume'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE SECURITY DEFINER
SET search_path = pg_catalog, pg_temp;
COMMENT ON FUNCTION mlcache.resume(name)
IS 'resumes delivery to a paused server';
REVOKE ALL ON FUNCTION mlcache.resume(name) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.resume(name) TO mlcache_admin;

-- It reaches into another database's cache, so it is for superusers.
CREATE FUNCTION mlcache.take_over(server name) RETURNS boolean
AS 'MODULE_PATHNAME', 'mlc_take_over'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.take_over(name)
IS 'makes this database the owner of a server''s namespace and keys, in place of another database. Returns false if no other database owns them';
REVOKE ALL ON FUNCTION mlcache.take_over(name) FROM PUBLIC;

CREATE FUNCTION mlcache.claim_prefix() RETURNS text
AS 'MODULE_PATHNAME', 'mlc_sql_claim_prefix'
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.claim_prefix()
IS 'returns the prefix of the name that identifies this database in Redis. A copy of the database has a different one';

CREATE FUNCTION mlcache.forget_server(server name) RETURNS int
AS 'MODULE_PATHNAME', 'mlc_forget_server'
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.forget_server(name)
IS 'stops trying to clean up each Redis that this server used to point to. Returns how many there were';
REVOKE ALL ON FUNCTION mlcache.forget_server(name) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION mlcache.forget_server(name) TO mlcache_admin;

-- ---------------------------------------------------------------------
-- HTTP caches
-- ---------------------------------------------------------------------

CREATE FUNCTION mlcache.surrogate_key(key text) RETURNS text
AS 'MODULE_PATHNAME', 'mlc_sql_surrogate_key'
LANGUAGE C STRICT IMMUTABLE PARALLEL SAFE;
COMMENT ON FUNCTION mlcache.surrogate_key(text)
IS 'encodes a key or tag for the response header by which an HTTP cache purges a page';

-- A dump leaves it out, since OIDs mean nothing elsewhere.
CREATE TABLE mlcache.http_owner (
	url_hash bigint NOT NULL,
	database oid NOT NULL			-- 0: the original of this copy
);
COMMENT ON TABLE mlcache.http_owner
IS 'internal: which database may purge the HTTP cache at a url';
ALTER TABLE mlcache.http_owner REPLICA IDENTITY FULL;
REVOKE ALL ON mlcache.http_owner FROM PUBLIC;
GRANT SELECT ON mlcache.http_owner TO pg_database_owner;

CREATE FUNCTION mlcache.set_servers(key text, servers name[], relation regclass DEFAULT NULL)
RETURNS int
AS 'MODULE_PATHNAME', 'mlc_sql_set_servers'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.set_servers(text, name[], regclass)
IS 'gives the rules or the document with this key or tag other servers, or with NULL all; returns how many rules';
