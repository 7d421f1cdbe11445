-- merge() queues changes, and the flusher applies them.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set merge :abs_srcdir '/sql/include/merge.psql'
\i :merge
CREATE TABLE product (id int PRIMARY KEY, views bigint NOT NULL DEFAULT 0,
	stock int DEFAULT 10 CHECK (stock >= 0), title text, note text DEFAULT 'new');
INSERT INTO product VALUES (1, 0, 5, 'one'), (2, 0, 5, 'two');
SELECT key FROM mlcache.attach('product', key => 'product:{id}',
	merge => '{"views": "sum", "stock": "sum", "title": "last", "insert": true}');
SELECT mlcache.flush('product');
SELECT column_name, merge FROM mlcache.merge_rules ORDER BY 1;

-- Only what commits counts, beside plain updates.  A missing row is inserted.
BEGIN;
SELECT mlcache.merge('product:1', '{"views": 1, "title": "first"}');
SELECT xmax FROM product WHERE id = 1;
SAVEPOINT s;
SELECT mlcache.merge('product:1', '{"views": 100}');
ROLLBACK TO s;
SELECT mlcache.merge('product:1', '{"views": 2, "title": "second"}'), mlcache.merge('product:3', '{"stock": -1}');
COMMIT;
UPDATE product SET views = views + 10 WHERE id = 1;
SELECT pending_keys, oldest > '0' FROM mlcache.stat_writers WHERE writer = 'queue';
SELECT mlcache.flush('product');
TABLE product ORDER BY id;
SELECT pending_keys, number, batches, rows, refused FROM mlcache.stat_writers WHERE writer = 'queue';

-- flush() applies the transaction's own changes, and those of rows it has locked.
SELECT mlcache.merge('product:2', '{"views": 1}');
BEGIN;
UPDATE product SET views = views + 10 WHERE id = 2;
SELECT mlcache.merge('product:2', '{"views": 100}'), mlcache.flush('product');
SELECT views FROM product WHERE id = 2;
ROLLBACK;
SELECT mlcache.flush('product');
SELECT views FROM product WHERE id = 2;

-- Bad rows go alone, also where the constraint is deferred.
ALTER TABLE product ADD UNIQUE (title) DEFERRABLE INITIALLY DEFERRED;
SELECT count(mlcache.merge('product:' || i, '{"stock": -3}')) FROM generate_series(2, 40) i, generate_series(1, 2);
SELECT mlcache.merge('product:7', '{"title": "two"}'), mlcache.merge('product:1', '{"stock": 2147483647}');
SELECT mlcache.flush('product');
SELECT stock, count(*) FROM product GROUP BY 1 ORDER BY 1;
SELECT relation, key, writer, changes, sqlstate FROM mlcache.rejected ORDER BY key;
SELECT mlcache.retry(id) FROM mlcache.rejected WHERE key = 'product:2';
UPDATE product SET stock = 8 WHERE id = 2;
SELECT mlcache.retry(id) FROM mlcache.rejected WHERE key = 'product:2';
SELECT mlcache.retry(id, '{"title": "seven"}') FROM mlcache.rejected WHERE key = 'product:7';
DELETE FROM mlcache.rejected RETURNING key;
SELECT id, stock, title FROM product WHERE id IN (2, 7) ORDER BY id;

-- One bad change among the thousands of a row is rejected alone.
CREATE VIEW outcome AS SELECT count(*) AS entries, sum((changes ->> 'stock')::int) AS stock,
	sum((changes ->> 'views')::int) AS views FROM mlcache.rejected;
SELECT count(mlcache.merge('product:10', jsonb_build_object('views', 1, 'stock', CASE i WHEN 1234 THEN -9999 ELSE 1 END)))
FROM generate_series(1, 3000) i;
SELECT mlcache.flush('product');
SELECT views, stock FROM product WHERE id = 10;
TABLE outcome;
DELETE FROM mlcache.rejected;

-- A run on an item gets its stock in order, and spares its views.  Most of the
-- other sales are rejected together.
SELECT count(mlcache.merge('product:11', CASE i % 2 WHEN 0 THEN '{"views": 1}' ELSE '{"stock": -1}' END::jsonb))
FROM generate_series(1, 2000) i;
SELECT mlcache.flush('product');
SELECT views, stock FROM product WHERE id = 11;
SELECT entries <= 65, stock, views FROM outcome;
DELETE FROM mlcache.rejected;

-- Changes tie the title to the views and these to the stock, so all keep their order.
SELECT count(mlcache.merge('product:11', changes::jsonb)) FROM unnest(ARRAY['{"title": "a"}',
	'{"stock": 1}', '{"stock": -1, "views": 1}', '{"views": 1, "title": "b"}', '{"stock": -1}']) changes;
SELECT mlcache.flush('product');
SELECT views, stock, title FROM product WHERE id = 11;
DELETE FROM mlcache.rejected RETURNING changes;

-- Too many refused rows are divided only by their columns.
SELECT count(mlcache.merge('product:' || i, changes::jsonb))
FROM generate_series(101, 165) i, unnest(ARRAY['{"stock": -9}', '{"views": 1}', '{"stock": -9}']) changes;
SELECT mlcache.flush('product');
TABLE outcome;
DELETE FROM mlcache.rejected;

-- A change that its column's type will refuse hides no other from a read.
SELECT count(mlcache.merge('product:12', changes::jsonb))
FROM unnest(ARRAY['{"views": 5}', '{"stock": 1}', '{"stock": 2147483647}']) changes;
SELECT mlcache.get('product:12'), mlcache.flush('product'), mlcache.get('product:12');
DELETE FROM mlcache.rejected;

-- The later write wins, even if it writes what was there.
UPDATE product SET title = 'early' WHERE id = 1;
SELECT mlcache.merge('product:1', '{"title": null}'), mlcache.merge('product:2', '{"title": "loser", "views": 1}');
UPDATE product SET note = 'other column' WHERE id = 1;
UPDATE product SET title = 'two' WHERE id = 2;
SELECT mlcache.flush('product');
SELECT id, views, title FROM product WHERE id < 3 ORDER BY id;
SELECT key, column_name, lost, won, lost_at < won_at FROM mlcache.conflicts;
SELECT mlcache.undo(id) FROM mlcache.conflicts;
SELECT title, (SELECT count(*) FROM mlcache.conflicts) FROM product WHERE id = 2;

-- A DELETE takes the earlier changes with it, and leaves the later ones.
SELECT mlcache.merge('product:1', '{"views": 1}'), mlcache.merge('product:2', '{"views": 1}');
DELETE FROM product;
SELECT mlcache.merge('product:2', '{"views": 5}');
SELECT mlcache.flush('product');
TABLE product;

-- Bad calls.
SELECT mlcache.merge('nothing:1', '{"views": 1}');
SELECT mlcache.merge('product:x', '{"views": 1}');
SELECT mlcache.merge('product:01', '{"views": 1}');
SELECT mlcache.merge('product:1', '{"note": "x"}');
SELECT mlcache.merge('product:1', '{"views": 1.5}');
SELECT mlcache.merge('product:1', '{"views": "NaN"}');
SELECT mlcache.merge('product:1', '{"views": null}');
SELECT mlcache.merge('product:1', '[1]');
SELECT mlcache.merge('product:1', NULL);
SELECT mlcache.undo(0);
SELECT mlcache.flush('pg_class');
BEGIN READ ONLY;
SELECT mlcache.merge('product:1', '{"views": 1}');
ROLLBACK;

-- Bad declarations.
CREATE TABLE t (id int PRIMARY KEY, n int, s text, p point, g int GENERATED ALWAYS AS (n) STORED);
SELECT mlcache.attach('t', 't:{id}', merge => '[]');
SELECT mlcache.attach('t', 't:{id}', merge => '{"x": "sum"}');
SELECT mlcache.attach('t', 't:{id}', merge => '{"n": "avg"}');
SELECT mlcache.attach('t', 't:{id}', merge => '{"s": "sum"}');
SELECT mlcache.attach('t', 't:{id}', merge => '{"s": "union"}');
SELECT mlcache.attach('t', 't:{id}', merge => '{"p": "least"}');
SELECT mlcache.attach('t', 't:{id}', merge => '{"id": "sum"}');
SELECT mlcache.attach('t', 't:{id}', merge => '{"g": "sum"}');
SELECT mlcache.attach('t', 't:{s}', merge => '{"n": "sum", "insert": true}');
SELECT mlcache.attach('t', 't:{id}', merge => '{"n": "sum"}', loader => 'SELECT n FROM t WHERE id = $1');
SELECT mlcache.attach('t', 'product:{id}', merge => '{"n": "sum"}');
SELECT mlcache.attach('product', 'again:{id}', merge => '{"views": "sum"}');

-- Calls by position still find the first form.
SELECT consistency, action, ttl FROM mlcache.attach('t', 't:{id}', 'weak', 'update', '1 h', '{id,n}');
:done
\set end :abs_srcdir '/sql/include/end.psql'
\i :end
