-- A relay that retires has not failed: the next begins at once, however often, and also
-- where it is asked for before the last has quite gone.  A switch makes the pause after
-- a failure endless.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/retire.psql'
\i :begin
CREATE EXTENSION mlcache;
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url :'redis_url', connect_timeout '60000', timeout '60000');
ALTER SYSTEM SET mlcache.fault_points = 'relay-retired=wait, launcher-backoff-clock=skip';
SELECT pg_reload_conf();
CREATE PROCEDURE come_and_go() LANGUAGE plpgsql AS $$
BEGIN
	FOR i IN 1 .. 9 LOOP
		-- who has written does not wait for the relay
		CREATE TABLE t (id int PRIMARY KEY);
		PERFORM mlcache.attach('t', key => 't:{id}');
		COMMIT;
		PERFORM pg_advisory_unlock(classid, objid) FROM mlcache.fault_lock('relay-retired') WHERE i > 1;
		WHILE NOT EXISTS (SELECT FROM pg_replication_slots WHERE database = current_database()) LOOP
			PERFORM pg_sleep(0.01);
		END LOOP;
		PERFORM pg_advisory_lock(classid, objid) FROM mlcache.fault_lock('relay-retired') WHERE i < 9;
		DROP TABLE t;
		COMMIT;
		PERFORM slot_goes();
	END LOOP;
END
$$;
SET statement_timeout = '60 s';
CALL come_and_go();
RESET statement_timeout;
ALTER SYSTEM RESET mlcache.fault_points;
SELECT pg_reload_conf();
\i :end
