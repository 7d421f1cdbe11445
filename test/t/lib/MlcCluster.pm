# MlcCluster.pm
#	  A private Redis Cluster for the TAP tests: masters and as many replicas,
#	  on loopback ports.  Stands in for an MlcRedis where a test says `redis`.
package MlcCluster;

use strict;
use warnings;
use IPC::Run;
use MlcRedis;
use MlcWait;

our $node_timeout = 20_000;		# ms until a master counts as gone: never, here

# new(name, masters => 3, replicas => 1 a master, seeds => 3, args => [...]):
# nothing runs yet.  "seeds" says how many nodes the url names.
sub new
{
	my ($class, $name, %opt) = @_;

	return bless { name => $name, masters => $opt{masters} // 3,
		replicas => $opt{replicas} // 1, seeds => $opt{seeds} // 3, args => $opt{args} // [], nodes => [] }, $class;
}

# Both ports of a node: its own, which may be given, and the one of the bus.
sub start_node
{
	my ($self, $port) = @_;
	my $redis = MlcRedis->new("$self->{name}-" . @{ $self->{nodes} });

	$redis->{port} = $port // MlcRedis::free_port();
	$redis->start('--port', $redis->{port}, '--cluster-enabled', 'yes', '--cluster-port',
		MlcRedis::free_port(), '--cluster-node-timeout', $node_timeout,
		'--cluster-replica-validity-factor', 0, '--cluster-migration-barrier', 99,
		'--repl-ping-replica-period', 1, @{ $self->{args} });
	$redis->{id} = $redis->command('CLUSTER', 'MYID');
	push @{ $self->{nodes} }, $redis;
	return $redis;
}

sub wait_for
{
	my ($self, $what, $condition) = @_;

	return MlcWait::wait_for("$what in the Redis Cluster", $condition);
}

sub meet
{
	my ($self, $node, $member) = @_;
	my $bus;

	$member //= $self->{nodes}[0];
	return if $node == $member;
	($bus) = $node->command('CLUSTER', 'NODES') =~ /:\d+@(\d+)[^\n]*myself/;
	$member->command('CLUSTER', 'MEET', '127.0.0.1', $node->{port}, $bus);
}

sub knows
{
	my ($node, $n) = @_;
	my @known = grep { !/handshake|noaddr/ } split /\n/, $node->command('CLUSTER', 'NODES');

	return @known == $n;
}

sub start
{
	my ($self) = @_;
	my $n = $self->{masters};
	my @nodes = map { $self->start_node } 1 .. $n * (1 + $self->{replicas});

	for my $i (0 .. $n - 1)
	{
		$nodes[$i]->command('CLUSTER', 'SET-CONFIG-EPOCH', $i + 1);
		$nodes[$i]->command('CLUSTER', 'ADDSLOTSRANGE', int(16384 * $i / $n),
			int(16384 * ($i + 1) / $n) - 1);
	}
	$self->meet($_) for @nodes;
	$self->wait_for('all to meet', sub { !grep { !knows($_, scalar @nodes) } @nodes });
	for my $i ($n .. $#nodes)
	{
		$nodes[$i]->command('CLUSTER', 'REPLICATE', $nodes[ $i % $n ]{id});
	}
	$self->wait_ok(scalar @nodes - $n);
	return $self;
}

# So many new masters, which have no slots yet.
sub add_nodes
{
	my ($self, $count) = @_;
	my @nodes = map { $self->start_node } 1 .. $count;

	$self->meet($_) for @nodes;
	$self->wait_for('the new nodes', sub { !grep { !knows($_, scalar @{ $self->{nodes} }) } $self->running });
	$self->wait_for('their maps', sub { !grep { $_->command('CLUSTER', 'INFO') !~ /cluster_state:ok/ } @nodes });
	return @nodes;
}

sub add_node { return ($_[0]->add_nodes(1))[0] }

sub running { return grep { !$_->{gone} } @{ $_[0]->{nodes} } }

# Every node that runs agrees that all slots are served; so many replicas follow.
sub wait_ok
{
	my ($self, $replicas) = @_;

	$self->wait_for('the cluster to be up',
		sub { !grep { $_->command('CLUSTER', 'INFO') !~ /cluster_state:ok/ } $self->running });
	$self->wait_for('the replicas',
		sub { $replicas == grep { ($_->info('replication', 'master_link_status') // '') eq 'up' }
			  grep { $_->info('replication', 'role') eq 'slave' } $self->running });
}

sub url
{
	my ($self) = @_;

	return 'redis://' . join(',', map { "127.0.0.1:$_->{port}" } @{ $self->{nodes} }[ 0 .. $self->{seeds} - 1 ]);
}

# What load.py takes for the path of a socket.
sub socket
{
	my ($self) = @_;

	return 'cluster:' . join(',', map { "127.0.0.1:$_->{port}" } $self->running);
}

sub stop { $_->stop for $_[0]->running }

# ---------- slots ----------

sub slot
{
	my ($self, $key) = @_;

	return crc16($key =~ /^[^{]*\{([^}]+)\}/ ? $1 : $key) % 16384;
}

# The id of the master that has a slot, as one node sees it; '' for none.
sub owner_id
{
	my ($node, $slot) = @_;

	for (split /\n/, $node->command('CLUSTER', 'NODES'))
	{
		my ($id, @fields) = split;

		return $id if grep { /^(\d+)(?:-(\d+))?$/ && $1 <= $slot && $slot <= ($2 // $1) } @fields[ 7 .. $#fields ];
	}
	return '';
}

# The master that has a slot, as the first node sees it that names one which runs.
sub owner
{
	my ($self, $slot) = @_;

	for my $node ($self->running)
	{
		my $id = owner_id($node, $slot);
		my ($found) = grep { $_->{id} eq $id } $self->running;

		return $found if $found;
	}
	return undef;
}

sub masters
{
	my ($self) = @_;

	return grep { $_->info('replication', 'role') eq 'master' } $self->running;
}

# Kills a master; its replica is promoted at once, as it would be in the end.
sub fail_over
{
	my ($self, $node) = @_;
	my ($replica) = grep { ($_->info('replication', 'master_port') // '') eq $node->{port} }
	  $self->running;

	die "no replica of $node->{port}:\n" . join("\n", map { $_->command('CLUSTER', 'NODES') } $self->running)
	  unless $replica;
	$node->{gone} = 1;
	$node->kill9;
	$replica->command('CLUSTER', 'FAILOVER', 'TAKEOVER');
	$self->wait_for('everybody to know the new master',
		sub { !grep { !knows_master($_, $replica) } $self->running });
	return $replica;
}

# Until a master's replica has all that the master has now.  Returns the replica.
sub wait_replicated
{
	my ($self, $node) = @_;
	my ($replica) = $self->replicas_of($node);
	my $offset = $node->info('replication', 'master_repl_offset');

	$self->wait_for('the replica', sub {
		$replica->info('replication', 'master_link_status') eq 'up' && $replica->info('replication', 'slave_repl_offset') >= $offset;
	});
	return $replica;
}

# A master and its replica change places, without an election.  Returns the new master.
sub hand_over
{
	my ($self, $node) = @_;
	my $replica = $self->wait_replicated($node);

	$replica->command('CLUSTER', 'FAILOVER', 'TAKEOVER');
	$self->wait_for('everybody to know the new master', sub { !grep { !knows_master($_, $replica) } $self->running });
	return $replica;
}

sub replicas_of
{
	my ($self, $node) = @_;

	return grep { ($_->info('replication', 'master_port') // '') eq $node->{port} } $self->running;
}

# Kills a master and tells nobody: the others find out and elect a replica of it,
# and refuse whatever is asked until they have.
sub elect
{
	my ($self, $node) = @_;
	my ($range) = grep { $_->[2][2] eq $node->{id} } @{ $node->command('CLUSTER', 'SLOTS') };
	my @replicas = $self->replicas_of($node);
	my $new;

	die "no replica of $node->{port}" unless @replicas;
	# Two candidates can split the two votes, round after round.  So only the one
	# stands that Redis would prefer.
	my %offset = map { ($_ => $_->info('replication', 'slave_repl_offset')) } @replicas;
	@replicas = sort { $offset{$b} <=> $offset{$a} } @replicas;
	$_->command('CONFIG', 'SET', 'cluster-replica-no-failover', 'yes') for @replicas[1 .. $#replicas];
	# long enough for nobody else to be taken for dead on a busy machine
	$_->command('CONFIG', 'SET', 'cluster-node-timeout', 5000) for $self->running;
	$node->{gone} = 1;
	$node->kill9;
	$self->wait_for('an election', sub {
		($new) = grep { has_slot($_, $range->[0], $_) } @replicas;
		return $new && !grep { !has_slot($_, $range->[0], $new)
			  || $_->command('CLUSTER', 'INFO') !~ /cluster_state:ok/ } $self->running;
	});
	$_->command('CONFIG', 'SET', 'cluster-node-timeout', $node_timeout) for $self->running;
	$_->command('CONFIG', 'SET', 'cluster-replica-no-failover', 'no') for @replicas;
	return $new;
}

# Ends whatever moves of slots were broken off, as the manual says.
sub settle
{
	my ($self) = @_;
	my $address = '127.0.0.1:' . ($self->masters)[0]{port};
	my $tool = sub {
		return IPC::Run::run([ $ENV{MLC_REDIS_CLI}, '--cluster', shift, $address, '--cluster-yes',
			'--cluster-fix-with-unreachable-masters' ], '<', \undef, '>&', \my $output);
	};

	return $self->wait_for('--cluster fix', sub { $tool->('fix'); $tool->('check') });
}

# A master crashes, and comes back with its last snapshot if it has one.
sub restart
{
	my ($self, @nodes) = @_;

	$_->kill9 for @nodes;
	$_->start for @nodes;
	return $self->wait_for('the cluster to be up', sub { !grep { $_->command('CLUSTER', 'INFO') !~ /cluster_state:ok/ } $self->running });
}

sub knows_master
{
	my ($node, $master) = @_;

	return grep { $_->[2][2] eq $master->{id} } @{ $node->command('CLUSTER', 'SLOTS') };
}

sub other_master
{
	my ($self, $key) = @_;
	my $owner = $self->owner($self->slot($key));

	return (grep { $_ != $owner } $self->masters)[0];
}

# Of each master the last slot, where its state is at first.
sub last_slots
{
	my ($self) = @_;
	my %last;

	for my $range (@{ ($self->running)[0]->command('CLUSTER', 'SLOTS') })
	{
		my $id = $range->[2][2];

		$last{$id} = $range->[1] if !defined $last{$id} || $last{$id} < $range->[1];
	}
	return map { { id => $_, last => $last{$_} } } keys %last;
}

sub first_slot					# of a master
{
	my ($self, $master) = @_;
	my @first = sort { $a <=> $b } map { $_->[0] }
	  grep { $_->[2][2] eq $master->{id} } @{ $master->command('CLUSTER', 'SLOTS') };

	return $first[0];
}

# As Redis hashes keys (XMODEM); to ask it for each of 30,000 takes minutes under load.
my @crc_of_byte = map {
	my $crc = $_ << 8;

	$crc = (($crc << 1) ^ ($crc & 0x8000 ? 0x1021 : 0)) & 0xffff for 1 .. 8;
	$crc;
} 0 .. 255;

sub crc16
{
	my $crc = 0;

	$crc = ($crc << 8 & 0xffff) ^ $crc_of_byte[ $crc >> 8 ^ $_ ] for unpack 'C*', $_[0];
	return $crc;
}

# Some key of a slot.
sub key_in
{
	my ($self, $slot) = @_;

	$self->{keys} //= {};
	for (my $n = $self->{tried} // 0; !defined $self->{keys}{$slot}; $n++)
	{
		$self->{keys}{ crc16($n) % 16384 } //= "{$n}";
		$self->{tried} = $n + 1;
	}
	return $self->{keys}{$slot};
}

# The key's slot is found by its node: a command with a key, or FCALL with one.
sub command
{
	my ($self, @words) = @_;
	my $reply = $self->try(@words);

	die $$reply if ref $reply eq 'SCALAR';
	return $reply;
}

sub try
{
	my ($self, @words) = @_;
	my $key = uc $words[0] eq 'FCALL' ? ($words[2] ? $words[3] : undef) : $words[1];
	my $node = defined $key ? $self->owner($self->slot($key)) : ($self->masters)[0];

	return $node->try(@words);
}

# Moves a slot step by step, as redis-cli does; keys go $batch at a time, and
# $between is called after each lot.
sub move_slot
{
	my ($self, $slot, $to, %opt) = @_;
	my $from = $self->owner($slot);
	my $batch = $opt{batch} // 100;

	return if $from == $to;
	$to->command('CLUSTER', 'SETSLOT', $slot, 'IMPORTING', $from->{id});
	$from->command('CLUSTER', 'SETSLOT', $slot, 'MIGRATING', $to->{id});
	$opt{between}->() if $opt{between};
	while (my @keys = @{ $from->command('CLUSTER', 'GETKEYSINSLOT', $slot, $batch) })
	{
		my $answer = $from->try('MIGRATE', '127.0.0.1', $to->{port}, '', 0, 60_000, 'KEYS', @keys);

		die "MIGRATE: $$answer" if ref $answer;
		$opt{between}->() if $opt{between};
	}
	$to->command('CLUSTER', 'SETSLOT', $slot, 'NODE', $to->{id});
	$_->try('CLUSTER', 'SETSLOT', $slot, 'NODE', $to->{id})
	  for $from, grep { $_ != $from && $_ != $to } $self->masters;
	# a replica that is promoted before it has heard would not take it over
	$self->wait_for('everybody to know the owner',
		sub { !grep { !has_slot($_, $slot, $to) } $self->running });
}

# Moves the keys of a slot, and leaves its migration open.
sub move_keys
{
	my ($self, $slot, $to, $from) = @_;

	$from //= $self->owner($slot);
	$to->command('CLUSTER', 'SETSLOT', $slot, 'IMPORTING', $from->{id});
	$from->command('CLUSTER', 'SETSLOT', $slot, 'MIGRATING', $to->{id});
	while (my @keys = @{ $from->command('CLUSTER', 'GETKEYSINSLOT', $slot, 100) })
	{
		$from->command('MIGRATE', '127.0.0.1', $to->{port}, '', 0, 60_000, 'KEYS', @keys);
	}
	return;
}

# Moves a range of slots that one master has.  That is atomic on Redis 8.4 and Valkey 9.
sub move_range
{
	my ($self, $first, $last, $to) = @_;
	my $from = $self->owner($first);

	return if $from == $to;
	if (ref $to->try('CLUSTER', 'MIGRATION', 'IMPORT', $first, $last)
		&& ref $from->try('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', $first, $last, 'NODE', $to->{id}))
	{
		die 'an atomic migration was refused' if $self->migrates_atomically;
		for my $slot ($first .. $last)
		{
			$self->move_keys($slot, $to, $from);
			$_->try('CLUSTER', 'SETSLOT', $slot, 'NODE', $to->{id}) for $to, $from;
		}
	}
	$self->wait_for('everybody to know the owner',
		sub { !grep { !has_slot($_, $first, $to) || !has_slot($_, $last, $to) } $self->running });
	return;
}

sub migrates_atomically
{
	my ($self) = @_;

	return scalar grep { /^MIGRAT(?:ION|ESLOTS) / } @{ ($self->running)[0]->command('CLUSTER', 'HELP') };
}

# How often all nodes have run a command, or any.
sub calls
{
	my ($self, $command) = @_;
	my $name = $command // '[^:]+';
	my $sum = 0;

	$sum += $_ for map { $_->command('INFO', 'commandstats') =~ /^cmdstat_$name:calls=(\d+)/mg } $self->running;
	return $sum;
}

# What the masters have of a key, even those it does not belong to.
sub copies
{
	my ($self, $key) = @_;
	my @found;

	for my $node ($self->masters)
	{
		$node->command('ASKING');
		my $answer = $node->try('GET', $key);

		push @found, $answer if defined $answer && !ref $answer;
	}
	return @found;
}

sub has_slot
{
	my ($node, $slot, $owner) = @_;

	return owner_id($node, $slot) eq $owner->{id};
}

1;
