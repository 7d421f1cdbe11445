# explain_reads tells the truth about each cache where a table is watched and under the result cache.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('explain_both', bare => 1, conf => "mlcache.fault_points = 'results-admission=skip'");

$t->sql(<<'SQL');
CREATE EXTENSION mlcache;
CREATE TABLE item AS SELECT 1 AS id; CREATE TABLE log (n int);
CREATE FUNCTION logs() RETURNS int LANGUAGE sql AS 'INSERT INTO log VALUES (1) RETURNING n';
SELECT mlcache.cache_results(); SELECT mlcache.watch('item');
SQL

sub explained { return $t->sql("SELECT reason FROM mlcache.explain_reads(\$\$$_[0]\$\$) WHERE relation IS NULL") }

# The caches that serve the query when it repeats.
sub served_by
{
	my ($query) = @_;
	my $hits = $t->sql('SELECT mlcache.reset_stats();' . "$query;" x 3 . 'SELECT hits FROM mlcache.stat_result_totals');
	my $source = $t->sql("SELECT FROM mlcache.query(\$\$$query\$\$);" x 3 . 'SELECT source FROM mlcache.last_read()');

	return join ' ', $hits =~ /\n0\z/ ? () : 'plain', $source =~ /^L/ ? 'query' : ();
}

sub agrees
{
	my ($columns, $caches, $when) = @_;
	my $query = "SELECT $columns FROM item";
	my $answer = explained($query);
	my @foretold = ($answer =~ /^Cached: The result/m ? 'plain' : (), $answer =~ /^Cached: mlcache.query/m ? 'query' : ());

	is("@foretold, " . served_by($query), "$caches, $caches", "$when: $query");
}

my %CASES = (id => 'plain query', current_date => 'plain', 'ROW(id, 1)' => 'query', 'random()' => '');

agrees($_, $CASES{$_}, 'without Redis') for sort keys %CASES;
agrees('current_schema', 'plain query', 'without Redis');

$t->sql("CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '" . $t->redis->url . "', $TIMEOUTS);"
	  . "UPDATE item SET id = 2; SELECT mlcache.wait_applied(mlcache.last_commit_version(), '$PATIENCE s')");
$t->wait_state('armed');
agrees($_, $CASES{$_}, 'with Redis') for sort keys %CASES;
agrees('current_schema', 'plain', 'with Redis');

like(explained('SELECT current_date FROM item'), qr/^Not cached by mlcache.query\(\): .* no ttl/m, 'a refusal names its cache');
like(explained('SELECT random() FROM item'), qr/\ANot cached: .*random.*\nCure: .*\z/, 'unless it holds for both');
explained("SELECT $_ FROM item") for 'logs()', 'random(), logs()';
is($t->sql('SELECT count(*) FROM log'), 2, 'a query that writes runs once');

done_testing();
