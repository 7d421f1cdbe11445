# Write-back through Redis: all merge rules, reads, limits, rights and several servers.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcBuffer;
use MlcDatabase;
use MlcTest;
use Test::More;

my $t = MlcTest->new('buffer', no_tables => 1, buffer => 1);
my $load = MlcBuffer->new($t);
my ($redis, $ns) = ($t->redis, $t->ns);

sub peek { return $redis->command('FCALL_RO', 'mlc_peek', 1, $_[0], $ns)->[1] }
sub get { return $t->sql("SELECT mlcache.get('$_[0]')") }
sub row { return $t->sql("SET TimeZone = UTC; SELECT row_to_json(product) FROM product WHERE id = $_[0]") }

# ---------- Redis, SQL and the table agree ----------

$t->sql(<<'SQL');
CREATE TABLE product (id int PRIMARY KEY, views bigint DEFAULT 0, price numeric(30, 2) CHECK (price > 0),
	"seen at" timestamptz, low int, tags text[], doc jsonb, title varchar(20), word text, spent interval);
INSERT INTO product SELECT g, 9007199254740992, 0.10, '2026-01-01 00:00Z', 5, '{m}', '{"bb": 1}', 'old', 'k'
FROM generate_series(1, 3) g;
SELECT mlcache.attach('product', key => 'product:{id}', ttl => '1 h', merge => '{"views": "sum",
	"price": "sum", "seen at": "greatest", "low": "least", "tags": "union", "doc": "union",
	"title": "last", "word": "greatest", "spent": "sum", "insert": true}');
SQL
$load->merge('product:3', views => 0);
$load->pause;
$t->quiesce;

my $committed = get('product:1');

$t->wait_for('L1 to serve while nothing is pending',
	sub { $t->sql("SELECT FROM mlcache.get('product:1'); SELECT source FROM mlcache.last_read()") eq 'L1' });
$load->merge('product:1', views => 1, price => '12345678901234567890.1', low => 7 - $_, title => "é \"$_\"",
	'seen at' => "2026-12-18 10:0$_+02", tags => qq(["z", "a$_"]), doc => qq({"$_": true})) for 3, 1, 2;
my @shown = (peek('product:1'), get('product:1'),
	$t->sql('SET TimeZone = UTC; SELECT row_to_json(mlcache.get_row(NULL::product, 1))'));

is($redis->command('GET', 'product:1'), $committed, 'a bare GET shows the committed row');
is($t->sql("SELECT count(*) FROM mlcache.audit('product')"), 0, '...and so the audit finds nothing');
is($t->sql("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT mlcache.get('product:1')"),
	$committed, 'a snapshot that is kept does not see what Redis has');
$load->flush;
like(row(1), qr/"views":9007199254740995,"price":37037036703703703670.40,/, 'sums are exact');
is_deeply(\@shown, [ (row(1)) x 3 ], 'mlc_peek, get() and get_row() have shown what the table has now');

$load->merge('product:9', word => $_, spent => '1 hour', views => 1) for qw(b x c);
$t->sql(q(SELECT mlcache.merge('product:9', '{"views": 10}')));
like(get('product:9'), qr/"views":13,.*"word":"x","spent":"03:00:00"/, 'a new row, from Redis and the queue');
$load->merge('product:2', title => 'earlier');
$t->sql("UPDATE product SET title = 'later' WHERE id IN (1, 2)");
$load->merge('product:1', title => 'latest');
$load->merge('product:3', price => -1);
$load->flush;
like(row(9), qr/"views":13,.*"word":"x","spent":"03:00:00"/, '...is inserted');
is($t->sql('SELECT title FROM product WHERE id < 3 ORDER BY id'), "latest\nlater", 'the last to write wins');
is($t->sql('SELECT key, writer, sqlstate FROM mlcache.rejected'), 'product:3|redis|23514', 'a bad row goes alone');

# A batch is committed after a reader has asked Redis, and before it reads the row.
for my $skip ('', ',get-batch-number=skip')
{
	my ($holder, $reader) = ($t->hold('get-after-pending'), MlcSession->new($t));

	$load->merge('product:2', views => 1);
	$reader->ask("SET mlcache.fault_points = 'get-after-pending=wait$skip'");
	$reader->begin("SELECT mlcache.get('product:2')::json ->> 'views' AS shown \\gset\n");
	$t->wait_held('get-after-pending');
	$load->flush;
	$holder->quit;
	is($reader->ask('SELECT :shown - views FROM product WHERE id = 2'), $skip ? 1 : 0,
		$skip ? "without the writer's number it is shown twice" : 'a change that moves is shown once');
	$reader->quit;
}

# ---------- a change does not bring back a row that was removed after it ----------

$t->sql(<<'SQL');
CREATE TABLE page (id int PRIMARY KEY, n int, title text) PARTITION BY RANGE (id);
CREATE TABLE page_low PARTITION OF page FOR VALUES FROM (0) TO (10);
CREATE TABLE page_high PARTITION OF page DEFAULT;
SELECT mlcache.attach('page', key => 'page:{id}', merge => '{"n": "sum", "title": "last", "insert": true}');
SQL
$load->flush;

# In an open transaction the removal holds locks, which send the changes to the queue.
for my $removal ('DELETE FROM page', 'TRUNCATE page_low', 'TRUNCATE page')
{
	for my $open (0, 1)
	{
		my $remover = MlcSession->new($t);
		my $name = $removal . ($open ? ', during a flush' : '');
		my ($kept, $refused) = $removal eq 'TRUNCATE page' ? ('', ' page:11') : (' 11=1', '');
		my $list = "SELECT string_agg(concat(id, '=', n), ' ' ORDER BY id) FROM";

		$t->sql('DELETE FROM mlcache.rejected; DELETE FROM page; INSERT INTO page SELECT generate_series(1, 4), 100');
		$load->merge("page:$_", n => 1) for 1, 3, 11;
		$load->merge('page:4', title => 'earlier');
		$remover->ask("BEGIN; $removal");
		$load->flush if $open;
		$remover->ask('COMMIT');
		$remover->quit;
		$load->merge('page:2', n => 2);
		$t->sql(q(SELECT mlcache.merge('page:3', '{"n": 3}'))) if $open;
		$kept = ($open ? '2=2 3=3' : '2=2') . $kept;
		$t->quiesce;
		is($t->sql("$list generate_series(1, 11) g, mlcache.get_row(NULL::page, g) WHERE id > 0"),
			$kept, "$name: reads show only later changes");
		$t->sql("SELECT mlcache.flush('page')");
		$load->flush;
		is($t->sql("$list page"), $kept, '...only those insert rows');
		is( $t->sql("SELECT string_agg(key, ' ' ORDER BY length(key), key) FROM mlcache.rejected"
				  . " WHERE sqlstate = 'P0002' AND key <> 'page:4'"),
			"page:1 page:3$refused", '...and the earlier sums are rejected');
	}
}
$t->sql("SELECT mlcache.retry(id) FROM mlcache.rejected WHERE key = 'page:1'");
is($t->sql('SELECT n FROM page WHERE id = 1'), 1, 'retry() inserts the row');
$t->sql('DROP TABLE page');

# ---------- pending changes are no cache ----------

$load->transfer;
$t->sql("SELECT mlcache.invalidate_pattern('*'); TRUNCATE product; ALTER TABLE account ADD note text");
$redis->command('DEL', "mlc:state:$ns");
$t->quiesce;
$load->is_shown('purged');
$t->sql('ALTER TABLE account RENAME balance TO money');
$load->flush;
$t->sql('ALTER TABLE account RENAME money TO balance');
$load->is_applied('purged and renamed');

# ---------- refusals ----------

$load->pause('mlcache.buffer_keys = 2');
is(join(' ', map { $load->offer("product:$_", views => 1) } 1, 2, 3, 1), 'ok ok full ok', 'the limit in keys');
like($load->finding('buffer full'), qr/100% full, with changes of 2 keys/, '...is told');
is($t->sql("SELECT pending_keys FROM mlcache.stat_writers WHERE writer = 'redis'"), 2, '...and counted');
$load->pause('mlcache.buffer_size = 64kB');
is($load->offer('product:1', word => 'x' x 70_000), 'full', 'the limit in bytes');
$redis->command('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lru');
$load->pause;
is($load->offer('product:1', views => 1), 'unarmed', 'a Redis that may evict takes nothing');
like($load->finding('write-back refused'), qr/allkeys/, '...and that is told');
my $advice = "SELECT substring(advice FROM 'CONFIG .*') FROM mlcache.health() WHERE finding = 'write-back refused'";

$redis->command(split ' ', $t->sql($advice));
$t->is_soon($advice, '', '...until its advice is followed');

# ---------- another encoding, in the same Redis ----------

my $latin = MlcDatabase->new($t, 'latin', create => "ENCODING 'LATIN1'", ns => 'latin');

$latin->sql(<<'SQL');
CREATE TABLE word (w text PRIMARY KEY, n int, said text);
SELECT mlcache.attach('word', key => 'w:{w}', merge => '{"n": "sum", "said": "last", "insert": true}');
SQL
{
	local $load->{ns} = 'latin';

	$load->merge('w:é', n => 1, said => 'ü');
	$load->merge('w:x', n => 2, said => '€');
}
$latin->sql("SELECT mlcache.flush('word')");
is($latin->sql('SELECT ascii(w), n, ascii(said) FROM word ORDER BY n; SELECT key, sqlstate FROM mlcache.rejected'),
	"233|1|252\n120|2|\nw:x|22021", 'text is converted, or else rejected');

# ---------- a second server, with the least rights of the manual ----------

my $second = MlcRedis->new('second')->start;
my @acl = PostgreSQL::Test::Utils::slurp_file("$FindBin::RealBin/../../docs/reference/redis.md") =~ /^(ACL SETUSER .*)$/mg;

$second->command(split ' ') for grep { /SETUSER mlcache|app on|mlc_merge/ } @acl;
$second->command(qw(ACL SETUSER mlcache ~a:*));
$t->sql(<<"SQL");
BEGIN;
CREATE SERVER second FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $second->url ]}', $TIMEOUTS);
CREATE USER MAPPING FOR PUBLIC SERVER second OPTIONS (username 'mlcache', password 'secret');
COMMIT;
SQL
$load->transfer;
{
	local $t->{redis} = $second;

	$load->transfer;
	$second->command(qw(AUTH app secret));
	$load->merge('product:1', title => 'by app');
	$second->command(qw(AUTH default any));
}
$load->is_shown('two servers');
$t->sql('DROP SERVER second CASCADE');
$load->is_applied('a server is dropped');
like(row(1), qr/by app/, 'the application may merge');
is_deeply([ grep { "@$_" !~ /client\|setname/ } @{ $second->command(qw(ACL LOG)) } ], [], 'no right was missing');
is_deeply($second->command('KEYS', '*buffer*'), [], 'the buffer is removed');

$load->transfer;
$t->sql("SELECT mlcache.detach('account'), mlcache.detach('product')");
is($load->books('account'), $load->expected, 'detach applies what is pending');
$t->wait_for('the buffer to go', sub { !@{ $redis->command('KEYS', "*buffer/$ns*") } });
$t->stop;
done_testing();
