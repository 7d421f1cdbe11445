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

DROP SCHEMA hr CASCADE;
DROP ROUTINE secret, folded, inlined, total, fetch_all CASCADE;
DROP ROLE regress_reader, regress_group;
\i :end
