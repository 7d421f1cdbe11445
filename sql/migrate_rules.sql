-- Rules follow the columns of their tables, and their options change in place.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set begin :abs_srcdir '/sql/include/migrations.psql'
\i :begin
CREATE TABLE item (id int PRIMARY KEY, name text, cents int, state int);
INSERT INTO item VALUES (1, 'nut', 5, 1), (2, 'bolt', 6, 0);
SET client_min_messages = warning;
SELECT id FROM mlcache.attach('item', 'item:{id}', action => 'update', columns => '{name,cents}');
SELECT id FROM mlcache.attach('item', 'cents:{id}', loader => 'SELECT cents FROM item WHERE id = $1');
SELECT id FROM mlcache.attach('item', 'open:{id}', columns => '{name}', filter => 'state = 1');
SELECT id FROM mlcache.attach('item', tag => 'state:{id}');
RESET client_min_messages;
CREATE VIEW pages AS SELECT key, shown(key) FROM unnest('{item:1,cents:1,open:1,open:2}'::text[]) key;
CREATE VIEW rules AS SELECT coalesce(key, tag), columns FROM mlcache.rules ORDER BY id;
TABLE pages;

-- Columns are renamed, those of keys and filters too.
ALTER TABLE item RENAME id TO item_id;
ALTER TABLE item RENAME name TO title;
ALTER TABLE item RENAME state TO stage;
TABLE rules;
TABLE pages;
UPDATE item SET title = upper(title), cents = cents + 1;
TABLE pages;
ALTER TABLE item RENAME item_id TO id;
ALTER TABLE item RENAME stage TO state;

-- Columns are exchanged by their names, that of the key too.
ALTER TABLE item ADD cents_new bigint DEFAULT 70, ADD id_new bigint;
UPDATE item SET id_new = id;
BEGIN;
ALTER TABLE item RENAME cents TO cents_old;
ALTER TABLE item RENAME cents_new TO cents;
SET LOCAL client_min_messages = warning;
ALTER TABLE item RENAME id TO id_old;
ALTER TABLE item RENAME id_new TO id;
ALTER TABLE item DROP id_old, ADD PRIMARY KEY (id);
COMMIT;
TABLE pages;
INSERT INTO item (id, cents) VALUES (5000000000, 8);
SELECT shown('item:5000000000'), shown('cents:5000000000');

-- The key's column may be dropped if another has its name by the commit.
BEGIN;
SET LOCAL client_min_messages = warning;
ALTER TABLE item ADD id_new bigint;
UPDATE item SET id_new = id;
ALTER TABLE item DROP id;
ALTER TABLE item ALTER state TYPE smallint;
UPDATE item SET cents = cents + 1;
ALTER TABLE item RENAME id_new TO id;
ALTER TABLE item ADD PRIMARY KEY (id);
COMMIT;
TABLE pages;
UPDATE item SET cents = cents + 1, title = title || '!';
TABLE pages;
TABLE findings;
BEGIN;
ALTER TABLE item DROP id;
COMMIT;

-- They are dropped, and made again.
ALTER TABLE item DROP cents CASCADE, DROP state CASCADE;
UPDATE item SET title = 'pin';
SELECT shown('item:1'), shown('open:1');
SELECT shown('cents:1');
TABLE findings;
ALTER TABLE item RENAME cents_old TO cents;
ALTER TABLE item ADD state int DEFAULT 1;
UPDATE item SET state = 0 WHERE id = 2;
TABLE pages;
TABLE rules;
TABLE findings;

-- Options change, for the relay too, and the rule stays the same one.
SELECT id, ttl FROM mlcache.alter_rule('item', 'item:{id}', ttl => '1 h');
SELECT shown('item:1');
UPDATE item SET cents = 1;
SELECT quiesce();
SELECT redis('GET item:1'), redis('TTL item:1')::int > 3000;
SELECT id, ttl, action, columns FROM mlcache.alter_rule('item', 'item:{id}', action => 'invalidate', columns => '{cents}', reset => '{ttl}');
SELECT shown('item:1');
SELECT redis('TTL item:1')::int > 80000;
UPDATE item SET cents = 2;
SELECT quiesce();
SELECT redis('EXISTS item:1');
SELECT capture FROM mlcache.alter_rule('item', 'item:{id}', consistency => 'strong');
SELECT shown('item:1');
UPDATE item SET cents = 3;
SELECT mlcache.get('item:1');
SELECT loader FROM mlcache.alter_rule('item', 'cents:{id}', loader => 'SELECT -cents FROM item WHERE id = $1');
SELECT capture FROM mlcache.alter_rule('item', 'open:{id}', reset => '{filter,capture}');
TABLE pages;
SELECT mlcache.alter_rule('item', ttl => '1 h');
SELECT mlcache.alter_rule('item', 'none:{id}');
SELECT mlcache.alter_rule('item', 'item:{id}', stale => '1 s');
SELECT mlcache.alter_rule('item', 'item:{id}', reset => '{action}');
SELECT mlcache.alter_rule('item', tag => 'state:{id}', ttl => '1 s');

-- So do those of a document, and its query.
SELECT count(*) FROM mlcache.attach_query('page:{id}', 'SELECT cents FROM item WHERE id = {id}');
SELECT shown('page:1');
SELECT count(*) FROM mlcache.alter_query('page:{id}', ttl => '1 h', shape => 'value', action => 'refresh');
SELECT shown('page:1');
UPDATE item SET cents = 4;
SELECT shown('page:1');
SELECT count(*) FROM mlcache.alter_query('page:{id}', 'SELECT cents, now() > ''2000-01-01 00:00Z'' AS late FROM item WHERE id = {id}',
	shape => 'row', action => 'invalidate', consistency => 'strong');
SELECT shown('page:1');
SELECT redis('TTL page:1')::int > 3000;
UPDATE item SET cents = 5;
SELECT mlcache.get('page:1');
SELECT mlcache.alter_query('page:{id}', reset => '{ttl}');
SELECT mlcache.alter_query('page:{id}', 'SELECT cents FROM item');
SELECT mlcache.alter_query('page:{id}', reset => '{filter}');
SELECT shape, action, consistency, ttl FROM mlcache.documents;

-- Both are for owners.
CREATE ROLE regress_stranger;
GRANT USAGE ON SCHEMA app TO regress_stranger;
SET ROLE regress_stranger;
SELECT mlcache.alter_rule('item', 'item:{id}', ttl => '1 s');
SELECT mlcache.alter_query('page:{id}', ttl => '1 s');
RESET ROLE;
DROP OWNED BY regress_stranger;
DROP ROLE regress_stranger;

:done
\i :end
