# What the slot must survive: limits on retained WAL that only the redelivery window
# would reach, and a database that moves while the relay is behind.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcDatabase;
use MlcTest;
use Test::More;

my $t = MlcTest->new('limits', no_tables => 1,
	conf => 'allow_in_place_tablespaces = on');

$t->sql("CREATE TABLE fence (n int); CREATE TABLE r (id int PRIMARY KEY); SELECT mlcache.attach('r', key => 'r:{id}')");
$t->quiesce;

my $window = "mlcache.redelivery_window = '1h'";
my $retained = "pg_wal_lsn_diff(pg_current_wal_lsn(), restart_lsn) / 1024 / 1024";

for my $limit ('max_slot_wal_keep_size', 'mlcache.slot_max_retained')
{
	$t->set_relay_conf("$limit = 64MB\n$window");
	for (1 .. 5)
	{
		$t->sql('SELECT pg_switch_wal()');
		$t->wait_applied;
		$t->wait_for('the slot to let go', sub { $t->slot($retained) < 40 });
	}
	$t->sql('CHECKPOINT');
	is($t->slot('wal_status'), 'reserved', "$limit: the slot outlives more WAL than that");
}
is($t->purges, 1, 'nothing was purged but the new server');

$t->set_relay_conf("max_slot_wal_keep_size = 10GB\n$window");
my $confirmed = $t->sql('SELECT pg_current_wal_lsn()');
$t->sql('SELECT pg_switch_wal()');
$t->quiesce;
is($t->slot("confirmed_flush_lsn <= '$confirmed'"), 't', 'far from the limit the window is kept');

# WAL names files by their tablespace, and the catalogs do not know the old one.
$t->sql("CREATE TABLESPACE other LOCATION ''");
my $shop = MlcDatabase->new($t, 'shop');
$shop->change("CREATE TABLE item (id int PRIMARY KEY, price int); INSERT INTO item VALUES (1, 10); SELECT mlcache.attach('item', key => 'item:{id}')");
$t->wait_for('a copy', sub { $shop->sql("SELECT mlcache.get('item:1')"); $t->redis->command('EXISTS', 'item:1') });

# Nothing else is left to decode, which would fail and cause a purge by itself.
$t->set_conf('mlcache.redelivery_window = 0');
my $lsn = $t->sql('SELECT pg_current_wal_lsn()');
$t->wait_for('the slots to move', sub {
	$t->sql("SELECT bool_and(confirmed_flush_lsn >= '$lsn') FROM pg_replication_slots") eq 't' });
$t->set_conf('mlcache.relay_enabled = off');
$t->wait_for('the relays to end', sub { $t->relay_pid eq '' });
$shop->sql('BEGIN; CREATE TEMP TABLE price ON COMMIT DROP AS SELECT 15; UPDATE item SET price = (TABLE price); COMMIT');
$t->sql('ALTER DATABASE shop SET TABLESPACE other');
$t->set_conf('');
$shop->wait_applied;
is($shop->sql("SELECT mlcache.get('item:1')"), '{"id":1,"price":15}', 'a change from before the move is not lost');

$t->stop;
done_testing();
