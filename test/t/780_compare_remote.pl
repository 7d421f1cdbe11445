# compare() on a foreign table, and on one node of a Redis Cluster.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IPC::Run;
use MlcCluster;
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('compare_remote');
my $node = $t->node;
my $found = "SELECT string_agg(key || ' ' || class, ', ' ORDER BY key) FROM mlcache.compare('car', 'car:{id}')";

$t->sql("CREATE DATABASE far ENCODING LATIN1 TEMPLATE template0; CREATE ROLE app LOGIN IN ROLE mlcache_admin PASSWORD 'pass'");
$node->safe_psql('far', <<'SQL');
CREATE TABLE vehicle (id int PRIMARY KEY, label text, seats int);
INSERT INTO vehicle SELECT g, 'Model ' || g, 4 FROM generate_series(1, 20) g;
GRANT SELECT ON vehicle TO app
SQL
$t->sql(<<"SQL");
CREATE EXTENSION postgres_fdw;
CREATE SERVER far FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '${\ $node->host }', port '${\ $node->port }', dbname 'far');
CREATE USER MAPPING FOR CURRENT_USER SERVER far;
CREATE USER MAPPING FOR app SERVER far OPTIONS (user 'app', password 'pass');
CREATE FOREIGN TABLE car (id int, model text OPTIONS (column_name 'label'), seats int) SERVER far OPTIONS (table_name 'vehicle');
ALTER TABLE car OWNER TO app;
GRANT USAGE ON FOREIGN SERVER redis TO app
SQL
$t->redis->command('SET', split /\|/) for split /\n/, $t->sql("SELECT 'car:' || id, to_json(c) FROM car c");

# postgres_fdw takes its snapshot before the row and its key change.
my $session = $node->background_psql('postgres');

$session->query_safe('SET client_min_messages = error; BEGIN; SELECT FROM car');
$node->safe_psql('far', 'UPDATE vehicle SET seats = 2 WHERE id IN (1, 2)');
$t->redis->command('SET', 'car:1', '{"id": 1, "model": "Model 1", "seats": 2}');
is($session->query_safe($found), 'car:2 stale', "a foreign table's latest rows are compared");
unlike($t->redis->command(qw(CLIENT LIST)), qr/ flags=\w*T/, "the session's later reads count as uses again");
$session->quit;

# Redis may take long to give a page of keys.
$node->safe_psql('far', "CREATE VIEW patience AS SELECT 1 AS id, current_setting('idle_session_timeout') AS label, 4 AS seats");
$t->sql('CREATE FOREIGN TABLE patience (id int, label text, seats int) SERVER far');
$t->redis->command('SET', 'patience:1', '{"id": 1, "label": "0", "seats": 4}');
like($t->messages("SELECT mlcache.compare('patience', 'patience:{id}')"), qr/1 fresh/, 'the session there may idle');

$t->redis->command('SET', $_, '{"id": 3, "seats": 4}') for 'model:Model 3', "model:\xe2\x82\xac";
like($t->messages("SELECT mlcache.compare('car', 'model:{model}')"), qr/2 keys: 1 fresh, 1 not comparable/,
	"a key outside the primary's encoding costs only itself");
$node->safe_psql('far', "INSERT INTO vehicle VALUES (21, repeat('Long ', 30), 4)");
$t->redis->command('SET', 'long:21', '{"id": 21, "model": "' . 'Long ' x 30 . '"}');
like($t->messages("SELECT mlcache.compare('car', 'long:{id}')"), qr/1 fresh/, 'a long column that a value holds is read, under its name on the primary');
like($t->messages("SET ROLE app; $found"), qr/may be older.*password is required/s, 'a role gets no login by trust');

# On average the index finds few rows, but one garage has a quarter of them.
my $rows_read = "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relname = 'bay'";

$node->safe_psql('far', 'CREATE TABLE bay (garage int, id int, seats int); CREATE INDEX ON bay (garage);
	INSERT INTO bay SELECT greatest(g, 5000), g, 4 FROM generate_series(1, 20000) g; ANALYZE bay');
$t->sql('CREATE FOREIGN TABLE bay (garage int, id int, seats int) SERVER far');
$t->redis->command('SET', "bay:5000:$_", qq({"garage": 5000, "id": $_, "seats": 4})) for 1 .. 30;
like($t->messages("SELECT mlcache.compare('bay', 'bay:{garage}:{id}')"), qr/30 fresh/, 'keys of one large tenant are compared');
$t->wait_for('the statistics', sub { $node->safe_psql('far', $rows_read) > 0 });
cmp_ok($node->safe_psql('far', $rows_read), '<', 100_000, '... and do not each read its rows');

$t->sql("CREATE TABLE fleet (id int, label text, seats int) PARTITION BY RANGE (id);
	CREATE FOREIGN TABLE vehicle PARTITION OF fleet DEFAULT SERVER far");
like($t->messages("SELECT mlcache.compare('fleet', 'car:{id}')"), qr/WARNING: .*may be older/, 'a foreign partition gets a warning');

# The decoder holds the first look until the key is on the other master.
sub compare_while_slot_moves
{
	my ($cluster) = @_;
	my $dir = PostgreSQL::Test::Utils::tempdir_short();
	my $slot = $cluster->slot('car:77');
	my $decoder = 'while read -r line; do : >"$0/asked"; until [ -e "$0/moved" ] || [ ! -d "$0" ]; do sleep 0.1; done; printf "%s\n" "$1"; done';
	local @ENV{qw(MLCACHE_SIDECAR_DIR MLCACHE_REDIS_URL MLCACHE_PRIMARY_URL)} = (
		$dir, "redis://127.0.0.1:$cluster->{nodes}[0]{port}?cluster=true&connect_timeout=$ENV{MLC_PATIENCE}000",
		"postgres://app@/far?host=${\ $node->host }&port=${\ $node->port }");

	$_->command(qw(ACL SETUSER default +info)) for $cluster->running;
	$cluster->command('SET', 'car:77', 'encoded');
	PostgreSQL::Test::Utils::append_to_file("$dir/rules", 'vehicle car:{id}');
	my $run = IPC::Run::start([ 'mlcache-sidecar', 'compare', "$dir/rules", 'sh', '-c', $decoder, $dir, '{"copies":{"car:77":"{\"id\":77}"}}' ],
		'>', \my $report);

	$t->wait_for('the first look', sub { -e "$dir/asked" });
	$cluster->move_slot($slot, grep { $_ != $cluster->owner($slot) } $cluster->masters);
	PostgreSQL::Test::Utils::append_to_file("$dir/moved", '');
	$run->finish;
	return $report;
}

sub check_cluster_messages
{
	my ($cluster) = @_;
	my ($master) = $cluster->running;

	$t->sql("ALTER SERVER redis OPTIONS (ADD cluster 'true')");
	unlike($t->messages($found), qr/hash slots/, 'a whole cluster gives no warning');
	$master->command(qw(CONFIG SET cluster-require-full-coverage no));
	$master->command(qw(CLUSTER DELSLOTSRANGE 0 9));
	like($t->messages($found), qr/WARNING: .* from 16374 of its 16384 hash slots/, 'slots without a master do');
	$master->command(qw(ACL SETUSER default -cluster|slots));
	like($t->messages($found), qr/DETAIL: .*NOPERM.*\nHINT: .*\+cluster\|slots/, "a cluster's refusal is shown, with the rights that it takes");
	$t->sql('ALTER SERVER redis OPTIONS (DROP cluster)');
	return;
}

# The ACL is that of a login which can only read.
for my $masters (1, 2)
{
	my $cluster = MlcCluster->new("compare_$masters", masters => $masters, replicas => 0);

	$cluster->start;
	$_->command(qw(ACL SETUSER default -info)) for $cluster->running;
	$cluster->command('SET', 'car:77', '{}');
	$t->sql("ALTER SERVER redis OPTIONS (SET url 'redis://127.0.0.1:$cluster->{nodes}[0]{port}')");
	for my $call ("compare('car', 'car:{id}')", "preview('car', 'car:{id}')", 'coverage()')
	{
		is(scalar($t->messages("SELECT mlcache.$call") =~ /cluster mode.*cluster 'true'/s), $masters > 1,
			"$call on one of $masters masters, without the option");
	}
	like(compare_while_slot_moves($cluster), qr/1 keys: .*1 without a row/, 'the command begins again after a slot has moved') if $masters > 1;
	check_cluster_messages($cluster) if $masters == 1;
	$cluster->stop;
}
$t->stop;

done_testing();
