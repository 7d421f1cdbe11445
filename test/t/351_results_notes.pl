# A commit writes into WAL only what a standby needs, and a standby that was away misses nothing.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use Test::More;

my $primary = $MlcScenes::primary = MlcNode->new('primary');
$primary->init(allows_streaming => 1, extra => ['--wal-segsize=1']);
$primary->append_conf('postgresql.conf', "shared_preload_libraries = mlcache\nwal_keep_size = 64MB");
$primary->start;

sub sql
{
	my ($text) = @_;

	return scalar $primary->safe_psql('postgres', $text);
}

# The lengths of the notes of a write.
sub notes
{
	my ($write) = @_;

	return sql("SELECT pg_current_wal_insert_lsn() AS start \\gset\n$write; SELECT pg_switch_wal() AS stop \\gset\n"
		  . "SELECT record_length FROM pg_get_wal_records_info(:'start', :'stop') WHERE record_type = 'NOOP'");
}

my $columns = join ', ', map { "c$_ int DEFAULT $_" } 1 .. 50;

sql("CREATE EXTENSION mlcache; CREATE EXTENSION pg_walinspect; SELECT mlcache.cache_results(); CREATE UNLOGGED TABLE visit ();"
	  . "CREATE TABLE wide (id int PRIMARY KEY, $columns); INSERT INTO wide VALUES (1)");
sql('SELECT c1 FROM wide WHERE id = 1;' x 2);
is(notes('UPDATE wide SET c1 = c1 + 1'), '', 'without a standby there is no note');

my $standby = $MlcScenes::standby = MlcNode->new('standby');

sub connect_standby
{
	my ($wanted) = @_;
	my $source = $wanted ? $primary->connstr : '';

	$standby->safe_psql('postgres', "ALTER SYSTEM SET primary_conninfo = '$source'; SELECT pg_reload_conf()");
	return MlcWait::wait_for('the sender', sub {
		sql("SELECT count(*), count(flush_lsn) FROM pg_stat_replication") eq "$wanted|$wanted";
	});
}

sub new_login
{
	my ($name) = @_;

	return $primary->safe_psql('template1', "CREATE ROLE $name LOGIN");
}

$primary->backup('backup');
$standby->init_from_backup($primary, 'backup', has_streaming => 1);
$standby->append_conf('postgresql.conf', 'wal_retrieve_retry_interval = 50ms');

# Beside the worker, a reader that is far behind misses instead of catching up.
$standby->append_conf('postgresql.conf', "mlcache.fault_points = 'results-worker=skip'");
$standby->start;
connect_standby(1);
is(notes('UPDATE wide SET c1 = c1 + 1'), 72, 'with one, a wide row has three tags');
is(notes('INSERT INTO wide VALUES (2), (3)'), 80, 'and each further row one more');
sql('VACUUM');    # or the session might log the pruning of a catalog
is(notes('INSERT INTO visit DEFAULT VALUES'), '', 'an unlogged write has no note, which would make it wait for the disk');
MlcScenes::run(do { local $/ = undef; <DATA> });

done_testing();

__DATA__
# commits while the standby was away [results-untagged]
A: TABLE u
A! SELECT v FROM t WHERE id = 1
A=
-: connect_standby(0)
a: UPDATE t SET v = 1
-: connect_standby(1)
A!
A:
A=

# a standby relies only on the values of indexed columns
A! SELECT id FROM t WHERE v = 1
a: UPDATE t SET w = 1
A=
a: UPDATE t SET v = 1 WHERE id = 2
A!

# rows past those that are named for it
A! SELECT v FROM t WHERE id = 400
a: INSERT INTO t SELECT generate_series(3, 200)
A=
a: INSERT INTO t SELECT generate_series(900, 400, -1)
A!

# a new table whose values change after they were named [tags-new-table]
a: TABLE t
a: BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE u
b: CREATE TABLE fresh_SCENE (id int PRIMARY KEY); INSERT INTO fresh_SCENE VALUES (1); ALTER TABLE fresh_SCENE ALTER id TYPE int USING 2
a! SELECT count(*) FROM fresh_SCENE WHERE id = 2
c!

# a new login that is made in another database
A! SELECT v FROM u
-: new_login($schema)
A=
