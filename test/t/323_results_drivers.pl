# Real drivers get from the result cache what they get without it.  Each program in
# test/t/drivers runs the statements that it is given with the parameters 1, 2 and 0, four
# times over, and prints the results.  At the end a logical subscriber is the writer.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IPC::Run;
use MlcBouncer;
use MlcTest;
use Test::More;

my $drivers = "$FindBin::RealBin/drivers";
my $python = $ENV{MLC_PYTHON} // '/usr/bin/python3';
my $t = MlcTest->new('results_drivers', bare => 1, conf => <<'CONF');
listen_addresses = '127.0.0.1'
enable_seqscan = off
jit = off
wal_retrieve_retry_interval = 100ms
mlcache.fault_points = 'results-admission=skip'
CONF

$t->sql(<<'SQL');
CREATE EXTENSION mlcache;
CREATE TYPE mood AS ENUM ('glad');
CREATE TYPE pair AS (a int, b text);
CREATE TABLE item AS
SELECT id, id % 2 + 1 AS grp, 0 AS n, (id / 7.0)::numeric(8, 3) AS price, id / 7::float8 AS ratio,
	(chr(233) || id)::varchar(9) AS name, NULL::text AS nothing, '\x00ff'::bytea AS bytes,
	timestamptz '2001-02-03 04:05:06.7+08' AS at, jsonb_build_object('id', id) AS document, ARRAY[id, NULL] AS list,
	md5(id::text)::uuid AS uuid, 'glad'::mood AS mood, (id, 'b')::pair AS pair,
	(SELECT string_agg(md5(g::text), '') FROM generate_series(id, 200) g) AS toasted
FROM generate_series(1, 15) id;
ALTER TABLE item ADD PRIMARY KEY (id);
CREATE TABLE compressed AS SELECT 1 AS grp, repeat('x', 50000) AS text FROM generate_series(1, 100);
ANALYZE item;
SQL

my @reads = (
	'SELECT * FROM item WHERE id = $1',
	'SELECT count(*), sum(n) FROM item WHERE grp = $1',
	'SELECT n, price FROM item WHERE grp = $1 ORDER BY id LIMIT 1',
	'SELECT b.name, b.n FROM item a JOIN item b USING (grp) WHERE a.id = $1 ORDER BY b.id');
my $write = 'UPDATE item SET n = n + 1 WHERE id = $1 RETURNING n';

@ENV{qw(PGHOST PGPORT PGDATABASE)} = ($t->node->host, $t->node->port, 'postgres');

sub hits
{
	return split /[|\n]/, $t->sql("SELECT substring(query FROM '^.*? FROM'), sum(hits) FROM mlcache.stat_results GROUP BY 1");
}

sub compare
{
	my ($name, $command, $mode, @queries) = @_;
	my @statements = $mode =~ /cancel/ ? @queries : (@queries, $write, @queries);
	my %before = hits();
	my %output;

	for my $cached ('false', 'true')
	{
		# The transaction that starts the cache stores nothing, and a pipeline is one transaction.
		$t->sql("SELECT mlcache.cache_results($cached); UPDATE item SET n = 0");
		IPC::Run::run([ @$command, $mode, @statements ], '<', \undef, '>', \$output{$cached})
		  or die "$name, $mode, with cache_results($cached), has failed";
	}
	my %after = hits();

	is_deeply([ split /\n/, $output{true} ], [ split /\n/, $output{false} ], "$name, $mode: the results are the same");
	is_deeply([ grep { ($after{$_} // 0) < ($before{$_} // 0) + 8 } map { /^(.*? FROM)/ } @queries ],
		[], "$name, $mode: each query has hits");
}

my $libpq = [ $python, "$drivers/libpq.py" ];

compare('libpq', $libpq, $_, @reads) for 'prepared binary pipeline', 'simple', 'unnamed binary', 'unnamed pipeline', 'prepared';
compare('libpq', $libpq, "$_ cancel", 'SELECT text FROM compressed WHERE grp = $1') for qw(simple prepared);

# One row of a join is not known to be its last, so fetchrow() does not store that.
compare('asyncpg', [ $python, "$drivers/with_asyncpg.py" ], 'fetchrow', @reads[ 0 .. 2 ]);
compare('asyncpg', [ $python, "$drivers/with_asyncpg.py" ], 'fetch', @reads);
compare('ruby-pg', [ 'ruby', "$drivers/ruby_pg.rb" ], $_, @reads) for 'prepared', 'unnamed binary';
compare('PDO', [ 'php', "$drivers/pdo.php" ], $_, @reads) for 'prepared', 'emulated';
compare('node-postgres', [ 'node', "$drivers/node_postgres.js" ], $_, @reads) for 'unnamed', 'prepared binary';
compare('JDBC', [ 'java', '-XX:TieredStopAtLevel=1', '-cp', '/usr/share/java/postgresql.jar', "$drivers/Jdbc.java" ], $_, @reads)
  for 'defaultRowFetchSize=2&prepareThreshold=0', 'defaultRowFetchSize=3&prepareThreshold=-1';

my $built = PostgreSQL::Test::Utils::tempdir();

@ENV{qw(GO111MODULE GOPATH GOCACHE CGO_ENABLED GOGC)} = ('off', '/usr/share/gocode', $built, 0, 400);
IPC::Run::run([ 'go', 'build', '-gcflags=all=-N -l -dwarf=false', '-o', "$built/sql", "$drivers/sql.go" ])
  or die 'go build has failed';
compare('Go', ["$built/sql"], $_, @reads) for 'pgx', 'postgres', 'postgres prepared';

SKIP:
{
	skip 'pgbouncer is not installed', 2 unless MlcBouncer::installed();
	my $bouncer = MlcBouncer->start($t, 'transaction');

	local @ENV{qw(PGHOST PGPORT PGDATABASE)} = $bouncer->connstr =~ /=(\S+)/g;
	compare('PgBouncer', $libpq, 'unnamed', @reads);
	$bouncer->stop;
}

# ---------- a logical subscriber ----------

my $sum = 'SELECT coalesce(sum(n), 0) FROM copied WHERE id < 9';

sub publish { return $t->node->safe_psql('source', $_[0]) }

sub arrives
{
	my ($what, $expected) = @_;

	$t->wait_for($what, sub { $t->sql("SET mlcache.result_cache = off; $sum") == $expected });
	is($t->sql($sum), $expected, "the subscriber's cache shows $what");

	my $hits = "SELECT sum(hits) FROM mlcache.stat_results WHERE query ~ 'FROM copied'";
	my $before = $t->sql($hits);

	$t->wait_for('a hit', sub { $t->sql($sum) == $expected && $t->sql($hits) > $before });
}

$t->sql('CREATE DATABASE source; CREATE TABLE copied (id int PRIMARY KEY, n int)');
publish(<<'SQL');
CREATE TABLE copied (id int PRIMARY KEY, n int);
INSERT INTO copied VALUES (1, 1);
CREATE PUBLICATION copied FOR TABLE copied;
SELECT pg_create_logical_replication_slot('copied', 'pgoutput');
SQL
arrives('an empty table', 0);
$t->sql('CREATE SUBSCRIPTION copied CONNECTION $$' . $t->node->connstr('source')
	  . '$$ PUBLICATION copied WITH (create_slot = false, two_phase)');
arrives('the first copy', 1);
$t->wait_for('two-phase commit', sub { $t->sql('SELECT subtwophasestate FROM pg_subscription') eq 'e' });
for ([ 'INSERT INTO copied VALUES (2, 2)', 3 ], [ 'UPDATE copied SET n = 5 WHERE id = 1', 7 ],
	[ 'DELETE FROM copied WHERE id = 2', 5 ], [ 'TRUNCATE copied', 0 ])
{
	publish($_->[0]);
	arrives(@$_);
}
publish("BEGIN; INSERT INTO copied VALUES (3, 3); PREPARE TRANSACTION 'both'");
$t->wait_for('the subscriber to prepare', sub { $t->sql('SELECT count(*) FROM pg_prepared_xacts') == 2 });
is($t->sql($sum), 0, 'a prepared transaction does not show');
publish("COMMIT PREPARED 'both'");
arrives('COMMIT PREPARED', 3);

$t->stop;
done_testing();
