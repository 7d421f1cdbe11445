-- Sites: the functions that the library and the other functions call.

CREATE FUNCTION mlcache.site_place() RETURNS bigint
AS 'MODULE_PATHNAME', 'mlc_sql_site_place'
LANGUAGE C STABLE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.site_place
IS 'internal: a number that differs between a database and its restored dump';
REVOKE ALL ON FUNCTION mlcache.site_place FROM PUBLIC;

CREATE FUNCTION mlcache.site_lock() RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_site_lock'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.site_lock
IS 'internal: holds off sealing and applying until the transaction ends';
REVOKE ALL ON FUNCTION mlcache.site_lock FROM PUBLIC;

CREATE FUNCTION mlcache.site_disown() RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_site_disown'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.site_disown
IS 'internal: takes back what the original of a copy had not sealed';
REVOKE ALL ON FUNCTION mlcache.site_disown FROM PUBLIC;

CREATE FUNCTION mlcache.site_new_id(name text)
RETURNS text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	IF (name COLLATE "C" ~ '^[A-Za-z0-9_.-]{1,63}$') IS NOT TRUE THEN
		RAISE invalid_parameter_value USING MESSAGE = 'invalid name of a site',
			DETAIL = 'A name has 1 to 63 ASCII letters, digits, underscores, dots or hyphens.';
	END IF;
	IF EXISTS (SELECT FROM mlcache.site_peer WHERE split_part(id, '/', 1) = name AND state = 'member') THEN
		RAISE duplicate_object USING MESSAGE = format('site "%s" exists already', name),
			HINT = format('If it is gone for good: SELECT mlcache.site_remove(%L);', name);
	END IF;
	RETURN coalesce((SELECT min(id) FROM mlcache.site_peer WHERE split_part(id, '/', 1) = name AND state = 'expected'),
		name || '/' || left(gen_random_uuid()::text, 6));
END
$$;
COMMENT ON FUNCTION mlcache.site_new_id
IS 'internal: checks the name of a new site, and returns its id';
REVOKE ALL ON FUNCTION mlcache.site_new_id FROM PUBLIC;

-- Servers from one machine image can agree in site_place(), so restored rows lose their
-- place.  site() holds site_lock(), and the outbox is otherwise written past its triggers.
CREATE FUNCTION mlcache.site_restored()
RETURNS trigger LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	IF TG_TABLE_NAME = 'site_outbox' OR NOT EXISTS (SELECT FROM pg_locks
			WHERE pid = pg_backend_pid() AND locktype = 'object' AND objid = TG_RELID) THEN
		NEW.place := 0;
	END IF;
	RETURN NEW;
END
$$;
COMMENT ON FUNCTION mlcache.site_restored
IS 'internal: trigger: marks what a dump brings as made elsewhere';
REVOKE ALL ON FUNCTION mlcache.site_restored FROM PUBLIC;
CREATE TRIGGER restored BEFORE INSERT ON mlcache.site_self
	FOR EACH ROW EXECUTE FUNCTION mlcache.site_restored();
CREATE TRIGGER restored BEFORE INSERT ON mlcache.site_outbox
	FOR EACH ROW EXECUTE FUNCTION mlcache.site_restored();
ALTER TABLE mlcache.site_self ENABLE ALWAYS TRIGGER restored;
ALTER TABLE mlcache.site_outbox ENABLE ALWAYS TRIGGER restored;

-- ---------------------------------------------------------------------
-- Batches
-- ---------------------------------------------------------------------

CREATE FUNCTION mlcache.site_capture() RETURNS trigger
AS 'MODULE_PATHNAME', 'mlc_sql_site_capture'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.site_capture
IS 'internal: trigger: notes the changes of a table for the other sites';
REVOKE ALL ON FUNCTION mlcache.site_capture FROM PUBLIC;

CREATE FUNCTION mlcache.site_receive()
RETURNS trigger LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	IF EXISTS (SELECT FROM mlcache.site_batch
			   WHERE origin = NEW.origin AND number = NEW.number AND part = NEW.part)
		OR EXISTS (SELECT FROM mlcache.site_self s LEFT JOIN mlcache.site_peer p ON p.id = NEW.origin
				   WHERE s.place = mlcache.site_place()
					   AND (NEW.number <= p.number OR p.gone_at <= (s.forgotten ->> s.id)::bigint
							OR s.state NOT IN ('member', 'leaving'))) THEN
		RETURN NULL;
	END IF;
	RETURN NEW;
END
$$;
COMMENT ON FUNCTION mlcache.site_receive
IS 'internal: trigger: drops a batch that this site has had, so that it is not passed on again';
REVOKE ALL ON FUNCTION mlcache.site_receive FROM PUBLIC;
CREATE TRIGGER receive BEFORE INSERT ON mlcache.site_batch
	FOR EACH ROW EXECUTE FUNCTION mlcache.site_receive();
ALTER TABLE mlcache.site_batch ENABLE ALWAYS TRIGGER receive;

CREATE FUNCTION mlcache.site_publish(stamp bigint, part_count bigint, row_count bigint, names bytea, body bytea)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	me mlcache.site_self := (SELECT s FROM mlcache.site_self s);
	seen jsonb := (SELECT coalesce(jsonb_object_agg(id, number), '{}') FROM mlcache.site_peer WHERE number > 0);
BEGIN
	INSERT INTO mlcache.site_batch
	SELECT id, number + 1, 0, body, part_count, row_count, names, seen, stamp, clock, clock_timestamp(),
		CASE WHEN row_count > 0 OR me.notes <> '{}' THEN 2 ELSE me.owes END, nullif(me.notes, '{}')
	FROM mlcache.site_peer WHERE id = me.id;
	UPDATE mlcache.site_peer SET number = number + 1, clock = stamp, vector = seen, heard_at = now()
	WHERE id = me.id;
	UPDATE mlcache.site_self SET notes = '{}', owes = NULL, state = replace(state, 'leaving', 'left')
	WHERE notes <> '{}' OR owes IS NOT NULL;
END
$$;
COMMENT ON FUNCTION mlcache.site_publish
IS 'internal: completes this site''s next batch';
REVOKE ALL ON FUNCTION mlcache.site_publish FROM PUBLIC;

CREATE FUNCTION mlcache.site_announce(who text, what text, why text)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	UPDATE mlcache.site_self SET notes = notes || jsonb_build_object(who, jsonb_build_array(what, why));
END
$$;
COMMENT ON FUNCTION mlcache.site_announce
IS 'internal: has the next batch tell the new state of a site';
REVOKE ALL ON FUNCTION mlcache.site_announce FROM PUBLIC;

CREATE FUNCTION mlcache.site_dismiss(who text, what text, why text, announce boolean)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	UPDATE mlcache.site_self SET state = what, reason = why WHERE id = who;
	IF FOUND THEN
		RETURN;
	END IF;
	INSERT INTO mlcache.site_peer AS p (id, state, reason, gone_at)
	SELECT who, what, why, number + 1 FROM mlcache.site_peer JOIN mlcache.site_self USING (id)
	ON CONFLICT (id) DO UPDATE SET state = what, reason = why, gone_at = coalesce(p.gone_at, excluded.gone_at)
	WHERE p.state NOT IN ('left', 'removed');
	IF announce THEN
		PERFORM mlcache.site_announce(who, what, why);
	END IF;
END
$$;
COMMENT ON FUNCTION mlcache.site_dismiss
IS 'internal: ends the membership of a site, which may be this one';
REVOKE ALL ON FUNCTION mlcache.site_dismiss FROM PUBLIC;

CREATE FUNCTION mlcache.site_advance(who text, batch bigint)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	b record;
BEGIN
	SELECT clock, vector, urge, notes INTO b FROM mlcache.site_batch
	WHERE origin = who AND number = batch AND part = 0;
	IF batch = 1 THEN
		INSERT INTO mlcache.site_peer (id) VALUES (who) ON CONFLICT DO NOTHING;
		PERFORM mlcache.site_dismiss(id, 'removed', 'Another site has taken its name.', true)
		FROM mlcache.site_peer
		WHERE id <> who AND split_part(id, '/', 1) = split_part(who, '/', 1) AND state IN ('expected', 'given up');
	END IF;
	UPDATE mlcache.site_peer SET number = batch, clock = b.clock, vector = b.vector, heard_at = now(),
		state = replace(state, 'expected', 'member'), slots = coalesce(b.notes -> 'slots', slots)
	WHERE id = who;
	UPDATE mlcache.site_self SET owes = b.urge - 1 WHERE b.urge - 1 > coalesce(owes, -1);
	IF b.notes IS NOT NULL THEN
		INSERT INTO mlcache.site_peer (id, state)
		SELECT key, 'expected' FROM jsonb_each(b.notes - 'slots') WHERE value ->> 0 = 'expected'
		ON CONFLICT DO NOTHING;
		PERFORM mlcache.site_dismiss(key, value ->> 0, value ->> 1, false)
		FROM jsonb_each(b.notes - 'slots') WHERE value ->> 0 <> 'expected';
	END IF;
END
$$;
COMMENT ON FUNCTION mlcache.site_advance
IS 'internal: raises the vector, and follows the notes of the batch';
REVOKE ALL ON FUNCTION mlcache.site_advance FROM PUBLIC;

-- ---------------------------------------------------------------------
-- Periodic work
-- ---------------------------------------------------------------------

CREATE FUNCTION mlcache.site_tend(grace interval, most bigint)
RETURNS boolean LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	me mlcache.site_peer := (SELECT p FROM mlcache.site_peer p JOIN mlcache.site_self USING (id));
	subscribed jsonb := to_jsonb(ARRAY(
		SELECT subslotname FROM pg_subscription JOIN pg_database d ON d.oid = subdbid
		WHERE datname = current_database() AND 'mlcache' = ANY (subpublications) ORDER BY 1));
	names text := (SELECT md5(string_agg(n::text, '' ORDER BY n)) FROM mlcache.site_name n);
BEGIN
	-- A batch that tells of our own end may be one that can never be applied.
	PERFORM mlcache.site_dismiss(me.id, notes -> me.id ->> 0, notes -> me.id ->> 1, false)
	FROM mlcache.site_origin o JOIN mlcache.site_batch ON origin = o.id AND number > o.applied
	WHERE o.member AND notes IS NOT NULL AND notes -> me.id ->> 0 <> 'expected';
	PERFORM mlcache.site_dismiss(me.id, 'given up', 'It has lost batches that it had sent.', false)
	FROM mlcache.site_origin o JOIN mlcache.site_batch ON origin = o.id AND number = o.received
	WHERE (vector ->> me.id)::bigint > me.number;
	IF (SELECT state <> 'member' FROM mlcache.site_self) THEN
		RETURN false;
	END IF;

	IF subscribed <> me.slots THEN
		UPDATE mlcache.site_peer SET slots = subscribed WHERE id = me.id;
		UPDATE mlcache.site_self SET notes = notes || jsonb_build_object('slots', subscribed);
	END IF;
	UPDATE mlcache.site_self SET shape = names WHERE shape IS DISTINCT FROM names;
	IF FOUND THEN
		DELETE FROM mlcache.site_stamp
		WHERE (number IS NULL OR number = 0) AND relation NOT IN (SELECT relation FROM mlcache.site_table);
		UPDATE mlcache.site_stamp SET number = 0 WHERE number IS NULL;
		UPDATE mlcache.site_self SET owes = 1;
	END IF;
	PERFORM mlcache.site_give_up(grace, most);

	-- A site that was given up may have missed that, so it is said again.
	PERFORM mlcache.site_announce(id, state, reason) FROM mlcache.site_peer
	WHERE state = 'given up' AND NOT EXISTS (SELECT FROM mlcache.site_batch
		WHERE origin = me.id AND notes IS NOT NULL AND sealed_at > now() - interval '5 s');
	RETURN mlcache.site_forget(grace, most);
END
$$;
COMMENT ON FUNCTION mlcache.site_tend
IS 'internal: what a site does once a second; true if there is more to do';
REVOKE ALL ON FUNCTION mlcache.site_tend FROM PUBLIC;

-- A site that has applied our batch n has all that we had then, and we have all
-- that it wrote before.  A departed site counts until all know of its departure,
-- since up to then any of them may apply another batch of it.
CREATE FUNCTION mlcache.site_forget(grace interval, most bigint)
RETURNS boolean LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	me mlcache.site_self := (SELECT s FROM mlcache.site_self s);
	done bigint := coalesce((me.forgotten ->> me.id)::bigint, 0);
	known bigint := (SELECT min(confirmed) FROM mlcache.sites WHERE state IN ('member', 'expected'));
	seen jsonb;
	other record;
	removed bigint;
BEGIN
	-- Until somebody has written and somebody has listened, any site may still come.
	IF done = 0 AND (NOT EXISTS (SELECT FROM mlcache.site_batch WHERE rows > 0)
			OR (SELECT count(*) FROM mlcache.site_peer) = 1
				AND (pg_table_size('mlcache.site_batch') > most) IS NOT TRUE) THEN
		RETURN false;
	END IF;
	known := least(known, (SELECT min(coalesce((vector ->> me.id)::bigint, 0))
						   FROM mlcache.site_peer WHERE gone_at > known));
	SELECT vector || jsonb_build_object(me.id, number) INTO seen FROM mlcache.site_batch
	WHERE origin = me.id AND number > done AND number <= least(known, done + 500) AND sealed_at < now() - grace
	ORDER BY number DESC LIMIT 1;
	IF FOUND THEN
		done := seen ->> me.id;
		UPDATE mlcache.site_self SET forgotten = seen;
		FOR other IN SELECT id, gone_at FROM mlcache.site_peer LOOP
			DELETE FROM mlcache.site_batch WHERE origin = other.id AND number <=
				CASE WHEN other.gone_at <= done THEN 9223372036854775807 ELSE (seen ->> other.id)::bigint END;
		END LOOP;
	END IF;
	DELETE FROM mlcache.site_stamp WHERE ctid = ANY (ARRAY(
		SELECT ctid FROM mlcache.site_stamp WHERE number BETWEEN 1 AND done ORDER BY number LIMIT 20000));
	GET DIAGNOSTICS removed = ROW_COUNT;
	RETURN removed = 20000;
END
$$;
COMMENT ON FUNCTION mlcache.site_forget
IS 'internal: removes batches and stamps that all sites have; true if there are more';
REVOKE ALL ON FUNCTION mlcache.site_forget FROM PUBLIC;

-- Only a side with at least half of the members gives others up.  Otherwise one site
-- that was cut off would dismiss all the rest.
CREATE FUNCTION mlcache.site_give_up(grace interval, most bigint)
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
COMMENT ON FUNCTION mlcache.site_give_up
IS 'internal: gives up the sites that are away and hold more than the limit';
REVOKE ALL ON FUNCTION mlcache.site_give_up FROM PUBLIC;

-- The slot is not dropped, so that the site can come back and be told.
CREATE FUNCTION mlcache.site_release_wal(most bigint)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	PERFORM pg_replication_slot_advance(slot_name, confirmed_flush_lsn + least(retained, 268435456))
	FROM (SELECT slot_name, min(confirmed_flush_lsn) AS confirmed_flush_lsn, min(retained) AS retained
		  FROM mlcache.site_slot JOIN mlcache.site_peer USING (id)
		  GROUP BY slot_name HAVING every(gone_at IS NOT NULL AND NOT active AND retained > most)) departed;
END
$$;
COMMENT ON FUNCTION mlcache.site_release_wal
IS 'internal: moves on the slots of departed sites that hold more than the limit';
REVOKE ALL ON FUNCTION mlcache.site_release_wal FROM PUBLIC;

-- ---------------------------------------------------------------------
-- Shared tables
-- ---------------------------------------------------------------------

CREATE FUNCTION mlcache.site_refit() RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_site_refit'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.site_refit
IS 'internal: gives the shared tables their triggers, and takes them from all others';
REVOKE ALL ON FUNCTION mlcache.site_refit FROM PUBLIC;

-- A copy is left alone, since its triggers may be yet to come from the dump.
-- A site that was given up keeps its triggers, which refuse writes.
CREATE FUNCTION mlcache.site_misfits(OUT relid oid, OUT to_drop oid, OUT to_make name)
RETURNS SETOF record LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	me mlcache.site_self := (SELECT s FROM mlcache.site_self s);
BEGIN
	IF me.place <> mlcache.site_place() THEN
		RETURN;
	END IF;
	IF me.state = 'member' THEN
		PERFORM mlcache.site_note_names();
		PERFORM mlcache.site_fit_rights();
		DELETE FROM mlcache.site_stamp WHERE number = -1 AND NOT EXISTS (SELECT FROM pg_class WHERE oid = relation);
	END IF;
	RETURN QUERY
	WITH RECURSIVE tree (oid) AS (
		SELECT relation::oid FROM mlcache.site_table WHERE me.state IN ('member', 'given up', 'removed')
		UNION ALL
		SELECT c.oid FROM tree JOIN pg_inherits ON inhparent = tree.oid
			JOIN pg_class c ON c.oid = inhrelid AND c.relispartition
	), wanted AS (
		SELECT oid AS tgrelid, unnest('{mlcache_site, mlcache_site_truncate}'::name[]) AS tgname
		FROM tree JOIN pg_class USING (oid) WHERE relkind = 'r')
	SELECT tgrelid, t.oid, wanted.tgname
	FROM wanted FULL JOIN (SELECT * FROM pg_trigger
		WHERE tgfoid = 'mlcache.site_capture'::regproc AND tgparentid = 0) t USING (tgrelid, tgname)
	WHERE wanted.tgname IS NULL OR tgenabled IS DISTINCT FROM 'A' ORDER BY 1;
END
$$;
COMMENT ON FUNCTION mlcache.site_misfits
IS 'internal: notes the names of shared tables, and lists the triggers that are missing, off or needless';
REVOKE ALL ON FUNCTION mlcache.site_misfits FROM PUBLIC;

CREATE FUNCTION mlcache.site_note_names()
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	UPDATE mlcache.site_name SET relation = NULL, present = NULL
	WHERE relation IS NOT NULL AND NOT EXISTS (SELECT FROM pg_class WHERE oid = relation);
	WITH actual AS (
		SELECT relation, 0 AS attnum, name COLLATE "C" FROM mlcache.site_table
		UNION ALL
		SELECT relation, attnum, CASE WHEN NOT attisdropped THEN attname::text END
		FROM mlcache.site_table JOIN pg_attribute ON attrelid = relation AND attnum > 0
	), taken AS (
		DELETE FROM mlcache.site_name n USING actual a
		WHERE n.name = a.name AND (n.relation = a.relation OR n.attnum = 0 AND a.attnum = 0)
			AND (n.relation, n.attnum) IS DISTINCT FROM (a.relation, a.attnum)
		RETURNING n.ctid AS place
	), renamed AS (
		UPDATE mlcache.site_name n SET present = a.name FROM actual a
		WHERE (n.relation, n.attnum) = (a.relation, a.attnum) AND n.present IS DISTINCT FROM a.name
			AND n.ctid NOT IN (TABLE taken)
	)
	INSERT INTO mlcache.site_name SELECT relation, attnum, name, name FROM actual WHERE name IS NOT NULL
	EXCEPT SELECT relation, attnum, name, name FROM mlcache.site_name;
END
$$;
COMMENT ON FUNCTION mlcache.site_note_names
IS 'internal: brings site_name up to date';
REVOKE ALL ON FUNCTION mlcache.site_note_names FROM PUBLIC;

CREATE FUNCTION mlcache.site_fit_rights() RETURNS void
AS 'MODULE_PATHNAME', 'mlc_sql_fit_rights'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.site_fit_rights
IS 'internal: lets the owner of the database dump it, unless that would show it hidden rows';
REVOKE ALL ON FUNCTION mlcache.site_fit_rights FROM PUBLIC;

CREATE FUNCTION mlcache.site_on_ddl() RETURNS event_trigger
AS 'MODULE_PATHNAME', 'mlc_sql_site_on_ddl'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.site_on_ddl
IS 'internal: event trigger: keeps the triggers and names of shared tables up to date';
REVOKE ALL ON FUNCTION mlcache.site_on_ddl FROM PUBLIC;

CREATE FUNCTION mlcache.site_on_attach() RETURNS trigger
AS 'MODULE_PATHNAME', 'mlc_sql_site_on_ddl'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.site_on_attach
IS 'internal: trigger: shares a table that gets merge rules, and ends that when it loses them';
REVOKE ALL ON FUNCTION mlcache.site_on_attach FROM PUBLIC;
CREATE TRIGGER site_on_attach AFTER INSERT OR DELETE ON mlcache.merge_column
	EXECUTE FUNCTION mlcache.site_on_attach();
ALTER TABLE mlcache.merge_column ENABLE ALWAYS TRIGGER site_on_attach;

-- ---------------------------------------------------------------------
-- For health() and check_setup()
-- ---------------------------------------------------------------------

CREATE FUNCTION mlcache.site_findings(OUT finding text, OUT subject text, OUT detail text, OUT advice text)
RETURNS SETOF record LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	me mlcache.site_self := (SELECT s FROM mlcache.site_self s);
BEGIN
	IF me.place <> mlcache.site_place() THEN
		RETURN QUERY SELECT 'copy of a site', split_part(me.id, '/', 1),
			'This database was restored from a site. It neither sends nor applies changes, and write-back waits.',
			'SELECT mlcache.site(name), with a new name to join or the old one to replace the original; or SELECT mlcache.site_leave();';
	ELSIF me.state IN ('given up', 'removed') THEN
		RETURN QUERY SELECT 'this site was given up', split_part(me.id, '/', 1),
			me.reason || ' What is written here reaches no other site.',
			'Begin from a copy of another site, or SELECT mlcache.site_leave();';
	ELSIF me.state = 'member' THEN
		RETURN QUERY SELECT 'site was given up', n, reason,
			format('Have it begin from a copy, or SELECT mlcache.site_remove(%L);', n)
		FROM mlcache.site_peer, split_part(id, '/', 1) n WHERE state = 'given up'
		UNION ALL
		SELECT 'site is behind', name, format('It has not confirmed what was sealed here %s ago.', date_trunc('second', lag)),
			format('See mlcache.health() and pg_stat_subscription there and here. If it is gone for good: SELECT mlcache.site_remove(%L);', name)
		FROM mlcache.sites WHERE lag > '10 s'
		UNION ALL
		SELECT 'batches of a site are missing', split_part(id, '/', 1),
			format('Batch %s has arrived, but batch %s has not.', received, applied + 1),
			'Create the subscription again, with copy_data. If no site keeps the batch any more, begin from a copy.'
		FROM mlcache.site_origin WHERE member AND received > applied
			AND NOT EXISTS (SELECT FROM mlcache.site_batch WHERE origin = id AND number = applied + 1)
		UNION ALL
		SELECT 'sites differ', relation::text,
			CASE WHEN bool_and(unsent) THEN 'A change of the table could not be sent to the other sites.'
				ELSE 'The table has refused a change that other sites have applied.' END,
			CASE WHEN bool_or(listed) THEN 'Remove the cause, then SELECT mlcache.retry(id) FROM mlcache.rejected ORDER BY id;'
				ELSE format('It was deleted from mlcache.rejected. At a site whose rows are right: SELECT * FROM mlcache.site_audit(%L, repair => true);',
					relation) END
		FROM ((SELECT relation, true, patch ? 'unsent' FROM mlcache.merge_rejected WHERE patch IS NOT NULL LIMIT 10000)
			  UNION ALL
			  (SELECT relation, false, false FROM mlcache.site_stamp
			   WHERE number = -1 AND relation IN (SELECT relation FROM mlcache.site_table) LIMIT 10000)) r (relation, listed, unsent)
		GROUP BY relation
		UNION ALL
		SELECT 'column is missing at this site', relation::text,
			'Other sites write a column that the table lacks here. Its values are kept.', 'Add the column.'
		FROM (SELECT relation FROM mlcache.site_stamp WHERE number IS NULL ORDER BY number LIMIT 1) waiting;
	END IF;
END
$$;
COMMENT ON FUNCTION mlcache.site_findings
IS 'internal: what health() says of sites';
REVOKE ALL ON FUNCTION mlcache.site_findings FROM PUBLIC;

CREATE FUNCTION mlcache.site_obstacles(shared regclass, key_columns smallint[], OUT detail text, OUT fix text)
RETURNS SETOF record LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	family regclass[] := shared || ARRAY(SELECT relid FROM pg_partition_tree(shared));
	key_names name[] := ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = shared AND attnum = ANY (key_columns));
	members text[] := ARRAY(SELECT id FROM mlcache.site_peer WHERE gone_at IS NULL ORDER BY id);
BEGIN
	RETURN QUERY
	SELECT format('The %s %s is beside the key. Two sites can each accept a row that the other then rejects.',
			CASE WHEN indisexclusion THEN 'exclusion constraint' ELSE 'unique constraint' END, indexrelid::regclass),
		'Drop it, or let only one site write its columns.'
	FROM pg_index JOIN pg_class c ON c.oid = indexrelid
	WHERE indrelid = ANY (family) AND (indisunique OR indisexclusion) AND NOT c.relispartition
		AND NOT key_names <@ ARRAY(SELECT attname FROM pg_attribute
			WHERE attrelid = indrelid AND attnum = ANY (indkey[0:indnkeyatts - 1]))
	UNION ALL
	SELECT format('The foreign key %I of %s is not checked across sites. One can delete a row while another refers to it.',
			conname, conrelid::regclass),
		'Drop it, or never delete the rows that it refers to.'
	FROM pg_constraint WHERE contype = 'f' AND conparentid = 0 AND ARRAY[conrelid, confrelid]::regclass[] && family
	UNION ALL
	SELECT format('The check constraint %I of %s depends on several columns. Changes that pass it at their sites can break it together.',
			conname, conrelid::regclass),
		'Drop it, or let only one site write its columns.'
	FROM pg_constraint WHERE conrelid = ANY (family) AND contype = 'c' AND (conislocal OR conrelid = shared)
		AND (0 = ANY (conkey) OR 1 < (SELECT sum(CASE attgenerated WHEN '' THEN 1 ELSE 2 END) FROM pg_attribute
			WHERE attrelid = conrelid AND attnum = ANY (conkey) AND attname <> ALL (key_names)))
	UNION ALL
	SELECT format('The sequence %s gives the same numbers at several sites.', seqrelid::regclass),
		CASE WHEN cardinality(members) < 2 OR seqincrement < 0 OR atttypid NOT IN ('int4'::regtype, 'int8'::regtype)
			THEN 'Give it a step of 100, and at each site a next number that ends in other digits.'
			ELSE format('ALTER SEQUENCE %1$s INCREMENT 100; SELECT setval(%1$L, (greatest(last_value, (SELECT max(%2$I) FROM %3$s)) / 100 + 1) * 100 + %4$s) FROM %1$s;',
				seqrelid::regclass, attname, shared, array_position(members, (SELECT id FROM mlcache.site_self))) END
	FROM (SELECT refobjid, adnum FROM pg_depend JOIN pg_attrdef d ON d.oid = objid
		  WHERE classid = 'pg_attrdef'::regclass AND adrelid = shared
		  UNION ALL
		  SELECT objid, refobjsubid FROM pg_depend
		  WHERE classid = 'pg_class'::regclass AND refobjid = shared AND deptype = 'i') u (seqrelid, attnum)
		JOIN pg_sequence USING (seqrelid) JOIN pg_attribute a ON attrelid = shared AND a.attnum = u.attnum
	WHERE abs(seqincrement) < greatest(2, cardinality(members))
	UNION ALL
	SELECT format(k.what, attname), k.remedy
	FROM pg_attribute a JOIN pg_type t ON t.oid = atttypid
		JOIN pg_type b ON b.oid = coalesce(nullif(t.typbasetype, 0), t.oid)
		LEFT JOIN pg_collation l ON l.oid = attcollation,
		LATERAL (SELECT attnum = ANY (key_columns),
			(SELECT m.how FROM mlcache.site_table s JOIN mlcache.merge_column m USING (rule)
			 WHERE s.relation = shared AND m.name = attname),
			EXISTS (SELECT FROM pg_constraint WHERE contype = 'c'
				AND (conrelid = shared AND attnum = ANY (conkey) OR contypid IN (t.oid, b.oid)))) r (is_key, how, checked),
		LATERAL (VALUES
			(is_key AND NOT attnotnull, 'Rows whose key column %I is NULL stay at their site.', 'Make it NOT NULL.'),
			(is_key AND (NOT l.collisdeterministic OR b.typname IN ('citext', 'interval')
					OR b.typname = 'numeric' AND greatest(atttypmod, t.typtypmod) < 0),
				'Equal values of key column %I can be spelled differently. Two sites that insert them reject each other''s row.',
				'Use a type with one spelling, or always write the same one.'),
			(how = 'sum' AND b.typname IN ('float4', 'float8'),
				'Sites round the sum %I differently, since they add in different orders.', 'Make it numeric.'),
			(how IN ('sum', 'union') AND checked,
				'The ' || how || ' %I has a check constraint. Changes that pass it at their sites can break it together.',
				'Drop it, or watch mlcache.rejected.')) k (applies, what, remedy)
	WHERE attrelid = shared AND k.applies
	ORDER BY 1;
END
$$;
COMMENT ON FUNCTION mlcache.site_obstacles
IS 'internal: what check_setup() says of a shared table';
REVOKE ALL ON FUNCTION mlcache.site_obstacles FROM PUBLIC;

CREATE FUNCTION mlcache.site_prerequisites(OUT item text, OUT ok boolean, OUT detail text, OUT fix text)
RETURNS SETOF record LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	links bigint := (SELECT count(*) FROM pg_subscription JOIN pg_database d ON d.oid = subdbid
		WHERE datname = current_database() AND subenabled AND 'mlcache' = ANY (subpublications));
	-- A new subscription needs a second worker for its first copy.
	workers bigint := (SELECT count(*) + 1 FROM pg_subscription WHERE subenabled);
BEGIN
	RETURN QUERY VALUES
		('site', EXISTS (SELECT FROM mlcache.site_self WHERE place = mlcache.site_place() AND state = 'member')
				AND EXISTS (SELECT FROM pg_publication_tables WHERE pubname = 'mlcache' AND tablename = 'site_batch'),
			'A site must be named, be a member and have the publication mlcache.',
			'SELECT mlcache.site(name); see also mlcache.health().'),
		('site subscriptions', links > 0, format('It subscribes to %s other sites.', links),
			'CREATE SUBSCRIPTION here_from_there CONNECTION ''host=there dbname=...'' PUBLICATION mlcache;'),
		('site workers', current_setting('max_logical_replication_workers')::int >= workers
				AND current_setting('max_worker_processes')::int >= workers + 6,
			format('The subscriptions need %s worker processes, beside 6 for mlcache and the launchers.', workers),
			format('Raise max_logical_replication_workers to %s and max_worker_processes to %s, then restart the server.',
				workers + 4, workers + 12));
END
$$;
COMMENT ON FUNCTION mlcache.site_prerequisites
IS 'internal: what check_setup() says of a site';
REVOKE ALL ON FUNCTION mlcache.site_prerequisites FROM PUBLIC;
