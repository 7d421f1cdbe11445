-- A video store in the manner of Pagila, with :films films, and its film page.
CREATE TYPE rating AS ENUM ('G', 'PG', 'R');
CREATE DOMAIN year AS int CHECK (VALUE > 1900);
CREATE TABLE language (language_id int PRIMARY KEY, name char(20));
CREATE TABLE film (film_id int PRIMARY KEY, title text, release_year year, rating rating,
	rental_rate numeric(4, 2), language_id smallint, original_language_id smallint);
CREATE TABLE actor (actor_id int PRIMARY KEY, name text, last_update timestamptz);
CREATE TABLE film_actor (actor_id int, film_id int, PRIMARY KEY (actor_id, film_id));
CREATE TABLE category (category_id int PRIMARY KEY, name text);
CREATE TABLE film_category (film_id smallint PRIMARY KEY, category_id smallint);
CREATE TABLE inventory (inventory_id int PRIMARY KEY, film_id int, store_id int);
CREATE TABLE rental (rental_id int, inventory_id int, return_date timestamptz) PARTITION BY HASH (inventory_id);
CREATE TABLE rental_0 PARTITION OF rental FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE rental_1 PARTITION OF rental FOR VALUES WITH (MODULUS 2, REMAINDER 1);

INSERT INTO language SELECT n, 'language ' || n FROM generate_series(1, 40) n;
INSERT INTO category SELECT n, 'category ' || n FROM generate_series(1, 40) n;
INSERT INTO film SELECT n, 'film ' || n, 2006, 'G', 2.99, 1 + n % 40, nullif(n % 7, 0) FROM generate_series(1, :films) n;
INSERT INTO actor SELECT n, 'actor ' || n FROM generate_series(1, :films) n;
INSERT INTO film_actor SELECT 1 + (n * 7 + k * 13) % :films, n FROM generate_series(1, :films) n, generate_series(1, 6) k;
INSERT INTO film_category SELECT n, 1 + n % 40 FROM generate_series(1, :films) n;
INSERT INTO inventory SELECT n, 1 + n % :films, n % 3 FROM generate_series(1, 2 * :films) n;
INSERT INTO rental SELECT n, n FROM generate_series(1, :films) n;
CREATE INDEX ON film (language_id);
CREATE INDEX ON film (original_language_id);
CREATE INDEX ON film_actor (film_id);
CREATE INDEX ON film_category (category_id);
CREATE INDEX ON inventory (film_id);
CREATE INDEX ON rental (inventory_id);

-- It relies on a primary key, so a dump defines it after the data.
CREATE VIEW film_page AS
SELECT f.film_id, f.title, f.release_year, f.rating, f.rental_rate,
	min(l.name) AS language, min(o.name) AS original_language,
	json_agg(a.name ORDER BY a.name) AS actors,
	ARRAY(SELECT c.name FROM film_category fc JOIN category c USING (category_id)
		  WHERE fc.film_id = f.film_id ORDER BY 1) AS categories,
	(SELECT count(*) FROM inventory i WHERE i.film_id = f.film_id AND NOT EXISTS (
		SELECT FROM rental r WHERE r.inventory_id = i.inventory_id AND r.return_date IS NULL)) AS in_stock
FROM film f
	JOIN language l USING (language_id)
	LEFT JOIN language o ON o.language_id = f.original_language_id
	LEFT JOIN film_actor USING (film_id)
	LEFT JOIN actor a USING (actor_id)
GROUP BY f.film_id;
