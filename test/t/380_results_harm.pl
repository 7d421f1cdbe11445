# A load of the result cache neither crashes, nor loses a write, nor waits where its statement would not.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = $MlcScenes::primary = MlcNode->new('harm');
$node->init;
$node->append_conf('postgresql.conf', "shared_preload_libraries = mlcache\njit = off");
$node->start;
$MlcScenes::rechecks = 'recheck-slow';

sub sql { my ($text) = @_; return $node->safe_psql('postgres', $text) }

sql(<<'SQL');
CREATE EXTENSION mlcache; SELECT mlcache.cache_results(); CREATE ROLE tenant;
CREATE TABLE note AS SELECT 1 AS team;
CREATE FUNCTION my_team() RETURNS int STABLE LANGUAGE sql AS 'SELECT min(team) FROM note';
SQL

# Before 15.9, 16.5 and 17.1, pg_cursor() crashes on the portal that a Bind message is planning.
$node->pgbench('-n -M extended -t 5', 0, [qr{processed: 5/5}], [], 'the planner calls a function during Bind',
	{ lookup => 'SELECT count(*) FROM note WHERE team = my_team()' });
cmp_ok(sql("SELECT hits FROM mlcache.stat_results WHERE query ~ 'my_team'"), '>', 0, 'and the result is cached');

# The planner evaluates the policy for its estimates, and fails while the setting is missing.
for my $write ('UPDATE t SET v = 1', 'DELETE FROM t', 'INSERT INTO u SELECT id FROM t', 'EXECUTE $q$DELETE FROM t$q$',
	'WITH gone AS (DELETE FROM t) SELECT 1 INTO n', 'PERFORM clear()')
{
	MlcScenes::run(<<"SCENE");
# a write fails in the planner: $write [verdict-meant-to-write]
b: ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON t USING (w = current_setting('app.tenant')::int);
	CREATE FUNCTION clear() RETURNS void BEGIN ATOMIC DELETE FROM t; END;
	CREATE FUNCTION f() RETURNS text LANGUAGE plpgsql
	AS \$\$ DECLARE n int; BEGIN $write; RETURN 'done'; EXCEPTION WHEN OTHERS THEN RETURN SQLERRM; END \$\$
a: SET ROLE tenant
a! SELECT f()
a!
a: SET app.tenant = 0
a!
b: SELECT * FROM t, u
SCENE
}

MlcScenes::run(do { local $/ = undef; <DATA> });
done_testing();

__DATA__
# a write fails in the parser
a: CREATE FUNCTION f() RETURNS text LANGUAGE plpgsql
	AS $$ BEGIN UPDATE t SET v = '1.5'; RETURN 'done'; EXCEPTION WHEN OTHERS THEN RETURN SQLERRM; END $$
a! SELECT f()
a!
b: ALTER TABLE t ALTER v TYPE numeric
a!
