# attach() waits for writers, and they for it: what commits before it needs no event,
# what commits after it has one.
setup
{
	CREATE EXTENSION mlcache;
	DO $$ BEGIN
		EXECUTE format('CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url %L, timeout ''60000'', connect_timeout ''60000'')',
			current_setting('mlctest.redis_url'));
	END $$;
	CREATE TABLE t (id int PRIMARY KEY, grp int, v int);
	INSERT INTO t VALUES (1, 1, 0), (2, 1, 0), (3, 2, 0);
	CREATE TABLE p (id int PRIMARY KEY, v int) PARTITION BY LIST (id);
	CREATE TABLE p_middle PARTITION OF p DEFAULT PARTITION BY LIST (id);
	CREATE TABLE p_leaf PARTITION OF p_middle DEFAULT;
	INSERT INTO p VALUES (1, 0);
	-- a block ends with the first brace
	CREATE FUNCTION template(text) RETURNS text LANGUAGE sql AS $$
		SELECT translate($1, '<>', chr(123) || chr(125))
	$$;
	CREATE FUNCTION events() RETURNS TABLE (event text) LANGUAGE sql AS $$
		SELECT regexp_replace(data, '"version":"[0-9a-f]+",', '')
		FROM pg_logical_slot_get_changes('mlctest', NULL, NULL)
	$$;
}
setup
{
	SELECT slot_name FROM pg_create_logical_replication_slot('mlctest', 'mlcache');
}
# the relay goes once it has seen that nothing is left
teardown
{
	BEGIN;
	DROP EXTENSION mlcache CASCADE;
	DROP TABLE t, p;
	DROP FUNCTION events(), template(text);
	COMMIT;
	DO $$
	DECLARE
		deadline timestamptz := clock_timestamp() + '60 s';
	BEGIN
		PERFORM pg_drop_replication_slot('mlctest');
		WHILE EXISTS (SELECT FROM pg_replication_slots WHERE slot_name LIKE 'mlcache_%'
					  AND database = current_database()) LOOP
			IF clock_timestamp() > deadline THEN
				RAISE 'the relay has not gone';
			END IF;
			PERFORM pg_sleep(0.01);
		END LOOP;
	END $$;
}

session w
step wbegin		{ BEGIN; }
step wrepeat	{ BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM t; }
step wone		{ UPDATE t SET grp = 10 WHERE id = 1; }
step wtwo		{ UPDATE t SET grp = 20 WHERE id = 2; }
step wleaf		{ UPDATE p_leaf SET v = v + 1; }
step wcommit	{ COMMIT; }

# the slot waits for an open writer, so attach() must give up on it
session a
setup			{ SET client_min_messages = warning; SET mlctest.deadlines = 'attach-slot'; }
step abegin		{ BEGIN; }
step attach		{ SELECT mlcache.attach('t', key => template('g:<grp>')); }
step attachwal	{ SELECT mlcache.attach('t', key => template('t:<id>')); }
step attachroot	{ SELECT key FROM mlcache.attach('p', key => template('p:<id>')); }
step restore	{
	INSERT INTO mlcache.rule (relation, key, action, consistency, capture, on_unreachable, secret)
	VALUES ('t', template('t:<id>'), 'invalidate', 'eventual', 'wal', 'error', 1),
		('p', template('p:<id>'), 'invalidate', 'eventual', 'wal', 'error', 2);
}
step acommit	{ COMMIT; }
step arollback	{ ROLLBACK; }

session e
step events		{ SELECT * FROM events(); }

# the writer came first
permutation wbegin wone attach wcommit events wtwo events
permutation wbegin wone attachwal wcommit events wtwo events
# attach came first
permutation abegin attach wone acommit events
permutation abegin attachwal wone acommit events
permutation abegin attach wone arollback events
# a transaction whose snapshot does not know the rule
permutation wrepeat attach wone wcommit events
# a writer that names a partition
permutation wbegin wleaf attachroot wcommit events wleaf events
permutation abegin attachroot wleaf acommit events
# rules that a dump brings wait, too, and hold no other table meanwhile
permutation wbegin wleaf restore wone wcommit events wleaf events
