# The relay stays within its bound under a cap on memory, whatever a transaction holds,
# and gives up a commit that kills it all the same.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use PostgreSQL::Test::Utils;
use Test::More;

plan skip_all => 'needs Linux, to cap the memory of a process' unless $^O eq 'linux';

my $work_mem = MlcTest::LONG ? 64 : 16;
my $cap = 4 * $work_mem;
my $t = MlcKeys->new('memory', conf => "mlcache.relay_work_mem = ${work_mem}MB\nmlcache.purge_threshold = 10000000\n");

sub status_mb { return (slurp_file("/proc/$_[0]/status") =~ /^$_[1]:\s+(\d+)/m)[0] >> 10 }

# What became of the entries of row 1, which the statements change, and row 0, which they do not.
sub outcome
{
	my ($table, $sql) = @_;
	my $relay = $t->running_relay;

	$t->fill_key("$table:0");
	$t->put("$table:1");
	$t->apply($sql);
	return 'the relay has died' if $t->running_relay != $relay;
	return $t->present("$table:1") ? 'stale' : $t->present("$table:0") ? 'delivered' : 'purged';
}

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE whole (id int PRIMARY KEY, n int, body text);
ALTER TABLE whole ALTER body SET STORAGE EXTERNAL, REPLICA IDENTITY FULL;
CREATE TABLE unruled (LIKE whole INCLUDING ALL);
ALTER TABLE unruled REPLICA IDENTITY FULL;
CREATE TABLE doc (LIKE whole INCLUDING ALL);
CREATE TABLE packed (id int PRIMARY KEY, n int, body text);
CREATE TABLE swelling (id int PRIMARY KEY, n int, body text, mask int[], doc jsonb);
CREATE TABLE thin (id int PRIMARY KEY, n int);
SELECT format('INSERT INTO %s VALUES (0, 0), (1, 0)', t) FROM unnest('{whole,doc,packed,swelling,thin}'::text[]) t \gexec
SELECT mlcache.attach(t::regclass, t || ':{id}') FROM unnest('{whole,thin}'::text[]) t;
SELECT mlcache.attach(t::regclass, t || ':{id}', action => 'update') FROM unnest('{doc,packed,swelling}'::text[]) t;
SQL
$t->quiesce;

sub cap_relay
{
	my $relay = $t->running_relay;

	system_or_bail('prlimit', "--pid=$relay", '--data=' . ((status_mb($relay, 'VmData') + $cap) << 20));
	return $relay;
}

my $relay = cap_relay();
my $version = $t->sql('SHOW server_version_num');
my $many = 6 * $cap;
my $huge = "repeat('x', $cap * 1100000)";
my $wide = "repeat('x', 200000)";

sub in_savepoints
{
	my ($count, $statement) = @_;

	return "DO \$\$ BEGIN FOR i IN 1 .. $count LOOP BEGIN $statement; EXCEPTION WHEN division_by_zero THEN END; END LOOP; END \$\$";
}

my $savepoints = in_savepoints($cap * 4000, 'INSERT INTO fence VALUES (i)');

for (
	[ 'wide rows that are read back in order', 'whole', 'delivered',
		"BEGIN; INSERT INTO whole SELECT g, 0, $wide FROM generate_series(2, $many) g; UPDATE whole SET n = 1 WHERE id = 1; COMMIT" ],
	[ 'whole old rows', 'whole', 'purged', 'UPDATE whole SET n = 2 WHERE id > 0' ],
	[ 'a huge value', 'doc', 'delivered', "UPDATE doc SET body = $huge WHERE id = 1" ],
	[ 'a huge value that is compressed', 'packed', 'delivered', "UPDATE packed SET body = $huge WHERE id = 1" ],
	[ 'a huge old row without a rule', 'whole', 'delivered',
		"BEGIN; INSERT INTO unruled VALUES (1, 0, $huge); DELETE FROM unruled; UPDATE whole SET body = $huge WHERE id = 1; COMMIT" ],
	[ 'a huge old row on an all-visible page', 'whole', 'purged',
		'VACUUM (FREEZE, PROCESS_TOAST false) whole; UPDATE whole SET n = 4 WHERE id = 1' ],
	[ 'a huge old row', 'whole', 'purged', "BEGIN; SAVEPOINT s; UPDATE whole SET body = $wide WHERE id = 1; COMMIT" ],
	[ 'many values', 'doc', 'purged',
		"INSERT INTO doc SELECT g, 0, $wide FROM generate_series(1, $many) g ON CONFLICT (id) DO UPDATE SET body = excluded.body" ],
	[ 'values that just fit, commit after commit', 'doc', 'delivered',
		"UPDATE doc SET body = $wide WHERE id BETWEEN 1 AND $work_mem * 5;" x 3 ],
	[ 'a value that just fits', 'doc', 'delivered', "UPDATE doc SET body = repeat('\"', $work_mem * 250000) WHERE id = 1" ],
	[ 'a text that swells in JSON', 'swelling', 'delivered', "UPDATE swelling SET body = repeat(chr(1), $work_mem * 250000) WHERE id = 1" ],
	[ 'numbers that do', 'swelling', 'delivered',
		"UPDATE swelling SET body = NULL, doc = (SELECT jsonb_agg(1e10000) FROM generate_series(1, $cap * 100)) WHERE id = 1" ],
	[ 'an array that does', 'swelling', 'delivered',
		"UPDATE swelling SET doc = NULL, mask = array_fill(NULL::int, ARRAY[$cap * 200000]) WHERE id = 1" ],
	[ 'a wide row in each savepoint', 'doc', 'purged', in_savepoints($many, "UPDATE doc SET body = $wide WHERE id = i") ],
	[ 'savepoints that write no cached row', 'thin', 'delivered', "BEGIN; $savepoints; UPDATE thin SET n = 1 WHERE id = 1; COMMIT" ],
	[ 'a row in the last of many savepoints', 'thin', 'purged',
		'BEGIN; ' . in_savepoints($work_mem * 1100, 'INSERT INTO fence VALUES (i)')
		  . "; SAVEPOINT a; INSERT INTO fence VALUES (0); TRUNCATE packed; ROLLBACK TO a; UPDATE thin SET n = 2 WHERE id = 1; COMMIT" ])
{
	my ($name, $table, $expected, $sql) = @$_;

	SKIP:
	{
		skip 'before 15.5 and 16.1, the reader of WAL reserves memory for a whole record at its first page', 1
		  if $name =~ /huge old row/ && ($version < 150005 || $version == 160000);
		is(outcome($table, $sql), $expected, $name);
	}
}
is($t->sql("SELECT count(*) FROM mlcache.health() WHERE finding = 'value not cached'"), 0, 'no row has run the relay out of memory');
is($t->present('packed:0'), 'packed:0', 'what a savepoint has rolled back purges nothing');
note 'the peak of private and touched shared memory was ', status_mb($relay, 'VmHWM'), ' MB' if kill 0, $relay;

# A new relay with this fault, which meets no earlier commit even after a crash.
sub start_afresh
{
	my ($fault) = @_;
	my $end = $t->sql('SELECT pg_current_wal_insert_lsn()');

	$t->set_relay_conf('mlcache.redelivery_window = 0');
	$t->wait_for('the slot to pass all commits', sub {
		$t->sql('CHECKPOINT');
		$t->wait_applied;
		return $t->slot("restart_lsn >= '$end'") eq 't';
	});
	$t->sql("CHECKPOINT; SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE backend_type = 'mlcache relay'");
	$t->set_relay_conf('mlcache.redelivery_window = 0', $fault);
	$t->quiesce;
	return;
}

# Each safeguard is needed.  The next relay has no cap, and gets past the commit.
for (
	[ 'large-bytes', 'whole', 'UPDATE whole SET n = 3 WHERE id > 0' ],
	[ 'large-value', 'doc', "UPDATE doc SET body = $huge WHERE id = 1" ],
	[ 'large-record', 'whole', "INSERT INTO unruled VALUES (1, 0, $huge); DELETE FROM unruled" ],
	[ 'large-savepoints', 'thin', $savepoints ])
{
	my ($switch, $table, $sql) = @$_;

	start_afresh("$switch=skip");
	cap_relay();
	is(outcome($table, $sql), 'the relay has died', "without $switch");
}

# Under this kind of cap, an allocation fails where another would have the relay killed.
start_afresh('large-json=skip');
cap_relay();
outcome('swelling', 'UPDATE swelling SET mask = array_fill(NULL::int, ARRAY[cardinality(mask)]) WHERE id = 1');
like($t->sql("SELECT detail FROM mlcache.health() WHERE finding = 'value not cached'"), qr/out of memory/, 'without large-json');

# ---------- a commit that kills ----------

start_afresh('replay-before-poll=wait');

my $position = $t->log_position;
my $holder = $t->hold('replay-before-poll');
my $holder_pid = $holder->query_safe('SELECT pg_backend_pid()');

$t->put('thin:1');
$t->sql('INSERT INTO thin SELECT g, 0 FROM generate_series(2, 1000) g');
$t->wait_held('replay-before-poll');

# A shutdown in the middle of the replay must not count.  The holder is stopped, so that it outlasts the relay.
$relay = $t->running_relay;
kill 'STOP', $holder_pid;
kill 'INT', slurp_file($t->node->data_dir . '/postmaster.pid') =~ /^(\d+)/;
$t->wait_for('the end of the relay', sub { !kill 0, $relay });
kill 'CONT', $holder_pid;
$t->node->stop('fast', fail_ok => 1);
$holder->quit;
$t->set_fault('replay-before-poll=kill');
$t->node->start;
$t->wait_log(qr/WAL at \S+ cannot be decoded/, $position);
is($t->count_log(qr/terminated by signal 9/, $position), 2, 'a commit is given up after it has crashed the server twice');
$t->clear_fault;
$t->quiesce;
is($t->present('thin:1'), '', '...and a purge stands in for it');

start_afresh('replay-before-poll=kill');
$position = $t->log_position;
$t->put('thin:1', 'whole:0');
$t->node->psql('postgres', 'INSERT INTO thin SELECT g, 0 FROM generate_series(1001, 30000) g');
$t->wait_log(qr/skipping the changed rows of the transaction at \S+|cannot be decoded/, $position);
$t->quiesce;
is($t->count_log(qr/terminated by signal 9/, $position), 2, 'so is a large one');
is($t->present('thin:1', 'whole:0'), 'whole:0', '...and that purges only the rules of its tables');

# The commit has been decoded by then.
$t->sql("SELECT mlcache.attach_query('twins:{n}', 'SELECT b.id FROM packed a JOIN doc b ON b.n = a.id WHERE a.n = {n}')");
$t->quiesce;
start_afresh('relay-lookup-read=kill');
$position = $t->log_position;
$t->node->psql('postgres', 'INSERT INTO doc VALUES (-1, 0)');
$t->wait_log(qr/cannot be decoded/, $position);
is($t->count_log(qr/terminated by signal 9/, $position), 2, 'a commit whose lookups kill the relay is given up too');
$t->clear_fault;
$t->quiesce;

$t->stop;
done_testing();
