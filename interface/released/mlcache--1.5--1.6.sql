/* mlcache--1.5--1.6.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '1.6'" to load this file. \quit

COMMENT ON FUNCTION mlcache.explain_reads(text, text[], interval)
IS 'runs a query, and shows which rows and columns its cached result would depend on, or why it would not be cached. If the result cache is on and you pass no ttl, it answers for that cache, and also says what the cache key consists of or how to get the query cached. If all the tables are also watched, it runs the query a second time to answer for mlcache.query()';

-- Rules

CREATE TABLE mlcache.held_rule (
	rule int NOT NULL,
	server text NOT NULL,
	reason text NOT NULL
) WITH (user_catalog_table = true);
COMMENT ON TABLE mlcache.held_rule
IS 'internal: the rules whose first and last purge of a server wait for mlcache.confirm()';
ALTER TABLE mlcache.held_rule REPLICA IDENTITY FULL;
SELECT pg_catalog.pg_extension_config_dump('mlcache.held_rule',
	'WHERE rule OPERATOR(pg_catalog.=) ANY (SELECT id FROM mlcache.rule)');
GRANT SELECT ON mlcache.held_rule TO pg_database_owner;

CREATE TABLE mlcache.dropped_query (
	key text NOT NULL
);
COMMENT ON TABLE mlcache.dropped_query
IS 'key templates with the action delete whose views were dropped; health() reports them';
ALTER TABLE mlcache.dropped_query REPLICA IDENTITY FULL;
SELECT pg_catalog.pg_extension_config_dump('mlcache.dropped_query', '');
GRANT SELECT ON mlcache.dropped_query TO pg_database_owner, pg_monitor, mlcache_admin;
GRANT DELETE ON mlcache.dropped_query TO mlcache_admin;

CREATE FUNCTION mlcache.confirm(key text) RETURNS int
AS 'MODULE_PATHNAME', 'mlc_sql_confirm'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.confirm(text)
IS 'lets the unconfirmed rules with this template delete all keys that match, and counts those rules';

-- Servers

CREATE FUNCTION mlcache.set_servers(key text, servers name[], relation regclass DEFAULT NULL)
RETURNS int
AS 'MODULE_PATHNAME', 'mlc_sql_set_servers'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.set_servers(text, name[], regclass)
IS 'gives the rules or the document with this key or tag other servers, or with NULL all; returns how many rules';

-- Locks and audits

CREATE OR REPLACE FUNCTION mlcache.fence_check(name text, token bigint) RETURNS boolean
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER
SET search_path = pg_catalog, pg_temp
AS $$
#variable_conflict use_column
DECLARE
	seen bigint;
BEGIN
	IF $1 IS NULL OR $2 IS NULL OR $2 OPERATOR(pg_catalog.<=) 0 THEN
		RAISE EXCEPTION 'a fencing check needs a name and a token'
			USING ERRCODE = 'null_value_not_allowed',
				  HINT = 'The token is what mlcache.lock_acquire() returned. It is NULL if the lock was not free in time.';
	END IF;
	PERFORM mlcache.lock_check($2);
	IF mlcache.fence_is_shared($2) THEN
		INSERT INTO mlcache.fence_shared VALUES ($1, $2);
	ELSE
		-- the row stays locked until the transaction ends, changed or not
		INSERT INTO mlcache.fence AS f VALUES ($1, $2)
			ON CONFLICT (name) DO UPDATE SET token = excluded.token
			WHERE f.token OPERATOR(pg_catalog.<) excluded.token;
	END IF;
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

-- The result cache

-- Write-back and sites

CREATE OR REPLACE FUNCTION mlcache.site_give_up(grace interval, most bigint)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	away text[] := ARRAY(
		SELECT id FROM mlcache.sites s,
			LATERAL (SELECT bool_or(active) AS listens FROM mlcache.site_slot WHERE id = s.id) l
		WHERE NOT local AND state IN ('member', 'expected') AND (lag > '5 s' OR NOT listens));
	other mlcache.site_peer;
	listens boolean;
	held numeric;
	patience interval;
BEGIN
	FOR other IN SELECT * FROM mlcache.site_peer WHERE id = ANY (away) LOOP
		SELECT bool_or(active), max(retained) INTO listens, held FROM mlcache.site_slot WHERE id = other.id;
		-- One that may be connected may be busy with a large batch.
		patience := greatest('10 s', CASE WHEN listens IS NOT FALSE THEN grace END);
		CONTINUE WHEN now() - other.heard_at < patience;
		IF (held > most) IS NOT TRUE AND pg_table_size('mlcache.site_batch') > most THEN
			SELECT sum(length(changes) + 200) INTO held FROM mlcache.site_batch
			WHERE origin <> other.id AND number > coalesce((other.vector ->> origin)::bigint, 0);
		END IF;
		CONTINUE WHEN (held > most) IS NOT TRUE;
		-- Idle sites are silent, so they are asked for an answer.
		UPDATE mlcache.site_self SET owes = 1;
		-- Its silence counts only from when it had something to confirm.
		CONTINUE WHEN (SELECT lag < patience FROM mlcache.sites WHERE id = other.id);
		IF (SELECT avg((local OR heard_at > now() - interval '5 s')::int) >= 0.5
			FROM mlcache.sites WHERE state = 'member') THEN
			PERFORM mlcache.site_dismiss(other.id, 'given up',
				'It was away, and more than mlcache.slot_max_retained was held for it.', true);
		END IF;
	END LOOP;
END
$$;

CREATE TABLE mlcache.site_definition (
	relation	regclass,
	attnum		smallint,			-- 0: the table itself; -1: it only asks for a retry
	since		bigint,				-- microseconds since 1970
	definition	text NOT NULL,		-- the column's type, or the table's rule and key
	expression	text,				-- what gave the rows their values; $1 is the value before
	zone		text,				-- the TimeZone in which that was done
	readable	boolean NOT NULL DEFAULT true,	-- the type before may read the new text
	seen_at		timestamptz,		-- by the flusher, and so after the commit
	to_retry	boolean NOT NULL,
	to_audit	boolean NOT NULL,
	PRIMARY KEY (relation, attnum, since)
);
COMMENT ON TABLE mlcache.site_definition IS 'internal: every key that a shared table has had, and every type of its columns';
CREATE INDEX site_definition_open ON mlcache.site_definition (relation) WHERE to_retry OR to_audit;

CREATE FUNCTION mlcache.site_note_definitions(stamp bigint, time_zone text)
RETURNS void LANGUAGE sql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
	WITH known AS (
		SELECT DISTINCT ON (relation, attnum) relation, attnum, definition
		FROM mlcache.site_definition ORDER BY relation, attnum, since DESC
	), actual AS (
		SELECT relation, 0 AS attnum, rule || ' ' || key AS definition, false AS is_string, NULL AS fill
		FROM mlcache.site_table
		UNION ALL
		SELECT attrelid, attnum,
			CASE WHEN attisdropped THEN '' WHEN b.typtype = 'e' THEN 'text'
				ELSE format_type(b.oid, greatest(atttypmod, t.typtypmod)) END,
			b.typcategory = 'S',
			CASE WHEN (attrelid, attnum) IN (SELECT relation::oid, attnum FROM known)
					OR attrelid NOT IN (SELECT relation::oid FROM known) THEN NULL
				WHEN atthasmissing THEN quote_literal(array_to_string(attmissingval, ''))
				WHEN atthasdef THEN (SELECT pg_get_expr(adbin, 0) FROM pg_attrdef
					WHERE (adrelid, adnum) = (attrelid, attnum) AND attgenerated = '')
				WHEN attidentity = '' AND t.typdefault IS NULL THEN 'NULL' END
		FROM pg_attribute LEFT JOIN pg_type t ON t.oid = atttypid
			LEFT JOIN pg_type b ON b.oid = coalesce(nullif(t.typbasetype, 0), t.oid)
		WHERE attnum > 0 AND attrelid IN (SELECT relation FROM mlcache.site_table UNION SELECT relation FROM known))
	INSERT INTO mlcache.site_definition
	SELECT relation, attnum, stamp, a.definition,
		CASE WHEN attnum > 0 THEN '(' || CASE WHEN k.definition IS NULL THEN fill ELSE '$1' END || ')::'
			|| CASE WHEN is_string THEN 'text' ELSE nullif(a.definition, '') END END,
		time_zone,
		time_zone ~* '^(Etc/)?(UTC|GMT)$' OR (a.definition ~ 'with time zone') = (k.definition ~ 'with time zone') IS NOT FALSE,
		NULL, migrated, migrated
	FROM actual a LEFT JOIN known k USING (relation, attnum),
		LATERAL (SELECT a.relation IN (SELECT relation FROM known)) m (migrated)
	WHERE a.definition IS DISTINCT FROM k.definition
		AND EXISTS (SELECT FROM mlcache.site_self WHERE state = 'member' AND place = mlcache.site_place())
$$;
COMMENT ON FUNCTION mlcache.site_note_definitions IS 'internal: brings site_definition up to date';
REVOKE ALL ON FUNCTION mlcache.site_note_definitions FROM PUBLIC;

CREATE VIEW mlcache.site_unverified AS
SELECT m.relation, CASE WHEN a.audited_at > m.quiet_at THEN a.audited_at + (a.audited_at - m.seen_at)
	ELSE m.quiet_at END AS due_at
FROM (SELECT relation, max(coalesce(seen_at, now())) AS seen_at, max(coalesce(seen_at, now())) + interval '2 s' AS quiet_at
	  FROM mlcache.site_definition WHERE to_audit GROUP BY relation) m
	JOIN mlcache.site_table t ON t.relation = m.relation
	JOIN mlcache.site_peer p ON p.state = 'member' AND p.id NOT IN (SELECT id FROM mlcache.site_self)
	LEFT JOIN mlcache.site_audits a ON a.relation = m.relation AND a.site = split_part(p.id, '/', 1)
WHERE (a.audited_at > m.quiet_at AND a.differing = 0 AND a.problem IS NULL) IS NOT TRUE;
COMMENT ON VIEW mlcache.site_unverified IS 'internal: the tables that have not been found equal at some site since their last migration';

CREATE FUNCTION mlcache.site_follow_migrations()
RETURNS boolean LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	IF NOT EXISTS (SELECT FROM mlcache.site_definition WHERE to_retry OR to_audit) THEN
		RETURN false;
	END IF;
	DELETE FROM mlcache.site_definition WHERE NOT EXISTS (SELECT FROM pg_class WHERE oid = relation);
	-- This comes one call after the migration was seen, which may itself go on to retry().
	WITH migrated AS (
		UPDATE mlcache.site_definition SET to_retry = false WHERE to_retry AND seen_at IS NOT NULL RETURNING relation)
	UPDATE mlcache.site_stamp SET number = 0
	WHERE number = -1 AND relation IN (TABLE migrated INTERSECT SELECT relation FROM mlcache.site_table);
	DELETE FROM mlcache.site_definition WHERE attnum = -1 AND NOT to_retry;
	UPDATE mlcache.site_definition SET seen_at = clock_timestamp() WHERE to_retry AND seen_at IS NULL;
	UPDATE mlcache.site_definition SET to_audit = false
	WHERE to_audit AND relation NOT IN (SELECT relation FROM mlcache.site_unverified);
	RETURN EXISTS (SELECT FROM mlcache.site_unverified WHERE due_at < now());
END
$$;
COMMENT ON FUNCTION mlcache.site_follow_migrations
IS 'internal: has the refused rows of migrated tables tried again; true if such a table is due for an audit';
REVOKE ALL ON FUNCTION mlcache.site_follow_migrations FROM PUBLIC;

SELECT mlcache.site_note_definitions(0, 'UTC');
