-- Strong rules: what was loaded after a commit stays when the relay comes by.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
SET client_min_messages = warning;

-- A sweep follows each arming.  If it meets a mark just before its release, it removes the key once more.
ALTER SYSTEM SET mlcache.fault_points = 'relay-sweep=skip';
SELECT pg_reload_conf();
CREATE TABLE account (id int PRIMARY KEY, balance int NOT NULL);
INSERT INTO account VALUES (4, 400);
SELECT (mlcache.attach('account', key => 'account:{id}', consistency => 'strong')).id > 0 AS attached;
SELECT armed();
CREATE PROCEDURE loaded_again(INOUT n int) LANGUAGE plpgsql AS $$
BEGIN
	FOR i IN 1 .. 20 LOOP
		UPDATE account SET balance = balance WHERE id = 4;
		COMMIT;
		PERFORM mlcache.get('account:4');
		PERFORM quiesce();
		PERFORM mlcache.get('account:4');
		n := n + ((mlcache.last_read()).source = 'load')::int;
		COMMIT;
	END LOOP;
END $$;
CALL loaded_again(0);

ALTER SYSTEM RESET mlcache.fault_points;
SELECT pg_reload_conf();
DROP TABLE account;
DROP PROCEDURE loaded_again;
\i :end
