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

done_testing();
