-- begin_recording and end_recording: keys, nesting, scopes, and what is not cached.
-- test/t/290 runs the whole protocol.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\pset format unaligned
\pset tuples_only on
CREATE TABLE item (id int PRIMARY KEY, n int);
INSERT INTO item SELECT i, 0 FROM generate_series(1, 3) i;
CREATE TABLE unwatched (n int);
SELECT FROM mlcache.watch('item');
SELECT armed();

-- the key is what the manual says, also where fields could be confused
SET DateStyle = 'ISO, MDY'; SET IntervalStyle = postgres;
CREATE FUNCTION key_of(VARIADIC fields text[]) RETURNS text LANGUAGE sql AS $$
	SELECT left(encode(sha256(string_agg(convert_to(field, 'UTF8') || '\x00', '' ORDER BY i)), 'hex'), 32)
	FROM unnest(fields) WITH ORDINALITY f(field, i)
$$;
SET TimeZone = 'Asia/Tokyo';
SELECT right(mlcache.begin_recording('a'), 32) = key_of('value', current_user, 'a', 'TimeZone=Asia/Tokyo');
SELECT right(mlcache.begin_recording('', '{b.c=d=e,timezone=UTC,f.g}', page => true), 32) = key_of('page', current_user, '', 'b.c=d=e', 'timezone=UTC', 'f.g');
RESET TimeZone;
SELECT mlcache.begin_recording('a', '{b.c}') <> mlcache.begin_recording('ab.c');

-- one query string is one transaction
SELECT mlcache.begin_recording('a') AS a, mlcache.begin_recording('b') AS b \gset
SELECT FROM mlcache.begin_recording('a') \; SELECT n FROM item WHERE id = 1 \;
SELECT fill, hi ~ '^[0-9a-f]{24}$', surrogate_keys, reason FROM mlcache.end_recording(:'a');
SELECT fill, hi, reason FROM mlcache.end_recording(:'a');

-- one statement is not enough, since its scans start before its calls
SELECT n, (mlcache.end_recording(mlcache.begin_recording('a'))).reason FROM item WHERE id = 1;

-- recordings overlap, and each gets what is read while it is open
BEGIN READ ONLY;
SELECT FROM mlcache.begin_recording('a');
SELECT FROM mlcache.begin_recording('b');
SELECT fill FROM mlcache.end_recording(:'a');
TABLE unwatched;
SELECT FROM mlcache.begin_recording('a');
SELECT fill FROM mlcache.end_recording(:'b');
SELECT fill FROM mlcache.end_recording(:'a');

-- a key that is begun twice keeps its first reads
SELECT FROM mlcache.begin_recording('a');
TABLE unwatched;
SELECT FROM mlcache.begin_recording('a');
SELECT fill FROM mlcache.end_recording(:'a');
SELECT fill FROM mlcache.end_recording(:'a');

-- a savepoint ends what began in it, and no other
SELECT FROM mlcache.begin_recording('a');
SAVEPOINT s;
SELECT FROM mlcache.begin_recording('b');
ROLLBACK TO s;
SELECT fill FROM mlcache.end_recording(:'b');
SELECT FROM mlcache.begin_recording('b');
RELEASE s;
SELECT fill FROM mlcache.end_recording(:'b');
SELECT fill, reason FROM mlcache.end_recording(:'a', keep => false);
SELECT FROM mlcache.begin_recording('a');
COMMIT AND CHAIN;
SELECT fill FROM mlcache.end_recording(:'a');
COMMIT;

-- transactions that see more or less than the cache may show
BEGIN ISOLATION LEVEL REPEATABLE READ;
SELECT reason FROM mlcache.end_recording(mlcache.begin_recording('a'));
COMMIT;
BEGIN;
SELECT FROM mlcache.begin_recording('a');
UPDATE item SET n = 1;
SELECT fill FROM mlcache.end_recording(:'a');
ROLLBACK;

-- the clock needs a ttl
SELECT FROM mlcache.begin_recording('a') \; SELECT FROM mlcache.begin_recording('b', ttl => '1 min') \;
SELECT now() IS NULL \; SELECT fill FROM mlcache.end_recording(:'a') \; SELECT fill FROM mlcache.end_recording(:'b');

-- a label counts loads
SELECT fill FROM mlcache.end_recording(mlcache.begin_recording('a', label => 'some label'));
SELECT fill FROM mlcache.end_recording(mlcache.begin_recording('a', '{a.b=c}', label => 'some label'));
SELECT misses, fills, not_cached, last_reason FROM mlcache.stat_queries WHERE query = 'some label';

-- a scope must be the session's, and must have what the load reads
SET app.tenant = 7;
SELECT fill FROM mlcache.end_recording(mlcache.begin_recording('a', '{app.tenant=7,app.other}'));
SELECT reason FROM mlcache.end_recording(mlcache.begin_recording('a', '{app.tenant=8}'));
SELECT reason FROM mlcache.end_recording(mlcache.begin_recording('a', '{app.tenant}'));
SELECT mlcache.begin_recording('a', '{app.tenant=7}') AS tenant \gset
SELECT FROM mlcache.begin_recording('a', '{app.tenant=7}') \; SELECT FROM mlcache.begin_recording('a') \;
SELECT current_setting('app.tenant') \; SELECT reason FROM mlcache.end_recording(:'a') \;
SELECT fill FROM mlcache.end_recording(:'tenant');

-- the key has the time zone, whether or not the scope names it, and the statements must run in that zone
SET TimeZone = 'Asia/Tokyo';
SELECT mlcache.begin_recording('a') AS tokyo \gset
SELECT mlcache.begin_recording('a', '{TimeZone=Asia/Tokyo}') = :'tokyo';
SET TimeZone = 'America/Lima';
SELECT mlcache.begin_recording('a') = :'tokyo';
CREATE FUNCTION day_in_tokyo() RETURNS date SET TimeZone = 'Asia/Tokyo' RETURN to_timestamp(0)::date;
CREATE FUNCTION refusal(statements text[], scope text[]) RETURNS text LANGUAGE plpgsql SET TimeZone = 'America/Lima' AS $$
DECLARE
	key text := mlcache.begin_recording('a', scope);
	statement text;
BEGIN
	FOREACH statement IN ARRAY statements LOOP
		EXECUTE statement;
	END LOOP;
	RETURN (mlcache.end_recording(key)).reason;
END $$;
\set day '''SELECT to_timestamp(0)::date'''
\set move '''SET LOCAL TimeZone = ''''Asia/Tokyo'''''''
\set call '''SELECT set_config(''''TimeZone'''', ''''Asia/Tokyo'''', true)'''
SELECT refusal(ARRAY[:day, 'SELECT day_in_tokyo()', :day], NULL);
SELECT refusal(ARRAY[:move, :day, 'SET LOCAL TimeZone = ''America/Lima'''], NULL);
SELECT refusal(ARRAY[:move, :day], '{TimeZone=Asia/Tokyo}');
SELECT refusal(ARRAY[:call, :day], '{TimeZone=Asia/Tokyo}');
SELECT refusal(ARRAY[:day, :move], '{TimeZone=Asia/Tokyo}');
SELECT refusal(ARRAY[:call || ' FROM item'], '{TimeZone=Asia/Tokyo}');
SELECT refusal(ARRAY[:day || ', set_config(''app.tenant'', ''7'', true)', :move], '{TimeZone=Asia/Tokyo}');
CREATE FUNCTION move_to(zone text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN PERFORM set_config('TimeZone', zone, true); END $$;
SELECT refusal(ARRAY['SELECT move_to(''Asia/Tokyo'')', :day], '{TimeZone=Asia/Tokyo}');
BEGIN;
SELECT FROM mlcache.begin_recording('a', '{TimeZone=Asia/Tokyo}');
PREPARE early AS SELECT timestamptz '2026-03-03';
SET LOCAL TimeZone = 'Asia/Tokyo';
SELECT reason FROM mlcache.end_recording(:'tokyo');
COMMIT;
SELECT count(*) FROM mlcache.explain_reads('SELECT to_timestamp(0)::date');
RESET TimeZone;

-- so it has the other formats, unless they print as PostgreSQL's defaults do
SELECT refusal(ARRAY['SET LOCAL DateStyle = German', :day], NULL);
SET DateStyle = 'ISO, MDY'; SET IntervalStyle = postgres; SET extra_float_digits = 3;
SELECT right(mlcache.begin_recording('a', '{TimeZone=UTC}'), 32) = key_of('value', current_user, 'a', 'TimeZone=UTC');
SET DateStyle = DMY; SET IntervalStyle = iso_8601; SET extra_float_digits = 0; SET bytea_output = escape;
SELECT right(mlcache.begin_recording('a', '{TimeZone=UTC,IntervalStyle=iso_8601}'), 32) = key_of('value', current_user, 'a',
	'TimeZone=UTC', 'IntervalStyle=iso_8601', 'DateStyle=ISO, DMY', 'extra_float_digits=0', 'bytea_output=escape');
SELECT fill FROM mlcache.end_recording(mlcache.begin_recording('a'));
SET DateStyle = 'ISO, MDY'; SET IntervalStyle = postgres; RESET extra_float_digits; RESET bytea_output;
DROP FUNCTION day_in_tokyo, move_to, refusal;
SELECT quiesce();

-- any role records, but only its own keys, and guesses no secret
CREATE ROLE regress_recorder;
SET ROLE regress_recorder;
SELECT fill FROM mlcache.end_recording(mlcache.begin_recording('a'));
SELECT FROM mlcache.begin_recording('a') \; SELECT fill FROM mlcache.end_recording(:'a');
\set VERBOSITY sqlstate
SELECT mlcache.begin_recording('a', '{primary_conninfo=guess}');
\set VERBOSITY terse
SELECT mlcache.begin_recording('a', '{ROLE=postgres}');
RESET ROLE;
DROP ROLE regress_recorder;
SELECT quiesce();

-- hits that cannot be handed on
SELECT reason FROM mlcache.end_recording(mlcache.begin_recording('a'), '{item:1}', mlcache.fill_version());
SELECT reason FROM mlcache.end_recording(mlcache.begin_recording('a'), ARRAY['#r:other:' || right(:'b', 32)], mlcache.fill_version());
SELECT reason FROM mlcache.end_recording(mlcache.begin_recording('a'), ARRAY[:'b'], repeat('f', 24));

-- pages
SET TimeZone = UTC;
SELECT surrogate_keys = ARRAY['#p:' || key_of('page', current_user, '/', 'TimeZone=UTC'), '#p']
FROM mlcache.end_recording(mlcache.begin_recording('/', '{TimeZone=UTC}', page => true));
SELECT surrogate_keys IS NULL FROM mlcache.end_recording(mlcache.begin_recording('/', page => true), keep => false);

-- malformed arguments
SELECT mlcache.begin_recording(NULL);
SELECT mlcache.begin_recording('a', '{NULL}');
SELECT mlcache.begin_recording('a', '{=1}');
SELECT mlcache.begin_recording('a', '{a.b=1,A.B=2}');
SELECT mlcache.begin_recording('a', ttl => '0');
SELECT mlcache.end_recording(NULL);
SELECT mlcache.end_recording('');
SELECT mlcache.end_recording('#r:' || repeat('0', 32));
SELECT mlcache.end_recording('#r:db:' || repeat('g', 32));
SELECT mlcache.end_recording(:'a', ARRAY[:'b']);

DROP FUNCTION key_of;
DROP TABLE item, unwatched;
\i :end
