# An event enters the stream only when it has been applied.  Otherwise a cache that
# follows the stream would drop its copy and read the old entry again.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcRedis;
use MlcTest;
use Test::More;

for my $kind (qw(single cluster))
{
	my $t = MlcTest->new("stream_$kind", no_tables => 1, server => "stream '1000'",
		$kind eq 'cluster' ? (cluster => {}) : ());
	my $redis = $t->redis;

	$redis = $redis->owner($redis->slot('mlc:events')) if $kind eq 'cluster';
	$t->sql("CREATE TABLE fence (n int); CREATE TABLE a (id int PRIMARY KEY); SELECT mlcache.attach('a', key => 'a:{id}')");
	$t->wait_applied;
	$t->wait_armed;

	# A batch that is sent once more would show in the stream twice.
	$t->set_relay_fault('relay-aside=skip');
	$redis->command('EVAL', "for i = 1, 5000 do redis.call('SET', KEYS[1] .. i, '') end", 1, '{mlc:events}');
	$redis->command('CONFIG', 'SET', 'slowlog-max-len', 100_000, 'slowlog-log-slower-than', 0);
	$redis->command('SLOWLOG', 'RESET');
	$t->sql("SELECT mlcache.invalidate_pattern('a:*')");
	$t->wait_applied;

	my @commands = map { "@{ $_->[3] }" =~ /^(?:FCALL )?(mlc_purge|XADD) / }
	  reverse @{ $redis->command('SLOWLOG', 'GET', -1) };
	like("@commands", qr/^(mlc_purge ){5,}XADD$/, "$kind: a pattern is told after the last step of its scan");
	set_aside($t) if $kind eq 'single';
	move_stream($t) if $kind eq 'cluster';
	$t->stop;
}

# The stream has moved, but its hash slot has not yet.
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
	});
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
