# A Redis is disarmed while no relay can feed it, and health() says when that fails.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('unfed', no_tables => 1, conf => 'max_replication_slots = 1');

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE s (id int PRIMARY KEY, n int);
INSERT INTO s VALUES (1, 0);
SELECT mlcache.attach('s', key => 's:{id}', consistency => 'strong');
SQL
$t->ns;

sub cache { $t->wait_for('a copy', sub { $t->wait_applied; $t->fill_key('s:1') eq 'hit' }) }
sub is_disarmed { ok($t->comes_true('the disarming', sub { $t->look_up('s:1') eq 'unarmed' }), $_[0]) }
sub finding { return $t->sql("SELECT subject, detail FROM mlcache.health() WHERE finding = 'Redis serves without a relay'") }

sub stop_relay
{
	$t->set_conf('mlcache.relay_enabled = off');
	$t->wait_for('an idle slot', sub { $t->slot('active') eq 'f' });
}

# ---------- no slot is free, and Redis refuses us at first ----------

cache();
stop_relay();
like($t->look_up('s:1'), qr/"n":0/, 'Redis serves on while the slot keeps what it misses');
$t->redis->command('CONFIG', 'SET', 'requirepass', 'secret');
$t->sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots; SELECT pg_create_physical_replication_slot('other')");
$t->set_conf('');
$t->wait_for('a finding', sub { finding() =~ /password/ });
like(finding(), qr/^redis\|No relay delivers to this Redis/, 'health() names a Redis that could not be disarmed');
$t->redis->command('CONFIG', 'SET', 'requirepass', '');
is_disarmed('without a slot it is disarmed once it can be');
ok($t->comes_true('the end of the finding', sub { finding() eq '' }), 'which ends the finding');
$t->advice_ends('no slot for the relay');

# ---------- relays that keep failing ----------

cache();
my $position = $t->log_position;
$t->set_fault('relay-turn=error');
is_disarmed('it is disarmed when relays keep failing');
$t->clear_fault;
cache();
is($t->purges($position), 0, 'and is caught up afterwards');

# ---------- a promotion that loses a commit ----------

$t->sql("BEGIN; INSERT INTO fence VALUES (1); PREPARE TRANSACTION 'long'");
$t->node->backup('standby', backup_options => ['--no-slot']);
my $standby = PostgreSQL::Test::Cluster->new('standby');
$standby->init_from_backup($t->node, 'standby');
$standby->set_standby_mode;
$t->sql('UPDATE s SET n = 1');
cache();
$standby->start;
$standby->promote;
$standby->poll_query_until('postgres',
	"SELECT count(*) > 0 FROM mlcache.health() WHERE finding = 'Redis used by another database'") or die 'no refusal';
like($t->look_up('s:1'), qr/"n":1/, 'the Redis of a primary that runs on is left alone');

$t->node->stop('immediate');
$t->{node} = $standby;
is_disarmed('after that the lost commit is no hit');
is($t->slot('confirmed_flush_lsn IS NULL'), 't', 'though the slot still waits for a transaction');
$t->sql("COMMIT PREPARED 'long'");
cache();
like($t->look_up('s:1'), qr/"n":0/, 'and then Redis serves the new primary');

# ---------- a server that cannot decode at all ----------

$t->set_conf("mlcache.relay_enabled = off\nmlcache.fault_points = 'disarmer=skip'");
$t->wait_for('an idle slot', sub { $t->slot('active') eq 'f' });
$t->sql('SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots');
$standby->stop;
like($t->look_up('s:1'), qr/"n":0/, 'without the disarmer Redis serves on');
$t->set_conf('wal_level = replica');
$standby->start;
is_disarmed('it is disarmed where wal_level is too low for a relay');

$t->stop;
done_testing();
