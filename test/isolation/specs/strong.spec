# A strong commit stopped between its quarantine and its commit record, and
# between its commit and its release: what a reader gets meanwhile, and from
# where.

setup
{
	CREATE EXTENSION mlcache;
	DO $$ BEGIN EXECUTE convert_from(decode(current_setting('mlctest.barrier'), 'base64'), 'UTF8'); END $$;
	DO $$ BEGIN EXECUTE format(
		'CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url %L, timeout ''60000'', connect_timeout ''60000'')',
		current_setting('mlctest.redis_url')); END $$;
	CREATE TABLE k (id int PRIMARY KEY, grp int, v int);
	INSERT INTO k VALUES (1, 1, 1), (2, 1, 1);
	CREATE FUNCTION read(key text, OUT v text, OUT source text) LANGUAGE plpgsql AS $$
	BEGIN
		v := coalesce(mlcache.get(key)::json->>'v', 'none');
		source := (mlcache.last_read()).source;
	END $$;
	-- waits until somebody stands at the point
	CREATE FUNCTION caught(point text) RETURNS bool LANGUAGE plpgsql AS $$
	BEGIN
		FOR i IN 1 .. 2400 LOOP
			IF EXISTS (SELECT FROM pg_locks l, mlcache.fault_lock(point) f
					   WHERE l.locktype = 'advisory' AND NOT l.granted
						 AND l.classid::bigint = f.classid::bigint & 4294967295
						 AND l.objid::bigint = f.objid::bigint & 4294967295) THEN
				RETURN true;
			END IF;
			PERFORM pg_sleep(0.025);
		END LOOP;
		RETURN false;
	END $$;
}
# the relay, which is yet to come, begins with this
setup { ALTER SYSTEM SET mlcache.fault_points = 'relay-before-applying=wait, relay-turn=wait'; }
setup { SELECT pg_reload_conf(); }
# braces would end the block
setup
{
	SELECT 1 FROM mlcache.attach('k', key => format('k:%sid%s', chr(123), chr(125)), consistency => 'strong');
	SELECT 1 FROM mlcache.attach('k', key => format('g:%sgrp%s', chr(123), chr(125)), consistency => 'strong',
		loader => 'SELECT json_build_object(''v'', sum(v)) FROM k WHERE grp = $1');
}
setup { DO $$ BEGIN PERFORM mlctest.quiesce(); END $$; }
teardown
{
	BEGIN;
	DROP EXTENSION mlcache CASCADE;
	DROP TABLE k;
	DROP FUNCTION read, caught;
	COMMIT;
	DO $$
	BEGIN
		WHILE EXISTS (SELECT FROM pg_replication_slots
					  WHERE database = current_database() AND slot_name LIKE 'mlcache%') LOOP
			PERFORM pg_sleep(0.02);
			PERFORM pg_stat_clear_snapshot();
		END LOOP;
	END $$;
}

session w
setup
{
	SET mlcache.fault_points = 'strong-after-quarantine=wait,strong-before-release=wait';
	SELECT set_config('application_name', 'mlctest writer', false);
}
step wone		{ UPDATE k SET v = v + 1 WHERE id = 1; }
step wbegin		{ BEGIN; UPDATE k SET v = v + 1 WHERE id = 1; }
step wown		{ SELECT * FROM read('k:1'); }
step wcommit	{ COMMIT; }
step wafter		{ SELECT * FROM read('k:1'); }
step wgroup		{ SELECT * FROM read('g:1'); }
step settle		{ SELECT mlctest.quiesce(); }

session h
step hmarked	{ SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock('strong-after-quarantine'); }
step hvisible	{ SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock('strong-before-release'); }
step marked		{ SELECT pg_advisory_unlock(classid, objid) FROM mlcache.fault_lock('strong-after-quarantine'); }
step visible	{ SELECT pg_advisory_unlock(classid, objid) FROM mlcache.fault_lock('strong-before-release'); }
step cancel		{ SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE application_name = 'mlctest writer'; }
# No later step begins before the signal has arrived.
step canceled	{ DO $$ BEGIN END $$; }
step holdrelay	{ SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock('relay-before-applying'); }
step caughtrelay	{ SELECT caught('relay-before-applying'); }
step freerelay	{ SELECT pg_advisory_unlock(classid, objid) FROM mlcache.fault_lock('relay-before-applying'); }
# For its first seconds the relay looks for marks whose owners are over, and would find those
# of who stands between its commit and its release.  These steps stop it meanwhile.
step stoprelay	{ SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock('relay-turn'); SELECT caught('relay-turn'); }
step startrelay	{ SELECT pg_advisory_unlock(classid, objid) FROM mlcache.fault_lock('relay-turn'); }
teardown		{ ALTER SYSTEM RESET mlcache.fault_points; }

session r
step warm		{ SELECT 1 FROM read('k:1'); SELECT 1 FROM read('g:1'); SELECT source FROM read('k:1'); SELECT source FROM read('g:1'); }
step one		{ SELECT * FROM read('k:1'); }
step group		{ SELECT * FROM read('g:1'); }
step again		{ SELECT * FROM read('k:1'); }
teardown		{ SELECT pg_reload_conf(); }

# the other row of the group
session o
step otwo		{ UPDATE k SET v = v + 10 WHERE id = 2; }

# the old row before the commit, the new one from then on; never from a cache
permutation warm stoprelay hmarked hvisible wone one group marked one group visible(wone) wafter startrelay
# an abort leaves nothing behind
permutation warm hmarked wone one cancel(wone) canceled wafter one marked
# a transaction reads its own writes
permutation warm hmarked wbegin wown one wcommit one marked(wcommit) wafter
# the mark of one does not end with that of the other
permutation warm hmarked wone otwo group marked(wone) wgroup
# the relay comes after a reader has filled: what it has filled stays
permutation stoprelay holdrelay wone startrelay caughtrelay one freerelay settle one again
