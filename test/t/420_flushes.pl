# WAL is flushed for the commits that a cache is to show, and for nothing else.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('flushes', no_deadline => 1, no_tables => 1);

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE log (line text);
CREATE TABLE item (id int PRIMARY KEY, n int);
CREATE TABLE watched (n int);
INSERT INTO item SELECT generate_series(1, 20), 0;
SELECT mlcache.attach('item', key => 'item:{id}');
SELECT mlcache.watch('watched');
SQL
$t->quiesce;

my ($writer, $reader) = map { MlcSession->new($t) } 1 .. 2;
my $wal_writer = $t->sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'");

# Runs the statements, and returns a position in or behind their last record.
sub written { return $writer->ask("$_[0]; SELECT pg_current_wal_insert_lsn() - 25") =~ s/.*\n//sr }
sub is_flushed { return $t->sql("SELECT pg_current_wal_flush_lsn() > '$_[0]'") eq 't' }

# A flush up to the end of a page makes fill_version() flush more.
sub flush_into_page
{
	$t->wait_for('a flush that ends within a page',
		sub { $t->sql("INSERT INTO fence VALUES (1); SELECT (pg_current_wal_flush_lsn() - '0/0') % 8192") });
	return;
}

$t->set_relay_fault('relay-turn=wait,relay-goal-clock=skip');
$t->stop_asleep($wal_writer);
$writer->ask('SET synchronous_commit = off');

# ---------- readers ----------

my $relay = $t->hold('relay-turn');
my $id = 0;

$t->wait_held('relay-turn');
for my $read ("get('item:ID')", "mget('{item:ID}')", "fetch('key ID', 'SELECT ID')",
	"query('SELECT ID FROM watched')", 'fill_version()')
{
	my $miss = sub { $id++; $reader->ask("SELECT mlcache.$read" =~ s/ID/$id/gr) };

	flush_into_page();
	my $position = written("BEGIN; INSERT INTO log VALUES ('open')");

	$miss->();
	ok(!is_flushed($position), "$read flushes no open transaction");
	$position = written('COMMIT');
	$miss->();
	ok(is_flushed($position), "$read flushes an asynchronous commit");
}
$relay->quit;

$writer->ask("BEGIN; INSERT INTO log VALUES ('open')");
is($reader->ask("SELECT mlcache.wait_applied(mlcache.fill_version(), '$PATIENCE s')"),
	't', 'fill_version() is reached beside an open transaction');
$writer->ask('ROLLBACK');

# ---------- the relay ----------

sub let_relay_turn
{
	$t->set_relay_fault('relay-goal-clock=skip') for 1 .. 2;
	return;
}

my %needs = (
	'a read with max_age' => "SELECT mlcache.get('item:1', max_age => '0')",
	'last_commit_version()' => 'SELECT mlcache.last_commit_version()',
	'a commit under a rule' => 'UPDATE item SET n = n + 1 WHERE id = 20',
	'a commit to a watched table' => 'INSERT INTO watched VALUES (1)',
	'a commit of a free key' => "SELECT mlcache.set('free', 'value')");

for my $need (sort keys %needs)
{
	$t->wait_applied;
	my $position = written("INSERT INTO log VALUES ('of no concern')");

	let_relay_turn();
	ok(!is_flushed($position), 'the relay does not flush a commit that concerns no cache');
	$writer->ask($needs{$need});
	$t->ok_soon(sub { is_flushed($position) }, "until there is $need");
}

my $position = written("INSERT INTO log VALUES ('of no concern')");

$t->set_relay_fault('relay-turn=wait');
$t->ok_soon(sub { is_flushed($position) }, 'or until it would look like a lag');

$reader->ask('BEGIN; LOCK mlcache.rule');
is($t->sql('SET synchronous_commit = off; SET lock_timeout = 1; INSERT INTO fence VALUES (7) RETURNING n'),
	7, 'such a commit does not wait for a lock on the rules');
$reader->ask('ROLLBACK');
kill 'CONT', $wal_writer;
$_->quit for $writer, $reader;

# ---------- a crash ----------

# Caches a row whose commit is visible and has not returned.  Returns what a crash leaves of it.
sub after_crash
{
	my ($row, $faults) = @_;

	$t->set_relay_fault('relay-turn=wait');
	$t->wait_applied;
	$wal_writer = $t->sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'");
	$t->stop_asleep($wal_writer);

	my @holders = map { $t->hold($_) } qw(relay-turn durable-before-end);

	$t->wait_held('relay-turn');
	$writer = MlcSession->new($t);
	$writer->ask("SET synchronous_commit = off; SET mlcache.fault_points = '$faults'");
	$writer->begin("UPDATE item SET n = 7 WHERE id = $row");
	$t->wait_for('the commit', sub { $t->sql("SELECT n FROM item WHERE id = $row") });
	$t->sql("SELECT mlcache.get('item:$row')");
	like($t->redis->command('GET', "item:$row"), qr/"n":7/, 'Redis has an asynchronous commit');

	my $log = $t->log_position;

	kill 'KILL', $wal_writer;
	$t->wait_log(qr/terminating any other active server processes/, $log);
	$t->node->stop('immediate', fail_ok => 1);
	$_->{run}->kill_kill for @holders, $writer->{psql};
	$t->node->start;
	return $t->sql("SELECT n FROM item WHERE id = $row");
}

is(after_crash(15, 'durable-before-end=wait'), 7, 'which outlives a crash');
is(after_crash(16, 'durable-count=skip'), 0, 'but not if it has not announced itself');

$t->stop;
done_testing();
