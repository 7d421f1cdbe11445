-- What a user of 1.6 has stored beside that: a rule that is not confirmed, since the keys
-- that match it have no rows, and a rule whose servers were set later.
SET client_min_messages = error;
\! for id in 101 102 103 104 105; do "$MLC_REDIS_CLI" -s "$MLC_REDIS_SOCKET" SET product:login_$id secret; done
CREATE TABLE login (id int PRIMARY KEY);
SELECT mlcache.attach('login', 'product:login_{id}', action => 'delete');

SELECT mlcache.set_servers('product:rails:{id}', '{redis}');
