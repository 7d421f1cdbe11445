# Commits, misses and locks do not wait for replies or deliveries that they do not need.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('waits', no_deadline => 1, no_tables => 1);

$t->sql("CREATE TABLE $_ (id int PRIMARY KEY, n int); INSERT INTO $_ SELECT generate_series(1, 9), 0")
  for qw(strong lenient eventual twice watched disabled filtered silent);
$t->sql(<<'SQL');
CREATE TABLE fence (n int);
SELECT mlcache.attach(name::regclass, key => name || ':{id}', consistency => 'strong')
  FROM unnest('{strong,twice,watched,disabled,silent}'::text[]) name;
SELECT mlcache.attach('lenient', key => 'lenient:{id}', consistency => 'strong', on_unreachable => 'degrade');
SELECT mlcache.attach('eventual', key => 'eventual:{id}');
SELECT mlcache.attach('twice', key => 'again:{id}');
SELECT mlcache.attach('filtered', key => 'filtered:{id}', consistency => 'strong', filter => 'id < 0');
SELECT mlcache.watch('watched');
SELECT mlcache.disable('disabled');
SQL
$t->quiesce;

my $writer = MlcSession->new($t);

sub shown { return $t->sql("SELECT mlcache.get('$_[0]')::json ->> 'n'") }

sub hold_relay
{
	my $holder = $t->hold('relay-turn');

	$t->wait_held('relay-turn');
	return $holder;
}

# ---------- strong commits under synchronous_apply ----------

$t->set_relay_fault('relay-turn=wait');
my $relay = hold_relay();
my $late = qr/caches may not show it yet/;

$writer->ask("SET mlcache.synchronous_apply = on; SET mlcache.synchronous_apply_timeout = '10 ms'");
for my $table (qw(strong lenient))
{
	shown("$table:1");
	is($writer->ask("BEGIN; UPDATE $table SET n = 1; INSERT INTO fence VALUES (1); COMMIT"),
		'', "$table: a commit that has marked its keys does not wait for the relay");
	is(shown("$table:1"), 1, "$table: and reads show it");
}
is($writer->ask('UPDATE filtered SET n = 1'), '', 'nor does one whose rows have no keys');

$t->redis->command('ACL', 'SETUSER', 'default', '-mset');
like($writer->ask('UPDATE lenient SET n = 2'), $late, 'one that has degraded waits');
$t->redis->command('ACL', 'SETUSER', 'default', '+mset');

# The relay purges a rule whose trigger has not fired.
$t->sql("UPDATE pg_class SET relhastriggers = false WHERE oid = 'silent'::regclass");
like($writer->ask("BEGIN; UPDATE strong SET n = 2; $_; COMMIT"), $late, "so does one with $_")
  for (map { "UPDATE $_ SET n = 2" } qw(eventual twice watched disabled silent)),
  "SELECT mlcache.set('free', 'value')", 'TRUNCATE lenient', 'SET LOCAL track_counts = off';
$writer->ask('RESET ALL');
$relay->quit;
$t->wait_applied;

# ---------- the room that unread keys take ----------

# The read returns when Redis has run the session's releases.
sub guards_of_inserts
{
	$writer->ask("SELECT mlcache.get('free')");
	return scalar @{ $t->redis->command('KEYS', 'mlc:{strong:???}') };
}

$relay = hold_relay();
$writer->ask('INSERT INTO strong SELECT generate_series(100, 599)');
is(guards_of_inserts(), 0, 'a large strong commit leaves nothing in Redis');
$writer->ask('INSERT INTO strong VALUES (600)');
is(guards_of_inserts(), 1, 'a small one leaves its version');
$relay->quit;
$t->wait_applied;
is(guards_of_inserts(), 0, 'until the relay comes by');

# ---------- questions behind a reply that is owed ----------

# Has a client sent more, behind a command that the pause holds up?
sub has_backlog { return $t->redis->command('CLIENT', 'LIST') =~ /flags=\w*b.* qbuf=[1-9]/ }

$relay = hold_relay();
$writer->ask("SELECT mlcache.lock_acquire('first'), mlcache.lock_release('first')");
$writer->ask("SET mlcache.fault_points = 'strong-before-release=wait,claim-session=skip'");
for my $question ("get('strong:1')", "mget('{strong:1,strong:2}')", "get('unset')", "lock_acquire_xact('a')")
{
	my $holder = $t->hold('strong-before-release');

	$writer->begin("UPDATE strong SET n = 3; SELECT mlcache.$question");
	$t->wait_held('strong-before-release');
	$t->redis->command('CLIENT', 'PAUSE', 600000, 'WRITE');
	$holder->quit;
	$t->ok_soon(\&has_backlog, "$question is sent before the release is answered");
	$t->redis->command('CLIENT', 'UNPAUSE');
	unlike($writer->ask('SELECT'), qr/ERROR|"n":2/, 'and gets its own answer');
}
$relay->quit;

$writer->quit;
$t->stop;
done_testing();
