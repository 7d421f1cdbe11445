# advise() judges statements by their calls and by how often their tables change,
# and the line that it gives works.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('advise', no_tables => 1,
	conf => "shared_preload_libraries = 'mlcache, pg_stat_statements'");

like(($t->node->psql('postgres', 'SELECT mlcache.advise()'))[2],
	qr/needs pg_stat_statements/, 'it says what it lacks');
$t->sql(<<'SQL');
CREATE SCHEMA stats;
CREATE EXTENSION pg_stat_statements SCHEMA stats;
CREATE TABLE calm (id int, name text);
CREATE TABLE busy (id int, n int) PARTITION BY LIST (id);
CREATE TABLE busy_rest PARTITION OF busy DEFAULT;
INSERT INTO calm SELECT n, 'name ' || n FROM generate_series(1, 10) n;
INSERT INTO busy SELECT n, n FROM generate_series(1, 810) n;
SELECT 'SELECT name FROM calm WHERE id = ' || n, 'SELECT n FROM busy WHERE id = ' || n,
	'SELECT (SELECT max(n) FROM busy) FROM calm WHERE id = ' || n, 'SELECT random() FROM calm'
FROM generate_series(1, 90) n \gexec
SQL
$t->wait_for('statistics',
	sub { $t->sql("SELECT sum(n_tup_ins) FROM pg_stat_user_tables WHERE schemaname = 'public'") == 820 });
is($t->sql("SELECT query, calls, changes, hit_ratio, obstacle FROM mlcache.advise(200) WHERE query ~ 'calm|busy' ORDER BY hit_ratio") . "\n",
	<<'ROWS', 'the estimates');
SELECT (SELECT max(n) FROM busy) FROM calm WHERE id = $1|90|820|0.011|
SELECT n FROM busy WHERE id = $1|90|810|0.100|
SELECT name FROM calm WHERE id = $1|90|10|0.900|
SELECT random() FROM calm|90|||It calls the volatile function random().
ROWS
is($t->sql('SELECT saved_ms FROM mlcache.advise(1)'),
	$t->sql('SELECT max(saved_ms) FROM mlcache.advise()'), 'the largest saving comes first');
$t->sql("SELECT attach FROM mlcache.advise() WHERE query ~ 'name FROM calm' \\gexec");
$t->wait_armed;
$t->is_soon(sub { $t->sql(q{SELECT mlcache.query('SELECT name FROM calm WHERE id = $1', '{7}');}
			. " SELECT source IN ('L1', 'L2') FROM mlcache.last_read()") },
	qq([{"name":"name 7"}]\nt), 'after its line the query is cached');

# Statements that cannot be analyzed once their constants are gone, and others.
my $watch = "SELECT mlcache.watch('public.calm'); /* run it with mlcache.query() */";
my $timed = $watch =~ s/query\(/query(..., ttl => .../r;
my @cases = (
	[ 'SELECT name AS pg_name FROM calm WHERE id = 1 LIMIT 1', $watch ],
	[ 'SELECT sum(CASE WHEN id > 1 THEN 1 ELSE 0 END), 1 + 2, concat(1, min(name)) FROM calm', $watch ],
	[ "SELECT extract(year FROM date '2020-01-01' + id) FROM calm WHERE now() - interval '1' day > timestamp '2020-01-01'", $timed ],
	[ 'WITH busy AS (SELECT * FROM calm_view) SELECT count(*) FROM busy', $watch ],
	[ 'SELECT calm_name(id) FROM generate_series(1, 2) id', $watch ],
	[ 'SELECT id FROM calm FOR UPDATE', 'It locks rows.' ],
	[ 'SELECT count(*) FROM pg_class', 'It reads the catalog "pg_class".' ]);

$t->sql('CREATE VIEW calm_view AS TABLE calm;'
	  . ' CREATE FUNCTION calm_name(int) RETURNS text LANGUAGE plpgsql AS $$BEGIN RETURN name FROM calm WHERE id = $1; END$$');
for my $case (@cases)
{
	my ($query, $advice) = @$case;

	$t->sql("SELECT stats.pg_stat_statements_reset(); $query; $query");
	is($t->sql("SELECT coalesce(attach, obstacle) FROM mlcache.advise(200) WHERE query ~ 'calm|pg_class\$'"), $advice, $query);
}

$t->stop;
done_testing();
