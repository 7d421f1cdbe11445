# A cure is offered only where it works, and what passes the cache by is counted.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use MlcWait;
use Test::More;

my $node = MlcNode->new('advice');
$node->init;
$node->append_conf('postgresql.conf', <<'CONF');
shared_preload_libraries = 'mlcache'
mlcache.fault_points = 'results-admission=skip,recheck=skip'
autovacuum = off
CONF
$node->start;

sub sql { return MlcScenes::observe($node, $_[0]) }

sql(<<'SQL');
CREATE EXTENSION mlcache; SELECT mlcache.cache_results(); CREATE ROLE reader IN ROLE pg_read_all_data;
CREATE TABLE item AS SELECT 1 AS id, 0 AS v, now() AS at; CREATE TABLE visit (); CREATE TABLE secret AS SELECT 1 AS n;
ALTER TABLE secret ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON secret USING (n < (SELECT v FROM item) AND now() > '2020-01-01'::date + n)
SQL

# A new session runs "first", and then the script four times, with # as 1 to 4.  Another one runs
# "beside" before each time.  Returns columns of the statement that has a column "it".
sub outcome
{
	my ($columns, $script, %with) = @_;

	sql($_) for 'SELECT mlcache.cache_results(), mlcache.reset_stats()', 'TABLE mlcache.stat_result_totals';
	my $session = MlcScenes::session($node);
	my $run = sub { ($session->run([ [ $_, 0 ] ]))[0] == 0 or die "$_ has failed" for split /; /, $_[0] };

	$run->($with{first} // '');
	for my $turn (1 .. 4)
	{
		sql($with{beside}) if $with{beside};
		$run->($script =~ s/#/$turn/gr);
	}
	$session->quit;
	return sql("SELECT $columns FROM mlcache.stat_results WHERE query ~ 'AS it '");
}

my $sum = 'SELECT sum(v) AS it FROM item';
my $write = 'UPDATE item SET v = v + 1';
my $age = "SET mlcache.result_max_age = '1h'";
my $repeatable = 'BEGIN ISOLATION LEVEL REPEATABLE READ';

like(outcome('hits, cure', $sum, beside => $write), qr/^0\|Accept older/, 'a maximum age is offered');
is(outcome('hits', $sum, beside => $write, first => $age), 3, '...and works');
like(outcome('hits, cure', $sum, beside => "$write RETURNING pg_sleep(0.002)", first => 'SET mlcache.result_max_age = 1'),
	qr/^0\|Raise/, 'one that has run out is not offered again');
for ([ "$repeatable; $sum; COMMIT", 'Use READ COMMITTED with' ],
	[ "BEGIN; INSERT INTO visit DEFAULT VALUES; $sum; COMMIT", 'Read before the first write' ],
	[ "$write; $sum", 'Read in a session that does not write' ],
	[ "$repeatable; SELECT now() AS it FROM visit; COMMIT", 'Round the time(?!.*max_age)' ],
	[ 'SET ROLE reader; SELECT now() AS it FROM secret', 'Round the time(?!.*max_age)' ])
{
	my ($script, $cure) = @$_;

	like(outcome('hits, cure', $script, beside => $write, first => $_), qr/^0\|$cure/, "$_: $script") for '', $age;
}
sql('ALTER POLICY p ON secret USING (n < (SELECT v FROM item))');
my @under_policy = ('hits, cure', 'SET ROLE reader; SELECT n AS it FROM secret', beside => $write);
like(outcome(@under_policy), qr/^0\|Try .* policy/, 'a quick load has not analyzed its policies');
like(outcome(@under_policy, first => $age), qr/^0\|There is none/, '...but does under a maximum age');

my $serializable = 'SET default_transaction_isolation = serializable';
my $counted = 'hits, misses, skipped, main_reason';
is(outcome($counted, $_, first => "PREPARE p AS $sum; $serializable"), '0|0|4|Its transaction is SERIALIZABLE.', "counted: $_")
  for $sum, 'EXECUTE p';
is(outcome($counted, "BEGIN; DECLARE c# CURSOR FOR $sum; FETCH c#; COMMIT"), '0|0|4|It declares a cursor.', 'so are cursors');
is(outcome($counted, "COPY ($sum) TO '/dev/null'"), '0|0|4|It runs inside COPY.', 'and COPY');
is(outcome('hits', 'EXECUTE p', first => "PREPARE p AS $sum; EXPLAIN EXECUTE p"), 2, 'a plan that EXPLAIN has made is replaced');

for ([ 'WHERE id = 0 AND v BETWEEN # AND 1#', 'the literal for column "v"' ],
	[ 'WHERE # + 0 = abs(id)', 'the literal for column "id"' ],
	[ 'WHERE id IN (VALUES (0), (#))', 'the literal for column "id"' ],
	[ 'WHERE id IN (SELECT 0 FROM secret WHERE n = #)', 'the literal for column "n"' ],
	[ ', generate_series(0, #)', 'an argument of generate_series()' ],
	[ 'WHERE EXISTS (SELECT #)', 'a literal that is compared with no column' ],
	[ 'LIMIT 9 OFFSET #', 'its OFFSET' ])
{
	is(outcome('main_reason', "$sum $_->[0]"), "It comes with new values of $_->[1].", $_->[0]);
}

for ([ 'SELECT 1 AS it FROM pg_class WHERE oid = #', '', 'It reads the catalog "pg_class".' ],
	[ "$sum WHERE id = # AND random() < 1", '', 'It calls the volatile function random().' ],
	[ 'SELECT random() AS it FROM item', $serializable, 'It calls the volatile function random().' ],
	[ 'SELECT v AS it FROM (SELECT v, statement_timestamp() FROM item) s', $serializable, 'Its transaction is SERIALIZABLE.' ],
	[ 'SELECT v AS it FROM item FOR UPDATE', $serializable, 'It locks rows of "item".' ],
	[ 'EXECUTE p(#0); EXECUTE p(#)', 'PREPARE p AS SELECT v AS it FROM item WHERE id = $1 FOR SHARE', 'It locks rows of "item".' ])
{
	my ($script, $first, $reason) = @$_;

	is(outcome('main_reason', $script, first => "SET mlcache.fault_points = ''; $first"), $reason, "never loaded: $script");
}
like(outcome('cure', "$sum WHERE random() < 1"), qr/^That part cannot/, 'a random parameter would not repeat');

# Without these limits, naming takes a time that grows with the square of the statement's length.
my $rows = join ', ', map { "($_#)" } 1 .. 20;
is(outcome('main_reason', "$sum WHERE id IN (VALUES $rows) AND v = #"),
	'It comes with new values of the literal for column "id".', 'only the first new literals are named');
is(outcome('main_reason', "$sum WHERE id = abs(#)" . ' + 0' x 20),
	'It comes with new values of an argument of abs().', 'and only by what is near');
like(outcome('cure', "$sum WHERE at > '2020-01-01 00:00:0#'"), qr/^Round the time/, 'a time can be rounded');

# The load waits for the lock of a partition, which the parser does not take.
sql('CREATE TABLE sale (n int) PARTITION BY LIST (n); CREATE TABLE sale_1 PARTITION OF sale DEFAULT; INSERT INTO sale VALUES (1)');
$node->restart;
my ($holder, $waiter) = map { MlcScenes::session($node) } 1, 2;
my $report = 'SELECT sum(n) AS waited FROM sale';
$waiter->run([ [ 'TABLE visit', 0 ] ]);
$holder->run([ [ 'BEGIN; LOCK sale_1', 0 ] ]);
$waiter->put('Q', "$report; $report\0");
MlcWait::wait_for('a second of waiting', sub { sql("SELECT count(*) FROM pg_locks WHERE waitstart < now() - interval '1 s'") });
$holder->quit;
$waiter->answer;
is(sql("SELECT hits, saved_ms < missed_ms - 900 FROM mlcache.stat_results WHERE query ~ 'waited'"), '1|t', 'a wait is not saved');

done_testing();
