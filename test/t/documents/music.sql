-- Releases in the manner of MusicBrainz: 40 rows a table, found by a UUID.
CREATE TABLE artist (id int PRIMARY KEY, name varchar);
CREATE TABLE artist_credit_name (id int PRIMARY KEY, artist_credit int, artist int);
CREATE TABLE release (id int PRIMARY KEY, gid uuid UNIQUE, name varchar, artist_credit int);
CREATE TABLE label (id int PRIMARY KEY, name varchar);
CREATE TABLE release_label (id int PRIMARY KEY, release int, label int);
CREATE TABLE medium (id int PRIMARY KEY, release int);
CREATE TABLE track (id int PRIMARY KEY, medium int, recording int);
CREATE TABLE recording (id int PRIMARY KEY, name varchar, artist_credit int);

INSERT INTO artist SELECT n, 'artist ' || n FROM generate_series(1, 40) n;
INSERT INTO artist_credit_name SELECT id, id, id FROM artist;
INSERT INTO release SELECT id, md5(id::text)::uuid, 'release ' || id, id FROM artist;
INSERT INTO label SELECT id, 'label ' || id FROM artist;
INSERT INTO release_label SELECT id, id, id FROM artist;
INSERT INTO medium SELECT id, id FROM artist;
INSERT INTO track SELECT id, id, id FROM artist;
INSERT INTO recording SELECT id, 'recording ' || id, 41 - id FROM artist;

CREATE FUNCTION credit(int) RETURNS text STABLE LANGUAGE sql AS $$
	SELECT string_agg(a.name, ' & ' ORDER BY n.id)
	FROM artist_credit_name n JOIN artist a ON a.id = n.artist WHERE n.artist_credit = $1
$$;

CREATE VIEW release_page AS
WITH tracks AS (
	SELECT t.medium, jsonb_agg(jsonb_build_array(c.name, credit(c.artist_credit)) ORDER BY t.id) AS list
	FROM track t JOIN recording c ON c.id = t.recording GROUP BY t.medium)
SELECT r.gid, r.name, credit(r.artist_credit) AS artist, media.list AS media,
	ARRAY(SELECT name FROM label WHERE id IN (SELECT label FROM release_label WHERE release = r.id)
		  ORDER BY name) AS labels
FROM release r, LATERAL (
	SELECT jsonb_agg(tracks.list ORDER BY m.id) AS list
	FROM medium m LEFT JOIN tracks ON tracks.medium = m.id WHERE m.release = r.id) media;
