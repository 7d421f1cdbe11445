-- What a user of 1.10 has stored beside that: a rule that a file has confirmed.
SET client_min_messages = warning;
CREATE TABLE pier (id int PRIMARY KEY, n int);
CALL mlcache.deploy_rules('[{"relation": "pier", "key": "product:pier_{id}", "action": "delete", "confirmed": true}]');

GRANT SELECT ON ALL TABLES IN SCHEMA mlcache TO pg_checkpoint;
