-- Write-through without each safeguard.  Each change is made with it first.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
SET client_min_messages = warning;
CREATE TABLE account (id int PRIMARY KEY, balance numeric, at timestamptz, note text, big text);
INSERT INTO account SELECT n, 100 * n, '2026-01-01 00:00Z' FROM generate_series(1, 9) n;
SELECT (mlcache.attach('account', key => 'account:{id}', consistency => 'strong', action => 'update',
	ttl => '1 h')).id > 0 AS attached;
SELECT armed();

-- a trigger of others that changes the row once more: its event comes first
CREATE FUNCTION again() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
	IF NEW.balance < 1000 THEN
		UPDATE account SET balance = 1000 WHERE id = NEW.id;
	END IF;
	RETURN NULL;
END $$;
CREATE TRIGGER a AFTER UPDATE ON account FOR EACH ROW EXECUTE FUNCTION again();
CALL change('account:8', 'UPDATE account SET balance = 8 WHERE id = 8');
SET mlcache.fault_points = 'capture-last-version=skip';
CALL change('account:8', 'UPDATE account SET balance = 8 WHERE id = 8');
RESET mlcache.fault_points;
DROP TRIGGER a ON account;

-- what a crash may undo
SET synchronous_commit = off;
CALL change('account:1', 'UPDATE account SET balance = 10 WHERE id = 1');
SET mlcache.fault_points = 'strong-async=skip';
CALL change('account:1', 'UPDATE account SET balance = 10 WHERE id = 1');
RESET mlcache.fault_points;
RESET synchronous_commit;

DROP TABLE account;
DROP FUNCTION again;
\i :end
