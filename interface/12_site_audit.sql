-- Comparing the rows of sites.

CREATE FUNCTION mlcache.site_audit(relation regclass, repair boolean DEFAULT false,
	OUT key text, OUT site text, OUT class text, OUT columns text[], OUT mended boolean, OUT detail text)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'mlc_sql_site_audit'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.site_audit
IS 'compares a shared table with the other sites, and returns a row for each difference. With repair, it changes their rows to match this site''s';

CREATE TABLE mlcache.site_audits (
	relation	regclass,
	site		text COLLATE "C",
	audited_at	timestamptz NOT NULL,
	differing	bigint NOT NULL,
	problem		text,
	outdated	boolean NOT NULL DEFAULT false,
	PRIMARY KEY (relation, site)
);
COMMENT ON TABLE mlcache.site_audits
IS 'one row for each shared table and other site: what the last audit from here has found';
GRANT SELECT ON mlcache.site_audits TO pg_monitor, mlcache_admin;

-- A question is a row of site_batch with part -1, and an answer one with part -2.
-- A question is listed here until it expires, since the batches beyond its cut
-- must be kept so long.  One that arrives on two links at once is listed twice.
CREATE TABLE mlcache.site_question (
	origin		text COLLATE "C" NOT NULL,
	number		bigint NOT NULL,
	cut			jsonb NOT NULL,
	patience	interval NOT NULL,
	arrived_at	timestamptz NOT NULL DEFAULT pg_catalog.clock_timestamp(),
	open		boolean NOT NULL	-- this site is yet to answer it
);
COMMENT ON TABLE mlcache.site_question IS 'internal: the recent questions of site_audit() that concern this site';
ALTER TABLE mlcache.site_question REPLICA IDENTITY FULL;

CREATE FUNCTION mlcache.site_audit_receive()
RETURNS trigger LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	INSERT INTO mlcache.site_question (origin, number, cut, patience, open)
	SELECT NEW.origin, NEW.number, NEW.notes -> 'cut', (NEW.notes -> 'patience')::bigint * interval '1 ms', id <> NEW.origin
	FROM mlcache.site_self WHERE place = mlcache.site_place() AND (id = NEW.origin OR NEW.notes -> 'to' ? id);
	RETURN NULL;
END
$$;
COMMENT ON FUNCTION mlcache.site_audit_receive IS 'internal: trigger: lists a question that is from this site or for it';
REVOKE ALL ON FUNCTION mlcache.site_audit_receive FROM PUBLIC;
CREATE TRIGGER question AFTER INSERT ON mlcache.site_batch
	FOR EACH ROW WHEN (NEW.part OPERATOR(pg_catalog.=) -1) EXECUTE FUNCTION mlcache.site_audit_receive();
ALTER TABLE mlcache.site_batch ENABLE ALWAYS TRIGGER question;

CREATE FUNCTION mlcache.site_audit_send(kind int, heading jsonb, body bytea)
RETURNS SETOF mlcache.site_batch LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	-- The last batch of a site that leaves must be the flusher's.
	UPDATE mlcache.site_self SET owes = 2 WHERE state = 'member';
	IF NOT FOUND THEN
		RAISE object_not_in_prerequisite_state USING MESSAGE = 'this database is not one of the sites';
	END IF;
	RETURN QUERY INSERT INTO mlcache.site_batch (origin, number, part, changes, notes)
	SELECT id, number + 1, kind, body, heading FROM mlcache.site_peer JOIN mlcache.site_self USING (id) RETURNING *;
END
$$;
COMMENT ON FUNCTION mlcache.site_audit_send
IS 'internal: adds a message to this site''s next batch; needs site_lock(), and site_publish() afterwards';
REVOKE ALL ON FUNCTION mlcache.site_audit_send FROM PUBLIC;

-- A site that comes back does not answer what its asker has given up on.  The
-- asker's own batches tell that, since clocks of sites cannot be compared.
CREATE FUNCTION mlcache.site_audit_take()
RETURNS SETOF mlcache.site_batch LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	q mlcache.site_question;
BEGIN
	FOR q IN SELECT s.* FROM mlcache.site_question s JOIN mlcache.site_peer p ON p.id = s.origin
			 WHERE s.open AND s.number <= p.number ORDER BY s.arrived_at LOOP
		UPDATE mlcache.site_question SET open = false WHERE origin = q.origin AND number = q.number AND open;
		CONTINUE WHEN NOT FOUND OR q.arrived_at + q.patience < clock_timestamp()
			OR (SELECT sealed_at FROM mlcache.site_batch WHERE origin = q.origin AND part = 0 ORDER BY number DESC LIMIT 1)
			> (SELECT sealed_at + q.patience FROM mlcache.site_batch WHERE origin = q.origin AND number = q.number AND part = 0 LIMIT 1);
		RETURN QUERY SELECT * FROM mlcache.site_batch WHERE origin = q.origin AND number = q.number AND part = -1 LIMIT 1;
		RETURN;
	END LOOP;
END
$$;
COMMENT ON FUNCTION mlcache.site_audit_take IS 'internal: closes the next question that can be answered, and returns it';
REVOKE ALL ON FUNCTION mlcache.site_audit_take FROM PUBLIC;

-- The next three are stable, so that they read with the snapshot of the rows.
CREATE FUNCTION mlcache.site_audit_cut()
RETURNS jsonb LANGUAGE sql STABLE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$ SELECT coalesce(jsonb_object_agg(id, number), '{}') FROM mlcache.site_peer WHERE number > 0 $$;
COMMENT ON FUNCTION mlcache.site_audit_cut IS 'internal: the vector of what this site has applied';
REVOKE ALL ON FUNCTION mlcache.site_audit_cut FROM PUBLIC;

CREATE FUNCTION mlcache.site_audit_range(after jsonb, up_to jsonb)
RETURNS SETOF mlcache.site_batch LANGUAGE sql STABLE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
	SELECT b.* FROM jsonb_each_text(up_to), LATERAL (
		SELECT * FROM mlcache.site_batch WHERE origin = key AND part = 0
			AND number > coalesce((after ->> key)::bigint, 0) AND number <= value::bigint OFFSET 0) b
$$;
COMMENT ON FUNCTION mlcache.site_audit_range IS 'internal: the first parts of the batches between two vectors';
REVOKE ALL ON FUNCTION mlcache.site_audit_range FROM PUBLIC;

CREATE FUNCTION mlcache.site_audit_span(cut jsonb, OUT applied jsonb, OUT batches bigint, OUT seen jsonb)
LANGUAGE sql STABLE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
	WITH later AS MATERIALIZED (
		SELECT vector FROM mlcache.site_audit_range(cut, mlcache.site_audit_cut()) WHERE rows > 0)
	SELECT mlcache.site_audit_cut(),
		(SELECT sum(abs(number - coalesce((cut ->> id)::bigint, 0)))::bigint FROM mlcache.site_peer),
		(SELECT coalesce(jsonb_object_agg(key,
			least(value::bigint, (SELECT min(coalesce((vector ->> key)::bigint, 0)) FROM later))), '{}')
		 FROM jsonb_each_text(cut))
$$;
COMMENT ON FUNCTION mlcache.site_audit_span
IS 'internal: what was applied, how many batches of it lie beyond a cut, and what all of those had seen of the cut';
REVOKE ALL ON FUNCTION mlcache.site_audit_span FROM PUBLIC;

-- An audit that was cut short does not end what an earlier one has found.
CREATE FUNCTION mlcache.site_audit_record(shared regclass, other text, found bigint, reason text)
RETURNS void LANGUAGE sql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
	INSERT INTO mlcache.site_audits AS a VALUES (shared, other, clock_timestamp(), found, reason)
	ON CONFLICT (relation, site) DO UPDATE SET audited_at = excluded.audited_at, problem = reason, outdated = false,
		differing = CASE WHEN reason IS NULL THEN found ELSE greatest(a.differing, found) END
$$;
COMMENT ON FUNCTION mlcache.site_audit_record IS 'internal: keeps the outcome of an audit for one site';
REVOKE ALL ON FUNCTION mlcache.site_audit_record FROM PUBLIC;

-- After another site has mended a table, it is due when that site has fallen silent.
CREATE FUNCTION mlcache.site_audit_due(seconds bigint)
RETURNS SETOF regclass LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	IF seconds = 0 AND NOT EXISTS (SELECT FROM mlcache.site_audits WHERE outdated) THEN
		RETURN;
	END IF;
	RETURN QUERY SELECT t.relation
	FROM mlcache.site_table t JOIN mlcache.sites s ON NOT s.local AND s.state IN ('member', 'expected')
		LEFT JOIN mlcache.site_audits a ON a.relation = t.relation AND a.site = s.name
	WHERE seconds > 0 AND (a.audited_at BETWEEN now() - seconds * interval '1 s' AND clock_timestamp()) IS NOT TRUE
		OR a.outdated AND NOT EXISTS (SELECT FROM mlcache.site_question WHERE open OR arrived_at > now() - interval '2 s')
	ORDER BY a.audited_at NULLS FIRST;
END
$$;
COMMENT ON FUNCTION mlcache.site_audit_due IS 'internal: the tables to audit in the background, the most urgent first';
REVOKE ALL ON FUNCTION mlcache.site_audit_due FROM PUBLIC;

-- A batch of ours has seen nothing beyond a cut that it belongs to.  So to keep our
-- batches beyond the cut is to keep those of all sites: see site_forget().
CREATE FUNCTION mlcache.site_audit_tend(seconds bigint, OUT keep int, OUT asked boolean, OUT due boolean)
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	me text := (SELECT id FROM mlcache.site_self);
	oldest bigint;
BEGIN
	DELETE FROM mlcache.site_question WHERE ctid = ANY (ARRAY(
		SELECT ctid FROM mlcache.site_question WHERE arrived_at + 2 * patience < now() FOR UPDATE SKIP LOCKED));
	IF EXISTS (TABLE mlcache.site_audits) THEN
		DELETE FROM mlcache.site_audits WHERE ctid = ANY (ARRAY(
			SELECT ctid FROM mlcache.site_audits WHERE relation NOT IN (SELECT relation FROM mlcache.site_table)
				OR site NOT IN (SELECT name FROM mlcache.sites WHERE state IN ('member', 'expected'))
			FOR UPDATE SKIP LOCKED));
	END IF;
	SELECT min(coalesce((cut ->> me)::bigint, 0)), coalesce(bool_or(open), false) INTO oldest, asked
	FROM mlcache.site_question;
	keep := coalesce((SELECT ceil(extract(epoch FROM now() - min(sealed_at))) + 1 FROM mlcache.site_batch
					  WHERE origin = me AND number > oldest), 0);
	due := EXISTS (SELECT FROM mlcache.site_audit_due(seconds));
END
$$;
COMMENT ON FUNCTION mlcache.site_audit_tend
IS 'internal: removes what has expired; tells how many seconds batches must be kept, and which workers are needed';
REVOKE ALL ON FUNCTION mlcache.site_audit_tend FROM PUBLIC;

CREATE FUNCTION mlcache.site_audit_findings(OUT subject text, OUT detail text, OUT advice text)
RETURNS SETOF record LANGUAGE sql STABLE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
	SELECT format('%s at %s', relation, site),
		format('An audit has found rows that are not the same there as here: %s.', differing),
		format('SELECT * FROM mlcache.site_audit(%L); names them. To mend them, add repair => true at a site whose rows are right.', relation)
	FROM mlcache.site_audits WHERE differing > 0
$$;
COMMENT ON FUNCTION mlcache.site_audit_findings IS 'internal: what health() says of the last audits';
REVOKE ALL ON FUNCTION mlcache.site_audit_findings FROM PUBLIC;
