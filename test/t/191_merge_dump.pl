# Pending changes through the update from 1.0, dumps, copies and a failover.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my $t = MlcTest->new('merge_dump', bare => 1,
	conf => "mlcache.fault_points = 'flusher-turn=skip'\nmax_worker_processes = 16");
my $node = $t->node;
my $dump = PostgreSQL::Test::Utils::tempdir() . '/dump';
my $url = $t->redis->url;
my $rows = "SELECT string_agg(t::text, ' ' ORDER BY id) FROM public.t";
my $flushed = '(1,11,winner) (2,1,)';

sub gets_flushed
{
	my ($where, $db, $what) = @_;

	$t->wait_for($what, sub { $where->safe_psql($db, 'SELECT count(*) FROM mlcache.merge_queue') == 0 });
	is($where->safe_psql($db, "$rows; SELECT lost FROM mlcache.conflicts; SELECT key FROM mlcache.rejected"),
		"$flushed\nloser\nt:3", $what);
}

$t->sql(<<"SQL");
CREATE ROLE shop LOGIN;
ALTER DATABASE postgres OWNER TO shop;
CREATE EXTENSION mlcache VERSION '1.0';
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url');
CREATE TABLE t (id int PRIMARY KEY, n int CHECK (n > 0), s text);
ALTER TABLE t OWNER TO shop;
INSERT INTO t VALUES (1, 10);
CREATE FUNCTION cache() RETURNS text RETURN (mlcache.attach('t', 'old:{id}', 'weak')).key;
ALTER EXTENSION mlcache UPDATE;
SELECT mlcache.attach('t', 't:{id}', merge => '{"n": "sum", "s": "last", "insert": true}');
SQL
is($t->sql('SELECT cache()'), 'old:{id}', 'what depends on attach() of 1.0 goes on working');
$t->wait_armed;
$t->sql(<<'SQL');
SELECT mlcache.merge('t:3', '{"n": -1}');
SELECT mlcache.flush('t');
SQL
$node->restart;
$t->sql(<<'SQL');
SELECT mlcache.merge('t:1', '{"n": 1, "s": "loser"}'), mlcache.merge('t:2', '{"n": 1}');
UPDATE t SET s = 'winner';
SQL
$node->command_ok([ 'pg_dump', '-U', 'shop', '-Fc', '-f', $dump, 'postgres' ], 'the owner of the database dumps it');
$node->backup('backup');

# The queue comes before the rows of the table, and the index after them.
$t->sql("CREATE DATABASE restored; ALTER DATABASE restored SET mlcache.fault_points = ''");
$node->command_ok([ 'pg_restore', '--section=pre-data', '-d', 'restored', $dump ], 'the tables are restored');
system_or_bail('pg_restore', '-a', '-n', $_, '-f', "$dump.$_", $dump) for qw(mlcache public);

# The flusher does its upkeep while the changes and their stamps still lack a rule.
my ($changes, $rules) = split /^(?=COPY mlcache\.rule )/m, slurp_file("$dump.mlcache") =~ s/^\\(un)?restrict .*//mgr;
append_to_file("$dump.changes", $changes);
append_to_file("$dump.rules", $rules);
my $restore = MlcSession->new($t);
unlike($restore->ask("\\c restored\nBEGIN;\n\\i $dump.changes\nCOMMIT;"), qr/ERROR/, 'then the queue');
my $upkeeps = "SELECT pg_stat_get_numscans('mlcache.merge_rejected'::regclass)";
my $before = $node->safe_psql('restored', $upkeeps);
$t->wait_for('upkeep', sub { $node->safe_psql('restored', $upkeeps) > $before + 2 });
unlike($restore->ask("\\i $dump.rules"), qr/ERROR/, 'then its rule');
$restore->quit;
$t->set_conf('mlcache.alert_lag = 1');
my $waits = "SELECT detail FROM mlcache.health() WHERE finding = 'changes wait'";
$t->wait_for('the flusher', sub { $node->safe_psql('restored', "$waits; $rows") =~ /locked|\(/ });
is($node->safe_psql('restored', $rows), '', 'nothing is applied before the rows are there');
$node->command_ok([ 'pg_restore', @$_, '-d', 'restored', $dump ], "pg_restore @$_")
  for [ '-a', '-n', 'public' ], ['--section=post-data'];
gets_flushed($node, 'restored', 'a restore has the changes, their stamps and what was rejected');
$t->sql('DROP DATABASE restored');

# In a restore of data alone, the index is there from the start.
$t->sql("CREATE DATABASE refilled; ALTER DATABASE refilled SET mlcache.fault_points = ''");
$node->command_ok([ 'pg_restore', '-s', '-d', 'refilled', $dump ], 'the schema is restored');
$restore = MlcSession->new($t);
$restore->ask("\\c refilled\n\\i $dump.mlcache");
$t->wait_for('the flusher', sub { $node->safe_psql('refilled', "$waits; $rows") =~ /restored|\(/ });
unlike($restore->ask("\\i $dump.public"), qr/ERROR/, 'nothing is applied while the restoring session lasts');
$restore->quit;
gets_flushed($node, 'refilled', 'but afterwards');

my $standby = PostgreSQL::Test::Cluster->new('standby');
$standby->init_from_backup($node, 'backup', has_streaming => 1);
$standby->append_conf('postgresql.conf', "mlcache.fault_points = ''");
$node->stop('immediate');
$standby->start;
is($standby->safe_psql('postgres', "SELECT mlcache.get('t:1'), n FROM t"),
	'{"id":1,"n":11,"s":"winner"}|10', 'a standby shows queued changes');
$standby->promote;
gets_flushed($standby, 'postgres', 'and applies them when it is promoted');
done_testing();
