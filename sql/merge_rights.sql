-- merge() allows what an UPDATE would, and the flusher acts as the table's owner.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set merge :abs_srcdir '/sql/include/merge.psql'
\i :merge
SET client_min_messages = warning;
CREATE ROLE mlctest_owner;
CREATE ROLE mlctest_app IN ROLE mlcache_writer;
GRANT USAGE ON FOREIGN SERVER redis TO mlctest_owner;
\set attach 'mlcache.attach(regclass, text, text, text, interval, name[], text, text, text, text, text, interval, name[], interval)'
REVOKE ALL ON FUNCTION :attach FROM PUBLIC;
SET ROLE mlctest_owner;
CREATE TABLE t (id int PRIMARY KEY, tenant text DEFAULT 'a', n int DEFAULT 0, s text, writer text);
INSERT INTO t VALUES (1, 'a'), (2, 'b');
CREATE FUNCTION sign() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.writer = current_user; RETURN NEW; END';
CREATE TRIGGER sign BEFORE INSERT OR UPDATE ON t FOR EACH ROW EXECUTE FUNCTION sign();
SELECT key FROM mlcache.attach('t', 't:{id}', merge => '{"n": "sum", "s": "last", "insert": true}');
RESET ROLE;
GRANT ALL ON FUNCTION :attach TO mlctest_owner;
SET ROLE mlctest_owner;
SELECT key FROM mlcache.attach('t', 't:{id}', merge => '{"n": "sum", "s": "last", "insert": true}');

-- Privileges, column by column.
SET ROLE mlctest_app;
SELECT mlcache.merge('t:1', '{"s": "x"}');
SELECT mlcache.flush('t');
RESET ROLE;
GRANT SELECT (id), UPDATE (n, s) ON t TO mlctest_app;
SET ROLE mlctest_app;
SELECT mlcache.merge('t:1', '{"n": 1}');
SELECT mlcache.merge('t:1', '{"s": "x"}'), mlcache.merge('t:3', '{"s": "x"}');
SELECT mlcache.flush('t');
SELECT count(*) FROM mlcache.rejected;
SELECT mlcache.retry(1);
RESET ROLE;
SELECT id, key, error FROM mlcache.rejected;
TABLE t ORDER BY id;

-- With a full queue the row is written at once, as the owner.
SET mlcache.merge_queue_limit = 0;
SET ROLE mlctest_app;
SELECT mlcache.merge('t:2', '{"s": "y"}');
RESET ROLE;
RESET mlcache.merge_queue_limit;
SELECT s, writer FROM t WHERE id = 2;

-- Row security is refused.
GRANT ALL ON t TO mlctest_app;
ALTER TABLE t ENABLE ROW LEVEL SECURITY;
:done
DROP OWNED BY mlctest_owner;
DROP ROLE mlctest_owner, mlctest_app;
\set end :abs_srcdir '/sql/include/end.psql'
\i :end
