-- What a user of 1.0 has stored: a rule of every kind, and objects that depend on ours.
SET client_min_messages = warning;
CREATE EXTENSION mlcache;
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache
	OPTIONS (url :'url', stream '1000', connect_timeout '60000', timeout '60000');
CREATE USER MAPPING FOR PUBLIC SERVER redis OPTIONS (username 'mlcache', password 'secret');

CREATE TABLE item (id int PRIMARY KEY, shelf int NOT NULL, n int);
INSERT INTO item VALUES (1, 1, 0);
CREATE FUNCTION shelf(int) RETURNS json LANGUAGE sql STABLE
	AS $$ SELECT json_build_object('n', sum(n)) FROM item WHERE shelf = $1 $$;
SELECT mlcache.attach('item', key => 'product:plain:{id}', stale => '1 s');
SELECT mlcache.attach('item', key => 'product:update:{id}', action => 'update', ttl => '1 h', columns => '{id,n}');
SELECT mlcache.attach('item', key => 'product:replica:{id}', action => 'replicate', consistency => 'weak');
SELECT mlcache.attach('item', key => 'product:strong:{id}', consistency => 'strong');
SELECT mlcache.attach('item', key => 'product:filter:{id}', filter => 'n < 100');
SELECT mlcache.attach('item', key => 'product:shelf:{shelf}', action => 'refresh', loader => 'SELECT shelf($1)');
SELECT mlcache.attach('item', tag => 'items');

CREATE TABLE crate (id int PRIMARY KEY, n int);
INSERT INTO crate VALUES (1, 0), (2, 0), (3, 0);
SELECT mlcache.attach('crate', key => 'product:crate:{id}');

CREATE TABLE guarded (id int PRIMARY KEY, token bigint);
CREATE TRIGGER guard BEFORE INSERT OR UPDATE ON guarded
	FOR EACH ROW EXECUTE FUNCTION mlcache.fence_guard('guarded:{id}', 'token');
CREATE VIEW my_rules AS SELECT * FROM mlcache.rules;
CREATE VIEW my_servers AS SELECT * FROM mlcache.stat_servers;
CREATE VIEW my_health AS SELECT * FROM mlcache.health();
