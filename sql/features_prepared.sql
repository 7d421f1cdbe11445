-- Locks, unique indexes, free keys, rights and write-through in a prepared transaction.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin

-- a transaction that holds a lock cannot be prepared
CREATE FUNCTION held() RETURNS TABLE (name text, mode text, scope text, mine boolean, ttl interval, lost boolean)
LANGUAGE sql VOLATILE AS $$
	SELECT name, mode, scope, pid = pg_backend_pid(), ttl, lost FROM mlcache.locks ORDER BY name
$$;
BEGIN;
SELECT mlcache.lock_acquire_xact('x') IS NOT NULL AS had;
PREPARE TRANSACTION 'locks';
SELECT * FROM held();

-- nor can one that drops the unique index that a rule needs
CREATE TABLE t (id int PRIMARY KEY, a int NOT NULL UNIQUE, b int, c int);
CREATE UNIQUE INDEX t_bc ON t (b, c);
SET client_min_messages = warning;
SELECT (mlcache.attach('t', key => 'f:{b}:{c}', action => 'refresh')).action;
RESET client_min_messages;
SELECT armed();
BEGIN;
DROP INDEX t_bc;
PREPARE TRANSACTION 'unique';
\echo :SQLSTATE

-- a free key is set at COMMIT PREPARED
SELECT mlcache.set('greeting', 'four');
SELECT quiesce();
SELECT listen() \gset
BEGIN;
SELECT mlcache.set('greeting', 'six');
PREPARE TRANSACTION 'mlctest';
SELECT mlcache.get('greeting');
COMMIT PREPARED 'mlctest';
SELECT quiesce();
SELECT mlcache.get('greeting');
SELECT * FROM events();

-- an entry keeps the columns that it was made with, but a reader does not get a dropped one
\set VERBOSITY terse
\pset format unaligned
\pset tuples_only on
SET client_min_messages = warning;
CREATE ROLE regress_reader;
CREATE SCHEMA hr;
GRANT USAGE ON SCHEMA hr TO regress_reader;
CREATE TABLE hr.staff (id int PRIMARY KEY, name text, bonus int, debt int, salary int);
INSERT INTO hr.staff SELECT i, 'Ann', 600, 70 FROM generate_series(1, 2) i;
GRANT SELECT (id, name, salary, debt) ON hr.staff TO regress_reader;
SELECT (mlcache.attach('hr.staff', key => 'staff:{id}')).key;
SELECT armed();
CREATE FUNCTION read_all() RETURNS SETOF text LANGUAGE sql AS $$
	SELECT mlcache.get('staff:1') UNION ALL SELECT value FROM mlcache.mget('{staff:2}')
	UNION ALL SELECT mlcache.get_row(NULL::hr.staff, 1)::text
$$;
SELECT count(*) FROM (SELECT read_all() FROM generate_series(1, 2)) twice;
SELECT (mlcache.last_read()).source ~ '^L' AS cached;
SELECT FROM mlcache.pause('redis');
SELECT paused();
BEGIN;
ALTER TABLE hr.staff DROP bonus;
PREPARE TRANSACTION 'bonus';
COMMIT PREPARED 'bonus';
\i :another_session
SET ROLE regress_reader;
SELECT read_all();
RESET ROLE;
SELECT mlcache.resume('redis');
SELECT armed();

-- a strong rule does not write through
CREATE TABLE account (id int PRIMARY KEY, balance numeric, at timestamptz, note text, big text);
INSERT INTO account SELECT n, 100 * n, '2026-01-01 00:00Z' FROM generate_series(1, 9) n;
SELECT (mlcache.attach('account', key => 'account:{id}', consistency => 'strong', action => 'update',
	ttl => '1 h')).id > 0 AS attached;
SELECT armed();
SELECT mlcache.get('account:1') IS NOT NULL AS cached;
BEGIN;
UPDATE account SET balance = 11 WHERE id = 1;
PREPARE TRANSACTION 'strong_update';
COMMIT PREPARED 'strong_update';
SELECT quiesce();
SELECT redis('EXISTS account:1');

DROP FUNCTION held, read_all;
DROP TABLE t, account, hr.staff;
DROP SCHEMA hr;
DROP ROLE regress_reader;
\i :end
