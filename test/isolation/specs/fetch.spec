# fetch and free keys against the relay, against other sessions that read, and
# against snapshots that are too old.  The value of fetch is the sum of a table
# with a tag, which every change raises by one.

setup
{
	CREATE EXTENSION mlcache;
	DO $$ BEGIN EXECUTE convert_from(decode(current_setting('mlctest.barrier'), 'base64'), 'UTF8'); END $$;
	DO $$ BEGIN EXECUTE format(
		'CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url %L, timeout ''60000'', connect_timeout ''60000'')',
		current_setting('mlctest.redis_url')); END $$;
	CREATE TABLE k (id int PRIMARY KEY, v int);
	INSERT INTO k SELECT g, 1 FROM generate_series(1, 10) g;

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
	CREATE FUNCTION read(OUT v text, OUT source text) LANGUAGE plpgsql AS $$
	BEGIN
		v := mlcache.fetch('sum', 'SELECT sum(v) AS v FROM k', NULL, NULL, ARRAY['k'])->0->>'v';
		source := (mlcache.last_read()).source;
	END $$;
	CREATE FUNCTION read_note(OUT v text, OUT source text) LANGUAGE plpgsql AS $$
	BEGIN
		v := coalesce(mlcache.get('note'), 'none');
		source := (mlcache.last_read()).source;
	END $$;
	CREATE FUNCTION stopped_read(OUT v text, OUT source text) LANGUAGE plpgsql STABLE AS $$
	BEGIN
		PERFORM pg_advisory_xact_lock_shared(classid, objid) FROM mlcache.fault_lock('of this test');
		v := mlcache.fetch('sum', 'SELECT sum(v) AS v FROM k', NULL, NULL, ARRAY['k'])->0->>'v';
		source := (mlcache.last_read()).source;
	END $$;
}
# the relay, which is yet to come, begins with this
setup { ALTER SYSTEM SET mlcache.fault_points = 'relay-before-applying=wait'; }
setup { ALTER SYSTEM SET mlcache.read_set_timeout = 0; }
setup { SELECT pg_reload_conf(); }
# braces would end the block
setup { SELECT 1 FROM mlcache.attach('k', tag => 'k'); }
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
step holdask	{ SELECT hold('fetch-before-ask'); }
step freeask	{ SELECT free('fetch-before-ask'); }
step holdrun	{ SELECT hold('fetch-before-run'); }
step freerun	{ SELECT free('fetch-before-run'); }
step holdfill	{ SELECT hold('fetch-before-fill'); }
step freefill	{ SELECT free('fetch-before-fill'); }
step holdl1		{ SELECT hold('fetch-before-l1'); }
step freel1		{ SELECT free('fetch-before-l1'); }
step holdnote	{ SELECT hold('free-before-l1'); }
step freenote	{ SELECT free('free-before-l1'); }
step holdmine	{ SELECT hold('of this test'); }
step freemine	{ SELECT free('of this test'); }
teardown		{ ALTER SYSTEM RESET mlcache.fault_points; }

# the writer
session w
step change		{ UPDATE k SET v = v + 1 WHERE id = 1; }
step untag		{ SELECT mlcache.invalidate_tag('k'); }
step unkey		{ SELECT mlcache.invalidate('sum'); }
step unpattern	{ SELECT mlcache.invalidate_pattern('#*:sum'); }
step settle		{ SELECT mlctest.quiesce(); }
step set1		{ SELECT mlcache.set('note', 'one', tags => ARRAY['k']); }
step set2		{ SELECT mlcache.set('note', 'two'); }
step delete		{ SELECT mlcache.delete('note'); }
step wnote		{ SELECT * FROM read_note(); }
step begin		{ BEGIN; }
step wfetch		{ SELECT * FROM read(); }
step rollback	{ ROLLBACK; }
teardown
{
	SET client_min_messages = warning;
	DROP TABLE k;
	DROP EXTENSION mlcache CASCADE;
	DROP FUNCTION hold, free, caught, read, read_note, stopped_read;
}

# a session that can be stopped
session s
# a lease must not end before the test frees its holder
setup			{ SET mlcache.lease_timeout = 600000; SET mlcache.fault_points = 'fetch-before-ask=wait, fetch-before-run=wait, fetch-before-fill=wait, fetch-before-l1=wait, free-before-l1=wait'; }
step sfetch		{ SELECT * FROM read(); }
step snote		{ SELECT * FROM read_note(); }
teardown		{ ALTER SYSTEM RESET mlcache.read_set_timeout; }

# one that waits for nobody
session r
setup			{ SET mlcache.lease_wait = 0; }
step fetch		{ SELECT * FROM read(); }
step fetch2		{ SELECT * FROM read(); }
step note		{ SELECT * FROM read_note(); }
step note2		{ SELECT * FROM read_note(); }
# the statement has its snapshot before it can be stopped
step oldsnapshot { SELECT v, source FROM stopped_read(); }
teardown		{ SELECT pg_reload_conf(); }

# A lease dies with the change: the key has been in the tag's index since.
permutation holdfill sfetch change settle freefill fetch fetch2
# So it does with whoever says so, by tag, key or pattern.
permutation holdfill sfetch untag settle freefill fetch fetch2
permutation holdfill sfetch unkey settle freefill fetch fetch2
permutation holdfill sfetch unpattern settle freefill fetch fetch2

# Who asks after the change was applied has seen it.
permutation fetch fetch2 holdask sfetch change settle freeask fetch

# Between the commit and its delivery the old result is served, from Redis, since
# L1 is closed; the delivery takes it.
permutation fetch fetch2 holdrelay change caughtrelay fetch fetch2 freerelay settle fetch fetch2
permutation fetch fetch2 holdrelay unkey caughtrelay fetch fetch2 freerelay settle fetch fetch2
# What was read after the commit, and filled before its delivery, goes as well.
permutation holdrelay change caughtrelay fetch fetch2 freerelay settle fetch fetch2

# Somebody else runs the query: who does not wait runs it, too, and caches
# nothing.
permutation holdrun sfetch fetch freerun fetch fetch2

# What was seen before the lease would be too old: a lease takes a snapshot of
# its own.
permutation holdmine oldsnapshot change settle freemine fetch fetch2

# A transaction's own writes are its own affair.
permutation begin change wfetch fetch rollback fetch2

# Leave to fill L1 is void when the tag, key or pattern has been invalidated since.
permutation holdl1 sfetch change settle freel1 fetch fetch2
permutation holdl1 sfetch unkey settle freel1 fetch fetch2
permutation holdl1 sfetch unpattern settle freel1 fetch fetch2

# The same for a free key that has the tag.
permutation set1 settle note note2 holdrelay set2 caughtrelay note note2 freerelay settle note note2
permutation set1 settle note note2 holdrelay untag caughtrelay note note2 freerelay settle note
permutation set1 settle holdnote snote set2 settle freenote note note2
permutation set1 settle holdnote snote untag settle freenote note
permutation set1 settle holdnote snote delete settle freenote note
permutation set1 settle note note2 begin set2 wnote note rollback note2
