-- What would be cached without each safeguard of the verdict.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set begin :abs_srcdir '/sql/include/roles.psql'
\i :begin
\set begin :abs_srcdir '/sql/include/verdict.psql'
\i :begin
CREATE TABLE item (id int PRIMARY KEY, doc jsonb);
INSERT INTO item VALUES (1, '{"id": 1, "colour": "red"}');
CREATE TABLE shape (id int, colour text);
CREATE FUNCTION dice() RETURNS float8 STABLE LANGUAGE plpgsql AS 'BEGIN RETURN random(); END';
CREATE FUNCTION folded() RETURNS float8 IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN random(); END';
CREATE FUNCTION frozen() RETURNS bigint IMMUTABLE LANGUAGE sql AS 'SELECT count(*) FROM item';
CREATE FUNCTION next_row(c refcursor) RETURNS int LANGUAGE plpgsql AS 'DECLARE n int; BEGIN FETCH c INTO n; RETURN n; END';
CREATE FUNCTION log_in() RETURNS int LANGUAGE plpgsql AS $$ BEGIN PERFORM set_config('app.tenant', 'a', false); RETURN 1; END $$;
CREATE FUNCTION warns() RETURNS int LANGUAGE plpgsql AS $$ BEGIN RAISE WARNING 'not now'; RETURN 1; END $$;
CREATE FUNCTION opens() RETURNS int LANGUAGE plpgsql AS $$ DECLARE c refcursor = 'c'; BEGIN OPEN c FOR SELECT 1; RETURN 1; END $$;
CREATE FUNCTION or_zero(n int) RETURNS int LANGUAGE plpgsql AS
	'BEGIN IF n > 0 THEN PERFORM FROM absent; END IF; RETURN 1; EXCEPTION WHEN OTHERS THEN RETURN 0; END';
CREATE FUNCTION inlined() RETURNS date STABLE LANGUAGE sql AS $$ SELECT 'today'::date $$;
CREATE FUNCTION shaped(doc jsonb) RETURNS jsonb STABLE LANGUAGE plpgsql AS
	'DECLARE r shape%ROWTYPE; BEGIN RETURN to_jsonb(jsonb_populate_record(r, doc)); END';
CREATE FUNCTION tenant() RETURNS text STABLE LANGUAGE plpgsql AS $$ BEGIN RETURN current_setting('app.tenant'); END $$;
CREATE FUNCTION pinned() RETURNS text SET app.tenant = b RETURN tenant();
CREATE FUNCTION mlctest.twice(sql text, params text[] DEFAULT NULL) RETURNS boolean LANGUAGE plpgsql AS
	$$ BEGIN PERFORM ask(sql, params); RETURN ask(sql, params) ~ '\(hit\)$'; END $$;
SELECT mlcache.watch('item');
SELECT armed();

-- A simple expression that was set up earlier in the transaction passes no hook.
BEGIN;
SELECT dice() < 1;
SELECT why('SELECT dice()');
SET LOCAL mlcache.fault_points = 'observe-simple=skip';
SELECT why('SELECT dice()');
COMMIT;

-- A call that the planner folds is in no plan, be that made now or earlier.
SELECT why('SELECT folded()');
SELECT why('SELECT frozen()');
PREPARE early AS SELECT folded() < 1;
EXECUTE early;
SELECT why('EXECUTE early');
SET mlcache.fault_points = 'notes-folded=skip';
SELECT why('SELECT folded()');
SELECT why('EXECUTE early');
SELECT why('SELECT frozen()');
RESET mlcache.fault_points;

-- The rows of a held cursor were read before the recording.
DECLARE held CURSOR WITH HOLD FOR SELECT id FROM item, generate_series(1, 9);
SELECT why('FETCH held');
SELECT why($$ SELECT next_row('held') $$);
SET mlcache.fault_points = 'verdict-held=skip';
SELECT why('FETCH held');
SELECT why($$ SELECT next_row('held') $$);
RESET mlcache.fault_points;
CLOSE held;

-- A hit would not set a setting, warn or open a cursor.
SET app.tenant = 'a';
SELECT twice('SELECT log_in()');
SET mlcache.fault_points = 'verdict-sets=skip';
SELECT twice('SELECT log_in()');
RESET mlcache.fault_points;
SELECT why('SELECT warns()'), why('SELECT opens()');
SET mlcache.fault_points = 'effects-messages=skip,observe-raise=skip,effects-cursors=skip';
SELECT why('SELECT warns()'), why('SELECT opens()');
RESET mlcache.fault_points;

-- An error counts at whatever step it comes.
SELECT why('SELECT or_zero(0)'), why('SELECT or_zero(1)');
SET mlcache.fault_points = 'record-rollback=skip';
SELECT why('SELECT or_zero(1)');
RESET mlcache.fault_points;

-- Text that becomes a time may be "now".
SELECT why('SELECT inlined()');
SET mlcache.fault_points = 'notes-literals=skip';
SELECT why('SELECT inlined()');
RESET mlcache.fault_points;

-- What a SET clause gives is the same for all, but the same plan may run without it too.
SELECT why('SELECT pinned()'), why('SELECT pinned(), tenant()');
SET mlcache.fault_points = 'reader-epoch=skip';
SELECT why('SELECT pinned(), tenant()');
RESET mlcache.fault_points;

-- An entry that does not carry the row type that it has used outlives a change of it.
SET mlcache.fault_points = 'reach-type=skip';
SELECT twice('SELECT shaped(doc) AS unguarded FROM item');
RESET mlcache.fault_points;
ALTER TABLE shape DROP colour;
SELECT quiesce();
SELECT ask('SELECT shaped(doc) AS unguarded FROM item');
:done
\i :end
