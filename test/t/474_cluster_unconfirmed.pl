# A cluster's purges spare an unconfirmed rule, however they are cut off, unless changes are known to be lost.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use List::Util qw(first);
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('cluster_unconfirmed', cluster => { replicas => 0 }, conf => "mlcache.delete_delays = '1ms'");
my $cluster = $t->redis;
my @masters = $cluster->masters;
my @logins = map { "session:$_" } 101 .. 130;

sub states { return @{ $_[0]->command('KEYS', 'mlc:state:*' . $t->ns) } }

# How many are left once every master has been purged, and nothing is to be deleted again.
sub logins
{
	$t->wait_for('all masters', sub { !grep { !states($_) } $cluster->masters });
	$t->apply("SELECT mlcache.invalidate('fence')");
	$t->wait_for('the last deletion', sub { !grep { $_->command('FCALL', 'mlc_repeat_from', 0, $t->ns) } $cluster->masters });
	return scalar grep { $t->present($_) } @logins;
}

$t->put(@logins);
$t->sql("CREATE TABLE session (id int PRIMARY KEY); SELECT mlcache.pause('redis')");
like($t->messages("SELECT mlcache.attach('session', 'session:{id}', action => 'delete')"), qr/held back/, 'the rule is held');

my ($last) = grep { $cluster->owner(16383) == $_ } @masters;

$last->command(qw(ACL SETUSER default -fcall));
$t->sql("SELECT mlcache.resume('redis')");
$t->wait_log(qr/server "redis\S+" is connected/);

my $relay = $t->running_relay;

$t->sql("SELECT pg_terminate_backend($relay)");
$t->wait_for('its end', sub { !kill 0, $relay });
$last->command(qw(ACL SETUSER default +fcall));
is(logins(), 30, 'a relay that ends between two masters leaves the next one a first purge');

sub grow
{
	my ($key) = @_;
	my $node = $cluster->add_node;

	$cluster->move_slot($cluster->slot($key), $node);
	$cluster->wait_ok(0);
	return $node;
}

grow($logins[0]);
is(logins(), 30, 'a new master has its own');

my $added;

$t->wait_for_record;
$t->without_relay(sub { $added = grow($logins[1]) });
is(logins(), 30, '...also if it came while no relay ran');
$t->wait_for_record;

$added->command('DEL', states($added));
is(logins(), 30, 'a master that has only lost its state keeps them');

my @codes = map { "code:$_" } 1 .. 30;

$t->apply(join '; ', map { "SELECT mlcache.set('$_', 'once')" } @codes);
is(scalar(grep { $cluster->command('GETDEL', $_) } @codes), 30, 'the application consumes free keys');
$t->wait_for_record;
$_->command('DEL', states($_)) for $cluster->masters;
is(logins() . $t->present(@codes), 30, '...which a purge that spares the logins does not bring back');

$t->wait_for_record;
my $position = $t->log_position;

$t->put('session:1');
$t->without_relay(sub {
	$_->command('SAVE') for @masters[ 0, 1 ];
	$cluster->restart(@masters[ 0, 1 ]);
	$t->sql('INSERT INTO session VALUES (1)');
});
$t->wait_for_record;
is($t->count_log(qr/is purged/, $position), 5, 'two restarts purge all masters');
is(logins() . $t->present('session:1'), 30, '...which takes only the key of the changed row');

# Keys that were out of reach have missed changes, which are not sent again.
my ($giver, $receiver) = @masters;

sub slot_with_login { return first { $cluster->owner($_) == $giver } map { $cluster->slot($_) } @logins }

sub restart_with_keys
{
	my ($master) = @_;

	$master->command('SAVE');
	return $cluster->restart($master);
}

# How many are left after the purges that are under way.  Then all log in again.
sub survivors
{
	$t->wait_for_record;
	my $count = logins();

	$t->put(@logins);
	return $count;
}

# The giver forgets the move, as its replica would.
$t->without_relay(sub {
	my $slot = slot_with_login();

	$cluster->move_keys($slot, $receiver, $giver);
	$giver->command('CLUSTER', 'SETSLOT', $slot, 'STABLE');
	restart_with_keys($giver);
});
$t->wait_for('the finding', sub { $t->sql("SELECT count(*) FROM mlcache.health() WHERE finding = 'hash slot open'") });
$t->without_relay(sub { $cluster->settle });
is(survivors(), 0, 'a loss beside an open hash slot costs them all, also under the next relay');

$t->without_relay(sub { restart_with_keys($giver); $cluster->move_slot(slot_with_login(), $receiver) });
is(survivors(), 0, 'and so do keys that have left a lost master before the relay saw it');

$cluster->move_slot(slot_with_login(), $receiver);
$t->wait_for_record;
$t->without_relay(sub { restart_with_keys($_) for $giver, $receiver });
is(survivors(), 30, 'two losses after a move that was recorded do not');

$giver->command('DEL', states($giver));
is(logins(), 30, 'nor does a lost state, on a known master that has once loaded a snapshot');
$t->wait_for_record;

$t->without_relay(sub { $added->command('DEL', states($added)); restart_with_keys($added) });
is(survivors(), 0, 'a master that restarts with keys and no state costs them all');

$t->without_relay(sub { $added->command('FLUSHALL'); restart_with_keys($added) });
is(survivors(), 29, 'one that returns empty costs only its own');

$t->without_relay(sub { $added->command('HSET', states($added), 'applied', '000000010000000000000001') });
$t->is_soon(sub { $t->present(@logins) }, '', 'a master that lacks changes for good costs them all');

# The relay that has replaced the slot meets a master that it does not know.
$t->without_relay('SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots');
$t->wait_for_record;
logins();
$t->put(@logins);
$t->sql("SELECT mlcache.pause('redis')");
$t->wait_for('the pause', sub { $t->sql("SELECT bool_and(state = 'paused') FROM mlcache.stat_servers") eq 't' });
$added->command('DEL', states($added));
$added->{port} = MlcRedis::free_port();
$added->command('CONFIG', 'SET', 'port', $added->{port}, 'cluster-announce-port', $added->{port});
$t->wait_for('the new address', sub { !grep { $_->command('CLUSTER', 'NODES') !~ /:$added->{port}\@/ } $cluster->running });
$t->sql("SELECT mlcache.resume('redis')");
is(logins(), 30, 'a loss that has had its purge does not count against a master at a new address');

# A master is forgotten and replaced.  No repeated deletion makes up for what the new one misses.
$t->wait_for_record;
$t->sql("ALTER SYSTEM SET mlcache.delete_delays = ''; SELECT pg_reload_conf()");
$added->{gone} = 1;
$added->kill9;
$_->command('CLUSTER', 'FORGET', $added->{id}) for $cluster->running;
$t->wait_for('the relay to forget it', sub { $t->count_log(qr/:$added->{port}" is no longer a master/, $position) });

my $successor = $cluster->start_node;

$successor->command(qw(ACL SETUSER default -fcall));
$successor->command('CLUSTER', 'ADDSLOTS', $cluster->slot('session:102'));
$cluster->meet($successor);
$cluster->wait_ok(0);
$t->wait_for('the relay to know it', sub { $t->count_log(qr/:$successor->{port}"/, $position) });
$t->put('session:102');
$t->sql('INSERT INTO session VALUES (101), (102)');
$t->wait_for('the others to get the change', sub { $t->present('session:101') eq '' });
$successor->command(qw(ACL SETUSER default +fcall));
is(logins() . $t->present('session:102'), 28, 'its successor gets the changes from before the relay reached it');

# This comes last, since a new relay would go back to the slot, and so to the migration.
$t->messages('ALTER TABLE session ADD note text');
is(logins(), 0, 'a migration deletes the logins');
$t->put(@logins);
$t->wait_for_record;
$_->command('DEL', states($_)) for $cluster->masters;
is(logins(), 30, '...and lost states do not repeat that');

$t->stop;
done_testing();
