# Write-back through Redis when Sentinel promotes a replica that is behind.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcBuffer;
use MlcSentinel;
use MlcTest;
use Test::More;

$MlcSentinel::down_after = 60_000;

my $set = MlcSentinel->new('buffer')->start(2);
my $t = MlcTest->new('buffer_sentinel', no_tables => 1, sentinel => $set, terms => 1, buffer => 1);
my $load = MlcBuffer->new($t);
my $old = $t->redis;
my ($sentinel) = $set->sentinels;

# The replica has the beginning of a batch, which is then applied whole.
$load->transfer;
$load->pause;
$load->transfer;
is($old->command('WAIT', 1, 60_000), 1, 'the replica has pending changes');
$old->command(qw(ACL SETUSER default -psync -sync));
$old->command(qw(CLIENT KILL TYPE replica));
$load->transfer;
$load->flush;

# These are on the old master alone, which lives on and is not made a replica.
$load->transfer;
$old->command(qw(ACL SETUSER default -slaveof -replicaof));
$t->wait_for('a failover',
	sub {
		my $master = $set->master;

		$sentinel->try(qw(SENTINEL FAILOVER mymaster)) if $master == $old;
		$master != $old;
	});
$t->{redis} = $set->wait_master_is_not($old);
$load->transfer;
{
	local $t->{redis} = $old;

	is($load->offer('a:1', balance => 1), 'unarmed', 'the old master takes no more');
}
$load->is_applied('failed over');
$t->node->stop;
$_->kill9 for $set->sentinels, $set->servers;
done_testing();
