# When the flusher lets the changes in Redis add up for longer, and when it does not.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('buffer_ripens', no_tables => 1, buffer => 1);
my ($redis, $ns) = ($t->redis, $t->ns);
my ($holder, $next, $asker) = map { MlcSession->new($t) } 1 .. 3;
my $lock = "(classid, objid) FROM mlcache.fault_lock('buffer-turn')";
my $sent = 0;

sub waiting { return $t->sql("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted") }
sub pending { return $sent - $t->sql('SELECT coalesce(sum(n), 0) FROM counter') }

# The next holder queues behind the flusher, which therefore takes exactly one turn.
sub turn
{
	$next->begin("SELECT pg_advisory_lock$lock");
	$t->wait_for('the queue for the lock', sub { waiting() == 2 });
	$holder->ask("SELECT pg_advisory_unlock$lock");
	$next->ask('SELECT 1');
	($holder, $next) = ($next, $holder);
	$t->wait_held('buffer-turn');
	return pending();
}

sub configure
{
	my ($longest, $keys) = @_;

	$t->set_conf("mlcache.flush_interval_max = $longest\nmlcache.buffer_keys = $keys\n"
		  . "mlcache.fault_points = 'buffer-turn=wait'");
	$t->wait_for('the settings', sub {
		$t->sql("SELECT current_setting('mlcache.flush_interval_max'), current_setting('mlcache.buffer_keys')")
		  eq "$longest|$keys" });
	$t->wait_held('buffer-turn');
	turn() for 1, 2;
}

sub change
{
	my ($keys, $times) = @_;

	$redis->command('FCALL', 'mlc_merge', 1, "c:$_", $ns, n => 1) eq 'ok' or die 'not taken'
	  for (1 .. $keys) x $times;
	$sent += $keys * $times;
}

$t->sql(<<'SQL');
CREATE TABLE counter (id int PRIMARY KEY, n bigint);
SELECT mlcache.attach('counter', key => 'c:{id}', merge => '{"n": "sum", "insert": true}');
SQL
$t->wait_for('Redis to take changes',
	sub { $redis->try('FCALL', 'mlc_merge', 1, 'c:1', $ns, n => 0) eq 'ok' });
$holder->ask("SELECT pg_advisory_lock$lock");
configure('1h', 10000);

change(200, 2);
is(turn(), 400, 'changes wait while they keep coming for the same keys');
change(1, 1);
is(turn(), 401, '...turn after turn');
is($t->sql("SELECT mlcache.get('c:1')::json ->> 'n'"), 3, '...and are shown meanwhile');
is(turn(), 0, 'they are applied when no more have come');

change(50, 2);
is(turn(), 0, 'those of few keys do not wait');
change(200, 1);
is(turn(), 0, 'nor do those that are all for different keys');
change(200, 10);
is(turn(), 0, 'nor those that have saved nine writes of ten');

$asker->begin("SELECT mlcache.flush('counter')");
$t->wait_for('flush() to ask', sub {
	$t->sql("SELECT 1 FROM pg_stat_activity WHERE query LIKE 'SELECT mlcache.flush%' AND wait_event = 'Extension'") });
change(200, 2);
is(turn(), 400, 'a turn that began before flush() may let them wait');
change(1, 1);
is(turn(), 0, 'the next one does not');
$asker->ask('SELECT 1');

configure('1h', 400);
change(200, 2);
is(turn(), 0, 'they do not wait in a buffer that is filling');
configure(0, 10000);
change(200, 2);
is(turn(), 0, 'nor for longer than mlcache.flush_interval_max');

$_->quit for $holder, $next, $asker;
done_testing();
