# A relay restarts after a failover in a Redis Cluster.  It numbers the masters anew, and must not
# leave the last relay's record of one behind as a master that is down.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('relay_after_failover', no_tables => 1, cluster => { masters => 1, replicas => 1, seeds => 2 });

$t->sql("CREATE TABLE fence (n int); CREATE TABLE item (id int PRIMARY KEY); SELECT mlcache.attach('item', key => 'item:{id}')");
$t->wait_applied;
my $promoted = $t->redis->fail_over($t->redis->masters);
$t->wait_for('the new master', sub { $t->sql('SELECT node, state FROM mlcache.stat_nodes') eq "127.0.0.1:$promoted->{port}|armed" });

$t->sql('SELECT pg_terminate_backend(' . $t->running_relay . ', 60000)');
$t->wait_for('the new relay', sub { $t->sql("SELECT count(*) FROM mlcache.stat_nodes WHERE state = 'armed'") });
is($t->sql('SELECT count(*) FROM mlcache.stat_nodes'), 1, 'the master is listed once');
is($t->stat('state'), 'armed', 'and its server is not taken for down');

$t->stop;
done_testing();
