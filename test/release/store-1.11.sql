-- A user of 1.11 has stored nothing of a new kind in the database.  This rule was made under its library.
SET client_min_messages = warning;
CREATE TABLE buoy (id int PRIMARY KEY, n int);
INSERT INTO buoy VALUES (1, 0);
SELECT FROM mlcache.attach('buoy', 'product:buoy_{id}', action => 'delete');
