-- What a user of 1.1 has stored beside that: documents, merge rules, and rights for the role app.
SET client_min_messages = warning;
CREATE TABLE film (id int PRIMARY KEY, title text);
CREATE TABLE actor (id int PRIMARY KEY, n int);
CREATE TABLE role (film int, actor int, PRIMARY KEY (film, actor));
CREATE INDEX ON role (actor);
INSERT INTO film VALUES (1, 'Harbour');
INSERT INTO actor VALUES (7, 0);
INSERT INTO role VALUES (1, 7);
CREATE FUNCTION total() RETURNS bigint LANGUAGE plpgsql STABLE AS $$ BEGIN RETURN (SELECT sum(n) FROM actor); END $$;
SELECT mlcache.attach_query('product:film:{id}', $$
	SELECT title, n FROM film JOIN role ON film = film.id JOIN actor ON actor = actor.id
	WHERE film.id = {id} $$, shape => 'row');
SELECT mlcache.attach_query('product:cast:{id}', $$
	SELECT n FROM role JOIN actor ON actor = id WHERE film = {id} $$, shape => 'row', action => 'refresh');
SELECT mlcache.attach_query('product:actor:{id}', 'SELECT n FROM actor WHERE id = {id}',
	shape => 'row', consistency => 'strong');
SELECT mlcache.attach_query('product:total', 'SELECT total() AS n', shape => 'row', reads => '{actor}');
CREATE TABLE poster (id int PRIMARY KEY, title varchar(9));
INSERT INTO poster VALUES (1, 'Harbour');
SELECT mlcache.attach_query('product:poster:{id}', 'SELECT * FROM poster WHERE id = {id}', shape => 'row');
ALTER TABLE poster ADD price int;

CREATE TABLE page (id int PRIMARY KEY, views bigint DEFAULT 0, stock int DEFAULT 0 CHECK (stock >= 0),
	peak int, tags int[], title text);
INSERT INTO page VALUES (1, 0, 0, 0, '{}', ''), (2, 0, 5, 0, '{}', 'Lamp');
SELECT mlcache.attach('page', key => 'product:page:{id}',
	merge => '{"views": "sum", "stock": "sum", "peak": "greatest", "tags": "union", "title": "last"}');

CREATE ROLE app LOGIN IN ROLE mlcache_writer;
GRANT SELECT, INSERT, UPDATE ON ALL TABLES IN SCHEMA public TO app;
CREATE VIEW my_documents AS SELECT * FROM mlcache.documents;
CREATE VIEW my_merge_rules AS SELECT * FROM mlcache.merge_rules;
CREATE VIEW my_rejected AS SELECT * FROM mlcache.rejected;
CREATE VIEW my_conflicts AS SELECT * FROM mlcache.conflicts;
CREATE VIEW my_sites AS SELECT * FROM mlcache.sites;
