# The relay holds no copy of a large batch for each server, even if one of them takes nothing.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IPC::Run;
use MlcKeys;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

plan skip_all => 'needs Linux, to read the memory of a process' unless $^O eq 'linux';

my $bound = 64;
my $t = MlcKeys->new('servers', no_refill => 1, conf => 'mlcache.relay_work_mem = 16MB');
my @others = map { MlcRedis->new("servers-$_")->start('--enable-debug-command', 'yes') } 0 .. 5;
my $cluster = MlcCluster->new('servers-cluster', replicas => 0)->start;

$t->sql("CREATE SERVER other$_ FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $others[$_]->url ]}', stream '10', $TIMEOUTS)")
  for 0 .. $#others;
$t->apply(<<"SQL");
CREATE SERVER cluster FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $cluster->url ]}', cluster 'true', arming_timeout '0', $TIMEOUTS);
CREATE TABLE page (id int PRIMARY KEY, body text);
INSERT INTO page SELECT generate_series(1, 150);
SELECT mlcache.attach('page', 'page:{id}', action => 'replicate')
SQL
$t->wait_armed($_) for qw(redis cluster), map { "other$_" } 0 .. $#others;

# What a slow server has missed is outside the bound.
$t->set_relay_fault('relay-aside=skip');

my $relay = $t->running_relay;

sub peak_mb { return (slurp_file("/proc/$relay/status") =~ /^VmHWM:\s+(\d+)/m)[0] >> 10 }

# How many of the servers have pages that are full of this letter.
sub holders
{
	my ($letter, @servers) = @_;

	return scalar grep { $_->command('GETRANGE', 'page:1', 99, 99) . $_->command('GETRANGE', 'page:150', 99, 99) eq $letter x 2 } @servers;
}

my $before = peak_mb();

$t->apply("UPDATE page SET body = repeat('a', 100000)");
is(holders('a', @others, $cluster), 7, 'all servers get a large batch');
$t->apply("UPDATE page SET body = repeat('b', 3900000) WHERE id IN (1, 2, 150)");
is(holders('b', @others, $cluster), 7, '...and large values');

$others[0]->freeze;
$t->sql("UPDATE page SET body = repeat('c', 100000)");
$t->is_soon(sub { holders('c', @others[ 1 .. 5 ]) }, 5, 'the others get past one that takes nothing');
$others[0]->thaw;
$t->is_soon(sub { holders('c', $others[0]) }, 1, '...which is caught up later');
cmp_ok(peak_mb() - $before, '<=', $bound, 'the relay has stayed within its bound');

$t->wait_armed('other0');
$t->apply("SELECT mlcache.invalidate('fence')");

# Redis reads 16 kB of a client at a time.  So it sleeps at each turn, and the batch would take it minutes.
my $position = $t->log_position;
my $sleeps = ('DEBUG SLEEP 0.4' . ' ' x 16_384 . "\r\n") x 1000;
my $file = PostgreSQL::Test::Utils::tempdir() . '/sleeps';

append_to_file($file, $sleeps);
my $brake = IPC::Run::start([ $ENV{MLC_REDIS_CLI}, '-s', $others[0]->socket, '--pipe' ], '<', $file, '>', '/dev/null');

$t->sql("UPDATE page SET body = repeat('s', 100000)");
$t->is_soon(sub { holders('s', @others[ 1 .. 5 ]) }, 5, 'the others get past one that is slow');
$brake->kill_kill;
$t->wait_armed('other0');
is($t->count_log(qr/"other0" is purged\n.*would hold up the other servers/, $position), 1, '...which is purged');
is($others[0]->command('EXISTS', 'page:1', 'page:150'), 0, '...and does not get the batch again');

$t->apply("SELECT mlcache.invalidate('fence')");
$t->set_relay_fault('large-output=skip');
$_->freeze for @others;
$t->sql("UPDATE page SET body = repeat('d', 100000)");
$t->ok_soon(sub { peak_mb() - $before > $bound }, '...but not without waiting for the sockets');
$_->thaw for @others;

$t->stop;
$_->stop for @others, $cluster;
done_testing();
