# Random queries are attached and random changes made, while the relay lags by a
# few commits.  Once a commit is applied, every document equals its query.
#
# For a long run set MLC_DOCUMENT_SEEDS, for example to 1-500.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcQueries;
use MlcTest;
use Test::More;

my ($first, $last) = split /-/, $ENV{MLC_DOCUMENT_SEEDS} // (MlcTest::LONG ? '1-2' : '1-1');
my $t = MlcTest->new('documents_random', no_tables => 1, conf => <<'CONF');
jit = off
mlcache.negative_ttl = 1h
mlcache.fault_points = 'relay-turn=wait'
CONF

$t->sql(<<'SQL');
CREATE TABLE fence (n int PRIMARY KEY);
INSERT INTO fence VALUES (0);
SELECT mlcache.attach('fence', key => 'fence:{n}');
SQL
$t->wait_armed;

sub schema
{
	my $sql = "DROP SCHEMA IF EXISTS s CASCADE; CREATE SCHEMA s;\n";

	for my $table (map { "t$_" } 0 .. 4)
	{
		$sql .= "CREATE TABLE $table (id int PRIMARY KEY, x int, y int, z int)"
		  . MlcQueries::pick('', "; ALTER TABLE $table REPLICA IDENTITY FULL",
			" PARTITION BY RANGE (id); CREATE TABLE ${table}a PARTITION OF $table FOR VALUES FROM (0) TO (5);"
			  . " CREATE TABLE ${table}b PARTITION OF $table DEFAULT")
		  . "; INSERT INTO $table VALUES "
		  . join(', ', map { "($_, " . join(', ', map { MlcQueries::value() } 1 .. 3) . ')' } 0 .. 6)
		  . "; ANALYZE $table;\n";
	}
	return $sql;
}

# Returns the stale documents with their queries, and whether most reads were hits.
sub run_seed
{
	my ($seed, $settings) = @_;
	my (@checks, %texts);

	srand $seed;
	my $sql = 'SET search_path = s, public; SET client_min_messages = warning;'
	  . " SET plan_cache_mode = force_generic_plan; $settings;\n" . schema();

	for my $n (1 .. 20)
	{
		my @parameters = $n % 10 ? ('{p}') : ('{p}', '{q}');

		@MlcQueries::definitions = ();
		my $query = 'SELECT string_agg(r::text, chr(32) ORDER BY r::text) FROM ('
		  . MlcQueries::query(1 + $n % 2, @parameters) . ') r';
		my $key = join ':', "d$n", @parameters;

		$texts{$n} = join ";\n", @MlcQueries::definitions,
		  "SELECT FROM mlcache.attach_query('$key', '$query', shape => 'value', capture => "
		  . MlcQueries::pick('NULL', "'wal'") . ')';
		$sql .= "$texts{$n} \\g /dev/null\nCREATE FUNCTION truth$n(p int, q int) RETURNS text LANGUAGE plpgsql"
		  . " AS 'BEGIN RETURN (" . ($query =~ tr/{}//dr) . "); END';\n";
		push @checks, "SELECT $n FROM generate_series(0, 3) p, generate_series(0, $#parameters) q"
		  . " WHERE mlcache.get(concat_ws(':', 'd$n', " . (join(', ', @parameters) =~ tr/{}//dr)
		  . ")) IS DISTINCT FROM truth$n(p, q)";
	}
	$sql .= 'PREPARE stale AS ' . join(' UNION ALL ', @checks) . ";\n";
	for (1 .. 40)
	{
		$sql .= "SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock('relay-turn') \\gset\n";
		$sql .= MlcQueries::change() . MlcQueries::pick(";\n", ' \; ') for 1 .. MlcQueries::pick(1, 1, 2, 4);
		$sql .= "UPDATE fence SET n = n + 1; SELECT pg_advisory_unlock_all() \\gset\n"
		  . "SELECT 1 / mlcache.wait_applied(mlcache.last_commit_version(), '$PATIENCE s')::int AS ok \\gset\n"
		  . "EXECUTE stale;\n";
	}
	my %stale = map { $_ => 1 } split ' ', $t->sql($sql);

	return (join("\n\n", @texts{ sort keys %stale }),
		$t->sql('SELECT sum(hits_l1 + hits_l2) > sum(misses + bypassed) FROM mlcache.stat_rules'));
}

for my $seed ($first .. $last // $first)
{
	my ($stale, $mostly_hits) = run_seed($seed, '');

	is($stale, '', "seed $seed: no document is stale");
	is($mostly_hits, 't', "seed $seed: most reads were hits");
}
is($t->count_log(qr/looking up the keys of attached query/), 0, 'no way back has failed');
isnt((run_seed(1, "SET mlcache.fault_points = 'capture-old-key=skip'"))[0],
	'', 'without the old rows, documents are stale');

$t->stop;
done_testing();
