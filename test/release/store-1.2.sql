-- What a user of 1.2 has stored beside that: watched tables, and a document that uses read sets.
SET client_min_messages = warning;
CREATE TABLE stock (id int PRIMARY KEY, n int);
CREATE SCHEMA depot;
CREATE TABLE depot.bin (id int PRIMARY KEY, n int) PARTITION BY RANGE (id);
CREATE TABLE depot.first_bins PARTITION OF depot.bin FOR VALUES FROM (0) TO (10);
INSERT INTO stock VALUES (1, 0);
INSERT INTO depot.bin VALUES (1, 0);
SELECT mlcache.watch('stock'), mlcache.watch_schema('depot');
SELECT mlcache.attach_query('product:stock:{id}', 'SELECT max(n) AS n FROM stock WHERE id <= {id}', shape => 'row');

GRANT SELECT ON stock TO app;
CREATE VIEW my_watched AS SELECT * FROM mlcache.watched;
