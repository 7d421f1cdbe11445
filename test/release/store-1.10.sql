-- What a user of 1.10 has stored beside that: a rule that a file has confirmed, and a query
-- that ignores the columns which it does not read.
SET client_min_messages = warning;
CREATE TABLE pier (id int PRIMARY KEY, n int);
CALL mlcache.deploy_rules('[{"relation": "pier", "key": "product:pier_{id}", "action": "delete", "confirmed": true}]');

CREATE TABLE quay (id int PRIMARY KEY, name text, n int);
INSERT INTO quay VALUES (1, 'north', 0);
SELECT mlcache.attach_query('product:quay_{id}', 'SELECT n FROM quay WHERE id = {id}', 'delete', capture => 'trigger');
