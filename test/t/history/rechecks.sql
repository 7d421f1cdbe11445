-- The tables of rechecks.py.  Each writer raises the version just before its commit.
SELECT setseed(0.1);
CREATE FUNCTION some_value() RETURNS int RETURN nullif((random() * 41)::int, 41);
CREATE TABLE version AS SELECT 0 AS n;
CREATE TABLE a (id serial PRIMARY KEY, x int DEFAULT some_value(), y int DEFAULT some_value(), z bigint DEFAULT some_value(),
    body text DEFAULT left(md5(random()::text), 4), ends timestamptz DEFAULT now() + (random() * 30 - 5) * interval '1 s',
    kind text DEFAULT (random() * 4)::int,
    price numeric DEFAULT coalesce(round(nullif(some_value(), 7) / 8.0, (random() ^ 4 * 6)::int), CASE WHEN random() < 0.3 THEN 'NaN'::numeric END));
CREATE TABLE b (LIKE a INCLUDING ALL);
CREATE TABLE guarded (LIKE a INCLUDING ALL);
CREATE TABLE part (LIKE a INCLUDING DEFAULTS) PARTITION BY RANGE (x);
CREATE TABLE part_rest PARTITION OF part DEFAULT;
CREATE TABLE part_low (price numeric, y int, x int, kind text, ends timestamptz, body text, z bigint, id int NOT NULL);
ALTER TABLE part ATTACH PARTITION part_low FOR VALUES FROM (0) TO (20);
CREATE TABLE flood (n int);
CREATE INDEX ON a (x, y DESC);
CREATE INDEX ON a (ends);
CREATE INDEX ON b (y NULLS FIRST);
CREATE INDEX ON b (z) WHERE x < 20;
CREATE INDEX ON b (x, ends DESC);
CREATE INDEX ON part (y, z);
CREATE INDEX ON a (kind);
CREATE INDEX ON b (kind, ends);
CREATE INDEX ON part (kind);
INSERT INTO a SELECT FROM generate_series(1, 50);
INSERT INTO b SELECT FROM generate_series(1, 50);
INSERT INTO guarded SELECT FROM generate_series(1, 50);
INSERT INTO part SELECT FROM generate_series(1, 50);
CREATE TABLE quiet AS SELECT * FROM a LIMIT 25;
ANALYZE;

CREATE FUNCTION me() RETURNS int STABLE PARALLEL SAFE RETURN current_setting('app.me')::int;
CREATE FUNCTION least_after(n bigint) RETURNS int STABLE LANGUAGE plpgsql
    AS 'BEGIN RETURN (SELECT min(y) FROM b WHERE y > n); END';
CREATE FUNCTION unexpired(n int, at timestamptz DEFAULT now()) RETURNS bigint STABLE LANGUAGE plpgsql
    AS 'BEGIN RETURN (SELECT count(*) FROM a WHERE x < n AND ends > at AND ends <= at + ''9 s'' OR y = n AND ends > now()); END';
CREATE FUNCTION rows_below(n int) RETURNS SETOF a STABLE LANGUAGE plpgsql
    AS 'DECLARE r a; BEGIN FOR r IN SELECT * FROM a WHERE z < n ORDER BY x LOOP RETURN NEXT r; END LOOP; END';
ALTER TABLE guarded ENABLE ROW LEVEL SECURITY;
CREATE POLICY mine ON guarded USING (x < me() OR y IN (SELECT y FROM b WHERE z < (SELECT me())));
CREATE ROLE reader;
GRANT SET ON PARAMETER mlcache.fault_points TO reader;
GRANT SELECT ON ALL TABLES IN SCHEMA public TO reader;
SELECT mlcache.cache_results();
