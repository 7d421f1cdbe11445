-- A relay that is no longer needed goes, also when its Redis is out of reach; one that
-- comes after it reads WAL of before the extension was made anew.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/retire.psql'
\i :begin

CREATE EXTENSION mlcache;
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url :'redis_url', connect_timeout '60000', timeout '60000');
CREATE TABLE t (id int PRIMARY KEY);
SELECT mlcache.attach('t', key => 't:{id}');
SELECT mlcache.wait_applied(mlcache.last_commit_version(), '60 s');

-- paused when the last rule goes
SELECT mlcache.pause('redis');
DO $$
BEGIN
	WHILE (SELECT state FROM mlcache.stat_servers) IS DISTINCT FROM 'paused' LOOP
		PERFORM pg_sleep(0.01);
	END LOOP;
END
$$;
DROP TABLE t;
SELECT slot_goes();
DROP EXTENSION mlcache CASCADE;

-- the same names again
CREATE EXTENSION mlcache;
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url :'redis_url', connect_timeout '60000', timeout '60000');
CREATE TABLE t (id int PRIMARY KEY);
SELECT mlcache.attach('t', key => 't:{id}');
SELECT mlcache.wait_applied(mlcache.last_commit_version(), '60 s');

-- made anew while the slot still stands before the old one's end
SELECT mlcache.pause('redis');
DROP EXTENSION mlcache CASCADE;
CREATE EXTENSION mlcache;
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url :'redis_url', connect_timeout '60000', timeout '60000');
SELECT mlcache.attach('t', key => 't:{id}');
SELECT mlcache.wait_applied(mlcache.last_commit_version(), '60 s');
DROP TABLE t;
SELECT slot_goes();
\i :end
