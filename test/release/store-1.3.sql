-- What a user of 1.3 has stored beside that: the result cache, with a table and a schema left out.
CREATE TABLE sale AS SELECT 0 AS n;
CREATE TABLE ledger AS SELECT 0 AS n;
CREATE SCHEMA archive;
CREATE TABLE archive.sale AS SELECT 0 AS n;
SELECT mlcache.cache_results(except_schemas => '{archive}', except_tables => '{ledger}');

CREATE VIEW my_results AS SELECT * FROM mlcache.stat_results;
CREATE VIEW my_result_totals AS SELECT * FROM mlcache.stat_result_totals;
