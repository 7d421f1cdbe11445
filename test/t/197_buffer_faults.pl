# Write-back through Redis under kills, pauses, restores and a failover of PostgreSQL.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcBuffer;
use MlcTest;
use Test::More;

my $t = MlcTest->new('buffer_faults', no_tables => 1);
my $load = MlcBuffer->new($t);
my $redis = $t->redis;

sub batches { return scalar @{ $redis->command('KEYS', 'mlc:state:buffer/*/*') } }

# ---------- PostgreSQL dies ----------

for my $fault ('buffer-after-seal=error', 'buffer-after-commit=error', 'buffer-before-commit=kill',
	'buffer-after-commit=kill')
{
	my $position = $t->log_position;
	my $sign = $fault =~ /kill/ ? qr/terminated by signal 9/ : qr/fault point.*buffer-/;

	$load->transfer;
	$t->set_fault($fault);
	$t->wait_for($fault, sub { $t->count_log($sign, $position) or !$load->transfer(1) });
	$t->clear_fault;
	$load->transfer;
	$load->is_applied($fault);
}

# ---------- Redis pauses, dies and forgets ----------

$load->transfer;
$redis->freeze;
$t->wait_for('the finding', sub { $load->finding('buffer not flushed') });
$redis->thaw;
$load->transfer;
$load->is_applied('Redis was paused');
is($load->finding('buffer not flushed'), '', 'the finding ends');

$load->pause;
$load->transfer;
$redis->command('SAVE');
$load->forgo($load->transfer(7));
$load->wait_look for 1, 2;
is($load->finding('changes lost'), '', 'nothing is lost so far');
$redis->kill9;
$redis->start;
$load->transfer;
$load->is_applied('Redis was killed');
like($load->finding('changes lost'), qr/lost 14 changes/, 'health() says how many');
like($load->finding('changes may be lost'), qr/restarted/, '...and that there may be more');

$redis->kill9;
$redis->start;
$load->transfer;
$load->is_applied('a dump with pending changes that are applied by now');

$load->forgo($load->transfer(3));
$redis->command('FLUSHALL');
$load->transfer;
$load->is_applied('FLUSHALL');

# ---------- PostgreSQL fails over to a standby that lacks the last batches ----------

my $standby = PostgreSQL::Test::Cluster->new('standby');

$load->pause('mlcache.redelivery_window = 0');
$t->wait_for('all but the open batch to go', sub { batches() == 1 });
$t->node->backup('behind');
$standby->init_from_backup($t->node, 'behind', has_streaming => 1);
$standby->append_conf('postgresql.conf', "primary_conninfo = ''");
$load->forgo($load->transfer(5));
$load->flush;
$t->wait_for('the batch to go, since no standby is known', sub { batches() == 1 });

# The first of these two batches goes, which shows that the second is held back.
$t->sql("SELECT pg_create_physical_replication_slot('standby', true)");
$load->forgo($load->transfer(2));
$load->flush;
my $between = $t->sql('SELECT pg_current_wal_lsn()');
$load->transfer;
$load->flush;
$t->wait_published;
$t->sql("SELECT pg_replication_slot_advance('standby', '$between')");
$t->wait_for('the batch that the slot has passed to go', sub { batches() < 3 });
$t->node->stop('immediate');
$load->transfer;
$t->{node} = $standby;
$standby->start;
$standby->promote;
$load->transfer;
$load->is_applied('PostgreSQL failed over');

# ---------- a server is given up ----------

$redis->kill9;
$t->sql('DROP SERVER redis CASCADE');
$t->wait_for('the finding', sub { $load->finding('buffer left behind') });
$t->node->stop;
done_testing();
