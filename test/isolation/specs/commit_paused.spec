# A transaction held between its last statement and its message: nobody hears of it
# before it has committed, nor ever when it does not.
setup
{
	CREATE EXTENSION mlcache;
	DO $$ BEGIN
		EXECUTE format('CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url %L, timeout ''60000'', connect_timeout ''60000'')',
			current_setting('mlctest.redis_url'));
	END $$;
	CREATE TABLE t (id int PRIMARY KEY, grp int, v int);
	INSERT INTO t VALUES (1, 1, 0), (2, 1, 0), (3, 2, 0);
	-- a block ends with the first brace
	CREATE FUNCTION template(text) RETURNS text LANGUAGE sql AS $$
		SELECT translate($1, '<>', chr(123) || chr(125))
	$$;
	CREATE FUNCTION events() RETURNS TABLE (event text) LANGUAGE sql AS $$
		SELECT regexp_replace(data, '"version":"[0-9a-f]+",', '')
		FROM pg_logical_slot_get_changes('mlctest', NULL, NULL)
	$$;
	SET client_min_messages = warning;
	SELECT mlcache.attach('t', key => template('g:<grp>'));
}
setup
{
	SELECT slot_name FROM pg_create_logical_replication_slot('mlctest', 'mlcache');
}
# the relay goes once it has seen that nothing is left
teardown
{
	BEGIN;
	DROP EXTENSION mlcache CASCADE;
	DROP TABLE t;
	DROP FUNCTION events(), template(text);
	COMMIT;
	DO $$
	DECLARE
		deadline timestamptz := clock_timestamp() + '60 s';
	BEGIN
		PERFORM pg_drop_replication_slot('mlctest');
		WHILE EXISTS (SELECT FROM pg_replication_slots WHERE slot_name LIKE 'mlcache_%'
					  AND database = current_database()) LOOP
			IF clock_timestamp() > deadline THEN
				RAISE 'the relay has not gone';
			END IF;
			PERFORM pg_sleep(0.01);
		END LOOP;
	END $$;
}

session w
setup
{
	SET mlcache.fault_points = 'capture-before-message=wait';
	SELECT set_config('application_name', 'mlctest writer', false);
}
step wbegin	{ BEGIN; }
step wone	{ UPDATE t SET grp = 10 WHERE id = 1; }
step wcommit	{ COMMIT; }
step wagain	{ UPDATE t SET grp = 30 WHERE id = 1; }

session h
step hold		{ SELECT pg_advisory_lock(classid, objid) IS NULL FROM mlcache.fault_lock('capture-before-message'); }
step go			{ SELECT pg_advisory_unlock(classid, objid) FROM mlcache.fault_lock('capture-before-message'); }
step cancel		{ SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE application_name = 'mlctest writer'; }
# No later step begins before the signal has arrived.
step canceled	{ DO $$ BEGIN END $$; }

session o
step otwo		{ UPDATE t SET grp = 20 WHERE id = 2; }
step see		{ SELECT id, grp FROM t WHERE id < 3 ORDER BY id; }
step events		{ SELECT * FROM events(); }

permutation hold wbegin wone wcommit see events otwo events go see events
permutation hold wbegin wone wcommit cancel(wcommit) canceled see events go wagain events
