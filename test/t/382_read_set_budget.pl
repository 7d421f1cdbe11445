# A load that a program asks for has a budget too, and takes the recordings around it along.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcRecorder;
use MlcTest;
use Test::More;

my $t = MlcTest->new('read_set_budget', no_tables => 1);

$t->sql(<<'SQL');
CREATE TABLE tax AS SELECT 1 AS rate; SELECT mlcache.watch('tax');
CREATE FUNCTION rate(int) RETURNS int STABLE LANGUAGE sql AS 'SELECT rate FROM tax';
SQL
$t->quiesce;

my $total = 'SELECT sum(rate(n)) FROM generate_series(1, 9000) n';
my $no_time = "SET mlcache.fault_points = 'budget-time=skip'";

for my $way ('query(', "fetch('total', ")
{
	my $read = "SELECT mlcache.${way}'$total')::json -> 0 ->> 'sum'; SELECT (mlcache.last_read()).source IN ('L1', 'L2');";

	is($t->sql("$no_time; $read $read") =~ s/\s+/ /gr, '9000 f 9000 f', "past its budget $way...) answers, and stores nothing");
	is($t->sql("$read $read") =~ s/\s+/ /gr, '9000 f 9000 t', 'within it, it does');
}

$t->sql(<<'SQL');
CREATE FUNCTION folded() RETURNS int IMMUTABLE LANGUAGE plpgsql
	AS $$ BEGIN FOR n IN 1..500 LOOP EXECUTE 'SELECT 1'; END LOOP; RETURN 1; END $$
SQL
like($t->sql("$no_time; SELECT mlcache.fetch('fold', 'SELECT folded()'); RESET mlcache.fault_points;"
	. "SELECT mlcache.fetch('fold', 'SELECT folded()');" x 2 . 'SELECT (mlcache.last_read()).source'),
	qr/L[12]$/, 'a call that was once folded past its budget does not spoil its plan');

my $app = MlcRecorder->new($t);
my $faults = "SELECT set_config('mlcache.fault_points', '%s', false)";
my $inner = "SELECT mlcache.query('$total WHERE true')::json -> 0 ->> 'sum'";

# The switch must be off before the next recording begins, whose budget may be reviewed at any statement.
unlike($app->read('outer', sprintf($faults, 'budget-time=skip'), $inner, sprintf($faults, '')), qr/^(hit|filled)/,
	'nor is a recording around such a load stored');
like($app->read('outer', sprintf($faults, ''), $inner), qr/^filled: .*9000/, 'as it is otherwise');
$app->stop;
$t->stop;
done_testing();
