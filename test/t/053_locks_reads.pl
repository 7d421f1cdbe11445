# What the holder of a lock reads and commits: all that earlier holders have committed,
# beside a relay that is held or killed, and nothing once the lock is lost.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('locks_reads', no_tables => 1);

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE wallet (id int PRIMARY KEY, n int);
INSERT INTO wallet VALUES (1, 0);
SELECT mlcache.attach('wallet', key => 'wallet:{id}'), mlcache.watch('wallet'),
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
	$t->sql(q{UPDATE wallet SET n = 0; SELECT mlcache.invalidate('all'), mlcache.set('count', '0')});
	$t->wait_applied;
	$t->sql(join '', map { "SELECT $_;" } values %reads);
	my $holder = $t->hold('relay-turn');

	$t->wait_held('relay-turn');
	return $holder;
}

$t->set_relay_fault;
for my $name (sort keys %reads)
{
	my $holder = hold_relay();

	$t->sql(deposit($reads{$name}) x 2);
	is($t->sql('SELECT n FROM wallet'), 20, "$name: two deposits beside a relay that is held");
	$t->sql("SET mlcache.fault_points = 'read-locked=skip';" . deposit($reads{$name}));
	is($t->sql('SELECT n FROM wallet'), 10, "$name: without the safeguard they are lost");
	$holder->quit;
}

# ---------- free keys ----------

my $session = MlcSession->new($t);
my $holder = hold_relay();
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

my $workers = 4;
my $rounds = 60;
my $script = deposit($reads{get}) . "SELECT $reads{get};\n";

$t->clear_fault;
$t->sql('UPDATE wallet SET n = 0');
my @runs = map {
	IPC::Run::start([ 'psql', '-XAtq', '-o', '/dev/null', '-v', 'ON_ERROR_STOP=1', $t->node->connstr('postgres') ],
		'<', \($script x $rounds))
} 1 .. $workers;
my $relay = $t->running_relay;

$_->pump_nb for @runs;
$t->stop_asleep($relay);
$runs[0]->finish;
kill 'TERM', $relay;
kill 'CONT', $relay;
$_->finish for @runs[ 1 .. $#runs ];
is($t->sql('SELECT n FROM wallet'), 10 * $workers * $rounds, 'no deposit is lost beside a relay that is stopped and ended');

# ---------- a lock of the session that Redis has lost ----------

$session->ask(q{SELECT mlcache.lock_acquire('job', '1 h');});
$t->redis->command('DEL', 'mlc:lock:' . $t->ns . '|job');
is($session->ask('SELECT 1;'), 1, 'a commit that has not written passes');
like($session->ask('INSERT INTO fence VALUES (7);'), qr/lock "job" has been lost/, 'one that has is refused');
is($session->ask('INSERT INTO fence VALUES (8);'), '', 'once');
is($t->sql('SELECT n FROM fence WHERE n > 1'), 8, 'and has left nothing');
$session->quit;
$t->stop;
done_testing();
