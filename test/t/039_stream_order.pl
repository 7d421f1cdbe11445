# An event enters the stream only when it has been applied.  Otherwise a cache that
# follows the stream would drop its copy and read the old entry again.  And it enters once.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcRedis;
use MlcTest;
use Test::More;

for my $kind (qw(single cluster))
{
	my $t = MlcTest->new("stream_$kind", no_tables => 1, server => "stream '100000'",
		$kind eq 'cluster' ? (cluster => {}) : ());
	my $redis = $t->redis;

	$redis = $redis->owner($redis->slot('mlc:events')) if $kind eq 'cluster';
	$t->sql("CREATE TABLE fence (n int); CREATE TABLE a (id int PRIMARY KEY); SELECT mlcache.attach('a', key => 'a:{id}')");
	$t->wait_applied;
	$t->wait_armed;

	# A batch that is sent once more would be scanned for twice.
	$t->set_relay_fault('relay-aside=skip');
	$redis->command('EVAL', "for i = 1, 5000 do redis.call('SET', KEYS[1] .. i, '') end", 1, '{mlc:events}');
	$redis->command('CONFIG', 'SET', 'slowlog-max-len', 100_000, 'slowlog-log-slower-than', 0);
	$redis->command('SLOWLOG', 'RESET');

	# With its leading star, it needs no second pattern for the results of fetch().
	$t->sql("SELECT mlcache.invalidate_pattern('*:a')");
	$t->wait_applied;

	my @commands = map { "@{ $_->[3] }" =~ /^(?:FCALL )?(mlc_purge|XADD) / }
	  reverse @{ $redis->command('SLOWLOG', 'GET', -1) };
	like("@commands", qr/^(mlc_purge ){5,}XADD$/, "$kind: a pattern is told after the last step of its scan");
	move_stream($t) if $kind eq 'cluster';
	news($t);
	refused_removal($t) if $kind eq 'single';
	enters_once($t, $kind);
	backlog($t) if $kind eq 'single';
	set_aside($t) if $kind eq 'single';
	$t->stop;
}

# The entries since the last call.
sub news
{
	my ($t) = @_;

	$t->wait_applied;
	my $entries = $t->redis->command('XRANGE', 'mlc:events', $t->{seen} // '-', '+');

	$t->{seen} = "($entries->[-1][0]" if @$entries;
	return map { +{ @{ $_->[1] } } } @$entries;
}

# How many entries repeat one of their key or are older, and how many keys they have.
sub faults_and_keys
{
	my (@events) = @_;
	my ($faults, %versions) = (0);

	for my $event (@events)
	{
		my $key = $event->{key} // $event->{op};

		$faults++ if $event->{version} le ($versions{$key} // '');
		$versions{$key} = $event->{version};
	}
	return [ $faults, scalar keys %versions ];
}

# The stream since the last call, with only the last event of each gap.
sub story
{
	my ($t) = @_;

	return join ' ', map { $_->{key} // $_->{pattern} // () } news($t);
}

# Redis refuses UNLINK, and takes the append behind it.  A reader may then copy the old entry again.
sub refused_removal
{
	my ($t) = @_;
	my $errors = sub { $t->sql('SELECT errors FROM mlcache.stat_servers') };
	my $before = $errors->();

	$t->redis->command(qw(ACL SETUSER default -unlink));
	$t->sql('INSERT INTO a VALUES (1)');
	$t->wait_for('three refusals', sub { $errors->() >= $before + 3 });
	$t->redis->command(qw(ACL SETUSER default +unlink));
	return is(story($t), 'a:1 * a:1', 'an event that came before its removal comes again, behind one gap');
}

# Lets the changes pile up, and returns a session that holds the relay when Redis has answered their first batch.
sub hold_first_batch
{
	my ($t, $change) = @_;

	$t->set_relay_fault('relay-before-applied=wait');
	my $turn = $t->hold('relay-turn');

	$t->wait_held('relay-turn');
	$change->();
	my $landing = $t->hold('relay-before-applied');

	$turn->quit;
	$t->wait_held('relay-before-applied');
	return $landing;
}

# Only this one ends.  If the next ended within the same commit, that would be given up.
sub end_relay
{
	my ($t, $holder) = @_;

	$t->sql('SELECT pg_terminate_backend(' . $t->running_relay . ')');
	$holder->quit;
	return $t->clear_fault;
}

# Pending deletions take a relay that connects back by a minute here.
sub enters_once
{
	my ($t, $kind) = @_;
	my $change = sub {
		$t->sql(<<'SQL');
UPDATE page SET n = n + 1;
UPDATE price SET n = n + 1 WHERE id = 1;
UPDATE slow SET n = n + 1;
BEGIN; UPDATE bulk SET n = n + 1; UPDATE bulk SET n = n + 1 WHERE id = 1; COMMIT;
UPDATE price SET n = n + 1;
SQL
	};
	my $reconnect = sub {
		my $before = $t->sql('SELECT sum(reconnects) FROM mlcache.stat_servers');
		my $master = $kind eq 'cluster' ? $t->redis->owner($t->redis->slot('mlc:events')) : $t->redis;

		$master->command('CLIENT', 'KILL', 'ID', $_) for $master->command('CLIENT', 'LIST') =~ /^id=(\d+) .*:relay:/mg;
		$t->wait_for('a new connection', sub { $t->sql('SELECT sum(reconnects) FROM mlcache.stat_servers') > $before });
	};
	my @cases = (
		[ 'a reconnection', sub { $change->(); $t->wait_applied; $reconnect->() } ],
		[ 'a relay that dies within a batch', sub { end_relay($t, hold_first_batch($t, $change)) } ],
		[ 'a crash', sub { $change->(); $t->wait_applied; $t->node->stop('immediate'); $t->node->start } ]);

	$t->clear_fault;
	$t->sql(<<'SQL');
CREATE TABLE page AS SELECT 1 id, 0 n;
CREATE TABLE slow AS SELECT 1 id, 0 n;
CREATE TABLE price AS SELECT generate_series(1, 600) id, 0 n;
CREATE TABLE bulk AS SELECT generate_series(1, 5000) id, 0 n;
ALTER TABLE page ADD PRIMARY KEY (id);
ALTER TABLE slow ADD PRIMARY KEY (id);
ALTER TABLE price ADD PRIMARY KEY (id);
ALTER TABLE bulk ADD PRIMARY KEY (id);
SELECT mlcache.attach('page', 'page:{id}', action => 'delete'), mlcache.attach('slow', 'slow:{id}', consistency => 'weak'),
	mlcache.attach('price', 'price:{id}', action => 'update'), mlcache.attach('bulk', 'bulk:{id}');
SQL
	$t->quiesce;
	$t->sql("ALTER SYSTEM SET mlcache.delete_delays = '50 s'");
	$t->set_relay_fault;
	my @all = news($t);

	for my $case (@cases)
	{
		$case->[1]->();
		my @events = news($t);

		push @all, @events;
		is_deeply(faults_and_keys(@events), [ 0, 5602 ], "$kind: every key is told once through $case->[0]");
	}
	is(faults_and_keys(grep { $_->{key} } @all)->[0], 0, "$kind: and none goes back");
	$t->set_relay_fault('relay-stream-once=skip');
	$reconnect->();
	isnt(scalar news($t), 0, "$kind: without the safeguard they come again");
	$t->set_relay_fault;
	news($t);
	return $kind eq 'cluster' ? hold_back($t) : ();
}

# The relay dies after the first batch of a backlog, which it has cut inside one of many commits.
# Smaller ones would take the shortcut past the replay, and never be cut.
sub backlog
{
	my ($t) = @_;

	$t->wait_applied;
	news($t);
	my $landing = hold_first_batch($t, sub { $t->sql(<<'SQL') });
DO $$BEGIN FOR i IN 0 .. 49 LOOP UPDATE bulk SET n = n + 1 WHERE (id - 1) / 100 = i; COMMIT; END LOOP; END$$
SQL
	my %state = @{ $t->redis->command('HGETALL', 'mlc:state:' . $t->ns) };

	cmp_ok(length(join '', @state{ grep { /^streamed \d/ } keys %state }), '<', 100 * 32,
		'the journal has only the events of the commit that was cut');
	end_relay($t, $landing);
	return is_deeply(faults_and_keys(news($t)), [ 0, 5000 ], 'and each key of the backlog is told once');
}

# The only event of a key must not come while its master still has the old entry.
sub hold_back
{
	my ($t) = @_;
	my $cluster = $t->redis;
	my $streamer = $cluster->owner($cluster->slot('mlc:events'));
	my $other = $cluster->other_master('mlc:events');
	my ($id) = grep { $cluster->owner($cluster->slot("price:$_")) == $other } 1 .. 600;
	my $length = $streamer->command('XLEN', 'mlc:events');

	$other->command('CLIENT', 'PAUSE', 600_000, 'WRITE');
	for my $round (1, 2)
	{
		my $version = substr $t->sql("UPDATE price SET n = n + 1 WHERE id = $id; SELECT mlcache.last_commit_version()"), -24;

		$t->wait_for('the batch', sub { $streamer->command('FCALL', 'mlc_state', 0, $t->ns)->[2] ge $version });
	}
	is($streamer->command('XLEN', 'mlc:events'), $length, 'the stream waits for a master that is set aside');
	$other->command('CLIENT', 'UNPAUSE');
	return is_deeply(faults_and_keys(news($t)), [ 0, 1 ], 'and then tells of its key');
}

# The stream of events has moved, but its hash slot has not yet.
sub move_stream
{
	my ($t) = @_;
	my $cluster = $t->redis;
	my ($to, $steps) = ($cluster->other_master('mlc:events'), 0);

	return $cluster->move_slot($cluster->slot('mlc:events'), $to, batch => 10_000, between => sub {
		return unless $steps++;
		for my $id (1, 3)
		{
			$t->sql("INSERT INTO a VALUES ($id); INSERT INTO a VALUES ($id + 1)");
			$t->wait_applied;
		}
		$to->command('ASKING');
		is(join(' ', grep { /^a:\d/ } map { @{ $_->[1] } } @{ $to->command('XRANGE', 'mlc:events', '-', '+') }),
			'a:1 a:2 a:3 a:4', 'events follow a stream that is on its way');
		lose_reply($t, $to);
	});
}

# The relay cannot know whether the stream's new node has appended a batch.
sub lose_reply
{
	my ($t, $to) = @_;
	my $position = $t->log_position;

	$t->set_relay_fault('relay-aside=skip,relay-stream-reply=skip');
	$t->sql('INSERT INTO a VALUES (5)');
	$t->wait_log(qr/The stream of events has moved/, $position);
	$t->set_relay_fault('relay-aside=skip');
	$t->wait_applied;
	$t->sql('INSERT INTO a VALUES (6)');
	$t->wait_applied;
	$to->command('ASKING');
	return like(join(' ', grep { /^(?:a:\d|\*)/ } map { @{ $_->[1] } } @{ $to->command('XRANGE', 'mlc:events', '-', '+') }),
		qr/a:4 a:5( \* a:5)+ a:6$/, 'a batch whose reply was lost there comes again behind a gap');
}

# The relay goes on without the server before it has written the stream.
sub set_aside
{
	my ($t) = @_;
	my $other = MlcRedis->new('other');
	my $url = $other->url;
	my $is = sub { $t->sql("SELECT $_[0] FROM mlcache.stat_servers WHERE server = 'other'") eq 't' };

	$other->start;
	$t->clear_fault;
	$t->sql("CREATE SERVER other FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url')");
	$t->wait_for('the other server', sub { $is->("state = 'armed'") });
	$t->wait_applied;
	$t->redis->freeze;
	my ($version) = $t->sql("SELECT mlcache.invalidate_pattern('b:*'); SELECT mlcache.last_commit_version()") =~ /(\w+)$/;
	$t->wait_for('the other server to go on', sub { $is->("applied >= '$version'") });
	$t->redis->thaw;
	$t->wait_applied;
	ok((grep { $_ eq 'b:*' } map { @{ $_->[1] } } @{ $t->redis->command('XRANGE', 'mlc:events', '-', '+') }),
		'a server that was set aside over a pattern is told of it, too');
	$other->stop;
}

done_testing();
