-- What mlcache cannot follow is not cached, and attach() and health() say so.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\pset format unaligned
\pset tuples_only on
SET client_min_messages = error;
CREATE TABLE post (id int PRIMARY KEY, parent int, author int, notify bool);
CREATE TABLE seat (id int PRIMARY KEY, owner regrole);
CREATE TABLE reply (id int PRIMARY KEY, post int, body text, votes int) PARTITION BY RANGE (id);
CREATE TABLE reply_0 PARTITION OF reply DEFAULT;
CREATE TABLE author (id int PRIMARY KEY, name text);
INSERT INTO post VALUES (1, 1, 1, true);
INSERT INTO seat VALUES (1, 'pg_monitor');
INSERT INTO reply VALUES (1, 1, 'yes', 0);
INSERT INTO author VALUES (1, 'Ann');
CREATE VIEW counted AS SELECT post, count(*) FROM reply GROUP BY post;
CREATE FUNCTION quoted(int) RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM reply WHERE post = $1';
CREATE FUNCTION ancestor(int) RETURNS int LANGUAGE sql
	AS 'SELECT CASE parent WHEN id THEN id ELSE ancestor(parent) END FROM post WHERE id = $1';
CREATE FUNCTION stepwise(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT parent FROM post WHERE id = $1); END';
CREATE FUNCTION pure(notify bool) RETURNS text LANGUAGE plpgsql AS 'BEGIN RETURN notify OR notify; END';
CREATE FUNCTION dynamic(text) RETURNS text SECURITY DEFINER LANGUAGE plpgsql AS 'DECLARE v text; BEGIN EXECUTE $1 INTO v; RETURN v; END';
CREATE FUNCTION named(copy int) RETURNS int LANGUAGE sql SET work_mem = 999 AS 'SELECT CASE WHEN true THEN copy ELSE 0 END';
CREATE TYPE label AS (name text);
CREATE FUNCTION label_of(int) RETURNS label LANGUAGE sql AS 'SELECT name FROM author WHERE id = $1';
CREATE CAST (int AS label) WITH FUNCTION label_of;
CREATE FUNCTION casts(int) RETURNS text LANGUAGE plpgsql AS 'BEGIN RETURN ($1::label).name; END';
CREATE FUNCTION tell() RETURNS int LANGUAGE plpgsql AS 'BEGIN /* ; */ NOTIFY somebody; RETURN 1; END';
CREATE FUNCTION mlctest.how(name text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
	is_hit bool;
BEGIN
	PERFORM mlcache.mget(ARRAY[name || ':1']), mlcache.get(name || ':1');
	is_hit := (SELECT source IN ('L1', 'L2') FROM mlcache.last_read());
	RETURN concat_ws(' ', format('hit: %s, in Redis: %s.', is_hit, (SELECT redis('EXISTS ' || name || ':1'))),
					 (SELECT string_agg(finding || ': ' || detail, ' ') FROM mlcache.health() WHERE subject = name || ':{id}'));
END $$;

CREATE TABLE example (name text, loader text, sharer text, ttl interval);
INSERT INTO example VALUES
	('own', 'SELECT pure(notify) || current_user FROM post WHERE id = $1', NULL, NULL),
	('joined', 'SELECT count(r) FROM post p LEFT JOIN reply r ON r.post = p.id WHERE p.id = $1', 'post', NULL),
	('view', 'SELECT count FROM counted WHERE post = $1', 'post', NULL),
	('quoted', 'SELECT quoted($1)', 'post', NULL),
	('partition', 'SELECT count(*) FROM reply_0 WHERE post = $1', 'post', NULL),
	('clock_ttl', 'SELECT now()', NULL, '1 h'),
	('role_ttl', 'SELECT parent::regrole FROM post WHERE id = $1', NULL, '1 h'),
	('column', 'SELECT named(author) FROM post WHERE id = $1', NULL, NULL),
	('cast', 'SELECT casts(author) FROM post WHERE id = $1', NULL, NULL),
	('catalog', $$SELECT has_schema_privilege('pg_monitor', 'public', 'USAGE')$$, NULL, NULL),
	('no_rule', 'SELECT count FROM counted WHERE post = $1', NULL, '1 h'),
	('other_column', 'SELECT quoted($1)', 'id', NULL),
	('lookup', 'SELECT name FROM post p JOIN author a ON a.id = p.author WHERE p.id = $1', NULL, NULL),
	('parent', 'SELECT up.author FROM post p JOIN post up ON up.id = p.parent WHERE p.id = $1', NULL, NULL),
	('rank', 'SELECT n FROM (SELECT id, rank() OVER (ORDER BY author) n FROM post) r WHERE id = $1', NULL, NULL),
	('recursion', 'SELECT ancestor($1)', NULL, NULL),
	('plpgsql', 'SELECT stepwise(parent) FROM post WHERE id = $1', NULL, NULL),
	('setting', $$SELECT concat(current_setting('shop.rate', true))$$, NULL, '1 h'),
	('clock', 'SELECT now()', NULL, NULL),
	('for_ever', 'SELECT clock_timestamp()', NULL, '1000000 years'),
	('dynamic', $$SELECT dynamic('SELECT 1')$$, NULL, '1 h'),
	('notify', 'SELECT tell()', NULL, '1 h'),
	('role', 'SELECT parent::regrole FROM post WHERE id = $1', NULL, NULL);
SELECT count(mlcache.attach('post', name || ':{id}', loader => loader, ttl => ttl)) FROM example;
SELECT count(mlcache.attach('reply', format('%s:{%s}', name, sharer))) FROM example WHERE sharer IS NOT NULL;
SELECT FROM mlcache.attach_query('q_dynamic:{id}', $$SELECT dynamic('SELECT 1') FROM post WHERE id = {id}$$, reads => '{}', ttl => '1 h');
SELECT FROM mlcache.attach_query('q_notify:{id}', 'SELECT tell() FROM post WHERE id = {id}', reads => '{}', ttl => '1 h');
SELECT FROM mlcache.attach_query('q_role:{id}', 'SELECT owner FROM seat WHERE id = {id}');
SELECT armed();
SELECT format('SELECT how(%L)', name) FROM (SELECT name FROM example UNION ALL VALUES ('q_dynamic'), ('q_notify'), ('q_role')) names \gexec

-- entries go when the rule stops being followed, and none is stored until it is again
SELECT mlcache.detach('reply', 'joined:{post}');
CREATE OR REPLACE FUNCTION pure(notify bool) RETURNS text LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT name FROM author); END';
SELECT armed();
SELECT how('joined');
SELECT how('own');
INSERT INTO reply VALUES (2, 1, 'no', 0);
SELECT FROM mlcache.attach('reply', 'joined:{post}');
SELECT armed();
SELECT how('joined'), mlcache.get('joined:1');

-- a rule does not help if it passes over a column or a server
SET client_min_messages = warning;
SELECT FROM mlcache.attach('post', 'votes:{id}', loader => 'SELECT sum(votes) FROM reply WHERE post = $1');
SELECT FROM mlcache.attach('reply', 'votes:{post}', columns => '{body}');
SELECT armed();
SELECT how('votes');
SELECT FROM mlcache.alter_rule('reply', 'votes:{post}', columns => '{votes}');
SELECT armed();
SELECT how('votes');
SELECT mlcache.set_servers('votes:{post}', '{redis}');
SELECT detail FROM mlcache.health() WHERE subject = 'votes:{id}';

-- a superuser's loader runs as the author of its code, and a filter does not run
CREATE ROLE mlctest_lesser;
CREATE FUNCTION who(int) RETURNS text IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN RAISE WARNING 'run as %', current_user; RETURN 'x'; END $$;
ALTER FUNCTION who OWNER TO mlctest_lesser;
SELECT FROM mlcache.attach('author', 'who:{id}', loader => 'SELECT who(id) FROM author WHERE id = $1');
SELECT FROM mlcache.attach('author', 'some:{id}', filter => $$who(id) = who(1)$$);
GRANT SELECT ON author TO mlctest_lesser;
UPDATE author SET name = 'Bea';
SELECT armed();
SELECT how('who');
SELECT how('some'), mlcache.get('some:1');
DROP OWNED BY mlctest_lesser CASCADE;
DROP ROLE mlctest_lesser;
SET client_min_messages = error;
DROP TABLE post, seat, reply, author, example CASCADE;
DROP TYPE label CASCADE;
DROP FUNCTION named, casts, quoted, ancestor, stepwise, pure, dynamic, tell;
\i :end
