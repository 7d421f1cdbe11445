# mlcache.standby_rows: each rule that keeps the rechecks and deltas of a standby exact.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use MlcWait;
use Test::More;

my $primary = $MlcScenes::primary = MlcNode->new('primary');
$primary->init(allows_streaming => 1);
$primary->append_conf('postgresql.conf', <<'CONF');
shared_preload_libraries = mlcache
max_prepared_transactions = 2
mlcache.l1_size = 1MB
mlcache.standby_rows = on
mlcache.fault_points = 'results-worker=skip'
CONF
$primary->start;
$primary->safe_psql('postgres', 'CREATE EXTENSION mlcache; SELECT mlcache.cache_results(); CREATE TABLE item AS SELECT 0 AS v');
$primary->backup('backup');

my $standby = $MlcScenes::standby = MlcNode->new('standby');
$standby->init_from_backup($primary, 'backup', has_streaming => 1);
$standby->append_conf('postgresql.conf', "max_standby_streaming_delay = 0\nhot_standby_feedback = on");
$standby->start;

sub written { my ($sql) = @_; MlcScenes::observe($primary, "RESET search_path; $sql"); return MlcScenes::replayed() }
sub on_standby { my ($sql) = @_; return MlcScenes::observe($standby, $sql) }

my ($rechecks, $deltas) = split /^----\n/m, do { local $/ = undef; <DATA> };

written('UPDATE item SET v = 1');
$standby->safe_psql('postgres', 'TABLE item');
$MlcScenes::rechecks = 'recheck-slow';
MlcScenes::run($rechecks);

written('ALTER DATABASE postgres SET mlcache.result_incremental = on');
MlcScenes::run_maintained($deltas);

my $forced = join ',', map { "$_=skip" } qw(results-admission results-worker delta-account);

# Returns a session that has run a new statement so often, and the statement.
sub reader
{
	my ($name, $runs) = @_;
	my $wire = MlcScenes::session($standby, application_name => $name, 'mlcache.fault_points' => $forced);
	my $query = "SELECT count(*) AS $name FROM item";

	$wire->run([ ([ $query, 0 ]) x $runs ]);
	return ($wire, $query);
}

sub begin_until_wait
{
	my ($wire, $query, $faults, $event) = @_;

	$wire->run([ [ "SET mlcache.fault_points = '$forced,$faults'", 0 ] ]);
	$wire->put('Q', "$query\0");
	return MlcWait::wait_for($event, sub { on_standby("SELECT wait_event_type FROM pg_stat_activity WHERE query = '$query'") eq $event });
}

for my $case ([ 'conflict', '', qr/ERROR: +canceling statement due to conflict/ ], [ 'unguarded', ',standby-conflict=skip', qr/FATAL/ ])
{
	my ($name, $without, $outcome) = @$case;
	my ($wire, $query) = reader($name, 1);

	begin_until_wait($wire, $query, "delta-stall=skip$without", 'Extension');
	written('BEGIN; LOCK item; UPDATE item SET v = 2; COMMIT');
	$wire->answer;
	like($wire->{err}, $outcome, $without ? '... but not without standby-conflict' : 'a conflict with recovery leaves the session of an attempt alive');
}

for my $without ('', ',standby-failed-read=skip')
{
	my ($wire, $query) = reader($without ? 'forgotten' : 'failed', 2);

	$wire->run([ [ "SET mlcache.fault_points = '$forced,standby-read-note=error'", 0 ] ]);
	written('INSERT INTO item VALUES (-1)');
	like(($wire->run([ [ $query, 0 ] ]))[2], qr/standby-read-note/, 'reading a note can fail, as for lack of memory');
	$wire->run([ [ "SET mlcache.fault_points = '$forced$without'", 0 ] ]);
	is(($wire->run([ [ $query, 0 ] ]))[1], $without ? 1 : 2, $without ? '... but not without standby-failed-read' : 'its commit still counts');
	written('DELETE FROM item WHERE v = -1');
}

# Returns whether a query stays cached through a write, with these further switches.
sub survives
{
	my ($query, $write, @switches) = @_;
	my $faults = join ',', map { "$_=skip" } qw(results-admission results-worker recheck-slow), @switches;
	my $reader = MlcScenes::session($standby, 'mlcache.fault_points' => $faults, 'mlcache.result_incremental' => 'off');
	my $hits = 'SELECT hits FROM mlcache.stat_result_totals';

	$reader->run([ ([ $query, 0 ]) x 2 ]);
	for (ref $write ? @$write : $write)
	{
		written($_);

		# In place of the worker, another entry has the WAL read.
		$reader->run([ [ 'SELECT v FROM item', 0 ] ]) if ref $write;
	}

	my $before = on_standby($hits);

	is(($reader->run([ [ $query, 0 ] ]))[1], on_standby($query), 'the rows are right');
	return on_standby($hits) - $before;
}

# With all their values, the rows of these updates are twice the ring.  So they are with a wrong column.
my $columns = join ', ', map { "c$_ int DEFAULT $_" } 1 .. 28;

written(<<"SQL");
CREATE TABLE wide (day int, amount int, $columns);
CREATE TABLE parted (LIKE wide) PARTITION BY RANGE (day);
CREATE TABLE part_0 PARTITION OF parted FOR VALUES FROM (0) TO (1);
CREATE TABLE part_1 ($columns, amount int, day int);
ALTER TABLE parted ATTACH PARTITION part_1 DEFAULT;
INSERT INTO wide SELECT n % 10, 1 FROM generate_series(1, 50) n;
INSERT INTO parted TABLE wide;
SQL
for my $case (['wide'], [ 'wide', 'standby-narrow' ], ['parted'], [ 'parted', 'standby-numbers' ])
{
	my ($table, @without) = @$case;
	my $update = "UPDATE $table SET amount = amount + 1 WHERE day <> 5";

	is(survives("SELECT sum(amount) FROM $table WHERE day = 5", [ ($update) x 6 ], @without), @without ? 0 : 1,
		@without ? "... but not without @without" : "the ring takes only the tested columns of $table");
}

written('CREATE TABLE upload (body text); ALTER TABLE upload ALTER body SET STORAGE external');
my $upload = "INSERT INTO upload VALUES (repeat('x', 1500000))";
my $slow = 'SELECT count(md5(repeat(v::text, 1000000 + n))) FROM item, generate_series(1, 20) n';

is(survives($slow, $upload), 1, 'a reader goes through much WAL for a slow result');
is(survives($slow, $upload, 'standby-read-ahead'), 0, '... but not without standby-read-ahead');

# The second row is built in the memory that the first has had.
written('CREATE TABLE earlier (x text); CREATE TABLE later (x text)');
written("INSERT INTO later VALUES ('')");
written("INSERT INTO earlier VALUES ('QQQQQQQ')") for 1 .. 2;
my $start = MlcScenes::observe($primary, 'SELECT pg_current_wal_insert_lsn()');

written("INSERT INTO later VALUES ('')");
is(MlcScenes::observe($primary, <<"SQL"), 0, 'the padding of a value brings no stray memory into WAL');
SELECT position('QQQQQQ' IN pg_read_binary_file('pg_wal/' || file_name, file_offset, (pg_current_wal_lsn() - '$start')::bigint))
FROM pg_walfile_name_offset('$start')
SQL

my ($wire, $query) = reader('promoted', 2);
my $pause = 'delta-lock-timeout=skip,delta-before-snapshot=wait';

written('INSERT INTO item VALUES (1)');
on_standby("SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock('delta-before-snapshot')");
begin_until_wait($wire, $query, $pause, 'Lock');
written('INSERT INTO item VALUES (1)');
$standby->promote;
on_standby('SELECT pg_advisory_unlock_all()');
$wire->answer;
is($wire->{out}, "3\n", 'a delta that a promotion overtakes misses no commit');

done_testing();

__DATA__
# a recheck tests old and new rows, in any column
A! SELECT sum(v) FROM t WHERE w < 5
a: INSERT INTO t VALUES (3, 1, 7); UPDATE t SET v = 2 WHERE id = 3
A=
a: UPDATE t SET w = 4 WHERE id = 3
A!
a: UPDATE t SET w = 8 WHERE id = 3
A!
a: DELETE FROM t WHERE id = 3
A=

# rows that only the primary has logged are a gap [standby-own-ring]
a! SELECT sum(v) FROM t WHERE w < 5
A!
a: SET mlcache.standby_rows = off; INSERT INTO t VALUES (3, 1, 0)
A!

# so is the note of another release [standby-magic]
a! SELECT sum(v) FROM t WHERE w < 5
A!
a: SET mlcache.fault_points = 'results-release=skip'; INSERT INTO t VALUES (3, 1, 0)
A!

# rows that no entry has asked for are a gap for one that comes later [standby-left-out]
A! SELECT sum(v) FROM t WHERE v < 5
B: BEGIN ISOLATION LEVEL REPEATABLE READ; VALUES (1)
a: UPDATE t SET w = 9 WHERE id = 1; UPDATE t SET v = 7 WHERE id = 2
A!
B! SELECT count(*) FROM t WHERE w > 5
C!

# a long value is not tested
a: CREATE TABLE n (x text)
A! SELECT count(*) FROM n WHERE x LIKE '%a'
a: INSERT INTO n VALUES ('b'), (NULL), (repeat('b', 60))
A=
a: INSERT INTO n VALUES (repeat('a', 70))
A!
----
# deltas follow joins, savepoints that stay, and prepared transactions
A* SELECT w, count(*), sum(t.v + u.v) FROM t JOIN u USING (id) GROUP BY w ORDER BY w
a: BEGIN; SAVEPOINT s; INSERT INTO t VALUES (3, 5, NULL); INSERT INTO u VALUES (3, 1), (2, 2); COMMIT
A=
a: BEGIN; DELETE FROM t WHERE id = 1; PREPARE TRANSACTION 'SCENE'
A=
a: COMMIT PREPARED 'SCENE'
A=

# partitions may order their columns otherwise, and an update may change no tested column
a: CREATE TABLE p (k int, x int, y int) PARTITION BY LIST (k); CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1);
	CREATE TABLE p2 (y int, k int, x int); ALTER TABLE p ATTACH PARTITION p2 FOR VALUES IN (2)
A* SELECT sum(x) FROM p
a: INSERT INTO p VALUES (2, 10, 0), (1, 20, 0), (2, 40, 0)
A=
a: UPDATE p SET y = 1; UPDATE p SET k = 3 - k, x = x + 1
A=

# a table's rows are sent whole or not at all [standby-whole]
A* SELECT count(*) FROM u
a: INSERT INTO u VALUES (2, 0); SET LOCAL mlcache.standby_rows = off; INSERT INTO u VALUES (3, 0)
A!
a: INSERT INTO u SELECT generate_series(1, 256)
A=
a: INSERT INTO u SELECT generate_series(1, 257)
A!

# rows that a savepoint has taken back [standby-savepoint]
A* SELECT count(*) FROM t
a: BEGIN; SAVEPOINT s; INSERT INTO t VALUES (3, 0, 0); ROLLBACK TO s; INSERT INTO t VALUES (4, 0, 0); COMMIT
A!

# a commit that is replayed between the lookup and the snapshot [standby-catch-up]
A* SELECT count(*) FROM t
a: INSERT INTO t VALUES (3, 0, 0)
A@ delta-before-snapshot
A&
a: INSERT INTO t VALUES (4, 0, 0)
A<
B=

# a transaction that was running at the load [standby-subxip]
a: BEGIN; INSERT INTO t VALUES (3, 0, 0)
b: INSERT INTO t VALUES (4, 0, 0)
A* SELECT count(*) FROM t
a: COMMIT
A=

# an older snapshot takes commits back
A* SELECT count(*) FROM t
B: BEGIN ISOLATION LEVEL REPEATABLE READ; VALUES (1)
a: INSERT INTO t VALUES (3, 0, 0)
A=
B=
