# mlcache.result_max_age forgives the clock and the rows of others, and nothing else.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use MlcWait;
use Test::More;

my $node = $MlcScenes::primary = MlcNode->new('age');
$node->init;
$node->append_conf('postgresql.conf', "shared_preload_libraries = mlcache\nmax_prepared_transactions = 1");
$node->start;

sub sql { my ($text) = @_; return $node->safe_psql('postgres', $text) }

sql(<<'SQL');
CREATE EXTENSION mlcache; SELECT mlcache.cache_results();
CREATE TABLE team AS SELECT 1 AS id; CREATE TABLE sale AS SELECT 1 AS team, 1 AS amount; CREATE TABLE visit ();
ALTER TABLE sale ENABLE ROW LEVEL SECURITY; CREATE POLICY mine ON sale USING (team IN (TABLE team));
CREATE ROLE viewer; GRANT ALL ON team, sale, visit TO viewer;
ALTER DATABASE postgres SET mlcache.result_max_age = '1h'; ALTER DATABASE postgres SET mlcache.fault_points = 'results-admission=skip';
SQL

my $total = 'SELECT sum(amount) FROM sale;';
my $older = "SET mlcache.fault_points = 'results-admission=skip,age-first-half=skip';";
my $tiny = "SET mlcache.result_max_age = 1; DO 'BEGIN PERFORM pg_sleep(0.002); END';";

sub view { my ($text) = @_; return sql("SET ROLE viewer; $text") }
sub sell { return sql('INSERT INTO sale VALUES (1, 1)') }

view($total) for 1, 2;    # the first switches the database on
sell();
is(view($total), 1, 'the write of another is forgiven, also under a policy');
is(view("INSERT INTO visit DEFAULT VALUES; $total"), 1, 'also for one who has written another table');
is(view("$tiny $total"), 2, 'but not past the age');
sell();
is(view("SET mlcache.result_max_age = 0; $total"), 3, 'nor for one who has not asked for it');

sell();
view("$tiny $total");
sell();
my $reloader = MlcScenes::session($node, role => 'viewer',
	'mlcache.fault_points' => 'results-admission=skip,age-first-half=skip,results-before-store=wait');

sub begin_reload
{
	MlcScenes::observe($node, "SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock('results-before-store')");
	$reloader->put('Q', "$total\0");
	return MlcWait::wait_for('the reload', sub { sql("SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND wait_event_type ~ '^(Lock|Extension)'") });
}

begin_reload();
is(sql("$older SET ROLE viewer; $total"), 4, 'from half the age one reader reloads, and the others get the old result');
sql("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE query = '$total'");
isnt($reloader->answer, 0, 'that reader is canceled');
is(sql("$older SET ROLE viewer; $total"), 5, 'and the next takes over');
sell();
begin_reload();
is(view("$tiny $total"), 6, 'past the age nobody waits for the reload');
MlcScenes::observe($node, 'SELECT pg_advisory_unlock_all()');
$reloader->answer;

my $clock = 'SELECT now(), count(*) FROM sale;';
my $first = view($clock);

is(view($clock), $first, 'the clock is forgiven');
isnt(view("$tiny $clock"), $first, 'but not past the age');

sql(<<'SQL');
CREATE FUNCTION my_team() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (TABLE team); END';
CREATE FUNCTION first_team() RETURNS int STABLE LANGUAGE sql AS 'SELECT 1';
CREATE FUNCTION total() RETURNS bigint STABLE LANGUAGE sql AS 'SELECT sum(amount) FROM sale';
SQL
for ([ 'my_team()', $clock ], [ 'first_team()', 'SELECT total()' ])
{
	my ($team, $query) = @$_;

	sql("ALTER POLICY mine ON sale USING (team = $team)");
	$first = view($query);
	sell();
	is(view($query), $first, "a policy with $team is seen not to depend on the sales");
}

MlcScenes::run(<<'SCENE') if sql('SHOW server_version_num') >= 180000;
# a policy tests a virtual column [age-owner]
b: ALTER TABLE t ADD shown bool GENERATED ALWAYS AS (w = 0) VIRTUAL, ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (shown)
a: SET ROLE viewer
a! SELECT id FROM t
b: UPDATE t SET w = 1 WHERE id = 1
a!
SCENE
MlcScenes::run(do { local $/ = undef; <DATA> });
done_testing();

__DATA__
# a session's own writes show, also after their commit [age-own-writes]
a! SELECT sum(v) FROM t
a: UPDATE t SET v = 1
a!
a: BEGIN; UPDATE t SET v = 2; PREPARE TRANSACTION 'x'
a:
b: COMMIT PREPARED 'x'
a!

# a transaction that has written or keeps a snapshot is exact [age-transaction]
a! SELECT sum(v) FROM t
b: UPDATE t SET v = 1
a: BEGIN ISOLATION LEVEL REPEATABLE READ
a!
b: UPDATE t SET v = 2
c: BEGIN; UPDATE u SET v = 1
c!

# DDL and rights show [age-schema]
a: CREATE FUNCTION f() RETURNS bigint STABLE LANGUAGE sql AS 'SELECT sum(v) FROM t'; SET ROLE viewer
a! SELECT f()
b: TRUNCATE t
a!
b: REVOKE ALL ON t FROM PUBLIC
a! SELECT f() -- fails

# so do the tables that a policy reads, by itself, in a function or in a view [age-policies]
b: ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (id IN (SELECT id FROM u))
a: SET ROLE viewer
a! SELECT id FROM t
b: UPDATE u SET id = 2
a!
b: CREATE FUNCTION f() RETURNS int STABLE LANGUAGE sql AS 'SELECT id FROM u'; ALTER POLICY p ON t USING (id = (SELECT f()))
a!
b: UPDATE u SET id = 1
a!
b: CREATE VIEW ids AS SELECT id FROM u; GRANT SELECT ON ids TO viewer; ALTER POLICY p ON t USING (id IN (TABLE ids))
a!
b: DELETE FROM u
a!

# and a row that passes to another owner [age-owner]
b: ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (w = 0)
a: SET ROLE viewer
a! SELECT id FROM t
b: UPDATE t SET w = 1 WHERE id = 1
a!

# and the clock in a policy [age-policy-clock]
b: CREATE TABLE e AS SELECT now() AS starts; GRANT SELECT ON e TO viewer
a: SET ROLE viewer; BEGIN
b: UPDATE e SET starts = now(); ALTER TABLE e ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON e USING (starts <= now())
c: SET ROLE viewer
c! SELECT count(*) FROM e
a!

# also where it is compared with a setting, beside one that is missing [age-policy-clock]
b: CREATE FUNCTION is_admin() RETURNS bool STABLE LANGUAGE plpgsql
	AS $$ BEGIN RETURN current_setting('app.role') = 'admin'; EXCEPTION WHEN undefined_object THEN RETURN false; END $$;
	CREATE FUNCTION is_valid() RETURNS bool STABLE LANGUAGE plpgsql
	AS $$ BEGIN RETURN current_setting('app.expires')::numeric >= extract(epoch FROM now()); END $$;
	ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (is_admin() OR is_valid())
a: SET ROLE viewer
a: BEGIN; SELECT FROM set_config('app.expires', extract(epoch FROM now())::text, false)
a! SELECT count(*) FROM t
a: COMMIT
a!

# a policy's function has pruned all partitions [age-policies]
b: CREATE TABLE e (id int) PARTITION BY LIST (id); CREATE TABLE e2 PARTITION OF e FOR VALUES IN (2);
	CREATE TABLE e3 PARTITION OF e FOR VALUES IN (3); INSERT INTO e VALUES (2); GRANT SELECT ON e TO viewer;
	CREATE FUNCTION mine() RETURNS int STABLE LANGUAGE sql AS 'SELECT max(id) FROM u';
	CREATE FUNCTION f() RETURNS bigint STABLE LANGUAGE sql AS 'SELECT count(*) FROM e';
	ALTER TABLE e ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON e USING (id = mine())
a: SET ROLE viewer
a! SELECT f()
b: INSERT INTO u VALUES (2)
a!

# a policy reads a child table through an inlined function [age-policies]
b: CREATE TABLE child () INHERITS (u); CREATE FUNCTION mine() RETURNS SETOF int STABLE LANGUAGE sql AS 'SELECT id FROM u';
	ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (id IN (SELECT * FROM mine()))
a: SET ROLE viewer
a! SELECT id FROM t
b: INSERT INTO child VALUES (2)
a!

# or through one whose body cannot be analyzed apart from its call [age-unknown-policy]
b: CREATE FUNCTION mine(anyelement) RETURNS SETOF int STABLE LANGUAGE sql AS 'SELECT id FROM u';
	ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (id IN (SELECT * FROM mine(1)))
a: SET ROLE viewer
a! SELECT id FROM t
b: INSERT INTO u VALUES (2)
a!

# a session writes a table that only another branch of a function reads [age-own-writes]
b: CREATE FUNCTION f() RETURNS bigint STABLE LANGUAGE plpgsql
	AS 'BEGIN IF (SELECT v FROM u) = 0 THEN RETURN 0; END IF; RETURN (SELECT sum(v) FROM t); END'
a! SELECT f()
b: UPDATE u SET v = 1
a: UPDATE t SET v = 1
a!

# the text of a policy's function names another table for the owner of a definer function
b: CREATE ROLE SCENE_owner; CREATE SCHEMA AUTHORIZATION SCENE_owner CREATE TABLE u (id int); INSERT INTO SCENE_owner.u VALUES (1);
	CREATE FUNCTION mine() RETURNS SETOF int STABLE LANGUAGE sql AS 'SELECT id FROM u';
	CREATE FUNCTION f() RETURNS bigint STABLE SECURITY DEFINER LANGUAGE sql AS 'SELECT count(*) FROM t';
	ALTER FUNCTION f OWNER TO SCENE_owner; ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (id IN (SELECT mine()))
a: SET search_path = "$user", SCENE; SET ROLE viewer
a! SELECT f()
b: DELETE FROM SCENE_owner.u
a!
