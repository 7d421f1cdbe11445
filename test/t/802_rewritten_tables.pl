# A rewritten table looks empty to older snapshots.  Whoever has waited for its lock must still see its rows.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcJob;
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('rewritten', conf => "mlcache.delete_delays = ''");
my ($rewriter, $reader) = map { MlcJob->new($t) } 1, 2;
my $rewrites = 0;

$t->apply(<<'SQL');
CREATE ACCESS METHOD heap0 TYPE TABLE HANDLER heap_tableam_handler;
CREATE ACCESS METHOD heap1 TYPE TABLE HANDLER heap_tableam_handler;
CREATE TABLE plain (id int PRIMARY KEY, n int);
CREATE TABLE parted (id int PRIMARY KEY, n int) PARTITION BY LIST (id);
CREATE TABLE part PARTITION OF parted DEFAULT;
CREATE TABLE link (film int PRIMARY KEY, actor int UNIQUE);
CREATE TABLE actor (id int PRIMARY KEY, name int);
INSERT INTO plain SELECT g, 0 FROM generate_series(1, 20) g;
INSERT INTO parted TABLE plain;
INSERT INTO link VALUES (7, 1);
INSERT INTO actor VALUES (1, 0);
SELECT mlcache.attach(name::regclass, name || ':{id}', merge => '{"n": "sum", "insert": true}') FROM unnest('{plain,parted}'::text[]) name;
SELECT mlcache.attach_query('film:{film}', 'SELECT name FROM link JOIN actor ON id = actor WHERE film = {film}', shape => 'row')
SQL

# Calls the code while the table's rewrite is yet to commit, and commits once somebody waits for the table.
sub beside_rewrite
{
	my ($table, $code) = @_;

	$rewriter->run("BEGIN; ALTER TABLE $table SET ACCESS METHOD heap" . $rewrites++ % 2);
	$code->();
	$t->wait_for("a wait for $table", sub { $t->sql("SELECT count(*) FROM pg_locks WHERE relation = '$table'::regclass AND NOT granted") });
	$rewriter->run('COMMIT');
	return $rewriter->run("ALTER TABLE $table SET ACCESS METHOD heap");
}

sub result_beside_rewrite
{
	my ($table, $query) = @_;

	beside_rewrite($table, sub { $reader->submit($query) });
	return $reader->finish || $reader->{output};
}

for ([qw(plain plain)], [qw(parted part)])
{
	my ($table, $leaf) = @$_;

	$t->redis->command('SET', "own:$_", "{\"id\":$_,\"n\":0}") for 1 .. 20;
	is(result_beside_rewrite($leaf, "SELECT mlcache.warm('$table')"), 20, "warm() loads all rows of $leaf");
	is(result_beside_rewrite($leaf, "SELECT count(*) FROM mlcache.audit('$table')"), 0, 'audit() accuses no entry');
	is(result_beside_rewrite($leaf, "SELECT count(*) FROM mlcache.compare('$table', 'own:{id}') WHERE class <> 'fresh'"),
		0, 'compare() accuses no value');
	is(result_beside_rewrite($leaf, "SELECT mlcache.get('$table: 3')"), '{"id":3,"n":0}', 'a key that is not escaped finds its row');
	is(result_beside_rewrite($leaf, "SELECT mlcache.merge('$table:2', '{\"n\": 5}'); COMMIT; SELECT mlcache.flush('$table');"
		  . " SELECT n FROM $table WHERE id = 2") =~ s/.*\n//sr, 5, 'write-back finds the row');
}

# The film's document after its actor has changed while the relay's lookup had to wait.
sub film_after_rewrite
{
	my (@points) = @_;

	$t->sql('UPDATE actor SET name = 0');
	$t->quiesce;
	$t->wait_for('a cached document', sub { $t->sql("SELECT mlcache.get('film:7')") && $t->present('film:7') });
	$t->set_relay_fault('relay-lookup-lock-wait=skip', @points);
	beside_rewrite('link', sub { $t->sql('UPDATE actor SET name = 1') });
	$t->quiesce;
	$t->set_relay_fault;
	return $t->sql("SELECT mlcache.get('film:7')");
}

is(film_after_rewrite(), '{"name":1}', "the relay's lookup finds the document");
is(film_after_rewrite('load-rewritten=skip'), '{"name":0}', 'but not without the safeguard');

$t->stop;
done_testing();
