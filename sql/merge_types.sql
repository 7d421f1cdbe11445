-- Merge rules on all kinds of columns and keys, in the table and in reads.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set merge :abs_srcdir '/sql/include/merge.psql'
\i :merge
SET client_min_messages = warning;
CREATE EXTENSION citext;
CREATE TYPE mood AS ENUM ('sad', 'fine', 'glad');
CREATE TYPE pair AS (a int, b text);
CREATE DOMAIN positive AS int CHECK (VALUE > 0);

-- Merges operands into a value.  Tells the result, and whether a read has shown
-- the same before the flush.
CREATE FUNCTION merged(type text, how text, start text, operands jsonb) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
	shown text;
	result text;
BEGIN
	EXECUTE format('CREATE TABLE v (id int PRIMARY KEY, "A "":}" %s); INSERT INTO v VALUES (1, %L)', type, start);
	PERFORM mlcache.attach('v', 'v:{id}', merge => jsonb_build_object('A ":}', how, 'insert', true));
	PERFORM mlcache.merge('v:1', jsonb_build_object('A ":}', o)) FROM jsonb_array_elements(operands) o;
	shown := mlcache.get('v:1');
	PERFORM mlcache.flush('v');
	EXECUTE 'SELECT quote_nullable("A "":}") FROM v' INTO result;
	result := concat_ws(' ', result, 'but shown as ' || nullif(shown, mlcache.get('v:1')), (SELECT error FROM mlcache.rejected));
	DROP TABLE v;
	RETURN result;
END
$$;
SELECT merged('int2', 'sum', '-30000', '[30000, 30000, "7", 1.0]');
SELECT merged('int8', 'sum', '9223372036854775800', '[9007199254740993, -9007199254740986]');
SELECT merged('numeric', 'sum', NULL, '[0.1, 0.2, 1e30]');
SELECT merged('numeric(4,2)', 'sum', '99', '[0.005, 0.005, 500, -500]');
SELECT merged('numeric(4,2)', 'sum', '99', '[1]');
SELECT merged('numeric(4,-2)', 'sum', '100', '[149, 149]');
SELECT merged('float8', 'sum', '1', '[0.1, 0.2]'), merged('float4', 'sum', 'Infinity', '[1]');
SET lc_monetary = 'C';
SELECT merged('money', 'sum', '1000', '[0.005, 0.005]');
SELECT merged('interval', 'sum', '1 day', '["1 month", "-90 s"]');
SELECT merged('positive', 'sum', '5', '[-2]'), merged('positive', 'sum', '5', '[-5]');
SELECT merged('mood', 'greatest', 'fine', '["glad", "sad"]'), merged('mood', 'least', NULL, '["glad", "sad"]');
SELECT merged('varchar(3) COLLATE "C"', 'greatest', 'B', '["a", "Z"]'), merged('citext', 'greatest', 'B', '["a", "Z"]');
SELECT merged('bool', 'greatest', 'f', '[true, false]'), merged('int[]', 'least', '{2}', '[[1, 9]]');
SELECT merged('text[] COLLATE "C"', 'union', '{z,z}', '[["a,\"\\", null, "NULL"], [], "{b,z}"]');
SELECT merged('mood[]', 'union', NULL, '[["glad", "sad", "glad"]]'), merged('int[]', 'union', '{}', '[[]]');
SELECT merged('jsonb', 'union', '{"a": 9, "n": {"x": 1}}', '[{"a": 10, "b": [1]}, {"a": null}]');
SELECT merged('jsonb', 'union', '[2]', '[[1, 2, {"a": 1}]]'), merged('jsonb', 'union', '[2]', '[{}]');
SELECT merged('int[]', 'union', '{}', '[[[1], [2]]]');
SELECT merged('int[]', 'last', '{}', '[[[1], [2]]]'), merged('pair', 'last', NULL, '[{"b": "x\")"}]');
SELECT merged('json', 'last', '1', '["a"]'), merged('point', 'last', NULL, '["(1,2)"]'), merged('bytea', 'last', '', '["\\x00ff"]');
SELECT merged('char(3)', 'last', '', '["a"]'), merged('regclass', 'last', NULL, '["v"]'), merged('text', 'last', 'a', '[null]');
SELECT merged('varchar(2)', 'last', '', '["abc"]');
SELECT length(merged('text', 'last', '', jsonb_build_array(string_agg(md5(i::text), '')))) FROM generate_series(1, 3000) i;

-- Operands mean what they mean to the session.
SET DateStyle = 'SQL, DMY';
SET TimeZone = 'Asia/Tokyo';
SELECT merged('timestamptz', 'greatest', '-infinity', '["02/03/2026 10:00", "03/02/2026"]');

-- A key of several columns, a partition with its own order of columns, new rows.
CREATE TABLE "Hit s" (day date, "Page" text, n int NOT NULL DEFAULT 100, s text DEFAULT 'x', PRIMARY KEY (day, "Page"))
	PARTITION BY RANGE (day);
CREATE TABLE hits (s text, n int NOT NULL, "Page" text NOT NULL, day date NOT NULL);
ALTER TABLE "Hit s" ATTACH PARTITION hits FOR VALUES FROM ('2026-01-01') TO ('2027-01-01');
SELECT key FROM mlcache.attach('"Hit s"', 'hit:{day}:{Page}', merge => '{"n": "sum", "s": "last", "insert": true}', columns => '{s,n}');
SELECT mlcache.flush('hits');
SELECT mlcache.merge('hit:2026-03-02:a%3A%27b', '{"n": 1}'), mlcache.merge('hit:2030-01-01:a', '{"n": 1}');
SELECT mlcache.get('hit:2026-03-02:a%3A%27b');
SELECT mlcache.flush('hits');
SELECT mlcache.merge('hit:2026-03-02:a%3A%27b', '{"n": 1, "s": "loser"}');
UPDATE "Hit s" SET s = 'x';
SELECT mlcache.get('hit:2026-03-02:a%3A%27b');
SELECT mlcache.flush('hits');
TABLE hits;
SELECT key, sqlstate FROM mlcache.rejected;

-- Two keys of one row.
CREATE TABLE word (w citext PRIMARY KEY, n int, s text);
INSERT INTO word VALUES ('old', 0);
SELECT key FROM mlcache.attach('word', 'word:{w}', merge => '{"n": "sum", "s": "last", "insert": true}');
SELECT count(mlcache.merge('word:' || w, '{"n": 1}')) FROM unnest('{old,OLD,Old}'::text[]) w;
SELECT mlcache.flush('word');
SELECT count(mlcache.merge('word:' || w, '{"n": 1}')) FROM unnest('{new,NEW}'::text[]) w;
SELECT mlcache.merge('word:OLD', '{"s": "loser"}');
UPDATE word SET s = 'winner';
SELECT mlcache.flush('word');
SELECT lower(w), n, s FROM word ORDER BY w;
:done
\set end :abs_srcdir '/sql/include/end.psql'
\i :end
