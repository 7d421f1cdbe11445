# The L1 of a standby serves strong keys under a hold and others by the stream:
# while it lags, while its follower hangs, and across a switch-over.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('near', no_tables => 1, server => "stream '1000'",
	conf => "mlcache.standby_wait = 3min\nmlcache.hold_time = 2s");
my $primary = $t->node;

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE a (id int PRIMARY KEY, n int);
CREATE TABLE e (LIKE a INCLUDING ALL);
INSERT INTO a SELECT g, 0 FROM generate_series(1, 300) g;
INSERT INTO e VALUES (1, 0), (2, 0);
SELECT mlcache.attach('a', key => 'a:{id}', consistency => 'strong');
SELECT mlcache.attach('e', key => 'e:{id}');
SQL
$t->quiesce;

my $standby = $t->new_standby('standby');
my $there = bless { node => $standby }, 'MlcTest';
my $s = MlcSession->new($there);

sub n { return $s->ask("SELECT coalesce(mlcache.get('$_[0]')::json->>'n', 'none')") }

sub in_l1
{
	my ($key) = @_;

	return $t->wait_for("$key in L1", sub { n($key); $s->ask('SELECT source FROM mlcache.last_read()') eq 'L1' });
}

sub pause_replay
{
	$s->ask('SELECT pg_wal_replay_pause()');
	$t->wait_for('the pause', sub { $s->ask('SELECT pg_get_wal_replay_pause_state()') eq 'paused' });
}

# A read gives up at once where the follower has had no hold for seconds.
sub n_patiently
{
	my ($key) = @_;
	my $n;

	$t->wait_for("a value of $key", sub { ($n = n($key)) !~ /this is a standby/ });
	return $n;
}

# ---------- strong keys ----------

is(n_patiently('a:1'), 0, 'a standby loads a strong key');
ok(in_l1('a:1'), 'and holds it');
$t->wait_for('the primary to name it',
	sub { n('a:1'); $t->sql("SELECT name FROM mlcache.lines('a:1')") =~ /^standby /m });
for ([ 'UPDATE a SET n = 1', 1 ], [ 'TRUNCATE a', 'none' ],
	[ 'SET synchronous_commit = off; INSERT INTO a SELECT g, 2 FROM generate_series(1, 300) g', 2 ])
{
	in_l1('a:1');
	$t->sql($_->[0]);
	is(n_patiently('a:1'), $_->[1], "no old copy after $_->[0]");
}
in_l1('a:1');
is($s->ask("SELECT sum((value::json->>'n')::int) FROM mlcache.mget(ARRAY("
		  . "SELECT 'a:' || generate_series(1, 301)) || '{e:1,NULL,a:7}')"), 602, 'many at once');
like(n('a:01'), qr/this is a standby/, 'what cannot be cached is not tried again and again');

in_l1('a:1');
$t->quiesce;
my $relay = $t->hold('relay-turn');

# With the relay held, what Redis calls applied does not give the lag away.
$t->set_fault('relay-turn=wait');
$t->wait_held('relay-turn');
$t->sql('INSERT INTO fence VALUES (0)');
$primary->wait_for_catchup($standby, 'replay', $primary->lsn('flush'));
pause_replay();
$t->sql('UPDATE a SET n = 3 WHERE id = 1');
$s->ask("SET mlcache.standby_wait = '300ms'");
like(n('a:1'), qr/this is a standby/, 'one that lags gives neither its copy nor its row');
$t->sql('UPDATE a SET n = 3 WHERE id = 300');
$s->ask("SET mlcache.fault_points = 'near-replay=skip'");
is(n_patiently('a:300'), 2, 'without the wait for replay it gives an old row');
$s->ask('RESET mlcache.fault_points');
$t->clear_fault;
$relay->quit;
$t->quiesce;
$t->wait_for('a fill', sub { $t->sql("SELECT mlcache.get('a:1')"); n('a:1') !~ /this is a standby/ });
in_l1('a:1');
is(n('a:1'), 3, 'but holds what the primary has loaded');
$s->ask('RESET mlcache.standby_wait; SELECT pg_wal_replay_resume()');

# Replay is going to remove a row that the snapshot of a report still sees.
{
	my $report = MlcSession->new($there);
	my $feedback = 'SELECT count(xmin) FROM pg_replication_slots WHERE slot_type = $$physical$$';
	my $advice = "SELECT ok FROM mlcache.check_setup() WHERE item = 'hot_standby_feedback'";

	is($there->sql($advice), '', 'check_setup() is silent about feedback that is on');
	$s->ask('ALTER SYSTEM SET hot_standby_feedback = off; ALTER SYSTEM SET max_standby_streaming_delay = -1;'
		  . 'SELECT pg_reload_conf()');
	$t->wait_for('the feedback to end', sub { $t->sql($feedback) == 0 });
	is($there->sql($advice), 't', '...and names it as advice when it is off');
	$report->ask('BEGIN; DECLARE old CURSOR FOR SELECT');
	$t->sql('DELETE FROM fence');
	$t->wait_for('replay to wait', sub {
		$t->sql('VACUUM (TRUNCATE off) fence');
		$there->sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'RecoveryConflictSnapshot'");
	});
	$s->ask("SET mlcache.standby_wait = '300ms'");
	like(n('a:302'), qr/this is a standby.*hot_standby_feedback = on/s, 'so does a read that fails');
	$s->ask("RESET mlcache.standby_wait; SET statement_timeout = '1500ms'");
	ok($t->wait_for('a read that waits', sub { n('a:302') =~ /statement timeout/ }),
		'a read waits for replay that waits for somebody else');
	$s->ask('RESET statement_timeout');
	$report->quit;
	$s->ask('ALTER SYSTEM RESET hot_standby_feedback; ALTER SYSTEM RESET max_standby_streaming_delay; SELECT pg_reload_conf()');
	$t->wait_for('the feedback', sub { $t->sql($feedback) == 1 });
	is(n_patiently('a:302'), 'none', '...and is answered after that');
}

# ---------- eventual keys ----------

$t->wait_for('a hit', sub { n('e:1'); $s->ask('SELECT source FROM mlcache.last_read()') =~ /^L[12]$/ });
n('e:1');
is($s->ask('SELECT source FROM mlcache.last_read()'), 'L2', 'an eventual key comes from Redis by default');
$s->ask('ALTER SYSTEM SET mlcache.standby_l1_eventual = on; SELECT pg_reload_conf()');
ok(in_l1('e:1'), 'it is kept on request');
$t->sql('UPDATE e SET n = 1 WHERE id = 1');
ok($t->comes_true('the change', sub { n('e:1') eq 1 }), 'until the stream names it');

# The event is trimmed before anybody can read it.
$t->quiesce;
in_l1('e:1');
$t->redis->command(@$_) for ['MULTI'], [ 'SET', 'e:1', '{"n":"new"}' ],
  [qw(XADD mlc:events * op update key e:1)], [qw(XADD mlc:events MAXLEN 1 * op update key e:2)], ['EXEC'];
ok($t->comes_true('L1 to be emptied', sub { n('e:1') eq 'new' }), 'or has a gap');

# A consumer deletes the event, while an older one stays.
for my $others (0, 1)
{
	in_l1('e:1');
	$t->redis->command('EVAL', <<'LUA', 0, $others);
local function add(key) return redis.call('XADD', 'mlc:events', '*', 'op', 'update', 'key', key) end
redis.call('SET', 'e:1', '{"n":"deleted ' .. ARGV[1] .. '"}')
redis.call('XDEL', 'mlc:events', add('e:1'))
if ARGV[1] == '1' then add('e:2') end
LUA
	ok($t->comes_true('L1 to be emptied', sub { n('e:1') eq "deleted $others" }), "or lacks a deleted event before $others others");
}

in_l1('e:1');
$t->sql("SELECT mlcache.invalidate_pattern('e:*')");
ok($t->comes_true('the row', sub { n('e:1') eq 1 }), 'a pattern removes it');

$t->redis->command(qw(CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 10000));
$t->redis->command('MULTI');
$t->redis->command(qw(XADD mlc:events * op update key e:2 payload), 'x' x 200_000) for 1 .. 20;
my $first = $t->redis->command('EXEC')->[0];
my @reads;
$t->wait_for('their second page', sub {
	@reads = grep { $_->[0] eq 'XREAD' } map { $_->[3] } @{ $t->redis->command(qw(SLOWLOG GET -1)) };
	return grep { $_->[-1] ge $first } @reads;
});
is(join(' ', grep { $_ > 10 } map { $_->[2] } @reads), '', 'wide events are read in short pages');
$t->redis->command(qw(CONFIG SET slowlog-log-slower-than -1));

# ---------- a follower that hangs ----------

in_l1('a:1');
my $follower = $there->hold('follower-turn');

$there->set_fault('follower-turn=wait');
$t->wait_for('the follower to hang', sub { n('e:2'); $there->is_held('follower-turn') });
$t->sql('UPDATE a SET n = 4 WHERE id = 1');
$s->ask('SET mlcache.standby_wait = 0');
like(n('a:1'), qr/this is a standby/, 'sessions see by themselves that the hold is over');
$s->ask('RESET mlcache.standby_wait');
$there->clear_fault;
$follower->quit;
is(n_patiently('a:1'), 4, 'another follower takes over');

# ---------- switch-over ----------

in_l1('a:1');
$primary->stop;
$standby->promote;
$t->{node} = $standby;
is(n('a:1') . $s->ask("SELECT source = 'L1' FROM mlcache.last_read()"), '4f', 'a promotion ends the copies');
$t->sql('UPDATE a SET n = 5 WHERE id = 1');
in_l1('a:1');
is(n('a:1'), 5, 'and L1 is that of a primary');
$s->quit;

$t->follow($primary, 'back');
$primary->set_standby_mode;
$primary->start;
$there->{node} = $primary;
$s = MlcSession->new($there);
in_l1('a:1');
$t->sql('UPDATE a SET n = 6 WHERE id = 1');
is(n_patiently('a:1'), 6, 'the old primary is a near cache of the new one');

# ---------- a late relay ----------

$s->ask('ALTER SYSTEM SET mlcache.standby_l1_eventual = on; SELECT pg_reload_conf()');
$t->set_relay_conf('mlcache.read_set_timeout = 1s');
$t->quiesce;
in_l1('e:1');
my $late = $t->hold('relay-turn');

$t->wait_held('relay-turn');
$t->sql('UPDATE e SET n = 6 WHERE id = 1');
$t->is_soon(sub { n('e:1') }, 6, 'no line outlives a late relay');
$late->quit;
$t->clear_fault;

# ---------- an ACL that lacks a command ----------

in_l1('e:1');
$t->redis->command(qw(ACL SETUSER default -xinfo));
$there->wait_log(qr/HINT: .*Add to the Redis user.* \+xinfo\|stream/);
$t->apply('UPDATE e SET n = 7 WHERE id = 1');
$t->is_soon(sub { n('e:1') }, 7, 'a standby that may not count events says so, and keeps no copies');

$s->quit;
$primary->stop;
$t->stop;
done_testing();
