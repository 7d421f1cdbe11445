-- A rule takes USAGE on HTTP caches, too, whether it names them or goes to all.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\pset format unaligned
\pset tuples_only on
SET client_min_messages = warning;
CREATE ROLE mlctest_forum;
GRANT USAGE ON FOREIGN SERVER redis TO mlctest_forum;
CREATE TABLE member (id int PRIMARY KEY, nick text);
ALTER TABLE member OWNER TO mlctest_forum;

BEGIN;
CREATE SERVER edge FOREIGN DATA WRAPPER mlcache OPTIONS (url 'http://127.0.0.1:1/', kind 'varnish');
SET ROLE mlctest_forum;
SAVEPOINT s;
SELECT FROM mlcache.attach('member', 'page:{id}', servers => '{edge}');
ROLLBACK TO s;
SELECT FROM mlcache.attach('member', 'page:{id}');
ROLLBACK TO s;
SELECT FROM mlcache.attach_query('page:{id}', 'SELECT nick FROM member WHERE id = {id}');
ROLLBACK TO s;
SELECT key FROM mlcache.attach('member', 'page:{id}', servers => '{redis}');
ROLLBACK;

DROP OWNED BY mlctest_forum;
DROP ROLE mlctest_forum;
\i :end
