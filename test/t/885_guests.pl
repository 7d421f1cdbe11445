# A database that Redis refuses still deletes its changed keys, and costs the holder nothing but misses.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('guests', server => "stream '1000'", conf => "mlcache.delete_delays = ''");
my $redis = $t->redis;
my $why = "SELECT detail FROM mlcache.health() WHERE finding = 'Redis used by another database'";
my $applied = "SELECT mlcache.wait_applied(mlcache.last_commit_version(), '$MlcWait::PATIENCE s')";

# A database is a function that runs SQL there.
sub database
{
	my ($node, $name) = @_;

	return sub { $node->safe_psql($name, $_[0]) };
}

# Those of the keys that outlast a change in a database.
sub survivors
{
	my ($db, $sql, @keys) = @_;

	$db->("SELECT mlcache.invalidate('fence'); $applied");
	$t->put(@keys);
	$db->("$sql; $applied") =~ /^t\z/m or die "not applied: $sql";
	return $t->present(@keys);
}

sub is_guest
{
	my ($db, $detail, $name) = @_;

	return $t->ok_soon(sub { $db->($why) =~ $detail }, $name);
}

$t->sql(<<'SQL');
CREATE TABLE product (id int PRIMARY KEY, n int);
CREATE TABLE stock (LIKE product INCLUDING ALL);
CREATE TABLE price (LIKE product INCLUDING ALL);
INSERT INTO product VALUES (1, 0), (2, 0); INSERT INTO stock TABLE product; INSERT INTO price TABLE product;
SELECT mlcache.attach('product', 'product:{id}', action => 'delete');
SELECT mlcache.attach('stock', 'stock:{id}', action => 'replicate');
SELECT mlcache.attach('price', 'price:{id}', consistency => 'strong');
SQL
$t->quiesce;

# ---------- a second service with the same namespace ----------

my $blog = database($t->node, 'blog');
my @posts = qw(post:1 post:2);

$t->sql('CREATE DATABASE blog');
$blog->(<<"SQL");
CREATE EXTENSION mlcache;
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '${\ $redis->url}', namespace '${\ $t->ns}', $MlcWait::TIMEOUTS);
CREATE TABLE post (id int PRIMARY KEY); CREATE TABLE author (id int PRIMARY KEY); INSERT INTO author VALUES (1);
SELECT mlcache.attach('post', 'post:{id}', action => 'delete');
SELECT mlcache.attach('author', 'author:{id}', action => 'replicate');
SQL
is_guest($blog, qr/namespace .* Only rules with the action "delete" work/, 'a second service is told what works');
is(survivors($blog, 'INSERT INTO post VALUES (1)', @posts), 'post:2', 'it deletes a changed key');
is(survivors($blog, "BEGIN; DELETE FROM post; SELECT mlcache.invalidate('post:1'); COMMIT", @posts), 'post:2', '...also if invalidate() names that');
is(survivors($blog, $_, @posts, 'product:1'), 'product:1', "...and purges its own keys at $_")
  for 'TRUNCATE post', "SELECT mlcache.invalidate_pattern('p*')";
is($blog->("UPDATE author SET id = 1; $applied; SELECT mlcache.get('author:1')") . $t->present('author:1'),
	qq(t\n{"id":1}), 'its other rules store nothing');
$t->sql("SELECT mlcache.get('price:1')");
is($redis->command(qw(FCALL mlc_get 1 price:1 token 1000))->[0], 'hit', "the holder's readers still need not name their namespace");

$blog->("ALTER DATABASE blog SET mlcache.synchronous_apply = on");
$t->delays('10min');
$blog->('INSERT INTO post VALUES (1)');
$t->put(@posts);
$t->node->restart;
$t->delays('1ms');
$t->is_soon(sub { $t->present(@posts) }, 'post:2', 'its repeated deletion outlives a restart, without a purge');
$t->delays('');

# ---------- a base backup ----------

my $node = MlcNode->new('staging');
my $staging = database($node, 'postgres');
my @products = qw(product:1 product:2);

sub events { return $redis->command('XLEN', 'mlc:events') }

sub restart_staging
{
	my ($fault) = @_;

	$node->append_conf('postgresql.conf', "mlcache.fault_points = '$fault=skip'");
	return $node->restart;
}

$t->quiesce;
$t->node->backup('staging');
$node->init_from_backup($t->node, 'staging');
$t->put(@products, @posts);
$t->set_relay_fault('relay-sweep=skip');
$redis->command('SET', 'mlc:{marked}', '|||||||ffffffffff-1=0');

my ($position, $events) = ($t->log_position, events());

$node->start;
is_guest($staging, qr/no rule is purged/, 'a copy is told that it does not purge');
is_guest(database($node, 'blog'), qr/no rule is purged/, '...as is a copy of the second service');
is($t->present(@products, @posts), join(',', @products, @posts), 'neither has purged');
is(survivors($staging, 'UPDATE product SET n = 1 WHERE id = 1', @products), 'product:2', 'the copy deletes a changed key');
is(survivors($staging, $_, @products), 'product:1,product:2', "...and none at $_")
  for 'TRUNCATE product', "SELECT mlcache.invalidate_pattern('*')",
  "SELECT mlcache.detach('product'); SELECT mlcache.attach('product', 'product:{id}', action => 'delete')";
$staging->("UPDATE stock SET n = 1; TRUNCATE stock; SELECT mlcache.set('free', '1'); $applied");
like($redis->command('GET', 'stock:1') . $t->present('free'), qr/"n":0\}\z/, 'it stores nothing');
is($redis->command(qw(FCALL mlc_get 1 price:1 token 1000))->[0], 'hit', 'the holder keeps its hits');
is(events() . ' ' . $t->purges($position), "$events 0", '...its stream and its arming');
is($t->present('mlc:{marked}'), 'mlc:{marked}', '...and the marks of its commits');

# A copy knows that it is one once it has heard its original speak.  Each has two namespaces.
$t->wait_for('four refusals', sub { @{ [ glob $node->data_dir . '/mlcache/*.refused' ] } == 4 });
$t->node->stop;
$redis->stop;
$redis->start;
is(survivors($staging, 'TRUNCATE product; INSERT INTO product VALUES (1, 0)', @products), 'product:2',
	'the copy goes on like that in a new Redis, before the holder is back');
$t->node->start;
$t->wait_armed;
is(survivors($blog, 'TRUNCATE post', @posts), '', 'the second service purges, whichever came first');

# Each safeguard is needed.
restart_staging('guest-sweep');
$redis->command('SET', 'mlc:{marked}', '|||||||ffffffffff-1=0');
$t->is_soon(sub { $t->present('mlc:{marked}') }, '', 'a sweep by the copy would end the marks');
restart_staging('guest-events');
$staging->('INSERT INTO stock VALUES (1, 7)');
$t->ok_soon(sub { ($redis->command('GET', 'stock:1') // '') !~ /"n":0/ }, 'its other events would change entries');
restart_staging('guest-spares');
is(survivors($staging, 'TRUNCATE product', @products), '', 'and it would purge');
$node->stop;

# ---------- the holder leaves ----------

$t->sql('DROP TABLE product, stock, price');
$t->is_soon(sub { $blog->('SELECT state FROM mlcache.stat_servers') . $blog->($why) }, 'armed', 'the second service gets the namespace');
$t->is_soon(sub { $t->present('author:1') }, 'author:1', '...and all its rules work');

$t->stop;
done_testing();
