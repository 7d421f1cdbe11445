# Why a statement misses the result cache, what explain_reads and auto_explain show, and whether it pays.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = MlcNode->new('reasons');
$node->init;
$node->append_conf('postgresql.conf', <<'CONF');
shared_preload_libraries = 'mlcache'
max_prepared_transactions = 2
mlcache.l1_size = 1MB
mlcache.fault_points = 'results-admission=skip'
autovacuum = off
CONF
$node->start;

sub sql { return $node->safe_psql('postgres', $_[0]) }

sql(<<'SQL');
CREATE EXTENSION mlcache; CREATE ROLE reader;
CREATE TABLE item AS SELECT n AS id, 0 AS v FROM generate_series(1, 3) n; ALTER TABLE item ADD PRIMARY KEY (id);
CREATE TABLE other AS SELECT 0 AS w; CREATE TABLE log (); CREATE UNLOGGED TABLE temporary_rows ();
CREATE TABLE big AS SELECT generate_series(1, 200000) AS n;
CREATE FUNCTION total() RETURNS bigint STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT sum(v) FROM item); END';
CREATE FUNCTION loud() RETURNS int STABLE LANGUAGE plpgsql AS $$BEGIN RAISE LOG 'called'; RETURN 1; END$$;
SELECT mlcache.cache_results(except_tables => '{log}');
SQL

# Sends the script with # as 1 to 4, and looks at the statement that has a column "it".
sub misses
{
	my ($script, $reason, $cure, $before) = @_;

	sql('SELECT mlcache.reset_stats();' . ($before // '') . join('', map { "$script;" =~ s/#/$_/gr } 1 .. 4));
	like(sql("SELECT main_reason, cure FROM mlcache.stat_results WHERE query ~ 'AS it '"), qr/^\Q$reason\E\|.*\Q$cure/, $reason);
}

my $sum = 'SELECT sum(v) AS it FROM item';
my $write = 'UPDATE item SET v = v + 1';
my $new = 'It comes with new values of';

misses($sum, 'It had not been sent before.', 'None');
misses("$sum WHERE id = 1 AND 'secret' <> 'secret#'", qq($new a literal that is compared with no column.), 'Round');
misses("$sum WHERE id IN (0, #, 1#)", qq{$new the literal for column "id".}, 'Round');
misses("SET plan_cache_mode = force_${_}_plan; EXECUTE p(1, #)", "$new parameter \$2.", 'Round',
	"PREPARE p AS $sum $_ WHERE id = \$1 AND v < \$2;") for qw(custom generic);
misses("SET SESSION AUTHORIZATION login#; SET ROLE pg_read_all_data; $sum", "$new the login role.", 'one role',
	join '', map { "CREATE ROLE login$_ IN ROLE pg_read_all_data;" } 1 .. 4);
misses("SET TimeZone = #; $sum", qq($new the setting "TimeZone".), 'same value');
misses("SET app.id = #; $sum WHERE id = current_setting('app.id')::int", qq($new the setting "app.id".), 'same value');
misses("$sum, other; $write", 'Its result was outdated by writes to "item".', 'result_max_age');
misses("$sum, other WHERE w > 0; UPDATE other SET w = #", 'Its result was outdated by writes to "other".', 'result_max_age');
misses("SELECT sum(n) AS it FROM big, other WHERE n > w AND n > 0; UPDATE other SET w = #; INSERT INTO big VALUES (-1)",
	'Its result was outdated by writes to "other".', 'result_max_age', "SET mlcache.fault_points = 'results-admission=skip,recheck-slow=skip';");
misses("$sum, other; ALTER TABLE other ADD c# int", 'Its result was outdated by DDL on "other".', 'regular work');
misses('SELECT now() AS it FROM item', 'Its result was outdated by the clock.', 'date_trunc');
misses("BEGIN; $write; $sum; ROLLBACK", 'Its transaction has written to what it reads.', 'after the commit');
misses("BEGIN; $write; PREPARE TRANSACTION 'p'; $sum; COMMIT PREPARED 'p'",
	'A transaction with writes to "item" was being committed.', 'pg_prepared_xacts');
misses($sum, "Its transaction's snapshot is older than the last write to what it reads.", 'READ COMMITTED',
	"BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1;\n\\! psql -X \"" . $node->connstr('postgres') . "\" -c '$write'\n");
misses('SELECT total() AS it FROM other', 'Its session has temporary objects, which could change what it reads.', 'no temporary',
	'CREATE TEMP TABLE mine ();');
my $too_many = join ';', map { "SELECT repeat('x', 9000), $_ AS it FROM other" } 1 .. 200;
sql($too_many);
misses($too_many, 'Its result was evicted.', 'l1_size');

# A longer list moves the literals and parameters behind it, whose values are the same as before.
sql(<<"SQL");
SELECT mlcache.reset_stats();
PREPARE q AS $sum WHERE id IN (\$1) AND v < 70 LIMIT \$2; EXECUTE q(1, 50); DEALLOCATE q;
PREPARE q AS $sum WHERE id IN (\$1, \$2) AND v < 70 LIMIT \$3; EXECUTE q(1, 2, 50);
SQL
is(sql("SELECT last_reason FROM mlcache.stat_results WHERE query ~ 'AS it '"), "$new parameter \$2.", 'only what has changed is blamed');

sub explained { return sql(($_[1] // '') . "SELECT reason FROM mlcache.explain_reads(\$q\$$_[0]\$q\$) WHERE relation IS NULL") }

for ([ 'SELECT random() AS it FROM item WHERE id = #', 'It calls the volatile function random().', 'as a parameter' ],
	[ "SELECT repeat('x', 100000) AS it FROM item", 'Its result is too large for mlcache.l1_size.', 'fewer rows' ],
	[ 'SELECT loud() AS it FROM other', 'In loud() it raises a message.', 'Remove the RAISE' ],
	[ "$sum, log", 'It reads "log", which is left out.', 'cache_results' ],
	[ "$sum, temporary_rows", 'It reads the unlogged table "temporary_rows".', 'SET LOGGED' ],
	[ 'SELECT v AS it FROM item FOR SHARE', 'It locks rows of "item".', 'FOR UPDATE' ],
	[ 'SELECT (id, v) AS it FROM item', 'It returns a pseudo-type, such as an anonymous record.', 'JSON' ])
{
	misses(@$_);
	like(explained($_->[0] =~ s/#/1/r), qr/^Not cached: \Q$_->[1]\E\nCure: .*\Q$_->[2]/, '...as explain_reads foretells');
}
like(explained($sum, 'BEGIN ISOLATION LEVEL SERIALIZABLE;'), qr/^Not cached: .*SERIALIZABLE/, 'it knows what is not even looked up');
like(explained('SELECT total()'), qr/^Cached/, 'it follows functions');
like(explained('SELECT sum(n) FROM big WHERE n > 0'), qr/^Rechecked/m, 'it tells of rechecks');
is(sql(<<'SQL') . "\n", <<'ROWS', 'it shows the tags and the key');
SET app.id = 1; SET TimeZone = 3;
SELECT * FROM mlcache.explain_reads($$SELECT v, current_date, current_setting('app.id') FROM item WHERE id = $1$$, '{2}')
WHERE (reason ~ '^Rechecked') IS NOT TRUE;
SQL
item|id|2|{id,v}|
||||Cached: The result cache stores it when it repeats.
||||Keyed by: its text, its parameters, and the role.
||||Keyed by: what it reads of the setting "app.id".
||||Keyed by: the setting "TimeZone", which this session has set.
||||Outdated by: the clock, as soon as what it takes from that changes.
ROWS
like(($node->psql('postgres', "SET ROLE reader; SELECT mlcache.explain_reads('$sum')"))[2], qr/permission denied for table item/,
	'it has the rights of its caller');

my $logged = ($node->psql('postgres', "LOAD 'auto_explain';"
	  . join('', map { "SET auto_explain.log_$_;" } qw(min_duration=0 level=notice analyze=on verbose=on)) . 'TABLE item;' x 3))[2];
like($logged, qr/Seq Scan.*Custom Scan \(mlcache hit\).*actual.* rows=3/s, 'auto_explain shows a hit');

sql('SELECT mlcache.reset_stats();' . "$write; $sum; $sum;" x 100 . join('', map { "SELECT v AS c$_ FROM item;" } 'a' .. 'z')
	  . 'SELECT max(n), pg_sleep(0.5) FROM big');
is(sql('SELECT saved_ms > 0, spent_ms > 0, writers_ms > 0 FROM mlcache.stat_result_totals'), 't|t|t', 'time is saved and spent');
is(sql("SELECT missed_ms >= 500 FROM mlcache.stat_results WHERE query ~ 'pg_sleep'"), 't', 'misses are timed');
like(sql('SELECT item FROM mlcache.result_payoff'), qr/^saved by hits\nspent by readers\nspent by writers\nnet gain(\nSELECT .*){10}$/,
	'one view has the sums and ten statements');
unlike(sql('SELECT cure FROM mlcache.result_payoff'), qr/^None.*\n(?!None)/m, 'those that have a cure come first');
is(sql('SET ROLE reader; SELECT count(main_reason) + count(cure) FROM mlcache.stat_results WHERE userid = 10'), 0,
	'the reasons of other roles are hidden');

done_testing();
