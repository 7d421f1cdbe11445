-- What a user of 1.11 has stored beside that: a confirmed rule that keeps a row in mlcache.held_rule
-- for a dropped server, a prefix that is not confirmed, and a broad template that needed no confirmation.
SET client_min_messages = error;
CREATE TABLE buoy (id int PRIMARY KEY, n int);
INSERT INTO buoy VALUES (1, 0);
SELECT FROM mlcache.attach('buoy', 'product:buoy_{id}', action => 'delete');

-- A server with a wrong url gives each such rule a row.  The rules of the earlier files lose theirs again.
\set typo :url .none
BEGIN;
CREATE SERVER typo FOREIGN DATA WRAPPER mlcache OPTIONS (url :'typo');
DROP SERVER typo;
SELECT mlcache.confirm(key) FROM mlcache.rule WHERE id IN (SELECT rule FROM mlcache.held_rule) AND key !~ 'login|buoy';
COMMIT;

CREATE TABLE crew (name text PRIMARY KEY, n int);
INSERT INTO crew VALUES ('ann', 0);
SELECT mlcache.attach('crew', 'product:crew_{name}', action => 'delete');

\! for word in emma austen poems; do "$MLC_REDIS_CLI" -s "$MLC_REDIS_SOCKET" SET product:search/$word old; done
SELECT mlcache.attach_query('product:search/{rest}', 'SELECT {rest}::text FROM crew', 'delete');

-- A loader that reads a table without a rule for its key.
SELECT FROM mlcache.attach('buoy', 'product:stray:{id}', loader => 'SELECT count(*) FROM crew');
