# The entries of a Redis Cluster survive a move or a loss, never both.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use List::Util qw(first);
use MlcListed;
use Test::More;

my $t = MlcListed->new('cluster_record', no_deadline => 1, patient => 1, cluster => { masters => 2, seeds => 4 },
	conf => "mlcache.delete_delays = ''\nmlcache.l1_size = 0");
my $cluster = $t->redis;
my $id = 0;

sub masters { return map { $cluster->owner($_) } 0, 16_383 }
sub shown { return $t->sql("SELECT mlcache.get('$_[0]')::json ->> 'n'") }
sub change { return $t->apply("UPDATE item SET n = 1 WHERE 'item:' || id = '$_[0]'") }
sub finding { return $t->sql("SELECT detail || ' ' || advice FROM mlcache.health() WHERE finding = 'hash slot open'") }
sub state_key { return 'mlc:state:{' . $_[0]->command('FCALL', 'mlc_placed', 0, $t->ns) . '}' . $t->ns }
sub serving { return scalar grep { $_->command('FCALL', 'mlc_state', 0, $t->ns)->[4] } masters() }

# A new row that is cached at the first master, and its hash slot.
sub cached_item
{
	$id = first { $cluster->slot("item:$_") < 8000 } $id + 1 .. $id + 100;
	$t->wait_recorded;
	$t->apply("INSERT INTO item VALUES ($id, 0)");
	$t->wait_for('an entry', sub { shown("item:$id"); $t->present("item:$id") });
	return ("item:$id", $cluster->slot("item:$id"));
}

# Runs code, and returns how many masters have kept their entries.
sub survivors
{
	my ($code) = @_;
	my @keys = map { my $quarter = $_; first { int($cluster->slot($_) / 4096) == $quarter } map { "item:-$_" } 1 .. 100 } 0, 3;

	$t->wait_recorded;
	$t->put(@keys);
	$code->();
	$t->wait_recorded;
	return scalar grep { $t->present($_) } @keys;
}

sub shorten_url
{
	$cluster->{seeds}--;
	return $t->sql("ALTER SERVER redis OPTIONS (SET url '" . $cluster->url . "')");
}

sub drop_record
{
	my ($path) = glob $t->node->data_dir . '/mlcache/*.used';

	return truncate $path, index $t->record, 'cluster record';
}

# Leaves the server's file and the states as release 1.7 has them.
sub as_before_upgrade
{
	$_->command('HDEL', state_key($_), 'record') for masters();
	return drop_record();
}

$t->apply("CREATE TABLE fence (n int); CREATE TABLE item (id int PRIMARY KEY, n int); SELECT mlcache.attach('item', 'item:{id}')");
$t->attach_pages;

# ---------- one of the two ----------

$t->wait_recorded;
my $purges = $t->stat('purges');

is(survivors(sub {
	for my $master (masters())
	{
		$cluster->hand_over($master);
		$cluster->restart($master);
		$t->wait_recorded;
	}
}), 2, 'a rolling restart purges nothing');
is($t->stat('purges'), $purges, 'and the count of purges stays');
is(survivors(sub { $t->without_relay(\&as_before_upgrade) }), 2, 'an upgrade purges nothing');
is(survivors(sub { $t->without_relay(\&drop_record) }), 0, 'a record that is lost purges all');
is(survivors(sub {
	$cluster->move_range(8100, 8110, (masters())[1]);
	$t->wait_recorded;
	$t->without_relay(sub { $cluster->hand_over((masters())[0]) });
}), 2, 'a move, and later a failover while no relay runs, purge nothing');
is(survivors(sub { $t->without_relay(\&shorten_url) }), 2, 'nor does a new url');
for my $master (0, 1)
{
	is(survivors(sub {
		$t->without_relay(sub {
			$cluster->hand_over((masters())[$master]);
			$t->sql("ALTER SERVER redis OPTIONS (SET url '" . $cluster->url . '/' x (1 - $master) . "')");
		});
	}), 1, "but there a promoted replica is purged, master $master");
}

for my $skip ($t->with_and_without('record-number'))
{
	my ($master, $other) = masters();

	is(survivors(sub {
		$master->command('SAVE');
		$cluster->move_slot($skip ? 8120 : 8121, $other);
		$t->wait_recorded;
		$t->behind_relay(sub { $cluster->restart($master) }, $t->skipping($skip));
	}), $skip ? 2 : 1, $skip ? "...but not without $skip" : 'a master whose snapshot is older than the record is purged alone');
}

# ---------- both ----------

is(survivors(sub { $t->behind_relay(sub { $cluster->hand_over($_) for masters() }) }), 0, 'two losses purge all');

# A master has lost a removal, and gives the key away while that is being sent again.
for my $skip ($t->with_and_without('record-doubt'))
{
	my ($key, $slot) = cached_item();
	my ($master, $other) = masters();

	$master->command('SAVE');
	change($key);
	$t->set_relay_fault('relay-before-applying=wait', $t->skipping($skip));
	my $turn = $t->hold('relay-turn');

	$t->wait_held('relay-turn');
	my $batch = $t->hold('relay-before-applying');
	my $state = state_key($master);

	# Late gossip may have renewed the record since the snapshot, which would then be purged instead.
	$cluster->restart($master);
	$master->command('HSET', $state, 'record', $t->record =~ /cluster record\0(\d+)/);
	$turn->quit;
	$t->wait_held('relay-before-applying');
	$cluster->move_slot($slot, $other);
	$batch->quit;
	$t->wait_recorded;
	is(shown($key), $skip ? 0 : 1, $skip ? "...but not without $skip" : 'a catch-up does not count if keys have moved meanwhile');
}
$t->set_relay_fault;

# A master loses the index of a value, which moves before the relay is back.
for my $case ([ 'a new url', \&shorten_url ], [ 'an upgrade', \&as_before_upgrade ])
{
	my ($name, $event) = @$case;
	my ($item, $slot) = cached_item();
	my ($master, $other) = masters();
	my $key = "free{$item}";

	$t->apply("SELECT mlcache.set('$key', 'old', tags => '{lost}')");
	$t->without_relay(sub {
		$event->();
		$master->command('UNLINK', @{ $master->command('KEYS', 'mlc:state:{*}tag:*:lost') });
		$master->command('SAVE');
		$cluster->restart($master);
		$cluster->move_slot($slot, $other);
	});
	$t->wait_recorded;
	$t->apply("SELECT mlcache.invalidate_tag('lost')");
	is($t->present($key), '', "$name does not hide a loss beside a move");
}

# A master has lost removals of each kind, and its keys leave before the relay is back.
for my $move ('move_keys', MlcTest::LONG ? 'move_slot' : ())
{
	my ($key, $slot) = cached_item();
	my ($master, $other) = masters();
	my @free = map { "$_\{$key}" } qw(deleted matched tagged);

	$t->apply(join ';', map { "SELECT mlcache.set('$_', 'old', tags => ARRAY[left('$_', 6)])" } @free);
	$t->quiesce;
	$master->command('SAVE');
	$t->apply("TRUNCATE item;
		SELECT mlcache.delete('$free[0]'), mlcache.invalidate_pattern('matched*'), mlcache.invalidate_tag('tagged')");
	$t->without_relay(sub {
		$cluster->restart($master);
		is($t->present($key, @free), join(',', $key, @free), 'a snapshot brings removed keys back');
		$cluster->$move($slot, $other);
	});
	$t->wait_for('the finding', \&finding) if $move eq 'move_keys';
	$cluster->move_slot($slot, $other);
	$t->wait_recorded;
	is($t->present($key, @free), '', "they are removed again after $move");
}

# The receiver of a hash slot is replaced.  Its replica has the keys, but no command reaches them.
sub lose_receiver
{
	my ($rights) = @_;
	my ($key, $slot) = cached_item();
	my ($from, $to) = masters();

	$cluster->move_keys($slot, $to);
	$cluster->hand_over($to);
	$t->ok_soon(sub { finding() =~ /hash slot $slot is open.*redis-cli --cluster fix 127\.0\.0\.1:\d+$/ },
		"$rights: health() names the open hash slot and the command");
	$t->is_soon(\&serving, 0, "$rights: no master serves");
	$t->without_relay("UPDATE item SET n = 1 WHERE 'item:' || id = '$key'");
	is(serving(), 0, "$rights: nor for the next relay");
	is(shown($key), 1, "$rights: reads use the table");
	$t->put('page:a');
	$t->apply('UPDATE page SET n = n + 1');
	is($t->present('page:a'), '', "$rights: rules go on deleting");
	$cluster->settle;
	$t->wait_recorded;
	is(shown($key) . finding(), 1, "$rights: the purge comes after the fix");
	$cluster->command('UNLINK', $key, "mlc:{$key}");
	$cluster->move_slot($slot, (masters())[1]);
	$t->wait_recorded;
	is(shown($key), 1, "$rights: no old entry appears when the move is made again");
	return;
}

lose_receiver('all rights');

# Nothing but the keys themselves shows this move.
{
	my ($key, $slot) = cached_item();
	my ($from, $to) = masters();

	$cluster->move_keys($slot, $to);
	$t->without_relay(sub { $cluster->hand_over($to); $_->command('CLUSTER', 'SETSLOT', $slot, 'STABLE') for masters() });

	# Redis 8.4 hides them until their hash slot is opened.
	if ((masters())[1]->command('CLUSTER', 'COUNTKEYSINSLOT', $slot))
	{
		$t->ok_soon(sub { finding() =~ /hash slot $slot has keys on the wrong node.*--cluster-search-multiple-owners/ }, 'stray keys are waited for');
	}
	else
	{
		$t->wait_recorded;
	}
	change($key);
	$t->behind_relay(sub {
		(masters())[1]->command('CLUSTER', 'SETSLOT', $slot, 'IMPORTING', $from->{id});
		$cluster->settle;
		is(shown($key), 1, 'stray keys are not served before the relay knows that they are back');
	});
	$t->wait_recorded;
	is(shown($key), 1, 'stray keys are purged when they are back');
}

# The giver is replaced, and the keys are with a master that has no hash slot yet.
{
	my ($key, $slot) = cached_item();

	$cluster->move_keys($slot, $cluster->add_node);
	$cluster->hand_over((masters())[0]);
	$t->ok_soon(sub { finding() =~ /hash slot $slot is open/ }, 'a master without hash slots is asked too');
	change($key);
	$cluster->settle;
	$t->wait_recorded;
	is(shown($key), 1, 'and its keys are purged');
}

# A new master gets an entry, misses its change, and then gets the state that calls this change applied.
{
	my ($key, $slot) = cached_item();
	my ($from, $to) = ((masters())[0], $cluster->add_node);
	my $of_state = $cluster->slot($from->command('FCALL', 'mlc_placed', 0, $t->ns));

	$cluster->move_keys($slot, $to);
	change($key);
	$t->without_relay(sub { $cluster->move_slot($_, $to) for $slot, $of_state });
	$t->wait_recorded;
	is(shown($key), 1, 'the next relay does not take a new master with a state for a promoted replica');
}

# A new master that the record knows misses a change, and passes the entry on before it is connected.
{
	my $kept = (cached_item())[1];
	my ($key, $slot) = cached_item();
	my $to = $cluster->add_node;

	$cluster->move_keys($slot, $to);
	change($key);
	$t->quiesce;
	$t->wait_for('the record to have it', sub { $t->record =~ / $to->{port} 0 $slot / });
	$t->without_relay(sub {
		$cluster->move_slot($_, $to) for $slot, $kept;
		$cluster->move_range($slot, $slot, (masters())[1]);
	});
	$t->wait_recorded;
	is(shown($key), 1, 'keys that have passed through a new master are purged');
}

# ---------- without the rights that 1.8 has added ----------

my $outsider = $cluster->add_node;

# A move to the master without hash slots is given up, and its keys are brought back.
sub take_back
{
	my ($slot) = @_;
	my $owner = $cluster->owner($slot);

	$owner->command('CLUSTER', 'SETSLOT', $slot, 'STABLE');
	$outsider->command('MIGRATE', '127.0.0.1', $owner->{port}, '', 0, 60_000, 'KEYS',
		@{ $outsider->command('CLUSTER', 'GETKEYSINSLOT', $slot, 100) });
	return $outsider->command('CLUSTER', 'SETSLOT', $slot, 'STABLE');
}

# As in the manual of 1.7.
$_->command(qw(ACL SETUSER old on >secret ~mlc:* ~item:* ~page:* +ping +select +fcall +fcall_ro +function|load +get +set
	+mget +mset +exists +unlink +hget +hset +hdel +hgetall +hmget +persist +pexpire +pttl +zadd +zrem +zscore +zscan
	+zrangebyscore +zrandmember +scan +dbsize +type +xadd +time +info +multi +exec +role +config|get +asking +cluster|slots
	+zcard), '~#*') for $cluster->running;
$t->without_relay("CREATE USER MAPPING FOR PUBLIC SERVER redis OPTIONS (username 'old', password 'secret')");
is(survivors(sub { $t->without_relay('SELECT') }), 2, 'old rights: a new relay purges nothing');
{
	my $other_slot = (cached_item())[1];
	my ($key, $slot) = cached_item();

	$cluster->move_keys($slot, $outsider);
	change($key);
	$t->quiesce;
	$t->behind_relay(sub { take_back($slot); $cluster->move_slot($other_slot, $_) for reverse masters() });
	$t->wait_recorded;
	is(shown($key), 1, 'old rights: keys that return from an unknown master amid other moves are purged');
}
is(survivors(sub { $cluster->hand_over((masters())[0]) }), 0, 'old rights: any loss purges all');
ok($t->count_log(qr/DETAIL: .*refuses CLUSTER NODES/, 0), 'old rights: and the log says why');
lose_receiver('old rights');
{
	my $locks = $t->sql('SELECT mlcache.lock_namespace()');
	my $slot = $cluster->slot($locks);
	my $to = first { $_ != $cluster->owner($slot) } masters();
	my @lock = (1, "mlc:lock:$locks", $locks, 'job', 'holder');

	$cluster->command('FCALL', 'mlc_lock', @lock, 'X', 86_400_000, 0);
	$cluster->move_keys($slot, $to);
	$t->wait_for('the finding', sub { finding() =~ /hash slot $slot is open/ });
	$t->set_relay_fault('record-review=wait');
	my $review = $t->hold('record-review');

	$t->wait_held('record-review');
	$cluster->move_slot($slot, $to);
	$review->quit;
	$t->wait_recorded;
	is($cluster->command('FCALL', 'mlc_unlock', @lock), 1, 'old rights: a lock survives a move that ends just after a survey');
}
{
	my ($key, $slot) = cached_item();

	$cluster->move_keys($slot, $outsider);
	$cluster->hand_over((masters())[0])->command('CLUSTER', 'SETSLOT', $slot, 'STABLE');

	# It does not learn of a new owner while it imports the hash slot.
	$outsider->command('CLUSTER', 'SETSLOT', $slot, 'STABLE');
	$outsider->command('CLUSTER', 'SETSLOT', $slot, 'NODE', (masters())[0]{id});
	$outsider->command('CLUSTER', 'SETSLOT', $slot, 'IMPORTING', (masters())[0]{id});
	$cluster->wait_ok(2);
	$t->wait_recorded;
	change($key);
	$t->quiesce;
	$t->without_relay(sub { $_->command('FUNCTION', 'FLUSH') for masters() });
	$t->wait_recorded;
	$t->behind_relay(sub {
		take_back($slot);

		# The relay of a copy of the database asks this before it is refused.
		$_->command('FCALL', 'mlc_record_number', 0, $t->ns, 0, '0' x 24) for masters();
		is($cluster->command('FCALL', 'mlc_peek', 1, $key, $t->ns)->[0], 'miss', 'old rights: a key that returns after a loss is no hit');
		is(shown($key), 1, 'old rights: nor for a session');
	});
}

$t->stop;
done_testing();
