# Ranges of hash slots move atomically while rules of every action are written and read.  No key stays stale, and no
# master is purged.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IPC::Run;
use MlcTest;
use Test::More;

IPC::Run::run([ $ENV{MLC_REDIS_SERVER}, '--version' ], '>', \my $version);
my ($major, $minor) = $version =~ / v=(\d+)\.(\d+)/;

plan skip_all => 'it needs Redis 8.4 or Valkey 9' if $major < 9 && ($version =~ /^Valkey/ || $major < 8 || $minor < 4);

my $t = MlcTest->new('atomic_load', cluster => { replicas => 0 }, cold => 1000, server => "stream '100000'");
my $cluster = $t->redis;

# Moves the hash slot, and up to 100 below it that have the same master, while the load goes on.
sub move_around
{
	my ($slot) = @_;
	my $from = $cluster->owner($slot);
	my ($range) = grep { $_->[0] <= $slot && $slot <= $_->[1] } @{ $from->command('CLUSTER', 'SLOTS') };
	my ($to) = grep { $_ != $from } $cluster->masters;

	$cluster->move_range($slot - 100 < $range->[0] ? $range->[0] : $slot - 100, $slot, $to);

	# A move may disconnect both masters, and a second one before they are back can count as a loss.
	$t->wait_for('all masters to serve', sub { !grep { !serves($_) } $cluster->masters });
	$t->let_write(50);
	return;
}

sub serves
{
	my ($master) = @_;
	my $state = $master->try('FCALL', 'mlc_state', 0, $t->ns);

	return ref $state eq 'ARRAY' && $state->[4];
}

my $purges = $t->stat('purges');

$t->start_load;
$t->let_write(100);
move_around($cluster->slot($_)) for 'mlc:events', map { "$_:1" } qw(r u i w p);
move_around($_->{last}) for $cluster->last_slots;
$t->finish_load('atomic moves');
is($t->stat('purges'), $purges, 'nothing was purged');

$t->stop;
done_testing();
