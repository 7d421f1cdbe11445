/* mlcache--1.5--1.6.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION mlcache UPDATE TO '1.6'" to load this file. \quit

-- Rules

-- Servers

-- Locks and audits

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

