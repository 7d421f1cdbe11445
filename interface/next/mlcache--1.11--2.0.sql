/* mlcache--1.11--2.0.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '2.0'" to load this file. \quit

DROP FUNCTION mlcache.after_ddl(oid, boolean);

ALTER TABLE mlcache.attached_table ADD definition jsonb;
COMMENT ON TABLE mlcache.attached_table
IS 'the names that the tables of rules have had, and the definitions of dropped rules; by them a rule follows a name, or health() reports it as lost';

CREATE TABLE mlcache.followed_rule (
	rule int NOT NULL,
	former_table oid,				-- that it has left; NULL: the rule has only followed
	key text						-- or tag, by which it has left that table
);
COMMENT ON TABLE mlcache.followed_rule
IS 'internal: the rules that have followed the name of their table, and the tables that they have left';
ALTER TABLE mlcache.followed_rule REPLICA IDENTITY FULL;
REVOKE ALL ON mlcache.followed_rule FROM PUBLIC;

CREATE FUNCTION mlcache.is_confirmed_broad(rule int) RETURNS boolean
AS 'MODULE_PATHNAME', 'mlc_sql_is_confirmed_broad'
LANGUAGE C STRICT STABLE PARALLEL RESTRICTED;
COMMENT ON FUNCTION mlcache.is_confirmed_broad(int)
IS 'internal: whether export_rules() gives the rule the word "confirmed"';

CREATE OR REPLACE FUNCTION mlcache.export_rules() RETURNS jsonb
LANGUAGE sql STABLE PARALLEL RESTRICTED
SET search_path = pg_catalog, pg_temp
SET IntervalStyle = postgres
AS $$SELECT coalesce(jsonb_agg(entry || CASE WHEN mlcache.is_confirmed_broad(id) THEN '{"confirmed": true}'::jsonb ELSE '{}' END
	|| CASE WHEN entry -> 'merge' <> '{}' THEN jsonb_build_object('merge', '{"insert": true}' || (entry -> 'merge')) ELSE '{}' END
	|| CASE WHEN (entry ->> 'ttl')::interval >= '36600000 days' THEN '{"ttl": "infinity"}'::jsonb ELSE '{}' END ORDER BY id), '[]')
FROM (SELECT DISTINCT ON (relation, entry -> 'key', entry -> 'tag') id, entry FROM mlcache.rule_entries
	  ORDER BY relation, entry -> 'key', entry -> 'tag', id) e$$;

COMMENT ON FUNCTION mlcache.confirm(text)
IS 'confirms and purges the rules with this template that a release before 2.0 has left unconfirmed, and counts them';
COMMENT ON TABLE mlcache.held_rule
IS 'internal: the rules from before 2.0 that are never purged until mlcache.confirm()';

DO $$
DECLARE
	template text;
BEGIN
	-- These rows held nothing back.  Their rule stores values, has left their server, or is emptied at each write.
	PERFORM mlcache.confirm(r.key)
	FROM mlcache.rule r JOIN mlcache.held_rule h ON h.rule = r.id
		LEFT JOIN pg_catalog.pg_foreign_server s ON s.srvname = h.server AND (r.servers IS NULL OR s.srvname = ANY (r.servers))
	GROUP BY r.key
	HAVING bool_and(r.action <> 'delete' OR s.srvname IS NULL OR
					EXISTS (SELECT FROM mlcache.document d, unnest(d.sources) WHERE d.rule = r.id AND reach = 'all'));
	FOR template IN SELECT DISTINCT key FROM mlcache.rule WHERE id IN (SELECT rule FROM mlcache.held_rule) ORDER BY 1 LOOP
		RAISE WARNING 'cache rule % is never purged until you confirm it, so its keys may be stale', quote_literal(template)
			USING HINT = format('If some matching keys are not cached rows, detach the rule. '
								'Otherwise confirm it, which deletes them all: SELECT mlcache.confirm(%L);', template);
	END LOOP;
END $$;

CREATE OR REPLACE FUNCTION mlcache.site_fit_rights() RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_fit_rights'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
SELECT mlcache.site_fit_rights();

-- This call stays last, since the library repairs only beside today's objects.  It completes
-- the rules of old releases, and makes up for the DDL that has run beside outdated objects.
SELECT mlcache.repair_rules();
