# An audit claims only what it has seen, and its repairs work.  Slow loaders are cached.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcRedis;
use MlcSession;
use MlcTest;
use Test::More;

# The switch caches a loader that reads a table without a rule, so that its result can change unnoticed.
my $t = MlcTest->new('audit_claims', no_tables => 1, conf => "mlcache.fault_points = 'loader-rows=skip'");
my $redis = $t->redis;
my $session = MlcSession->new($t);

sub has { return $t->sql("SELECT count(*) FROM mlcache.health() WHERE finding = '$_[0]'") }
sub spoil { my @keys = @_; return $redis->command('MSET', map { ($_, '"wrong"') } @keys) }
sub seen { return $t->sql("SELECT max($_[0]) FROM mlcache.consistency") }

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE log (key text);
CREATE TABLE broken (id int);
CREATE FUNCTION greet(int) RETURNS text STABLE LANGUAGE sql
	RETURN 1 / (NOT EXISTS (SELECT FROM broken WHERE id = $1))::int;
CREATE FUNCTION slowly(int) RETURNS text STABLE LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.1); RETURN $1; END';
CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a SELECT generate_series(1, 40);
CREATE TABLE b (LIKE a INCLUDING ALL); INSERT INTO b TABLE a;
CREATE TABLE copied (LIKE a INCLUDING ALL); INSERT INTO copied VALUES (1), (2);
CREATE TABLE tagged (LIKE a INCLUDING ALL);
SELECT mlcache.attach('a', 'a:{id}', stale => '1 h'), mlcache.attach('tagged', tag => 'search'),
	mlcache.attach('b', 'b:{id}', loader => 'SELECT greet(id) FROM b WHERE id = $1'),
	mlcache.attach('copied', 'copied:{id}', action => 'replicate', stale => '1 h');
SQL
$t->quiesce;
$t->sql("SELECT mlcache.warm('a'), mlcache.warm('b')");
$t->wait_for('the copy', sub { $redis->command('EXISTS', 'copied:1') });

# ---------- a guard that Redis has evicted ----------

$redis->command('DEL', 'mlc:{a:1}', 'mlc:{b:1}');
is($t->sql("SELECT key, class FROM mlcache.audit('$_')"), "$_:1|unguarded", "an audit of $_ lists a true entry without a guard") for qw(a b);
is(seen('violations') . has('violations'), '00', '...which is no violation');
spoil('a:1');
is($t->sql("SELECT key, class FROM mlcache.audit('a')"), 'a:1|unguarded', 'it lists a wrong one alike');
is(seen('violations') . has('violations'), '11', '...and that is a violation');

# ---------- samples and repairs ----------

spoil(map { "a:$_" } 1 .. 40);
my $sample = "SELECT array_agg(key ORDER BY key) FROM mlcache.audit('a', 0.5)";

isnt($session->ask($sample), $session->ask($sample), 'samples differ');
$t->sql("BEGIN; SELECT mlcache.audit('a', repair => true); ROLLBACK; SELECT mlcache.audit('b', repair => true);"
	  . "BEGIN; SAVEPOINT s; SELECT mlcache.audit('a', repair => true); ROLLBACK TO s; COMMIT");
is(has('violations'), 1, 'a repair that is rolled back, or of another table, leaves the finding');
$t->sql("SELECT mlcache.warm('a')");
spoil('a:1', 'copied:1');
$t->sql($t->sql("SELECT advice FROM mlcache.health() WHERE finding = 'violations'"));
is(has('violations'), 0, 'the advice ends it, beside a rule by tag');
$t->quiesce;
is(scalar(grep { ($_ // '') eq '"wrong"' } @{ $redis->command('MGET', @{ $redis->command('KEYS', '*') }) }),
	0, 'and keeps no wrong value as a stale copy');

spoil('a:1', 'b:1');
$t->sql("INSERT INTO log SELECT key FROM unnest('{a,b}'::regclass[]) t, mlcache.audit(t, repair => true)");
is($t->sql('TABLE log'), "a:1\nb:1", 'the findings of several tables can be logged');
like($session->ask("BEGIN; SELECT mlcache.audit('b'); DELETE FROM a; SELECT mlcache.audit('a'); ROLLBACK"),
	qr/not possible in a transaction that has written/, 'a table that the transaction has written is refused');
$t->quiesce;
is($t->sql("BEGIN; SELECT mlcache.audit('a'); INSERT INTO broken VALUES (5); SELECT mlcache.audit('b'); ROLLBACK")
	  . has('keys not audited'), 0, 'a loader does not see what the transaction has written elsewhere');

# ---------- failures ----------

$t->sql("SELECT mlcache.warm('a'), mlcache.warm('b'); INSERT INTO broken SELECT generate_series(2, 31);"
	  . 'SELECT mlcache.reset_stats()');
spoil('b:40');
like($session->ask("SELECT key FROM mlcache.audit('b')"),
	qr/^b:40.*division by zero.*9 fresh, 1 stale, 30 not comparable/s, 'a loader that fails hides no other key');
is(seen('checked'), 2 * 10, 'its keys do not count as checked, in Redis or in L1');
is(has('keys not audited'), 1, 'and health() says so');
like($session->ask($t->sql("SELECT advice FROM mlcache.health() WHERE finding = 'keys not audited'")),
	qr/division by zero/, 'with advice that shows why');
$t->sql("INSERT INTO broken VALUES (40); SELECT mlcache.audit('b', repair => true); DELETE FROM broken WHERE id = 40");
is(has('violations'), 1, 'a repair that could not load a key leaves the finding');
$t->sql("DELETE FROM broken; SELECT mlcache.audit('b'); INSERT INTO broken SELECT generate_series(2, 31)");
is(has('keys not audited'), 0, 'an audit that loads every key ends the other');
$redis->command('SET', 'a:3', '[' x 200_000);
is($t->sql("SELECT key, class FROM mlcache.audit('a', repair => true)"), 'a:3|corrupt', 'a value that is too deep is a finding');

# ---------- slow loaders ----------

$t->sql(q{SELECT mlcache.attach('tagged', 'slow:{id}', loader => 'SELECT slowly(id) FROM tagged WHERE id = $1');
	INSERT INTO tagged SELECT generate_series(1, 70)});
$t->quiesce;
my $brief = "SET mlcache.lease_timeout = '3 s';";

is($t->sql("$brief SELECT sum(value::int) FROM mlcache.mget(ARRAY(SELECT 'slow:' || generate_series(1, 35)))"),
	630, 'mget() reads keys that together outlast a lease');
is(scalar @{ $redis->command('KEYS', 'slow:*') }, 35, 'and caches them');
is($t->sql("$brief SELECT mlcache.warm('tagged')"), 35, 'so does warm()');
$t->sql("SELECT mlcache.detach('tagged')");

$t->lease('a:99', 'later');
is(join('', map { $redis->command('FCALL', 'mlc_give_back', 1, 'a:99', $_) } 'earlier', 'later'),
	'01', 'a reader gives back no lease but its own');

# ---------- a server that is down ----------

my $first = MlcRedis->new('audit_claims-first');

$first->start;
$t->sql("CREATE SERVER away FOREIGN DATA WRAPPER mlcache OPTIONS (url '" . $first->url . "')");
$t->wait_armed('away');
$first->kill9;
$t->wait_state('down', 'away');
spoil(map { "a:$_" } 2, 10 .. 39);
my $position = $t->log_position;

$t->set_conf('mlcache.audit_rate = 1000');
like($session->ask("SET mlcache.audit_timeout = '5 s'; SELECT mlcache.audit('a')"),
	qr/ERROR.*"away".*a:2 is stale on server redis/s, 'a server that is down hides no finding in the next');
$t->ok_soon(sub { !grep { !$t->count_log(qr/"$_" on server/, $position) } 'b:40', map { "a:$_" } 10 .. 39 },
	'the auditor gets past it and past the loader, and logs each wrong key');
$t->ok_soon(sub { seen('overdue') }, 'and calls its probes overdue');

$session->quit;
$t->stop;
done_testing();
