-- Fencing across paths and modes, who the guard runs as, and locks that must not
-- be given away or lost in silence.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set VERBOSITY terse
\pset format unaligned
\pset tuples_only on
CREATE FUNCTION held() RETURNS text LANGUAGE sql AS $$
	SELECT string_agg(concat_ws(' ', name, mode, scope), ', ' ORDER BY name COLLATE "C") FROM mlcache.locks
$$;
CREATE FUNCTION forget(name text) RETURNS text LANGUAGE sql AS $$
	SELECT redis('DEL "mlc:lock:' || mlcache.lock_namespace() || '|' || name || '"')
$$;

-- a newer token above or below refuses; one beside does not
SELECT mlcache.fence_check('a:1:x', 20);
SELECT mlcache.fence_check('a', 19);
SELECT mlcache.fence_check('a:1', 19);
SELECT mlcache.fence_check(name, 5) FROM unnest('{a:2, a:10, a:1:y, ab, a;}'::text[]) name;
SELECT mlcache.fence_check('a', 21);
SELECT mlcache.fence_check('a:1:x', 20);
SELECT mlcache.fence_check('a:3', 20);
SELECT mlcache.fence_check('a:3', 21);
SELECT * FROM mlcache.fence ORDER BY name COLLATE "C";

-- sharers do not refuse each other, but they and exclusive holders do
SELECT mlcache.lock_token() AS x1, mlcache.lock_acquire_xact('s', shared => true) AS s1,
	mlcache.lock_token(shared => true) AS s2, mlcache.lock_token() AS x2 \gset
SELECT mlcache.fence_check('s', :s2), mlcache.fence_check('s', :s1), mlcache.fence_check('s:1', :s1);
SELECT mlcache.fence_check('s', :s2);
SELECT count(*) FROM mlcache.fence_shared;
SELECT mlcache.fence_check('s', :x1);
SELECT mlcache.fence_check('s:2', :x1);
SELECT mlcache.fence_check('s:2', :x2);
SELECT mlcache.fence_check('s', :s2);

-- a check in a read-only transaction counts, and the transaction stays read-only
SELECT mlcache.lock_token() AS before \gset
BEGIN READ ONLY;
SELECT mlcache.fence_check('ro:1', mlcache.lock_acquire_xact('ro:1'));
SAVEPOINT s;
DELETE FROM mlcache.fence;
ROLLBACK TO s;
COMMIT;
BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY DEFERRABLE;
SELECT mlcache.fence_check('ro:2', mlcache.lock_acquire_xact('ro:2', shared => true));
SHOW transaction_read_only;
COMMIT;
SELECT mlcache.fence_check('ro:1', :before);
SELECT mlcache.fence_check('ro:2', :before);

-- a session is not its own rival
BEGIN;
SELECT mlcache.lock_acquire_xact('o:1') AS below, mlcache.lock_acquire_xact('o') AS above \gset
SELECT mlcache.fence_check('o', :above), mlcache.fence_check('o:1', :below);
COMMIT;

-- the guard renders as the writer, who needs no right on fence_check
CREATE ROLE mlctest_writer;
CREATE TYPE mood AS ENUM ('a');
CREATE FUNCTION mood_json(mood) RETURNS json LANGUAGE sql AS 'SELECT to_json(current_user::text)';
CREATE CAST (mood AS json) WITH FUNCTION mood_json(mood);
CREATE TABLE job (note text, m mood, day timestamp, token numeric);
CREATE TRIGGER guard BEFORE INSERT OR DELETE ON job
	FOR EACH ROW EXECUTE FUNCTION mlcache.fence_guard('job:{note}:{m}:{day}', 'token');
GRANT ALL ON job TO mlctest_writer;
SET ROLE mlctest_writer;
INSERT INTO job VALUES ('{m}', 'a', '2020-01-02', 7), (NULL, NULL, NULL, 7);
INSERT INTO job VALUES (NULL, NULL, NULL, 6);
DELETE FROM job RETURNING token;
SELECT mlcache.fence_check('job', 8);
RESET ROLE;
SELECT name FROM mlcache.fence WHERE name LIKE 'job%' ORDER BY name COLLATE "C";
CREATE OR REPLACE TRIGGER guard BEFORE INSERT ON job
	FOR EACH ROW EXECUTE FUNCTION mlcache.fence_guard('job:{id}', 'token');
INSERT INTO job DEFAULT VALUES;
CREATE OR REPLACE TRIGGER guard BEFORE INSERT ON job EXECUTE FUNCTION mlcache.fence_guard('job', 'token');
INSERT INTO job DEFAULT VALUES;

-- escalation keeps what was taken before the savepoint
SET mlcache.lock_escalation_threshold = 2;
BEGIN;
SELECT count(mlcache.lock_acquire_xact('p:1'));
SAVEPOINT s;
SELECT count(mlcache.lock_acquire_xact('p:' || i)) FROM generate_series(2, 4) i;
SELECT held();
ROLLBACK TO s;
SELECT held();
-- a shared path does not stand for exclusive locks
SELECT count(mlcache.lock_acquire_xact('p:' || i, shared => i > 2)) FROM generate_series(2, 5) i;
SELECT held();
-- nor is it taken a second time
SELECT count(mlcache.lock_acquire_xact('p:6'));
SELECT held();
COMMIT;
SELECT held();
-- escalation does not hide a loss
BEGIN;
SELECT count(mlcache.lock_acquire_xact('q:' || i, '1 h')) FROM generate_series(1, 2) i;
SELECT forget('q:1');
SELECT count(mlcache.lock_acquire_xact('q:3'));
COMMIT;
RESET mlcache.lock_escalation_threshold;

-- a transaction's lock below a session's path lasts as long as the transaction
SELECT count(mlcache.lock_acquire('r'));
BEGIN;
SELECT count(mlcache.lock_acquire_xact('r:1'));
SELECT mlcache.lock_release('r');
SELECT held(), count(*) FROM mlcache.lock_holders('r');
COMMIT;
SELECT held();

-- a loss is told at the next use, long before the keeper would notice
BEGIN;
SELECT mlcache.lock_acquire_xact('l', '1 h') > 0, forget('l');
COMMIT;
SELECT count(mlcache.lock_acquire(name, '1 h')) FROM unnest('{l1, l2, l3, l4, l4}'::text[]) name;
BEGIN;
SELECT count(forget(name)) FROM mlcache.locks;
ROLLBACK;
SELECT mlcache.fence_check(name, token) FROM mlcache.locks WHERE name = 'l1';
SELECT mlcache.lock_acquire('l2') > 0;
SELECT mlcache.lock_acquire('l3:below') > 0;
SELECT mlcache.lock_release('l4');
SELECT pg_advisory_unlock_all();

-- lock_timeout ends a wait for a program
SELECT redis('FCALL mlc_lock 0 ' || mlcache.lock_namespace() || ' t outside X 600000 0');
SET lock_timeout = '50 ms';
SELECT mlcache.lock_acquire('t', wait => '20 s');
\echo :SQLSTATE
SET lock_timeout = '1 min';
SELECT mlcache.lock_acquire('t', wait => '50 ms') IS NULL;
RESET lock_timeout;
SELECT redis('FCALL mlc_unlock 0 ' || mlcache.lock_namespace() || ' t outside');

DROP TABLE job;
DROP CAST (mood AS json);
DROP FUNCTION held, forget, mood_json;
DROP TYPE mood;
DROP ROLE mlctest_writer;
\i :end
