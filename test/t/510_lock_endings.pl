# Whatever ends a wait for a lock, or a hold, leaves PostgreSQL's lock, the cell and Redis in agreement.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('lock_endings', no_tables => 1, server => $PATIENT,
	conf => "mlcache.max_locks = 16\nmlcache.lock_escalation_threshold = 3");
my ($holder, $waiter) = map { MlcSession->new($t) } 1, 2;
my $pid = $waiter->ask('SELECT pg_backend_pid()');

sub activity { return $t->sql("SELECT $_[0] FROM pg_stat_activity WHERE pid = $pid") }
sub in_redis { return $t->redis->command('EXISTS', 'mlc:intent:' . $t->ns . '|', 'mlc:waits:' . $t->ns) }
sub program { my ($function, @args) = @_; return $t->redis->command('FCALL', $function, 0, $t->ns, @args) }
sub in_manager { return $t->sql("SELECT count(*) FROM pg_locks WHERE locktype = 'userlock'") }

# Stops the waiter in its wait, so that it finds at once all that the code does.  Returns its answer.
sub while_stopped
{
	my ($sql, $code) = @_;

	$waiter->begin($sql);
	$t->wait_for('the wait', sub { activity('wait_event') eq 'userlock' });
	kill 'STOP', $pid;
	$code->();
	kill 'CONT', $pid;
	return $waiter->ask('');
}

sub let_pass
{
	my ($time) = @_;

	return $t->sql("SELECT pg_sleep('$time')");
}

sub all_is_free
{
	my ($name) = @_;

	$t->is_soon(sub { in_manager() + in_redis() }, 0, "$name: no lock or wait is left");
	return is($t->sql("SELECT count(mlcache.lock_acquire_xact('cell' || i)) FROM generate_series(1, 16) i"),
		16, "$name: every cell is vacant");
}

# ---------- a procedure that commits after each job ----------

$t->sql(<<'SQL');
CREATE TABLE done (job int);
CREATE TABLE memory (job int, used bigint);
CREATE PROCEDURE work(take text) LANGUAGE plpgsql AS $$
BEGIN
	DELETE FROM memory;
	FOR job IN 1 .. 320 LOOP
		EXECUTE take USING 'job' || job;
		INSERT INTO done VALUES (job);
		IF job % 4 = 0 THEN ROLLBACK; ELSE COMMIT; END IF;
		IF job % 40 = 0 THEN
			INSERT INTO memory SELECT job, sum(used_bytes)
			FROM pg_backend_memory_contexts WHERE name IN ('SPI Proc', 'TopMemoryContext', 'PortalContext');
		END IF;
	END LOOP;
END $$;
SQL

# A leak shows between all samples.  What is allocated only once, as in a first wait, may come at any time.
sub usual_growth
{
	my ($call) = @_;

	return $t->sql(<<"SQL");
CALL work('SELECT $call');
SELECT percentile_disc(0.5) WITHIN GROUP (ORDER BY growth) FROM (SELECT used - lag(used) OVER (ORDER BY job) FROM memory) s (growth)
SQL
}

my $own_growth = usual_growth('pg_advisory_xact_lock(length($1))');

is(usual_growth("mlcache.$_"), $own_growth, "a procedure keeps no memory of $_")
  for 'fence_check($1, mlcache.lock_acquire_xact($1))', 'lock_acquire(left($1, 3))';

# ---------- a grant at the end of a wait ----------

$holder->ask("SELECT mlcache.lock_acquire('invoice:7')");
my $answer = while_stopped("SELECT mlcache.lock_acquire('invoice:7', wait => '3 s')",
	sub { $holder->ask("SELECT mlcache.lock_release('invoice:7')"); let_pass(3) });
like($answer, qr/^\d+$/, 'a lock that is granted as the wait runs out is taken');
$waiter->ask("SELECT mlcache.lock_release('invoice:7')");
is(in_manager(), 0, 'and can be released');

$holder->ask("SELECT mlcache.lock_acquire('invoice:8')");
$answer = while_stopped("SELECT mlcache.lock_acquire('invoice:8', wait => '1 h')",
	sub { $holder->ask("SELECT mlcache.lock_release('invoice:8'), pg_cancel_backend($pid)") });
like($answer, qr/due to user request/, 'a cancel counts although the lock has been granted');
is(in_manager(), 0, 'and the lock is free');

# ---------- the user's timers ----------

$holder->ask("SELECT mlcache.lock_acquire('busy')");
my $wait = "SELECT mlcache.lock_acquire_xact('busy', wait => '3 s')";

$waiter->ask("SET statement_timeout = '3.1 s'");
like(while_stopped($wait, sub { let_pass(3.1) }), qr/statement timeout/, 'the end of a wait swallows no statement_timeout');
$waiter->ask('RESET statement_timeout');
like($waiter->ask("SET lock_timeout = 10; $wait; RESET lock_timeout"), qr/lock timeout.*lock "busy"/s,
	'lock_timeout is an error that names the lock');

# ---------- terminated waiters ----------

program('mlc_lock', 'outside', 'program', 'X', 3_600_000, 0);
for my $name ('busy', 'outside')
{
	my $victim = MlcSession->new($t);
	my $its = $victim->ask('SELECT pg_backend_pid()');

	$victim->begin("SELECT mlcache.lock_acquire('own', '1 h'), mlcache.lock_acquire('$name', '1 h', '1 h')");
	$t->wait_for('its wait', sub { grep { /^pg-$its-/ } @{ $t->redis->command('HKEYS', 'mlc:waits:' . $t->ns) } });
	$t->sql("SELECT pg_terminate_backend($its)");
	$victim->{psql}{run}->kill_kill;
}
program('mlc_unlock', 'outside', 'program');
$holder->ask('DISCARD ALL');
all_is_free('terminated waiters');

# ---------- pg_advisory_unlock_all() ----------

$holder->ask("BEGIN; SELECT mlcache.lock_acquire('a', '1 h'); SELECT pg_advisory_unlock_all()");
all_is_free('pg_advisory_unlock_all() in an open transaction');
is($holder->ask("SELECT mlcache.lock_acquire('a') < (pg_advisory_unlock_all()::text || mlcache.lock_acquire('a'))::bigint"),
	't', 'even within a statement, the lock is then taken anew');
$holder->ask("SELECT mlcache.lock_acquire_xact('a'), pg_advisory_unlock_all()");
is($t->sql('SELECT scope FROM mlcache.locks'), 'transaction', 'the transaction keeps its part');
$holder->ask('COMMIT');
all_is_free('a lock of both scopes');

# ---------- escalation ----------

$holder->ask("SELECT mlcache.lock_acquire('job:' || i / 5 || ':' || i) FROM generate_series(0, 19) i");
$holder->ask("SELECT mlcache.lock_acquire('job:last'), mlcache.lock_acquire('job:0:0')");
is($holder->ask("SELECT count(mlcache.lock_release('job:' || i / 5 || ':' || i)) FROM generate_series(0, 19) i"),
	20, 'escalated locks are released by their own names');
$holder->ask("SELECT mlcache.lock_release('job:last')");
is($t->sql('SELECT name FROM mlcache.locks'), 'job:0:0', 'the path is given back when few are left');
is(program('mlc_lock', 'job:0:0', 'program', 'X', 1000, 0)->[0], 'busy', 'and those stay locked');
$holder->ask("SELECT mlcache.lock_release('job:0:0')");
all_is_free('the last of them');

my @tokens = split /\n/, $holder->ask("SELECT mlcache.lock_acquire('job:' || i) FROM generate_series(1, 4) i");

$waiter->begin("SELECT mlcache.lock_acquire_xact('job', wait => '1 h') > 0");
$t->wait_for('the wait', sub { activity('wait_event') eq 'userlock' });
$t->redis->command(qw(ACL SETUSER default -exists));
is($holder->ask("SELECT count(mlcache.lock_release('job:' || i)) FROM generate_series(2, 3) i; SELECT name FROM mlcache.locks"),
	"2\njob", 'the path stays if Redis refuses its members');
$t->redis->command(qw(ACL SETUSER default +exists));
$t->redis->command(qw(CLIENT PAUSE 1000));
is($holder->ask("SELECT count(mlcache.lock_release('job:4')); SELECT name FROM mlcache.locks"), "1\njob:1",
	'a later release gives it back, also while somebody waits for it and Redis is slow');
is($holder->ask("SELECT mlcache.fence_check('job:1', $tokens[3]), mlcache.fence_check('job:1', $tokens[0])"), 't|t',
	'the tokens of a member stay good');
is($holder->ask("SELECT count(mlcache.lock_release('job'))") . $waiter->ask(''), '1t', 'and releasing the path still releases it');
is($holder->ask("BEGIN; SELECT count(mlcache.lock_acquire_xact('job:' || i)) FROM generate_series(1, 4) i;"
	  . "SELECT mlcache.lock_renew('job:1', '1 h') > now(); SELECT name, ttl FROM mlcache.locks; END"),
	"4\nt\njob|01:00:00", 'a name under an escalated lock of the transaction can be renewed');
all_is_free('after a backlog');

# ---------- PREPARE ----------

$holder->ask("CREATE TABLE purchase (id serial); SELECT mlcache.lock_acquire('payout')");
my $prepare = "BEGIN; INSERT INTO purchase VALUES (0); PREPARE TRANSACTION 'p'";

is($holder->ask("$prepare; COMMIT PREPARED 'p'"), '', 'a holder commits in two phases');
$t->redis->command('FLUSHALL');
like($holder->ask($prepare), qr/"payout" has been lost/, 'unless it has lost its lock');
$holder->ask('DISCARD ALL');

# ---------- lost replies ----------

$waiter->ask("SELECT mlcache.lock_acquire('slow', '1 h')");
$t->redis->freeze;
like($waiter->ask("SET statement_timeout = 200; SELECT mlcache.lock_release('slow'); RESET statement_timeout"),
	qr/statement timeout/, 'a release is cancelled while Redis stands still');
like($holder->ask("SET statement_timeout = 200; SELECT mlcache.lock_acquire('late', '1 h'); RESET statement_timeout"),
	qr/statement timeout/, 'so is a request');
$t->redis->thaw;
all_is_free('lost replies');

# ---------- the session ----------

is( $t->sql('INSERT INTO purchase DEFAULT VALUES;'
		  . ' SELECT count(DISTINCT mlcache.lock_token()) FROM generate_series(1, 40000); SELECT lastval()'),
	"40000\n1", 'new ranges of tokens leave lastval() alone');
$t->sql('ALTER SEQUENCE mlcache.fence_seq RESTART 1000000');
$t->sql('SELECT count(mlcache.lock_token()) FROM generate_series(1, 40000)');
is($t->sql('SELECT last_value > 1000000 FROM mlcache.fence_seq'), 't', 'they follow a restart of their sequence');

$_->quit for $holder, $waiter;
$t->stop;
done_testing();
