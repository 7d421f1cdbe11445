-- What a user of 1.9 has stored beside that: a query that deploy_rules has attached, and a
-- procedure that deploys it again.
SET client_min_messages = warning;
CREATE TABLE stop (id int PRIMARY KEY, name text, n int);
INSERT INTO stop VALUES (1, 'harbour', 0);

CREATE PROCEDURE my_release() LANGUAGE plpgsql AS $$
BEGIN
	CALL mlcache.deploy_rules('[{"key": "product:stop_{id}", "query": "SELECT n FROM stop WHERE id = {id}", "action": "delete"}]');
END
$$;
CALL my_release();
