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

# The nodes have a long name, which is 127.0.0.1 in octal.
my @named = ('--cluster-preferred-endpoint-type', 'hostname', '--cluster-announce-hostname', '0' x 70 . '177.0.0.1');
my $t = MlcListed->new('cluster_handover', no_deadline => 1, patient => 1, server => "stream '10000'",
	cluster => { masters => 2, seeds => 4, args => \@named }, conf => 'mlcache.l1_size = 0');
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
sub release { return redirected('mlc_unlock', $_[1] // "$route:retry", $locks, $_[0], 'holder') }

is(take($_, 'holder'), 'ok', "a program holds $_") for qw(job:1 task:1 old:1);
$to->command('CLUSTER', 'SETSLOT', $slot, 'IMPORTING', $from->{id});
$from->command('CLUSTER', 'SETSLOT', $slot, 'MIGRATING', $to->{id});
is(release('job:1'), 'TRYAGAIN', 'a lock that has yet to move is not called lost');
is(renew('job:1', $route), 0, 'a caller without :retry that renews it gets no error');
is(release('job:1', $route), 0, 'nor does one that releases it');
for my $hash ("$route|job:1", "mlc:intent:$locks|", "mlc:intent:$locks|job")
{
	is(renew('job:1'), 'TRYAGAIN', "a renewal waits for $hash");
	is(migrate($hash), 'OK', '...which can move');
}
is(renew('job:1'), 1, 'a lock that has arrived is renewed');
migrate("$route|task:1", "$route|old:1");
is(renew('old:1', $route), 1, 'a caller without :retry renews a lock ahead of its intent');

# The deadline from before that renewal passes.
$from->command('HSET', "mlc:intent:$locks|old", 'old:1|holder', 'x|1||o');
is(release('task:1'), 1, 'a lock is released ahead of its intent');

my $arrived = $to->command('CLUSTER', 'COUNTKEYSINSLOT', $slot);

redirected('mlc_lock', $route, $locks, 'other', 'rival', 'X', 1000, 1000);
redirected('mlc_lock_wait', $route, $locks, 'job:1', 'rival', 'X', 60_000);
redirected('mlc_get', "${locks}key", 'token', 60_000);
is($to->command('CLUSTER', 'COUNTKEYSINSLOT', $slot), $arrived, 'requests and reads create no key at the receiver');
$cluster->move_slot($slot, $to);
is(take($_, 'rival'), 'busy', "$_ is still taken after the move") for qw(job:1 job old);
is(take('task', 'rival'), 'ok', 'and the release is complete');

# ---------- their master hands over in mid-move ----------

for my $list ([], ["mlc:intent:$locks|"])
{
	my ($released, $renewed, $own) = map { $_ . @$list } qw(released renewed own);
	my $call = sub { $cluster->command('FCALL', shift, 1, $route, $locks, @_) };
	my $rival = sub { $from->command('FCALL', 'mlc_lock', 1, $route, $locks, @_, 'rival', 'X', 86_400_000, 1)->[0] };

	($from, $to) = (master_of($route), $cluster->other_master($route));
	take($_, 'holder') for $released, $renewed;
	my $token = $session->ask("SELECT mlcache.lock_acquire('$own', ttl => '1 day')");

	$to->command('CLUSTER', 'SETSLOT', $slot, 'IMPORTING', $from->{id});
	$from->command('CLUSTER', 'SETSLOT', $slot, 'MIGRATING', $to->{id});
	migrate(@$list, map { "$route|$_" } $released, $renewed, $own);

	# CLUSTER NODES names another open hash slot after that of the locks.
	my $last = @$list ? first { $cluster->owner($_) == $from } $slot + 1, 16_000 : $slot;

	$to->command('CLUSTER', 'SETSLOT', $last, 'IMPORTING', $from->{id});
	$t->set_relay_fault;
	my $turn = $t->hold('relay-turn');

	$t->wait_held('relay-turn');

	# Only Valkey tells its replicas of a move.
	$from = $cluster->hand_over($from);
	$from->command('CLUSTER', 'SETSLOT', $slot, 'STABLE');
	cmp_ok($t->sql("SELECT mlcache.lock_token()"), '>', $token, 'tokens go on rising');
	is($rival->($released), 'ok', 'Redis grants a lock that has left');
	$from->command('FCALL', 'mlc_unlock', 1, $route, $locks, $released, 'rival');
	$turn->quit;
	$t->ok_soon(sub { $t->sql("SELECT detail FROM mlcache.health() WHERE finding = 'hash slot open'") =~ /slot $last is open/ },
		'health() names the hash slot, though its receiver takes the cluster for down');
	is($rival->($renewed), 'busy', 'from then on no lock is granted');
	$from->command('FCALL', 'mlc_unlock', 1, $route, $locks, $renewed, 'rival');
	$t->behind_relay(sub {
		$cluster->settle;
		$cluster->wait_ok(2);
		is($call->('mlc_unlock', $released, 'holder'), 0, 'the first holder learns of the loss at its release');
	});
	$t->wait_recorded;
	is($call->('mlc_renew', $renewed, 'holder', 86_400_000), 0, 'or at each renewal') for 1, 2;
	like($session->ask("SELECT mlcache.lock_release('$own');\n\\echo :SQLSTATE"), qr/^ML001/, 'and so does a session');
}

# The mark of split locks comes with their hash slot, to a master that has granted locks before.
take('marked', 'holder');
$t->behind_relay(sub {
	master_of($route)->command('FCALL', 'mlc_record_number', 0, $t->ns, 0);
	$cluster->command('SET', "$route:split", '');
	is($cluster->command('FCALL', 'mlc_renew', 1, $route, $locks, 'marked', 'holder', 1000), 0,
		'a master looks for the mark again once the relay has called');
	$cluster->command('UNLINK', "$route:split");
});

take('kept', 'holder');
$t->behind_relay(sub { $cluster->hand_over($_) for $cluster->masters });
$t->wait_recorded;
is($cluster->command('FCALL', 'mlc_unlock', 1, $route, $locks, 'kept', 'holder'), 1, 'a lock that does not move survives a purge of all');

# ---------- the stream moves to a master without hash slots ----------

my $added = $cluster->add_node;
{
	my $of_stream = $cluster->slot('mlc:events');
	my $subjects = sub { $added->command('ASKING'); join ' ', map { $_->[1][3] } @{ $added->command(qw(XRANGE mlc:events - +)) } };

	$cluster->move_keys($of_stream, $added);
	$t->apply('INSERT INTO item VALUES (200, 0)');
	my $batch = $t->hold('relay-stream-appended');

	$t->set_relay_fault('relay-stream-appended=wait');
	$t->sql('INSERT INTO item VALUES (201, 0)');
	$t->wait_held('relay-stream-appended');
	$_->command(qw(CLIENT KILL TYPE normal)) for $cluster->masters;
	$t->sql('SELECT pg_terminate_backend(' . $t->relay_pid . ')');
	$batch->quit;
	$t->apply('INSERT INTO item VALUES (202, 0)');
	like($subjects->(), qr/item:201 .*\* item:201 item:202$/, 'an event that the next relay repeats there follows a gap');

	master_of('mlc:events')->command('FLUSHALL');
	$t->sql('INSERT INTO item VALUES (203, 0)');
	$t->ok_soon(sub { $t->sql('UPDATE item SET n = n + 1 WHERE id = 203'); $subjects->() =~ /item:202 .*\* item:203/ },
		'the stream goes on behind a gap when the master that it leaves is purged');
	$cluster->move_slot($of_stream, $added);
	$t->wait_recorded;
}

# ---------- a master is added ----------

my $audit = "SET client_min_messages = warning; SELECT count(*) FROM mlcache.audit('item')";

is($session->ask($audit), 0, 'a session audits');
$cluster->move_slot($cluster->slot($key), $cluster->add_node);
$t->wait_for('four masters', sub { $t->sql("SELECT count(*) FROM mlcache.stat_nodes WHERE state = 'armed'") == 4 });
cache($key);
$cluster->command('SET', $key, qq({"id":$id,"n":-1}));
is($session->ask($audit), 1, 'its next audit sees an added master');

# ---------- it is emptied, and loads the data of its new master ----------

{
	my ($emptied, $heir) = (master_of($key), $added);
	my $noise = join '', map { chr(33 + rand 90) } 1 .. 1100;

	$t->wait_recorded;
	$heir->command('MSET', map { ("{mlc:events}$_", $noise) } 1 .. 3000);
	$emptied->command(qw(CONFIG SET key-load-delay 20000 loading-process-events-interval-bytes 1024
		cluster-allow-replica-migration no));
	my $position = $t->log_position;

	$t->without_relay(sub {
		$cluster->move_slot($cluster->slot($key), $heir);
		$emptied->command('CLUSTER', 'REPLICATE', $heir->{id});
		$t->wait_for('the load', sub { $emptied->info('persistence', 'loading') });
		$emptied->{gone} = 1;
	});
	$t->wait_recorded;
	is($t->count_log(qr/is purged/, $position), 0, 'an emptied master is no loss while it loads');
	$emptied->kill9;
}

$session->quit;
$t->stop;
done_testing();
