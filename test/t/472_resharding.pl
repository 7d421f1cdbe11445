# Resharding loses no repeated deletion, and purges none of an application's other keys.
# The redirections of this cluster name no host.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use MlcWait;
use Test::More;

my $t = MlcKeys->new('resharding', bare => 1,
	cluster => { replicas => 0, args => [qw(--cluster-preferred-endpoint-type unknown-endpoint)] });
my $cluster = $t->redis;
my @others = map { "page:other$_" } 1 .. 30;
my $slot = $cluster->slot('page:a');

sub spares_others
{
	my ($name) = @_;

	$t->apply('UPDATE page SET n = n + 1');
	$t->quiesce;
	is($t->present(@others), join(',', @others), "the other keys stay $name");
	return $t->put(@others);
}

# A late SET moves with its hash slot, and its deletion falls due before the move is finished.
sub move_late_set
{
	my ($to, $meanwhile) = @_;
	my $steps = 0;

	$t->delays('10min');
	$t->apply('UPDATE page SET n = n + 1');
	$t->put('page:a');
	return $cluster->move_slot($slot, $to, between => sub {
		return if ++$steps != 2;
		$t->delays('1ms');
		$meanwhile->();
	});
}

sub is_deleted
{
	my ($name) = @_;

	return $t->is_soon(sub { scalar $cluster->copies('page:a') }, 0, $name);
}

# The cluster joins another Redis, and one of its masters is late.
{
	my $single = MlcRedis->new('single')->start;
	my $late = ($cluster->masters)[-1];
	my @logins = map { "session:$_" } 101 .. 130;
	my @copies = map { "copy:$_" } 101 .. 130;
	my $create = 'FOREIGN DATA WRAPPER mlcache OPTIONS';
	my $connected = qr{server "redis/\S+" is connected};

	$t->apply("CREATE EXTENSION mlcache; CREATE SERVER single $create (url '@{[ $single->url ]}', $TIMEOUTS);
		CREATE TABLE session (id int PRIMARY KEY); SELECT mlcache.attach('session', 'copy:{id}');
		SELECT mlcache.attach('session', 'session:{id}', action => 'delete')");
	$t->unconfirm('session:{id}');
	$t->put(@logins, @copies);
	$late->command(qw(ACL SETUSER default -fcall));
	my $purge = $t->hold('relay-purge');

	$t->set_relay_fault('relay-purge=wait', 'relay-after-send=wait');
	$t->messages("CREATE SERVER redis $create (url '@{[ $cluster->url ]}', cluster 'true', arming_timeout '0', $TIMEOUTS)");
	$t->wait_held('relay-purge');
	my $sent = $t->hold('relay-after-send');

	$t->sql('INSERT INTO session VALUES (1)');
	$purge->quit;
	$t->wait_held('relay-after-send');
	is($t->count_log($connected), 0, 'the other server gets a change before the first purge of a cluster ends');
	$sent->quit;
	$t->wait_for('two masters', sub { $t->count_log($connected) >= 2 });
	$single->command(qw(SET session:2 old));
	$t->sql('INSERT INTO session VALUES (2)');
	$t->wait_for('a batch', sub { !$single->command(qw(EXISTS session:2)) });
	$late->command(qw(ACL SETUSER default +fcall));
	$t->wait_armed;
	is($t->present(@logins, @copies), join(',', @logins), 'that purge spares only the keys of an unconfirmed rule');
	$t->attach_pages;
	$t->apply('DROP TABLE session; DROP SERVER single');
	$t->wait_for('its cleaning', sub { !$single->command('EXISTS', 'mlc:state:' . $t->ns) });
	$single->stop;
}

$t->quiesce;
$t->put(@others);
move_late_set($cluster->other_master('page:a'), sub {
	is_deleted('a deletion follows a redirection');
	$t->apply("SELECT mlcache.set('{page:a}free', 'new')");
	is(scalar $cluster->copies('{page:a}free'), 1, 'and so does a value');
});
spares_others('after a redirection');

$t->loses_late_set('when the state of its master moves away', fault => sub {
	for my $last (map { $_->{last} } $cluster->last_slots)
	{
		$cluster->move_slot($last, $cluster->other_master($cluster->key_in($last)));
		$t->apply("SELECT mlcache.invalidate('fence')");
	}
});
spares_others('when states move');

move_late_set($cluster->add_node, sub {
	$t->is_soon("SELECT count(*) FROM mlcache.health() WHERE finding = 'deletion overdue'", 1,
		'a key on a master that no map has yet is a finding');
});
is_deleted('and is deleted once the map has it');
spares_others('when a master is added');

$t->loses_late_set('when its master is removed', fault => sub { $cluster->move_slot($slot, $cluster->other_master('page:a')) });
spares_others('when a master is removed');

# A promoted replica might go by a state that is left over, and be purged.
$t->is_soon(sub { scalar map { @{ $_->command('KEYS', 'mlc:state:{*}' . $t->ns) } } $cluster->masters }, 3,
	'no state is left over');

# A new master gets an entry, misses its change, and then gets the state that calls this change applied.
{
	my $from = $cluster->owner($slot);
	my $of_state = $cluster->slot($from->command('FCALL', 'mlc_placed', 0, $t->ns));
	my ($to, $id, $steps) = ($cluster->add_node, 0, 0);

	$t->quiesce;
	$id++ while MlcCluster::crc16("thing:$id") % 16384 != $of_state;
	$t->apply("CREATE TABLE thing (id int PRIMARY KEY); INSERT INTO thing VALUES ($id);
		SELECT mlcache.attach('thing', 'thing:{id}')");
	$t->wait_for('a copy', sub { $t->sql("SELECT mlcache.get('thing:$id')"); scalar $cluster->copies("thing:$id") });
	$cluster->move_slot($of_state, $to, between => sub {
		return if $steps++;
		$from->command('MIGRATE', '127.0.0.1', $to->{port}, '', 0, 60_000, 'KEYS', "thing:$id", "mlc:{thing:$id}");
		my $version = $t->sql('DELETE FROM thing; SELECT mlcache.last_commit_version()');
		$t->wait_for('the state to say so', sub { $from->command('FCALL', 'mlc_state', 0, $t->ns)->[1] ge $version });
	});
	$t->is_soon(sub { scalar $cluster->copies("thing:$id") }, 0, 'a new master is purged though a state has moved to it');
	spares_others('when a state moves to a new master');

	# A new relay tries the last hash slot first.
	my ($highest) = map { $_->{last} } grep { $_->{id} eq $from->{id} } $cluster->last_slots;
	$t->set_conf('mlcache.relay_enabled = off');
	$t->wait_for('the relay to end', sub { $t->relay_pid eq '' });
	$from->command('FLUSHALL');
	$from->command('CLUSTER', 'SETSLOT', $highest, 'MIGRATING', $to->{id});
	$t->set_conf('');
	$t->is_soon(sub { $from->command('FCALL', 'mlc_state', 0, $t->ns)->[1] ne '' }, 1,
		'a master without a state gets one while its last hash slot is on its way');
}
$t->stop;
done_testing();
