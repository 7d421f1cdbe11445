-- What a site remembers of the migrations of its shared tables.

-- A migration only adds rows, so it waits for nobody here.  A dump numbers columns
-- anew, so it leaves this table out, and the copy begins with what it finds.
CREATE TABLE mlcache.site_definition (
	relation	regclass,
	attnum		smallint,			-- 0: the table itself; -1 asks for a retry, -3 for a finding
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

-- An enum counts as text, since migrations replace and rename such types.  A cast to a
-- string type would cut a long value short, so that is left for the column to refuse.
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

-- The first audit waits until no further statement of the migration seems to follow.
-- Until one finds the table equal, others follow at doubling intervals.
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
