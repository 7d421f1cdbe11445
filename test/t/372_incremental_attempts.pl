# mlcache.result_incremental: a session cannot tell an attempt from its own statement.
#
# Here every second run begins to maintain its statement, whatever that costs.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use MlcWait;
use Test::More;

my $node = MlcNode->new('attempts');
$node->init;
$node->append_conf('postgresql.conf', <<'CONF');
shared_preload_libraries = 'mlcache, pg_stat_statements, auto_explain'
mlcache.result_incremental = on
mlcache.fault_points = 'results-admission=skip,delta-account=skip'
autovacuum = off
jit = off
CONF
$node->start;

my $wire = MlcScenes::session($node);
my $statements = 0;

# Returns the rows and the messages of some statements, up to the first error.
sub ask
{
	my (@statements) = @_;
	my (undef, $rows, $messages) = $wire->run([ map { [ $_, 0 ] } @statements ]);

	return $rows . $messages;
}

sub other { my ($sql) = @_; return MlcScenes::observe($node, $sql) }

# Gives a query a shape of its own, and loads it in a clean session.  Its next run is an attempt.
sub loaded
{
	my ($query, @settings) = @_;

	$query =~ s/ FROM/' AS q' . ++$statements . ' FROM'/e;
	ask('ROLLBACK', 'RESET ALL', 'SELECT mlcache.reset_stats()', @settings, $query);
	return $query;
}

sub skipping
{
	my (@switches) = @_;

	return "SET mlcache.fault_points = '" . join(',', map { /=/ ? $_ : "$_=skip" } 'delta-account', @switches) . "'";
}

sub timed { return skipping(@_) . '; SET mlctest.deadlines = delta' }

sub stats { my ($columns) = @_; return other("SELECT $columns FROM mlcache.stat_results WHERE query ~ 'q$statements '") }

ask(<<'SQL');
CREATE EXTENSION mlcache; CREATE EXTENSION pg_stat_statements; SELECT mlcache.cache_results();
CREATE TABLE sale AS SELECT n AS id FROM generate_series(1, 3000) n;
CREATE TABLE event (day int, kind int) PARTITION BY LIST (day);
CREATE TABLE event_1 PARTITION OF event FOR VALUES IN (1);
CREATE TABLE event_2 PARTITION OF event FOR VALUES IN (2);
INSERT INTO event VALUES (2, 0);
CREATE VIEW daily AS SELECT day, count(*) FROM event WHERE day > 0 GROUP BY day;
CREATE FUNCTION inverse(n int) RETURNS int STABLE LANGUAGE plpgsql SET lock_timeout = '5s' AS 'BEGIN RETURN 1 / n; END';
CREATE FUNCTION loud(n int) RETURNS int STABLE PARALLEL SAFE LANGUAGE plpgsql AS
	$$ BEGIN IF n = -1 THEN RAISE LOG 'heard'; ELSIF n = -2 THEN RAISE NOTICE 'heard'; END IF; RETURN n; END $$;
ANALYZE;
SQL

my $count = 'SELECT count(*) FROM sale';
my $touch = 'INSERT INTO sale VALUES (1); DELETE FROM sale WHERE id = 1; INSERT INTO sale VALUES (1)';
my $query = loaded($count);

is(ask(timed('delta-stall'), $query), 3000, 'the deadline of an attempt does not cancel the statement');
like(ask(timed('delta-stall', 'delta-late-cancel'), $query), qr/due to user request/, 'a cancellation at the same moment does');
is(ask(timed('delta-stall', 'delta-late-cancel', 'timelimit-deferred'), $query), 3000, '... but not without timelimit-deferred');

$query = loaded($count);
other("SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock('delta-attempt')");
is(ask(skipping('results-admission', 'delta-attempt=wait'), $query), 3000, 'an attempt does not wait for a lock');
other('SELECT pg_advisory_unlock_all()');

$query = loaded("SELECT current_setting('lock_timeout'), count(*) FROM sale");
is(ask($query), '0|3000', 'it has the settings of the session');
$query = loaded('SELECT sum(inverse(id)) FROM sale');
like(ask($query, 'INSERT INTO sale VALUES (0)', $query), qr/division by zero/, 'a function with a SET clause fails');
is(ask('DELETE FROM sale WHERE id = 0', 'SHOW lock_timeout'), 0, 'and leaves no setting');

$query = loaded('SELECT max(id) FROM sale', 'INSERT INTO sale VALUES (9000)', 'SET exit_on_error = on');
is(ask($query, 'DELETE FROM sale WHERE id = 9000', $query, 'SHOW exit_on_error', 'RESET ALL'), "9000\n3000\non",
	'a delta that fails does not end a session under exit_on_error');

my $in_workers = 'SET parallel_setup_cost = 0; SET min_parallel_table_scan_size = 0; SET parallel_leader_participation = off';

for my $case ([ -1, 'SET client_min_messages = log' ], [ -2, $in_workers ])
{
	my ($id, $settings) = @$case;

	$query = loaded('SELECT sum(loud(id)) FROM sale', $settings);
	is(scalar(() = ask("INSERT INTO sale VALUES ($id)", $query) =~ /heard/g), 1, "a message comes once after $settings");
	ask('DELETE FROM sale WHERE id < 0');
}

for my $without ([], ['delta-unlock'])
{
	$query = loaded('SELECT count FROM daily WHERE day = 2');
	is(ask(skipping('results-admission', @$without), 'BEGIN', $query, "SELECT count(*) FROM pg_locks WHERE relation = 'event_1'::regclass"),
		"1\n" . @$without, @$without ? '... but not without delta-unlock' : 'a pruned partition stays unlocked');
}

$query = loaded('SELECT count FROM (SELECT day, count(*) FROM event GROUP BY day) s WHERE day = 2');
is(ask(skipping('results-admission', 'delta-unlock'), 'BEGIN', $query, "SELECT count(*) FROM pg_locks WHERE relation = 'event_1'::regclass"),
	"1\n0", 'where only the outer query tests the key, it is never locked at all');

SKIP:
for my $without ([], ['delta-jit'])
{
	skip 'this PostgreSQL has no JIT', 2 if ask('SET jit = on', 'SELECT pg_jit_available()') ne 't';
	$query = loaded($count);

	my $offset = -s $node->logfile;

	ask(skipping('results-admission', @$without), 'SET jit = on; SET jit_above_cost = 0; SET auto_explain.log_min_duration = 0', $query);
	is(scalar(PostgreSQL::Test::Utils::slurp_file($node->logfile, $offset) =~ /JIT:/), !!@$without,
		@$without ? '... but not without delta-jit' : 'an attempt compiles nothing');
}

$query = loaded('SELECT sum(id) FROM sale');
ask('SELECT pg_stat_statements_reset()', $query);
is(other("SELECT calls, rows, shared_blks_hit >= pg_relation_size('sale') / 8192 FROM pg_stat_statements WHERE query ~ 'sum.id'"),
	'1|1|t', 'pg_stat_statements counts the scan as part of the statement');

my $groups = '(SELECT id % 9 AS k, count(*) AS n FROM sale GROUP BY 1) g';
my $ranking = '(SELECT id % 9 AS k, count(*) AS n FROM sale GROUP BY 1 ORDER BY 2, 1) g';
my @unordered = (
	"SELECT k FROM $groups OFFSET 2",
	"SELECT array_agg(k) FROM $groups",
	"SELECT sum(n / 7.0::float8) FROM $groups",
	"SELECT k, row_number() OVER () FROM $groups ORDER BY k",
	"SELECT sum(n) OVER (ROWS 1 PRECEDING) FROM $groups",
	"SELECT DISTINCT ON (n) k FROM $groups ORDER BY n",
	"SELECT ARRAY(SELECT k FROM $groups)",
	"WITH c AS MATERIALIZED (SELECT k FROM $groups) TABLE c LIMIT 1",
	"SELECT day FROM event WHERE day IN (SELECT k FROM $groups) LIMIT 1",
	"SELECT k FROM $ranking JOIN event ON day = k",
	"SELECT array_agg(k) FROM $ranking GROUP BY n ORDER BY n",
	'WITH c AS (TABLE sale) SELECT id, (SELECT count(*) FROM c) FROM c LIMIT 4',
	"SELECT k FROM $groups ORDER BY (SELECT NULL) LIMIT 2",
	"SELECT k, row_number() OVER (ORDER BY (SELECT NULL)) FROM $groups",
	"SELECT k, row_number() OVER (PARTITION BY n ORDER BY n DESC) FROM $groups",
	"SELECT array_agg(k ORDER BY 1) FROM $groups",
	'SELECT id % 9, count(*) FROM sale WHERE id % 2 = 1 GROUP BY 1, id % 2 ORDER BY id % 2 LIMIT 2',
	'SELECT id % 9, count(*) FROM sale WHERE id % 2 = 1 GROUP BY 1, id % 2 LIMIT 2',
	'SELECT id, count(*) FROM sale WHERE id = 1 OR id = 2 GROUP BY id LIMIT 1',
	'SELECT DISTINCT id FROM (TABLE sale ORDER BY id DESC) s');
my @ordered = (
	"$count LIMIT 1",
	'SELECT id, count(kind) FROM sale LEFT JOIN event ON day = id WHERE id = 1 GROUP BY id LIMIT 21',
	'SELECT id, count(*) FROM sale WHERE id = 1 GROUP BY id ORDER BY id LIMIT 1',
	"SELECT k, sum(n) OVER (), rank() OVER (ORDER BY n) FROM $groups",
	"SELECT array_agg(k ORDER BY k), max(n / 7.0) FROM $groups",
	"SELECT json_agg(g) FROM $ranking",
	"SELECT k, row_number() OVER () FROM $ranking, ($count) total LIMIT 3",
	"SELECT k FROM $ranking JOIN event ON day = k ORDER BY n");

sub is_maintained
{
	my ($text, @without) = @_;

	$query = loaded($text, skipping('results-admission', 'delta-costs', @without));
	ask($query, $touch, $query);
	return stats('maintained');
}

is(is_maintained('SELECT count FROM daily, (SELECT max(id) FROM sale) s WHERE day = 2'), 0, 'no load reads a pruned partition');
is(is_maintained($_), 0, "the order matters to $_") for @unordered;
is(is_maintained($_), 1, "it does not to $_") for @ordered;

# Group 1 comes first, and all others tie.
my $matches_first = "SELECT i FROM generate_series(1, 1) i WHERE i IN (SELECT k FROM $groups ORDER BY k = 1 DESC LIMIT 2)";

is(is_maintained($matches_first =~ s/LIMIT 2/LIMIT 1/r), 1, 'a subquery may have a limit');
is(is_maintained($matches_first), 0, 'its tie is found though the first row matches');
is(is_maintained($matches_first, 'delta-early-stop'), 1, '... but not without delta-early-stop');
is(is_maintained("SELECT k FROM (SELECT k FROM $groups ORDER BY k = 1 DESC) s LIMIT 2"), 0, 'a limit cuts no tie whose keys it cannot see');

# Renaming the only shop changes all 3,000 rows of the join.
ask('ROLLBACK', 'RESET ALL', 'CREATE TABLE shop AS SELECT 0 AS name');
my $by_shop = 'SELECT name, sum(id) FROM sale, shop GROUP BY name';
my $rename = 'UPDATE shop SET name = name + 1';

sub is_right { my ($rows) = @_; return $rows eq other($query) }

for my $case ([ '4MB', 1 ], [ '64kB', 0 ], [ '64kB', 1, 'delta-memory' ])
{
	my ($memory, $deltas, @without) = @$case;

	$query = loaded($by_shop, skipping('results-admission', @without), "SET work_mem = '$memory'");
	ask($query, $rename);
	is(is_right(ask($query)) . stats("maintained, last_reason ~ 'fit into memory'"), "1$deltas|" . ($deltas ? 'f' : 't'),
		@without ? '... but not without delta-memory' : "a large delta obeys a work_mem of $memory");
}

ask('RESET ALL', 'CREATE TABLE visit AS SELECT generate_series(1, 5000) AS id');
$query = loaded('SELECT count(DISTINCT id) FROM visit', "SET work_mem = '64kB'");
is(ask($query, 'INSERT INTO visit VALUES (0)', $query) . ' ' . stats('maintained'), "5000\n5001 1", 'partial aggregates may exceed it, and leave no file');

# Sends the query in a new session, and returns that once it waits for this event or has ended.
sub viewer
{
	my ($event, @settings) = @_;
	my $viewer = MlcScenes::session($node);
	my $pid = ($viewer->run([ map { [ $_, 0 ] } @settings, 'SELECT pg_backend_pid()' ]))[1];

	$viewer->put('Q', "$query\0");
	MlcWait::wait_for($event, sub {
		other("SELECT wait_event_type IN ('$event', 'Client') AND query ~ 'sum' FROM pg_stat_activity WHERE pid = $pid") eq 't';
	});
	$viewer->{pid} = $pid;
	return $viewer;
}

sub rows_of { my ($viewer) = @_; $viewer->answer; return $viewer->{out} =~ s/\n$//r }

# Returns a session that has claimed a large delta, and stands still.
sub claimer
{
	$query = loaded($by_shop);
	ask($query, $rename);
	other("SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock('delta-claimed')");
	return viewer('Lock', skipping('results-admission', 'delta-lock-timeout', 'delta-claimed=wait'));
}

for my $without ([], ['delta-claim'])
{
	my $first = claimer();
	my $second = viewer('Extension', skipping('results-admission', @$without));

	is(other("SELECT state FROM pg_stat_activity WHERE pid = $second->{pid}") eq 'active', !@$without,
		@$without ? '... but not without delta-claim' : 'a reader waits for the large delta of another');
	other('SELECT pg_advisory_unlock_all()');
	ok(is_right(rows_of($first)) && is_right(rows_of($second)), 'both get the result');
	is(stats('maintained'), 2, 'by deltas');
	$_->quit for $first, $second;
}

my $first = claimer();

ok(is_right(ask(timed('results-admission'), $query)), 'a reader runs if that takes longer than a run');
like(stats('maintained, last_reason'), qr/^0\|.*(another session|too long)/, '... and says why');
ask('RESET mlctest.deadlines');
other("SELECT pg_cancel_backend($first->{pid})");
$first->answer;
other('SELECT pg_advisory_unlock_all()');
ok(is_right(ask(skipping('results-admission'), $query)), 'a cancellation ends the claim');

ask('ROLLBACK', 'RESET ALL', <<'SQL');
CREATE FUNCTION guarded(n int) RETURNS int STABLE LANGUAGE plpgsql AS
	'BEGIN RETURN 1 / n; EXCEPTION WHEN division_by_zero THEN RETURN 0; END'
SQL
$query = loaded('SELECT sum(guarded(kind)) + 70 FROM event', 'SET client_min_messages = debug5');
like(ask($query, $query), qr/^70\n70(?!.*WARNING)/s, 'a session that hears of each subtransaction gets its rows');

done_testing();
