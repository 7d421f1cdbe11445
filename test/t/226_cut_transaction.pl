# A large transaction is sent in parts.  A server that fails at the first part, and
# is back before the last one has gone out, must get all of it again.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcRedis;
use MlcTest;
use Test::More;

my $t = MlcTest->new('cut', no_tables => 1);
my $redis = $t->redis;
my $slow = MlcRedis->new('slow');

$slow->start;
$t->sql("CREATE SERVER slow FOREIGN DATA WRAPPER mlcache OPTIONS (url '" . $slow->url . "', $TIMEOUTS)");
$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE item (id int PRIMARY KEY, n int);
INSERT INTO item SELECT g, 0 FROM generate_series(1, 5000) g;
SELECT mlcache.attach('item', key => 'item:{id}');
SQL

# How many copies outlive an UPDATE of all rows.  The slow server keeps its first
# part in flight, so that the second waits while the other server reconnects.
sub stale_copies
{
	my ($holder, $log);

	$t->set_relay_fault('relay-before-send=wait', @_);
	$t->wait_armed('slow');
	$t->quiesce;
	$redis->command('MSET', map { ("item:$_", 'old') } 1 .. 5000);
	$holder = $t->hold('relay-before-send');
	$t->sql('UPDATE item SET n = n + 1');
	$t->wait_held('relay-before-send');
	$log = $t->log_position;
	$redis->command(qw(CLIENT KILL TYPE normal SKIPME yes));
	$slow->freeze;
	$holder->quit;
	$t->wait_log(qr/server "redis" is connected/, $log);
	$slow->thaw;
	$t->wait_applied;
	return scalar @{ $redis->command('KEYS', 'item:*') };
}

is(stale_copies(), 0, 'every part arrives');
is(stale_copies('relay-finish-cut=skip'), 0, 'also if the relay reconnects before the first part has landed');
$t->ok_soon(sub { stale_copies('relay-finish-cut=skip', 'relay-rewind-cut=skip') > 0 }, 'without the safeguard a part is lost');

$t->stop;
done_testing();
