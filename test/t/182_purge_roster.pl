# A purge removes the entries of a table's rows without a scan of Redis, which
# the fault point "void-scan" holds up.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('purge_roster', no_refill => 1, no_tables => 1);
my $redis = $t->redis;

sub entries { return join ' ', sort @{ $redis->command('KEYS', "$_[0]:*") } }

sub leaves
{
	my ($table, $keys, $name) = @_;

	$t->wait_for($name, sub { length entries($table) <= length $keys });
	is(entries($table), $keys, $name);
}

# Ends all purges, runs this, and holds up the scans that follow.
sub prepare
{
	$t->clear_fault;
	$t->sql($_[0]);
	$t->wait_applied;
	$t->set_relay_fault('void-scan=skip');
}

# The number of rosters that the statements write, whether or not they succeed.
sub rosters
{
	my $from = $t->sql('SELECT pg_current_wal_insert_lsn()');

	$t->node->psql('postgres', "BEGIN; $_[0]; ROLLBACK");
	$t->sql('INSERT INTO fence VALUES (1)');
	return $t->sql("SELECT count(*) FROM pg_get_wal_records_info('$from', pg_current_wal_flush_lsn())"
		  . " WHERE description LIKE '%mlcache.roster%'");
}

$t->sql(q{
	CREATE EXTENSION pg_walinspect;
	CREATE ROLE guest;
	CREATE TABLE fence (n int);
	CREATE TABLE item (id int PRIMARY KEY) WITH (fillfactor = 10);
	CREATE TABLE day (at date PRIMARY KEY) PARTITION BY RANGE (at);
	CREATE TABLE early PARTITION OF day FOR VALUES FROM (MINVALUE) TO ('2026-02-01');
	CREATE TABLE late PARTITION OF day DEFAULT;
	SELECT mlcache.attach('item', 'item:{id}', action => 'replicate'),
		mlcache.attach('day', 'day:{at}', action => 'replicate')});
$t->quiesce;
$redis->command('MSET', map { ("other:$_", 'x') } 1 .. 25_000);
my $fill = q{
	INSERT INTO item SELECT generate_series(1, 2500) ON CONFLICT (id) DO UPDATE SET id = item.id;
	INSERT INTO day SELECT date '2026-01-01' + generate_series(1, 60)};

prepare($fill);
is(rosters('TRUNCATE day, fence'), 2, 'TRUNCATE lists the keys of each partition with a rule');
is(rosters('SET ROLE guest; TRUNCATE item'), 0, '...but not for somebody who may not truncate');
is(rosters('SET mlcache.purge_roster_size = 100; TRUNCATE item'), 0, '...nor of a table past the limit');
is(rosters('SET mlcache.purge_roster_size = 1; TRUNCATE day'), 1, '...which its partitions share');

$redis->command('SET', 'item:0', 'of no row');
my $position = $t->log_position;
$t->sql(q{
	SET DateStyle = German;
	BEGIN;
	SELECT pg_logical_emit_message(true, 'mlcache.roster', 'other:1\000\000mlc:x\000item:\175\000'::bytea);
	DELETE FROM item WHERE id = 2;
	TRUNCATE item, day;
	INSERT INTO item VALUES (1);
	COMMIT});
leaves('day', '', 'truncated rows go without a scan, whatever the settings of the session');
leaves('item', 'item:0 item:1', '...as do rows deleted just before, while a new row stays');
is($redis->command('GET', 'other:1'), 'x', 'a made-up roster removes nothing');
is($t->count_log(qr/MLCARG/, $position), 0, '...and causes no error');

prepare($fill);
is($redis->command('EXISTS', 'item:0'), 0, 'the scan finds what belongs to no row');

$t->set_relay_fault('void-step=skip');
$t->sql('ALTER TABLE day ADD note text');
my $locker = MlcSession->new($t);
$locker->ask('BEGIN; LOCK day');
$t->set_relay_fault('void-scan=skip');
for my $id (-1, -2)
{
	$t->sql("INSERT INTO item VALUES ($id)");
	$t->wait_for('a delivery', sub { $redis->command('EXISTS', "item:$id") });
}
isnt(entries('day'), '', 'the relay delivers while the table that it would read is locked');
$locker->ask('COMMIT');
$locker->quit;
leaves('day', '', 'after DDL it reads the keys from the partitions');
$t->sql('ALTER TABLE item ADD note text');
leaves('item', '', '...and from a table of many blocks');

$t->stop;
done_testing();
