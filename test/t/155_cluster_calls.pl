# A session calls each master of a Redis Cluster once for all its keys, in mget and in strong
# commits.  Keys that have moved, or are on their way, are read and marked all the same.
# A request for a lock waits while the slot of the locks is on its way.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use List::Util qw(sum0);
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('cluster_calls', no_tables => 1, cluster => { replicas => 0 },
	buffer => 1, conf => "mlcache.l1_size = 0\nmlcache.flush_interval = 1000s");
my $cluster = $t->redis;

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE e (id int PRIMARY KEY, n int);
CREATE TABLE s (LIKE e INCLUDING ALL);
CREATE TABLE u (LIKE e INCLUDING ALL);
CREATE TABLE m (LIKE e INCLUDING ALL);
INSERT INTO s SELECT generate_series(1, 2000), 0;
INSERT INTO e SELECT * FROM s WHERE id <= 100;
INSERT INTO u TABLE e;
INSERT INTO m TABLE e;
SELECT mlcache.attach('e', key => 'e:{id}');
SELECT mlcache.attach('s', key => 's:{id}', consistency => 'strong');
SELECT mlcache.attach('u', key => 'u:{id}', consistency => 'strong', action => 'update');
SELECT mlcache.attach('m', key => 'm:{id}', merge => '{"n": "sum", "insert": true}');
SQL
$t->quiesce;

my ($writer, $reader) = map { MlcSession->new($t) } 1 .. 2;

sub keys_of { return "ARRAY(SELECT '$_[0]:' || generate_series(1, $_[1]))" }

# The sum of n in the first rows, as mget shows them.
sub shown { return $reader->ask("SELECT sum((value::json ->> 'n')::int) FROM mlcache.mget(" . keys_of(@_) . ')') }

sub cached { my ($table, $count) = @_; return scalar grep { $t->look_up("$table:$_") =~ /^[{]/ } 1 .. $count }
sub cache { my @keys = @_; return $t->wait_for("@keys in Redis", sub { shown(@keys); cached(@keys) == $keys[1] }) }

sub marked
{
	my ($table, $count) = @_;

	return sum0 map { scalar grep { /=0$/ } $cluster->copies("mlc:{$table:$_}") } 1 .. $count;
}

sub calls { return sum0 map { ($_->info('commandstats', 'cmdstat_fcall') // '') =~ /^calls=(\d+)/ } $cluster->masters }

# The relay and the monitor call functions too, so the work is repeated until it is alone.
sub costs_at_most
{
	my ($limit, $work, $name) = @_;

	return $t->ok_soon(sub { my $before = calls(); $work->() && calls() - $before <= $limit }, $name);
}

# Runs the code while the statement stands between its marks and its commit.
sub during_commit
{
	my ($statement, $code) = @_;
	my $holder = $t->hold('strong-after-quarantine');

	$writer->begin("SET mlcache.fault_points = 'strong-after-quarantine=wait'; $statement");
	$t->wait_held('strong-after-quarantine');
	$code->();
	$holder->quit;
	return $writer->ask('RESET mlcache.fault_points');
}

# ---------- what it costs ----------

$t->sql('UPDATE e SET n = id');
$t->quiesce;
cache('e', 100);
costs_at_most(12, sub { shown('e', 100) == 5050 }, '100 hits take two calls at each master');

my $next = 1000;

costs_at_most(115, sub {
	$next += 100;
	$reader->ask("SELECT count(value) FROM mlcache.mget(ARRAY(SELECT 'e:' || generate_series($next, $next + 99)))") == 0;
}, '100 misses take one more, and their fills');

for my $id (1 .. 20)
{
	$t->wait_for('Redis to take a change', sub { $cluster->try('FCALL', 'mlc_merge', 1, "m:$id", $t->ns, n => $id) eq 'ok' });
}
costs_at_most(20, sub { shown('m', 100) == 210 }, 'what is pending takes one call at each master');

costs_at_most(30, sub { $writer->ask('UPDATE s SET n = 0 WHERE id <= 100') eq '' }, '100 strong rows share their calls');

# ---------- strong commits in a settled cluster ----------

cache('s', 40);
is(during_commit('UPDATE s SET n = 1', sub {
	is(sum0(map { scalar @{ $_->command('KEYS', 'mlc:{s:*') } } $cluster->masters), 2000, 'each of 2,000 keys has a guard');
	is(marked('s', 40) . ' ' . cached('s', 40), '40 0', 'which is a mark, without an entry');
}), '', 'the commit succeeds');
is(shown('s', 2000), 2000, 'and is shown at once');

# The relay would end the marks too, and store the rows.
my $relay = $t->hold('relay-turn');

cache('u', 20);
$t->set_fault('relay-turn=wait');
$t->wait_held('relay-turn');
for my $rows (20, 40)
{
	$writer->ask("UPDATE s SET n = 2 WHERE id <= $rows");
	$t->is_soon(sub { marked('s', $rows) }, 0, "the release of $rows rows ends their marks");
}
$writer->ask('UPDATE u SET n = id WHERE id <= 20');
$t->is_soon(sub { cached('u', 20) }, 20, 'a release writes rows through');
is(shown('u', 20), 210, 'each under its own key');
like(during_commit('UPDATE u SET n = 99 WHERE id <= 20', sub {
	$t->sql(q{SELECT pg_cancel_backend(pid) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted
		AND pid IN (SELECT pid FROM pg_stat_activity WHERE backend_type = 'client backend')});
}), qr/canceling/, 'a commit is cancelled behind its marks');
$t->is_soon(sub { marked('u', 20) . ' ' . cached('u', 20) }, '0 0', 'its release ends them, and stores nothing');
is(shown('u', 20), 210, 'so the rows are as before');

# ---------- a master stops serving in the middle of a look ----------

for my $checked (0, 1)
{
	my $holder = $t->hold('get-in-look');
	my $faults = 'get-one-packet=skip,get-in-look=wait' . ($checked ? '' : ',get-epoch=skip');
	my $master = ($cluster->masters)[$checked];
	my @keys = (grep { $cluster->owner($cluster->slot($_)) == $master } map { "e:$_" } 1 .. 30)[ 0 .. 2 ];

	$reader->begin("SET mlcache.fault_points = '$faults'; SELECT count(*) FROM mlcache.mget('{"
		  . join(',', @keys) . "}') WHERE value LIKE '%wrong%'");
	$t->wait_held('get-in-look');
	$master->command('PING');
	$master->command('FCALL', 'mlc_close', 0, $t->ns, 'test');
	$master->command('SET', $keys[0], '{"n": "wrong"}');
	$holder->quit;
	is($reader->ask('RESET mlcache.fault_points'), $checked ? 0 : 1,
		$checked ? 'what a master holds once it is disarmed is no hit' : 'without the epoch it would be');
	$master->command('UNLINK', $keys[0]);
}
$t->clear_fault;
$relay->quit;
$t->sql('UPDATE s SET n = 0');
$t->wait_applied;

# ---------- slots move ----------

sub begin_move
{
	my ($slot, $to, @keys) = @_;
	my $from = $cluster->owner($slot);

	$to->command('CLUSTER', 'SETSLOT', $slot, 'IMPORTING', $from->{id});
	$from->command('CLUSTER', 'SETSLOT', $slot, 'MIGRATING', $to->{id});
	$from->command('MIGRATE', '127.0.0.1', $to->{port}, $_, 0, 60_000) for @keys;
	return [ $slot, $to ];
}

# Of s:11 to s:14 nothing, the entry, the guard and both have gone.  s:15 has moved for good.
cache('s', 20);
$cluster->move_slot($cluster->slot('s:15'), $cluster->other_master('s:15'));

my @moves = map { begin_move($cluster->slot($_->[0]), $cluster->other_master($_->[0]), @$_[ 1 .. $#$_ ]) }
  ['s:11'], [ 's:12', 's:12' ], [ 's:13', 'mlc:{s:13}' ], [ 's:14', 's:14', 'mlc:{s:14}' ];

is(shown('s', 20), 0, 'keys on their way are read');

# Redis 8 looks for a key of a slot that is leaving in the slot of the command before.
my $before = $cluster->owner($cluster->slot('s:11'));
my ($neighbor) = grep { $cluster->owner($cluster->slot($_)) == $before } map { "s:$_" } 1 .. 10;

is($before->command('FCALL', 'mlc_mget_across', 0, 2, $neighbor, 's:11', 'look', 1, $t->ns)->[1][0], 'hit',
	'one that is still here is a hit behind another slot\'s');

for my $follows (0, 1)
{
	my $skip = $follows ? '' : 'strong-elsewhere=skip,';
	my $holder = $t->hold('strong-after-quarantine');

	$writer->begin("SET mlcache.fault_points = '${skip}link-generation=skip,strong-after-quarantine=wait'; UPDATE s SET n = 3 WHERE id <= 20");
	$t->wait_held('strong-after-quarantine');
	is(marked('s', 20) == 20 ? 1 : 0, $follows, $follows ? 'every key is marked where its guard is' : 'some need a redirection');
	$holder->quit;
	is($writer->ask('RESET mlcache.fault_points'), '', 'the commit succeeds');
}
is(shown('s', 20), 60, 'and is shown at once');
$cluster->move_slot(@$_) for @moves;
$t->is_soon(sub { marked('s', 20) }, 0, 'no mark is left after the moves');
cache('s', 20);
is(shown('s', 20), 60, 'and all keys are cached again');

$cluster->move_slot($cluster->slot('m:1'), $cluster->other_master('m:1'));
$t->wait_for('Redis to take a change', sub { $cluster->try('FCALL', 'mlc_merge', 1, 'm:1', $t->ns, n => 1000) eq 'ok' });
cmp_ok(shown('m', 100), '>=', 1000, 'what is pending at the new master of a key is shown');

# ---------- the slot of the locks moves ----------

my $locks = $t->sql('SELECT mlcache.lock_namespace()');
my $route = "mlc:lock:$locks";
my $moving = qr/^08006 .*hash slot of the locks is moving/;

# A program's call, which follows a redirection.  Returns the first word of the answer, or the error.
sub program
{
	my ($move, $function, @args) = @_;
	my @call = ('FCALL', $function, 1, $route, $locks, @args);
	my $reply = $cluster->try(@call);

	if (ref $reply eq 'SCALAR' && $$reply =~ /ASK /)
	{
		$move->[1]->command('ASKING');
		$reply = $move->[1]->try(@call);
	}
	return ref $reply eq 'ARRAY' ? $reply->[0] : ref $reply ? $$reply : $reply;
}

sub take { return program($_[0], 'mlc_lock', $_[1], 'program', 'X', 86_400_000, $_[2]) }
sub move_locks { return begin_move($cluster->slot($route), $cluster->other_master($route), @_) }
sub lock_sql { return "SELECT mlcache.lock_acquire('$_[0]', ttl => '1 day', wait => '$_[1]') > 0" }
sub outcome { return $_[0]->ask("$_[1];\n\\echo :SQLSTATE :LAST_ERROR_MESSAGE") }

# Waits until the session has been refused more often than one exchange allows.
sub begin_refused
{
	my ($session, $sql) = @_;
	my $from = $cluster->owner($cluster->slot($route));
	my $failures = sub { ($from->info('commandstats', 'cmdstat_fcall') =~ /failed_calls=(\d+)/)[0] };
	my $before = $failures->();

	$session->begin($sql);
	return $t->wait_for('refusals', sub { $failures->() > $before + 6 });
}

is($writer->ask(lock_sql('held', 0)), 't', 'a lock is held');

my $move = move_locks();

begin_refused($reader, lock_sql('free', '1 day'));
is($writer->ask("SELECT mlcache.lock_renew('held') > now()"), 't', 'it is renewed while its keys are there');
$cluster->move_slot(@$move);
is($reader->ask(''), 't', 'a request waits for the end of the move');

# A session that holds a lock tells Redis before it queues behind another.  Some of the keys exist.
is(take(undef, 'free', 86_400_000), 'busy', 'a lock has moved with its slot');
$move = move_locks();
begin_refused($reader, lock_sql('held', '1 day'));
unlike(join(' ', @{ $cluster->command('HKEYS', "mlc:waits:$locks") }), qr/pg-/, 'a wait that is refused leaves no record');
$cluster->move_slot(@$move);
$writer->ask("SELECT mlcache.lock_release('held')");
is($reader->ask(''), 't', 'that request waits for the move and for the holder');

# Every key that a request for "path" looks at exists, and one that it would write has gone.
is($writer->ask(lock_sql('tree:leaf', 0)), 't', 'a lock below a path is held');
is(program(undef, 'mlc_lock', $_, 'sharer', 'S', 86_400_000, 0), 'ok', "a program shares $_") for 'path', 'path:below';
$move = move_locks("mlc:intent:$locks|", "mlc:intent:$locks|tree");
like(outcome($writer, "SELECT mlcache.lock_acquire('path', shared => true, wait => '$_')"),
	$moving, "a wait of $_ ends with an error") for '0', '50 ms';
$cluster->owner($move->[0])->try('FCALL', 'mlc_lock', 0, $locks, 'path', 'program', 'S', 86_400_000, 0);
is_deeply($cluster->command('HKEYS', "mlc:lock:$locks|path"), ['sharer'], 'a request that is refused writes nothing');
like(outcome($writer, "SET lock_timeout = 50; " . lock_sql($_, '1 day')), $moving, "lock_timeout ends the wait for $_")
  for 'other', 'held';
like(outcome($writer, "RESET lock_timeout; SELECT mlcache.lock_release('tree:leaf')"), $moving, 'a release is refused');
is(take($move, $_, 1000), 'busy', "a program that waits for $_ is to ask again") for 'held', 'other';
like(take($move, 'other', 0), qr/hash slot of the locks is moving/, 'its last try is an error');
$cluster->move_slot(@$move);
$t->is_soon(sub { take(undef, 'tree', 0) }, 'ok', 'the keeper completes the release after the move');
is(take(undef, 'other', 0), 'ok', 'no request has left a lock behind');
is($reader->ask("SELECT mlcache.lock_release('held'), mlcache.lock_release('free')"), '|', 'and none was lost');

# ---------- a master becomes a replica ----------

my $old = ($cluster->masters)[0];
my $new = $cluster->add_node;

$new->command('CLUSTER', 'REPLICATE', $old->{id});
$cluster->wait_ok(1);
$new->command('CLUSTER', 'FAILOVER', 'TAKEOVER');
$t->wait_for('the failover', sub { !grep { !MlcCluster::knows_master($_, $new) } $cluster->running });
$t->wait_for('the old master to follow', sub { $old->info('replication', 'role') eq 'slave' });
$t->wait_for('the new master', sub { $t->sql("SELECT state FROM mlcache.stat_nodes WHERE node LIKE '%:$new->{port}'") eq 'armed' });
is(during_commit('UPDATE s SET n = 4 WHERE id <= 20', sub { is(marked('s', 20), 20, 'a commit finds the new master') }),
	'', 'and succeeds');
cache('s', 20);
is(shown('s', 20), 80, 'so does mget');

$_->quit for $writer, $reader;
$t->stop;
done_testing();
