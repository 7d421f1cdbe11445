# Other people's replication and a running application do not notice that caching comes and goes.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use JSON::PP;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my $conf = "deadlock_timeout = 10s\nwal_retrieve_retry_interval = 50ms\nlogical_decoding_work_mem = 64kB\n"
  . "max_replication_slots = 20\nclient_min_messages = warning\n";

$conf .= "output_plugin_libraries = 'pgoutput, test_decoding, wal2json, mlcache'"
  if MlcTest::knows_setting('output_plugin_libraries');

my $t = MlcTest->new('consumers', bare => 1, conf => $conf);
my $node = $t->node;
my $other = $t->new_node('subscriber', "$conf\nshared_preload_libraries = ''");
my $connection = $node->connstr('postgres') =~ s/'/''/gr;
my $sums = 'SELECT (SELECT sum(abalance) FROM pgbench_accounts), (SELECT sum(bbalance) FROM pgbench_branches), count(*) FROM pgbench_history';

sub subscribe
{
	my ($database) = @_;
	my ($schema) = run_command([ 'pg_dump', '--schema-only', '--no-publications', $node->connstr('postgres') ]);

	$other->safe_psql('postgres', "CREATE DATABASE $database");
	$other->safe_psql($database, "$schema;\nCREATE SUBSCRIPTION $database CONNECTION '$connection' PUBLICATION everything WITH (streaming)");
	$t->is_soon(sub { $other->safe_psql($database, "SELECT count(*), min(srsubstate::text), max(srsubstate::text) FROM pg_subscription_rel") },
		'4|r|r', "$database: the application's tables are copied, and no others");
}

sub has_all_rows
{
	my ($database, $name) = @_;

	$t->is_soon(sub { $other->safe_psql($database, $sums) }, $t->sql($sums), $name);
}

$other->start;
$node->command_ok([ 'pgbench', '-i', '-I', 'tp', 'postgres' ], 'pgbench has its tables');
$t->sql(<<'SQL');
INSERT INTO pgbench_branches VALUES (1, 0);
INSERT INTO pgbench_tellers SELECT generate_series(1, 10), 1, 0;
INSERT INTO pgbench_accounts SELECT generate_series(1, 3000), 1, 0;
CREATE PUBLICATION everything FOR ALL TABLES;
SELECT pg_create_logical_replication_slot(plugin, plugin) FROM unnest('{wal2json,test_decoding}'::name[]) plugin;
SQL
subscribe('reports');

# ---------- caching comes and goes under load ----------

my $said = '';
my $pgbench = IPC::Run::start([ qw(pgbench -n -c 3 -R 100 -T 600 -M prepared --verbose-errors), $node->connstr('postgres') ], '>&', \$said);

$t->create_server;
for (
	'cache_results()', "watch_schema('public')", "attach('pgbench_tellers', key => 'teller:{tid}', capture => 'trigger')",
	"set('greeting', 'gr' || chr(252) || 'ezi')", 'disable()', 'enable()', "detach('pgbench_tellers')",
	"unwatch_schema('public')", "watch_schema('public'); COMMIT", "unwatch_schema('public'); COMMIT", 'cache_results(false)')
{
	$t->let_grow('SELECT count(*) FROM pgbench_history', 5);
	is(($node->psql('postgres', (/COMMIT/ ? 'BEGIN; ' : '') . "SELECT mlcache.$_"))[2], '', $_);
}
$t->sql('INSERT INTO mlcache.detached SELECT generate_series(1, 2000); TRUNCATE mlcache.detached, pgbench_history');
$t->let_grow('SELECT count(*) FROM pgbench_history', 5);
$pgbench->kill_kill;
$t->wait_for('its sessions to end', sub { !$t->sql("SELECT count(*) FROM pg_stat_activity WHERE application_name = 'pgbench'") });
unlike($said, qr/error|abort/i, 'pgbench has met no error');

has_all_rows('reports', 'the subscriber has every row');
is(($other->psql('reports', 'ALTER SUBSCRIPTION reports REFRESH PUBLICATION'))[2], '', 'and can refresh');
unlike(slurp_file($other->logfile), qr/ERROR/, 'it has met no error');

# merge_stamp is written below the executor, and secret_mask only once.
is($t->sql(<<'SQL'), '', 'our tables can be updated under such a publication');
SELECT relname FROM pg_class
WHERE relnamespace = 'mlcache'::regnamespace AND relkind = 'r' AND relpersistence = 'p'
	AND relreplident <> 'f' AND pg_get_replica_identity_index(oid) IS NULL AND relname NOT IN ('merge_stamp', 'secret_mask')
SQL

# ---------- without the library ----------

like(($other->psql('postgres', 'CREATE PUBLICATION onward FOR ALL TABLES; CREATE EXTENSION mlcache'))[2],
	qr/WARNING:  subscribers of publication "onward" will stop/, 'without the library there is a warning');

# ---------- an upgrade by logical replication ----------

$other->append_conf('postgresql.conf', "shared_preload_libraries = 'mlcache'");
$other->restart;
$t->sql("SELECT mlcache.watch_schema('public'), mlcache.attach('pgbench_branches', key => 'branch:{bid}')");
subscribe('upgraded');
$t->sql('UPDATE pgbench_branches SET bbalance = 77');
has_all_rows('upgraded', 'a subscriber with the extension follows');
$other->safe_psql('upgraded', 'DROP SUBSCRIPTION upgraded');
$t->sql('DROP EXTENSION mlcache CASCADE; UPDATE pgbench_branches SET bbalance = 78');
has_all_rows('reports', 'the first subscriber outlives the extension');
$t->is_soon(sub { $other->safe_psql('upgraded', "SELECT mlcache.get('branch:1')::json->'bbalance', (mlcache.last_read()).source") },
	'77|L1', 'the upgraded database takes over the rule');

# ---------- consumers that read only now, when our tables are gone ----------

my %tables = map { ($_->{table} // $_->{kind}) => 1 } map { @{ decode_json($_)->{change} } }
  split /\n/, $t->sql("SELECT data FROM pg_logical_slot_get_changes('wal2json', NULL, NULL)");

is(join(' ', grep { !/^pgbench_/ } sort keys %tables), '', 'wal2json shows nothing of ours');
ok($tables{pgbench_history}, "but the application's changes");
is($t->sql("SELECT bool_or(data ~ 'mlcache'), bool_or(data ~ 'pgbench_history: TRUNCATE')"
		  . " FROM pg_logical_slot_get_changes('test_decoding', NULL, NULL)"), 'f|t', 'and so does test_decoding');

$other->stop;
$t->stop;
done_testing();
