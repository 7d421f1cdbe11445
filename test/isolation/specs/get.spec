# Guarded reads against the relay, against each other, and against snapshots
# that are too old: what a reader may return meanwhile, and what must be cached
# afterwards.  The value of each key is the number of its last change.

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
# the relay, which is yet to come, begins with this
setup { ALTER SYSTEM SET mlcache.fault_points = 'relay-before-applying=wait'; }
setup { ALTER SYSTEM SET mlcache.read_set_timeout = 0; }
setup { SELECT pg_reload_conf(); }
# braces would end the block
setup { SELECT 1 FROM mlcache.attach('k', key => format('k:%sid%s', chr(123), chr(125))); }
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
step holdcopy	{ SELECT hold('l1-copied'); }
step freecopy	{ SELECT free('l1-copied'); }
step holdfill	{ SELECT hold('get-before-fill'); }
step freefill	{ SELECT free('get-before-fill'); }
step holdload	{ SELECT hold('get-before-load'); }
step freeload	{ SELECT free('get-before-load'); }
step holdmine	{ SELECT hold('of this test'); }
step freemine	{ SELECT free('of this test'); }
teardown		{ ALTER SYSTEM RESET mlcache.fault_points; }

# the writer
session w
step change		{ UPDATE k SET v = v + 1 WHERE id = 1; }
step settle		{ SELECT mlctest.quiesce(); }
step begin		{ BEGIN; }
step rr			{ BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM k; }
step wget		{ SELECT * FROM read('k:1'); }
step rollback	{ ROLLBACK; }
step truncate	{ TRUNCATE k; }
step detach		{ SELECT mlcache.detach('k'); }
step attach	{ SELECT 1 FROM mlcache.attach('k', key => format('k:%sid%s', chr(123), chr(125))); }
teardown
{
	SET client_min_messages = warning;
	DROP TABLE k;
	DROP EXTENSION mlcache CASCADE;
	DROP FUNCTION hold, free, caught, read, stopped_read;
}

# a reader that can be stopped
session s
# a lease must not end before the test frees its holder
setup			{ SET mlcache.lease_timeout = 600000; SET mlcache.fault_points = 'l1-copied=wait, get-before-l1=wait, get-before-fill=wait, get-before-load=wait'; }
step sget		{ SELECT * FROM read('k:1'); }
# whether its lease has gone by then depends on the relay
step svalue		{ SELECT v FROM read('k:1'); }
teardown		{ ALTER SYSTEM RESET mlcache.read_set_timeout; }

# a reader that waits for nobody
session r
setup			{ SET mlcache.lease_wait = 0; }
step get		{ SELECT * FROM read('k:1'); }
step get2		{ SELECT * FROM read('k:1'); }
# the statement has its snapshot before it can be stopped
step oldsnapshot { SELECT v, source FROM stopped_read('k:1'); }
step change2	{ UPDATE k SET v = v + 1 WHERE id = 1; }
step settle2	{ SELECT mlctest.quiesce(); }
teardown		{ SELECT pg_reload_conf(); }

# Between the closing of L1 and the first command to Redis: the old value may
# still be read, from Redis, and must not come back into L1.
permutation get get2 holdrelay change caughtrelay get get2 freerelay settle get get2

# Leave to fill L1, taken before the key was closed, is void when it is open.
permutation holdl1 sget change settle freel1 get get2

# What was copied without the lock, while the line went, is copied in vain.
permutation get get2 get get2 get holdcopy sget change settle freecopy

# A lease dies with the change.
permutation holdfill sget change settle freefill get get2

# Somebody else loads: who does not wait reads the row, and caches nothing.
permutation holdload sget get freeload get get2

# What was loaded before the lease would be too old: a lease takes a snapshot
# of its own.
permutation holdmine oldsnapshot change settle freemine get get2

# A transaction's own writes are its own affair.
permutation begin change wget get rollback get
permutation begin change wget rollback get settle

# A kept snapshot reads what it knows, and leaves nothing of it behind.
permutation rr change2 wget settle2 get rollback get

# Leases die with all entries of a rule: when its table is emptied, and when the
# rule goes.
permutation holdfill sget truncate freefill settle get get2
permutation holdfill svalue detach change freefill attach settle get
