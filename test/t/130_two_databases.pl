# Two databases and one Redis: the second is refused the keys and the namespace of
# the first and is told why, while a database that replaces the first comes to serve.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use PostgreSQL::Test::Cluster;
use PostgreSQL::Test::Utils;
use Test::More;

my $t = MlcTest->new('original', no_deadline => 1, no_tables => 1,
	conf => "mlcache.l1_size = 0\n");
my $redis = $t->redis;
my $url = $redis->url;
my $finding = 'Redis used by another database';

# A database is a function that runs SQL there.
sub database
{
	my ($node, $name) = @_;

	return sub { $node->safe_psql($name, $_[0]) };
}

sub value { return $_[0]->("SELECT mlcache.get('a:1')::json->>'v'") }

# Until it reads from Redis; returns what.
sub served
{
	my ($db) = @_;
	my $value;

	$t->wait_for('a hit', sub {
		($value) = $db->("SELECT mlcache.get('a:1')::json->>'v'; SELECT source FROM mlcache.last_read()")
		  =~ /^(.*)\nL2$/;
	});
	return $value;
}

# Until health() says that it is refused; returns why.
sub refused
{
	my ($db) = @_;
	my $detail;

	$t->wait_for('a refusal',
		sub { $detail = $db->("SELECT detail FROM mlcache.health() WHERE finding = '$finding'") });
	return $detail;
}

my $original = database($t->node, 'postgres');

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE a (id int PRIMARY KEY, v text);
INSERT INTO a VALUES (1, 'original');
SELECT mlcache.attach('a', key => 'a:{id}', consistency => 'strong', action => 'update');
SQL
$t->wait_applied;
is(served($original), 'original', 'the original is served');

$redis->command('ACL', 'SETUSER', 'default', '-info');
is($t->node->psql('postgres', 'UPDATE a SET v = v'), 0, 'a strong commit needs no INFO');
$redis->command('ACL', 'SETUSER', 'default', '+info');

# ---------- a base backup beside the original ----------

my $beside = MlcNode->new('beside');
my $copy = database($beside, 'postgres');
my $purges = $t->purges;

$t->node->backup('beside');
$beside->init_from_backup($t->node, 'beside');
$beside->append_conf('postgresql.conf', 'mlcache.relay_enabled = off');
$beside->start;
$copy->("UPDATE a SET v = 'copy'");
is(served($original), 'original', 'a strong commit of a copy writes nothing through');
is(value($copy), 'copy', 'the copy reads its own row before its relay has looked');
is($copy->("SET mlcache.fault_points = 'claim-session=skip'; SELECT mlcache.get('a:1')::json->>'v'"),
	'original', 'but not without asking whose the namespace is');
$copy->("SET mlcache.fault_points = 'strong-stranger=skip'; UPDATE a SET v = 'copy' || v");
unlike($redis->command('GET', 'a:1') // '', qr/original/, 'nor does its commit spare the original without asking');
$copy->("UPDATE a SET v = 'copy'");
$redis->command('DEL', 'a:1', 'mlc:{a:1}');

$beside->append_conf('postgresql.conf', 'mlcache.relay_enabled = on');
$beside->reload;
like(refused($copy), qr/keys "a:\{id\}" .* database "postgres" on .*:${\ $t->node->port}\./,
	'health() names the keys and the original');
like($copy->("SELECT c FROM mlcache.check_setup() c WHERE item = 'server redis'"),
	qr/,f,.*belong to.*take_over/, 'so does check_setup()');
like(($beside->psql('postgres', "SELECT mlcache.audit('a')"))[2], qr/ERROR: .*belongs to another database/s,
	'an audit does not look at the entries of the original');

$t->node->stop;
$beside->restart;
$t->wait_for('the original to count as gone', sub {
	my $claims = $redis->command('FCALL', 'mlc_claims', 0, 'any', 0);

	return $claims->[1] - $claims->[3][6] > 7000;
});
$t->node->start;
$t->wait_armed;
is(served($original), 'original', 'the copy does not take over while the original is stopped');
is($t->purges, $purges, 'which has never been purged');

my $advice = "SELECT substring(advice FROM 'SELECT .*') FROM mlcache.health() WHERE finding = '$finding'";

is($copy->($copy->($advice)), 't', 'the copy takes over, as health() advises');
is(served($copy), 'copy', 'and is served');
is($copy->($advice), '', 'which ends the finding');
like(refused($original), qr/belong to|is taking over/, 'the original is told');
is(value($original), 'original', 'and reads its own row');
$copy->('DROP SERVER redis');
is(served($original), 'original', 'it is served again once the other has left');
$beside->stop;

# ---------- another application ----------

$t->sql('CREATE DATABASE other');
my $other = database($t->node, 'other');

$other->(<<"SQL");
CREATE EXTENSION mlcache;
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url', $TIMEOUTS, namespace '${\ $t->ns}');
CREATE TABLE b (kind text, n int, PRIMARY KEY (kind, n));
SQL

sub attach { return ($t->node->psql('other', "BEGIN; SELECT mlcache.attach('b', key => '$_[0]'); " . ($_[1] // 'ROLLBACK')))[2] }

like(attach('b:{n}'), qr/WARNING: .* used by another database\nDETAIL:  The namespace/, 'attach: the same namespace');
$other->("ALTER SERVER redis OPTIONS (SET url '$url?db=1')");
like(attach('a:{n}'), qr/DETAIL:  The namespace/, 'also in another numbered database of Redis');
$other->("ALTER SERVER redis OPTIONS (SET url '$url', SET namespace 'other')");
like(($t->node->psql('other', "SET mlcache.confirm_template = 'a{kind}:{n}';"
		  . " BEGIN; SELECT mlcache.attach('b', key => 'a{kind}:{n}'); ROLLBACK"))[2],
	qr/DETAIL:  The keys "a:\{id\}"/, 'attach: another template that may give the same keys');
unlike(attach('a:{kind}:{n}', 'COMMIT'), qr/ERROR|WARNING/, 'one that cannot is taken');
$t->wait_for('both to serve', sub { $other->('SELECT state FROM mlcache.stat_servers') eq 'armed' });
$other->("SELECT mlcache.attach('b', key => 'later:{n}'); SELECT mlcache.wait_applied(mlcache.last_commit_version(), NULL)");
$t->wait_for('the claim', sub { @{ $redis->command('FCALL', 'mlc_claims', 0, 'other', 0)->[3][7] } == 2 });
like(($t->node->psql('postgres', "BEGIN; SELECT mlcache.attach('a', key => 'later:{id}'); ROLLBACK"))[2],
	qr/belong to database "other"/, 'a rule that came later is claimed, too');

# ---------- dump and restore ----------

my $dump = PostgreSQL::Test::Utils::tempdir() . '/dump';

sub restore
{
	my ($name) = @_;

	$t->sql("CREATE DATABASE $name");
	system_or_bail('pg_restore', '-d', $t->node->connstr($name), $dump);
	$t->node->safe_psql($name, "UPDATE a SET v = '$name'");
	return database($t->node, $name);
}

system_or_bail('pg_dump', '-Fc', '-f', $dump, $t->node->connstr('postgres'));
my $staging = restore('staging');

like(refused($staging), qr/belong to database "postgres"/, 'a restored copy is refused');
is(value($staging) . ' ' . served($original), 'staging original', 'each reads its own row');
$t->sql('DROP TABLE a');
is(served($staging), 'staging', 'it serves once the original has let go');

# It is dropped with no relay to say so in Redis.
$t->set_conf("mlcache.relay_enabled = off\nmlcache.monitor_enabled = off\nmlcache.fault_points = 'farewell=skip'");
$t->wait_for('the end of the relays', sub { $t->relay_pid eq '' });
$t->wait_for('the drop', sub { $t->node->psql('postgres', 'DROP DATABASE staging WITH (FORCE)') == 0 });
$t->set_fault('farewell=skip');
my $again = restore('again');

is(served($again), 'again', 'a restore that replaces a dropped database serves its own rows');

# ---------- a relay that cannot be told from ours ----------

my $ns = $again->("SELECT 'db' || oid FROM pg_database WHERE datname = 'again'");

for my $turn (1, 2)
{
	$t->wait_for("turn $turn of the other relay", sub {
		my $nonce = $redis->command('FCALL', 'mlc_state', 0, $ns)->[3];

		return $nonce ne 'other' && $redis->command('FCALL', 'mlc_adopt', 0, $ns, $nonce, 'other');
	});
}
like(refused($again), qr/Two databases keep taking the namespace/, 'relays that take turns are told as that');
is($redis->command('FCALL', 'mlc_state', 0, $ns)->[4], 0, 'and nobody is served');

# ---------- a promotion that the old primary outlives ----------

# After a minute it counts as a copy.
if (MlcTest::LONG)
{
	my $node = $t->new_standby('staging');
	my $staging = database($node, 'other');
	my $wait = "COMMENT ON SERVER redis IS 'x'; SELECT mlcache.wait_applied(mlcache.last_commit_version(), '$PATIENCE s')";

	$node->promote;
	refused($staging);
	is($staging->($wait), 't', 'wait_applied() stops waiting for the Redis of the old primary');
	$node->restart;
	refused($staging);
	is($staging->($wait), 't', 'and does not begin again after a restart');
	$node->stop;
	$t->sql("SELECT pg_drop_replication_slot('staging')");
}

my $standby = $t->new_standby('promoted');
my $promoted = database($standby, 'other');

$standby->promote;
like(refused($promoted), qr/belong to database "other"/, 'a promoted standby waits while the old primary runs');
$t->node->stop('immediate');
$t->{node} = $standby;
ok($t->comes_true('the successor', sub { $promoted->('SELECT state FROM mlcache.stat_servers') eq 'armed' }),
	'and takes over when that has stopped');
$t->stop;
done_testing();
