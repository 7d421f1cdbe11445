# Health, history, alerts and dumps where only the result cache is used, on a primary and on its standby.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use JSON::PP;
use MlcNode;
use MlcWait;
use PostgreSQL::Test::Utils;
use Test::More;

my $primary = MlcNode->new('primary');
$primary->init(allows_streaming => 1);
$primary->append_conf('postgresql.conf', <<'CONF');
shared_preload_libraries = 'mlcache'
max_prepared_transactions = 2
mlcache.l1_size = 1MB
CONF
$primary->start;

our $node = $primary;
sub sql { return $node->safe_psql('postgres', $_[0]) }
sub findings { return sql(($_[0] // '') . 'SELECT finding FROM mlcache.health()') }

sub alerted
{
	my ($alert, $state) = @_;

	ok(MlcWait::comes_true($alert, sub { slurp_file($node->logfile) =~ /"alert":"$alert","state":"$state"/ }),
		$node->name . ": alert $alert, $state");
}

sql(<<'SQL');
CREATE EXTENSION mlcache; CREATE DATABASE restored;
CREATE TABLE item AS SELECT 1 AS v; CREATE SCHEMA away; CREATE TABLE away.log (); CREATE TABLE queue (); CREATE TABLE old ();
SELECT mlcache.cache_results(except_tables => '{away.log, queue, old}');
ALTER TABLE queue RENAME TO "Jobs"; DROP TABLE old;
CREATE FUNCTION noise() RETURNS float8 IMMUTABLE LANGUAGE internal AS 'drandom';
SQL
my ($dump) = run_command([ 'pg_dump', '-N', 'away', $node->connstr('postgres') ]);
$node->safe_psql('restored', $dump);
is($node->safe_psql('restored', q(SELECT active, except_tables = ARRAY['"Jobs"'::regclass] FROM mlcache.stat_result_totals, mlcache.result_cache)),
	't|t', 'a dump that lacks a table which is left out restores the other exceptions');
sql('CREATE DATABASE whole');
$node->safe_psql('whole', (run_command([ 'pg_dump', $node->connstr('postgres') ]))[0]);
is($node->safe_psql('whole', 'SELECT cardinality(except_tables) FROM mlcache.result_cache'),
	2, 'the number of a dropped table, which another may get, is not restored');

$primary->backup('copy');
my $standby = MlcNode->new('standby');
$standby->init_from_backup($primary, 'copy', has_streaming => 1);
$standby->start;

for my $each ($primary, $standby)
{
	$node = $each;
	my $name = $node->name;

	is(findings(), '', "$name: all is well");
	is(findings('SET track_counts = off;'), 'result cache cannot work', "$name: but not without track_counts");
	MlcWait::wait_for('hits in the history', sub {
		sql('TABLE item;' x 5);
		sql('SELECT sum(hits) > 0 AND sum(saved_ms) > 0 FROM mlcache.stat_result_history') eq 't';
	});
	my $data = decode_json((sql('SET ROLE pg_monitor; SELECT mlcache.report()') =~ /type="application\/json">(.*?)<\/script>/s)[0]);
	ok($data->{results}{hits} && @{ $data->{result_history} } && @{ $data->{misses} }, "$name: the report has the result cache");

	my $trusting = "SET mlcache.fault_points = 'results-libraries=skip,results-admission=skip';";
	sql($trusting . 'SELECT noise() FROM item');
	is(sql("SELECT class FROM mlcache.audit('item')"), 'stale', "$name: an audit finds a wrong result");
	is(findings(), 'violations', "$name: and health() knows");
	alerted('violations', 'begin');
	like(sql(sql('SELECT advice FROM mlcache.health()')), qr/stale/, "$name: its advice finds that again");
	unlike(findings(), qr/violations/, "$name: and ends the finding");

	MlcWait::wait_for('L1 too small', sub {
		sql($trusting . join('', map { "SELECT repeat('x', 5000), $_ FROM item;" } 1 .. 1300));
		findings() =~ /L1 too small/;
	});
}
$standby->stop;
$node = $primary;

sql(q(BEGIN; INSERT INTO "Jobs" DEFAULT VALUES; PREPARE TRANSACTION 'lost'));
$primary->restart;
is(findings(), 'prepared transaction stops hits', 'a prepared transaction from before a restart is found');
like(sql(sql('SELECT fix FROM mlcache.check_setup() WHERE NOT ok')), qr/\|lost\|/, 'check_setup() leads to it');
alerted('prepared transaction stops hits', 'begin');
sql("ROLLBACK PREPARED 'lost'");
is(findings(), '', 'until it is over');
alerted('prepared transaction stops hits', 'over');

my $slow_writer = sprintf q(psql -X "%s" -c "SET mlcache.fault_points = 'results-before-commit=wait'; UPDATE item SET v = 2"),
  $node->connstr('postgres');
MlcWait::wait_for('a loss', sub {
	sql("SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock('results-before-commit');\n\\! $slow_writer &\nSELECT pg_sleep(1)");
	findings() eq 'result cache does not pay';
});
alerted('result cache does not pay', 'begin');

done_testing();
