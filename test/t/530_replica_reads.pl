# Reports beside writes, with default settings: on a standby, on a subscriber, and on a table that COPY fills.
# Each follows the advice, and is then rechecked and maintained.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcWait;
use Test::More;

my ($primary, $subscriber, $standby) = map { MlcNode->new($_) } qw(primary subscriber standby);

sub sql { my ($node, $text) = @_; return $node->safe_psql('postgres', $text) }

for my $node ($primary, $subscriber)
{
	$node->init(allows_streaming => 'logical');
	$node->append_conf('postgresql.conf', 'shared_preload_libraries = mlcache');
	$node->append_conf('postgresql.conf', 'wal_level = replica') if $node == $subscriber;
	$node->start;
	sql($node, 'CREATE EXTENSION mlcache; SELECT mlcache.cache_results(); CREATE TABLE sale AS SELECT generate_series(1, 900) AS id; ANALYZE sale');
}
sql($primary, 'CREATE PUBLICATION sales FOR TABLE sale');
sql($subscriber, 'CREATE SUBSCRIPTION subscriber CONNECTION $$' . $primary->connstr('postgres') . '$$ PUBLICATION sales WITH (copy_data = false)');
$primary->backup('backup');
$standby->init_from_backup($primary, 'backup', has_streaming => 1);
$standby->start;

my $sales = 900;
my $count = "SELECT count(*) FROM sale WHERE md5(repeat(id::text, 3000)) <> ''";

# Writes and reads until a condition on the statistics holds.  The closed report ignores the new rows.
sub comes_to
{
	my ($reader, $write, $report, $condition) = @_;
	my $query = $report eq 'closed' ? "$count AND id > 0" : "SET mlcache.result_incremental = on; $count";

	sql($reader, 'SELECT mlcache.reset_stats()');
	return MlcWait::comes_true($condition, sub {
		sql($primary, $write);
		$sales++;
		MlcWait::wait_for('the row', sub { sql($reader, 'SET mlcache.result_cache = off; SELECT count(*) FROM sale') == $sales });
		sql($reader, $query) == ($report eq 'closed' ? 900 : $sales) or die "the $report report is wrong\n";
		return sql($reader, "SELECT bool_or($condition) FROM mlcache.stat_results WHERE query ~ 'md5'") eq 't';
	});
}

my $insert = 'INSERT INTO sale VALUES (0)';
my $watch = "SELECT mlcache.watch_schema('public')";
my $unwatched = "SELECT count(*) FROM mlcache.check_setup() WHERE detail ~ 'not watched.*sale'";

is(sql($subscriber, $unwatched), 1, 'check_setup() names a subscribed table that is not watched');
for my $case (
	[ $standby, $insert, 'standby_rows', $primary, 'ALTER DATABASE postgres SET mlcache.standby_rows = on' ],
	[ $subscriber, $insert, 'watch', $subscriber, $watch ],
	[ $primary, "COPY sale FROM PROGRAM 'echo 0'", 'watch', $primary, $watch ])
{
	my ($reader, $write, $advice, @cure) = @$case;

	ok(comes_to($reader, $write, 'closed', "cure ~ 'mlcache.$advice'"), $reader->name . ": the advice names $advice");
	sql(@cure);
	ok(comes_to($reader, $write, 'closed', 'rechecked > 1'), 'then a report is rechecked');
	ok(comes_to($reader, $write, 'total', 'maintained > 1'), 'and a total is maintained');
}
is(sql($subscriber, $unwatched), 0, 'and not once it is');

done_testing();
