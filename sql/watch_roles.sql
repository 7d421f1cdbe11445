-- Which changes of roles void the read sets.
\getenv abs_srcdir PG_ABS_SRCDIR
\set begin :abs_srcdir '/sql/include/begin.psql'
\i :begin
\set probes :abs_srcdir '/sql/include/watch.psql'
\i :probes
\pset format unaligned
\pset tuples_only on
CREATE TABLE item AS SELECT 1 AS id;
SELECT FROM mlcache.watch('item');
SELECT armed();
INSERT INTO probe VALUES ('item', 'TABLE item');

-- The server remembers dropped names, so each run takes new ones.
SELECT 'regress_group_' || pg_current_xact_id() AS group, 'regress_user_' || pg_current_xact_id() AS user,
	'regress_other_' || pg_current_xact_id() AS other \gset

-- Rotation of credentials removes nothing.
CALL voids(format('CREATE ROLE %s', :'group'));
CALL voids(format('CREATE ROLE %s LOGIN; GRANT %s TO %1$s', :'user', :'group'));
CALL voids(format($$ALTER ROLE %s PASSWORD 'new' VALID UNTIL '2100-01-01' CONNECTION LIMIT 5$$, :'user'));
CALL voids(format('DROP ROLE %s', :'user'));

-- A new role must not get the values that were recorded under its name.
CALL voids(format('CREATE ROLE %s', :'user'));
CALL voids(format('DROP ROLE %s; CREATE ROLE %1$s', :'group'));

-- What an existing role sees.
CALL voids(format('GRANT %s TO %s', :'group', :'user'));
CALL voids(format('REVOKE %s FROM %s', :'group', :'user'));
CALL voids(format('CREATE ROLE %s IN ROLE %s ROLE %s', :'other', :'group', :'user'));
CALL voids(format('DROP ROLE %s', :'other'));
CALL voids(format('ALTER ROLE %s BYPASSRLS', :'user'));
CALL voids(format('ALTER ROLE %s NOINHERIT', :'user'));
CALL voids(format('ALTER ROLE %s SUPERUSER', :'user'));
CALL voids(format('ALTER ROLE %s RENAME TO regress_renamed', :'group'));

-- The owner of a database is a member of pg_database_owner.
CALL voids(format('ALTER DATABASE %I CONNECTION LIMIT -1', current_database()));
CALL voids(format('ALTER DATABASE %I OWNER TO %s', current_database(), :'user'));
CALL voids(format('REASSIGN OWNED BY %s TO current_user', :'user'));

-- These columns would print a dropped role differently.
ALTER TABLE item ADD owner regrole, ADD rights aclitem[];
SELECT reason FROM mlcache.explain_reads('SELECT owner FROM item') WHERE relation IS NULL;
SELECT reason FROM mlcache.explain_reads('SELECT rights FROM item') WHERE relation IS NULL;

DROP ROLE :user, regress_renamed;
DROP TABLE item;
\i :end
