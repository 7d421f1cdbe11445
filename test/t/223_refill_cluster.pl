# Replicated rows come back in a Redis Cluster, also where one master has lost them.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use List::Util qw(sum);
use MlcTest;
use Test::More;

$MlcCluster::node_timeout = 600_000;

my $t = MlcTest->new('refill_cluster', no_tables => 1,
	cluster => { masters => 2, replicas => 0, seeds => 2 });
my $cluster = $t->redis;
my ($first, $other) = $cluster->masters;

sub wait_rows
{
	my ($what, $like) = @_;

	$t->wait_applied;
	$t->wait_for($what, sub { sum(map { scalar @{ $_->command('KEYS', 'r:*') } } $first, $other) == 300 });
	is(scalar(grep { ($cluster->command('GET', "r:$_") // '') =~ $like } 1 .. 300), 300, "$what: every row is there");
}

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE r (id int PRIMARY KEY);
INSERT INTO r SELECT generate_series(1, 300);
SELECT mlcache.attach('r', key => 'r:{id}', action => 'replicate');
SQL
wait_rows('attach', qr/"id"/);
$t->sql('ALTER TABLE r ADD n int DEFAULT 1');
wait_rows('DDL', qr/"n":1/);
$other->command('FLUSHALL');
wait_rows('one master flushed', qr/"n":1/);

# A hash slot moves between the lease of its key and the fill.
my $holder = $t->hold('refill-loaded');
$t->wait_for('the refiller to end',
	sub { $t->sql("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'mlcache refiller'") == 0 });
$t->set_relay_fault('refill-loaded=wait');
$t->sql("SELECT mlcache.invalidate_pattern('r:*')");
$t->wait_held('refill-loaded');
my $slot = $cluster->slot('r:1');
$cluster->move_slot($slot, $cluster->other_master('r:1'));
$holder->quit;
wait_rows('a hash slot that moves', qr/"n":1/);

$t->stop;
done_testing();
