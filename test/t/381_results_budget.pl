# What mlcache adds to a load is limited in time and memory, and a load that fails is not tried again soon.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use Test::More;

my $node = MlcNode->new('budget');
$node->init;
$node->append_conf('postgresql.conf', "shared_preload_libraries = mlcache\njit = off");
$node->start;

sub sql { my ($text) = @_; return $node->safe_psql('postgres', $text) }
sub without { my @names = @_; return "SET mlcache.fault_points = '" . join(',', map { "$_=skip" } @names) . "';" }
sub stats { my ($columns, $word) = @_; return sql("SELECT $columns FROM mlcache.stat_results WHERE query ~ '$word'") }

sql(<<'SQL');
CREATE EXTENSION mlcache; SELECT mlcache.cache_results();
CREATE TABLE item AS SELECT n AS id, n % 100 AS price FROM generate_series(1, 20000) n;
CREATE TABLE step0 AS SELECT * FROM item LIMIT 50;
SQL

# Each load of these statements fails, as one that runs into statement_timeout does.
sub failures
{
	my ($settings, @statements) = @_;
	my $session = MlcScenes::session($node, 'mlcache.fault_points' => 'results-before-store=error', %$settings);

	return scalar grep { ($session->run([ [ $_, 0 ] ]))[0] } @statements;
}

my $slow = 'max(md5(id::text)) FROM item';

is(failures({}, ("SELECT 1 AS once, $slow") x 14), 1, 'a load that fails is not tried again soon');
like(stats('last_reason', 'once'), qr/failed or was canceled/, 'and the statistics say so');
sql("SELECT 1 AS once, $slow;" x 8);
cmp_ok(stats('hits', 'once'), '>', 0, 'but it is tried again');
is(failures({}, map { ("SELECT $_ AS many, $slow") x 2 } 1 .. 8), 2, 'loads that fail for many keys stop their shape');

sql("SET mlcache.result_max_age = 1;" . "SELECT 1 AS aged, $slow;" x 3 . 'INSERT INTO item VALUES (0, 0)');
is(failures({ 'mlcache.result_max_age' => 1 }, ("SELECT 1 AS aged, $slow") x 10), 1, 'a maximum age does not insist on a failing load');

# In terms of the table, the sort key has 3^20 nodes.
my $steps = join ',', map { "step$_ AS (SELECT id, CASE WHEN price > $_ THEN price - 1 ELSE price END AS price FROM step@{[ $_ - 1 ]} ORDER BY id)" } 1 .. 20;

sql(without(qw(results-admission recheck-slow)) . "WITH $steps SELECT * FROM step20 ORDER BY price LIMIT 5;" x 2);
is(stats('hits', 'step1'), 1, 'a sort key that grows with each subquery is given up, and the result is cached');

sql(<<'SQL');
CREATE TABLE tax AS SELECT n AS price, 1 AS rate FROM generate_series(0, 99) n;
CREATE FUNCTION rate_of(wanted int) RETURNS int STABLE LANGUAGE sql AS 'SELECT rate FROM tax WHERE price = wanted';
SQL

my $taxed = 'sum(rate_of(price)) FROM item WHERE id BETWEEN 1 AND 2000';

is(sql(without(qw(results-admission budget-time)) . "SELECT 1 AS timed, $taxed;" x 2), "1|2000\n1|2000", 'past its time a load runs on');
is(stats('fills, last_reason', 'timed'), '0|Following its reads would slow it down too much.', 'and is not stored');

my $long = '{' . join(',', 1 .. 15_000) . '}';
my $arms = join ' UNION ALL ', ('SELECT FROM step0 WHERE id < ANY ($1)') x 700;

is(sql(without(qw(results-admission recheck-slow)) . "SET plan_cache_mode = force_generic_plan;
	PREPARE q (int[]) AS SELECT count(*) AS wide FROM ($arms) arms; EXECUTE q ('$long')"), 35_000, 'so does one past its memory');
is(stats('fills, last_reason', 'wide'), '0|Following its reads would take too much memory.', 'which is not stored either');

$MlcScenes::primary = $node;
$MlcScenes::rechecks = 'recheck-slow=skip,budget-first-half';
MlcScenes::run(<<'SCENES');
# with a tight budget, a statement that is repeated depends on all rows, but not on all columns
a: CREATE FUNCTION f(int) RETURNS int STABLE LANGUAGE sql AS 'SELECT v FROM t WHERE id = $1'; SET plan_cache_mode = force_generic_plan
a! SELECT f(n) FROM generate_series(1, 3) n
b: UPDATE t SET w = 1
a=
b: UPDATE t SET v = 1 WHERE id = 2
a!
b: INSERT INTO t VALUES (9, 9)
a!

# and an expression of a parameter on whole settings
a: CREATE FUNCTION f(int) RETURNS text STABLE LANGUAGE plpgsql AS $$ BEGIN RETURN current_setting('app.n' || $1); END $$;
	SET app.n1 = 1; SET app.n2 = 2; SET app.n3 = 3
a! SELECT f(n) FROM generate_series(1, 3) n
a=
a: SET app.n3 = 4
a!

# a statement is judged again until all its branches have run [observe-again]
a: CREATE FUNCTION f(n int) RETURNS int STABLE LANGUAGE plpgsql
	AS $$ BEGIN IF n < 5 THEN RETURN 0; ELSIF current_setting('app.n') = '1' THEN RETURN 1; END IF; RETURN 2; END $$; SET app.n = 1
a! SELECT f(1), f(5)
a! SELECT f(n) FROM generate_series(1, 5) n
a: SET app.n = 2
a!
SCENES

# The planner folds this call, and the function looks for the recording that follows it.
my $recorded = 'SELECT is_recorded();';

sql(<<'SQL');
CREATE FUNCTION is_recorded() RETURNS bool IMMUTABLE LANGUAGE plpgsql
	AS $$ BEGIN RETURN EXISTS (SELECT FROM pg_backend_memory_contexts WHERE name = 'mlcache recording'); END $$;
SQL
is(sql("$recorded SELECT FROM mlcache.cache_results(false); UPDATE tax SET rate = 2; $recorded") =~ s/\s//gr, 'tf',
	'a session records nothing once the cache is off');
done_testing();
