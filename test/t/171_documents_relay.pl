# Ways back in the relay: races, what is called applied, a relay that dies, ways
# that are slow, fail or find too much, refresh and stale.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('documents_relay', no_deadline => 1, no_tables => 1);
my $patient = "mlcache.document_timeout = 5min\nmlcache.refresh_timeout = 4s";
my $query = 'SELECT string_agg(g.name, chr(32)) FROM film_actor JOIN actor USING (actor_id)'
  . ' JOIN agency g USING (agency_id) WHERE film_id = {id}';

$t->sql(<<"SQL");
CREATE TABLE fence (n int);
CREATE TABLE agency (agency_id int PRIMARY KEY, name text);
CREATE TABLE actor (actor_id int PRIMARY KEY, agency_id int);
CREATE TABLE film_actor (film_id int, actor_id int, PRIMARY KEY (actor_id, film_id));
INSERT INTO agency SELECT n, 'old' FROM generate_series(1, 20) n;
INSERT INTO actor SELECT n, n FROM generate_series(1, 20) n;
INSERT INTO film_actor SELECT n, n FROM generate_series(1, 20) n;
SELECT mlcache.attach_query('page:{id}', '$query', shape => 'value');
SQL
$t->wait_armed;
$t->set_relay_conf($patient);

sub cached { return $t->redis->command('GET', $_[0]) }
sub commit { return $t->sql("$_[0]; SELECT mlcache.last_commit_version()") }
sub rename_agency { return commit("UPDATE agency SET name = 'new' WHERE agency_id = $_[0]") }

sub fill
{
	$t->wait_applied;
	for my $key (@_)
	{
		$t->wait_for("$key filled", sub { $t->sql("SELECT mlcache.get('$key')"); defined cached($key) });
	}
}

# A row is linked while another transaction changes it: neither sees the other.
my $writer = $t->node->background_psql('postgres');

$writer->query_safe("BEGIN; UPDATE agency SET name = 'new' WHERE agency_id = 1");
$t->sql('INSERT INTO film_actor VALUES (100, 1)');
fill('page:100', 'page:20');
$writer->query_safe('COMMIT');
$t->wait_applied;
is(cached('page:100'), undef, 'a document that was linked meanwhile is found');
is(cached('page:20'), 'old', 'and others stay');

# The next holder queues up behind the relay, which so passes exactly once.
sub allow_one_round
{
	my ($holder) = @_;
	my $next = $t->node->background_psql('postgres');

	$next->query_until(qr/sent/,
		"\\echo sent\nSELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock('document-round');\n");
	$t->wait_for('the next holder',
		sub { $t->sql("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted") == 2 });
	$holder->quit;
	$next->query_safe('SELECT 1');
	return $next;
}

# A later commit cuts the way back before each round.  Returns whether the first
# commit was called applied while its document was still the old one.
sub promises_too_much
{
	my ($n, @faults) = @_;

	$t->set_relay_conf($patient, 'document-round=wait', 'document-rest=skip', @faults);
	fill("page:$n");
	my $holder = $t->hold('document-round');
	my $version = rename_agency($n);

	# The last commit cuts the way, and brings a third round to stop at.
	for my $cut ("DELETE FROM actor WHERE actor_id = $n",
		"BEGIN; DELETE FROM film_actor WHERE actor_id = $n; INSERT INTO agency VALUES (-$n); COMMIT")
	{
		$t->wait_held('document-round');
		$t->sql($cut);
		$holder = allow_one_round($holder);
	}
	$t->wait_held('document-round');
	is(cached("page:$n"), 'old', 'two rounds have missed the document');
	my $applied = $t->sql("SELECT mlcache.wait_applied('$version', '1 ms')");

	$holder->quit;
	$t->wait_applied;
	is(cached("page:$n"), undef, 'the last commit has removed it');
	return $applied;
}
is(promises_too_much(2), 'f', 'applied waits for the commits that a way back has seen');
is(promises_too_much(3, 'document-hold=skip'), 't', 'which it would not without the hold');

# The relay dies with changed rows that it has not looked up.
fill('page:4');
$t->set_relay_conf($patient, 'document-round=exit');
rename_agency(4);
$t->wait_log(qr/fault point "document-round" reached/);
$t->set_conf($patient);
$t->wait_applied;
is(cached('page:4'), undef, 'the next relay looks them up');

# Too many changed rows, and too many documents.
$t->set_relay_conf("$patient\nmlcache.relay_work_mem = 1MB");
$t->sql('INSERT INTO film_actor SELECT n, 5 FROM generate_series(1000, 11000) n');
for my $change ("UPDATE agency SET name = 'new' WHERE agency_id = 5",
	'INSERT INTO agency SELECT generate_series(1000, 31000)')
{
	fill('page:20');
	$t->sql($change);
	$t->wait_applied;
	is(cached('page:20'), undef, "all documents go after $change");
}

# Reloads, and copies that are kept.
$t->sql("SELECT mlcache.attach_query('fresh:{id}', '$query', 'refresh', shape => 'value');"
	  . " SELECT mlcache.attach_query('kept:{id}', '$query', stale => '1 h', shape => 'value')");
fill('kept:6');
rename_agency(6);
ok($t->comes_true('a reload', sub { (cached('fresh:6') // '') eq 'new' }), 'refresh loads what a way back finds');
$t->wait_applied;
$t->redis->command('FCALL', 'mlc_get', 1, 'kept:6', 'other', 600_000, $t->ns);
is($t->sql("SELECT mlcache.get('kept:6'); SELECT source FROM mlcache.last_read()"),
	"old\nstale", 'stale serves the removed document while another reader loads');
$t->sql("SELECT mlcache.detach_query('fresh:{id}'), mlcache.detach_query('kept:{id}')");

# A way back that raises costs its own documents only.
$t->sql("SELECT mlcache.attach_query('share:{n}', 'SELECT name FROM agency WHERE 100 / agency_id = {n}')");
fill('share:50', 'page:20');
$t->sql('INSERT INTO agency VALUES (0)');
$t->wait_applied;
is_deeply([ map { scalar cached($_) } 'share:50', 'page:20' ], [ undef, 'old' ], 'a way back fails');
like($t->sql("SELECT subject, detail FROM mlcache.health() WHERE finding = 'way back failed'"),
	qr/^share:\{n\}.*division by zero/, 'health() tells why');

# The relay waits for no lock, however much time it has, also when it starts.
$t->set_relay_conf($patient);
$t->sql("CREATE TABLE part (id int PRIMARY KEY, n int) PARTITION BY RANGE (id);"
	  . " CREATE TABLE part1 PARTITION OF part DEFAULT; INSERT INTO part VALUES (1, 1);"
	  . " SELECT mlcache.attach('part', key => 'part:{id}', action => 'replicate'), mlcache.watch('part')");
fill('page:20', 'page:10');
my $holder = $t->hold('relay-turn');

$t->set_conf("$patient\nmlcache.fault_points = 'relay-turn=wait'");
$t->wait_held('relay-turn');
$t->sql("UPDATE part SET n = 2; SELECT mlcache.invalidate_pattern('part:2*')");
my $version = rename_agency(7);

$writer->query_safe('BEGIN; LOCK actor, agency, film_actor, part');
$t->sql('SELECT pg_terminate_backend(' . $t->running_relay . ')');
$holder->quit;

# The first lookup of a relay is its slowest, and must end at the lock rather than at the timeout.
$t->sql("SELECT mlcache.invalidate('page:10')");
$t->is_soon(sub { cached('page:10') }, undef, 'a new relay delivers while all tables are locked');
$t->set_relay_conf('mlcache.document_timeout = 1s');
is($t->sql("SELECT mlcache.wait_applied('$version', '$PATIENCE s')"), 't', 'changes are applied while all tables are locked');
is(cached('page:20'), undef, 'a way back that meets a long lock removes all documents');
like($t->sql("SELECT detail FROM mlcache.health() WHERE finding = 'slow way back' AND subject = 'page:{id}'"),
	qr/met a locked table/, 'health() says so');
$t->set_relay_conf($patient);
$writer->query_safe('COMMIT');

# Until a round has found the tables free, the relay takes the next lock for the same one.
$t->sql("UPDATE agency SET name = 'newer' WHERE agency_id = 7");
$t->wait_applied;

# A lock that ends in time costs no other document, and holds up no other key.
fill('page:20', 'page:9', 'page:10');
$writer->query_safe('BEGIN; REINDEX TABLE actor');
$version = rename_agency(9);
$t->sql("SELECT mlcache.invalidate('page:10')");
$t->is_soon(sub { cached('page:10') }, undef, 'other keys are delivered while a way back is locked');
is($t->sql("SELECT mlcache.wait_applied('$version', '0')"), 'f', 'but its commit is not applied');
$writer->quit;
$t->wait_applied;
is_deeply([ map { scalar cached($_) } 'page:9', 'page:20' ], [ undef, 'old' ], 'after the lock only its document goes');

# Ways back that never end share their time with one that does, whichever comes first.
$t->sql(<<'SQL');
CREATE TABLE wide (n int, m int);
INSERT INTO wide SELECT n, 0 FROM generate_series(1, 5000) n;
CREATE TABLE note (m int, t text);
SELECT mlcache.attach_query('slow' || i || ':{n}', 'SELECT t FROM wide a JOIN wide b USING (m) JOIN wide c ON c.m = b.m'
	' JOIN note ON note.m = c.m WHERE a.n = {n}') FROM generate_series(1, 2) i;
SQL
$t->set_relay_conf('mlcache.document_timeout = 1500ms');
fill('page:20', 'page:8');
$t->sql("BEGIN; UPDATE agency SET name = 'new' WHERE agency_id = 8; INSERT INTO note VALUES (0); COMMIT");
$t->wait_applied;
is_deeply([ map { scalar cached($_) } 'page:8', 'page:20' ], [ undef, 'old' ], 'slow ways back cost only their own documents');
like($t->sql("SELECT advice FROM mlcache.health() WHERE finding = 'slow way back' AND subject LIKE 'slow%'"),
	qr/CREATE INDEX ON public.wide \(m\);/, 'health() names the missing index');
my $indexes = "SELECT advice FROM mlcache.health() WHERE subject LIKE 'slow%' AND advice ~ '^CREATE INDEX'";

$t->sql($t->sql($indexes));
is($t->sql($indexes), '', 'which ends the finding');

# A way back has been read when its table is renamed.  No other may come to the fault point first.
my $offset = -s $t->node->logfile;

$t->sql("SELECT mlcache.detach_query(key) FROM mlcache.documents WHERE key <> 'page:{id}'");
$t->set_relay_conf($patient);
fill('page:9', 'page:20');
my $stop = $t->hold('relay-lookup-read');

$t->set_relay_conf($patient, 'relay-lookup-lock-wait=skip', 'relay-lookup-read=wait');
rename_agency(9);
$t->wait_held('relay-lookup-read');
$t->sql('SET client_min_messages = error; ALTER TABLE actor RENAME TO player');
$stop->quit;
$t->wait_applied;
is($t->count_log(qr/looking up the keys of attached query 'page:.*failed/, $offset), 0, 'a way back follows a table that is renamed under it');

$t->stop;
done_testing();
