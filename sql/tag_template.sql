-- Tags that name columns.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set VERBOSITY terse
\pset format unaligned
\pset tuples_only on
CREATE TABLE role (film int, actor int, name text, PRIMARY KEY (film, actor));
SELECT id FROM mlcache.attach('role', tag => 'film:{film}');
SELECT id FROM mlcache.attach('role', tag => '[%] {name}-{actor}', filter => 'actor > 0');
SELECT mlcache.attach('role', tag => 'film:{flim}');
SELECT mlcache.attach('role', tag => repeat('{film}', 17));
ALTER TABLE role DROP film;
-- Fetches with each tag, and returns the tags that were not cached.
CREATE FUNCTION missed() RETURNS text[] LANGUAGE plpgsql AS $$
DECLARE
	tag text;
	tags text[] := '{}';
BEGIN
	PERFORM quiesce();
	FOREACH tag IN ARRAY ARRAY['film:7', 'film:8', '[%] a:b c-1', 'film:{film}', 'other'] LOOP
		PERFORM mlcache.fetch('page', 'SELECT 1', tags => ARRAY[tag]);
		IF (mlcache.last_read()).source NOT IN ('L1', 'L2') THEN
			tags := tags || tag;
		END IF;
	END LOOP;
	RETURN tags;
END $$;
SELECT armed(), missed(), missed();

INSERT INTO role VALUES (7, 1, 'a:b c');
SELECT missed();
SELECT listen() \gset
UPDATE role SET film = 8, name = NULL;
SELECT * FROM events();
SELECT missed();
DELETE FROM role;
SELECT missed();

-- where rows cannot be named, or are too many, all tags of the template go
TRUNCATE role;
SELECT missed();
INSERT INTO role SELECT 9, -generate_series(1, 10001);
SELECT missed();
-- also of what is set in the same batch, unless that came later
SELECT mlcache.pause('redis');
SELECT paused();
SELECT mlcache.set('earlier', 'x', tags => '{film:1}');
TRUNCATE role;
SELECT mlcache.set('later', 'x', tags => '{film:1}');
SELECT mlcache.resume('redis');
SELECT armed(), mlcache.get('earlier'), mlcache.get('later');

-- version 1.0 took braces that name no column
UPDATE mlcache.rule SET tag = 'film:{nothing}' WHERE id = 1;
ALTER TABLE role ADD more int;
SELECT listen() \gset
INSERT INTO role VALUES (1, 0), (2, 0);
SELECT * FROM events();

DROP TABLE role;
DROP FUNCTION missed;
\i :end
