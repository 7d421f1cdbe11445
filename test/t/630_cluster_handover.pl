# Sessions stay open while the masters of a Redis Cluster hand over to their replicas, and programs
# keep their locks while those move.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use List::Util qw(first);
use MlcListed;
use MlcSession;
use Test::More;

my $t = MlcListed->new('cluster_handover', patient => 1, server => "stream '10000'",
	cluster => { masters => 2, seeds => 4 }, conf => 'mlcache.l1_size = 0');
my $cluster = $t->redis;

$t->apply("CREATE TABLE fence (n int); CREATE TABLE item (id int PRIMARY KEY, n int);
	INSERT INTO item SELECT generate_series(1, 20), 0; SELECT mlcache.attach('item', 'item:{id}')");

my $locks = $t->sql('SELECT mlcache.lock_namespace()');
my $route = "mlc:lock:$locks";
my $lock = "SELECT mlcache.lock_acquire_xact('turn') > 0";
my $session = MlcSession->new($t);

sub master_of { return $cluster->owner($cluster->slot($_[0])) }
sub peek { return $cluster->command('FCALL', 'mlc_peek', 1, $_[0], $t->ns)->[0] }
sub cache { my ($key) = @_; return $t->wait_for('a hit', sub { $t->sql("SELECT mlcache.get('$key')"); peek($key) eq 'hit' }) }

# ---------- planned failovers ----------

# The stream's master hands over in the middle of a batch, which then comes again.
{
	my $elsewhere = first { master_of("item:$_") != master_of('mlc:events') } 101 .. 120;
	my $batch = $t->hold('relay-before-stream');

	$t->set_relay_fault('relay-before-stream=wait');
	$t->sql("INSERT INTO item VALUES ($elsewhere, 0)");
	$t->wait_held('relay-before-stream');
	$cluster->hand_over(master_of('mlc:events'));
	$batch->quit;
	cache('item:' . first { master_of("item:$_") == master_of('mlc:events') } 1 .. 20);
	$t->wait_applied;
	my $subjects = join ' ', map { $_->[1][3] } @{ $cluster->command(qw(XRANGE mlc:events - +)) };

	like($subjects, qr/item:$elsewhere .*\* item:$elsewhere$/, 'an event that comes twice follows a gap');
}

is($session->ask($lock), 't', 'a session takes a lock');
$t->behind_relay(sub {
	$cluster->hand_over(master_of($route));
	is($session->ask($lock), 't', 'and again at a new master, of which the relay has not heard');
});

my $id = first { master_of("item:$_") != master_of($route) } 1 .. 20;
my $key = "item:$id";

# Without the generation, the session stands for one whose map came from a node that lags.
for my $case ([ unarmed => 'link-serving' ], [ unarmed => 'link-generation' ],
	MlcTest::LONG ? [ hit => 'link-serving', 'link-generation' ] : ())
{
	my ($answer, @skips) = @$case;
	my $holder = MlcSession->new($t);

	$holder->ask($lock);
	$cluster->hand_over(master_of($key));
	cache($key);
	$t->wait_applied;
	$t->behind_relay(sub {
		$holder->ask("BEGIN; $lock; UPDATE item SET n = n + 1 WHERE id = $id; COMMIT; BEGIN; $lock");
		is(peek($key), $answer, "under an old session's lock, a new master that lags answers $answer without @skips");
	}, $t->skipping(@skips));
	$holder->quit;
}

$t->set_relay_fault;

# ---------- the locks move ----------

my $slot = $cluster->slot($route);
my ($from, $to) = (master_of($route), $cluster->other_master($route));

sub take { return $cluster->command('FCALL', 'mlc_lock', 1, $route, $locks, @_, 'X', 86_400_000, 0)->[0] }
sub migrate { return $from->command('MIGRATE', '127.0.0.1', $to->{port}, '', 0, 60_000, 'KEYS', @_) }

# A call as it arrives after ASK.  Of an error it returns the first word.
sub redirected
{
	my ($function, @args) = @_;

	$to->command('ASKING');
	my $reply = $to->try('FCALL', $function, 1, @args);

	return ref $reply eq 'SCALAR' ? ($$reply =~ /([A-Z]{3,})/)[0] : $reply;
}

sub renew { return redirected('mlc_renew', $_[1] // "$route:retry", $locks, $_[0], 'holder', 86_400_000) }
sub release { return redirected('mlc_unlock', $route, $locks, $_[0], 'holder') }

is(take($_, 'holder'), 'ok', "a program holds $_") for qw(job:1 task:1);
$to->command('CLUSTER', 'SETSLOT', $slot, 'IMPORTING', $from->{id});
$from->command('CLUSTER', 'SETSLOT', $slot, 'MIGRATING', $to->{id});
is(release('job:1'), 'TRYAGAIN', 'a lock that has yet to move is not called lost');
is(renew('job:1', $route), 0, 'a client of 1.7 that confirms it gets no error, and so goes on waiting');
for my $hash ("$route|job:1", "mlc:intent:$locks|", "mlc:intent:$locks|job")
{
	is(renew('job:1'), 'TRYAGAIN', "a renewal waits for $hash");
	is(migrate($hash), 'OK', '...which can move');
}
is(renew('job:1'), 1, 'a lock that has arrived is renewed');
migrate("$route|task:1");
is(renew('task:1', $route), 0, 'a client of 1.7 gets no error for half a lock either');
is(release('task:1'), 1, 'a lock is released ahead of its intent');

my $arrived = $to->command('CLUSTER', 'COUNTKEYSINSLOT', $slot);

redirected('mlc_lock', $route, $locks, 'other', 'rival', 'X', 1000, 1000);
redirected('mlc_lock_wait', $route, $locks, 'job:1', 'rival', 'X', 60_000);
redirected('mlc_get', "${locks}key", 'token', 60_000);
is($to->command('CLUSTER', 'COUNTKEYSINSLOT', $slot), $arrived, 'requests and reads create no key at the receiver');
$cluster->move_slot($slot, $to);
is(take($_, 'rival'), 'busy', "$_ is still taken after the move") for qw(job:1 job);
is(take('task', 'rival'), 'ok', 'and the release is complete');

# ---------- a master is added ----------

my $audit = "SET client_min_messages = warning; SELECT count(*) FROM mlcache.audit('item')";

is($session->ask($audit), 0, 'a session audits');
$cluster->move_slot($cluster->slot($key), $cluster->add_node);
$t->wait_for('three masters', sub { $t->sql("SELECT count(*) FROM mlcache.stat_nodes WHERE state = 'armed'") == 3 });
cache($key);
$cluster->command('SET', $key, qq({"id":$id,"n":-1}));
is($session->ask($audit), 1, 'its next audit sees an added master');

$session->quit;
$t->stop;
done_testing();
