# The clock gets its span of time also where a function has it as an argument or in a variable.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use Test::More;

my $node = $MlcScenes::primary = MlcNode->new('passed');
$node->init;
$node->append_conf('postgresql.conf', "shared_preload_libraries = mlcache\njit = off");
$node->start;
$node->safe_psql('postgres', 'CREATE EXTENSION mlcache; SELECT mlcache.cache_results()');
$MlcScenes::rechecks = 'recheck-slow';

# f() counts the rows whose time has come.  One comes between the transactions of a and b.
sub play
{
	my ($title, $body, $later, $setup) = @_;
	my $language = $body =~ /^SELECT/ ? 'sql' : 'plpgsql';

	$setup //= 'RESET work_mem';
	return MlcScenes::run(<<"SCENE" . $later);
# $title
a: CREATE TABLE e (due timestamptz); INSERT INTO e VALUES (now() + '1 day');
	CREATE FUNCTION g(timestamptz) RETURNS bigint STABLE LANGUAGE sql AS 'SELECT count(*) FROM e WHERE due <= \$1';
	$setup; CREATE FUNCTION f(at timestamptz DEFAULT now()) RETURNS bigint STABLE LANGUAGE $language AS \$\$ $body \$\$
a: BEGIN
b: INSERT INTO e VALUES (now())
a! SELECT f()
b!
SCENE
}

my $hits = <<'STEPS';
a: COMMIT
b: INSERT INTO e VALUES (now())
a!
b=
b: INSERT INTO e VALUES (now() + '2 days')
a=
b: INSERT INTO e VALUES (now())
a!
STEPS
my $count = 'count(*) FROM e WHERE due <=';

play('a default in SQL', "SELECT $count at", $hits);
play('a custom plan [passed-planner]', "BEGIN RETURN $count at; END", $hits);
play('a generic plan', "BEGIN RETURN $count at; END", $hits, 'SET plan_cache_mode = force_generic_plan');
play('an index', 'SELECT g(at)', $hits, 'CREATE INDEX ON e (due); ALTER FUNCTION g SET enable_seqscan = off');
play('a variable', "DECLARE t timestamp := localtimestamp; BEGIN RETURN $count t; END", $hits);
play('a time that is computed from it', "DECLARE t timestamptz := at - interval '1 h'; BEGIN RETURN $count t + '1 h'; END", $hits);
play('in place of NULL', "DECLARE p timestamptz; t timestamptz := coalesce(p, now() + '1 us'); BEGIN RETURN $count t AND due <= coalesce(p, now()); END", $hits);
play('another call', 'BEGIN IF at IS NOT NULL THEN RETURN g(at); END IF; END', $hits);
play('a plan that has run with another time', "SELECT g('2020-01-01') + g(at)", $hits);
play('a cursor', 'DECLARE n int := 0; r e; BEGIN FOR r IN SELECT * FROM e WHERE due <= at LOOP n := n + 1; END LOOP; RETURN n; END', $hits);

# Each of these takes the time where it cannot be followed.
my $through = "BEGIN RETURN $count (SELECT t FROM h(at) AS h (t)); END";

play('a text', "DECLARE t text := extract(epoch FROM at); BEGIN RETURN count(*) FROM e WHERE extract(epoch FROM due) <= t::numeric; END", '');
play('a variable that is changed [passed-unseen]', "BEGIN at := at + '1 h'; RETURN $count at - interval '1 h'; END", '');
play('RETURN [passed-unseen]', $through, '',
	"CREATE FUNCTION h(t timestamptz) RETURNS timestamptz STABLE LANGUAGE plpgsql AS 'BEGIN RETURN t; END'");
play('an INOUT argument [passed-unseen]', $through, '',
	"CREATE FUNCTION h(INOUT t timestamptz, OUT n int) STABLE LANGUAGE plpgsql AS 'BEGIN END'");
play('a constant that the planner computes with [passed-unseen]', "BEGIN RETURN $count coalesce(at, 'infinity'); END", '');
play('a variable that rounds', "DECLARE t timestamptz(5) := at; BEGIN RETURN $count t + '10 us'; END", '');
play('a call in a simple expression [passed-late]', 'BEGIN RETURN g(current_timestamp + interval \'1 us\'); END', '');
play('a later declaration [passed-late]', "DECLARE t timestamptz := at + '1 us'; n int := $count t; BEGIN RETURN n; END", '');
play('parallel workers [passed-workers]', 'SELECT h FROM h(at)', '', <<"SQL" =~ s/\n/ /gr);
CREATE FUNCTION h(t timestamptz) RETURNS SETOF bigint STABLE LANGUAGE plpgsql SET parallel_setup_cost = 0 SET parallel_tuple_cost = 0
SET min_parallel_table_scan_size = 0 SET parallel_leader_participation = off AS 'BEGIN RETURN QUERY SELECT $count t; END'
SQL
play('the text of an error [passed-unseen]', <<'SQL' =~ s/\n/ /gr, '');
#print_strict_params on
DECLARE t text; BEGIN SELECT 1 INTO STRICT t FROM u WHERE false AND g(at) > 0;
EXCEPTION WHEN no_data_found THEN GET STACKED DIAGNOSTICS t = PG_EXCEPTION_DETAIL;
RETURN count(*) FROM e WHERE due::text COLLATE "C" <= split_part(t, '''', 2); END
SQL

MlcScenes::run(do { local $/ = undef; <DATA> });
done_testing();

__DATA__
# an argument that the function rounds repeats
a: CREATE FUNCTION f(at timestamptz) RETURNS bigint STABLE LANGUAGE sql AS $$ SELECT count(*) FROM t WHERE id < extract(century FROM at) $$
a! SELECT f(now())
b=

# a stored time may equal the clock by chance [passed-alone]
a: CREATE TABLE e (due timestamptz); CREATE FUNCTION f(since timestamptz, at timestamptz DEFAULT now()) RETURNS bool STABLE LANGUAGE plpgsql
	AS 'BEGIN RETURN since = at; END'
a: BEGIN
b: INSERT INTO e SELECT xact_start FROM pg_stat_activity WHERE application_name = 'SCENEa'
a! SELECT f(due) FROM e
b!

# two clocks may agree by chance [passed-apart]
a: CREATE TABLE e AS SELECT now() + '1 day' AS due;
	CREATE FUNCTION g(timestamptz) RETURNS bigint STABLE LANGUAGE sql AS 'SELECT count(*) FROM e WHERE due <= $1'
a: BEGIN; SELECT now()
a! SELECT g(now()), g(now() + (now() - timestamptz 'TOLD') * 1e10)
b!

# the planner still rules out partitions [passed-constant]
a: CREATE TABLE e (due timestamptz) PARTITION BY RANGE (due); CREATE TABLE e0 PARTITION OF e DEFAULT;
	CREATE TABLE e1 PARTITION OF e FOR VALUES FROM (MINVALUE) TO ('2021-01-01');
	CREATE FUNCTION f(at timestamptz DEFAULT now()) RETURNS bigint STABLE LANGUAGE plpgsql AS 'BEGIN RETURN count(*) FROM e WHERE due > at; END'
a: BEGIN
a! SELECT f()
a: SELECT count(*) FROM pg_locks WHERE relation = 'e1'::regclass

# and uses a partial index [passed-constant]
a: CREATE TABLE e (due timestamptz); CREATE INDEX recent ON e (due) WHERE due > '2021-01-01';
	CREATE FUNCTION f(at timestamptz DEFAULT now()) RETURNS bigint STABLE LANGUAGE plpgsql AS 'BEGIN RETURN count(*) FROM e WHERE due > at; END'
a: BEGIN; SET enable_seqscan = off
a! SELECT f()
a: SELECT pg_stat_get_xact_numscans('recent'::regclass) > 0

# one expression gives another time under a function's own zone [observe-own-settings]
a: CREATE TABLE e (due timestamp); SET timezone = UTC;
	CREATE FUNCTION g(timestamp) RETURNS bigint STABLE LANGUAGE sql AS 'SELECT count(*) FROM e WHERE due <= $1';
	CREATE FUNCTION f(unused timestamp) RETURNS bigint STABLE LANGUAGE sql SET timezone = 'Asia/Tokyo' AS 'SELECT g(localtimestamp)'
a: BEGIN
b: INSERT INTO e VALUES (now() AT TIME ZONE 'Asia/Tokyo')
a! SELECT f(localtimestamp)
a: COMMIT
a!

# one plan has a span for some arguments and none for others [observe-params]
a: CREATE TABLE e AS SELECT timestamptz '2020-01-01 00:00:00.000001' AS due; CREATE TABLE began (at timestamptz);
	CREATE FUNCTION g(p timestamptz, at timestamptz) RETURNS bigint STABLE LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan
	AS 'BEGIN RETURN count(*) FROM e WHERE due <= coalesce(p, now()) + (now() - at); END'
a: BEGIN
b: INSERT INTO began SELECT xact_start FROM pg_stat_activity WHERE application_name = 'SCENEa'
a! SELECT g(NULL, at), g('2020-01-01', at) FROM began
b!
