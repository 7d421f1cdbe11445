# A database gets its first server: the relay starts, or health() says why not.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('first_relay', bare => 1);

sub waiting { return $t->sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep' OR wait_event_type = 'Lock'") }

$t->sql('CREATE EXTENSION mlcache; CREATE TABLE item (id int)');
$t->set_conf("synchronous_standby_names = 'none'");
$t->node->restart;
my ($server, $watch) = map { MlcSession->new($t) } 1, 2;

$server->begin("CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '" . $t->redis->url . "', $TIMEOUTS)");
$t->wait_for('the first commit', sub { waiting() == 1 });
$watch->begin("SELECT mlcache.watch('item')");
$t->wait_for('the second', sub { waiting() == 2 });
$t->set_conf('');
$t->is_soon(sub { $t->stat('state') }, 'armed', 'a server and a watch that commit together start the relay');
$_->quit for $server, $watch;

$t->set_conf('mlcache.relay_enabled = off');
$t->wait_for('its end', sub { $t->slot('active') eq 'f' });
$t->sql('SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots');
$t->set_conf("mlcache.relay_enabled = off\nwal_level = replica");
$t->node->restart;
like($t->sql('SELECT detail FROM mlcache.health()'), qr/needs wal_level = logical/, 'health() names wal_level');
$t->set_conf('wal_level = replica');
$t->advice_ends('relay down', qr/(.*wal_level.*)/);
$t->is_soon(sub { $t->stat('state') }, 'armed', 'and the relay starts');

# Two launchers take all workers.
$t->set_conf('max_worker_processes = 2');
$t->node->restart;
$t->advice_ends('no worker for the relay');
$t->is_soon(sub { $t->stat('state') }, 'armed', 'which then has one');
$t->stop;
done_testing();
