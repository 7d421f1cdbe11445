# mlcache.result_incremental: when it begins and ends, what it is offered for, and who checks it.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use Test::More;

my $node = MlcNode->new('account');
$node->init;
$node->append_conf('postgresql.conf', <<'CONF');
shared_preload_libraries = mlcache
mlcache.fault_points = 'results-admission=skip'
mlcache.result_incremental = on
autovacuum = off
jit = off
CONF
$node->start;

sub sql { my ($text) = @_; return $node->safe_psql('postgres', $text) }

sql(<<'SQL');
CREATE EXTENSION mlcache; SELECT mlcache.cache_results();
CREATE TABLE sale AS SELECT n AS id, n % 100 AS shop, now() AS at FROM generate_series(1, 2000) n;
CREATE TABLE shop AS SELECT generate_series(0, 99) AS shop;
CREATE INDEX ON sale (id);
ANALYZE;
TABLE shop;
SQL

# A run takes many times the CPU time of a delta, on any machine.
my $slow = "md5(repeat(id::text, 1000)) <> ''";
my $sell = 'INSERT INTO sale VALUES (1, 1, now());';
my $off = 'SET mlcache.result_incremental = off;';
my $statements = 0;

# Advice waits until the misses have cost four plans, and a plan that has lost its CPU can count as a run.
my $until_advice = 4;

# Runs a new statement once, and again after each of so many writes.  Returns some of its statistics.
sub repeated
{
	my ($settings, $query, $write, $times, $columns) = @_;
	my $name = 'q' . ++$statements . '_';

	$query =~ s/ FROM/ AS $name FROM/;
	sql("$settings $query;" . "$write $query;" x $times);
	return sql("SELECT $columns FROM mlcache.stat_results WHERE query ~ '$name'");
}

my $count = "SELECT count(*) FROM sale WHERE $slow";

is(repeated('', $count, $sell, 5, 'hits, maintained, misses'), '3|3|3', 'the third changed run is a hit');
is(sql('SELECT maintained FROM mlcache.stat_result_totals'), 3, 'the totals count it');
like(repeated($off, $count, $sell, $until_advice, 'hits, cure'), qr/^0\|SET mlcache.result_incremental/, 'with the setting off, it is the cure');

my $copy = "COPY sale (id) FROM PROGRAM 'echo 1';";
my %hopeless = (
	'another kind' => [ "SELECT sum(id::float8) FROM sale WHERE $slow", $sell ],
	'running clock' => [ "$count AND at > now() - interval '1 day'", $sell ],
	'grouping sets' => [ "$count GROUP BY ROLLUP (shop)", $sell ],
	'other than by an inner join' => [ "SELECT count(id) FROM shop FULL JOIN sale ON sale.shop = shop.shop AND $slow", $sell ],
	'not logged' => [ $count, $copy ]);

for my $reason (sort keys %hopeless)
{
	like(repeated('', @{ $hopeless{$reason} }, 3, 'maintained, last_reason'), qr/^0\|.*$reason/, "not maintained: $reason");
	unlike(repeated($off, @{ $hopeless{$reason} }, 1, 'cure'), qr/incremental|^$/, '... and not offered');
}

like(repeated('', "SELECT count(*) FROM sale WHERE md5(repeat(id::text, 20000)) <> '' GROUP BY id ORDER BY id LIMIT 100", $sell, 3, 'maintained, last_reason'),
	qr/^0\|.*cost too much/, 'a table is not aggregated for a query that stops early');

sql(<<'SQL');
CREATE FUNCTION cents(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN n * 100; END';
CREATE FUNCTION shops() RETURNS bigint STABLE LANGUAGE sql AS 'SELECT count(*) FROM shop';
SQL
my $totals = "(SELECT id, count(*) AS n FROM sale WHERE $slow GROUP BY id) s";
my %advised = (
	"SELECT n FROM $totals JOIN shop ON shop = id" => 1,
	"SELECT count(id) FROM shop LEFT JOIN sale ON sale.shop = shop.shop AND $slow" => 1,
	"SELECT sum(cents(id)) FROM sale WHERE $slow" => 1,
	"SELECT n FROM $totals LIMIT 1500" => 0,
	"SELECT n FROM " . $totals =~ s/1000/100000/r . ' WHERE id BETWEEN 5 AND 9' => 0,
	"$count AND shop < (SELECT shops())" => 0);

for my $query (sort keys %advised)
{
	is(repeated($off, $query, $sell, $until_advice, "(cure ~ 'incremental')::int") . repeated('', $query, $sell, 3, 'maintained'),
		$advised{$query} x 2, "advice and maintenance agree on $query");
}
like(repeated($off, $count, $copy, 1, 'cure'), qr/mlcache\.watch/, 'after COPY the advice is to watch the table');

# Runs a query three times for each of four keys, and returns how often that has scanned the table.
sub scans
{
	my ($query) = @_;
	my $reader = MlcScenes::session($node, enable_indexscan => 'off', enable_bitmapscan => 'off');

	$reader->run([ [ 'BEGIN', 0 ] ]);
	for my $key (map { ($_) x 3 } 1 .. 4)
	{
		sql($sell);
		$reader->run([ [ $query =~ s/KEY/-$key/r, 0 ] ]);
	}
	return ($reader->run([ [ "SELECT pg_stat_get_xact_numscans('sale'::regclass)", 0 ] ]))[1];
}

is(scans("$count AND shop > KEY AND shop < (SELECT shops())"), 12, 'a function that reads a table is refused before any load');
is(scans("SELECT * FROM (SELECT id, sum(1 / (id - 2000)) FROM sale WHERE $slow AND shop > KEY GROUP BY id) s WHERE id < 2000"),
	13, 'a load that fails is not tried for each key');

for my $timeout (split /\n/, sql("SELECT name FROM pg_settings WHERE name ~ '^(statement|transaction)_timeout'"))
{
	like(repeated("SET mlcache.fault_points = 'results-admission=skip,timelimit-late=skip'; SET $timeout = '1h';", $count, $sell, 2, 'last_reason'),
		qr/too long/, "no load begins when $timeout is near");
}

# Each level uses the column below it three times.
my $nested = "SELECT id FROM sale WHERE $slow";
$nested = "SELECT id + id - id AS id FROM ($nested) s ORDER BY 1" for 1 .. 30;
is(repeated('', "SELECT sum(id) FROM ($nested) s", $sell, 3, 'maintained'), 1, 'deep subqueries are analyzed once');

# Each shop has 20 sales, and the writes above have put shop 1 ahead.
my $ranking = "SELECT count(*), shop, max(id) FROM sale WHERE $slow GROUP BY shop ORDER BY 1 DESC";
my %tiebreakers = (
	"$ranking LIMIT 3" => '"shop"',
	"SELECT max, shop, count FROM ($ranking) s OFFSET 3" => '"shop"',
	"SELECT max(id) FROM sale WHERE $slow GROUP BY shop, id % 2 ORDER BY count(*) LIMIT 3" => '"shop", an expression of GROUP BY',
	"SELECT shop + 1, count(*) FROM sale WHERE $slow GROUP BY 1 ORDER BY 2 LIMIT 3" => 'column 1');

for my $query (sort keys %tiebreakers)
{
	like(repeated('', $query, $sell, 3, 'maintained, last_reason, cure'),
		qr/^0\|.*ORDER BY lacks \Q$tiebreakers{$query}\E\.\|/, "a tie is a load, and the advice names $tiebreakers{$query}");
}
is(repeated('', "$ranking LIMIT 1", $sell, 3, 'maintained'), 1, 'a limit without a tie at its edge is maintained');
is(repeated('', "$ranking, shop LIMIT 3", $sell, 3, 'maintained'), 1, 'and so is one that follows the advice');
sql('CREATE SEQUENCE round');
is(repeated('', "$ranking LIMIT 2", "$sell INSERT INTO sale SELECT 1, 2 WHERE nextval('round') = 4;", 5, 'maintained'),
	2, 'once the tie is gone, the next read is a delta');

# Each delta has twice the table's rows.
sql('CREATE TABLE churn AS TABLE sale');
like(repeated('', $count =~ s/sale/churn/r, 'UPDATE churn SET id = id + 10000;', 9, 'maintained, last_reason'),
	qr/^[1-4]\|.*cost too much/, 'it ends where deltas cost more than runs');

# Here every attempt waits for its deadline.
like(repeated("SET mlcache.fault_points = 'delta-stall=skip'; SET mlctest.deadlines = delta;", $count, $sell, 4, 'maintained, main_reason || last_reason'),
	qr/^0\|.*too long/, 'a load that takes too long gives way to the statement');

# An update whose old row is not logged spoils the sum.
my $sum = "SELECT sum(shop) FROM churn WHERE $slow;";
my $raise = 'UPDATE churn SET shop = shop + 1 WHERE id = (SELECT max(id) FROM churn);';
my $spoil = "SET mlcache.fault_points = 'recheck-old-row=skip'; $raise RESET mlcache.fault_points;";

sub is_right { return sql($sum) eq sql("SET mlcache.result_cache = off; $sum") }

sql("$raise $sum" x 4);
is(sql("SELECT class FROM mlcache.audit('churn')"), '', 'the audit finds nothing in a maintained result');
sql("$spoil $sum");
ok(!is_right(), 'a spoiled sum is wrong');
is(sql("SELECT class FROM mlcache.audit('churn')"), 'stale', 'the audit finds that');
sql("$raise SET mlcache.result_verify = 1; $sum");
is(sql('SELECT mismatches FROM mlcache.stat_result_verify'), 1, 'so does result_verify');
like(sql('SELECT mlcache.report()'), qr/"verify":\{"runs":1,"matches":0,"mismatches":1/, 'the report has what it has found');
is(scalar(grep { sql($raise); !is_right() } 1 .. 4), 0, 'and the spoiled state is not used again');

done_testing();
