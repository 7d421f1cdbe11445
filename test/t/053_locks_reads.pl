# What the holder of a lock reads and commits: all that earlier holders have committed,
# beside a relay that is held or killed, and nothing once the lock is lost.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('locks_reads', no_deadline => 1, no_tables => 1, conf => 'restart_after_crash = on');

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE wallet (id int PRIMARY KEY, n int);
INSERT INTO wallet VALUES (1, 0);
SELECT mlcache.attach('wallet', key => 'wallet:{id}', stale => '1 h'), mlcache.watch('wallet'),
	mlcache.attach('wallet', key => 'weak:{id}', consistency => 'weak', action => 'update');
SQL

my %reads = (
	get => q{mlcache.get('wallet:1')::json},
	weak => q{mlcache.get('weak:1')::json},
	mget => q{(SELECT value::json FROM mlcache.mget('{wallet:1}'))},
	fetch => q{mlcache.fetch('all', 'TABLE wallet') -> 0},
	query => q{mlcache.query('TABLE wallet') -> 0});

sub deposit
{
	my ($read) = @_;

	return "BEGIN; SELECT mlcache.lock_acquire_xact('wallet:1', wait => '$PATIENCE s');"
	  . " SELECT $read ->> 'n' AS n \\gset\nUPDATE wallet SET n = :n + 10; COMMIT;\n";
}

# Caches an empty wallet, and holds the relay until the session that is returned ends.
sub hold_relay
{
	my @more = @_;

	$t->sql($_) for q{UPDATE wallet SET n = 0; SELECT mlcache.invalidate('all'), mlcache.set('count', '0')}, @more;
	$t->quiesce;
	$t->sql(join '', map { "SELECT $_;" } values %reads);
	my $holder = $t->hold('relay-turn');

	$t->wait_held('relay-turn');
	return $holder;
}

$t->set_relay_fault;
for my $name (sort keys %reads)
{
	my $holder = hold_relay();

	$t->sql("SET mlcache.fault_points = 'lock-barrier=skip';" . deposit($reads{$name}) x 2);
	is($t->sql('SELECT n FROM wallet'), 20, "$name: two deposits beside a relay that is held");
	$t->sql("SET mlcache.fault_points = 'lock-barrier=skip,read-locked=skip';" . deposit($reads{$name}));
	is($t->sql('SELECT n FROM wallet'), 10, "$name: without the safeguard they are lost");
	$holder->quit;
}

# ---------- a holder that reads over another connection ----------

sub fcall { my @args = @_; return $t->redis->command('FCALL', @args) }
sub peek { return fcall('mlc_peek', 1, 'wallet:1', $t->ns)->[0] }

for my $names ([ 'a', 'a' ], [ 'b', 'b:1' ], [ 'c:1', 'c' ])
{
	my $holder = hold_relay();
	my $take = "SELECT mlcache.lock_acquire_xact('$names->[1]')";

	$t->sql("BEGIN; SELECT mlcache.lock_acquire_xact('$names->[0]'); UPDATE wallet SET n = 10; COMMIT");
	$t->sql("SELECT mlcache.lock_acquire_xact('other than @$names'); SET mlcache.fault_points = 'lock-barrier=skip'; $take");
	is(peek(), 'hit', "@$names: other locks cost no hit, nor does this one without the safeguard");
	$t->sql($take);
	is_deeply(
		[   peek(), $t->look_up('wallet:1'),
			fcall('mlc_mget', 1, 'wallet:1', 'look', 1, $t->ns)->[0][0],
			fcall('mlc_look', 0, $t->ns) ],
		[ ('unarmed') x 3, [] ],
		"@$names: Redis gives the next holder no old row");
	$holder->quit;
	$t->is_soon(\&peek, 'miss', "@$names: it serves again when it has the change");
}

{
	$t->sql(q{SELECT mlcache.attach('wallet', tag => 'wallets');
		SELECT mlcache.set('same', 'x', tags => '{n:1}'), mlcache.set('tagged', 'x', tags => '{t}'),
			mlcache.set('fenced', 'x'), mlcache.set('locked', 'x')});
	my $holder = hold_relay(q{SELECT mlcache.set('ruled', 'x', tags => '{wallets}')});
	my $reader = MlcSession->new($t);

	$reader->ask(q{SET mlcache.synchronous_apply_timeout = 1; SELECT mlcache.get('count');});
	$t->sql(q{UPDATE wallet SET n = 10; SELECT mlcache.set('count', '1'), mlcache.invalidate_tag('t')});
	$t->sql(q{SELECT mlcache.lock_acquire('wallet'); SELECT mlcache.set('locked', 'y'); SELECT mlcache.lock_release('wallet');
		SELECT mlcache.fence_check('wallet', mlcache.lock_token()), mlcache.set('fenced', 'y')});
	fcall('mlc_lock', 0, $t->ns, 'wallet', 'program', 'X', 3600000, 0);
	my $fence = "FROM mlcache.fence_check('wallet', " . $t->sql('SELECT mlcache.lock_token()') . ');';

	is($reader->ask("SELECT $reads{$_} ->> 'n';"), 10, "$_: current under a program's lock") for sort keys %reads;
	like($reader->ask("SELECT mlcache.get('$_') $fence"), qr/free key under a lock/, "$_ is refused there") for qw(count tagged ruled);
	is($reader->ask("SELECT mlcache.get('same'), mlcache.get('unset') $fence"), 'x|', 'free keys that have not changed are not');
	is($reader->ask(q{SELECT mlcache.get('count');}), 0, 'nor is one that no holder wrote, for a reader without a lock');
	like($reader->ask("SELECT mlcache.get('$_');"), qr/free key under a lock/, "$_: one that a holder wrote is") for qw(locked fenced);
	$t->sql(q{SELECT mlcache.detach('wallet', tag => 'wallets')});
	like($reader->ask("SELECT mlcache.get('ruled') $fence"), qr/free key under a lock/, 'a rule that is gone still counts');
	fcall('mlc_unlock', 0, $t->ns, 'wallet', 'program');
	$t->is_soon(sub { $reader->ask(q{SELECT mlcache.get('locked');}) }, 'x', 'nobody is refused while no lock is held');
	$_->quit for $reader, $holder;
	$t->quiesce;
	fcall('mlc_get', 1, 'wallet:1', 'loader', 500, $t->ns);
	is($t->sql("SELECT $reads{get} ->> 'n'"), 10, 'no stale copy is served from before a lock');
}

# ---------- free keys ----------

my $session = MlcSession->new($t);

$t->sql(q{SELECT mlcache.attach('wallet', tag => 'of:{id}')});
my $holder = hold_relay(q{SELECT mlcache.set('ruled', 'x', tags => '{of:1}')});

like(
	$session->ask(q{UPDATE wallet SET n = 1; BEGIN; SET LOCAL mlcache.synchronous_apply_timeout = 1;
		SELECT mlcache.lock_acquire_xact('count'), mlcache.get('ruled'); END;}),
	qr/free key under a lock/, 'the tag of a row counts too');
my $version = $t->sql(q{SELECT FROM mlcache.set('count', '1'); SELECT mlcache.last_commit_version()}) =~ s/\s//gr;

like(
	$session->ask(q{BEGIN; SET LOCAL mlcache.synchronous_apply_timeout = 1;
		SELECT mlcache.lock_acquire_xact('count'), mlcache.get('count'); END;}),
	qr/cannot read a free key under a lock/, 'a free key is refused rather than old');
$session->begin("CREATE TABLE seen AS SELECT mlcache.get('count', min_version => '$version')");
$t->wait_for('the reader', sub { $t->sql(q{SELECT wait_event FROM pg_stat_activity WHERE query ~ '^CREATE TABLE seen'}) ne '' });
$holder->quit;
is($session->ask('TABLE seen;'), 1, 'min_version waits for a free key');

# ---------- a history ----------

# A deposit goes to a row and to a free key.  A worker that ends is replaced.
my $script = deposit($reads{get}) =~ s/COMMIT;/SELECT mlcache.set('count', (mlcache.get('count')::int + 10)::text) WHERE :free; INSERT INTO done VALUES (:free); COMMIT;/r;
my $file = $t->node->basedir . '/deposits.sql';
my @runs;

# With a pipe instead, psql would wait for more input and never be replaced.
PostgreSQL::Test::Utils::append_to_file($file, "$script SELECT $reads{get};\n" x 20);

sub work
{
	my ($free) = @_;
	my $goal = $t->sql_patiently('SELECT count(*) FROM done') + 40;

	$t->wait_for('deposits',
		sub {
			for my $run (@runs[ 0 .. 3 ])
			{
				next if $run && $run->pumpable;
				$run->finish if $run;
				$run = IPC::Run::start([ 'psql', '-XAtq', '-v', 'ON_ERROR_STOP=1', '-v', "free=$free", -f => $file, $t->node->connstr('postgres') ],
					'>&', '/dev/null');
			}
			$t->sql_patiently('SELECT count(*) FROM done') >= $goal;
		});
	return;
}

$session->quit;
$t->clear_fault;
$t->sql(q{CREATE TABLE done (free bool); UPDATE wallet SET n = 0; SELECT mlcache.set('count', '0')});
work('true');
$_->finish for splice @runs;
my $relay = $t->running_relay;
my $position = $t->log_position;

$t->quiesce;
$t->stop_asleep($relay);
$t->sql("\\set free true\n$script");
work('false');
kill 'KILL', $relay;
$t->wait_log(qr/ready to accept connections/, $position);
work('true');
$_->finish for @runs;
$t->wait_applied;
is($t->sql(q{SELECT n, mlcache.get('count') FROM wallet}), $t->sql('SELECT 10 * count(*), 10 * count(*) FILTER (WHERE free) FROM done'),
	'no deposit is lost beside a relay that is stopped and killed');
$session = MlcSession->new($t);

# ---------- a lock of the session that Redis has lost ----------

$session->ask(q{SELECT mlcache.lock_acquire('job', '1 h');});
$t->redis->command('DEL', 'mlc:lock:' . $t->ns . '|job');
is($session->ask('SELECT 1;'), 1, 'a commit that has not written passes');
like($session->ask('INSERT INTO fence VALUES (7);'), qr/lock "job" has been lost/, 'one that has is refused');
is($session->ask('INSERT INTO fence VALUES (8);'), '', 'once');
is($t->sql('SELECT n FROM fence WHERE n > 1'), 8, 'and has left nothing');
$session->quit;

# ---------- a Redis that does not answer ----------

$t->set_relay_fault;
$holder = hold_relay();
$session = MlcSession->new($t);
my $hasty = 'SET LOCAL mlcache.synchronous_apply_timeout = 1';

is($session->ask(q{BEGIN; SELECT mlcache.get('count', max_age => '0') FROM mlcache.lock_acquire_xact('count'); END;}),
	0, 'a maximum age makes no free key NULL for a holder');
$holder->quit;
$t->sql('SELECT mlcache.disable()');
$t->wait_applied;
is($t->sql(q{SELECT mlcache.get('count') FROM mlcache.lock_acquire_xact('count')}), 0, 'nor does disable()');
$t->sql('SELECT mlcache.enable()');
$t->quiesce;

# The barrier ends with a commit of its own, for which a hasty holder would have no time.
$t->sql("SELECT mlcache.wait_applied(mlcache.fill_version(), '$PATIENCE s')") eq 't' or die 'the relay is behind';
$t->redis->command(qw(ACL SETUSER default -mget));
is($session->ask(q{SELECT mlcache.exists('unset');}), 'f', 'a reader without a lock takes that for a miss');
for my $mark (q{mlcache.lock_acquire_xact('count')}, q{mlcache.fence_check('count', mlcache.lock_token())},
	q{set_config('mlcache_client.locked', 'on', true)})
{
	like($session->ask("BEGIN; $hasty; SELECT $mark; SELECT mlcache.$_; ROLLBACK;"), qr/under a lock while Redis is unavailable/, "$_ fails after $mark")
	  for q{get('unset')}, q{exists('unset')}, q{mget('{unset}')};
}
$session->ask("SET mlcache.synchronous_apply_timeout = '$PATIENCE s'; SELECT mlcache.lock_acquire('count');");
$t->redis->command(qw(ACL LOG RESET));
$session->begin(q{SELECT mlcache.get('count')});
$t->wait_for('several questions', sub { grep { $_->[1] > 3 } @{ $t->redis->command(qw(ACL LOG)) } });
$t->redis->command(qw(ACL SETUSER default +mget));
is($session->ask(''), 0, 'a holder gets the value once Redis answers again');
$session->quit;
$t->stop;
done_testing();
