# A load of the result cache neither crashes, nor loses a write, nor waits where its statement would not.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use MlcWait;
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

sql(<<'SQL');
CREATE TABLE invoice AS SELECT md5((n % 2)::text)::uuid AS tenant, n FROM generate_series(1, 1000) n;
CREATE INDEX ON invoice (tenant); ANALYZE invoice;
SQL

# The leader reaches the scan only when its workers have built the bitmap, read it and gone.
sub report_with_late_leader
{
	my ($tenant, @without) = @_;
	my $point = 'record-before-shared-scan';
	my $leader = MlcScenes::session($node, 'app.tenant' => $tenant,
		'mlcache.fault_points' => join(',', "$point=wait", map { "$_=skip" } 'results-admission', @without),
		map { $_ => 0 } qw(parallel_setup_cost parallel_tuple_cost min_parallel_table_scan_size enable_seqscan enable_indexscan));
	my $scans = "SELECT idx_scan FROM pg_stat_user_indexes WHERE relname = 'invoice'";
	my $before = sql($scans);

	MlcScenes::observe($node, "SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock('$point')");
	$leader->put('Q', "SELECT sum(n) FROM invoice WHERE tenant = md5(current_setting('app.tenant'))::uuid\0");
	MlcWait::wait_for('the workers', sub { sql($scans) > $before });
	MlcScenes::observe($node, 'SELECT pg_advisory_unlock_all()');
	return $leader->answer;
}

is(report_with_late_leader(1), 0, 'a worker has computed the key of a bitmap scan');
if ($ENV{MLC_LONG})
{
	is(report_with_late_leader(0, 'execstate-computed'), 2, '... and without execstate-computed the leader crashes');
	$node->stop('immediate', fail_ok => 1);
}
done_testing();

__DATA__
# a write fails in the parser
a: CREATE FUNCTION f() RETURNS text LANGUAGE plpgsql
	AS $$ BEGIN UPDATE t SET v = '1.5'; RETURN 'done'; EXCEPTION WHEN OTHERS THEN RETURN SQLERRM; END $$
a! SELECT f()
a!
b: ALTER TABLE t ALTER v TYPE numeric
a!

# a key that does not become a constant leaves the entry its exact time
a: CREATE TABLE post AS SELECT 1 AS site, now() AS due; CREATE INDEX ON post (site, due);
	SET enable_seqscan = off; SET app.sites = '1,2'
a: BEGIN
b: SET enable_seqscan = off; SET app.sites = '1,2'; INSERT INTO post VALUES (1, now())
a! SELECT count(*) FROM post WHERE site = (string_to_array(current_setting('app.sites'), ',')::int[])[1] AND due <= now()
b!

# a load does not lock the parent of a partition
b: CREATE TABLE offer (shop int, ends timestamptz) PARTITION BY LIST (shop); CREATE TABLE offer1 PARTITION OF offer FOR VALUES IN (1)
b: BEGIN; LOCK ONLY offer
a: SET lock_timeout = '5s'
a! SELECT count(*) FROM offer1 WHERE ends > now()
a=

# nor an index that its generic plan does not use
b: CREATE INDEX unused ON t (w)
a: SET lock_timeout = '5s'; SET plan_cache_mode = force_generic_plan; PREPARE q (int) AS SELECT id, w FROM t WHERE v > $1
a: SELECT FROM u
a: BEGIN; SET LOCAL mlcache.result_cache = off; EXECUTE q(0); COMMIT
b: BEGIN; REINDEX INDEX unused
a! EXECUTE q(0)
a=

# nor a table of a function that is not called
b: CREATE FUNCTION ids() RETURNS SETOF int STABLE LANGUAGE sql AS 'SELECT id FROM u'
b: BEGIN; LOCK u
a: SET statement_timeout = '60s'
a! SELECT ids() FROM t WHERE v > 0
