# Whatever ends a wait for a lock, or a hold, leaves PostgreSQL's lock, the cell and Redis in agreement.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('lock_endings', no_tables => 1);
my ($holder, $waiter) = map { MlcSession->new($t) } 1, 2;
my $pid = $waiter->ask('SELECT pg_backend_pid()');

sub activity { return $t->sql("SELECT $_[0] FROM pg_stat_activity WHERE pid = $pid") }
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

$_->quit for $holder, $waiter;
$t->stop;
done_testing();
