# A replicated row keeps its entry when an UPDATE leaves a value out of line
# untouched, which WAL does not repeat: the relay loads the row again.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('replicate_toast', no_refill => 1, bare => 1);

$t->create_server;
$t->sql("CREATE TABLE fence (n int)");
$t->sql("CREATE TABLE a (id int PRIMARY KEY, v int, big text)");
$t->sql("ALTER TABLE a ALTER COLUMN big SET STORAGE EXTERNAL");
$t->sql("SELECT mlcache.attach('a', key => 'a:{id}', action => 'replicate')");
$t->wait_armed;
$t->sql("INSERT INTO a VALUES (1, 0, repeat('x', 10000))");
$t->wait_applied;
like($t->redis->command('GET', 'a:1'), qr/^\{"id":1,"v":0,"big":"x{10000}"\}$/, 'the whole row');

$t->sql("UPDATE a SET v = 1");
$t->ok_soon(sub { ($t->redis->command('GET', 'a:1') // '') =~ /^\{"id":1,"v":1,"big":"x{10000}"\}$/ },
	'the whole row after an update that leaves big alone');

sub version_in
{
	my ($redis, $key) = @_;

	return ($redis->command('GET', $key) // '') =~ /"v":(\d+)/ ? $1 : 'none';
}

# Keys are loaded in order, so once the row of b is there, that of a has been tried.
$t->sql(<<'SQL');
CREATE TABLE b (LIKE a INCLUDING ALL);
SELECT mlcache.attach('b', key => 'b:{id}', action => 'replicate');
INSERT INTO b TABLE a;
SQL
$t->wait_applied;
$t->sql("SELECT mlcache.pause('redis')");
$t->wait_state('paused');
$t->sql('UPDATE a SET v = 10; UPDATE b SET v = 10');
my $migration = MlcSession->new($t);
$migration->ask('BEGIN; LOCK TABLE a');
$t->sql("SELECT mlcache.resume('redis')");
$t->is_soon(sub { version_in($t->redis, 'b:1') }, 10, 'a locked table holds up no other');
$migration->ask('COMMIT');
$migration->quit;
$t->is_soon(sub { version_in($t->redis, 'a:1') }, 10, 'its row is loaded once the lock is gone');

# A key that is still in the queue needs no room.  It has left once a later one is loaded.
$t->sql('UPDATE b SET v = 5');
$t->wait_for('a later load', sub { version_in($t->redis, 'b:1') eq '5' });
$t->set_relay_fault('reload-room=skip');
$t->sql('UPDATE a SET v = 5');
$t->wait_applied;
my $unloaded = "SELECT subject FROM mlcache.health() WHERE finding = 'value not cached'";

$t->is_soon($unloaded, 'a:1', 'health() names a row for which the queue had no room');
is($t->sql("SELECT mlcache.warm('a', 'id > 1'), mlcache.warm('b'); $unloaded"), "0|0\na:1", 'also after other rows were warmed');
$t->advice_ends('value not cached');
is(version_in($t->redis, 'a:1'), 5, 'and loads the row');
$t->set_relay_fault;

my $other = MlcRedis->new('other')->start;
$t->sql("CREATE SERVER other FOREIGN DATA WRAPPER mlcache OPTIONS (url '" . $other->url . "', $TIMEOUTS)");
$t->wait_state('armed', 'other');

# A prepared strong commit keeps a Redis that has restarted from being armed.
$t->sql("CREATE TABLE s (id int PRIMARY KEY); SELECT mlcache.attach('s', 's:{id}', consistency => 'strong')");
$t->wait_applied;
$t->sql("BEGIN; INSERT INTO s VALUES (1); PREPARE TRANSACTION 'p'");
$other->command('SAVE');
$other->kill9;
$t->sql('UPDATE a SET v = 11');
$other->start;
$t->wait_state('catch-up', 'other');
$t->sql('UPDATE b SET v = 11');
$t->is_soon(sub { version_in($t->redis, 'b:1') }, 11, 'a server that is being caught up holds up no other');
$t->sql("COMMIT PREPARED 'p'");
$t->is_soon(sub { version_in($other, 'a:1') . ' ' . version_in($other, 'b:1') }, '11 11', 'and gets its rows once it is armed');

# The barrier of a lock keeps readers out of an armed Redis.  This one stands until more WAL is written.
my $ahead = $t->sql("SELECT pg_current_wal_insert_lsn() - '0/0' + 500000");
$t->redis->command('FCALL', 'mlc_barrier', 0, $t->ns, $t->redis->command('HGET', 'mlc:state:' . $t->ns, 'holder'),
	sprintf('%08x%016x', 1, $ahead));
$t->sql('UPDATE a SET v = 12');
$t->wait_for('the load', sub { version_in($other, 'a:1') eq '12' });
$t->sql("SELECT pg_logical_emit_message(true, 'filler', repeat('x', 500000))");
$t->is_soon(sub { version_in($t->redis, 'a:1') }, 12, 'a row is loaded once a barrier is passed');

$t->sql("BEGIN; UPDATE a SET v = 2; DELETE FROM a; COMMIT");
$t->wait_applied;
$t->ok_soon(sub { !defined $t->redis->command('GET', 'a:1') }, 'and none after the row is gone');
done_testing();
