-- A document means what its text means, and stops no migration.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set begin :abs_srcdir '/sql/include/migrations.psql'
\i :begin
CREATE TABLE post (id int PRIMARY KEY, title varchar(5), cents int, legacy int);
CREATE TABLE note (id int PRIMARY KEY, post_id int, body text);
CREATE INDEX ON note (post_id);
INSERT INTO post VALUES (1, 'one', 5, 0);
INSERT INTO note VALUES (1, 1, 'a');
SELECT count(*) FROM mlcache.attach_query('all:{id}', 'SELECT * FROM post WHERE id = {id}', shape => 'row');
SELECT count(*) FROM mlcache.attach_query('sum:{id}', $$
	SELECT p.title, cents, count(body) FROM post p JOIN note ON post_id = p.id WHERE p.id = {id} GROUP BY p.id $$, shape => 'row');
-- These two are as version 1.1 stored them.
SELECT count(*) FROM mlcache.attach_query('old:{id}', 'SELECT * FROM post WHERE id = {id}', shape => 'row');
SELECT count(*) FROM mlcache.attach_query('old-cents:{id}', 'SELECT cents FROM post WHERE id = {id}', shape => 'row');
UPDATE mlcache.document SET parser_settings = NULL WHERE rule IN (SELECT rule FROM mlcache.documents WHERE key ~ '^old');
CREATE VIEW pages AS SELECT key, shown(key || ':1') FROM unnest('{all,sum,old,old-cents}'::text[]) key;
TABLE pages;

-- Types change, that of a parameter too.
ALTER TABLE post ALTER title TYPE varchar(50), ALTER id TYPE bigint;
ALTER TABLE note ALTER post_id TYPE bigint;
INSERT INTO post VALUES (5000000000, 'a long title');
SELECT shown('all:5000000000'), shown('old:5000000000');
ALTER TABLE post DROP legacy CASCADE;
TABLE pages;
TABLE findings;

-- A document of 1.1 shows no new column, also when another one goes.
ALTER TABLE post ADD secret text DEFAULT 's', ADD spare int;
TABLE pages;
ALTER TABLE post DROP spare;
TABLE pages;
TABLE findings;

-- Columns are exchanged in one transaction.
ALTER TABLE post ADD cents_new bigint DEFAULT 7;
BEGIN;
ALTER TABLE post RENAME cents TO cents_old;
ALTER TABLE post RENAME cents_new TO cents;
COMMIT;
TABLE pages;
ALTER TABLE post DROP cents_old;
SELECT shown('sum:1');
SELECT shown('old:1');
SELECT count(*) FROM mlcache.documents, mlcache.alter_query(key, query) WHERE key ~ '^old';
TABLE pages;
TABLE findings;

-- After a rename the document is kept up to date in its former meaning.
ALTER TABLE note RENAME body TO words;
UPDATE note SET words = NULL;
SELECT shown('sum:1');
TABLE findings;
-- After a drop it cannot be read, and writes go on.
ALTER TABLE note DROP post_id CASCADE;
UPDATE note SET words = 'b';
SELECT shown('sum:1');
TABLE findings;
ALTER TABLE note ADD post_id bigint DEFAULT 1, ADD body text DEFAULT 'c';
SELECT shown('sum:1');
UPDATE note SET body = NULL;
SELECT shown('sum:1');

-- The primary key that GROUP BY needs goes and comes.
ALTER TABLE post DROP CONSTRAINT post_pkey;
ALTER TABLE post ADD PRIMARY KEY (id);
SELECT shown('sum:1');

-- Tables are exchanged by a drop, and by names.
DROP TABLE note;
CREATE TABLE note (post_id bigint, body text);
INSERT INTO note VALUES (1, 'a'), (1, 'b');
SELECT shown('sum:1');
CREATE TABLE note_new AS SELECT * FROM note LIMIT 1;
BEGIN;
ALTER TABLE note RENAME TO note_old;
ALTER TABLE note_new RENAME TO note;
COMMIT;
SELECT shown('sum:1');
INSERT INTO note VALUES (1, 'c'), (1, 'd');
SELECT shown('sum:1');
TABLE findings;

-- An enum that a parameter has is replaced, and a view and a function are dropped and made again.
CREATE TYPE state AS ENUM ('open');
CREATE TABLE task (state state);
INSERT INTO task VALUES ('open');
CREATE VIEW tasks AS TABLE task;
CREATE FUNCTION twice(n bigint) RETURNS bigint IMMUTABLE RETURN 2 * n;
SELECT count(*) FROM mlcache.attach_query('tasks:{s}', 'SELECT twice(count(*)) FROM tasks WHERE state = {s}', shape => 'value');
BEGIN;
DROP VIEW tasks;
DROP FUNCTION twice;
ALTER TYPE state RENAME TO state_old;
CREATE TYPE state AS ENUM ('open', 'done');
ALTER TABLE task ALTER state TYPE state USING state::text::state;
DROP TYPE state_old;
CREATE VIEW tasks AS TABLE task;
CREATE FUNCTION twice(n numeric) RETURNS numeric IMMUTABLE RETURN 2.0 * n;
COMMIT;
INSERT INTO task VALUES ('done');
SELECT shown('tasks:done');
-- A function that fits better is taken, unless a stranger has made it.
CREATE ROLE regress_stranger;
GRANT ALL ON SCHEMA app TO regress_stranger;
SET ROLE regress_stranger;
CREATE FUNCTION twice(n bigint) RETURNS bigint IMMUTABLE RETURN -1;
RESET ROLE;
SELECT shown('tasks:done');
DROP OWNED BY regress_stranger;
DROP ROLE regress_stranger;
CREATE FUNCTION twice(n bigint) RETURNS bigint IMMUTABLE RETURN n + n;
SELECT shown('tasks:done');
TABLE findings;

-- A view comes back in a form that cannot be followed.
CREATE VIEW due AS SELECT id FROM post;
SELECT count(*) FROM mlcache.attach_query('due', 'SELECT count(*) FROM due', shape => 'value');
CREATE FUNCTION posts() RETURNS bigint STABLE RETURN (SELECT count(*) FROM post);
SELECT count(*) FROM mlcache.attach_query('posts', 'SELECT posts()', shape => 'value', action => 'delete');
BEGIN;
DROP VIEW due;
CREATE VIEW due AS SELECT id FROM post WHERE now() > '2020-01-01';
DROP FUNCTION posts;
CREATE FUNCTION posts() RETURNS bigint STABLE LANGUAGE plpgsql AS $$ BEGIN EXECUTE 'TABLE task'; RETURN 0; END $$;
COMMIT;
SELECT subject, detail FROM findings WHERE finding = 'document not cached';
SELECT mlcache.detach_query('due'), mlcache.detach_query('posts');

-- A type that only the text names comes back.
CREATE DOMAIN label AS text;
SELECT count(*) FROM mlcache.attach_query('label', 'SELECT min(state::text)::label FROM task', shape => 'value');
DROP DOMAIN label;
CREATE DOMAIN label AS varchar(2);
SELECT shown('label');

-- A restore with several jobs may bring the rules before their sequence.
SELECT setval('mlcache.rule_id_seq', min(id), false) > 0 FROM mlcache.rule WHERE id > 0;
CREATE TABLE task_2 AS TABLE task;
CREATE OR REPLACE VIEW tasks AS TABLE task_2;
SELECT quiesce();
SELECT shown('tasks:done');
INSERT INTO task_2 VALUES ('done');
SELECT shown('tasks:done');

:done
\i :end
