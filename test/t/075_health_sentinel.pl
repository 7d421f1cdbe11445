# health() with Redis Sentinel: it looks at the master, and says where that is.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcRedis;
use MlcSentinel;
use MlcTest;
use Test::More;

my $set = MlcSentinel->new('health')->start(2);
my $t = MlcTest->new('health_sentinel', no_tables => 1, sentinel => $set);
my ($master) = $set->master;

$t->sql(<<'SQL');
CREATE TABLE p (id int PRIMARY KEY);
SELECT mlcache.attach('p', key => 'p:{id}');
-- A rule by tag makes an allkeys policy unsafe.
SELECT mlcache.attach('p', tag => 'all');
SQL
$t->wait_armed;
is($t->sql('SELECT count(*) FROM mlcache.health()'), '0', 'nothing to say while all is well');
$master->command('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lru');
my $advice = $t->sql("SELECT advice FROM mlcache.health() WHERE finding = 'unsafe eviction policy' AND subject = 'redis'");
is($advice =~ s/ #.*//r, "redis-cli -h 127.0.0.1 -p $master->{port} CONFIG SET maxmemory-policy volatile-lru",
	'what to type names the master');
is(system(">/dev/null $advice"), 0, '...and can be typed');
is($t->sql('SELECT count(*) FROM mlcache.health()'), '0', '...which helps');

# only Sentinel is left
$_->kill9 for $set->servers;
$t->wait_for('advice', sub { $advice = $t->sql("SELECT advice FROM mlcache.health() WHERE finding = 'server down'") });
like((PostgreSQL::Test::Utils::run_command([ 'sh', '-c', $advice ]))[0], qr/^name\nmymaster/, 'Sentinel answers what is advised');

# nobody tells where it is
$_->kill9 for $set->sentinels;
$t->wait_for('the finding', sub { $t->sql("SELECT count(*) FROM mlcache.health() WHERE finding = 'server down'") == 1 });
like($t->sql("SELECT advice FROM mlcache.health() WHERE finding = 'server down'"),
	qr/^redis-cli -h 127\.0\.0\.1 -p \d+ SENTINEL MASTER mymaster$/, 'a server that is down: ask Sentinel');
$t->node->stop;
done_testing();
