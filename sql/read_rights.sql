-- A hit asks for the same rights as the query that it stands for.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set VERBOSITY terse
\pset format unaligned
\pset tuples_only on
SET client_min_messages = warning;

CREATE ROLE regress_reader;
CREATE ROLE regress_group ROLE regress_reader;
CREATE SCHEMA hr;
CREATE TABLE hr.pay (id int PRIMARY KEY, amount int);
INSERT INTO hr.pay VALUES (1, 100);
GRANT SELECT ON hr.pay TO regress_reader;
GRANT USAGE ON SCHEMA hr TO regress_group;
SELECT (mlcache.attach('hr.pay', key => 'pay:{id}')).key;
SELECT 'hr.pay'::regclass::oid AS pay \gset
CREATE VIEW pay_row AS SELECT mlcache.get_row(NULL::hr.pay, 1);
GRANT SELECT ON pay_row TO regress_reader;

CREATE FUNCTION secret(int, int) RETURNS int LANGUAGE plpgsql STABLE AS 'BEGIN RETURN 7; END';
CREATE FUNCTION folded() RETURNS int LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN 7; END';
CREATE FUNCTION inlined() RETURNS int LANGUAGE sql STABLE AS 'SELECT secret(1, 1)';
CREATE OPERATOR ### (FUNCTION = secret, LEFTARG = int, RIGHTARG = int);
CREATE AGGREGATE total(int) (SFUNC = int4pl, STYPE = int);
CREATE VIEW calls AS SELECT 1 AS plain, secret(1, 1);
GRANT SELECT ON calls TO regress_reader;
REVOKE ALL ON FUNCTION secret, folded, total FROM PUBLIC;
GRANT EXECUTE ON FUNCTION secret, folded, total TO regress_group;

-- Where the second of two calls is answered from, or why it is refused.
CREATE FUNCTION fetch_all() RETURNS TABLE (query text, outcome text)
LANGUAGE plpgsql SET role = regress_reader AS $$
BEGIN
	FOREACH query IN ARRAY ARRAY['SELECT secret(1, 1)', 'SELECT * FROM secret(1, 1)',
		'SELECT 1 ### 1', 'SELECT folded()', 'SELECT inlined()', 'SELECT total(1)',
		'SELECT total(1) OVER ()', 'VALUES (1), (secret(1, 1))', 'SELECT (SELECT secret(1, 1))',
		'SELECT secret FROM calls', 'SELECT plain FROM calls', 'SELECT amount FROM hr.pay']
	LOOP
		BEGIN
			PERFORM mlcache.fetch('q', query) FROM generate_series(1, 2);
			outcome := regexp_replace((mlcache.last_read()).source, 'L[12]', 'hit');
		EXCEPTION WHEN insufficient_privilege THEN
			outcome := sqlerrm;
		END;
		RETURN NEXT;
	END LOOP;
END
$$;
SELECT armed();
SELECT * FROM fetch_all();

-- The rights go with the membership, and come back with it.
REVOKE regress_group FROM regress_reader;
SELECT * FROM fetch_all();
GRANT regress_group TO regress_reader;
SELECT DISTINCT outcome FROM fetch_all();
REVOKE ALL ON FUNCTION secret, folded, total FROM regress_group;
SELECT * FROM fetch_all() WHERE outcome = 'hit';

-- Every kind of read needs USAGE on the schema.
SET ROLE regress_reader;
SELECT mlcache.get('pay:1');
RESET ROLE;
REVOKE USAGE ON SCHEMA hr FROM regress_group;
SET ROLE regress_reader;
SELECT mlcache.get('pay:1');
SELECT * FROM mlcache.mget('{pay:1}');
SELECT mlcache.exists('pay:1');
SELECT * FROM pay_row;
SELECT mlcache.warm(:pay);
RESET ROLE;

-- An entry keeps the columns that it was made with, until the relay removes it.
GRANT USAGE ON SCHEMA hr TO regress_group;
CREATE TABLE hr.staff (id int PRIMARY KEY, name text, salary int, bonus int, debt int);
INSERT INTO hr.staff SELECT i, 'Ann', 5000, 600, 70 FROM generate_series(1, 2) i;
SELECT (mlcache.attach('hr.staff', key => 'staff:{id}')).key;
SELECT count(*) FROM mlcache.attach_query('card:{id}', 'SELECT to_json(s) FROM hr.staff s WHERE id = {id}');
SELECT armed();
CREATE FUNCTION read_all() RETURNS SETOF text LANGUAGE sql AS $$
	SELECT mlcache.get('staff:1') UNION ALL SELECT value FROM mlcache.mget('{staff:2}')
	UNION ALL SELECT mlcache.get('card:1') FROM pg_class WHERE relname = 'card:{id}_document'
	UNION ALL SELECT mlcache.get_row(NULL::hr.staff, 1)::text
$$;
-- The change is committed while the entries are cached and nothing is delivered.
CREATE PROCEDURE hold_back() LANGUAGE plpgsql AS $$
BEGIN
	PERFORM mlcache.resume('redis');
	COMMIT;
	PERFORM armed();
	PERFORM read_all() FROM generate_series(1, 2);
	ASSERT (mlcache.last_read()).source ~ '^L';
	PERFORM mlcache.pause('redis');
	COMMIT;
	PERFORM paused();
END
$$;
CALL hold_back();
ALTER TABLE hr.staff DROP salary, ADD salary int \; GRANT SELECT ON hr.staff TO regress_reader;
\i :another_session
SET ROLE regress_reader;
SELECT read_all();
RESET ROLE;
REVOKE SELECT ON hr.staff FROM regress_reader;
SELECT mlcache.detach_query('card:{id}');
GRANT SELECT (id, name, salary, debt) ON hr.staff TO regress_reader;
CALL hold_back();
ALTER TABLE hr.staff DROP bonus;
\i :another_session
SET ROLE regress_reader;
SELECT read_all();
RESET ROLE;
SELECT mlcache.resume('redis');
SELECT armed();
DROP ROUTINE read_all, hold_back;

DROP SCHEMA hr CASCADE;
DROP ROUTINE secret, folded, inlined, total, fetch_all CASCADE;
DROP ROLE regress_reader, regress_group;
\i :end
