# Histories of a strong rule, of tags and of fetch() in a Redis Cluster, through both kinds of
# migration, added masters, eviction and failovers.  A range moves atomically where Redis can do that.
# A program renews its locks all the while, and one session stays open.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcFetchLoad;
use MlcHistory;
use MlcListed;
use MlcSession;
use Test::More;

my $t = MlcListed->new('cluster_day', terms => 1, cluster => { seeds => 6 },
	conf => "mlcache.l1_size = 4MB\nmax_connections = 100\n");
my $cluster = $t->redis;
my $load = MlcFetchLoad->new($t);
my $history = MlcHistory->new($t);
my @added = $cluster->add_nodes(MlcTest::LONG ? 2 : 1);
my ($rounds, $changes) = MlcTest::LONG ? (4, 60) : (1, 15);

my $locks = $t->sql('SELECT mlcache.lock_namespace()');
my $pooled = MlcSession->new($t);
my $try_locks = "SELECT mlcache.lock_acquire_xact('free') > 0, mlcache.lock_acquire_xact('job', wait => '0')";
my $lost_locks = 0;

# A call for each of the program's locks, which follows ASK.
sub for_locks
{
	my ($function, @args) = @_;
	my $owner = $cluster->owner($cluster->slot($locks));

	for my $call (map { [ 'FCALL', $function, 1, "mlc:lock:$locks:retry", $locks, "job:$_", 'program', @args ] } 1 .. 3)
	{
		my $reply = $owner->try(@$call);

		for my $node (ref $reply eq 'SCALAR' ? grep { $$reply =~ /ASK .*:$_->{port}\b/ } $cluster->running : ())
		{
			$node->command('ASKING');
			$reply = $node->try(@$call);
		}
		$lost_locks += $reply eq '0';
	}
	return;
}

sub renew { return for_locks('mlc_renew', 86_400_000) }

sub go_on
{
	my ($n) = @_;

	renew();
	$load->let_write($n);
	return $history->let_change($n);
}

sub documents { return map { @{ $_->command('KEYS', '#*:doc:*') } } $cluster->masters }

sub some_keys
{
	my ($round) = @_;

	return ($history->key($round), "free:$round", grep { defined } (documents())[0]);
}

sub has_slots { my ($node) = @_; return MlcCluster::knows_master($node, $node) }

sub serves
{
	my ($node) = @_;
	my $state = $node->try('FCALL', 'mlc_state', 0, $t->ns);

	return ref $state eq 'ARRAY' && $state->[4];
}

sub other_owner
{
	my ($slot) = @_;
	my $owner = $cluster->owner($slot);

	return (grep { $_ != $owner && has_slots($_) } $cluster->masters)[0];
}

# The hash slot moves with some of those below it that have the same master.
sub move_around
{
	my ($slot, $to) = @_;
	my ($range) = grep { $_->[0] <= $slot && $slot <= $_->[1] } @{ $cluster->owner($slot)->command('CLUSTER', 'SLOTS') };

	$cluster->move_range($slot - 30 < $range->[0] ? $range->[0] : $slot - 30, $slot, $to // other_owner($slot));

	# An atomic move may disconnect both masters.  A second one while they are being connected can count as a loss.
	$t->wait_for('all masters to serve', sub { !grep { has_slots($_) && !serves($_) } $cluster->masters })
	  if $cluster->migrates_atomically;
	return;
}

sub evict
{
	for my $node (grep { has_slots($_) } $cluster->masters)
	{
		$node->command('EVAL', "for i = 1, 300 do redis.call('SET', KEYS[1] .. i, string.rep('x', 20000), 'EX', 600) end",
			1, $cluster->key_in($cluster->first_slot($node)));
		$node->command('CONFIG', 'SET', 'maxmemory-policy', 'volatile-random',
			'maxmemory', $node->info('memory', 'used_memory') - 3_000_000);
	}
	go_on($changes);
	ok(scalar(grep { $_->info('stats', 'evicted_keys') > 0 } $cluster->masters), 'keys were evicted');
	$_->command('CONFIG', 'SET', 'maxmemory', 0) for $cluster->masters;
	return;
}

my @faults = (
	[ 'a master is added' => sub { move_around($cluster->slot($_), $added[0]) for some_keys(@_); shift @added if @added > 1 } ],
	[ 'hash slots move key by key' => sub {
		$cluster->move_slot($_, other_owner($_), batch => 2, between => sub { $load->let_write(2) })
		  for map { $cluster->slot($_) } some_keys(@_);
	} ],
	[ 'the locks move' => sub { $cluster->move_slot($_, other_owner($_), batch => 1, between => \&renew) for $cluster->slot($locks) } ],
	[ 'ranges move' => sub { move_around($cluster->slot($_)) for some_keys(@_) } ],
	[ 'states move' => sub { move_around($_->{last}) for $cluster->last_slots } ],
);

$t->wait_listed;
for_locks('mlc_lock', 'X', 86_400_000, 0);
$pooled->ask($try_locks);
$history->begin('strong', 6, rule => "consistency => 'strong'");
$load->start(qw(reader reader writer noter));
go_on($changes);
for my $round (1 .. $rounds)
{
	for my $fault (@faults)
	{
		my $position = $t->log_position;
		my $ports = join '|', map { $_->{port} } grep { has_slots($_) } $cluster->masters;

		$fault->[1]->($round);
		$t->wait_armed;
		go_on($changes);
		is($t->count_log(qr/:(?:$ports)" is purged/, $position), 0, "no master is purged when $fault->[0]");
	}

	# Only the first masters have replicas, one each.
	next if $round <= $rounds - 3;
	my ($victim) = grep { $cluster->replicas_of($_) } $cluster->masters;
	my ($slot) = grep { $cluster->owner($_) != $victim } map { $cluster->slot($history->key($_)) } 1 .. 8;

	# In the last round it crashes in the middle of a move.
	$cluster->move_keys($slot, $victim) if $round == $rounds;
	$cluster->wait_replicated($victim);
	$cluster->fail_over($victim);
	go_on($changes);
	$cluster->settle;
	$t->wait_recorded;
	go_on($changes);
	is($pooled->ask($try_locks), 't|', 'the old session gets a free lock, and none of the program');
}
is($lost_locks, 0, 'which has lost none');
$pooled->quit;
evict();
$load->let_read('L2', 'load', 'free L2');
$load->stop;
$load->was_coherent;
$history->is_sound('a day', $history->finish, writes => 5 * $changes, sources => [qw(load)]);
$load->is_coherent('after that day');

# Readers see old documents if one of these is taken out.
my %outs = (
	'listing-scans' => sub { $t->restart_relay('listing-scans=skip'); $t->wait_listed },
	'resend-indexes' => sub {
		$t->wait_listed;
		$t->set_relay_fault($t->skipping('listing', 'resend-indexes'));
	});

# The relay resends only while its map is old, and it may read a new one before the next write.
sub is_stale_after_move
{
	$cluster->move_slot($_, other_owner($_)) for map { $cluster->slot($_) } documents();
	$load->let_write(2);
	return $load->violations > 0;
}

for my $safeguard (MlcTest::LONG ? sort keys %outs : ())
{
	# The crash during a move may have left stray keys.  With those, each move purges all masters.
	$t->restart_relay;
	$_->command('FLUSHALL') for $cluster->masters;
	$t->wait_recorded;
	$t->apply('UPDATE doc SET ver = ver + 1');
	$t->wait_for('documents in Redis', sub { $t->sql('SELECT document(g) FROM generate_series(0, 3) g'); documents() >= 3 });
	$outs{$safeguard}->();
	$load->start(qw(reader writer));
	$t->ok_soon($safeguard eq 'resend-indexes' ? \&is_stale_after_move : sub { $load->violations > 0 }, "without $safeguard it fails");
	$load->stop;
}

$t->stop;
done_testing();
