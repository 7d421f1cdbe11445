-- Sites: the tables and views, and the functions by which a site joins and leaves.

-- A site's id is its name, a slash and a random suffix, so that one that begins
-- anew under its old name is a new origin of batches.  Whoever changes the next
-- two tables holds site_lock().
CREATE TABLE mlcache.site_self (
	id			text COLLATE "C" PRIMARY KEY,
	place		bigint NOT NULL,	-- site_place() where it was named
	state		text NOT NULL DEFAULT 'member',
	reason		text,
	notes		jsonb NOT NULL DEFAULT '{}',	-- for the next batch
	owes		smallint,			-- the urge of the answer that is due
	forgotten	jsonb NOT NULL DEFAULT '{}',	-- the vector of what is no longer kept
	shape		text				-- a digest of site_name
);
COMMENT ON TABLE mlcache.site_self IS 'internal: one row if this database is a site';
SELECT pg_catalog.pg_extension_config_dump('mlcache.site_self', '');
GRANT SELECT ON mlcache.site_self TO pg_database_owner;

CREATE TABLE mlcache.site_peer (
	id			text COLLATE "C" PRIMARY KEY,
	state		text NOT NULL DEFAULT 'member',
	reason		text,
	number		bigint NOT NULL DEFAULT 0,	-- these four are of its last applied batch
	clock		bigint NOT NULL DEFAULT 0,
	vector		jsonb NOT NULL DEFAULT '{}',
	heard_at	timestamptz NOT NULL DEFAULT pg_catalog.now(),
	slots		jsonb NOT NULL DEFAULT '[]',	-- of its subscriptions
	gone_at		bigint				-- our first batch that knows of its departure
);
COMMENT ON TABLE mlcache.site_peer IS 'internal: all sites, this one included; see mlcache.sites';
SELECT pg_catalog.pg_extension_config_dump('mlcache.site_peer', '');
GRANT SELECT ON mlcache.site_peer TO pg_database_owner;

-- This table, site_outbox and site_stamp hold the data of rows, so site() and
-- site_fit_rights() change the grant to the database's owner.
--
-- There is no unique index, on which the workers of two subscriptions would wait
-- for each other and fail.  A batch that arrives on two links at once is kept twice.
CREATE TABLE mlcache.site_batch (
	origin		text COLLATE "C" NOT NULL,
	number		bigint NOT NULL,
	part		int NOT NULL,
	changes		bytea NOT NULL,
	-- only in part 0:
	parts		int,
	rows		bigint,
	directory	bytea,
	vector		jsonb,
	clock		bigint,
	previous	bigint,				-- the clock of the batch before
	sealed_at	timestamptz,
	urge		smallint,			-- above 0 it is answered, with an urge of one less
	notes		jsonb
);
COMMENT ON TABLE mlcache.site_batch IS 'internal: the published table, with the batches that some site may lack';
ALTER TABLE mlcache.site_batch ALTER changes SET STORAGE EXTERNAL, REPLICA IDENTITY FULL;
CREATE INDEX site_batch_order ON mlcache.site_batch (origin, number, part);
CREATE INDEX site_batch_notes ON mlcache.site_batch (origin, number) WHERE notes IS NOT NULL;
SELECT pg_catalog.pg_extension_config_dump('mlcache.site_batch', '');
GRANT SELECT ON mlcache.site_batch TO pg_database_owner;

CREATE TABLE mlcache.site_outbox (
	stamp		bigint NOT NULL,
	place		bigint NOT NULL,
	relation	regclass NOT NULL,
	event		"char" NOT NULL,
	key			bytea NOT NULL,
	detail		bytea NOT NULL
);
COMMENT ON TABLE mlcache.site_outbox IS 'internal: what this site has written and not sealed yet';
ALTER TABLE mlcache.site_outbox REPLICA IDENTITY FULL;
SELECT pg_catalog.pg_extension_config_dump('mlcache.site_outbox', '');
GRANT SELECT ON mlcache.site_outbox TO pg_database_owner;

-- A row stays until all sites have our batch of that number.  NULL: it holds values
-- for a column that is missing here.  0: that column may have been added.  -1: the
-- table has refused the row.
CREATE TABLE mlcache.site_stamp (
	number		bigint,
	relation	regclass,
	digest		bytea,
	key			bytea,
	marks		bytea NOT NULL,
	PRIMARY KEY (relation, digest)
);
COMMENT ON TABLE mlcache.site_stamp IS 'internal: stamps and tombstones of rows whose changes some site may lack';
CREATE INDEX site_stamp_number ON mlcache.site_stamp (number);
SELECT pg_catalog.pg_extension_config_dump('mlcache.site_stamp', '');
GRANT SELECT ON mlcache.site_stamp TO pg_database_owner;

CREATE TABLE mlcache.site_name (
	relation	regclass,			-- NULL: it was dropped
	attnum		smallint,			-- 0: the table itself
	name		text COLLATE "C" NOT NULL,
	present		text COLLATE "C"	-- NULL: it was dropped
);
COMMENT ON TABLE mlcache.site_name IS 'internal: every name that a shared table or its columns have had';
ALTER TABLE mlcache.site_name REPLICA IDENTITY FULL;
SELECT pg_catalog.pg_extension_config_dump('mlcache.site_name', '');
GRANT SELECT ON mlcache.site_name TO pg_database_owner;

-- ---------------------------------------------------------------------
-- Views
-- ---------------------------------------------------------------------

CREATE VIEW mlcache.site_origin AS
WITH RECURSIVE heard (id) AS (
	SELECT min(origin) FROM mlcache.site_batch
	UNION ALL
	SELECT (SELECT min(origin) FROM mlcache.site_batch WHERE origin > id) FROM heard WHERE id IS NOT NULL)
SELECT id, coalesce(p.number, 0) AS applied, coalesce(p.clock, 0) AS clock, p.gone_at IS NULL AS member,
	greatest(p.number, (SELECT max(number) FROM mlcache.site_batch WHERE origin = id)) AS received
FROM heard FULL JOIN mlcache.site_peer p USING (id) WHERE id IS NOT NULL;
COMMENT ON VIEW mlcache.site_origin IS 'internal: the sites that are known or have sent a batch';

CREATE VIEW mlcache.sites AS
SELECT split_part(o.id, '/', 1) AS name, o.id = s.id AS local,
	CASE WHEN o.id = s.id THEN s.state ELSE coalesce(p.state, 'expected') END AS state,
	o.received, o.applied, k.confirmed,
	CASE WHEN o.member THEN coalesce((
		SELECT clock_timestamp() - sealed_at FROM mlcache.site_batch
		WHERE origin = s.id AND number > k.confirmed AND urge > 0 ORDER BY number LIMIT 1), '0') END AS lag,
	p.heard_at, p.vector, o.id
FROM (TABLE mlcache.site_self LIMIT 1) s, mlcache.site_origin o LEFT JOIN mlcache.site_peer p USING (id),
	LATERAL (SELECT CASE WHEN o.id = s.id THEN o.applied ELSE coalesce((p.vector ->> s.id)::bigint, 0) END) k (confirmed);
COMMENT ON VIEW mlcache.sites IS 'the state and replication progress of each site, as far as this site knows';
GRANT SELECT ON mlcache.sites TO pg_monitor, mlcache_admin;

CREATE VIEW mlcache.site_table AS
SELECT c.oid::regclass AS relation, format('%I.%I', n.nspname, c.relname) AS name, r.id AS rule, r.key
FROM mlcache.rule r JOIN pg_class c ON c.oid = r.relation JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE r.id IN (SELECT rule FROM mlcache.merge_column);
COMMENT ON VIEW mlcache.site_table IS 'internal: the tables that a site shares';

CREATE VIEW mlcache.site_slot AS
SELECT p.id, s.slot_name, s.active, s.confirmed_flush_lsn,
	pg_current_wal_lsn() - s.confirmed_flush_lsn AS retained
FROM mlcache.site_peer p JOIN pg_replication_slots s ON p.slots ? s.slot_name
WHERE s.database = current_database() AND s.plugin = 'pgoutput' AND s.wal_status <> 'lost'
	AND p.id NOT IN (SELECT id FROM mlcache.site_self);
COMMENT ON VIEW mlcache.site_slot IS 'internal: the replication slots through which other sites hear from this one';

CREATE VIEW mlcache.site_broken_link AS
SELECT s.oid, subname::text AS name, k.detail, k.fix
FROM pg_subscription s JOIN pg_database d ON d.oid = subdbid
	LEFT JOIN pg_subscription_rel r ON srsubid = s.oid AND srrelid = 'mlcache.site_batch'::regclass,
	LATERAL (SELECT detail, fix FROM (VALUES
		(1, NOT subenabled, 'The subscription is disabled.', format('ALTER SUBSCRIPTION %I ENABLE;', subname)),
		(2, NOT EXISTS (SELECT FROM pg_stat_subscription WHERE subid = s.oid AND relid IS NULL AND received_lsn IS NOT NULL),
			'The subscription is not connected. The other site is away, refuses the role or has lost the slot, or no worker is free.',
			'This server''s log has the error.'),
		(3, srsubstate IS NULL, 'The other database was not a site yet when the subscription was made.',
			format('Name it with mlcache.site(), then here: ALTER SUBSCRIPTION %I REFRESH PUBLICATION;', subname)),
		(4, srsubstate NOT IN ('r', 's'),
			'The first copy has not ended. The role of the connection may lack a right, or no worker or slot is free.',
			'At the other site, give that role USAGE on the schema mlcache and SELECT on mlcache.site_batch. This server''s log has the error.')
		) v (rank, applies, detail, fix) WHERE applies ORDER BY rank LIMIT 1) k
WHERE datname = current_database() AND 'mlcache' = ANY (subpublications);
COMMENT ON VIEW mlcache.site_broken_link IS 'internal: the subscriptions to other sites that bring nothing';

-- ---------------------------------------------------------------------
-- Membership
-- ---------------------------------------------------------------------

CREATE FUNCTION mlcache.site(name text)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	me mlcache.site_self;
	new_id text;
BEGIN
	PERFORM mlcache.site_lock();
	SELECT * INTO me FROM mlcache.site_self;
	IF me.state <> 'member' THEN
		RAISE object_not_in_prerequisite_state USING MESSAGE = 'this database is no longer one of the sites',
			HINT = 'Begin from a copy of one that is.';
	END IF;
	IF me.place <> mlcache.site_place() THEN
		-- A dump leaves out dropped columns, so the others have new numbers.
		UPDATE mlcache.site_name n SET attnum = (SELECT a.attnum FROM pg_attribute a
			WHERE attrelid = relation AND attname = present) WHERE n.attnum > 0;
	END IF;
	IF split_part(me.id, '/', 1) = name THEN
		UPDATE mlcache.site_self SET place = mlcache.site_place(), owes = 1;
	ELSIF me.place = mlcache.site_place() THEN
		RAISE duplicate_object USING MESSAGE = format('this database is site "%s" already', split_part(me.id, '/', 1)),
			HINT = 'A new site begins from a dump, restored into a database of its own.';
	ELSE
		new_id := mlcache.site_new_id(name);
		IF me.id IS NOT NULL THEN
			-- The original sends what it had queued or not sealed yet.
			DELETE FROM mlcache.merge_queue;
			PERFORM mlcache.site_disown();
			UPDATE mlcache.site_stamp SET number = 1 WHERE number > 1;
			UPDATE mlcache.site_peer SET heard_at = now(), gone_at = sign(gone_at);
			DELETE FROM mlcache.site_peer WHERE id = new_id;
			DELETE FROM mlcache.site_self;
		END IF;
		INSERT INTO mlcache.site_self (id, place, notes, forgotten)
		VALUES (new_id, mlcache.site_place(), coalesce(me.notes, '{}') || '{"slots": []}', coalesce(me.forgotten, '{}'));
		INSERT INTO mlcache.site_peer (id) VALUES (new_id);
	END IF;

	REVOKE SELECT ON mlcache.site_batch, mlcache.site_outbox, mlcache.site_stamp FROM pg_database_owner;
	IF NOT EXISTS (SELECT FROM pg_publication WHERE pubname = 'mlcache') THEN
		CREATE PUBLICATION mlcache WITH (publish = 'insert');
	ELSIF EXISTS (SELECT FROM pg_publication WHERE pubname = 'mlcache' AND (pubdelete OR NOT pubinsert)) THEN
		RAISE duplicate_object USING MESSAGE = 'publication "mlcache" exists for another purpose';
	END IF;
	IF NOT EXISTS (SELECT FROM pg_publication_tables WHERE pubname = 'mlcache' AND tablename = 'site_batch') THEN
		ALTER PUBLICATION mlcache ADD TABLE mlcache.site_batch;
	END IF;
	IF NOT EXISTS (SELECT FROM pg_event_trigger WHERE evtname = 'mlcache_site') THEN
		CREATE EVENT TRIGGER mlcache_site ON ddl_command_end EXECUTE FUNCTION mlcache.site_on_ddl();
	END IF;
	ALTER EVENT TRIGGER mlcache_site ENABLE ALWAYS;
	PERFORM mlcache.site_refit();
END
$$;
COMMENT ON FUNCTION mlcache.site
IS 'names this database as one of several sites that all write, and publishes its changes';
REVOKE ALL ON FUNCTION mlcache.site FROM PUBLIC;

CREATE FUNCTION mlcache.site_expect(name text)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
	new_id text;
BEGIN
	PERFORM mlcache.site_lock();
	IF NOT EXISTS (SELECT FROM mlcache.site_self WHERE state = 'member') THEN
		RAISE object_not_in_prerequisite_state USING MESSAGE = 'this database is not a site',
			HINT = 'Name it with mlcache.site().';
	END IF;
	new_id := mlcache.site_new_id(name);
	INSERT INTO mlcache.site_peer (id, state) VALUES (new_id, 'expected') ON CONFLICT DO NOTHING;
	PERFORM mlcache.site_announce(new_id, 'expected', NULL);
END
$$;
COMMENT ON FUNCTION mlcache.site_expect
IS 'announces a new site, so that all sites keep the changes that it will need, however long its initial copy takes';
REVOKE ALL ON FUNCTION mlcache.site_expect FROM PUBLIC;

CREATE FUNCTION mlcache.site_remove(name text)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	PERFORM mlcache.site_lock();
	PERFORM mlcache.site_dismiss(s.id, 'removed', 'It was removed with mlcache.site_remove().', true)
	FROM mlcache.sites s WHERE s.name = site_remove.name AND NOT s.local;
	IF NOT FOUND THEN
		RAISE undefined_object USING MESSAGE = format('there is no other site "%s"', name),
			HINT = 'See mlcache.sites. This site leaves with mlcache.site_leave().';
	END IF;
END
$$;
COMMENT ON FUNCTION mlcache.site_remove
IS 'tells all sites that another one is gone for good';
REVOKE ALL ON FUNCTION mlcache.site_remove FROM PUBLIC;

CREATE FUNCTION mlcache.site_leave()
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE
SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
	PERFORM mlcache.site_lock();
	UPDATE mlcache.site_self SET state = 'leaving'
	WHERE state IN ('member', 'leaving') AND place = mlcache.site_place();
	IF FOUND THEN
		PERFORM mlcache.site_announce(id, 'left', NULL) FROM mlcache.site_self;
	ELSE
		DELETE FROM mlcache.site_self;
	END IF;
	-- Dropping the triggers waits for the last writers.
	PERFORM mlcache.site_refit();
	IF NOT EXISTS (SELECT FROM mlcache.site_self) THEN
		DROP EVENT TRIGGER IF EXISTS mlcache_site;
		IF EXISTS (SELECT FROM pg_publication WHERE pubname = 'mlcache' AND NOT pubdelete) THEN
			DROP PUBLICATION mlcache;
		END IF;
		TRUNCATE mlcache.site_peer, mlcache.site_batch, mlcache.site_outbox, mlcache.site_stamp, mlcache.site_name;
		GRANT SELECT ON mlcache.site_batch, mlcache.site_outbox, mlcache.site_stamp TO pg_database_owner;
	END IF;
END
$$;
COMMENT ON FUNCTION mlcache.site_leave
IS 'sends this site''s last changes, and ends its membership. If the membership has already ended, it removes what this database knows about sites';
REVOKE ALL ON FUNCTION mlcache.site_leave FROM PUBLIC;

CREATE FUNCTION mlcache.site_send(relation regclass) RETURNS bigint
AS 'MODULE_PATHNAME', 'mlc_sql_site_send'
LANGUAGE C VOLATILE STRICT PARALLEL UNSAFE;
COMMENT ON FUNCTION mlcache.site_send
IS 'sends every row of a table to all sites, where it replaces the row with the same key. Returns the number of rows';
REVOKE ALL ON FUNCTION mlcache.site_send FROM PUBLIC;
