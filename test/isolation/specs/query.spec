# mlcache.query() against commits at each step of its load.  Its value is the sum
# of a watched table, which every change raises by one.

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
	CREATE FUNCTION read(max_age interval = NULL, min_version text = NULL, OUT v text, OUT source text)
	LANGUAGE plpgsql AS $$
	BEGIN
		v := mlcache.query('SELECT sum(v) AS v FROM k', NULL, NULL, max_age, min_version)->0->>'v';
		source := (mlcache.last_read()).source;
	END $$;
	CREATE FUNCTION stopped_read(OUT v text, OUT source text) LANGUAGE plpgsql STABLE AS $$
	BEGIN
		PERFORM pg_advisory_xact_lock_shared(classid, objid) FROM mlcache.fault_lock('of this test');
		SELECT * INTO v, source FROM read();
	END $$;
}
# the relay, which is yet to come, begins with this
setup { ALTER SYSTEM SET mlcache.fault_points = 'relay-before-applying=wait'; }
setup { ALTER SYSTEM SET mlcache.read_set_timeout = 0; }
setup { SELECT pg_reload_conf(); }
setup { SELECT 1 FROM mlcache.watch('k'); }
setup { DO $$ BEGIN PERFORM mlctest.quiesce(); END $$; }
# sessions have dropped everything: the relay is to have noticed
teardown
{
	DO $$
	BEGIN
		ASSERT to_regclass('mlcache.rule') IS NULL, 'the extension was not dropped';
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
step holdrun	{ SELECT hold('fetch-before-run'); }
step freerun	{ SELECT free('fetch-before-run'); }
step holdregister { SELECT hold('recording-before-register'); }
step freeregister { SELECT free('recording-before-register'); }
step holdfill	{ SELECT hold('fetch-before-fill'); }
step freefill	{ SELECT free('fetch-before-fill'); }
step holdl1		{ SELECT hold('fetch-before-l1'); }
step freel1		{ SELECT free('fetch-before-l1'); }
step holdaudit	{ SELECT hold('audit-before-query'); }
step freeaudit	{ SELECT free('audit-before-query'); }
step holdmine	{ SELECT hold('of this test'); }
step freemine	{ SELECT free('of this test'); }
step why		{ SELECT last_reason FROM mlcache.stat_queries WHERE query LIKE '%sum(v)%'; }
step lockrow	{ BEGIN; SELECT v FROM k WHERE id = 1 FOR UPDATE; }
step unlockrow	{ ROLLBACK; }
teardown		{ ALTER SYSTEM RESET mlcache.fault_points; }

session w
step change		{ UPDATE k SET v = v + 1 WHERE id = 1; }
step settle		{ SELECT mlctest.quiesce(); }
step attach		{ SET client_min_messages = warning; SELECT 1 FROM mlcache.attach('k', key => 'k:' || chr(123) || 'id' || chr(125), merge => jsonb_build_object('v', 'sum', 'insert', true)); }
step merge		{ SELECT mlcache.merge('k:1', jsonb_build_object('v', 1)); }
step own		{ SELECT * FROM read(min_version => mlcache.last_commit_version()); }
teardown
{
	SET LOCAL client_min_messages = warning;
	DROP TABLE k;
	DROP EXTENSION mlcache CASCADE;
	DROP FUNCTION hold, free, caught, read, stopped_read;
}

# a session that can be stopped
session s
setup
{
	SET mlcache.lease_timeout = 600000;
	SET mlcache.fault_points = 'fetch-before-run=wait, recording-before-register=wait, fetch-before-fill=wait, fetch-before-l1=wait, audit-before-query=wait';
}
step sread		{ SELECT * FROM read(); }
step srandom	{ SELECT mlcache.query('SELECT random() < 2 AS x'); }
step saudit		{ SET client_min_messages = warning; SELECT class FROM mlcache.audit('k'); }
teardown		{ ALTER SYSTEM RESET mlcache.read_set_timeout; }

session r
setup			{ SET mlcache.lease_wait = '1 h'; SET statement_timeout = '60 s'; }
step read		{ SELECT * FROM read(); }
step read2		{ SELECT * FROM read(); }
step young		{ SELECT * FROM read(max_age => '0'); }
step random		{ SELECT mlcache.query('SELECT random() < 2 AS x'); }
step inner		{ SELECT mlcache.query('SELECT mlcache.get(''k:1'')::json->>''v'' AS v'), (mlcache.last_read()).source; }
step innerwhy	{ SELECT last_reason FROM mlcache.stat_queries WHERE query LIKE '%mlcache.get(?)%'; }
step oldsnapshot { SELECT v, source FROM stopped_read(); }
teardown		{ SELECT pg_reload_conf(); }

# A commit between snapshot and registration, between registration and fill, and
# between the fills of Redis and L1.
permutation holdregister sread change settle freeregister why holdfill sread change settle freefill why holdl1 sread change settle freel1 read read2

# A lease takes a snapshot of its own.  Until a commit is delivered the old result
# is served, except to readers that ask for more.  An audit does not blame an entry
# for a commit that comes while it runs.
permutation holdmine oldsnapshot change settle freemine holdrelay change caughtrelay read own young freerelay settle read own holdaudit saudit change freeaudit

# Nobody waits for the lease of a query that could not be cached the last time.
permutation random holdrun srandom random freerun

# A merged change that waits for its row is shown, and keeps the load from being cached.
permutation attach settle lockrow merge inner innerwhy unlockrow
