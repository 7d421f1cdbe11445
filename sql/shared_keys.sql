-- Tables of different owners under one key: nobody reads the other's rows.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\pset format unaligned
\pset tuples_only on
SET client_min_messages = warning;
CREATE ROLE mlctest_forum;
CREATE ROLE mlctest_payroll;
GRANT USAGE ON FOREIGN SERVER redis TO mlctest_forum, mlctest_payroll;
GRANT USAGE ON SCHEMA mlctest TO PUBLIC;
CREATE TABLE member (id int PRIMARY KEY, nick text);
CREATE TABLE employee (id int PRIMARY KEY, salary int);
ALTER TABLE member OWNER TO mlctest_forum;
ALTER TABLE employee OWNER TO mlctest_payroll;
INSERT INTO member VALUES (1, 'one');
CREATE FUNCTION mlctest.await_entry(key text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
	FOR i IN 1 .. 3000 LOOP
		EXIT WHEN redis('EXISTS ' || key) = '1';
		PERFORM pg_sleep(0.02);
	END LOOP;
	RETURN redis('GET ' || key);
END
$$;

-- a younger rule has the key loaded again, but by the oldest
SET ROLE mlctest_forum;
SELECT FROM mlcache.attach('member', 'user:{id}');
SET ROLE mlctest_payroll;
SELECT FROM mlcache.attach('employee', 'user:{id}', action => 'refresh');
RESET ROLE;
SELECT armed();
INSERT INTO employee VALUES (1, 91000);
SELECT await_entry('user:1');
SET ROLE mlctest_forum;
SELECT mlcache.get('user:1');
SET ROLE mlctest_payroll;
SELECT mlcache.get('user:1');
RESET ROLE;

-- the keys pass to the other rule, and then to a new one, while the relay lags
SELECT FROM mlcache.pause('redis');
SELECT paused();
BEGIN;
SELECT mlcache.detach('member'), mlcache.detach('employee');
SELECT FROM mlcache.attach('employee', 'user:{id}');
COMMIT;
\i :another_session
SET ROLE mlctest_payroll;
SELECT mlcache.get('user:1');
RESET ROLE;
SELECT FROM mlcache.resume('redis');
SELECT armed();
SELECT mlcache.get('user:1'), (mlcache.last_read()).source <> 'row' AS cached;
SELECT FROM mlcache.pause('redis');
SELECT paused();
SELECT mlcache.detach('employee');
SET ROLE mlctest_forum;
SELECT FROM mlcache.attach('member', 'user:{id}');
\i :another_session
SET ROLE mlctest_forum;
SELECT mlcache.get('user:1');
RESET ROLE;
SELECT redis('GET user:1');
SELECT FROM mlcache.resume('redis');
SELECT armed();

-- a loader no longer reads what it did, so its old copies are not for its new readers
CREATE VIEW pay AS SELECT * FROM employee;
CREATE TABLE desk AS SELECT 1 AS id;
ALTER TABLE desk ADD PRIMARY KEY (id);
GRANT SELECT ON desk TO mlctest_forum;
CREATE FUNCTION note(int) RETURNS text LANGUAGE sql STABLE RETURN (SELECT pay::text FROM pay WHERE id = $1);
SELECT FROM mlcache.attach('desk', 'desk:{id}', loader => 'SELECT to_json(note($1))');
SELECT FROM mlcache.attach('employee', 'desk:{id}');
SELECT armed();
SELECT mlcache.get('desk:1');
SELECT FROM mlcache.pause('redis');
SELECT paused();
CREATE OR REPLACE FUNCTION note(int) RETURNS text LANGUAGE sql STABLE RETURN 'nothing';
\i :another_session
SET ROLE mlctest_forum;
SELECT mlcache.get('desk:1');
RESET ROLE;
SELECT redis('GET desk:1');
SELECT FROM mlcache.resume('redis');
SELECT mlcache.detach('employee', 'desk:{id}');
DROP TABLE desk;
DROP VIEW pay;

DROP OWNED BY mlctest_forum, mlctest_payroll;
DROP ROLE mlctest_forum, mlctest_payroll;
\i :end
