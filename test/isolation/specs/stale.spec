# Stale while reloading: who finds a key being loaded gets the copy that was
# removed, where the rule allows it and nothing newer was asked for; it never
# comes back as a hit.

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
	CREATE FUNCTION stopped_read(key text, OUT v text, OUT source text) LANGUAGE plpgsql STABLE AS $$
	BEGIN
		PERFORM pg_advisory_xact_lock_shared(classid, objid) FROM mlcache.fault_lock('of this test');
		v := coalesce(mlcache.get(key)::json->>'v', 'none');
		source := (mlcache.last_read()).source;
	END $$;
}
# braces would end the block
setup { SELECT 1 FROM mlcache.attach('k', key => format('k:%sid%s', chr(123), chr(125)), stale => '1 min'); }
setup { SELECT 1 FROM mlcache.attach('k', key => format('l:%sid%s', chr(123), chr(125))); }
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

session c
step holdload	{ SELECT hold('get-before-load'); }
step freeload	{ SELECT free('get-before-load'); }

session w
step change		{ UPDATE k SET v = v + 1 WHERE id = 1; }
step settle		{ SELECT mlctest.quiesce(); }
step truncate	{ TRUNCATE k; }
teardown
{
	SET client_min_messages = warning;
	DROP TABLE k;
	DROP EXTENSION mlcache CASCADE;
	DROP FUNCTION hold, free, caught, read, stopped_read;
}

# a reader that can be stopped while it loads
session s
# a lease must not end before the test frees its holder
setup			{ SET mlcache.lease_timeout = 600000; SET mlcache.fault_points = 'get-before-load=wait'; }
step sget		{ SELECT * FROM read('k:1'); }
step sgetl		{ SELECT * FROM read('l:1'); }

# a reader that waits for nobody
session r
setup			{ SET mlcache.lease_wait = 0; }
step get		{ SELECT * FROM read('k:1'); }
step getl		{ SELECT * FROM read('l:1'); }
step mget		{ SELECT value::json->>'v' AS v FROM mlcache.mget(ARRAY['k:1', 'l:1']); }
step aged		{ SELECT mlcache.get('k:1', max_age => '1 h')::json->>'v' AS v, (mlcache.last_read()).source; }
step newer		{ SELECT mlcache.get('k:1', min_version => mlcache.fill_version())::json->>'v' AS v, (mlcache.last_read()).source; }

# the old copy, and the new one once it is loaded
permutation get change settle holdload sget get get freeload get

# not where more is asked for
permutation get change settle holdload sget aged newer freeload

# not where the rule says nothing of it; nor for one key of several
permutation getl get change settle holdload sgetl getl freeload
permutation get getl change settle holdload sget mget freeload

# nothing was cached, so there is nothing to be had
permutation change settle holdload sget get freeload

# two changes: the last copy that was cached
permutation get change settle get change settle holdload sget get freeload

# a purge takes it along
permutation get change settle truncate settle holdload sget get freeload
