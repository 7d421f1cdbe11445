# The result cache on a standby: a hit shows what has been replayed, no more and no less.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use Test::More;

our $primary = $MlcScenes::primary = MlcNode->new('primary');
$primary->init(allows_streaming => 1, has_archiving => 1, extra => ['--wal-segsize=1']);
$primary->append_conf('postgresql.conf', "shared_preload_libraries = mlcache\nmax_prepared_transactions = 2");
$primary->start;
$primary->safe_psql('postgres', 'CREATE EXTENSION mlcache; CREATE ROLE one; CREATE TABLE item AS SELECT 0 AS v');
$primary->backup('backup');

sub standby
{
	my ($name, $source, $setting) = @_;
	my $node = MlcNode->new($name);

	$node->init_from_backup($primary, 'backup', $source => 1);
	$node->append_conf('postgresql.conf', "archive_mode = off\nwal_retrieve_retry_interval = 50ms\n$setting");
	$node->start;
	return $MlcScenes::standby = $node;
}

# Without the worker the scenes' own sessions read the WAL, and so their safeguards count.
our $standby = standby('streaming', 'has_streaming', "mlcache.fault_points = 'results-worker=skip'");

sub pause
{
	$standby->safe_psql('postgres', 'SELECT pg_wal_replay_pause()');
	$standby->poll_query_until('postgres', "SELECT pg_get_wal_replay_pause_state() = 'paused'") or die 'no pause';
}

$primary->safe_psql('postgres', 'SELECT mlcache.cache_results()');
MlcScenes::run(do { local $/; <DATA> });

sub hits_with
{
	my ($node, $value) = @_;
	my $hits = 'SELECT hits FROM mlcache.stat_result_totals;';

	return MlcWait::comes_true('a hit', sub {
		my ($before, $read, $after) = split /\n/, $node->safe_psql('postgres', "$hits SELECT v FROM item; $hits");

		die "read $read, not $value" if $read != $value;
		return $after > $before;
	});
}

sub write_primary
{
	$primary->safe_psql('postgres', "$_[0]; SELECT pg_switch_wal()");
	MlcScenes::replayed();
}

$standby->append_conf('postgresql.conf', "mlcache.fault_points = ''");
$standby->restart;
ok(hits_with($standby, 0), 'a restart loses only entries');
write_primary('CREATE TABLE bulk AS SELECT generate_series(1, 40000)');
ok(hits_with($standby, 0), 'the worker reads what is too much for a reader');
is($standby->safe_psql('postgres', 'SELECT fills FROM mlcache.stat_result_totals'), 1, 'and the entry has lasted');
like(($standby->psql('postgres', "SELECT mlcache.audit('item')"))[2], qr/1 fresh/, 'the audit works');

my $query = "SELECT mlcache.query('TABLE item'), (mlcache.last_read()).source;";

is($standby->safe_psql('postgres', $query x 2), qq([{"v":0}]|load\n[{"v":0}]|L1), 'query caches in L1');
write_primary('UPDATE item SET v = 1');
like($standby->safe_psql('postgres', $query), qr/"v":1/, 'exactly');

ok(hits_with($standby, 1), 'before the promotion');
$standby->promote;
$standby->safe_psql('postgres', 'UPDATE item SET v = 5');
ok(hits_with($standby, 5), 'and after it');
$standby->stop;

$standby = standby('restoring', 'has_restoring', '');
for my $value (2, 3)
{
	write_primary("UPDATE item SET v = $value");
	ok(hits_with($standby, $value), "from the archive, $value");
}
$standby->append_conf('postgresql.conf', "shared_preload_libraries = ''");
$standby->restart;
write_primary('UPDATE item SET v = 4');
is($standby->safe_psql('postgres', 'TABLE item'), 4, 'a standby without the library replays as ever');

done_testing();

__DATA__
# a replayed commit outdates what it concerns, and nothing else [results-catch-up]
A: TABLE u
A! SELECT v FROM t WHERE id = 1
a: UPDATE t SET w = 1; UPDATE t SET v = 1 WHERE id = 2
A=
a: UPDATE t SET v = 2
A!
a: TRUNCATE t
A!

# a commit that is not replayed yet
A! SELECT v FROM u
-: pause()
a: UPDATE u SET v = 1
A=
A: select pg_wal_replay_resume()
A!

# a transaction keeps its snapshot [results-snapshot]
A: BEGIN ISOLATION LEVEL REPEATABLE READ
A! SELECT v FROM u
A=
a: UPDATE u SET v = 1
B!
A!

# two-phase commit
a: BEGIN; UPDATE u SET v = 1; PREPARE TRANSACTION 'x'
a: BEGIN; INSERT INTO u VALUES (2, 2); PREPARE TRANSACTION 'y'
A! SELECT v FROM u
a: ROLLBACK PREPARED 'y'
A=
a: COMMIT PREPARED 'x'
A!

# a commit without tags, as from a primary that lacks the library [results-untagged]
A! SELECT v FROM u
a: SET mlcache.fault_points = 'results-log=skip'; BEGIN; SAVEPOINT s; UPDATE u SET v = 1; COMMIT
A!

# one that wrote before the standby began to read [results-untagged]
a: SET mlcache.fault_points = 'results-log=skip'; BEGIN; UPDATE u SET v = 1
b: UPDATE t SET v = 1
-: MlcScenes::replayed(); $::standby->restart
A: TABLE t
A! SELECT v FROM u
A=
a: COMMIT
A!

# a change of roles in a database without the extension
a: ALTER TABLE u ENABLE ROW LEVEL SECURITY; ALTER ROLE one BYPASSRLS;
	CREATE FUNCTION f() RETURNS bigint STABLE LANGUAGE plpgsql AS 'BEGIN RETURN count(*) FROM u; END'
A: SET ROLE one
A! SELECT f()
A=
-: $::primary->safe_psql('template1', 'ALTER ROLE one NOBYPASSRLS')
A? DISCARD PLANS -- PostgreSQL 15.18 keeps the function's plan, which has no policy
A!
