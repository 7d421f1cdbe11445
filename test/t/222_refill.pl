# The rows of a rule that replicates come back after every kind of purge.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('refill', no_deadline => 1, no_tables => 1);
my $redis = $t->redis;

$t->sql(<<'SQL');
CREATE ROLE owner;
CREATE TABLE fence (n int);
CREATE TABLE "Order" (id int PRIMARY KEY, n int DEFAULT 0) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF "Order" FOR VALUES FROM (0) TO (1000);
CREATE TABLE high (n int DEFAULT 0, id int PRIMARY KEY);
ALTER TABLE "Order" ATTACH PARTITION high FOR VALUES FROM (1000) TO (2000);
INSERT INTO "Order" (id) SELECT generate_series(1, 1200);
ANALYZE "Order";
SELECT mlcache.attach('"Order"', key => 'o:{id}', action => 'replicate');
SQL

sub refiller { return $t->sql_patiently("SELECT pid FROM pg_stat_activity WHERE backend_type = 'mlcache refiller'") }
sub count { return scalar @{ ($_[1] // $redis)->command('KEYS', $_[0]) } }
sub findings { return $t->sql("SELECT subject, detail FROM mlcache.health() WHERE finding = 'rows not replicated'") }

# Waits until Redis calls the rule complete.
sub wait_complete
{
	my ($key, $where) = @_;
	my $id = $t->sql_patiently("SELECT id FROM mlcache.rules WHERE key = '$key'");

	$t->quiesce;
	$t->wait_for("the refill of $key",
		sub { ($where // $redis)->command('HEXISTS', 'mlc:state:' . $t->ns, "complete $id") });
}

sub is_replica
{
	my ($what, $where) = @_;

	wait_complete('o:{id}', $where);
	$where //= $redis;
	my @ids = sort { $a <=> $b } map { s/o://r } @{ $where->command('KEYS', 'o:*') };
	my $copies = @ids ? join "\n", @{ $where->command('MGET', map {"o:$_"} @ids) } : '';
	ok($copies eq $t->sql('SELECT row_to_json(o) FROM "Order" o ORDER BY id'), "$what: Redis has every row, and no other")
	  or diag(scalar(@ids) . ' copies');
}

# Purges, and holds the refiller between the load and the fill of its first rows.
sub hold_refill
{
	my $holder = $t->hold('refill-loaded');

	$t->wait_for('the last refiller to end', sub { refiller() eq '' });
	$t->sql("SELECT mlcache.invalidate_pattern('o:*')");
	$t->wait_held('refill-loaded');
	return $holder;
}

# ---------- kinds of purges ----------

is_replica('attach');
$t->set_relay_fault('refill-loaded=wait');
for my $sql (
	'ALTER TABLE "Order" ADD note text DEFAULT \'new\'', 'TRUNCATE high',
	"SELECT mlcache.invalidate_pattern('o:1*')", "SELECT mlcache.invalidate_pattern('*:7')",
	"SELECT mlcache.disable(); SELECT mlcache.invalidate_pattern('o:*'); SELECT mlcache.enable()")
{
	$t->sql($sql);
	is_replica($sql);
}

$redis->command('FLUSHALL');
is_replica('FLUSHALL');
$redis->kill9;
$redis->start;
is_replica('a Redis that restarts empty');

$t->set_conf('mlcache.relay_enabled = off');
$t->wait_for('an idle slot', sub { $t->slot('active') eq 'f' });
$t->sql('SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots; UPDATE "Order" SET n = 1');
$t->set_fault('refill-loaded=wait');
is_replica('a lost slot');

my $second = MlcRedis->new('second')->start;
$t->sql("CREATE SERVER second FOREIGN DATA WRAPPER mlcache OPTIONS (url '" . $second->url . "')");
is_replica('a new server', $second);
$t->sql('DROP SERVER second');

# ---------- what happens meanwhile ----------

my $holder = hold_refill();
is($t->sql("SELECT object, done, total, state FROM mlcache.stat_progress WHERE activity = 'refill'"),
	'"Order"|0|999|running', 'progress is shown');
$t->sql('UPDATE "Order" SET n = 2 WHERE id = 1; DELETE FROM "Order" WHERE id = 2');
$t->wait_applied;
like($redis->command('GET', 'o:1'), qr/"n":2/, 'changes are delivered meanwhile');
$holder->quit;
is_replica('rows that changed after they were loaded');

# The first round is stored before the relay gets to the purge.
$holder = hold_refill();
my $relay = $t->hold('relay-turn');
$t->set_fault('refill-loaded=wait', 'relay-turn=wait');
$t->wait_held('relay-turn');
$t->sql("SELECT mlcache.invalidate_pattern('o:*')");
$holder->quit;
$t->wait_for('some rows', sub { count('o:*') > 0 });
$relay->quit;
is_replica('a purge during a refill');

# The rewrite moves rows to blocks that have been read.
$holder = hold_refill();
$t->sql('DELETE FROM low WHERE id < 200');
$t->sql('VACUUM FULL low');
$holder->quit;
is_replica('a rewrite during a refill');

for my $victim ('refiller', 'relay')
{
	$holder = hold_refill();
	my $position = $t->log_position;
	kill 'KILL', $victim eq 'relay' ? $t->relay_pid : refiller();
	$t->wait_log(qr/ready to accept connections/, $position);
	eval { $holder->quit };
	is_replica("kill -9 of the $victim");
}
$t->clear_fault;

# A reader has taken its snapshot before a commit, and read the end of WAL after it.
$redis->command('UNLINK', 'o:500', 'mlc:{o:500}');
$t->sql("SELECT mlcache.pause('redis')");
$t->wait_state('paused');
my $lease = $t->lease('o:500');
$t->sql('UPDATE "Order" SET n = 3 WHERE id = 500');
is($t->fill_lease($lease, { row => 'old', hi => $t->sql('SELECT mlcache.fill_version()') }), 'ok', 'a reader fills');
$t->sql("SELECT mlcache.resume('redis')");
ok($t->comes_true('the row', sub { ($redis->command('GET', 'o:500') // '') =~ /"n":3/ }),
	'a row is loaded again where Redis cannot tell a fill from a change');

# ---------- one table's trouble is its own ----------

$t->sql(<<'SQL');
CREATE TYPE mood AS ENUM ('good', 'bad');
CREATE FUNCTION mood_json(m mood) RETURNS json LANGUAGE plpgsql AS
	$$ BEGIN IF m = 'bad' THEN RAISE 'private mood: %', m; END IF; RETURN to_json(current_user::text); END $$;
CREATE CAST (mood AS json) WITH FUNCTION mood_json(mood);
CREATE TABLE m (id int PRIMARY KEY, mood mood);
ALTER TABLE m OWNER TO owner;
INSERT INTO m VALUES (1, 'good'), (2, 'bad'), (3, 'good');
SELECT mlcache.attach('m', key => 'm:{id}', action => 'replicate');
SQL
$t->wait_for('a finding', sub { findings() ne '' });
like(findings(), qr/^m:\{id\} on redis\|.*Key "m:2"/, 'health() names a row that cannot be loaded');
is_deeply($redis->command('MGET', 'm:1', 'm:2', 'm:3'), [ '{"id":1,"mood":"owner"}', undef, '{"id":3,"mood":"owner"}' ],
	'the others are there, made as the owner of the table');
my $logged = $t->log_position;
$t->sql('UPDATE m SET mood = mood WHERE id = 2');
$t->wait_log(qr/the loader of rule \d+ failed\n.*DETAIL/, $logged);
is($t->count_log(qr/private mood: bad/, $logged), 0, 'the log does not quote the values of a failed load');
$t->sql('DELETE FROM m WHERE id = 2');

my $session = MlcSession->new($t);
$session->ask('BEGIN; LOCK TABLE low');
$redis->command('FLUSHALL');
wait_complete('m:{id}');
is(count('m:*') . ' ' . count('o:*') . findings(), '2 0', 'a locked table holds up neither the relay nor another rule');
$session->ask('COMMIT');
$session->quit;
is_replica('once the lock is gone');

# The cast makes the relay queue these rows, and the lock keeps them in the queue.
$t->sql("SELECT mlcache.pause('redis')");
$t->wait_state('paused');
$t->set_relay_conf('mlcache.redelivery_window = 0');
my $changed = $t->sql('UPDATE m SET mood = mood; SELECT pg_current_wal_insert_lsn()');
$session = MlcSession->new($t);
$session->ask('BEGIN; LOCK TABLE m');
$t->sql("SELECT mlcache.resume('redis')");
$t->quiesce;
$t->wait_for('the slot to pass them', sub { $t->slot("confirmed_flush_lsn > '$changed'") eq 't' });
is(count('m:*'), 0, 'changed rows wait to be loaded');
$t->set_conf('mlcache.relay_enabled = off');
$t->wait_for('the relay and the refiller to end', sub { $t->relay_pid . refiller() eq '' });
$session->quit;
$t->clear_fault;
$t->is_soon(sub { count('m:*') }, 2, 'and are loaded by the next relay');
$t->sql('UPDATE "Order" SET n = n WHERE id = 500');
$t->is_soon(sub { $redis->command('HEXISTS', 'mlc:state:' . $t->ns, 'reloading') }, 0, 'the one after it needs no refill');

# Migrations leave dead rows in the catalogs, for which the slot gives up its window.
$t->sql("SELECT mlcache.pause('redis')");
$t->wait_state('paused');
$t->set_relay_conf('mlcache.slot_max_dead_rows = 0');
$changed = $t->sql('UPDATE m SET mood = mood; SELECT pg_current_wal_insert_lsn()');
$t->sql('CREATE TABLE passing (); DROP TABLE passing');
$session = MlcSession->new($t);
$session->ask('BEGIN; LOCK TABLE m');
$t->sql("SELECT mlcache.resume('redis')");
$t->wait_for('the slot to pass them', sub { $t->slot("confirmed_flush_lsn > '$changed'") eq 't' });
is($redis->command('HEXISTS', 'mlc:state:' . $t->ns, 'reloading'), 1, 'the slot passes waiting rows only once Redis knows of them');
$t->set_conf('mlcache.relay_enabled = off');
$t->wait_for('the relay and the refiller to end', sub { $t->relay_pid . refiller() eq '' });
$session->quit;
$t->clear_fault;
$t->is_soon(sub { count('m:*') }, 2, '...so that they are loaded after all');

$t->sql(<<'SQL');
CREATE TABLE f (id int UNIQUE, shown int, hidden int);
ALTER TABLE f REPLICA IDENTITY FULL;
INSERT INTO f VALUES (1, 2, 3), (NULL, 4, 5);
SELECT mlcache.attach('f', key => 'f:{id}', action => 'replicate', columns => '{shown}', ttl => '1 h');
SQL
wait_complete('f:{id}');
is(count('f:*') . $redis->command('GET', 'f:1'), '1{"shown":2}', 'the columns are those of the rule');
cmp_ok($redis->command('TTL', 'f:1'), '>', 0, 'and so is the ttl');

# ---------- a Redis that is too small ----------

$redis->command('CONFIG', 'SET', 'maxmemory', $redis->info('memory', 'used_memory') + 4_000_000);
$t->sql(<<'SQL');
CREATE TABLE big (id int PRIMARY KEY, body text);
INSERT INTO big SELECT g, repeat('x', 2000) FROM generate_series(1, 5000) g;
SELECT mlcache.attach('big', key => 'big:{id}', action => 'replicate');
SQL
$t->wait_for('a finding', sub { findings() ne '' });
like(findings(), qr/^big.*nearly full/, 'health() tells of a table that does not fit');
unlike($redis->command('INFO', 'errorstats'), qr/OOM/, 'the refill stops before Redis is full');
my $errors = $t->stat('errors');
$t->sql('UPDATE "Order" SET n = 4 WHERE id = 500');
$t->wait_applied;
is($t->stat('errors'), $errors, 'so changes are still delivered');

# This policy makes room only for entries that expire.
$redis->command('CONFIG', 'SET', 'maxmemory-policy', 'volatile-lru');
$t->apply("SELECT mlcache.detach('big')");
$t->wait_for('no finding', sub { findings() eq '' });
$t->sql("SELECT mlcache.attach('big', key => 'big:{id}', action => 'replicate')");
$t->wait_for('a finding', sub { findings() ne '' });
unlike($redis->command('INFO', 'errorstats'), qr/OOM/, 'without a ttl it also stops under volatile-lru');
$t->sql("SELECT mlcache.alter_rule('big', ttl => '1 h')");
wait_complete('big:{id}');
cmp_ok($redis->info('stats', 'evicted_keys'), '>', 0, '...and with one it lets Redis evict');

# The steady state of a cache: full, with keys that expire.
$t->apply("SELECT mlcache.detach('big')");
$t->wait_for('no rows', sub { count('big:*') == 0 });
$redis->command('SET', "page:$_", 'x' x 2000, 'EX', 86400) for 1 .. 3000;
$t->sql("DELETE FROM big WHERE id > 300; SELECT mlcache.attach('big', key => 'big:{id}', action => 'replicate')");
$t->is_soon(sub { count('big:*') }, 300, "a table without a ttl takes the room of others' keys that have one");

# Redis is left with these keys that expire, and the table is replicated anew.
sub replicate_beside
{
	my ($keys, $size, $rows, $width) = @_;
	$t->apply("SELECT mlcache.detach('big')");
	$t->wait_for('no rows and no finding', sub { count('big:*') == 0 && findings() eq '' });
	$redis->command('EVAL', "for _, key in ipairs(redis.call('keys', 'page:*')) do redis.call('del', key) end", 0);
	$redis->command('SET', "page:$_", 'x' x $size, 'EX', 86400) for 1 .. $keys;
	$redis->command('CONFIG', 'RESETSTAT');
	$t->sql("TRUNCATE big; INSERT INTO big SELECT g, repeat('x', $width) FROM generate_series(1, $rows) g");
	$t->sql("SELECT mlcache.attach('big', key => 'big:{id}', action => 'replicate')");
	return;
}

$redis->command('CONFIG', 'SET', 'maxmemory', 20_000_000);
replicate_beside(100, 200_000, 3000, 1);
$t->is_soon(sub { count('big:*') }, 3000, 'a few large keys make room for many short rows');
replicate_beside(2000, 1, 1200, 20_000);
$t->wait_for('a finding', sub { findings() ne '' });
is(count('page:*'), 2000, 'many small keys are not evicted for wide rows that do not fit');
unlike($redis->command('INFO', 'errorstats'), qr/OOM/, '...and Redis refuses nothing');

# More keys than the refiller may look at, of which one has all that can be evicted.
$redis->command(qw(CONFIG SET maxmemory 0));
replicate_beside(0, 1, 0, 1);
$redis->command('EVAL', "for i = 1, 100000 do redis.call('set', 'page:count' .. i, 1) end", 0);
$redis->command('EVAL', "redis.call('setrange', 'page:report', 8e6, 'x') redis.call('expire', 'page:report', 86400)", 0);
$t->apply("SELECT mlcache.detach('big')");
$t->sql("INSERT INTO big SELECT g, 'x' FROM generate_series(1, 300) g");
$redis->command('CONFIG', 'SET', 'maxmemory', int($redis->info('memory', 'used_memory') * 1.02));
$t->sql("SELECT mlcache.attach('big', key => 'big:{id}', action => 'replicate')");
wait_complete('big:{id}');
is(count('big:*'), 300, 'one large key among many small ones makes room');
my ($asked) = $redis->command(qw(INFO commandstats)) =~ /cmdstat_pttl:calls=(\d+)/;
cmp_ok($asked // 0, '<', 3000, '...and is not searched for');
$redis->command(qw(CONFIG SET maxmemory 20000000));

# This policy evicts the leases first.
$redis->command(qw(CONFIG SET maxmemory-policy volatile-ttl));
replicate_beside(100, 200_000, 3000, 1);
$t->is_soon(sub { count('big:*') }, 3000, 'large keys also make room where leases are evicted');

$redis->command(qw(CONFIG SET maxmemory-policy volatile-lru));
$redis->command(qw(ACL SETUSER default -memory));
replicate_beside(100, 200_000, 3000, 1);
$t->is_soon(sub { count('big:*') }, 3000, '...and where the ACL hides their size');
replicate_beside(0, 1, 1200, 20_000);
$t->wait_for('a finding', sub { findings() ne '' });
unlike($redis->command('INFO', 'errorstats'), qr/OOM/, 'under that ACL the refill stops if nothing expires');
is(scalar(grep { "@$_" =~ /memory/ } @{ $redis->command(qw(ACL LOG)) }), 0, '...and tries nothing that is forbidden');

$t->stop;
done_testing();
