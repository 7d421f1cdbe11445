# Random queries go through mlcache.query() under random planner settings, while
# another session writes and servers restart.  Once a commit is applied, every
# entry equals its query.  Without any one rule of recording, some entry does not.
#
# For a long run set MLC_READ_SET_SEEDS, for example to 1-500.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcQueries;
use MlcSession;
use MlcTest;
use Test::More;

my ($first, $last) = split /-/, $ENV{MLC_READ_SET_SEEDS} // (MlcTest::LONG ? '1-20' : '1-1');
my $t = MlcTest->new('read_sets_random', no_tables => 1, conf => <<'CONF');
jit = off
search_path = 's, public'
client_min_messages = warning
CONF

# check_all() reads every query with every parameter.  It returns the stale ones,
# and a row 'hit' for each that came from the cache.
$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE FUNCTION check_all(compare bool) RETURNS SETOF text LANGUAGE plpgsql AS $$
DECLARE
	q record;
	got text;
	truth text;
BEGIN
	FOR q IN SELECT n, body, p FROM queries, generate_series(0, 3) p LOOP
		got := mlcache.query(q.body, ARRAY[q.p::text])::json -> 0 ->> 'rows';
		CONTINUE WHEN NOT compare OR (mlcache.last_read()).source NOT IN ('L1', 'L2');
		EXECUTE format('SELECT truth%s($1)', q.n) INTO truth USING q.p;
		IF got IS DISTINCT FROM truth THEN
			RAISE LOG 'query % with %: cached %, but % under %', q.n, q.p, got, truth, current_setting('plan_cache_mode');
		END IF;
		RETURN NEXT CASE WHEN got IS DISTINCT FROM truth THEN q.n::text ELSE 'hit' END;
	END LOOP;
END $$;
SQL

sub row { return "($_[0], " . join(', ', map { MlcQueries::value() } 1 .. 3) . ')' }

sub random_table
{
	my ($table) = @_;
	my @types = map { MlcQueries::pick(qw(int int int2)) } 1 .. 3;
	my $rows = MlcQueries::pick(0, 2, 7, 7, 7);
	my $key = MlcQueries::pick('PRIMARY KEY', 'PRIMARY KEY', 'UNIQUE');
	my $sql = "CREATE TABLE $table (id int $key, x $types[0], y $types[1], z $types[2])";

	$sql .= " PARTITION BY RANGE (id); CREATE TABLE ${table}a PARTITION OF $table FOR VALUES FROM (0) TO (5);"
	  . " CREATE TABLE ${table}b (z $types[2], y $types[1], x $types[0], id int NOT NULL);"
	  . " ALTER TABLE $table ATTACH PARTITION ${table}b DEFAULT"
	  if MlcQueries::chance(0.25);
	$sql .= "; CREATE INDEX ON $table $_"
	  for grep { MlcQueries::chance(0.3) } '(x)', '(y, z)', '(z, x, y)', 'USING hash (y)', '(z) WHERE x IS NOT NULL',
	  '(coalesce(y, 1))', '((z + 1)) WHERE x IS NOT NULL', '(x) INCLUDE (id, y, z)';
	$sql .= "; CREATE INDEX ${table}_next ON $table ((x + 1))";
	$sql .= "; INSERT INTO $table VALUES " . join(', ', map { row($_) } 1 .. $rows) if $rows;
	$sql .= "; ANALYZE $table" if MlcQueries::chance(0.6);
	return "$sql;\n";
}

sub random_settings
{
	my $parallel = MlcQueries::chance(0.15);

	return join '',
	  (map { "SET enable_$_ = " . (MlcQueries::chance(0.6) ? 'on' : 'off') . ';' }
		  qw(seqscan indexscan indexonlyscan bitmapscan nestloop hashjoin mergejoin material memoize hashagg)),
	  (map { $parallel ? "SET $_ = 0;" : "RESET $_;" }
		  qw(parallel_setup_cost parallel_tuple_cost min_parallel_table_scan_size)),
	  'SET parallel_leader_participation = ' . MlcQueries::pick(qw(on off)) . ';',
	  'SET jit_above_cost = 0; SET jit = ' . (MlcTest::LONG && MlcQueries::chance(0.01) ? 'on;' : 'off;'),
	  'SET plan_cache_mode = ' . MlcQueries::pick(qw(force_generic_plan force_generic_plan force_custom_plan)),
	  "; DISCARD PLANS;\n";
}

sub random_changes
{
	return join('', map { MlcQueries::change() . MlcQueries::pick(";\n", ' \; ') } 1 .. MlcQueries::pick(1, 1, 2, 3))
	  . "INSERT INTO fence VALUES (1);\n";
}

# Makes the tables and stores the queries, a quarter of them behind PL/pgSQL.
sub set_up
{
	my ($tables, @queries) = @_;
	my $sql = "DROP SCHEMA IF EXISTS s CASCADE; CREATE SCHEMA s; CREATE TABLE queries (n int, body text);\n$tables";

	$sql .= "SELECT mlcache.watch('t$_');\n" for 0 .. 4;
	for my $n (0 .. $#queries)
	{
		my $query = "SELECT string_agg(r::text, chr(32) ORDER BY r::text) AS rows FROM ($queries[$n]) r"
		  =~ s/\{p\}/\$1::int/gr;

		$sql .= "CREATE FUNCTION truth$n(int) RETURNS SETOF text STABLE LANGUAGE plpgsql"
		  . " AS 'BEGIN RETURN QUERY $query; END';\n";
		$query = "SELECT truth$n(\$1) AS rows" if $n % 4 == 3;
		$sql .= "INSERT INTO queries VALUES ($n, '$query');\n";
	}
	$t->sql($sql);
	$t->wait_armed;
	$t->wait_applied;
}

my $applied = "SELECT 1 / mlcache.wait_applied(mlcache.last_commit_version(), '$PATIENCE s')::int AS ok \\gset\n";
my @restarts = (
	sub { $t->sql('SELECT pg_terminate_backend(' . $t->running_relay . ', 60000)') },
	sub { $t->redis->kill9; $t->redis->start },
	sub { $t->node->stop('immediate'); $t->node->start });

# Returns the stale queries, and the number of hits.
sub run_seed
{
	my ($seed, $fault) = @_;

	srand $seed;
	@MlcQueries::definitions = ();
	my @queries = map { MlcQueries::query($_ % 3 ? 1 : 0, '{p}') } 1 .. 12;
	push @queries, map { MlcQueries::listing('{p}') } 1 .. 12;
	my @answers;

	set_up(join('', (map { random_table("t$_") } 0 .. 4), map { "$_;\n" } @MlcQueries::definitions), @queries);
	for my $stage (0 .. ($fault ? 0 : 1))
	{
		my $sql = '';

		for my $round (0 .. (MlcTest::LONG ? 29 : 11))
		{
			# Without its room, a recording soon needs the fallbacks of its scans.
			my $faults = join ',', map { "$_=skip" } $fault // (), $round % 4 == 3 ? qw(record-room budget-first-half) : ();
			my $table = MlcQueries::table();

			$sql .= "SET mlcache.fault_points = '$faults';\n";
			$sql .= $round % 2 ? "DROP INDEX IF EXISTS ${table}_next;" : "CREATE INDEX IF NOT EXISTS ${table}_next ON $table ((x + 1));"
			  if MlcQueries::chance(0.3);
			$sql .= random_settings() if $round % 3 == 0;
			$sql .= "SELECT * FROM check_all(true);\n" . random_changes() . $applied;
		}
		push @answers, split ' ', $t->sql("$sql SELECT * FROM check_all(true);");
		next if $fault;

		# These loads race with commits, and in the second stage a restart follows.
		my $writer = MlcSession->new($t);

		$writer->begin(join '', map { random_changes() } 1 .. 12);
		$t->sql(random_settings() . 'SELECT check_all(false);' x 2);
		like($writer->ask('SELECT 1'), qr/^1\s*$/, "seed $seed: the writer has finished");
		$writer->quit;
		$restarts[ $seed % @restarts ]->() if $stage == 1;
		$t->sql(random_changes());
		$t->wait_armed;
		$t->wait_applied;
	}
	push @answers, split ' ', $t->sql('SELECT * FROM check_all(true)') unless $fault;

	my %stale = map { $_ => 1 } grep { $_ ne 'hit' } @answers;

	return (join("\n\n", @queries[ sort keys %stale ]), scalar grep { $_ eq 'hit' } @answers);
}

# Sends the queries of the last seed as plain statements, with the result cache and without it.
sub run_cached
{
	my ($seed) = @_;
	my @numbers = split ' ', $t->sql('SELECT n FROM queries');
	my $reads = join '', map { my $n = $_; map { "EXECUTE q$n($_);\n" } 0 .. 3 } @numbers;
	my $hits = 'SELECT hits FROM mlcache.stat_result_totals';
	my $before = $t->sql($hits);
	my $sql = "SET mlcache.fault_points = 'results-admission=skip';\n"
	  . $t->sql("SELECT format('PREPARE q%s(int) AS %s;', n, body) FROM queries");

	for my $round (0 .. 14)
	{
		$sql .= ($round % 3 ? '' : random_settings()) . random_changes();
		$sql .= "SET mlcache.result_cache = $_; SELECT '<$_>'; $reads SELECT '</>';\n" for qw(on off);
	}
	my $answers = $t->sql("SELECT mlcache.cache_results(); $sql SELECT mlcache.cache_results(false)");
	my ($cached, $plain) = map { [ map { [ split /\n/ ] } $answers =~ /<$_>\n([^<]*)/g ] } qw(on off);

	is_deeply($cached, $plain, "seed $seed: the result cache changes no result");
	cmp_ok($t->sql($hits) - $before, '>', 200, "seed $seed: it has many hits");
}

for my $seed ($first .. $last // $first)
{
	my ($stale, $hits) = run_seed($seed);

	is($stale, '', "seed $seed: no entry is stale");
	cmp_ok($hits, '>', 500, "seed $seed: many reads were hits");
	run_cached($seed) if MlcTest::LONG && $seed % 2;
}

# For each rule: the join method, a query, and a change that only this rule notices.
my $join = 'SELECT a.id, b.id AS other FROM t0 a %s JOIN %s b ON b.y = a.y';
my %witnesses = (
	'tags-old-row' => [ 'nestloop', 'SELECT id FROM t0 WHERE x = {p}', 'UPDATE t0 SET x = 9 WHERE id = 1' ],
	'record-empty-scan' => [ 'nestloop', 'SELECT id FROM t0 WHERE x = {p}', 'INSERT INTO t0 VALUES (9, 0, 0, 0)' ],
	'record-filter-columns' => [ 'nestloop', 'SELECT id FROM t0 WHERE x = {p} AND z < 9', 'UPDATE t0 SET z = 9' ],
	'record-rescan' => [
		'nestloop', 'SELECT (SELECT z FROM t1 WHERE y = a.y) FROM t0 a WHERE x > {p}', 'UPDATE t1 SET z = 9 WHERE y = 2' ],
	'record-unread-side' => [
		'mergejoin', sprintf($join, '', 't2') . ' WHERE a.x IN (1, {p})', 'INSERT INTO t2 VALUES (9, 2, 2, 2)' ],
	'record-kept-side' => [
		'hashjoin', sprintf($join, 'RIGHT', 't1') . ' AND a.x = {p}', 'INSERT INTO t1 VALUES (9, 9, 9, 9)' ],
	'record-one-side' => [
		'hashjoin', sprintf($join, '', 't1') . ' WHERE a.x + b.x > {p}',
		'INSERT INTO t0 VALUES (9, 9, 9, 9); INSERT INTO t1 VALUES (9, 9, 9, 9)' ],
	'record-join-barrier' => [
		'hashjoin', sprintf($join, '', '(SELECT * FROM t1 ORDER BY z LIMIT 1)') . ' WHERE a.x = {p}',
		'INSERT INTO t1 VALUES (9, 9, 9, 0)' ],
	'record-hash-family' => [
		'nestloop', 'SELECT id FROM t4 WHERE d = make_timestamp(2000, 1, {p} + 1, 0, 0, 0) + make_interval(1)',
		"INSERT INTO t4 VALUES (9, '2001-01-01')" ],
	'record-partition-root' => [ 'nestloop', 'SELECT id FROM t3 WHERE x = {p}', 'UPDATE t3 SET x = 9' ],
	'record-rows' => [ 'nestloop', 'SELECT id, z FROM t0 WHERE x > {p}', 'UPDATE t0 SET z = 9 WHERE id = 3' ],
	'record-row-key' => [
		'nestloop', 'SELECT z FROM t5 WHERE x > {p}', 'UPDATE t5 SET id = 9 WHERE id = 3; UPDATE t5 SET z = 9 WHERE id = 9' ],
	'record-null-key' => [ 'nestloop', 'SELECT id FROM t4 WHERE d > make_date(2001, 1, {p} + 1)', 'UPDATE t4 SET id = 9 WHERE id IS NULL' ],
	'record-sort-columns' => [
		'nestloop', 'SELECT * FROM t0 WHERE x > {p} ORDER BY y LIMIT 1', 'UPDATE t0 SET y = 0 WHERE id = 3' ],
	'record-join-column' => [
		'hashjoin', sprintf($join, 'LEFT', 't5') . ' AND b.z > 5 WHERE a.x = {p} AND a.y < 3',
		'UPDATE t5 SET z = 9 WHERE id = 3; UPDATE t5 SET y = 1 WHERE id = 3' ],
	'record-widen' => [ 'nestloop', 'SELECT fetched({p})', 'UPDATE t4 SET id = 9 WHERE id IS NULL' ],
	'record-fallback' => [
		'nestloop', 'SELECT (SELECT z FROM t1 WHERE id = g AND x IN ({p}, 8, 9)) FROM generate_series(-1000, 3) g', 'UPDATE t1 SET z = 9' ],
	'record-fallback-rescan' => [
		'nestloop', 'SELECT (SELECT z FROM t1 WHERE id = g AND x IN (h, 8, 9))'
		  . ' FROM (SELECT g, greatest(g, 0) h FROM generate_series(-1010, {p}) g OFFSET 0) s', 'UPDATE t1 SET z = 9' ],
	'tags-expression' => [ 'nestloop', 'SELECT id FROM t5 WHERE x + 1 = {p}', 'INSERT INTO t5 VALUES (9, 0, 0, 0)' ],
	'record-index-predicate' => [ 'nestloop', 'SELECT id FROM t5 WHERE y + 1 = {p}', 'INSERT INTO t5 VALUES (9, 0, 0, 0)' ],
	'watch-expressions' => [
		'nestloop', 'SELECT id FROM t5 WHERE x + 1 = {p}',
		'DROP INDEX t5_next; INSERT INTO t5 VALUES (9, 0, 0, 0); CREATE INDEX t5_next ON t5 ((x + 1))' ],
	'record-wildcard' => [
		'nestloop', 'SELECT id FROM t5 WHERE body = repeat({p}::text, 5000)', "INSERT INTO t5 VALUES (9, 0, 0, 0, repeat('1', 5000))" ],
	'record-no-workers' => [ 'nestloop', 'SELECT in_parallel({p})', 'UPDATE t0 SET x = 0' ]);
my @rules = sort keys %witnesses;

set_up(<<'SQL', map { $witnesses{$_}[1] } @rules);
CREATE TABLE original (id int, x int, y int, z int);
INSERT INTO original VALUES (1, 1, 1, 1), (2, 2, 2, 2), (3, 3, 3, 3);
CREATE TABLE t0 (LIKE original);
CREATE TABLE t1 (LIKE original);
CREATE TABLE t2 (LIKE original);
CREATE TABLE t3 (LIKE original) PARTITION BY HASH (id);
CREATE TABLE t3a PARTITION OF t3 FOR VALUES WITH (MODULUS 1, REMAINDER 0);
CREATE TABLE t4 (id int, d date);
CREATE TABLE t5 (LIKE original, body text, PRIMARY KEY (id));
CREATE INDEX t5_next ON t5 ((x + 1));
CREATE INDEX ON t5 ((y + 1)) WHERE z > 0;
SELECT mlcache.watch('t5');
CREATE FUNCTION fetched(p int) RETURNS SETOF int STABLE LANGUAGE plpgsql AS $$
DECLARE
	c CURSOR FOR SELECT id FROM t4 WHERE d IN ('2001-01-01', '2001-01-02', '2001-01-05') AND d <> '2001-01-02';
BEGIN
	FOR r IN c LOOP
		RETURN NEXT r.id;
	END LOOP;
END $$;
CREATE TABLE all_queries (n int, body text);
CREATE FUNCTION in_parallel(p int) RETURNS SETOF int STABLE LANGUAGE plpgsql
AS 'BEGIN RETURN QUERY SELECT id FROM t0 WHERE x > p; END';
SQL
$t->sql('INSERT INTO all_queries TABLE queries');

for my $n (0 .. $#rules)
{
	my ($method, undef, $change) = @{ $witnesses{ $rules[$n] } };
	my $settings = join '', map { "SET enable_$_ = off;" } grep { $_ ne $method } qw(nestloop hashjoin mergejoin);

	$settings .= 'SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0; SET min_parallel_table_scan_size = 0;'
	  . 'SET parallel_leader_participation = off;'
	  if $rules[$n] eq 'record-no-workers';
	for my $fault ('', "$rules[$n]=skip")
	{
		my $answers = $t->sql(<<"SQL");
TRUNCATE t0, t1, t2, t3, t4, t5, queries \\; INSERT INTO queries SELECT * FROM all_queries WHERE n = $n \\;
INSERT INTO t0 TABLE original \\; INSERT INTO t1 TABLE original \\; INSERT INTO t3 TABLE original \\;
INSERT INTO t4 VALUES (1, '2001-01-01'), (2, '2001-01-02'), (3, '2001-01-03'), (4, '2001-01-04'), (NULL, '2001-01-05') \\;
INSERT INTO t5 SELECT *, repeat(id::text, 5000) FROM original;
$applied $settings SET mlcache.fault_points = '$fault';
SELECT FROM check_all(false);
$change; $applied
SELECT count(*) FROM check_all(true) answer WHERE answer <> 'hit';
SQL
		$fault
		  ? cmp_ok($answers =~ s/\s//gr, '>', 0, "without $rules[$n], an entry is stale")
		  : is($answers =~ s/\s//gr, 0, "with $rules[$n], none is");
	}
}

# The random queries are varied enough to find the same.
for my $rule (MlcTest::LONG ? qw(tags-old-row record-empty-scan record-filter-columns record-rescan
	record-unread-side record-kept-side record-partition-root record-rows record-sort-columns tags-expression) : ())
{
	my $seed = 1;

	$seed++ until $seed > 40 || (run_seed($seed, $rule))[0] ne '';
	cmp_ok($seed, '<=', 40, "without $rule, a random query is stale");
}

$t->stop;
done_testing();
