# Ranges of hash slots move at once, also to added masters.  What has changed goes, and the old masters keep the rest.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use List::Util qw(any);
use MlcListed;
use Test::More;

my $t = MlcListed->new('cluster_moves', patient => 1, cluster => { replicas => 0 }, conf => "mlcache.delete_delays = ''");
my $cluster = $t->redis;
my @old = $cluster->masters;
my @new = $cluster->add_nodes(MlcTest::LONG ? 3 : 2);
my $ranges = 0;

$t->apply("CREATE TABLE fence (n int);
	SET mlcache.confirm_template = 'page:{name}';
	CREATE TABLE page (name text PRIMARY KEY); SELECT mlcache.attach('page', 'page:{name}', action => 'delete');
	CREATE TABLE stock (id int PRIMARY KEY, n int); SELECT mlcache.attach('stock', 'stock:{id}', action => 'replicate');
	SELECT mlcache.attach('page', tag => 'tag:{name}')");

# Some hash slots of the first master that have not moved yet.
sub next_range { return (50 * $ranges, 50 * $ranges++ + 49) }

# So many numbers that give keys in different hash slots of a range.
sub numbers_in
{
	my ($prefix, $count, $first, $last) = @_;
	my %found;

	for (my $n = 1; keys %found < $count; $n++)
	{
		my $slot = $cluster->slot("$prefix:$n");

		$found{$slot} //= $n if $slot >= $first && $slot <= $last;
	}
	return @found{ sort { $a <=> $b } keys %found };
}

sub keys_in { my ($prefix, @rest) = @_; return map { "$prefix:$_" } numbers_in($prefix, @rest) }

sub armings_of_old
{
	my ($position) = @_;
	my $ports = join '|', map { $_->{port} } @old;

	return $t->count_log(qr/:(?:$ports)" is armed/, $position);
}

sub state_of { return $t->sql("SELECT state FROM mlcache.stat_nodes WHERE node ~ ':$_[0]{port}\$'") }
sub state_key { return 'mlc:state:{' . $_[0]->command('FCALL', 'mlc_placed', 0, $t->ns) . '}' . $t->ns }

$t->wait_listed;

for my $skip ($t->with_and_without('owed-slots'))
{
	my @range = next_range();
	my ($changed) = keys_in('page', 1, @range);
	my ($tagged, $free) = keys_in('free', 2, @range);
	my ($id) = numbers_in('stock', 1, @range);
	my ($name) = $changed =~ /:(.*)/;

	$t->apply("SELECT mlcache.set('$tagged', 'old', tags => '{tag:$name}')");
	$t->put($changed);
	my $position = $t->log_position;

	$t->behind_relay(sub {
		$cluster->move_range(@range, shift @new);
		$t->sql("INSERT INTO page VALUES ('$name'); INSERT INTO stock VALUES ($id, 1); SELECT mlcache.set('$free', 'new')");
	}, $t->skipping($skip));
	is($t->present($changed, $tagged, $free), $skip ? '' : $free,
		$skip ? "...but not without $skip" : 'an added master gets what it has missed');
	next if $skip;
	like($cluster->command('GET', "stock:$id"), qr/"n":1/, 'also a replicated row');
	is(armings_of_old($position), 0, 'the other masters stay armed');
}
$t->set_relay_fault;

# Keys go one by one to a master that owns no hash slot yet, and miss their removal there.
{
	my ($changed) = keys_in('page', 1, next_range());
	my ($slot, $to, $free) = ($cluster->slot($changed), shift @new, "free{$changed}");
	my $position = $t->log_position;

	$t->put($changed);
	$t->apply("SELECT mlcache.set('$free', 'old')");
	$cluster->move_keys($slot, $to);
	$t->apply("INSERT INTO page VALUES (substr('$changed', 6)); SELECT mlcache.invalidate_pattern('free*')");
	$t->wait_for('the record to have it', sub { $t->record =~ / $to->{port} 0 $slot / });

	# A survey sees the end of the move before any map does.
	$_->command(qw(ACL SETUSER default -cluster|slots)) for $cluster->running;
	$cluster->move_slot($slot, $to);
	$t->wait_for('the next record', sub { $t->record !~ / $to->{port} 0 / });
	$_->command(qw(ACL SETUSER default +cluster|slots)) for $cluster->running;
	$t->wait_for('the new master', sub { state_of($to) eq 'armed' });
	is($t->present($changed, $free), '', 'an added master is emptied');
	is($t->count_log(qr/is purged/, $position), 1, 'and no other');
}

# Between masters that the relay knows.  Redis 8 reloads the library of the one that receives a range.
{
	my @range = next_range();
	my @ids = numbers_in('stock', 20, @range);

	# The relay shows a master as armed before it logs that.
	$t->wait_applied;
	my $position = $t->log_position;

	$t->behind_relay(sub {
		$cluster->move_range(@range, $old[1]);
		$old[1]->command('FUNCTION', 'FLUSH');
		$t->sql("INSERT INTO stock SELECT unnest(ARRAY[@{[ join ',', @ids ]}]), 2");
	});
	is(scalar(grep { ($cluster->command('GET', "stock:$_") // '') =~ /"n":2/ } @ids), 20, 'rows follow their hash slots');
	is($t->count_log(qr/:(?!$old[1]{port})\d+" is armed/, $position), 0, 'the masters that have not received them stay armed');
}

# A key is set, and removed by the next commit.  Its hash slot moves while their batch is under way.
sub is_left_after
{
	my ($removal, $move, @faults) = @_;
	my ($key) = keys_in('free', 1, next_range());
	my $slot = $cluster->slot($key);

	$t->set_relay_fault('relay-before-applying=wait', @faults);
	my $turn = $t->hold('relay-turn');

	$t->wait_held('relay-turn');
	my $batch = $t->hold('relay-before-applying');

	$t->sql("SELECT mlcache.set('$key', 'x', tags => '{tag:t}'); $removal");
	$turn->quit;
	$t->wait_held('relay-before-applying');
	$cluster->$move($slot, $old[2]);
	$batch->quit;
	$t->wait_applied;
	my $left = $cluster->copies($key);

	$cluster->move_slot($slot, $old[2]);
	return $left;
}

$t->restart_relay if MlcTest::LONG;
$t->wait_listed;
ok(!is_left_after("SELECT mlcache.invalidate_tag('tag:t')", 'move_slot'), 'a value that is sent again goes with its tag');
# The two commits may come in two batches.
ok((any { is_left_after("SELECT mlcache.invalidate_tag('tag:t')", 'move_slot', 'resend-bulks=skip') } 1 .. 10),
	'...but not without resend-bulks') if MlcTest::LONG;
ok(!is_left_after('TRUNCATE page', 'move_slot'), 'and with a purge of tags');
ok(!is_left_after('TRUNCATE page', 'move_keys'), 'also while its hash slot is on its way');

# One master is slow, and set aside, at the moment when another is connected anew.  Returns the log.
sub connect_beside_slow_master
{
	my ($until, $deadline, @faults) = @_;
	my ($slow, $other, $killed) = @old;
	my $key = 'free:' . $cluster->key_in($cluster->first_slot($other));

	$t->set_relay_conf("mlctest.deadlines = '$deadline'", @faults);
	my $holder = $t->hold('relay-slow-master');
	my $position = $t->log_position;

	$slow->command(qw(CLIENT PAUSE 3600000 WRITE));
	for my $value (qw(first second))
	{
		$t->sql("SELECT mlcache.invalidate_tag('any'), mlcache.set('$key', '$value')");
		$t->wait_for('the others to go on', sub { ($other->command('GET', $key) // '') =~ /$value/ });
	}
	$killed->command(qw(CLIENT KILL TYPE normal));
	$until->($position);
	$slow->command(qw(CLIENT UNPAUSE));
	$holder->quit;
	$t->wait_applied;
	return PostgreSQL::Test::Utils::slurp_file($t->node->logfile, $position);
}

unlike(connect_beside_slow_master(sub { $t->wait_held('relay-slow-master') }, 'missing-master', 'relay-slow-master=wait'),
	qr/delivered once more/, 'a slow master is not taken down by another that connects');
like(connect_beside_slow_master(sub { $t->wait_log(qr/delivered once more/, @_) }, 'silent-master'),
	qr/delivered once more(?:(?!starting logical decoding).)*:$old[0]{port}" is connected/s,
	'one that is too slow is connected anew before changes come again');

# The hash slot of a state leaves, and so does the next one before its master is armed again.
{
	my @current = map { "page:current$_" } 1 .. 30;
	my $purges = $t->stat('purges');
	my $state_slot = sub { $cluster->slot(state_key($old[0])) };
	my $holder = $t->hold('relay-before-arm');

	$t->put(@current);
	$t->set_relay_fault('relay-before-arm=wait');
	$cluster->move_slot($state_slot->(), $old[1]);
	$t->wait_held('relay-before-arm');
	$cluster->move_slot($state_slot->(), $old[1]);
	$holder->quit;
	$t->quiesce;
	is($t->stat('purges'), $purges, 'a state that moves twice causes no purge');
	$t->behind_relay(sub {
		$cluster->move_slot($state_slot->(), $old[1]);
		$old[0]->command('FUNCTION', 'FLUSH');
	});
	is($t->stat('purges'), $purges, 'nor does one whose master has just had its library reloaded');

	my $placed = $t->hold('cluster-placed');

	$t->set_relay_fault('cluster-placed=wait');
	$old[0]->command('FUNCTION', 'FLUSH');
	$t->wait_held('cluster-placed');
	$cluster->move_slot($state_slot->(), $old[1]);
	$placed->quit;
	$t->wait_applied;
	is($t->stat('purges'), $purges, 'nor one that leaves while its master is being connected');
	is($t->present(@current), join(',', @current), 'and all keys stay');

	# Redis 8 and Valkey look for the state in the hash slot of the key that is set.
	$t->quiesce;
	my $position = $t->log_position;

	$old[0]->command('CLUSTER', 'SETSLOT', $state_slot->(), 'MIGRATING', $old[1]{id});
	$t->apply("SELECT count(mlcache.set('banner:' || n, 'x')) FROM generate_series(1, 20) n");
	is(armings_of_old($position), 0, 'keys are set while the hash slot of a state begins to move');

	# A process that has restarted may have lost anything.
	$t->behind_relay(sub {
		$cluster->move_slot($state_slot->(), $old[1]);
		$old[0]->kill9;
		$old[0]->start;
		$cluster->wait_ok(0);
	});
	$t->ok_soon(sub { $t->stat('purges') > $purges }, 'a master that restarts after its state has left is purged');
	$t->wait_applied;
}

{
	$t->restart_relay('relay-quick-heartbeat=wait');
	$t->wait_applied;
	my $holder = $t->hold('relay-quick-heartbeat');

	$t->apply('INSERT INTO stock VALUES (0, 0)');
	ok(!$t->is_held('relay-quick-heartbeat'), 'a settled cluster gets the usual heartbeat');
	$cluster->move_slot((next_range())[0], $old[1]);
	$t->ok_soon(sub { $t->is_held('relay-quick-heartbeat') }, 'and a quicker one after a move');
	$holder->quit;
}

# A master loses data by a command.  Returns once it is purged and connected again.
sub lose
{
	my ($master, @command) = @_;
	my $position = $t->log_position;

	$master->command(@command);
	return $t->wait_log(qr/:$master->{port}" is purged.*:$master->{port}" is connected/s, $position);
}

sub move_only
{
	my @names = @_;
	my $slot = $cluster->slot($names[0]);

	$old[2]->command('CLUSTER', 'SETSLOT', $slot, 'IMPORTING', $old[0]{id});
	$old[0]->command('CLUSTER', 'SETSLOT', $slot, 'MIGRATING', $old[2]{id});
	return $old[0]->command('MIGRATE', '127.0.0.1', $old[2]{port}, '', 0, 60_000, 'KEYS', @names);
}

# A value moves ahead of its indexes, which are then lost.  Another namespace's value goes along.
for my $skip (MlcTest::LONG ? ('', 'relay-purge-unindexed') : ())
{
	my ($key) = keys_in('free', 1, next_range());
	my ($slot, $foreign) = ($cluster->slot($key), "{$key}foreign");

	$t->set_relay_fault($t->skipping($skip));
	$t->apply("SELECT mlcache.set('$key', 'old', tags => '{lost}')");
	$old[0]->command('MSET', $foreign, 'old', "mlc:$foreign", $old[0]->command('GET', "mlc:{$key}") =~ s/\|\@/|\@other/r);
	move_only($key, "mlc:{$key}", $foreign, "mlc:$foreign");
	lose($old[0], 'FLUSHALL');
	$cluster->move_slot($slot, $old[2]);
	$t->wait_applied;
	$t->apply("SELECT mlcache.invalidate_tag('lost')");
	is($t->present($key, $foreign), $skip ? "$key,$foreign" : $foreign,
		$skip ? "...but not without $skip" : 'a purge finds our values that are in no index');
}

if (MlcTest::LONG)
{
	my ($key) = keys_in('free', 1, next_range());

	$t->set_relay_fault;
	$t->apply("SELECT mlcache.set('$key', 'old')");
	move_only("mlc:{$key}");
	lose($old[2], 'UNLINK', state_key($old[2]));
	$cluster->move_slot($cluster->slot($key), $old[2]);
	$t->wait_applied;
	is($t->present($key), '', 'and leaves no value behind whose guard it has removed');
}

# A master gives away a key whose removal it has lost, and is purged while the receiver is away.
sub is_left_after_absence
{
	my ($move, $return) = @_;
	my ($id) = numbers_in('stock', 1, next_range());
	my $key = "stock:$id";
	my $slot = $cluster->slot($key);

	$t->apply("INSERT INTO stock VALUES ($id, 4); DELETE FROM stock WHERE id = $id");
	$t->quiesce;
	$old[2]->command(qw(ACL SETUSER default -fcall));
	$t->wait_for('the receiver to be down', sub { state_of($old[2]) eq 'down' });
	$t->put($key);
	$cluster->$move($slot, $old[2]);
	lose($old[0], 'FLUSHALL');
	$return->();
	$cluster->move_slot($slot, $old[2]);
	$t->wait_applied;
	return $cluster->command('EXISTS', $key);
}

for my $skip (MlcTest::LONG ? ('record-doubt', '') : ())
{
	$t->set_relay_fault($t->skipping($skip));
	is(is_left_after_absence('move_keys', sub { $old[2]->command(qw(ACL SETUSER default +fcall)) }), $skip ? 1 : 0,
		$skip ? "a key stays at a master that was away without $skip" : 'a master that has missed a purge is purged on its return');
}

if (MlcTest::LONG)
{
	my $replica = $cluster->add_node;
	my $promote = sub {
		$t->wait_for('the replica', sub { $replica->command('DBSIZE') == $old[2]->command('DBSIZE') });
		$old[2] = $cluster->fail_over($old[2]);
	};

	$replica->command('CLUSTER', 'REPLICATE', $old[2]{id});
	$cluster->wait_ok(1);
	is(is_left_after_absence('move_slot', $promote), 0, 'and so is a replica that takes its place');
}

$t->stop;
done_testing();
