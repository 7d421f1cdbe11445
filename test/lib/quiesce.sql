-- The barrier of the tests.  mlctest.quiesce() returns when every Redis that is not paused is
-- armed and knows that it has all commits so far, and no purge, repeated deletion or repair by
-- the monitor is pending.  It raises an error when its patience is over.
--
-- A deletion is repeated after the transactions that are older have ended, so the barrier waits
-- for those of other sessions.  For that reason only one session of a database calls it at a time.
DO $do$
BEGIN
	IF to_regnamespace('mlctest') IS NULL THEN
		CREATE SCHEMA mlctest;
	END IF;
	IF to_regproc('mlctest.quiesce') IS NOT NULL THEN
		RETURN;
	END IF;

	CREATE FUNCTION mlctest.await_relay(deadline timestamptz) RETURNS boolean
	LANGUAGE C STRICT AS 'mlcache', 'mlc_quiesce';

	CREATE FUNCTION mlctest.monitor_has_work() RETURNS boolean LANGUAGE plpgsql AS $$
	BEGIN
		-- The monitor's commit is visible before sessions get its invalidations.  Its locks go last.
		RETURN EXISTS (SELECT FROM mlcache.document WHERE unchecked)
			OR EXISTS (SELECT FROM pg_locks l JOIN pg_database d ON d.oid = l.database
					   WHERE relation = 'mlcache.document'::regclass
					   AND datname = current_database() AND mode = 'RowExclusiveLock' AND pid <> pg_backend_pid());
	END
	$$;

	CREATE FUNCTION mlctest.quiesce(patience interval DEFAULT '60 s') RETURNS boolean
	LANGUAGE plpgsql SECURITY DEFINER AS $$
	DECLARE
		deadline timestamptz := clock_timestamp() + patience;
	BEGIN
		WHILE mlctest.monitor_has_work() LOOP
			ASSERT clock_timestamp() < deadline, 'the monitor has not finished its work';
			PERFORM pg_sleep(0.01);
		END LOOP;
		-- Nothing counts as applied beside a paused server, and stat_servers shows a pause late.
		ASSERT EXISTS (SELECT FROM mlcache.paused_server JOIN pg_foreign_server ON srvname = server)
			OR mlcache.wait_applied(mlcache.fill_version(), patience), 'the relay has not applied all commits';
		ASSERT mlctest.await_relay(deadline), 'the relay has not come to rest';
		RETURN true;
	END
	$$;
END
$do$;
