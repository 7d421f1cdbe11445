# The directory of read sets while loads race with commits, processes die and its
# memory runs out.  Its size is the smallest: 256 names, 128 removals, some 350 entries.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcDatabase;
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('directory', no_deadline => 1, no_tables => 1, conf => <<'CONF');
mlcache.read_set_size = 64kB
search_path = public
mlcache.l1_size = 0
mlcache.redelivery_window = 10min
synchronous_standby_names = 'nobody'
synchronous_commit = local
CONF
my $schema = <<'SQL';
CREATE TABLE item (id int PRIMARY KEY, v int NOT NULL DEFAULT 0);
CREATE TABLE bystander (LIKE item INCLUDING ALL);
INSERT INTO item SELECT generate_series(1, 2000);
INSERT INTO bystander VALUES (1);
SELECT mlcache.watch('item'), mlcache.watch('bystander');

CREATE FUNCTION cached(id int, tab text DEFAULT 'item') RETURNS int LANGUAGE sql AS $$
	SELECT (mlcache.query(format('SELECT v FROM %I WHERE id = $1', tab), ARRAY[id::text]) -> 0 ->> 'v')::int
$$;
CREATE FUNCTION source(id int, tab text DEFAULT 'item') RETURNS text LANGUAGE sql AS $$
	SELECT cached(id, tab);
	SELECT source FROM mlcache.last_read();
$$;
SQL
my $id = 0;

$t->sql("CREATE TABLE fence (n int); $schema");
$t->quiesce;

# Loads these rows until all of them are hits.
sub come_to_hit
{
	my ($first, $last, $db) = @_;

	$db //= $t;
	$last //= $first;
	return $db->comes_true("hits of $first to $last",
		sub { $db->sql("SELECT bool_and(source(g) = 'L2') FROM generate_series($first, $last) g") eq 't' });
}

sub cache { come_to_hit(@_) or die 'the rows are not cached' }

sub cache_bystander
{
	$t->wait_for('a hit', sub { $t->sql("SELECT source(1, 'bystander')") eq 'L2' });
}

sub change { return "UPDATE item SET v = v + 1 WHERE id = $id" }

# Whether any of these rows is stale once all commits are applied.
sub verdict
{
	my ($first, $last, $db) = @_;

	$db //= $t;
	$last //= $first;
	$db->wait_applied;
	return $db->sql("SELECT bool_and(cached(id) = v) FROM item WHERE id BETWEEN $first AND $last") eq 't'
	  ? 'fresh' : 'stale';
}

# Runs a story about a new row twice, the second time with a fault that takes a safeguard out.
sub depends_on
{
	my ($safeguard, $name, $story) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	$id++;
	$story->();
	is(verdict($id), 'fresh', $name);
	$id++;
	$story->("$safeguard=skip");
	is(verdict($id), 'stale', "$name: stale without $safeguard");
	$t->set_relay_fault;
}

sub entries { return scalar @{ $t->redis->command('KEYS', '#r:' . $_[0]->ns . ':*') } }

# ---------- loads and commits ----------

sub overtake_load
{
	my ($sql, @faults) = @_;
	my $holder = $t->hold('recording-before-register');
	my $reader = MlcSession->new($t);

	$reader->ask("SET mlcache.fault_points = '" . join(',', 'recording-before-register=wait', @faults) . "'");
	$reader->begin("SELECT cached($id)");
	$t->wait_held('recording-before-register');
	$t->sql($sql);
	$t->wait_applied;
	$holder->quit;
	$reader->quit;
}

cache_bystander();
depends_on('directory-named', 'a commit overtakes a load', sub { overtake_load(change(), @_) });
depends_on('directory-wrapped', 'and the ring of names wraps meanwhile',
	sub { overtake_load(change() . '; UPDATE item SET v = v + 1 WHERE id > 1700', @_) });

depends_on('directory-unseen', 'a load begins between the decoding of a commit and its visibility', sub {
	my $writer = MlcSession->new($t);

	$writer->ask('SET synchronous_commit = on');
	$writer->begin(change());
	$t->wait_for('the relay to wait for the commit',
		sub { $t->sql("SELECT wait_event FROM pg_stat_activity WHERE backend_type = 'mlcache relay'") eq 'transactionid' });
	$t->sql("SET mlcache.fault_points = '@_'; SELECT cached($id)");
	$t->sql("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'");
	$writer->quit;
});

depends_on('tags-overflow', 'a transaction has more tags than it may name', sub {
	cache($id);
	$t->sql("SET mlcache.fault_points = '@_'; BEGIN; SAVEPOINT s;"
		  . 'INSERT INTO item SELECT g, g FROM generate_series(10001, 43000) g; ROLLBACK TO s;'
		  . change() . '; COMMIT');
});

for my $skip (0, 1)
{
	$id++;
	cache($id);
	$t->sql("SET mlcache.fault_points = '" . ($skip ? 'tags-old-row=skip' : '') . "'; UPDATE item SET id = -id WHERE id = $id");
	$t->wait_applied;
	is($t->sql("SELECT cached($id)"), $skip ? '0' : '',
		$skip ? 'it stays without tags-old-row' : 'a row that gets another key leaves its entry');
}

$id++;
$t->sql('BEGIN;' . change() . "; PREPARE TRANSACTION 'p'");
cache($id);
is(verdict($id), 'fresh', 'a prepared change is not seen');
$t->sql("COMMIT PREPARED 'p'");
is(verdict($id), 'fresh', 'its commit removes what was loaded meanwhile');

# The second has the flag that purges, behind a wrong secret.
$t->sql("SELECT pg_logical_emit_message(true, 'mlcache-tags', m)"
	  . " FROM unnest('{\"\",\\\\x0000000000000000ffffffffffffffff}'::bytea[]) m");
$t->wait_applied;
is($t->sql("SELECT source(1, 'bystander')"), 'L2', 'messages without the secret are ignored');

# ---------- commits that are decoded again ----------

sub kill_relay
{
	my ($point, @faults) = @_;
	my $position = $t->log_position;

	cache($id);
	$t->quiesce;
	$t->set_relay_fault("$point=exit", @faults);
	$t->sql(change());
	$t->wait_log(qr/fault point "$point" reached/, $position);
	$t->set_fault(@faults);
}

for my $point (qw(relay-before-send relay-after-send relay-before-applied))
{
	$id++;
	kill_relay($point);
	is(verdict($id), 'fresh', "the relay ends at $point");
}
depends_on('readsets-replay', 'the relay ends between the directory and Redis',
	sub { kill_relay('readsets-removed', @_) });

# Redis comes back as it was before the statements.
sub fall_back
{
	my ($before, $while_away, @faults) = @_;

	$t->set_relay_fault(@faults);
	$t->quiesce;
	$t->redis->command('SAVE');
	$t->sql($before);
	$t->wait_applied;
	$t->redis->kill9;
	$t->sql($while_away);
	$t->redis->start;
	$t->quiesce;
}

$id++;
cache($id);
fall_back('SELECT', change());
is(verdict($id), 'fresh', 'a row changes while Redis is away');
depends_on('readsets-replay', 'Redis comes back from an old dump',
	sub { cache($id); fall_back(change(), 'SELECT', @_) });
is($t->sql("SELECT source(1, 'bystander')"), 'L2', 'none of all that has purged other entries');

# The relay goes back for one server, and the other skips what it has had.
$t->sql("CREATE SERVER second FOREIGN DATA WRAPPER mlcache OPTIONS (url '" . $t->redis->url . "', namespace 'second')");
depends_on('readsets-once', 'an entry is newer than the last commit that is decoded again', sub {
	$t->wait_armed('second');
	$t->set_relay_fault(@_);
	$t->sql("SELECT mlcache.pause('second')");
	$t->wait_state('paused', 'second');
	$t->sql(change());
	$t->wait_applied;
	cache($id);
	$t->sql("SELECT mlcache.resume('second')");
	$t->wait_armed('second');
	$t->sql(change());
});
$t->sql('DROP SERVER second');

cache(1001, 1200);
$t->sql('UPDATE item SET v = v + 1 WHERE id BETWEEN 1001 AND 1200');
$t->quiesce;
cache_bystander();
$t->exit_relay('relay-turn');
$t->quiesce;
is($t->sql("SELECT source(1, 'bystander')"), 'L2', 'a new relay does not purge for forgotten removals that Redis has had');

depends_on('readsets-forgotten', 'a new relay finds a Redis that lacks them', sub {
	cache($id);
	cache(1201, 1400);
	$t->quiesce;
	$t->redis->command('SAVE');
	$t->sql(change() . '; UPDATE item SET v = v + 1 WHERE id BETWEEN 1201 AND 1400');
	$t->wait_applied;
	$t->set_conf('mlcache.relay_enabled = off');
	$t->wait_for('the end of the relay', sub { $t->relay_pid eq '' });
	$t->redis->kill9;
	$t->redis->start;
	$t->set_fault(@_);
	$t->quiesce;
});

depends_on('readsets-forgotten', 'the log of removals does not reach back to the dump', sub {
	cache($id);
	cache(1001, 1200);
	fall_back(change() . '; UPDATE item SET v = v + 1 WHERE id BETWEEN 1001 AND 1200', 'SELECT', @_);
});

# ---------- a full directory ----------

# The last story has left stale entries.
$t->redis->command('FLUSHALL');
$t->quiesce;
$t->sql('SELECT count(cached(g)) FROM generate_series(101, 1000) g');
ok(come_to_hit(1001, 1200), 'new entries are cached although nobody writes');
$t->quiesce;
cmp_ok(entries($t), '<', 500, 'the old ones have left Redis');
$t->sql(<<'SQL');
DO $$ BEGIN
	FOR i IN 101 .. 1000 LOOP
		PERFORM cached(i);
		IF i % 10 = 0 THEN
			UPDATE item SET v = v + 1 WHERE id = i - 5;
			COMMIT;
		END IF;
	END LOOP;
END $$;
UPDATE item SET v = v + 1 WHERE id BETWEEN 101 AND 1200;
SQL
is(verdict(101, 1200), 'fresh', 'no entry outlives its place in the directory');

# Whether the rows from 1001 on are all hits in the third round of loads.
sub hits_without
{
	my ($safeguard, $last, $between) = @_;
	my $round = "SELECT bool_and(source(g) = 'L2') FROM generate_series(1001, $last) g";

	return substr $t->sql("SET mlcache.fault_points = '$safeguard=skip'; $round; $between; $round; $round"), -1;
}

my $other = MlcDatabase->new($t, 'other');

$other->change($schema);
ok(come_to_hit(1, 100, $other), 'a second database gets room from the first');

# It cannot evict while its Redis is away.
$t->sql('UPDATE item SET v = v + 1');
$t->wait_applied;
cache(1, 300, $other);
$other->sql("SELECT mlcache.pause('redis')");
$other->wait_state('paused');
is(hits_without('directory-stalled', 1200, 'SELECT pg_sleep(1.1)'), 'f', 'no room without directory-stalled');
ok(come_to_hit(1001, 1200), 'a database whose relay stands still does not keep the room');
$other->sql("UPDATE item SET v = v + 1; SELECT mlcache.resume('redis')");
is(verdict(1, 120, $other), 'fresh', 'and loses its entries before its changes are applied');

cache(1, 120, $other);
$t->sql('DROP DATABASE other WITH (FORCE)');
is(hits_without('directory-dropped', 1330, 'SELECT'), 'f', 'no room without directory-dropped');
ok(come_to_hit(1001, 1330), 'a dropped database frees its room');

# ---------- a directory that is lost ----------

sub crash
{
	my ($conf) = @_;

	$t->node->stop('immediate');
	$t->set_conf($conf);
	$t->node->start;
}

# The relay decodes a change in one turn, and the purge in a later one.
for my $skip (0, 1)
{
	my ($holder, $version);

	$id++;
	cache($id);
	$t->quiesce;
	crash('mlcache.relay_enabled = off');
	$version = $t->sql(change() . '; SELECT mlcache.last_commit_version()');
	$t->sql("SELECT count(pg_logical_emit_message(false, '', '')) FROM generate_series(1, 51000)");
	$holder = $t->hold('readsets-purge');
	$t->set_fault('readsets-purge=wait', $skip ? 'readsets-hold=skip' : ());
	$t->wait_held('readsets-purge');
	is($t->stat("coalesce(applied >= '$version', false)"), $skip ? 't' : 'f',
		$skip ? 'it is applied too early without readsets-hold' : 'after a crash, a change waits for the purge');
	$holder->quit;
	is(verdict($id), 'fresh', 'which removes the entry');
}

$id++;
cache($id);
$t->quiesce;
crash("mlcache.fault_points = 'readsets-lost=skip'");
$t->sql(change());
is(verdict($id), 'stale', 'it stays without readsets-lost');
$t->clear_fault;

my $standby = $t->new_standby('standby');

$id++;
cache($id);
$t->node->stop;
$t->{node} = $standby;
$standby->promote;
$t->wait_armed;
$t->sql(change());
is(verdict($id), 'fresh', 'a promoted standby removes the entries of the old primary');
cache($id);
$t->sql(change());
is(verdict($id), 'fresh', 'and follows its own');

$t->stop;
done_testing();
