# WAL that concerns nobody is passed over: rows of tables without rules, and a
# backlog for servers that are all given up.  No event may get lost by that.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('unwanted_wal', no_refill => 1, no_tables => 1, server => "stream '10000'",
	conf => "logical_decoding_work_mem = '1MB'\nmlcache.redelivery_window = '1 h'");
my $redis = $t->redis;

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE bulk (id int PRIMARY KEY, body text);
ALTER TABLE bulk ALTER body SET STORAGE EXTERNAL;
CREATE TABLE tree (LIKE bulk INCLUDING ALL) PARTITION BY RANGE (id);
CREATE TABLE ruled (LIKE bulk INCLUDING ALL);
CREATE FUNCTION replicate(name text) RETURNS void LANGUAGE sql AS
	$$ SELECT mlcache.attach(name::regclass, key => name || ':{id}', action => 'replicate') $$;
SELECT replicate('ruled'), replicate('tree');
CREATE TABLE told (LIKE bulk INCLUDING ALL);
SELECT mlcache.attach('told', key => 'told:{id}', capture => 'trigger');
SQL
$t->wait_applied;
my $relay = $t->running_relay;

# Has the row come with its value from WAL?  A reload would hide a lost chunk.
sub was_decoded
{
	my ($key) = @_;

	$t->wait_applied;
	return scalar grep { "@{$_->[1]}" =~ /^op replicate key $key / }
	  @{ $redis->command('XRANGE', 'mlc:events', '-', '+') };
}

# A table of which the relay has learnt that it has no rule.
sub passed_over
{
	my ($name) = @_;

	$t->sql("CREATE TABLE $name (LIKE bulk INCLUDING ALL); INSERT INTO $name VALUES (0, repeat('x', 9000))");
	$t->wait_applied;
}

# ---------- nothing is queued ----------

for my $skip (0, 1)
{
	$t->set_relay_fault('relay-sieve=skip') if $skip;
	$t->sql(<<"SQL");
BEGIN;
INSERT INTO bulk SELECT g, repeat('x', 1000) FROM generate_series(1, 2000) g;
SAVEPOINT s;
INSERT INTO bulk VALUES (0, repeat('x', 2000000));
INSERT INTO ruled VALUES ($skip, repeat('x', 9000));
UPDATE bulk SET id = -id;
COPY bulk (id) FROM PROGRAM 'seq 10000';
DELETE FROM bulk;
INSERT INTO bulk VALUES (1, repeat('x', 9000)) ON CONFLICT DO NOTHING;
INSERT INTO bulk SELECT g FROM generate_series(1, 15000) g ON CONFLICT DO NOTHING;
INSERT INTO told SELECT g, repeat('x', 1900 + g / 3) FROM generate_series(1, 1500) g;
DELETE FROM told;
TRUNCATE bulk;
COPY bulk (id) FROM PROGRAM 'seq 10000';
ALTER TABLE bulk ALTER id TYPE int USING -id;
CREATE TABLE fresh$skip (LIKE bulk INCLUDING ALL);
INSERT INTO fresh$skip SELECT g, repeat('x', 9000) FROM generate_series(1, 200) g;
INSERT INTO ruled VALUES (2$skip, repeat('x', 9000)) ON CONFLICT DO NOTHING;
DELETE FROM bulk;
COMMIT;
SQL
	ok(was_decoded("ruled:$skip"), 'a row amid a load is decoded');
	ok(was_decoded("ruled:2$skip"), 'also after DDL on other tables');
	is($t->sql('SELECT (spill_bytes > 0)::int FROM pg_stat_replication_slots'), $skip,
		$skip ? 'without the sieve the load is spilled' : 'the load is not spilled');
}

# ---------- its safeguards, out and in ----------

for my $skip (1, 0)
{
	$t->set_relay_fault($skip ? ('sieve-own-catalogs=skip', 'sieve-toast=skip', 'sieve-witness=skip') : ());
	passed_over("own$skip");
	$t->sql("BEGIN; INSERT INTO own$skip VALUES (1); SAVEPOINT a; SELECT replicate('own$skip'); RELEASE a;"
		  . " INSERT INTO own$skip VALUES (2); SAVEPOINT b; INSERT INTO own$skip VALUES (3); COMMIT");
	$t->sql("INSERT INTO ruled VALUES (1$skip, repeat('x', 9000))");
	$t->sql(<<"SQL");
-- Older minor releases would create the file before the transaction has an id.
BEGIN; SELECT pg_current_xact_id(); CREATE TABLE new$skip (id int PRIMARY KEY); INSERT INTO new$skip VALUES (1), (2);
	SELECT replicate('new$skip'); INSERT INTO new$skip VALUES (3); COMMIT;
BEGIN; CREATE TABLE twig$skip PARTITION OF tree FOR VALUES FROM (1$skip) TO (1$skip + 1);
	INSERT INTO tree VALUES (1$skip); COMMIT;
SQL

	# In one batch with them, the TRUNCATE would take the place of those rows.
	$t->wait_applied;
	$t->sql(<<"SQL");
BEGIN; TRUNCATE twig$skip, new$skip; INSERT INTO new$skip VALUES (4); COMMIT;
BEGIN; CLUSTER new$skip USING new${skip}_pkey; INSERT INTO new$skip VALUES (5);
	PREPARE TRANSACTION 'p'; COMMIT PREPARED 'p';
SQL
	is(!was_decoded($_), !!$skip, "$_ is " . ($skip ? 'lost without the safeguard' : 'decoded'))
	  for "own$skip:2", "own$skip:3", "ruled:1$skip", "tree:1$skip", map { "new$skip:$_" } 3 .. 5;

	# The first witness is rolled back.
	$t->sql('ALTER TABLE told DISABLE TRIGGER ALL');
	$t->wait_applied;
	$t->fill_key("told:$skip");
	$t->sql("BEGIN; SAVEPOINT a; INSERT INTO told VALUES (9); ROLLBACK TO a; INSERT INTO told VALUES ($skip); COMMIT");
	$t->wait_applied;
	is($t->look_up("told:$skip"), $skip ? 'absent' : 'lease',
		'a change without its trigger is ' . ($skip ? 'missed without a witness' : 'noticed'));
}

# ---------- the answer changes, while the relay follows or lags ----------

for my $lag (0, 1)
{
	my ($name, $leaf) = ("late$lag", "leaf$lag");
	my $long = "repeat('x', 9000)";

	passed_over($_) for $name, $leaf;
	if ($lag)
	{
		$t->sql("SELECT mlcache.pause('redis')");
		$t->wait_state('paused');
	}
	$t->sql(<<"SQL");
INSERT INTO $name VALUES (1, $long);
SELECT replicate('$name');
SELECT mlcache.detach('$name');
INSERT INTO $name VALUES (2, $long);
SELECT replicate('$name');
BEGIN; TRUNCATE $name; INSERT INTO $name VALUES (3, $long); COMMIT;
INSERT INTO $name VALUES (4, $long);
VACUUM FULL $name;
INSERT INTO $name VALUES (5, $long) ON CONFLICT DO NOTHING;
BEGIN; INSERT INTO bulk VALUES ($lag, $long); INSERT INTO $name VALUES (6, $long); PREPARE TRANSACTION 'p';
DELETE FROM $leaf;
ALTER TABLE tree ATTACH PARTITION $leaf FOR VALUES FROM ($lag) TO ($lag + 1);
INSERT INTO $leaf VALUES ($lag, $long);
COMMIT PREPARED 'p';
VACUUM FULL pg_class;
COPY $name (id) FROM PROGRAM 'echo 7';
SQL
	$t->sql("SELECT mlcache.resume('redis')") if $lag;
	ok(was_decoded($_), "$_ is decoded") for "tree:$lag", map { "$name:$_" } 3 .. 7;
}

# ---------- an insertion that loses its race ----------

$t->sql(<<'SQL');
CREATE FUNCTION stall(body text) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
BEGIN
	PERFORM pg_advisory_xact_lock_shared(classid, objid) FROM mlcache.fault_lock('race') WHERE body > '';
	RETURN 0;
END $$;
CREATE TABLE race (LIKE bulk INCLUDING STORAGE);
CREATE INDEX ON race (stall(body));
ALTER TABLE race ADD PRIMARY KEY (id);
SQL
my $holder = $t->hold('race');
my $loser = $t->node->background_psql('postgres');

$loser->query_until(qr/begun/, "\\echo begun\nBEGIN; INSERT INTO race VALUES (1, repeat('x', 9000)) ON CONFLICT DO NOTHING;\n");
$t->wait_held('race');
$t->sql('INSERT INTO race VALUES (1)');
$holder->quit;
$loser->query_safe("INSERT INTO ruled VALUES (30, repeat('x', 9000)) ON CONFLICT DO NOTHING; COMMIT");
$loser->quit;
ok(was_decoded('ruled:30'), 'a row after an insertion that was taken back is decoded');
is($t->relay_pid, $relay, 'it is still the same relay');

# ---------- a backlog for nobody ----------

$t->sql("SELECT mlcache.pause('redis')");
$t->wait_state('paused');
my $end = $t->sql("DELETE FROM ruled; INSERT INTO bulk VALUES (9, repeat('x', 2000000)); SELECT pg_current_wal_lsn()");
my $count = 'SELECT sum(events) FROM mlcache.stat_rules';
my $events = $t->sql($count);
$t->set_conf("mlcache.slot_max_retained = '1MB'");
$t->wait_for('the WAL to be let go', sub { $t->slot("restart_lsn >= '$end'") eq 't' });
is($t->sql($count), $events, 'the backlog is not decoded');
$t->sql("SELECT mlcache.resume('redis')");
$t->wait_applied;
is($redis->command('EXISTS', 'ruled:0'), 0, 'the server is purged when it returns');
$t->sql('INSERT INTO ruled VALUES (99)');
ok(was_decoded('ruled:99'), 'and is delivered to');

# ---------- a reorder buffer whose private fields mean something else ----------

my $unexpected = qr/reorder buffer of this PostgreSQL is not as expected/;

is($t->count_log($unexpected), 0, 'the real reorder buffer has agreed with every record');
for my $switch (qw(sieve-top sieve-invalidations))
{
	my $field = $switch =~ s/sieve-//r;

	for my $skip (1, 0)
	{
		my $name = "$field$skip";

		passed_over($name);
		$t->set_relay_fault("$switch=skip", $skip ? 'sieve-guard=skip' : ());
		$t->sql("BEGIN; SELECT replicate('$name'); SAVEPOINT a; INSERT INTO $name VALUES (1); COMMIT");
		is(!was_decoded("$name:1"), !!$skip, "wrong $field: a row is " . ($skip ? 'lost without the guard' : 'decoded'));
		$t->set_relay_fault;
	}
	$t->sql('SELECT pg_terminate_backend(' . $t->running_relay . ', 60000)') if $field eq 'top';
}
is($t->count_log($unexpected), 2, 'each relay has said so once');

my (undef, undef, $error) =
  $t->node->psql('postgres', "SET mlcache.fault_points = 'disguise-bits=skip'; SELECT mlcache.get('told:77')");

like($error, qr/does not keep the security context/, 'nor does a loader run in a security context that has lost its guards');

$t->stop;
done_testing();
