# Where a holder cannot be told, or does not answer, a commit returns only when the
# hold has run out by the holder's own clock.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNear;
use MlcSentinel;
use MlcTest;
use Test::More;

$MlcSentinel::down_after = 600_000;

my $t = MlcTest->new('lost', no_tables => 1,
	conf => "mlcache.hold_time = 1500ms\nmlcache.l1_size = 0");
my $x;

$t->sql(<<'SQL');
CREATE TABLE a (id int PRIMARY KEY, n int);
INSERT INTO a VALUES (1, 0);
SELECT mlcache.attach('a', key => 'a:{id}', consistency => 'strong');
SQL
$t->quiesce;

sub holder
{
	$t->wait_for('the library', sub { eval { $t->redis->command(qw(FCALL_RO mlc_version 0)) } });
	return $x = MlcNear->new($t, 'web-1', @_)->hold('a:1');
}

sub health { return $t->sql("SELECT $_[0] FROM mlcache.health() WHERE finding = '$_[1]'") }
sub timeouts { return $t->sql('SELECT timeouts FROM mlcache.stat_near') }
sub change { $t->sql_patiently('UPDATE a SET n = n + 1') }

sub is_outwaited
{
	change();
	ok(!$x->has_hold, $_[0]);
}

# ---------- rights ----------

my @acl = qw(on >secret resetkeys resetchannels -@all);
my @rights = qw(&mlc:near:* +subscribe +publish);

$t->redis->command(qw(ACL SETUSER mlcache), @acl, qw(~* +@all -@pubsub));
$t->redis->command(qw(ACL SETUSER app), @acl, @rights,
	qw(~a:* %R~mlc:{a:* %R~mlc:state:* +ping +mget +hmget +time +pttl),
	map { "+fcall|mlc_near_$_" } qw(ask ack peek leave));
$t->sql("CREATE USER MAPPING FOR PUBLIC SERVER redis OPTIONS (username 'mlcache', password 'secret')");
$x = MlcNear->new($t, 'web-1');
my $advised;
$t->wait_for('the missing rights to be named',
	sub { $x->ask; ($advised) = health('advice', 'no holds for near caches') =~ /: (.*\+subscribe.*)/ });
is($t->sql("UPDATE a SET n = 1; SELECT mlcache.get('a:1')"), '{"id":1,"n":1}', 'all else works without them');
$t->redis->command(qw(ACL SETUSER mlcache), split ' ', $advised);
$t->is_soon(sub { $x->ask; health('advice', 'no holds for near caches') }, '', 'they end the finding');

# ---------- a deaf cache ----------

# On a slow machine the hold may be over before the commit begins.
$t->wait_for('a commit within a hold', sub {
	holder(auth => [qw(app secret)]);
	change();
	$x->has_hold || health('subject', 'near cache is deaf') });
ok(!$x->has_hold, 'a deaf cache is waited out');
is(health('subject', 'near cache is deaf'), 'web-1', 'health() names it');
my $timeouts = timeouts();

$x->ask;
change();
ok($timeouts > 0 && timeouts() == $timeouts, 'it costs the writers once');
ok($t->comes_true('its end', sub { $x->ask eq 'over' }), 'and has to begin anew');
$t->sql('SELECT mlcache.reset_stats()');
is(timeouts(), 0, 'the counters can be reset');

# ---------- those who know of the hold are gone ----------

$t->sql('DROP USER MAPPING FOR PUBLIC SERVER redis');
holder();
$t->redis->kill9;
$t->redis->start;
is_outwaited('Redis is restarted');

holder();
$t->node->stop('immediate');
$t->redis->kill9;
$t->redis->start;
$t->node->start;
is_outwaited('Redis and PostgreSQL are');
ok($t->comes_true('the record to go', sub { !-e $t->node->data_dir . '/mlcache_holds' }),
	'without holds the next start need not wait');

holder();
$t->node->stop('immediate');
unlink $t->node->data_dir . '/mlcache_holds';
$t->node->start;
is_outwaited('only Redis knows of it');

my $standby = $t->new_standby('heir');

holder();
$t->node->stop('immediate');
$t->redis->kill9;
$t->redis->start;
$standby->promote;
$t->{node} = $standby;
is_outwaited('a standby is promoted, and Redis is lost');

# ---------- Sentinel ----------

my $sentinel = MlcSentinel->new('lost')->start(2);
my ($leader, @others) = $sentinel->sentinels;
my ($old, $new) = $sentinel->servers;

# The old master is never told, so it cannot be promoted again.
$_->kill9 for @others;
$old->command(qw(ACL SETUSER default -slaveof -replicaof));
$leader->command(qw(SENTINEL SET mymaster failover-timeout 600000));
$t->{redis} = $old;
$t->sql("ALTER SERVER redis OPTIONS (SET url 'redis://127.0.0.1:$leader->{port}', ADD sentinel 'mymaster')");
holder();

# The cache stays with the old master.
$t->wait_for('the new master', sub {
	$x->ask;
	$x->listen;
	return 1 if $leader->command(qw(SENTINEL GET-MASTER-ADDR-BY-NAME mymaster))->[1] == $new->{port};
	$leader->try(qw(SENTINEL FAILOVER mymaster));
	return 0 });
$t->{redis} = $new;
is_outwaited('a replica is promoted');
ok(holder(), 'the new master gives holds');
$x->leave;

# ---------- a cluster ----------

my $cluster = $t->{redis} = MlcCluster->new('lost', masters => 1, replicas => 0, seeds => 1)->start;

$t->sql("ALTER SERVER redis OPTIONS (SET url '" . $cluster->url . "', DROP sentinel, ADD cluster 'true')");
$t->wait_for('a copy in the cluster', sub {
	$t->sql("SELECT FROM mlcache.get('a:1'); SELECT state FROM mlcache.lines('a:1') WHERE kind = 'redis'") =~ /Shared/ });
is(MlcNear->new($t, 'web-1', redis => ($cluster->masters)[0])->ask, 'refused', 'a cluster refuses');

$t->stop;
done_testing();
