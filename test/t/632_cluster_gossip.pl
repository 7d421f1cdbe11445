# For a while after a master has given its last hash slot away, the others disagree about it.
# That purges nothing.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcListed;
use Test::More;

my $t = MlcListed->new('cluster_gossip', cluster => { replicas => 0, args => [qw(--cluster-allow-replica-migration no)] });
my $cluster = $t->redis;
my @masters = $cluster->masters;
my $former = $cluster->add_node;
my $slot = $cluster->slot('page:a');

# The record is renewed after a move.
sub move_to
{
	my ($master) = @_;

	$cluster->move_slot($slot, $master);
	return $t->wait_recorded;
}

sub move_on { return move_to($masters[ $cluster->owner($slot) == $masters[0] ? 1 : 0 ]) }

$t->attach_pages;
move_to($former);
$t->put('page:a');
move_on();
is($t->present('page:a'), 'page:a', 'the key of a master that is emptied stays');

SKIP:
{
	skip 'from Redis 7.2 on, all nodes forget a node together', scalar @masters
	  if $former->info('server', 'redis_version') !~ /^7\.0\./;
	for my $i (0 .. $#masters)
	{
		my @unaware = grep { $_ != $masters[$i] } @masters;

		$t->put('page:a');
		$_->command('CLUSTER', 'FORGET', $former->{id}) for @unaware;
		move_on();
		$cluster->meet($former, $_) for @unaware;
		$t->wait_for('all to know it again', sub { !grep { !MlcCluster::knows($_, 4) } @unaware });
		move_on();
		is($t->present('page:a'), 'page:a', "...also if only master $i has known of it for a time");
	}
}
$t->stop;
done_testing();
