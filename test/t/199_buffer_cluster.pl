# Write-back through a Redis Cluster, while slots move and a master dies.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcBuffer;
use MlcTest;
use Test::More;

my $t = MlcTest->new('buffer_cluster', no_tables => 1, cluster => {}, buffer => 1);
my $load = MlcBuffer->new($t);
my $cluster = $t->redis;

sub slots { return split /\n/, $t->sql("SELECT slot FROM mlcache.buffer WHERE state = 'open'") }

$load->merge("a:$_", balance => 0) for 0 .. 11;
$load->pause('mlcache.redelivery_window = 0');
$load->transfer;
is(scalar(my @slots = slots()), 3, 'each master has a buffer');
$load->is_shown('at rest');
$t->wait_for('a hit with what is pending',
	sub { $t->sql("SELECT mlcache.get('a:1')") eq $cluster->command('FCALL', 'mlc_peek', 1, 'a:1', $t->ns)->[1] })
  unless $ENV{MLC_BUFFER_SCALE};

$cluster->move_slot($cluster->slot('a:1'), $cluster->other_master('a:1'));
$load->transfer;
$load->is_applied('a key has moved');

my $from = $cluster->owner($slots[0]);

$load->transfer;
$cluster->move_slot($slots[0], (grep { $_ != $from } $cluster->masters)[0], batch => 1);
$load->transfer;
$load->is_applied('a buffer has moved');
$t->wait_for('the spare buffer to go', sub { $load->flush; (@slots = slots()) == 3 });

$load->transfer;
my ($replica) = $cluster->replicas_of($from);
my $offset = $from->info('replication', 'master_repl_offset');

$t->wait_for('the replica', sub { $replica->info('replication', 'slave_repl_offset') >= $offset });
$cluster->fail_over($from);
$load->transfer;
$load->is_applied('a master has died');

# This master's buffer is then not in its last slot, where a new one would be.
my ($gainer) = grep { $_ != $cluster->owner(16382) && $_ != $cluster->owner(16383) } map { $cluster->owner($_) } 0, 8000;

$load->flush;
$cluster->move_slot(16381, $gainer);
$load->is_collected_without_buffer('the buffer is turned off');
$t->stop;
done_testing();
