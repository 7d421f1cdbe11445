-- What a user of 1.8 has stored beside that: rules from a file, and objects that depend on
-- apply_rules(), compare(), get_locked() and wait_applied().
SET client_min_messages = warning;
CREATE TABLE fare (id int PRIMARY KEY, name text, n int);
INSERT INTO fare VALUES (1, 'day', 0);

CREATE FUNCTION my_deploy() RETURNS bigint
	RETURN (SELECT count(*) FROM mlcache.apply_rules('[{"relation": "fare", "key": "product:fare:{id}", "ttl": "5 min"},
		{"relation": "fare", "key": "product:fare_n:{id}", "loader": "SELECT n::text FROM fare WHERE id = $1"}]')
		WHERE change IN ('attach', 'alter'));
SELECT my_deploy();

CREATE VIEW my_comparison AS
SELECT key, class, field FROM mlcache.compare('fare', 'own:{id}', '{"own:1": {"id": 1, "name": "day", "n": -1}}');

CREATE FUNCTION my_locked(key text) RETURNS text RETURN mlcache.get_locked(key)::json ->> 'n';

CREATE VIEW my_applied AS SELECT mlcache.wait_applied(mlcache.fill_version(), '60 s');
