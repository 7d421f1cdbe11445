-- A key passes from one owner's table to another's while the relay lags, with switches.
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
INSERT INTO employee VALUES (1, 91000);
SET ROLE mlctest_forum;
SELECT FROM mlcache.attach('member', 'user:{id}');
SET ROLE mlctest_payroll;
SELECT FROM mlcache.attach('employee', 'user:{id}', action => 'refresh');
RESET ROLE;
ALTER SYSTEM SET mlcache.read_set_timeout = 0;
SELECT FROM pg_reload_conf();
SELECT armed();
SELECT mlcache.get('user:1');
SELECT redis('GET user:1');

-- without the safeguard, the new rule's readers get the old rule's copy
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
SET mlcache.fault_points = 'get-succession=skip';
SELECT mlcache.get('user:1');
RESET mlcache.fault_points;
SELECT FROM mlcache.resume('redis');
SELECT armed();
SELECT mlcache.get('user:1'), (mlcache.last_read()).source <> 'row' AS cached;

-- the safeguard holds when shared memory has no room for the counters of another rule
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
SET mlcache.fault_points = 'rule-stat-room=skip,read-own-commit=skip';
SELECT mlcache.detach('member');
SET ROLE mlctest_forum;
SELECT FROM mlcache.attach('member', 'user:{id}');
SELECT mlcache.get('user:1');
RESET ROLE;
RESET mlcache.fault_points;
SELECT FROM mlcache.resume('redis');
SELECT armed();

ALTER SYSTEM RESET mlcache.read_set_timeout;
SELECT FROM pg_reload_conf();
DROP OWNED BY mlctest_forum, mlctest_payroll;
DROP ROLE mlctest_forum, mlctest_payroll;
\i :end
