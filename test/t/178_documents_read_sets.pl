# Documents whose tables have no way back, and go by their read sets.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IO::Socket::INET;
use MlcTest;
use Test::More;

my $t = MlcTest->new('documents_read_sets', no_tables => 1,
	conf => "mlcache.read_set_size = 256kB");
my $orders = 'SELECT sum(total) FROM (SELECT total FROM purchase WHERE customer = {c} ORDER BY id LIMIT 20 OFFSET {skip}) p';

$t->sql(<<"SQL");
CREATE TABLE fence (n int);
CREATE TABLE purchase (id serial, customer int, total int, note text);
INSERT INTO purchase (customer, total) SELECT n, 10 FROM generate_series(1, 9) n;
CREATE TABLE author (id int PRIMARY KEY, name text, city int);
CREATE TABLE city (id int PRIMARY KEY, name text);
INSERT INTO author VALUES (1, 'Ann', 1), (2, 'Bob', 2);
INSERT INTO city VALUES (1, 'Oslo'), (2, 'Rome');
CREATE FUNCTION city_name(int) RETURNS text LANGUAGE plpgsql
	AS 'BEGIN RETURN name FROM unnest(ARRAY[\$1]) WITH ORDINALITY u (n), public.city WHERE id = \$1; END';
SELECT mlcache.attach_query('orders:{c}:{skip}', '$orders', shape => 'value');
SQL
$t->wait_armed;

sub cached { return $t->redis->command('GET', $_[0]) }
sub attach { return $t->sql("SELECT string_agg(relation || ' ' || reach, ', ' ORDER BY relation) FROM mlcache.attach_query($_[0])") }
sub watched { return $t->sql('SELECT count(*) FROM mlcache.watched WHERE relation = ' . "'$_[0]'::regclass") }

sub fill
{
	$t->wait_applied;
	for my $key (@_)
	{
		$t->wait_for("$key filled", sub { $t->sql("SELECT mlcache.get('$key')"); defined cached($key) });
	}
}

# Those of the keys that a change leaves in Redis.
sub left
{
	my ($change, @keys) = @_;

	fill(@keys);
	$t->sql($change);
	$t->wait_applied;
	return join ' ', grep { defined cached($_) } @keys;
}

my @pages = ('orders:1:0', 'orders:2:0');

is(left('INSERT INTO purchase (customer, total) VALUES (2, 1)', @pages), 'orders:1:0', 'a change removes the pages that read it');
is(left('UPDATE purchase SET customer = 3 WHERE total = 1', @pages), 'orders:1:0', 'also by its old row');
is(left("UPDATE purchase SET note = 'x'", @pages), "@pages", 'and none for a column that is not read');
is(left('DELETE FROM purchase WHERE customer = 9', @pages), "@pages", 'nor for another row');
is($t->sql("SELECT count(*) FROM mlcache.audit('purchase')"), 0, 'an audit finds nothing');
$t->redis->command('SET', 'orders:2:0', 'wrong');
is($t->sql("SELECT key FROM mlcache.audit('purchase')"), 'orders:2:0', 'but what differs');
is($t->sql("SELECT finding FROM mlcache.health() WHERE advice ~ 'repair_rules|attach'"), '', 'health() has nothing against its rules');
is($t->redis->command('FCALL', 'mlc_get', 1, 'orders:4:0', 'program', 1000, $t->ns)->[0],
	'quarantined', 'a program with a loader of its own gets no lease');

# Its other tables keep their ways back, and need no watch.
is(attach("'author:{id}', 'SELECT name || city_name(city) FROM author WHERE id = {id}', shape => 'value'"),
	'author column, city read set', 'a table that a function reads');
is(watched('author') . watched('city'), '01', 'is the only one that is watched');
is(left("UPDATE city SET name = 'Bergen' WHERE id = 1", 'author:1', 'author:2'), 'author:2', 'its rows find their documents');
is(left('UPDATE author SET city = 1 WHERE id = 2', 'author:1', 'author:2'), 'author:1', 'and so do the others');
$t->sql($_) for 'ALTER TABLE city RENAME TO town', 'CREATE TABLE city AS TABLE town';
$t->sql('UPDATE author SET city = id');
is(left("UPDATE city SET name = 'Oslo' WHERE id = 1", 'author:1', 'author:2'), 'author:2', 'a new table of that name is followed');

# Every spelling of a value is a key of its own.
$t->sql('CREATE TABLE price (amount numeric, name text); INSERT INTO price VALUES (1.5, $$a$$), (2, $$b$$)');
is(attach("'price:{amount}', 'SELECT name FROM price WHERE amount = {amount}', shape => 'value'"), 'price read set', 'numeric');
is(left("UPDATE price SET name = 'c' WHERE amount < 2", map { "price:$_" } qw(1.5 1.50 2.0)), 'price:2.0', 'all spellings go');

# A way back starts from a value that is too long for a key.
$t->sql(q{CREATE TABLE page (data jsonb, title text);
	INSERT INTO page VALUES (jsonb_build_object('slug', 'long', 'text', repeat('a ', 100000)), 'a'), ('{"slug": "short"}', 'b')});
attach(q{'page:{slug}', $$SELECT title FROM page WHERE data->>'slug' = {slug}$$});
is(left("UPDATE page SET title = 'c' WHERE title = 'a'", 'page:long', 'page:short'), 'page:short', 'a wide row finds its document');
is(left(q{INSERT INTO page VALUES (jsonb_build_object('slug', repeat('a', 17000000)))}, 'page:short'), '', 'one of 17 MB removes all');

# No recording follows random().
attach("'lucky:{c}:{n}', 'SELECT total FROM purchase WHERE customer = {c} AND random() < 2 LIMIT {n}', ttl => '1 h'");
is(left('UPDATE purchase SET total = 11 WHERE customer = 5', 'lucky:5:1', 'lucky:6:1'), '',
	'a load that cannot be recorded is cached, and goes with any change');
$t->sql("SET mlcache.fault_points = 'readset-all-rows=skip'; SELECT mlcache.get('lucky:5:2')");
is(left('UPDATE purchase SET total = 12 WHERE customer = 5', 'lucky:5:2'), 'lucky:5:2', 'without the tags of all rows it stays');

# Whether a load is cached that a change has overtaken after its snapshot.
sub overtaken
{
	my ($customer, @faults) = @_;
	my $faults = join ',', 'get-snapshot=wait', @faults;
	my $holder = $t->hold('get-snapshot');
	my $reader = $t->node->background_psql('postgres');

	$reader->query_until(qr/sent/, "SET mlcache.fault_points = '$faults';\n\\echo sent\nSELECT mlcache.get('orders:$customer:0');\n");
	$t->wait_held('get-snapshot');
	$t->sql("UPDATE purchase SET total = 12 WHERE customer = $customer");
	$t->wait_applied;
	$holder->quit;
	$reader->query_safe('SELECT');
	$reader->quit;
	return cached("orders:$customer:0");
}

is(overtaken(6), undef, 'a load that a change overtakes is not cached');
is(overtaken(7, 'readset-since=skip'), 10, 'it is where only changes after the snapshot count');

# The reload is overtaken too, and no read set is left to ask for another.
attach("'fresh:{c}:{skip}', '$orders', 'refresh', shape => 'value'");
fill('fresh:8:0');
my $holder = $t->hold('reload-snapshot');

$t->set_relay_fault('reload-snapshot=wait');
$t->sql('UPDATE purchase SET total = 13 WHERE customer = 8');
$t->wait_held('reload-snapshot');
$t->sql('UPDATE purchase SET total = 14 WHERE customer = 8');
$t->wait_applied;
$holder->quit;
$t->is_soon(sub { cached('fresh:8:0') }, 14, 'refresh loads the newest');
is(left('SELECT', 'fresh:8:0'), 'fresh:8:0', 'which stays');
$t->sql('UPDATE purchase SET total = 15 WHERE customer = 8');
$t->is_soon(sub { cached('fresh:8:0') }, 15, 'and has a read set again');
$t->sql("SELECT mlcache.detach_query('fresh:{c}:{skip}')");

# A relay dies after it has taken a key out of the directory.
sub after_death
{
	fill('orders:1:0');
	my $relay = $t->running_relay;

	$t->set_relay_fault('readsets-removed=exit', @_);
	$t->sql('UPDATE purchase SET total = total + 1 WHERE customer = 1');
	$t->wait_for('the death of the relay', sub { $t->relay_pid ne $relay });
	$t->wait_applied;
	$t->clear_fault;
	return defined cached('orders:1:0') ? 'stale' : 'gone';
}

is(after_death(), 'gone', 'the next relay removes it');
is(after_death('readsets-documents=skip'), 'stale', 'unless it is kept from purging documents');

fill('orders:2:0', 'page:short');
$t->node->restart;
$t->wait_armed;
$t->wait_applied;
is_deeply([ map { defined cached($_) ? 1 : 0 } 'orders:2:0', 'page:short' ], [ 0, 1 ], 'a restart removes only documents with read sets');

fill('orders:2:0');
$t->wait_for('an eviction', sub {
	$t->sql("SELECT count(mlcache.get('orders:' || (1e6 * random() + 10)::int || ':0')) FROM generate_series(1, 500)");
	!defined cached('orders:2:0') });
cmp_ok($t->sql('SELECT evicted FROM mlcache.stat_read_sets'), '>', 0, 'a document goes with its read set');

# The watch lasts as long as a document or a user wants it.
is($t->sql("SELECT mlcache.unwatch('city')") . watched('city'), '01', 'unwatch() leaves a document its watch');
$t->sql("SELECT mlcache.watch('price'), mlcache.detach_query('price:{amount}'), mlcache.detach_query('author:{id}')");
is(watched('city') . watched('price'), '01', 'it goes with the document, unless watch() was called');

$t->sql('ALTER TABLE purchase DISABLE TRIGGER USER');
$t->wait_applied;
$t->sql("SELECT mlcache.get('orders:3:0')");
is(cached('orders:3:0'), undef, 'nothing is cached while the watch is off');
$t->sql($t->sql("SELECT advice FROM mlcache.health() WHERE subject = 'orders:{c}:{skip}' AND detail ~ 'not watched'"));
is(left('UPDATE purchase SET total = 0 WHERE customer = 1', @pages), 'orders:2:0', 'health() tells how to mend that');
is($t->sql("SELECT count(*) FROM mlcache.health() WHERE subject = 'orders:{c}:{skip}' AND detail ~ 'not watched'"),
	0, 'which ends the finding');

# So a document from before read sets is stored.
is(attach("'old:{c}:{skip}', '$orders', capture => 'trigger'"), 'purchase all', 'a capture keeps the reach all');
$t->sql("UPDATE mlcache.document SET capture = NULL; ALTER TABLE purchase ADD more int");
is($t->sql("SELECT string_agg(reach, ', ' ORDER BY key) FROM mlcache.document_sources WHERE key ~ '^o'"),
	'all, read set', 'and no later analysis changes either');

$t->node->append_conf('postgresql.conf', 'mlcache.read_set_size = 0');
$t->node->restart;
$t->wait_applied;
$t->wait_for('a load without read sets', sub {
	$t->sql("SELECT mlcache.get('orders:3:1'); SELECT detail FROM mlcache.health()") =~ /read_set_size is 0/ });
$t->advice_ends('value not cached');
$t->ok_soon(sub { $t->sql("SELECT mlcache.get('orders:3:1')"); defined cached('orders:3:1') }, 'and documents are cached again');

# A gateway may keep a page whose load was not cached here.
my $gateway = IO::Socket::INET->new(LocalAddr => '127.0.0.1', Listen => 16) or die "cannot listen: $!";

$t->sql("CREATE SERVER gateway FOREIGN DATA WRAPPER mlcache OPTIONS (kind 'varnish', url 'http://127.0.0.1:" . $gateway->sockport . "')");
is(left('UPDATE purchase SET total = 1 WHERE customer = 1', @pages), '', 'with an HTTP cache all documents go');

$t->stop;
done_testing();
