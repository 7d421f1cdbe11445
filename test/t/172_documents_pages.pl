# A film page and a release page of eight tables each, under concurrent changes
# of all their tables: audits find nothing meanwhile, and in the end every
# document equals its query.  The same after a dump and restore.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IPC::Run;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my $t = MlcTest->new('documents_pages', no_tables => 1,
	conf => "jit = off");
my $dir = PostgreSQL::Test::Utils::tempdir();
my @changes = (
	(map { "UPDATE $_ SET name = :text WHERE ${_}_id = :a" } qw(language actor category)),
	(map { "UPDATE $_ SET name = :text WHERE id = :a" } qw(artist release label recording)),
	(map { s/(\w+)\.(\w+)/UPDATE $1 SET $2 = :b WHERE id = :a/r }
		  qw(artist_credit_name.artist artist_credit_name.artist_credit release.artist_credit
		  release_label.release release_label.label medium.release track.medium track.recording
		  recording.artist_credit)),
	'UPDATE film SET language_id = :b, original_language_id = :a WHERE film_id = :a',
	'INSERT INTO film_actor VALUES (:a, :b) ON CONFLICT DO NOTHING',
	'DELETE FROM film_actor WHERE actor_id = :a AND film_id % 4 = :b % 4',
	'UPDATE film_category SET category_id = :b WHERE film_id = :a',
	'UPDATE inventory SET film_id = :b WHERE inventory_id = :a',
	'UPDATE rental SET inventory_id = :b, return_date = CASE WHEN :b < 20 THEN now() END WHERE rental_id = :a');
my $random = "\\set a random(1, 40)\n\\set b random(1, 40)\n\\set text random(1, 1000000)\n";
my $change = "$random\\set n random(0, $#changes)\n"
  . join('', map { "\\if :n = $_\n$changes[$_];\n\\endif\n" } 0 .. $#changes);
my $read = "SELECT mlcache.get('film:' || :a), mlcache.get('release:' || md5((:a)::text)::uuid);\n";

append_to_file("$dir/load", "BEGIN;\n$change${change}COMMIT;\n" . "$random$read" x 4);

$t->sql("\\set films 40\n" . join('', map { slurp_file("$FindBin::RealBin/documents/$_.sql") } qw(films music)));
$t->sql(<<'SQL');
CREATE TABLE fence (n int);
ANALYZE;
SELECT mlcache.attach_query('film:{id}', 'SELECT * FROM film_page WHERE film_id = {id}', shape => 'row');
SELECT mlcache.attach_query('release:{gid}', 'SELECT * FROM release_page WHERE gid = {gid}', shape => 'row');

-- This query's own view is defined after the data, too.
SELECT mlcache.attach_query('title:{id}', 'SELECT title FROM film WHERE film_id = {id} GROUP BY film_id');
SQL
is( $t->sql("SELECT key, count(DISTINCT relation), max(depth), bool_or(reach = 'all')"
		  . ' FROM mlcache.document_sources GROUP BY 1 ORDER BY 1'),
	"film:{id}|8|1|f\nrelease:{gid}|8|5|f\ntitle:{id}|1|0|f",
	'every table has a way back');
is($t->sql("SELECT finding FROM mlcache.health() WHERE advice ~ 'repair_rules|attach'"),
	'', 'health() has nothing against their rules');

sub withstands_load
{
	my ($t, $when) = @_;
	my ($output, $found) = ('', '');

	$t->quiesce;
	$t->sql("SELECT mlcache.warm('film'), mlcache.warm('release'), mlcache.reset_stats()");
	my $load = IPC::Run::start(
		[ qw(pgbench -n -c 4 -t 80 --max-tries 100 -f), "$dir/load", $t->node->connstr('postgres') ],
		'>&', \$output);

	while ($load->pumpable)
	{
		$found .= $t->sql("SELECT * FROM mlcache.audit('film') UNION ALL SELECT * FROM mlcache.audit('release')");
		$load->pump_nb;
	}
	ok($load->finish, "$when: the load has run") or diag $output;
	is($found, '', "$when: audits have found nothing meanwhile");
	$t->wait_applied;
	is($t->sql(<<'SQL'), '', "$when: every document equals its query");
SELECT p FROM film_page p WHERE mlcache.get('film:' || film_id) IS DISTINCT FROM row_to_json(p)::text;
SELECT p FROM release_page p WHERE mlcache.get('release:' || gid) IS DISTINCT FROM row_to_json(p)::text;
SQL
	is($t->sql('SELECT sum(hits_l1 + hits_l2) > 0, sum(purges) FROM mlcache.stat_rules'),
		't|0', "$when: there were hits, and never did all documents go");
}
withstands_load($t, 'attached');

my $sources = 'SELECT * FROM mlcache.document_sources ORDER BY rule';
my $before = $t->sql($sources);
my $copy = MlcTest->new('documents_copy', bare => 1,
	conf => "jit = off");

command_ok([ 'pg_dump', '-Fc', '-f', "$dir/dump", '-d', $t->node->connstr('postgres') ], 'pg_dump');
$t->stop;
command_ok([ 'pg_restore', '-e', '-d', $copy->node->connstr('postgres'), "$dir/dump" ], 'pg_restore');
$copy->sql("ALTER SERVER redis OPTIONS (SET url '" . $copy->redis->url . "'); ANALYZE");
is($copy->sql($sources), $before, 'the sources are the same');
withstands_load($copy, 'restored');
is($copy->sql("SELECT mlcache.get('title:1')"), '[{"title":"film 1"}]', 'a query that came after the data is loaded');

$copy->stop;
done_testing();
