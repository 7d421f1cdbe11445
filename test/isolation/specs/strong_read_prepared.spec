# A strong change in a prepared transaction: until it is over, nobody is served.  The value
# of the key is the number of its last change.

setup
{
	CREATE EXTENSION mlcache;
	DO $$ BEGIN EXECUTE convert_from(decode(current_setting('mlctest.barrier'), 'base64'), 'UTF8'); END $$;
	DO $$ BEGIN EXECUTE format(
		'CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url %L, timeout ''60000'', connect_timeout ''60000'')',
		current_setting('mlctest.redis_url')); END $$;
	CREATE TABLE k (id int PRIMARY KEY, v int);
	INSERT INTO k SELECT g, 1 FROM generate_series(1, 20) g;

	CREATE FUNCTION read(key text, OUT v text, OUT source text) LANGUAGE plpgsql AS $$
	BEGIN
		v := coalesce(mlcache.get(key)::json->>'v', 'none');
		source := (mlcache.last_read()).source;
	END $$;
	-- waits until a mark that its owner cannot end has been ended by the relay
	CREATE FUNCTION served(key text) RETURNS bool LANGUAGE plpgsql AS $$
	BEGIN
		FOR i IN 1 .. 2400 LOOP
			IF (SELECT r.source <> 'row' FROM read(key) r) THEN
				RETURN true;
			END IF;
			PERFORM pg_sleep(0.025);
		END LOOP;
		RETURN false;
	END $$;
}
# braces would end the block
setup { SELECT 1 FROM mlcache.attach('k', key => format('k:%sid%s', chr(123), chr(125)), consistency => 'strong'); }
setup { DO $$ BEGIN PERFORM mlctest.quiesce(); END $$; }
# sessions have dropped everything: the relay is to have noticed
teardown
{
	DO $$
	BEGIN
		WHILE EXISTS (SELECT FROM pg_replication_slots
					  WHERE database = current_database() AND slot_name LIKE 'mlcache%') LOOP
			PERFORM pg_sleep(0.02);
			PERFORM pg_stat_clear_snapshot();
		END LOOP;
	END $$;
}

# the writer
session w
step change		{ UPDATE k SET v = v + 1 WHERE id = 1; }
step settle		{ SELECT mlctest.quiesce(); }
step begin		{ BEGIN; }
step prepare	{ PREPARE TRANSACTION 'mlctest'; }
step finish		{ COMMIT PREPARED 'mlctest'; }
step undo		{ ROLLBACK PREPARED 'mlctest'; }
teardown
{
	SET client_min_messages = warning;
	DROP TABLE k;
	DROP EXTENSION mlcache CASCADE;
	DROP FUNCTION read, served;
}

# a reader that waits for nobody
session r
setup			{ SET mlcache.lease_wait = 0; }
step get		{ SELECT * FROM read('k:1'); }
step get2		{ SELECT * FROM read('k:1'); }
# where from depends on whether the relay has come by
step vget		{ SELECT v FROM read('k:1'); }
step served		{ SELECT served('k:1'); }

permutation get begin change prepare get get2 finish vget settle vget served vget
permutation get begin change prepare get undo vget settle vget served vget
