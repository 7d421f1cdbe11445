# A captured table that changes while the transaction commits, after the keys
# have been written: the commit fails, rather than leave a stale entry.
#
# Deferred triggers run before that; what runs after is another module's code.
# Work that comes so late must also reach a commit that has only written rows.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my $pg_config = $ENV{PG_CONFIG} // 'pg_config';
my ($include) = run_command([ $pg_config, '--includedir-server' ]);
my $modules = PostgreSQL::Test::Utils::tempdir();

foreach my $name ('late', 'early')
{
	command_ok(
		[
			$ENV{CC} // 'cc', '-O1', '-fPIC', '-shared', '-I', $include, qq{-DSETTING="$name.sql"},
			'-o', "$modules/$name.so", "$FindBin::RealBin/lib/late.c"
		],
		"the module $name compiles");
}
chmod 0755, $modules;

my $t = MlcTest->new('late_change', no_refill => 1, bare => 1,
	conf => "shared_preload_libraries = '$modules/late,mlcache,$modules/early'\nmax_prepared_transactions = 1\n");

$t->create_server;
$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE captured (id int PRIMARY KEY, grp int, n int);
CREATE TABLE plain (id int PRIMARY KEY, n int);
INSERT INTO captured VALUES (1, 1, 0), (2, 2, 0);
INSERT INTO plain VALUES (1, 0);
SELECT mlcache.attach('captured', key => 'captured:{id}', capture => 'trigger');
SELECT mlcache.attach('plain', key => 'plain:{id}');
SQL
$t->quiesce;

sub commit
{
	my ($late, $sql) = @_;
	my (undef, undef, $err) = $t->node->psql('postgres',
		"\\set VERBOSITY verbose\nBEGIN; SET LOCAL late.sql = '$late'; $sql; COMMIT;");

	return $err =~ /ERROR:  (.*)/ ? $1 : 'committed';
}

my $change = 'UPDATE captured SET n = n + 1 WHERE id = 2';

like(commit($change, 'UPDATE captured SET n = n + 1 WHERE id = 1'),
	qr/^25000: cannot change a cached table while the transaction commits$/, 'after keys have been written');
is($t->sql('SELECT sum(n) FROM captured'), 0, 'nothing of it has happened');

# the first change of all comes too late as well
like(commit($change, 'SELECT 1'), qr/^25000: /, 'without keys');
is($t->sql('SELECT sum(n) FROM captured'), 0, 'nothing of it has happened');

# what WAL tells may come at any time
$t->fill_key('plain:1');
is(commit('UPDATE plain SET n = n + 1', 'SELECT 1'), 'committed', 'a table captured from WAL');
$t->wait_applied;
isnt($t->look_up('plain:1'), '{"id":1,"n":0}', 'is delivered');

# a deferred trigger runs in time
$t->sql(<<'SQL');
CREATE FUNCTION follow() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
	UPDATE captured SET n = n + 1 WHERE id = 2;
	RETURN NULL;
END $$;
CREATE CONSTRAINT TRIGGER follow AFTER UPDATE ON plain DEFERRABLE INITIALLY DEFERRED
	FOR EACH ROW EXECUTE FUNCTION follow();
SQL
$t->fill_key('captured:2');
is(commit('', 'UPDATE plain SET n = n + 1'), 'committed', 'a deferred trigger');
$t->wait_applied;
is($t->row('captured:2'), '{"id":2,"grp":2,"n":1}', 'changes the row');
isnt($t->look_up('captured:2'), '{"id":2,"grp":2,"n":0}', 'and its entry goes');

$t->sql(<<'SQL');
CREATE PROCEDURE in_steps() LANGUAGE plpgsql AS $$
BEGIN
	INSERT INTO fence VALUES (1);
	COMMIT;
	UPDATE captured SET n = n + 1 WHERE id = 2;
	COMMIT;
	INSERT INTO fence VALUES (1);
END $$;
SQL
$t->quiesce;

# Each begins as a commit that only writes a row of a table without rules.
my $row = 'INSERT INTO fence VALUES (1)';
my %routes = (
	'a callback before ours' => "BEGIN; SET LOCAL early.sql = '$change'; $row; COMMIT",
	'a deferred trigger' => 'UPDATE plain SET n = n + 1',
	'a procedure' => 'CALL in_steps()',
	'a savepoint' => "BEGIN; $row; SAVEPOINT s; $change; RELEASE s; COMMIT",
	'a prepared transaction' => "BEGIN; $row; $change; PREPARE TRANSACTION 'p'; COMMIT PREPARED 'p'");

# A build with assertions runs the skipped steps to check them, unless it is told not to.
foreach my $points ('', 'commit-check-steps=skip')
{
	my $session = "SET mlcache.fault_points = '$points'; $row;";
	my $how = $points ? 'steps skipped' : 'steps checked';

	foreach my $route (sort keys %routes)
	{
		$t->fill_key('captured:2');
		my $old = $t->look_up('captured:2');
		is($old, $t->row('captured:2'), "$how: the row is cached before $route");
		$t->sql("$session $routes{$route};");
		$t->wait_applied;
		isnt($t->look_up('captured:2'), $old, "$how: $route removes its entry");
	}

	is( $t->sql(<<"SQL"), 0, "$how: a first lock that a late callback takes ends with the commit");
$session
BEGIN; SET LOCAL late.sql = 'SELECT mlcache.lock_acquire_xact(''late'')'; $row; COMMIT;
SELECT count(*) FROM mlcache.locks;
SQL
}
$t->stop;
done_testing();
