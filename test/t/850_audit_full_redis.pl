# Redis counts unsent replies towards maxmemory.  Beside a Redis that is 4 MB below it, no call that
# only reads makes it evict a key.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IPC::Run;
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('audit_full_redis', conf => "mlcache.delete_delays = ''");
my $redis = $t->redis;
my $count = 120;
my $body = 'x' x 100_000;

sub info { return ($redis->command('INFO') =~ /^$_[0]:(\d+)/m)[0] }

$t->sql(<<"SQL");
CREATE TABLE article (id int PRIMARY KEY, body text);
INSERT INTO article SELECT g, repeat('x', ${\ length $body}) FROM generate_series(1, $count) g;
CREATE TABLE loaded (id int PRIMARY KEY); CREATE TABLE guarded (LIKE article INCLUDING ALL);
INSERT INTO loaded SELECT id FROM article; INSERT INTO guarded TABLE article;
SELECT mlcache.attach('article', 'string:{id}', action => 'delete'), mlcache.attach('guarded', 'guarded:{id}'),
	mlcache.attach('loaded', 'loaded:{id}', loader => 'SELECT to_json(repeat(''x'', ${\ length $body})) FROM loaded WHERE id = \$1');
SQL
$t->quiesce;
$t->sql("SELECT mlcache.warm('guarded'), mlcache.warm('loaded'); ANALYZE guarded");
for my $id (1 .. $count)
{
	$redis->command('SET', "string:$id", qq({"id": $id, "body": "$body"}));
	$redis->command('HSET', "hash:$id", id => $id, body => $body);
	$redis->command('SET', "encoded:$id", $body);
}

# The code returns what a call says.
sub evicts_nothing
{
	my ($name, $code, $expected) = @_;

	$redis->command('CONFIG', 'RESETSTAT');
	$redis->command('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lru', 'maxmemory', info('used_memory') + 4_000_000);
	like($code->(), $expected, "$name sees all values");
	is(info('evicted_keys'), 0, '...and Redis evicts nothing');
	$redis->command('CONFIG', 'SET', 'maxmemory', 0);
	return;
}

sub call_evicts_nothing
{
	my ($call, $expected) = @_;

	return evicts_nothing($call, sub { $t->messages("SELECT FROM mlcache.$call") }, $expected // qr/: $count fresh/);
}

call_evicts_nothing($_)
  for "compare('article', 'string:{id}')", "compare('article', 'hash:{id}')", "audit('article')", "audit('guarded')", "audit('loaded')";
evicts_nothing('preview()', sub { $t->sql("SELECT * FROM mlcache.preview('article', 'hash:{id}')") }, qr/\b$count\b/);
evicts_nothing('coverage()', sub { $t->sql('SELECT family, keys FROM mlcache.coverage()') }, qr/^hash:#\|$count$/m);

# The decoder of the command fails if it is asked for more than a megabyte at once.
my $dir = PostgreSQL::Test::Utils::tempdir_short();
my $decoder = 'while (<STDIN>) { my @keys = /("encoded:\d+")/g; die if @keys > 10; $| = 1;'
  . ' print q({"copies":{), join(",", map { "$_:null" } @keys), "}}\n" }';

PostgreSQL::Test::Utils::append_to_file("$dir/rules", 'article encoded:{id}');
evicts_nothing('the command', sub {
	local @ENV{qw(MLCACHE_SIDECAR_DIR MLCACHE_REDIS_URL MLCACHE_PRIMARY_URL)} = ($dir, $redis->url . "?timeout=$ENV{MLC_PATIENCE}000",
		"postgres://${\ $t->sql('SELECT user')}@/postgres?host=${\ $t->node->host}&port=${\ $t->node->port}");

	IPC::Run::run([ 'mlcache-sidecar', 'compare', "$dir/rules", $^X, '-e', $decoder ], '>', \my $report);
	return $report;
}, qr/$count not comparable/);

$redis->command(qw(ACL SETUSER default -strlen -hlen -memory));
call_evicts_nothing("compare('article', 'string:{id}') -- without the right to ask for sizes");
call_evicts_nothing("compare('article', 'hash:{id}') -- of which only some fields are read then", qr/: $count not comparable/);

# The rows no longer tell how large the entries are, and each entry is read again as a suspect.
$t->apply("UPDATE guarded SET body = ''");
$redis->command('SET', "guarded:$_", $body) for 1 .. $count;
call_evicts_nothing("audit('guarded')", qr/: $count unguarded/);
$t->stop;

done_testing();
