# What the next holder of a lock sees, who is called deadlocked, and locks beside several servers.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcFar;
use MlcRedis;
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('lock_servers', no_tables => 1);
my $old = $t->redis;
my ($one, $two) = map { MlcSession->new($t) } 1, 2;

sub call { my ($redis, $function, @args) = @_; return $redis->command('FCALL', $function, 0, $t->ns, @args) }
sub take { return call($_[0], 'mlc_lock', $_[1], 'program', 'X', 3_600_000, $_[2] // 0)->[0] }
sub peek { return $old->command('FCALL', 'mlc_peek', 1, 'account:1', $t->ns)->[0] }
sub lock_sql { return "SELECT mlcache.lock_acquire('$_[0]', '1 h', '" . ($_[1] // '1 h') . "') IS NOT NULL;" }
sub wait_waiters { my ($n) = @_; return $t->wait_for('waiters', sub { $old->command('HLEN', 'mlc:waits:' . $t->ns) == $n }) }

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE account (id int PRIMARY KEY, n int);
INSERT INTO account VALUES (1, 0);
SELECT mlcache.attach('account', 'account:{id}');
SQL
$t->wait_armed;

# ---------- a session whose first look at the servers fails ----------

$one->ask('BEGIN; LOCK pg_foreign_server');
like($two->ask('SET lock_timeout = 10;' . lock_sql('a') . 'RESET lock_timeout'), qr/lock timeout/, 'a first call fails');
$one->ask('COMMIT');
is($two->ask(lock_sql('a') . 'DISCARD ALL'), 't', 'and the next finds the server');

# ---------- the next holder ----------

# Caches the account, and runs the code while the relay is held.
sub behind
{
	my ($code) = @_;

	$t->set_relay_fault;
	$t->quiesce;
	$t->wait_for('a hit', sub { $t->sql("SELECT mlcache.warm('account')"); peek() eq 'hit' });
	my $gate = $t->hold('relay-turn');

	$t->wait_held('relay-turn');
	$code->();
	return $gate->quit;
}

my $write = 'UPDATE account SET n = n + 1;';

behind(sub {
	$one->ask(lock_sql('b'));
	$t->sql($write);
	$two->ask('SELECT pg_advisory_lock(1)');
	$one->begin('SELECT pg_advisory_unlock_all(), pg_advisory_xact_lock(1)');
	$t->sql(lock_sql('b:1'));
	is(peek(), 'unarmed', 'no old row, although the last holder does not know yet that its lock is gone');
	$_->ask('DISCARD ALL') for $two, $one;
});
behind(sub {
	$one->ask(lock_sql('c') . "BEGIN; $write SELECT mlcache.lock_release('c'); COMMIT");
	$t->sql(lock_sql('c'));
	is(peek(), 'unarmed', 'nor if it has released before its commit');
});
behind(sub {
	$t->sql(lock_sql('d') . $write);
	$old->command(qw(ACL SETUSER default -fcall +fcall|mlc_lock +fcall|mlc_unlock));
	like($one->ask(lock_sql('d')), qr/Redis refused/, 'a lock fails if its Redis refuses the barrier');
	$old->command(qw(ACL SETUSER default +fcall));
});
behind(sub {
	take($old, 'e');
	$t->sql($write);
	call($old, 'mlc_unlock', 'e', 'program');
	$t->sql(lock_sql('e'));
	is(peek(), 'unarmed', 'no old row after a program that PostgreSQL has not heard of');
});

$t->set_fault('results-admission=skip');
$t->sql('SELECT mlcache.cache_results(); CREATE TABLE entry AS SELECT 1 AS n');
my $read = "SET mlcache.result_max_age = '1 h'; SELECT max(n) FROM entry";

for my $who ('the holder', 'another connection')
{
	my $n;

	$t->wait_for('an outdated hit', sub { ($n = $t->sql('UPDATE entry SET n = n + 1 RETURNING n')) > $t->sql($read) });
	my $holder = MlcSession->new($t);

	$holder->ask(lock_sql('f'));
	is($who eq 'the holder' ? $holder->ask($read) : $t->sql($read), $n, "a maximum age hides nothing from $who");
	$holder->quit;
}
$t->sql('SELECT mlcache.cache_results(false)');

# ---------- cycles that are no deadlock ----------

$t->set_fault('keeper-before-redis=wait');
my $gate = $t->hold('keeper-before-redis');

$t->wait_for('the keeper to stop', sub { $t->sql(lock_sql('g')); $t->is_held('keeper-before-redis') });
$one->ask("SELECT mlcache.lock_acquire_xact('high', '1 h')");
take($old, 'low');
take($old, 'high', 60_000);
is($one->ask(lock_sql('low', '300 ms')), 'f', 'a lock that has ended closes no cycle');
call($old, 'mlc_lock_nowait', 'program');
$t->clear_fault;
$gate->quit;

take($old, 'p:1');
$one->begin(lock_sql('p'));
wait_waiters(1);
$two->ask(lock_sql('q'));
is(take($old, 'q', 60_000), 'busy', 'a program waits for a session');
is($two->ask(lock_sql('p:2') . 'DISCARD ALL'), 't', 'which passes one that waits for the program');
call($old, 'mlc_unlock', 'p:1', 'program');
call($old, 'mlc_lock_nowait', 'program');
is($one->ask('DISCARD ALL'), 't', 'and that one comes next');

# ---------- a move ----------

my $new = MlcRedis->new('lock_servers-new');
my $keeps = "SELECT srvname FROM pg_foreign_server WHERE 'locks=true' = ANY (srvoptions)";
my $position = $t->log_position;

$new->start;
$one->ask(lock_sql('early'));
$t->sql("CREATE SERVER new FOREIGN DATA WRAPPER mlcache OPTIONS (url '" . $new->url . "', $TIMEOUTS)");
is($t->sql($keeps), 'redis', 'a server that comes first by name does not get the locks');
$t->wait_armed('new');
is($t->purges($position), 0, 'which costs no purge');
is(take($new, 'early'), 'busy', 'it is armed with the locks that are held');
$two->ask(lock_sql('late'));
is(take($new, 'late'), 'busy', 'and gets later ones');
$two->ask("SELECT mlcache.lock_release('late')");
is(take($new, 'late'), 'ok', 'and their releases');
is($two->ask(lock_sql('late', '50 ms')), 'f', 'a program there excludes sessions');
is($t->sql("SELECT owner FROM mlcache.lock_holders('late')"), 'program', 'and is shown');
$new->command(qw(CONFIG SET maxmemory 1));
is($two->ask(lock_sql('late', '0') . lock_sql('full')), "f\nt", 'a server that is full still tells who holds what');
$new->command(qw(CONFIG SET maxmemory 0));
is(take($new, 'full'), 'busy', 'and takes copies');

# The relay, the program and the old sessions keep their connections, and nobody gets a new one.
my $keeper = $t->sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'mlcache lock keeper'");

$one->ask("BEGIN; SELECT mlcache.lock_acquire_xact('ended', '1 h')");
rename $new->socket, $new->socket . '.away' or die $!;
my $newcomer = MlcSession->new($t);

$newcomer->ask('\set VERBOSITY verbose');
like($newcomer->ask(lock_sql('unheld', '0')), qr/08001: could not ask every Redis.*Server "new"/s,
	'a failure to connect to an armed server is neither a grant nor a lock that is taken');
like($newcomer->ask("SET lock_timeout = 50;" . lock_sql('unheld')), qr/08001/, 'also when lock_timeout ends the wait');
like($newcomer->ask("SELECT mlcache.lock_holders('late')"), qr/08001/, 'nor are its holders left out');
$newcomer->quit;
$t->sql("SELECT pg_terminate_backend($keeper, 1000 * $PATIENCE)");
$one->ask('COMMIT');
$two->ask("SELECT mlcache.lock_renew('full', '2 s')");
$t->wait_for('the copy to expire', sub { take($new, 'full') eq 'ok' });
is($t->sql("SELECT lost FROM mlcache.locks WHERE name = 'full'"), 't', 'a lock does not outlive its copy there');
rename $new->socket . '.away', $new->socket or die $!;
$t->is_soon(sub { take($new, 'ended') }, 'ok', 'a release that did not get there is repeated');

$new->command(qw(ACL SETUSER default -exists -hgetall));
like($two->ask(lock_sql('late', '0')), qr/could not ask every Redis.*Server "new"/s, 'an error of an armed server is no grant');
like($two->ask("ALTER SERVER new OPTIONS (locks 'true')"), qr/cannot both keep/, 'there is one lock server');

$new->kill9;
is($two->ask(lock_sql('meanwhile')), 't', 'sessions lock while it is down');
$t->wait_state('down', 'new');
$new->start;
$t->wait_armed('new');
is(take($new, 'meanwhile'), 'busy', 'and it learns of that');

$t->sql('BEGIN; ALTER SERVER new RENAME TO second; ALTER SERVER redis OPTIONS (DROP locks); COMMIT;'
	  . 'ALTER SERVER redis RENAME TO zero');
is($t->sql($keeps), 'zero', 'a renamed server keeps the locks');
is($one->ask($write), '', 'and their holders commit');
$t->sql('DROP SERVER zero CASCADE');
like($one->ask($write), qr/"early" has been lost/, 'when it is dropped, they are told');
is($one->ask('DISCARD ALL;' . lock_sql('early')), 't', 'and the next takes over');
$two->ask('DISCARD ALL');
$t->is_soon(sub { take($new, 'meanwhile') }, 'ok', 'where the copies of lost locks are released');

# ---------- a server that the keeper is late for ----------

my $third = MlcRedis->new('lock_servers-third')->start;
my $far = MlcFar->new($third, 0);
my $way = $far->url =~ s{^unix://}{}r;
my $is_armed = "SELECT state = 'armed' FROM mlcache.stat_servers WHERE server = 'third'";

sub expiry { return $t->sql("SELECT expires FROM mlcache.locks WHERE name = '$_[0]'") }

# Stops the keeper, and runs code that makes the relay connect.
sub connect_without_keeper
{
	my ($code) = @_;

	$gate = $t->hold('keeper-before-redis');
	$t->wait_for('the keeper to stop', sub { $t->sql(lock_sql('g')); $t->is_held('keeper-before-redis') });
	$position = $t->log_position;
	$code->();
	return $t->wait_log(qr/server "third" (?:.*armed|waits for the worker that renews locks)/, $position);
}

$t->set_fault('keeper-before-redis=wait');
connect_without_keeper(
	sub { $t->sql("CREATE SERVER third FOREIGN DATA WRAPPER mlcache OPTIONS (url '" . $far->url . "', $TIMEOUTS)") });
is($t->sql($is_armed), 'f', 'a server is not armed while the keeper stalls');
my $expiry = expiry('early');

rename $way, "$way.away" or die $!;
$gate->quit;
$t->wait_for('the keeper to try', sub { expiry('early') ne $expiry });
like($two->ask(lock_sql('unseen', '0')), qr/could not ask every Redis/, 'no lock is granted past it meanwhile');
is($t->count_log(qr/server "third" is armed/), 0, 'nor is it armed while the keeper cannot reach it');
rename "$way.away", $way or die $!;
$t->wait_log(qr/server "third" is armed/);
is(take($third, 'early'), 'busy', 'but once it has the locks');

connect_without_keeper(sub { $t->sql('SELECT pg_terminate_backend(' . $t->running_relay . ')') });
is($t->sql($is_armed), 'f', 'the same holds for one that has only been out of touch');
$t->wait_armed('second');
$gate->quit;
$t->wait_armed('third');

# The first renewal comes when the copy's five seconds of grace are used up.
$far->set_trip(80);
$one->ask("SELECT mlcache.lock_acquire('long', '16 s')");
$expiry = expiry('long');
my $lost = "SELECT lost FROM mlcache.locks WHERE name = 'long' AND (lost OR expires > '$expiry')";

$t->wait_for('a renewal',
	sub { $two->ask("SELECT mlcache.lock_acquire('short' || random(), '500 ms'), pg_sleep(0.3)"); $one->ask($lost) });
is($t->sql($lost), 'f', 'short locks beside a distant server cost no other lock');
$far->set_trip(0);

$_->quit for $one, $two;
$t->stop;
$_->stop for $new, $third;
done_testing();
