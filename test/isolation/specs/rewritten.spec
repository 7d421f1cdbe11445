# A reader that waits for a table which is reloaded or rewritten gets the row:
# also where the table is a partition, or is opened by a loader's function.
setup
{
	CREATE EXTENSION mlcache;
	DO $$ BEGIN
		EXECUTE format('CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url %L, timeout ''60000'', connect_timeout ''60000'')',
			current_setting('mlctest.redis_url'));
	END $$;
	CREATE TABLE t (id int PRIMARY KEY, v int) PARTITION BY LIST (id);
	CREATE TABLE part PARTITION OF t DEFAULT;
	CREATE TABLE side AS SELECT 0 AS v;
	INSERT INTO t SELECT generate_series(1, 4), 0;
	CREATE FUNCTION document() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT v FROM side); END';
	SET client_min_messages = warning;
	SELECT FROM mlcache.attach('t', key => E'rewritten:\x7bid\x7d');
	SELECT FROM mlcache.attach('t', key => E'side:\x7bid\x7d', loader => 'SELECT document()');
	SELECT FROM mlcache.attach('t', key => E'typed:\x7bid\x7d', loader => 'SELECT v + 1 FROM side');
}
teardown
{
	BEGIN;
	DROP EXTENSION mlcache CASCADE;
	DROP TABLE t, side;
	DROP FUNCTION document();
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
step rewrite	{ BEGIN; ALTER TABLE t ALTER v TYPE bigint USING 1; }
step reload		{ BEGIN; TRUNCATE part; INSERT INTO part SELECT generate_series(1, 4), 2; }
step side		{ BEGIN; TRUNCATE side; INSERT INTO side VALUES (3); }
step retype		{ BEGIN; ALTER TABLE side ALTER v TYPE numeric USING 0.5; }
step slowly		{ SET mlcache.fault_points = 'capture-before-message=wait'; }
step replace	{ CREATE OR REPLACE FUNCTION document() RETURNS int LANGUAGE sql RETURN 9; }
step commit		{ COMMIT; }

session r
step get		{ SELECT mlcache.get('rewritten:1'); }
step mget		{ SELECT * FROM mlcache.mget(ARRAY['rewritten:2', 'rewritten:3']); }
step document	{ SELECT mlcache.get('side:1'); }
step typed		{ SELECT mlcache.get('typed:1'); }
step replaced	{ SELECT mlcache.get('side:2'); }

session h
step hold		{ SELECT FROM mlcache.fault_lock('capture-before-message'), pg_advisory_lock(classid, objid); }
step release	{ SELECT FROM pg_advisory_unlock_all(); }

# The loader is bound anew, or its function is replaced, while the reader waits.
permutation retype typed commit hold slowly replace replaced(replace) release

permutation rewrite get commit reload mget commit side document commit
