-- Ordinary migrations that leave the cache as it is.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\pset format unaligned
\pset tuples_only on
SET client_min_messages = warning;
CREATE TABLE ticket (id int PRIMARY KEY, seat text) PARTITION BY RANGE (id);
CREATE TABLE ticket_0 PARTITION OF ticket FOR VALUES FROM (0) TO (100);
SELECT FROM mlcache.attach('ticket', 'ticket:{id}', action => 'replicate');
SELECT FROM mlcache.attach('ticket', 'seats:{id}', loader => 'SELECT count(*) FROM ticket WHERE id = $1');
INSERT INTO ticket VALUES (1, 'A1');
SELECT listen() \gset

-- partitions without rows come and go, however that is written
CREATE TABLE ticket_1 (LIKE ticket INCLUDING ALL);
INSERT INTO ticket_1 VALUES (101);
DELETE FROM ticket_1;
ALTER TABLE ticket ATTACH PARTITION ticket_1 FOR VALUES FROM (100) TO (200);
CREATE TABLE ticket_2 (LIKE ticket INCLUDING ALL) PARTITION BY HASH (id);
CREATE TABLE ticket_2a PARTITION OF ticket_2 FOR VALUES WITH (modulus 1, remainder 0);
ALTER TABLE ticket ATTACH PARTITION ticket_2 FOR VALUES FROM (200) TO (300);
ALTER TABLE ticket DETACH PARTITION ticket_2;
ALTER TABLE ticket ATTACH PARTITION ticket_2 FOR VALUES FROM (200) TO (300);
CREATE TABLE ticket_3 PARTITION OF ticket FOR VALUES FROM (300) TO (400);
DROP TABLE ticket_3;
ALTER TABLE ticket_0 RENAME TO ticket_old;
ALTER TABLE ticket ADD IF NOT EXISTS seat text, DROP IF EXISTS missing;
SELECT * FROM events();
INSERT INTO ticket_1 VALUES (101);
INSERT INTO ticket_2a VALUES (201);
SELECT * FROM events();

-- these change only harmless columns of the catalogs
ALTER TABLE ticket ALTER seat SET STATISTICS 5, ALTER seat SET STORAGE MAIN, ALTER seat SET COMPRESSION pglz;
ALTER TABLE ticket_old ALTER seat SET (n_distinct = 2), ALTER seat SET NOT NULL, ALTER seat SET DEFAULT '';
GRANT SELECT (seat) ON ticket TO PUBLIC;
SELECT * FROM events();

-- one with rows takes the entries along, also if this transaction wrote them
BEGIN ISOLATION LEVEL REPEATABLE READ;
CREATE TABLE ticket_3 (LIKE ticket INCLUDING ALL);
INSERT INTO ticket_3 VALUES (301);
ALTER TABLE ticket ATTACH PARTITION ticket_3 FOR VALUES FROM (300) TO (400);
COMMIT;
SELECT * FROM events();
ALTER TABLE ticket DETACH PARTITION ticket_2;
SELECT * FROM events();
DROP TABLE ticket, ticket_2;

-- a key that the replica identity loses is captured by trigger from then on
CREATE TABLE book (isbn int PRIMARY KEY, id int NOT NULL, stock int);
INSERT INTO book VALUES (1, 1, 5);
SELECT capture FROM mlcache.attach('book', 'book:{isbn}');
SELECT listen() \gset
RESET client_min_messages;
BEGIN;
ALTER TABLE book DROP CONSTRAINT book_pkey;
ALTER TABLE book ADD PRIMARY KEY (isbn, id);
COMMIT;
SELECT capture FROM mlcache.rules;
ALTER TABLE book DROP CONSTRAINT book_pkey, ADD PRIMARY KEY (id), ADD UNIQUE (isbn);
UPDATE book SET isbn = 2;
SELECT * FROM events();

-- also where the identity goes with its index, or a new partition has none
CREATE TABLE shelf (id int PRIMARY KEY, code int NOT NULL);
CREATE UNIQUE INDEX shelf_code ON shelf (code);
ALTER TABLE shelf REPLICA IDENTITY USING INDEX shelf_code;
CREATE TABLE loan (id int, reader int) PARTITION BY LIST (id);
CREATE TABLE loan_1 PARTITION OF loan FOR VALUES IN (1);
ALTER TABLE loan_1 REPLICA IDENTITY FULL;
SET client_min_messages = warning;
SELECT (mlcache.attach('shelf', 'shelf:{code}')).capture, (mlcache.attach('loan', 'reader:{reader}')).capture;
RESET client_min_messages;
REINDEX INDEX CONCURRENTLY shelf_code;
DROP INDEX CONCURRENTLY shelf_code;
BEGIN;
CREATE TABLE loan_2 PARTITION OF loan FOR VALUES IN (2);
ALTER TABLE loan_2 REPLICA IDENTITY FULL;
COMMIT;
CREATE TABLE loan_3 PARTITION OF loan FOR VALUES IN (3);
SELECT tgrelid::regclass::text FROM pg_trigger WHERE tgname = 'mlcache_capture' ORDER BY 1;

-- a function that a loader calls by name goes, or loses its schema
SET client_min_messages = warning;
CREATE SCHEMA tax;
CREATE FUNCTION tax.rate(int) RETURNS int LANGUAGE sql RETURN 1;
CREATE FUNCTION tax.rate(bigint) RETURNS int LANGUAGE sql RETURN 2;
CREATE FUNCTION levy() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN tax.rate(1); END';
SELECT FROM mlcache.attach('book', 'levy:{id}', loader => 'SELECT levy()');
SELECT listen() \gset
DROP FUNCTION tax.rate(int);
SELECT * FROM events();
ALTER SCHEMA tax RENAME TO duty;
SELECT * FROM events();

DROP TABLE book, shelf, loan;
DROP FUNCTION levy, duty.rate;
DROP SCHEMA duty;
\i :end
