# The action "delete" knows a standby that comes back, and a copy of the primary waits for none of the primary's.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('identity', conf => <<'CONF');
mlcache.delete_delays = '20ms'
mlcache.delete_max_lag = '10min'
listen_addresses = '127.0.0.1'
wal_retrieve_retry_interval = 50ms
CONF
my $primary = $t->node;
my ($here, $there) = ($primary->host, '127.0.0.1');
my $update = 'UPDATE page SET n = n + 1';

$t->attach_pages;

my $standby = $t->new_standby('standby');

$t->sql("SELECT pg_create_physical_replication_slot('other', true)");

sub senders { return $t->sql('SELECT count(*) FROM pg_stat_replication') }

# The relay looks before each deletion.
sub let_look
{
	$t->apply($update);
	return $t->pass_delays;
}

sub leave
{
	$standby->safe_psql('postgres', "ALTER SYSTEM SET primary_conninfo = ''; SELECT pg_reload_conf()");
	$t->wait_for('its sender to end', sub { senders() == 0 });
	return let_look();
}

sub join_as
{
	my ($name, $slot, $host) = @_;
	my $conninfo = "host=$host port=" . $primary->port . " application_name=$name";

	$standby->safe_psql('postgres',
		"ALTER SYSTEM SET primary_slot_name = '$slot'; ALTER SYSTEM SET primary_conninfo = '$conninfo'; SELECT pg_reload_conf()");
	$primary->wait_for_catchup($name);
	return let_look();
}

# Lets the wait for those that are away run out.
sub give_up
{
	$t->sql("ALTER SYSTEM SET mlcache.delete_max_lag = '1ms'");
	$t->set_relay_conf('');
	$t->pass_delays;
	$t->sql('ALTER SYSTEM RESET mlcache.delete_max_lag');
	return $t->set_relay_conf('');
}

# The standby is first known in one way, and then comes from another address in a second one.
sub moves
{
	my ($old, $new) = @_;

	leave();
	give_up();
	join_as(@$old, $here);
	leave();
	return join_as(@$new, $there);
}

sub nothing_waits { return $t->is_soon(sub { $t->pending }, '', $_[0]) }

sub still_waits
{
	my ($name) = @_;

	let_look();
	return isnt($t->pending, '', $name);
}

# ---------- another address ----------

moves([ 'pod-1', '' ], [ 'pod-1', '' ]);
still_waits('a name does not tell whether it is the same standby');
moves([ 'pod-2', 'standby' ], [ 'pod-3', 'standby' ]);
nothing_waits('a slot does');
moves([ 'twin', 'standby' ], [ 'twin', 'other' ]);
still_waits('one with another slot is another standby');
leave();
give_up();
is($t->sql(q{SELECT count(*) FROM mlcache.health() WHERE subject = 'twin at [local]'}), 1, '...and the first is reported');

# A limit of 1 ms would also report a standby that is connected, so it leaves first.
moves([ 'walreceiver', '' ], [ 'walreceiver', '' ]);
leave();
give_up();
is($t->sql(q{SELECT subject FROM mlcache.health() WHERE subject ~ '^walreceiver'}), "walreceiver at $there", 'only the one that nobody has followed is reported');

# Two are away, and one comes from another address.
my $second = $t->new_standby('second');

$second->safe_psql('postgres', "ALTER SYSTEM SET primary_conninfo = 'host=$here port=" . $primary->port . " application_name=pair'; ALTER SYSTEM SET primary_slot_name = ''; SELECT pg_reload_conf()");
$primary->wait_for_catchup('pair');
let_look();
$standby->safe_psql('postgres', "ALTER SYSTEM SET primary_conninfo = 'host=$here port=" . $primary->port . " application_name=pair'; SELECT pg_reload_conf()");
$t->wait_for('both', sub { $t->sql('SELECT count(replay_lsn) FROM pg_stat_replication') == 2 });
let_look();
$second->stop;
leave();
join_as('pair', '', $there);
leave();
give_up();
is($t->sql(q{SELECT count(*) FROM mlcache.health() WHERE subject = 'pair at [local]'}), 1, 'a newcomer stands for only one of two that are away');

# A sender that is stopped stands for one whose host has vanished.
join_as('vanished', '', $here);

my $sender = $t->sql('SELECT pid FROM pg_stat_replication');

kill 'STOP', $sender;
let_look();
$standby->safe_psql('postgres', "ALTER SYSTEM SET primary_conninfo = 'host=$there port=" . $primary->port . " application_name=vanished'; SELECT pg_reload_conf()");
$t->wait_for('a second sender', sub { $t->sql('SELECT count(replay_lsn) FROM pg_stat_replication') == 2 });
let_look();
give_up();
is($t->sql(q{SELECT count(*) FROM mlcache.health() WHERE subject = 'vanished at [local]'}), 0, '...also if it is back before its old sender has ended');
kill 'CONT', $sender;
leave();

# ---------- copies of the primary ----------

give_up();
join_as('known', 'standby', $here);
leave();

$primary->backup('copy');
$standby->stop;
$primary->stop;
$primary->backup_fs_cold('snapshot');

# The copy of the disk has the relay's slot.  A hot standby would drop it, and PostgreSQL 18 starts no
# other standby with a logical slot.  So that copy gets its new timeline by an archive recovery.
for my $case (
	[ 'restored', 'copy', 'a restored backup' ],
	[ 'promoted', 'copy', 'a promoted standby', has_streaming => 1 ],
	[ 'recovered', 'snapshot', 'a recovered copy of the disk', has_restoring => 1, standby => 0 ])
{
	my ($node_name, $backup, $name, %recovery) = @$case;
	my $node = MlcNode->new($node_name);

	$node->init_from_backup($primary, $backup, %recovery);
	$node->append_conf('postgresql.conf', "listen_addresses = ''\nhot_standby = off");
	$t->{node} = $node;
	$node->start;
	$node->promote if $recovery{has_streaming};
	$t->wait_armed;
	$t->apply($update);
	nothing_waits("$name waits for no standby of the old primary");
	$node->stop;
}
$t->{node} = $primary;
$primary->start;
$t->wait_armed;
still_waits('the primary itself does');
$standby->start;
join_as('known', 'standby', $here);
nothing_waits('...until it is back');

leave();
$t->without_relay(
	sub {
		$t->sql('ALTER SYSTEM SET max_slot_wal_keep_size = 0; SELECT pg_reload_conf()');
		$t->wait_for('the loss of the slot', sub {
			$t->sql("SELECT pg_logical_emit_message(true, 'filler', ''); SELECT pg_switch_wal(); CHECKPOINT");
			return $t->sql("SELECT wal_status FROM pg_replication_slots WHERE slot_type = 'logical'") eq 'lost';
		});
		$t->sql('ALTER SYSTEM RESET max_slot_wal_keep_size; SELECT pg_reload_conf()');
	});
still_waits('a slot that is made anew does not forget a standby that is away');
$t->without_relay("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_type = 'logical'");
still_waits('...nor does one that was dropped');
$t->stop;

done_testing();
