# The least rights in Redis for an application: each line is enough for its job,
# has no idle word, and lets nobody change the state or act as the relay.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcDatabase;
use MlcTest;
use Test::More;

my $t = MlcTest->new('application', bare => 1);
my $db = MlcDatabase->new($t, 'shop', server => "stream '100'");
my $redis = $t->redis;
my ($peek, $fill, $tags, $locks, $stream) = map { /^ACL SETUSER app (.*)/ } <DATA>;
my $id = 1;
my $index = 'mlc:tag:untidied:t:a';		# the relay would take its dead member out

# Only an entry that never expires is stored by MSET.
$db->change("CREATE TABLE product AS SELECT 1 AS id; SELECT mlcache.attach('product', key => 'product:{id}', ttl => '1000000 years')");
$db->change('UPDATE product SET id = 1');
$db->fill_outside('product:1', '{}');

# Does the job succeed with these rights, and is nothing refused on its way?
sub works
{
	my ($rights, $job) = @_;

	$redis->command('ACL', 'SETUSER', 'app', 'reset', split ' ', $rights);
	$redis->command('ACL', 'LOG', 'RESET');
	$redis->command('AUTH', 'app', 'secret');
	my $done = eval { $job->() };
	$redis->command('AUTH', 'default', '');
	return $done && !@{ $redis->command('ACL', 'LOG') };
}

sub call { return $redis->command('FCALL', @_) }

sub least
{
	my ($name, $base, $line, $job, $prepare) = @_;
	my $try = sub { $id++; $prepare->() if $prepare; works("$base $_[0]", $job) };

	ok($t->comes_true($name, sub { $try->($line) }), "$name: the line is enough");

	# Only some calls look at the eviction policy, or at the clock.
	is(join(' ', grep { !/^\+(info|time)$/ && $try->($line =~ s/ \Q$_\E(?=[ )]|$)//r) } $line =~ / ([+~%][^ )]+)/g),
		'', "$name: no word is idle");
}

least('reading', '', $peek, sub {
	$redis->command('GET', 'product:1');
	$redis->command('FCALL_RO', 'mlc_peek', 1, 'product:1', 'shop')->[0] eq 'hit';
});
least('filling', $peek, " $fill", sub {
	for my $ttl (0, 60000)
	{
		my $key = 'product:' . $id++;
		my $lease = call('mlc_get', 1, $key, 'mine', 60000, 'shop');

		call('mlc_mget', 1, $key, 'other', 60000, 'shop', 1);
		call('mlc_fill', 1, $key, 'mine', '{}', $ttl, @$lease[ 1, 1 ], $ttl ? 1 : 0, 'shop') eq 'ok' or return;
	}
	call('mlc_peek', 1, 'product:1', 'shop');
});
least('tags', "$peek $fill", $tags,
	sub { call('mlc_get_tagged', 2, "product:list:$id", $index, 'mine', 60000, 'shop', 0)->[0] eq 'lease' },
	sub { $redis->command('DEL', $index); $redis->command('ZADD', $index, 'inf', 'product:dead') });
least('locks', $peek, $locks, sub {
	call('mlc_lock', 0, 'shop', "a$id:b", 'one', 'X', 60000, 0);
	call('mlc_lock', 0, 'shop', "a$id", "two$id", 'X', 60000, 1000);
	call('mlc_lock_nowait', 0, 'shop', "two$id");
	call('mlc_renew', 0, 'shop', "a$id:b", 'one', 60000);
	call('mlc_unlock', 0, 'shop', "a$id:b", 'one');
});
least('the stream', $peek, " $stream", sub {
	call('mlc_state', 0, 'shop');
	$redis->command('XINFO', 'STREAM', 'mlc:events');
	$redis->command('XREAD', 'STREAMS', 'mlc:events', 0);
});

sub refused
{
	my ($rights, @command) = @_;
	my $answer;

	works($rights, sub { $answer = $redis->try(@command) });
	like(ref $answer eq 'SCALAR' ? $$answer : 'done', qr/^NOPERM/, "refused: @command");
}

refused($peek, split ' ') for 'SET mlc:{product:1} x', 'SET product:1 x';
refused("$peek $fill $tags $locks $stream", split ' ')
  for 'HSET mlc:state:shop applied 0', 'SET mlc:state:shop x', 'UNLINK mlc:state:shop',
  'SET mlc:{account:1} x', 'GET account:1', 'UNLINK mlc:tag:shop:t:a', 'UNLINK mlc:events',
  'FCALL mlc_arm 0 shop x', 'FCALL mlc_close 0 shop x', 'FCALL mlc_keep_shapes 0 shop',
  'FCALL mlc_invalidate 1 product:1 shop x', 'FUNCTION FLUSH';

$t->stop;
done_testing();

__DATA__
ACL SETUSER app on >secret resetkeys resetchannels -@all %R~product:* %R~mlc:{product:* %R~mlc:state:* +fcall_ro|mlc_peek +get +mget +hmget +time
ACL SETUSER app ~product:* ~mlc:{product:* ~mlc:mlc:{product:* +fcall|mlc_get +fcall|mlc_mget +fcall|mlc_fill +fcall|mlc_peek +set +mset +unlink
ACL SETUSER app (~product:* ~mlc:{product:* ~mlc:tag:* +fcall|mlc_get_tagged +zadd +zrem +zrangebyscore +zrandmember +pttl +exists +info)
ACL SETUSER app (~mlc:lock:* ~mlc:intent:* ~mlc:waits:* +fcall|mlc_lock +fcall|mlc_lock_nowait +fcall|mlc_renew +fcall|mlc_unlock +hget +hgetall +hset +hdel +pexpire +pttl +exists)
ACL SETUSER app %R~mlc:events +xread +xinfo|stream +fcall|mlc_state
