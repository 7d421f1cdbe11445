-- Row security that came unnoticed decides on each write of merge().
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set merge :abs_srcdir '/sql/include/merge.psql'
\i :merge
SET client_min_messages = warning;
CREATE ROLE mlctest_owner;
CREATE ROLE mlctest_app IN ROLE mlcache_writer;
GRANT USAGE ON FOREIGN SERVER redis TO mlctest_owner;
SET ROLE mlctest_owner;
CREATE TABLE t (id int PRIMARY KEY, tenant text DEFAULT 'a', n int DEFAULT 0, s text, writer text);
CREATE FUNCTION sign() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.writer = current_user; RETURN NEW; END';
CREATE TRIGGER sign BEFORE INSERT OR UPDATE ON t FOR EACH ROW EXECUTE FUNCTION sign();
INSERT INTO t VALUES (1, 'a'), (2, 'b');
SELECT key FROM mlcache.attach('t', 't:{id}', merge => '{"n": "sum", "s": "last", "insert": true}');
RESET ROLE;

-- The role may see a rejected change of the table while that has no row security.
GRANT SELECT (id), UPDATE (n, s) ON t TO mlctest_app;
SET ROLE mlctest_app;
SELECT mlcache.merge('t:1', '{"s": "x"}'), mlcache.merge('t:3', '{"s": "x"}');
SELECT mlcache.flush('t');
SELECT count(*) FROM mlcache.rejected;
RESET ROLE;
GRANT ALL ON t TO mlctest_app;
SET ROLE mlctest_app;
SELECT count(*) FROM mlcache.rejected;
RESET ROLE;

SET mlcache.fault_points = 'ddl-tables=skip';
ALTER TABLE t ENABLE ROW LEVEL SECURITY;
RESET mlcache.fault_points;
CREATE POLICY reads ON t FOR SELECT USING (true);
CREATE POLICY inserts ON t FOR INSERT WITH CHECK (id < 5);
CREATE POLICY updates ON t FOR UPDATE USING (tenant = (SELECT current_setting('shop.tenant', true)));
SET ROLE mlctest_app;
SET shop.tenant = 'a';
SELECT count(*) FROM mlcache.rejected;
SELECT mlcache.merge('t:1', '{"n": 1}');
SELECT mlcache.merge('t:2', '{"n": 1}');
SELECT mlcache.merge('t:4', '{"n": 1}');
SELECT mlcache.merge('t:5', '{"n": 1}');
SELECT mlcache.flush('t');
SELECT id, n, writer FROM t ORDER BY id;
RESET ROLE;
:done
DROP OWNED BY mlctest_owner;
DROP ROLE mlctest_owner, mlctest_app;
\set end :abs_srcdir '/sql/include/end.psql'
\i :end
