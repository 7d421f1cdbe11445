-- The statement in a hint works as it is typed, whatever the names are.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\pset format unaligned
\pset tuples_only on
SET client_min_messages = warning;
-- Runs a statement that fails, and then the first statement of its hint, which is undone.
CREATE FUNCTION mlctest.obey(statement text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
	hint text;
BEGIN
	BEGIN
		EXECUTE statement;
		RETURN 'no error';
	EXCEPTION WHEN OTHERS THEN
		GET STACKED DIAGNOSTICS hint = PG_EXCEPTION_HINT;
	END;
	hint := replace(substring(hint FROM '(?:SELECT|ALTER|GRANT) [^;]*;'), '{column}', '{id}');
	BEGIN
		EXECUTE hint;
		RAISE SQLSTATE 'UNDO1';
	EXCEPTION WHEN SQLSTATE 'UNDO1' THEN
		RETURN left(hint, 100);
	END;
END
$$;
CREATE SCHEMA "Bob's";
CREATE TABLE "Bob's"."Order" (id int PRIMARY KEY, code text NOT NULL UNIQUE, shelf int, state int);
\set t '"Bob''s"."Order"'
SELECT obey(format('SELECT mlcache.warm(%L)', :'t'));
SELECT obey(format($$SELECT mlcache.attach(%L, 'c:{code}', capture => 'wal')$$, :'t'));
SELECT FROM mlcache.attach(:'t', $$it's:{code}$$, action => 'update');
SELECT FROM mlcache.attach(:'t', tag => $$shelf's:{shelf}$$);
SELECT FROM mlcache.attach(:'t', 'open:{id}', filter => 'state = 1');
SELECT obey(format($q$SELECT mlcache.attach(%L, $$it's:{code}$$)$q$, :'t'));
SELECT obey(format($q$SELECT mlcache.attach(%L, tag => $$shelf's:{shelf}$$)$q$, :'t'));
-- These do not commit.  A server with assertions cannot decode a transaction that has
-- reused the place of a catalog row of an aborted subtransaction.
BEGIN;
SELECT obey(format('ALTER TABLE %s %s', :'t', change))
FROM unnest(ARRAY['RENAME code TO "a}"', 'RENAME shelf TO "a}"']) change;
ROLLBACK;
SELECT obey(format('SELECT mlcache.set(%L, %L)', 'it''s:' || repeat('x', 200), 'v'));
SELECT mlcache.lock_acquire($$Bob's$$) > 0;
SELECT obey($q$SELECT mlcache.lock_release($$Bob's:drawer$$)$q$);
BEGIN;
SELECT obey(format('ALTER TABLE %s %s', :'t', change))
FROM unnest('{ENABLE ROW LEVEL SECURITY, SET UNLOGGED}'::text[]) change;
ROLLBACK;

-- an operator of the cache need not have the schema
CREATE ROLE mlctest_operator IN ROLE mlcache_admin;
SELECT mlcache.disable(:'t') > 0;
SET ROLE mlctest_operator;
SELECT substring(advice FROM 'SELECT mlcache.enable.*;') AS cure FROM mlcache.health() WHERE advice ~ 'mlcache.enable' LIMIT 1 \gset
:cure
RESET ROLE;
DROP ROLE mlctest_operator;
SELECT FROM mlcache.enable(:'t');
\set VERBOSITY default
ALTER TABLE :t DROP CONSTRAINT "Order_code_key";

-- it is the partitions that need the replica identity
CREATE TABLE "Line" (id int PRIMARY KEY, code text) PARTITION BY LIST (id);
CREATE TABLE "Line 1" PARTITION OF "Line" DEFAULT;
SELECT obey($$SELECT mlcache.attach('"Line"', 'line:{code}', capture => 'wal')$$);

-- a child that is gone is no reason to refuse its parent
CREATE TABLE note (id int PRIMARY KEY);
CREATE TABLE note_archive () INHERITS (note);
SELECT key FROM mlcache.attach('note', 'note:{id}');
ALTER TABLE note_archive NO INHERIT note;
SELECT key FROM mlcache.attach('note', 'note:{id}');
ALTER TABLE note ADD body text;

DROP SCHEMA "Bob's" CASCADE;
DROP TABLE "Line", note, note_archive;
\i :end
