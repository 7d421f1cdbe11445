# Strong commits against readers that are on their way: what they load, copy or
# fill must be no older than the commit, once it has returned.  The value of
# each key is the number of its last change.

setup
{
	CREATE EXTENSION mlcache;
	DO $$ BEGIN EXECUTE convert_from(decode(current_setting('mlctest.barrier'), 'base64'), 'UTF8'); END $$;
	DO $$ BEGIN EXECUTE format(
		'CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url %L, timeout ''60000'', connect_timeout ''60000'')',
		current_setting('mlctest.redis_url')); END $$;
	CREATE TABLE k (id int PRIMARY KEY, v int);
	INSERT INTO k SELECT g, 1 FROM generate_series(1, 20) g;

	CREATE FUNCTION hold(point text) RETURNS void LANGUAGE sql AS
	'SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock(point)';
	CREATE FUNCTION free(point text) RETURNS bool LANGUAGE sql AS
	'SELECT pg_advisory_unlock(classid, objid) FROM mlcache.fault_lock(point)';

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
	CREATE FUNCTION read(key text, OUT v text, OUT source text) LANGUAGE plpgsql AS $$
	BEGIN
		v := coalesce(mlcache.get(key)::json->>'v', 'none');
		source := (mlcache.last_read()).source;
	END $$;
}
# the relay, which is yet to come, begins with this
setup { ALTER SYSTEM SET mlcache.fault_points = 'relay-before-applying=wait'; }
setup { SELECT pg_reload_conf(); }
# braces would end the block
setup { SELECT 1 FROM mlcache.attach('k', key => format('k:%sid%s', chr(123), chr(125)), consistency => 'strong'); }
setup { DO $$ BEGIN PERFORM mlctest.quiesce(); END $$; }
# sessions have dropped everything: the relay is to have noticed
teardown
{
	DO $$
	BEGIN
		WHILE EXISTS (SELECT FROM pg_replication_slots
					  WHERE database = current_database() AND slot_name LIKE 'mlcache%') LOOP
			PERFORM pg_sleep(0.02);
			PERFORM pg_stat_clear_snapshot();
		END LOOP;
	END $$;
}

# who holds the fault points
session c
step holdrelay	{ SELECT hold('relay-before-applying'); }
step caughtrelay { SELECT caught('relay-before-applying'); }
step freerelay	{ SELECT free('relay-before-applying'); }
step holdl1		{ SELECT hold('get-before-l1'); }
step freel1		{ SELECT free('get-before-l1'); }
step holdfill	{ SELECT hold('get-before-fill'); }
step freefill	{ SELECT free('get-before-fill'); }
step holdload	{ SELECT hold('get-before-load'); }
step freeload	{ SELECT free('get-before-load'); }
step holdmarked	{ SELECT hold('strong-after-quarantine'); }
step freemarked	{ SELECT free('strong-after-quarantine'); }
step holdbefore	{ SELECT hold('strong-before-quarantine'); }
step freebefore	{ SELECT free('strong-before-quarantine'); }
teardown		{ ALTER SYSTEM RESET mlcache.fault_points; }

# the writer
session w
setup			{ SET mlcache.fault_points = 'strong-before-quarantine=wait, strong-after-quarantine=wait'; }
step change		{ UPDATE k SET v = v + 1 WHERE id = 1; }
step settle		{ SELECT mlctest.quiesce(); }
step truncate	{ TRUNCATE k; }
teardown
{
	SET client_min_messages = warning;
	DROP TABLE k;
	DROP EXTENSION mlcache CASCADE;
	DROP FUNCTION hold, free, caught, read;
}

# a reader that can be stopped
session s
# a lease must not end before the test frees its holder
setup			{ SET mlcache.lease_timeout = 600000; SET mlcache.fault_points = 'get-before-l1=wait, get-before-fill=wait, get-before-load=wait'; }
step sget		{ SELECT * FROM read('k:1'); }

# a reader that waits for nobody
session r
setup			{ SET mlcache.lease_wait = 0; }
step get		{ SELECT * FROM read('k:1'); }
step get2		{ SELECT * FROM read('k:1'); }
# where from depends on whether the relay has come by
step vget		{ SELECT v FROM read('k:1'); }
teardown		{ SELECT pg_reload_conf(); }

# A lease dies with the quarantine: what was loaded before the commit is not
# cached after it.
permutation holdrelay holdfill sget change caughtrelay freefill get freerelay settle vget

# The same with the commit under way: nothing is cached.
permutation holdfill holdmarked sget change freefill get freemarked(change) vget

# A lease that was given before, and loads after: its fill is refused, too.
permutation holdrelay holdload sget change caughtrelay freeload get freerelay settle vget

# Leave to fill L1 that was taken before the commit is void.
permutation holdl1 sget change freel1 vget settle vget

# A reader that comes before the quarantine is served the old row until then.
permutation get holdbefore change get freebefore(change) vget

# No lease is given under a quarantine.
permutation holdmarked change get get2 freemarked(change) vget settle vget

# A reader that holds a lease of a table that is emptied.
permutation holdfill sget truncate freefill vget settle vget
