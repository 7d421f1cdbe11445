# mlcache on a logical subscriber of a primary that has no mlcache, set up as docs/managed.md says.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use PostgreSQL::Test::Cluster;
use PostgreSQL::Test::Utils;
use Test::More;

my $top = "$FindBin::RealBin/../..";
my %manual = slurp_file("$top/docs/managed.md") =~ /^<!-- ([a-z ]+) -->\n.*\n```sql\n((?s:.*?))```/mg;
my $t = MlcTest->new('subscriber', no_tables => 1, conf => "mlcache.alert_lag = '300ms'\nwal_retrieve_retry_interval = '100ms'");
my $primary = $t->new_node('primary', "shared_preload_libraries = ''");
my $table = 'CREATE TABLE product (id int PRIMARY KEY, price int); CREATE TABLE other (n int)';

$primary->start;
$primary->safe_psql('postgres', "$table; INSERT INTO product VALUES (1, 0); $manual{'on the publisher'}");
$t->sql("$table; CREATE TABLE fence (n int)");

my $connection = $primary->connstr('postgres') =~ s/'/''/gr;

$t->sql($manual{'on the subscriber'} =~ s/'host=.*?'/'$connection'/r);
$t->wait_applied;

sub write_price { return $primary->safe_psql('postgres', "UPDATE product SET price = $_[0]; $manual{position}") }

# The price that a read gives, or its error.
sub price
{
	my ($call, $timeout) = @_;
	my (undef, $out, $err) = $t->node->psql('postgres',
		"SET mlcache.synchronous_apply_timeout = '" . ($timeout // "$PATIENCE s") . "'; SELECT mlcache.$call");

	return $err =~ /ERROR:  (.*)/ ? $1 : $out =~ s/.*"price":(\d+).*/$1/sr;
}

sub get { return price("get('product:1', $_[0])", $_[1]) }
sub findings { return $t->sql("SELECT string_agg(finding, ', ') FROM mlcache.health() WHERE finding ~ 'subscription|publisher'") }
sub waits { return $t->sql("SELECT count(*) FROM pg_stat_activity WHERE query ~ '^SELECT mlcache.(get|query)' AND wait_event_type = 'Extension'") }

my $behind = 'this subscriber is further behind its publisher than';

# ---------- all is well ----------

is(get("min_version => '" . write_price($_) . "'"), $_, 'a read shows the write before it') for 1 .. 3;
write_price(4);
is(get("max_age => '0'"), 4, 'and so does one with max_age 0');
$primary->safe_psql('postgres', "CREATE TABLE archive (n int); CREATE PUBLICATION kept FOR TABLE archive WITH (publish = 'insert')");
$t->sql("CREATE TABLE archive (n int); SELECT mlcache.watch('fence');"
	  . " CREATE SUBSCRIPTION kept CONNECTION '$connection' PUBLICATION kept WITH (copy_data = false)");
$t->is_soon(sub { get("max_age => '0'", '1 s') }, 4, 'a table that nothing caches need not be published whole');
$t->sql('ALTER SUBSCRIPTION kept DISABLE');
$t->is_soon(\&findings, 'subscription stopped', 'its subscription stops');
is(price("get('product:1')") . price("query('SELECT 5 AS price')"), 45, 'which fails no read');
$t->sql("DROP SUBSCRIPTION kept; SELECT mlcache.unwatch('fence')");
$t->is_soon(sub { get("max_age => '0'", '1 s') }, 4, 'nor is it missed');
is(get("max_age => '1 ms'"), 4, 'an idle publisher is not taken for one that is behind');
is($t->sql("SELECT mlcache.wait_applied('" . write_price(5) . "', '$PATIENCE s')") . price("get('product:1')"), 't5', 'wait_applied');
is(get("min_version => '" . $primary->safe_psql('postgres', "INSERT INTO other VALUES (1); $manual{position}") . "'"),
	5, 'a position behind changes that are not published');
is(get("min_version => '"
	  . $primary->safe_psql('postgres', 'SELECT FROM pg_switch_wal(); SELECT pg_current_wal_insert_lsn()') . "'"),
	5, 'an insert position on a page without records');
is(findings(), '', 'health() has nothing to say');

# ---------- a strong rule ----------

sub warnings_of { return join ', ', ($t->node->psql('postgres', "SELECT mlcache.$_[0]"))[2] =~ /(?:WARNING|ERROR):  (.*)/g }

my $not_strong = 'a strong rule cannot prevent stale reads of table "product"';

is(warnings_of("alter_rule('product', consistency => 'strong')"), $not_strong, 'a rule that becomes strong gets a warning');
is(findings(), 'strong rule under a subscription', 'and a finding');
is(warnings_of("alter_rule('product', consistency => 'eventual')") . findings(), '', 'until it is eventual again');
is(warnings_of("attach_query('price:{id}', 'SELECT price FROM product WHERE id = \$1', consistency => 'strong')"),
	$not_strong, 'a document gets the warning');
is(findings(), 'strong rule under a subscription', 'and the finding');
$t->sql("SELECT mlcache.detach_query('price:{id}'); ALTER TABLE other ADD PRIMARY KEY (n)");
is(warnings_of("attach('other', key => 'other:{n}', consistency => 'strong')") . findings(), '',
	'a table of the subscriber alone may have a strong rule');
$t->wait_applied;

# ---------- the subscription is held up ----------

my $blocker = $t->node->background_psql('postgres');
my $reader = $t->node->background_psql('postgres');
my $query = "query('SELECT price FROM product WHERE id = 1', min_version => '%s')";

price("query('SELECT price FROM product WHERE id = 1')");
$blocker->query_safe('BEGIN; SELECT FROM product FOR UPDATE');

my $position = write_price(6);

is(price("get('product:1')"), 5, 'a read without a bound goes on');
is(get("min_version => '$position'", '50 ms'), "$behind min_version allows", 'one with a version does not');
is(get("max_age => '0'", '50 ms'), "$behind max_age allows", 'nor does one with an age');
is(get("max_age => '1 h'"), 5, 'unless that allows for the lag');
is($t->sql("SELECT mlcache.wait_applied('$position', '50 ms')"), 'f', 'wait_applied says no');
is(price("get('product:1', max_age => '0') FROM set_config('mlcache.fault_points', 'read-publisher=skip', false)"),
	5, 'without the safeguard an old row is given');
$t->is_soon(\&findings, 'subscription lags', 'health() tells');
$reader->query_until(qr/begun/,
	"\\echo begun\nSELECT mlcache." . sprintf($query, $position) . ";\n");
$t->is_soon(\&waits, 1, 'a query waits');
$blocker->quit;
like($reader->query_safe('SELECT'), qr/"price":6/, 'and shows what has arrived meanwhile');
$reader->quit;
$t->is_soon(\&findings, '', 'the finding ends');

# ---------- a sender that hangs looks idle from here ----------

my $sender = $primary->safe_psql('postgres', 'SELECT active_pid FROM pg_replication_slots');

$primary->poll_query_until('postgres', "SELECT wait_event ILIKE 'WalSenderWaitForWal' FROM pg_stat_activity WHERE pid = $sender")
  or die 'the sender does not rest';
kill 'STOP', $sender;
write_price(7);
is(get("max_age => '0'", '200 ms'), "$behind max_age allows", 'it is noticed');
kill 'CONT', $sender;
is(get("max_age => '0'"), 7, 'and then all is well again');

# ---------- the clients ----------

my $python = <<'PYTHON';
import sys, psycopg2, mlcache
database = psycopg2.connect(sys.argv[1])
database.autocommit = True
with mlcache.Cache("unix://" + sys.argv[2], database) as cache:
    print(cache.get("product:1", min_version=sys.argv[3] or None), cache.get_many(["product:1"], min_version=sys.argv[3]))
PYTHON

sub client
{
	my $said = '';

	local $ENV{PYTHONPATH} = "$top/clients/python";
	IPC::Run::run([ $ENV{MLC_PYTHON} // '/usr/bin/python3', '-c', $python, $t->node->connstr('postgres'), $t->redis->socket, @_ ],
		'>&', \$said);
	return $said;
}

like(client(write_price(8)), qr/"price":8.*"price":8/, 'a client takes a position');
$t->sql("ALTER DATABASE postgres SET mlcache.synchronous_apply_timeout = '1 s'");

# ---------- it is stopped ----------

my $stopped = 'subscription "cached" has stopped';

sub peek { return $t->redis->command('FCALL', 'mlc_peek', 1, 'product:1', $t->ns)->[0] }

$t->is_soon(sub { price("get('product:1')") . peek() }, '8hit', 'programs get hits');
$t->sql('ALTER SUBSCRIPTION cached DISABLE');
$t->is_soon(\&peek, 'unarmed', 'until the subscription is disabled');
is(price($_), $stopped, "$_ fails")
  for "get('product:1')", "mget('{other:1,product:1}')", "query('SELECT price FROM product')", "fetch('f', 'SELECT price FROM product')";
like(client(''), qr/$stopped/, 'and so does a client');
is(get("max_age => '1 h'"), 8, 'max_age can allow for old rows');
is(price("exists('other:1')"), 'f', 'a table of the subscriber alone is read as before');
$t->is_soon(\&findings, 'subscription stopped', 'health() tells of a disabled subscription');
$t->is_soon('SELECT count(pid) FROM pg_stat_subscription', 0, 'whose worker leaves');
$position = write_price(9);
is(get("max_age => '0'", '50 ms'), "$behind max_age allows", 'max_age is refused');
like(client($position), qr/$behind min_version/, 'a client is not given the old entry');
$t->sql($t->sql("SELECT advice FROM mlcache.health() WHERE finding = 'subscription stopped'"));
is(get("min_version => '$position'"), 9, 'it is enabled again');
$t->is_soon(\&findings, '', 'and the finding ends');
$t->is_soon(sub { price("get('product:1')") . peek() }, '9hit', 'and all reads go on');

$t->set_conf("mlctest.deadlines = 'apply-worker'");
$t->sql('ALTER TABLE product ADD CONSTRAINT cheap CHECK (price < 10)');
write_price(10);
$t->is_soon(sub { price("get('product:1')") . peek() }, "${stopped}unarmed", 'an apply worker that keeps failing stops them too');
$t->set_conf('');
$t->sql('ALTER TABLE product DROP CONSTRAINT cheap');
write_price(9);
$t->is_soon(sub { price("get('product:1')") . peek() }, '9hit', 'until it gets on');

$primary->stop;
$t->ok_soon(sub { findings() =~ /publisher not reached/ }, 'health() tells of a publisher that is away');
$t->set_conf("mlctest.deadlines = 'apply-worker'");
$t->is_soon(sub { price("get('product:1')") }, $stopped, 'and reads fail');
$t->set_conf('');
$primary->start;
is(get("max_age => '0'"), 9, 'until it is back');

# ---------- a table is no longer replicated ----------

my $price = 9;

sub unreplicated { return $t->sql("SELECT string_agg(subject, ', ') FROM mlcache.health() WHERE finding = 'table not replicated'") }
sub publish { $primary->safe_psql('postgres', $_) for @_; return }

sub is_refused
{
	my ($what) = @_;
	my $version = write_price(++$price);

	is(get("min_version => '$version'", '30 ms') . get("max_age => '0'", '30 ms'),
		"$behind min_version allows$behind max_age allows", "$what: bounds are refused");
	$t->is_soon(\&unreplicated, 'public.product', "$what: health() names the table");
	return;
}

sub copy_again
{
	publish('DROP PUBLICATION cached; CREATE PUBLICATION cached');
	$t->sql('ALTER SUBSCRIPTION cached REFRESH PUBLICATION; TRUNCATE product');
	publish('ALTER PUBLICATION cached ADD TABLE product');
	$t->sql('ALTER SUBSCRIPTION cached REFRESH PUBLICATION');
	is(get("min_version => '" . write_price(++$price) . "'") . unreplicated(), $price, 'a new copy mends it');
	return;
}

# This table keeps the tracker running while the other is not subscribed.
publish('CREATE PUBLICATION steady FOR TABLE other');
$t->sql('ALTER SUBSCRIPTION cached ADD PUBLICATION steady');
publish('CREATE TABLE shadow (LIKE product INCLUDING ALL); INSERT INTO shadow TABLE product;'
	  . 'ALTER TABLE product RENAME TO former; ALTER TABLE shadow RENAME TO product');
is_refused('swapped');
publish('ALTER PUBLICATION cached SET TABLE product');
is_refused('published again');
copy_again();

publish("ALTER PUBLICATION cached SET (publish = 'insert')");
is_refused('only inserts');
copy_again();

publish('CREATE PUBLICATION second FOR TABLE product');
$t->sql('ALTER SUBSCRIPTION cached ADD PUBLICATION second WITH (refresh = false)');
is(get("min_version => '" . write_price(++$price) . "'"), $price, 'a second publication has the table');
publish('ALTER PUBLICATION cached DROP TABLE product');
is(get("min_version => '" . write_price(++$price) . "'"), $price, 'and takes it over');

my $tracker = $t->sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'mlcache tracker'");

$t->sql("SELECT pg_terminate_backend($tracker, 180000)");
publish('ALTER PUBLICATION second DROP TABLE product', 'UPDATE product SET price = 0', 'ALTER PUBLICATION second ADD TABLE product');
$t->is_soon(\&unreplicated, 'public.product', 'a new tracker notices that it was out for a moment');
publish('ALTER PUBLICATION second DROP TABLE product');
$t->sql('ALTER SUBSCRIPTION cached REFRESH PUBLICATION');
is_refused('no longer subscribed');
$t->sql("SELECT mlcache.detach('product'), mlcache.unwatch('product')");
is($t->sql("SELECT mlcache.wait_applied('" . write_price(0) . "', '$PATIENCE s')") . unreplicated(), 't', 'until it is not cached any more');
$price = $t->sql("SELECT mlcache.attach('product', key => 'product:{id}'); SELECT price FROM product") =~ s/.*\n//sr;

# ---------- no subscription ----------

$t->sql('DROP SUBSCRIPTION cached');
like(get("min_version => '$position'"), qr/^invalid version/, 'elsewhere a position is no version');
is(get("max_age => '0'"), $price, 'and an age counts from here');
$t->is_soon("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'mlcache tracker'", 0, 'the tracker leaves');

$primary->stop;
$t->stop;
done_testing();
