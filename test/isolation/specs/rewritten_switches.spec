# Without its safeguard, a reader that waits for a partition which is reloaded misses the row.
setup
{
	CREATE EXTENSION mlcache;
	DO $$ BEGIN
		EXECUTE format('CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url %L, timeout ''60000'', connect_timeout ''60000'')',
			current_setting('mlctest.redis_url'));
	END $$;
	CREATE TABLE t (id int PRIMARY KEY, v int) PARTITION BY LIST (id);
	CREATE TABLE part PARTITION OF t DEFAULT;
	INSERT INTO t SELECT generate_series(1, 4), 0;
	SET client_min_messages = warning;
	SELECT FROM mlcache.attach('t', key => E'rewritten:\x7bid\x7d');
}
teardown
{
	BEGIN;
	DROP EXTENSION mlcache CASCADE;
	DROP TABLE t;
	COMMIT;
	DO $$ BEGIN
		FOR i IN 1 .. 6000 LOOP
			PERFORM FROM pg_replication_slots WHERE database = current_database();
			IF NOT FOUND THEN RETURN; END IF;
			PERFORM pg_sleep(0.01);
		END LOOP;
		RAISE 'the relay has not gone';
	END $$;
}

session w
step reload		{ BEGIN; TRUNCATE part; INSERT INTO part SELECT generate_series(1, 4), 2; }
step commit		{ COMMIT; }

session r
step mget		{ SELECT * FROM mlcache.mget(ARRAY['rewritten:2', 'rewritten:3']); }
step careless	{ SET mlcache.fault_points = 'load-rewritten=skip'; }
step missed		{ SELECT mlcache.get('rewritten:4'); }

permutation reload mget commit careless reload missed commit
