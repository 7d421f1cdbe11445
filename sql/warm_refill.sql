-- warm() fills what can be filled, and is not counted as reading.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\pset format unaligned
\pset tuples_only on
SET client_min_messages = warning;

-- Five categories have many rows, and one has a single row.
CREATE TABLE item (id int PRIMARY KEY, category int);
INSERT INTO item SELECT g, CASE g WHEN 50 THEN 9 ELSE g % 5 END FROM generate_series(1, 250) g;
SELECT (mlcache.attach('item', key => 'category:{category}')).key;
SELECT (mlcache.attach('item', key => 'item:{id}')).key;
SELECT armed();
SELECT FROM mlcache.reset_stats();
RESET client_min_messages;
SELECT mlcache.warm('item');
SET client_min_messages = warning;
SELECT redis('GET category:9');
SELECT sum(hits_l1 + hits_l2 + misses + bypassed), sum(fills) FROM mlcache.stat_rules;

-- Redis has lost entries that L1 still has.
SELECT redis('DEL item:1 item:2 mlc:{item:2}');
SELECT mlcache.get('item:1');
SELECT source FROM mlcache.last_read();
SELECT mlcache.warm('item');
SELECT redis('EXISTS item:1 item:2');
SELECT sum(hits_l1), sum(hits_l2 + misses + bypassed) FROM mlcache.stat_rules;

-- Other errors of a loader are the caller's to see.
SELECT (mlcache.attach('item', key => 'share:{id}', loader => 'SELECT 1 / ($1 - 3)')).key;
\set VERBOSITY terse
SELECT mlcache.warm('item');

DROP TABLE item;
\i :end
