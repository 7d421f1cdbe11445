# The migration of a development database runs in its test databases, on the same Redis.
# They read their own rows, leave the original's entries alone, and never wait in vain.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

# A wait in vain ends with a warning, so no test here measures time.
my $t = MlcTest->new('dev', bare => 1, conf => <<'CONF');
max_worker_processes = 7
max_replication_slots = 3
mlcache.monitor_enabled = off
mlcache.audit_rate = 0
mlcache.l1_size = 0
mlcache.synchronous_apply = on
CONF
my ($node, $redis) = ($t->node, $t->redis);
my $url = $redis->url;

# Runs SQL that must get no warning but those about the neighbor and the lack of room.
sub run
{
	my ($db, $sql) = @_;
	my ($status, $out, $err) = MlcNode::run_script($node, $db, $sql);

	die "$db: $err" if $status != 0 || $err =~ /WARNING:(?!.*(?:used by another database|is free for the relay))/;
	return $out;
}

sub tables
{
	my ($options) = @_;

	return <<"SQL";
CREATE EXTENSION mlcache;
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url', $TIMEOUTS${\ ($options // '')});
CREATE TABLE author (id int PRIMARY KEY, name text);
CREATE TABLE stock (LIKE author INCLUDING ALL);
CREATE TABLE price (LIKE author INCLUDING ALL);
SELECT mlcache.watch('author');
SQL
}

my $rules = <<'SQL';
SELECT mlcache.attach('stock', key => 'stock:{id}', consistency => 'strong', action => 'update');
SELECT mlcache.attach('price', key => 'price:{id}', action => 'replicate');
SELECT mlcache.attach_query('page:{id}', 'SELECT name FROM author WHERE id = {id}', shape => 'row');
SQL

sub rows { return join '', map { "INSERT INTO $_ VALUES (1, '$_[0]') ON CONFLICT (id) DO UPDATE SET name = '$_[0]';\n" } qw(author stock price) }

my $read = <<'SQL';
SELECT concat_ws(' ', mlcache.get('stock:1')::json->>'name', mlcache.get('price:1')::json->>'name',
	mlcache.get('page:1')::json->>'name', mlcache.query('SELECT name FROM author')::json->0->>'name')
SQL

sub entries { return join '|', map { $_ // 'gone' } @{ $redis->command('MGET', map { ("$_:1", "mlc:{$_:1}") } qw(stock price page)) } }

# What a test suite does to its database.
sub exercise
{
	my ($db) = @_;

	run($db, rows('first') . $read);
	is(run($db, 'TRUNCATE author, stock, price; ' . rows($db) . $read), "$db $db $db $db", "$db reads its own rows");
}

run('postgres', 'CREATE DATABASE dev');
run('dev', tables() . $rules . rows('dev') . 'SELECT mlcache.wait_applied(mlcache.last_commit_version(), NULL)');
$t->wait_for('the entries', sub { run('dev', $read); entries() !~ /gone/ && !run('dev', 'TABLE mlcache.stat_progress') });
my $entries = entries();

# ---------- one transaction, with a namespace of its own ----------

run('postgres', 'CREATE DATABASE test');
like(($node->psql('test', 'BEGIN; ' . tables() . $rules . rows('seed') . 'COMMIT'))[2],
	qr/WARNING: .* used by another database\nDETAIL: .* belong to database "dev"/, 'the migration is warned');
exercise('test');
is(run('test', 'UPDATE price SET id = id; SELECT mlcache.wait_applied(mlcache.last_commit_version(), NULL)'),
	't', 'wait_applied() returns');
exercise('test');
is(entries(), $entries, "the original's entries are untouched");

# ---------- step by step, so that it is armed when the first key comes ----------

run('postgres', 'CREATE DATABASE shadow');
run('shadow', tables() . 'SELECT mlcache.wait_applied(mlcache.last_commit_version(), NULL)');
is(run('shadow', 'SELECT state FROM mlcache.stat_servers'), 'armed', 'read sets alone are in no conflict');

# The relay has read the catalogs before the rules come, and decodes them in the same turn.
{
	my $hold = $node->background_psql('shadow');

	$hold->query_safe("SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock('relay-turn')");
	$t->set_fault('relay-turn=wait');
	$t->wait_for('the relay', sub { $t->sql("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted") });
	run('shadow', 'SET mlcache.synchronous_apply = off; ' . $rules . rows('shadow'));
	is(run('shadow', $read), 'shadow shadow shadow shadow', 'shadow reads its own rows before its relay has looked');
	$t->clear_fault;
	$hold->quit;
}
exercise('shadow');
is(entries(), $entries, "the original's entries are untouched");
run('postgres', 'DROP DATABASE shadow');

# ---------- the same namespace ----------

run('postgres', 'CREATE DATABASE twin');
run('twin', tables(", namespace 'db" . run('dev', 'SELECT oid FROM pg_database WHERE datname = current_database()') . "'") . $rules);
exercise('twin');
run('postgres', 'DROP DATABASE twin');

# ---------- more clones than slots and workers ----------

my @clones = map { "clone$_" } 1 .. (MlcTest::LONG ? 16 : 5);

run('postgres', "CREATE DATABASE $_ TEMPLATE test") for @clones;
exercise($_) for @clones;

# A session that finds a free slot waits for its relay, so the clones must have taken the last one.
$t->wait_for('all slots', sub { $t->sql("SELECT count(*) = current_setting('max_replication_slots')::int FROM pg_replication_slots") eq 't' });
run('postgres', 'CREATE DATABASE late');
run('late', tables() . $rules);
exercise('late');
run('postgres', "DROP DATABASE $_") for 'late', @clones, 'test';
$t->is_soon('SELECT count(*) FROM pg_replication_slots', 1, 'their slots are gone');
is(entries(), $entries, "the original's entries are untouched");
is(run('dev', $read . '; SELECT source FROM mlcache.last_read()'), "dev dev dev dev\nL2", 'and it is served');
$t->stop;
done_testing();
