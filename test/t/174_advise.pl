# advise() judges statements by their calls and by how often their tables change,
# and the line that it gives works.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('advise', no_tables => 1, server => "timeout '60000'",
	conf => "shared_preload_libraries = 'mlcache, pg_stat_statements'\nautovacuum = off");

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
	'SELECT (SELECT max(n) FROM busy) FROM calm WHERE id = ' || n, 'SELECT now() FROM calm'
FROM generate_series(1, 90) n \gexec
SQL
$t->wait_for('statistics',
	sub { $t->sql("SELECT sum(n_tup_ins) FROM pg_stat_user_tables WHERE schemaname = 'public'") == 820 });
is($t->sql('SELECT query, calls, changes, hit_ratio, obstacle FROM mlcache.advise() ORDER BY hit_ratio') . "\n",
	<<'ROWS', 'the estimates');
SELECT (SELECT max(n) FROM busy) FROM calm WHERE id = $1|90|820|0.011|
SELECT n FROM busy WHERE id = $1|90|810|0.100|
SELECT name FROM calm WHERE id = $1|90|10|0.900|
SELECT now() FROM calm|90|||a document that uses now() needs a ttl
ROWS
is($t->sql('SELECT saved_ms FROM mlcache.advise(1)'),
	$t->sql('SELECT max(saved_ms) FROM mlcache.advise()'), 'the largest saving comes first');
$t->sql("SELECT attach FROM mlcache.advise() WHERE query ~ 'name' \\gexec");
is($t->sql("SELECT mlcache.get(replace(key, '{p1}', '7')) FROM mlcache.documents"),
	'[{"name":"name 7"}]', 'its line attaches the query');

$t->stop;
done_testing();
