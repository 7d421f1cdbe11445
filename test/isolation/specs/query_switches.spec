# A commit during the load of mlcache.query() leaves a stale entry if a safeguard is out:
# between snapshot and registration, and between registration and fill.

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

	CREATE FUNCTION read(OUT v text, OUT source text) LANGUAGE plpgsql AS $$
	BEGIN
		v := mlcache.query('SELECT sum(v) AS v FROM k')->0->>'v';
		source := (mlcache.last_read()).source;
	END $$;
}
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
step holdregister { SELECT hold('recording-before-register'); }
step freeregister { SELECT free('recording-before-register'); }
step holdfill	{ SELECT hold('fetch-before-fill'); }
step freefill	{ SELECT free('fetch-before-fill'); }

session w
step change		{ UPDATE k SET v = v + 1 WHERE id = 1; }
step settle		{ SELECT mlctest.quiesce(); }
teardown
{
	SET LOCAL client_min_messages = warning;
	DROP TABLE k;
	DROP EXTENSION mlcache CASCADE;
	DROP FUNCTION hold, free, read;
}

# a session that can be stopped
session s
setup			{ SET mlcache.lease_timeout = 600000; }
step sread		{ SELECT * FROM read(); }
step nonamed	{ SET mlcache.fault_points = 'recording-before-register=wait, directory-named=skip'; }
step noregister	{ SET mlcache.fault_points = 'fetch-before-fill=wait, query-register=skip'; }

session r
setup			{ SET mlcache.lease_wait = '1 h'; SET statement_timeout = '60 s'; }
step read		{ SELECT * FROM read(); }

permutation nonamed holdregister sread change settle freeregister read
permutation noregister holdfill sread change settle freefill read
