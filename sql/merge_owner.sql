-- Merged changes are written as the table's owner would write them, whoever asks.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set merge :abs_srcdir '/sql/include/merge.psql'
\i :merge
SET client_min_messages = warning;
CREATE ROLE mlctest_owner;
GRANT USAGE ON FOREIGN SERVER redis TO mlctest_owner;
CREATE SCHEMA aside AUTHORIZATION mlctest_owner;
SET ROLE mlctest_owner;
CREATE TABLE aside.seen (what text);
CREATE TABLE t (id int PRIMARY KEY, n int CHECK (n >= 0), at timestamptz);
INSERT INTO t VALUES (1, 0);
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
	INSERT INTO seen VALUES (concat_ws(' | ', current_user, NEW.at, nullif(current_setting('shop.tenant', true), '')));
	RETURN NULL;
END $$;
CREATE TRIGGER note AFTER INSERT OR UPDATE ON t FOR EACH ROW EXECUTE FUNCTION note();
SELECT key FROM mlcache.attach('t', 't:{id}', merge => '{"n": "sum", "at": "last", "insert": true}');
RESET ROLE;
\set seen 'DELETE FROM aside.seen RETURNING what'
\set write 'SELECT mlcache.merge(''t:1'', ''{"at": "2026-06-01 12:00+00"}'')'

-- The role in the database comes before the role, and that before the database.
-- Settings of the caller and of the flusher's own role do not count.
ALTER DATABASE :DBNAME SET search_path = aside;
ALTER DATABASE :DBNAME SET TimeZone = 'Asia/Tokyo';
ALTER ROLE CURRENT_USER SET shop.tenant = 'flusher';
CREATE TEMP TABLE seen (what text);
SET shop.tenant = 'caller';
SET DateStyle = 'SQL, DMY';
SELECT mlcache.flush('t');
:write;
SELECT mlcache.flush('t');
:seen;
ALTER ROLE mlctest_owner SET TimeZone = 'America/New_York';
ALTER ROLE mlctest_owner SET DateStyle = German;
ALTER ROLE mlctest_owner SET default_transaction_read_only = on;
:write;
SELECT mlcache.flush('t');
:seen;
ALTER ROLE mlctest_owner RESET DateStyle;
ALTER ROLE mlctest_owner IN DATABASE :DBNAME SET TimeZone = 'Europe/Paris';
:write, mlcache.flush('t');
:seen;
ALTER ROLE mlctest_owner SET shop.tenant = 'owner';
SET mlcache.merge_queue_limit = 0;
:write;
RESET mlcache.merge_queue_limit;
:seen;
SELECT mlcache.merge('t:1', '{"n": -1}'), mlcache.flush('t');
SELECT mlcache.retry(id, '{"n": 1}') FROM mlcache.rejected;
:seen;
SELECT current_setting('TimeZone'), current_setting('shop.tenant'), (SELECT count(*) FROM pg_temp.seen);
DROP TRIGGER note ON t;

-- Deferred triggers run as the owner, too.  merge() leaves the caller's constraints deferred.
CREATE CONSTRAINT TRIGGER note AFTER UPDATE ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION note();
CREATE TABLE child (id int UNIQUE INITIALLY DEFERRED);
BEGIN;
SET LOCAL mlcache.merge_queue_limit = 0;
INSERT INTO child VALUES (1), (1);
SELECT mlcache.merge('t:1', '{"n": 1}');
DELETE FROM child;
COMMIT;
SELECT mlcache.merge('t:2', '{"n": -5}'), mlcache.flush('t');
INSERT INTO t VALUES (2, 5);
SELECT mlcache.retry(id) FROM mlcache.rejected;
:seen;
DROP TRIGGER note ON t;

-- The check of a domain warns of any role but the owner, and may need its search_path.
SET ROLE mlctest_owner;
CREATE FUNCTION aside.is_owner() RETURNS boolean LANGUAGE sql AS $$ SELECT current_user = 'mlctest_owner' $$;
CREATE FUNCTION vet(word text) RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
	IF word = 'c' THEN
		RETURN is_owner();
	ELSIF current_user <> 'mlctest_owner' THEN
		RAISE WARNING 'the check runs as %', current_user;
	END IF;
	RETURN word <> 'bad';
END $$;
CREATE DOMAIN word AS text CHECK (shop.vet(VALUE));
CREATE TYPE pair AS (w word, at timestamptz);
CREATE TABLE route (steps word[] PRIMARY KEY, words word[], one word, two pair, name text NOT NULL DEFAULT '');
SELECT key FROM mlcache.attach('route', 'route:{steps}',
	merge => '{"words": "union", "one": "last", "two": "last", "name": "last", "insert": true}');
RESET ROLE;
SELECT mlcache.merge('route:%7Ba%7D', '{"words": ["b"], "one": "c", "two": {"w": "d", "at": "01/02/2026 10:00"}}');
SELECT mlcache.get('route:%7Ba%7D');
SELECT mlcache.flush('route');
BEGIN;
SELECT mlcache.merge('route:%7Ba%7D', '{"one": "loser"}');
UPDATE route SET name = 'x', one = one;
COMMIT;
SELECT mlcache.flush('route');
SELECT mlcache.undo(id) FROM mlcache.conflicts;
DELETE FROM route RETURNING one;

-- What can never be written is refused at once.
SELECT mlcache.merge('route:%7Ba%7D', '{"one": "bad"}');
SELECT mlcache.merge('route:%7Ba%7D', '{"name": null}');
CREATE TABLE keyless (id int UNIQUE, n int);
CREATE PUBLICATION mlctest FOR TABLE keyless;
SELECT mlcache.attach('keyless', 'keyless:{id}', merge => '{"n": "sum", "insert": true}');
DROP PUBLICATION mlctest;
SELECT mlcache.merge('t:1', '{"n": 1}'), mlcache.flush('t');
REVOKE UPDATE ON t FROM mlctest_owner;
\set VERBOSITY default
SELECT mlcache.merge('t:1', '{"n": 1}');
GRANT SELECT, UPDATE ON shop.t TO mlctest_owner;

-- An error shows a role no more of the row than it may read.
CREATE ROLE mlctest_app;
GRANT SELECT (id, n), UPDATE (n) ON t TO mlctest_app;
SET mlcache.merge_queue_limit = 0;
SET ROLE mlctest_app;
\set SHOW_CONTEXT never
SELECT mlcache.merge('t:1', '{"n": -100}');
RESET ROLE;
ALTER DATABASE :DBNAME RESET search_path;
ALTER DATABASE :DBNAME RESET TimeZone;
ALTER ROLE CURRENT_USER RESET shop.tenant;
:done
DROP OWNED BY mlctest_owner;
DROP ROLE mlctest_owner, mlctest_app;
\set end :abs_srcdir '/sql/include/end.psql'
\i :end
