# Reads while another session revokes a right, or reloads or rewrites a table;
# on a standby that lags; and after a restart.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

# The switch caches a loader that reads a table without a rule, so that its result can change unnoticed.
my $t = MlcTest->new('ddl', no_tables => 1, conf => "mlcache.fault_points = 'loader-rows=skip'");

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE k (id int PRIMARY KEY, list int[]) PARTITION BY LIST (id);
CREATE TABLE k1 PARTITION OF k DEFAULT;
CREATE TABLE doc (id int PRIMARY KEY);
CREATE TABLE side (n int);
INSERT INTO k VALUES (1), (2), (3);
INSERT INTO doc VALUES (1);
INSERT INTO side VALUES (1);
CREATE FUNCTION sides() RETURNS bigint LANGUAGE plpgsql STABLE
	AS 'BEGIN RETURN (SELECT count(*) FROM side); END';
CREATE ROLE reader;
GRANT SELECT ON k, side TO reader;
SELECT mlcache.attach('k', key => 'k:{id}');
SELECT mlcache.attach('doc', key => 'doc:{id}', loader => 'SELECT sides() + $1');
SQL
$t->quiesce;

# Starts psql.  The function returned feeds it the rest and gives all it printed.
sub session
{
	my ($first, $until) = @_;
	my ($in, $out) = ("$first;\n", '');
	my $psql = IPC::Run::start([ 'psql', '-XAtq', $t->node->connstr('postgres') ], \$in, '>&', \$out);

	$t->wait_for($first, sub { $psql->pump_nb; $until->($out) });
	return sub { $in .= "$_[0];\n\\q\n"; $psql->finish; $out =~ s/.*ready\n//sr =~ s/\n$//r };
}

sub transaction { return session("BEGIN; $_[0]; SELECT 'ready'", sub { $_[0] =~ /ready/ }) }

# What a read gives that has had to wait for the change.
sub behind
{
	my ($change, $read) = @_;
	my $writer = transaction($change);
	my $reader = session("SET client_min_messages = warning; $read", sub {
		$t->sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'relation'"
			  . " AND backend_type = 'client backend'");
	});

	$writer->('COMMIT');
	return $reader->('');
}

my $reload = 'TRUNCATE k1; INSERT INTO k1 VALUES (1), (2), (3)';

is(behind('ALTER TABLE side ALTER n TYPE bigint', "SELECT mlcache.fetch('f', 'SELECT sides()')"),
	'[{"sides":1}]', 'fetch, of a table that a function reads');
is(behind($reload, "SELECT mlcache.fetch('f', 'SELECT count(*) FROM k')"),
	'[{"count":3}]', 'fetch, of a partition');
is(behind($reload, 'SELECT mlcache.get_row(NULL::k, 2)'), '(2,)', 'get_row');

# The purge that follows a reload may refuse fills, so count the rows that are met.
$t->sql("CREATE FUNCTION met(int) RETURNS bool LANGUAGE plpgsql AS 'BEGIN RAISE WARNING ''met''; RETURN true; END'");
is(scalar(() = behind($reload, "SELECT mlcache.warm('k', 'met(id)')") =~ /WARNING:  met/g), 3, 'warm');

$t->quiesce;
$t->wait_for('a copy', sub { $t->sql("SELECT mlcache.get('doc:1')"); $t->redis->command('EXISTS', 'doc:1') });
is(behind('TRUNCATE side; INSERT INTO side VALUES (1)', "SELECT count(*) FROM mlcache.audit('doc')"),
	0, 'audit');

for my $case ([ "get('k:1')", 'SELECT ON k FROM reader' ],
	[ "fetch('f', 'SELECT sides()')", 'EXECUTE ON FUNCTION sides FROM PUBLIC' ])
{
	my ($read, $right) = @$case;
	my $reader = transaction("SET ROLE reader; PREPARE p AS SELECT mlcache.$read; EXECUTE p; EXECUTE p");

	$t->sql("REVOKE $right");
	like($reader->('EXECUTE p'), qr/permission denied/, "a prepared $read notices a REVOKE");
}

# A standby gives the row of a strong rule only while Redis has the same.
$t->sql("CREATE TABLE s AS SELECT 1 AS id, '[0:0]={1}'::int[] AS list;"
	  . "SELECT mlcache.attach('s', key => 's:{id}', consistency => 'strong')");
my $standby = $t->new_standby('standby');

sub row_on_standby
{
	my $answer;

	$t->wait_for('an entry that the standby sees', sub {
		$t->sql("SELECT mlcache.get('s:1')");
		$answer = join '', ($standby->psql('postgres', 'SELECT mlcache.get_row(NULL::s, 1)'))[ 1, 2 ];
		return $answer !~ /is not cached/;
	});
	return $answer;
}

is(row_on_standby(), '(1,[0:0]={1})', 'get_row on a standby');
$standby->safe_psql('postgres', 'SELECT pg_wal_replay_pause()');
$standby->poll_query_until('postgres', "SELECT pg_get_wal_replay_pause_state() = 'paused'");
$t->sql("UPDATE s SET list = '{2}'");
like(row_on_standby(), qr/does not have the current row/, 'and on one that lags');
$standby->stop;

# A hot key that fails to load costs the warmer only itself.
$t->quiesce;
$t->node->psql('postgres', "SELECT mlcache.mget(array_fill('k:$_'::text, '{2000}'))") for 'bad', 3;
$t->node->stop;
$t->redis->command('FLUSHALL');
$t->node->append_conf('postgresql.conf', 'mlcache.warm_on_start = on');
$t->node->start;
$t->wait_log(qr/keys that were hot/);
is($t->redis->command('EXISTS', 'k:3'), 1, 'warming at the start gets past a bad key');

$t->stop;
done_testing();
