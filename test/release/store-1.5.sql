-- What a user of 1.5 has stored beside that: rules for an application's own cache, a table
-- whose sum is maintained, and views of the new functions.
SET client_min_messages = warning;
CREATE TABLE article (id int PRIMARY KEY, shop int NOT NULL, n int);
INSERT INTO article VALUES (1, 7, 0);
SELECT mlcache.attach('article', 'product:own_{shop}_{id}', action => 'delete');
SELECT mlcache.attach_query('product:articles', 'SELECT * FROM article', 'delete');
SELECT mlcache.attach('article', 'product:rails:{id}');
SELECT mlcache.attach('article', 'product:laravel:{id}');

CREATE TABLE turnover AS SELECT 0 AS n FROM generate_series(1, 200000);

CREATE VIEW my_preview AS
	SELECT * FROM mlcache.preview('article', 'product:seen_{id}', timeout => '60 s');
CREATE VIEW my_verify AS SELECT * FROM mlcache.stat_result_verify;
