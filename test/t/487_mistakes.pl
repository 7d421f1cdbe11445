# The mistakes of a newcomer each get a message that names their cause, and an empty cache gets none.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('mistakes', bare => 1, conf => "mlcache.delete_delays = ''");
my $redis = $t->redis;
my $url = $redis->url;
my $server = "CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url', $MlcTest::TIMEOUTS)";

sub attach { return "SELECT mlcache.attach('" . ($_[1] // 'product') . "', '$_[0]', action => 'delete')" }
sub says { return like($t->messages("BEGIN; $_[0]; ROLLBACK"), $_[1], $_[2] // $_[0]) }
sub findings { return $t->sql("SELECT string_agg(finding || ': ' || subject, ', ' ORDER BY subject) FROM mlcache.health() WHERE finding ~ '^rule'") }
sub fill { return $t->put(map { "shop:product/$_" } 1 .. 5) }

$t->sql(<<'SQL');
CREATE TABLE product (id int PRIMARY KEY, category_id int, name text, code uuid, sold boolean);
INSERT INTO product SELECT g, g, 'n' || g FROM generate_series(1, 5) g;
CREATE VIEW cheap AS TABLE product;
CREATE ROLE app;
CREATE TABLE own (id int PRIMARY KEY); ALTER TABLE own OWNER TO app;
SQL

# ---------- the setup ----------

says($server, qr/foreign-data wrapper "mlcache" does not exist/, 'no CREATE EXTENSION');
$t->sql('CREATE EXTENSION mlcache');
says("SELECT mlcache.$_", qr/no Redis server was found.*CREATE SERVER/s) for "preview('product', 'p:{id}')", 'coverage()';
like($t->messages(attach('shop:product/{id}')), qr/WARNING: .*no Redis server is defined.*CREATE SERVER/s, 'no CREATE SERVER');
is(findings(), 'rule without its server: shop:product/{id}', '...is a finding');
is($t->sql("SELECT ok FROM mlcache.check_setup() WHERE item = 'server'"), 'f', '...and fails the check');

# A dump of 1.6 lacks the names of the tables.
my ($dump) = PostgreSQL::Test::Utils::run_command([ 'pg_dump', '--exclude-table-data=mlcache.attached_table', $t->node->connstr('postgres') ]);

$t->sql('CREATE DATABASE restored');
$t->node->safe_psql('restored', $dump);
is($t->node->safe_psql('restored', <<'SQL'), 'shop:product/{id}', 'a swap is found after the restore of an older dump');
ALTER TABLE product RENAME TO old; CREATE TABLE product (sku int);
SELECT subject FROM mlcache.health() WHERE finding = 'rule lost in a migration'
SQL
$t->sql('DROP DATABASE restored');

for my $case (
	[ "url '127.0.0.1:6379'", qr/redis:\/\// ],
	[ "host '127.0.0.1'", qr/invalid option "host".*url/s ],
	[ "url 'redis://127.0.0.1:6379/cache'", qr/database/ ],
	[ "url 'redis://:secret\@127.0.0.1:6379'", qr/user mapping/i ],
	[ "url '$url', password 'secret'", qr/user mapping/i ],
	[ "url '$url.typo'", qr/could not connect.*No such file/s ])
{
	says("CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS ($case->[0]); " . attach('x:{id}'), $case->[1], $case->[0]);
}

$redis->command('SELECT', 1);
fill();
$t->sql($server);
$t->is_soon(\&findings, 'rule matches nothing: shop:product/{id}', 'a wrong database number is a finding');
says(attach('shop:product/{category_id}'), qr/Redis database 1 of/, '...and attach says so too');
$redis->command('FLUSHDB');
is(findings(), '', '...for as long as it is true');
$t->put('shop:product/900');
is(findings(), '', 'keys without rows are those of another application');

my $locker = $t->node->background_psql('postgres');

$locker->query_safe('BEGIN; LOCK product');
is(findings(), '', '...also while a migration locks the table');
$locker->quit;
$redis->command('FLUSHDB');
$redis->command('SELECT', 0);
$t->apply(attach('kept', 'own') . "; SELECT mlcache.detach('product')");

# ---------- templates ----------

my $unclear = qr/ERROR: .*must be corrected or confirmed/s;

says(attach("shop:product/$_"), qr/$unclear.*looks like a pattern.*bare braces.*SET mlcache.confirm_template/s)
  for '*', '\d+', '%', '?', '[0-9]', '{id}:*', '{id}:??';
says(attach("shop:product/$_"), qr/$unclear.*another language's interpolation/s) for '#{id}', '${id}', '%s', '$id', ':id', '{{id}}', '<id>';
says(q{SELECT mlcache.attach('product', 'product:${id}')}, $unclear);
says(q{SELECT mlcache.attach_query('list:#{c}', 'SELECT * FROM product WHERE category_id = {c}', 'delete')}, $unclear);

my $entry = '"relation": "product", "key": "usd:${id}", "action": "delete"';

says("SELECT mlcache.apply_rules('[{$entry}]')", $unclear, 'so is an entry of a file');
$t->apply("SELECT mlcache.apply_rules('[{$entry, \"confirmed\": true}]')");
is($t->messages("SELECT mlcache.apply_rules('[{$entry}]')"), '', '...but not once it is stored');
is($t->sql("SELECT bool_and(e @> '{\"confirmed\": true}') FROM jsonb_array_elements(mlcache.export_rules()::jsonb) e WHERE e ->> 'key' ~ 'usd'"),
	't', '...and its export is confirmed');
says(q{SELECT mlcache.alter_rule('product', 'usd:${id}', capture => 'trigger')}, $unclear);
$t->put('usd:$1');
$t->apply('UPDATE product SET name = name WHERE id = 1');
is($t->present('usd:$1'), '', 'keys can really have such a character');
$t->apply("SELECT mlcache.detach('product')");

fill();
$t->put('order#1', 'shop:cart/1', 'shop:session:9f8e', 'users:online', 'lock:offer:1', 'preview:1',
	':1:item:1', 'code:20f3acc1216b4de991eed289f53fd0e2', 'sold:1:TRUE');
says(attach($_), qr/WARNING: .*another prefix/s) for 'product/{id}', 'app:shop:product/{id}', 'store:product/{id}', ':2:item:{id}';
says(attach($_), qr/WARNING: .*another spelling/s)
  for 'shop:products/{id}', 'shop:prodcut/{id}', 'shop:product:{id}', 'Shop:Product/{id}', 'shop:product/{id} ', '"shop:product/{id}"',
  'code:{code}', 'sold:{id}:{sold}';
unlike($t->messages("BEGIN; SET mlcache.confirm_template = '$_'; " . attach($_)), qr/WARNING|ERROR/, "no warning for $_")
  for 'shop:product/{id}', 'order#{id}', 'shop:card/{id}', 'shop:review/{id}', 'shop:product/{id}/price', 'user:{name}', 'shop:product/count',
  'offer:{id}', 'review:{id}';
unlike($t->messages('BEGIN; ' . attach($_)), qr/ERROR/, "no confirmation for $_") for 'list?page={id}', 'list?ids[]={id}', 'cost$:{id}';

says(attach('shop:product/{product_id}'), qr/column "product_id" .*does not exist/);
says(attach('shop:product/{ID}'), qr/column "ID" .*does not exist/);
says(attach('shop:product/#{product.id}'), qr/column "product.id" .*does not exist/);
says(attach('shop:product/{id'), qr/brace is opened and not closed/);
says(attach('shop:product/{}'), qr/column has no name/);
says(attach('{id}'), qr/must have literal text/);
says(attach('shop:product/{name}'), qr/must be confirmed.*SET mlcache.confirm_template/s);
says(attach('page:{1 | 2}'), qr/cannot begin or end with a blank/);

$t->apply("SET mlcache.confirm_template = 'shop:product/*'; " . attach('shop:product/*') . '; ' . attach('product/{id}') . '; ' . attach('shop:review/{id}'));
$t->is_soon(\&findings, 'rule matches nothing: product/{id}, rule matches nothing: shop:product/*', 'wrong templates are findings, and an empty cache is none');
$t->apply(attach('shop:prodcut/{id}'));
$t->is_soon("SELECT string_agg(severity || ' ' || subject, ', ' ORDER BY subject) FROM mlcache.health() WHERE finding ~ '^rule'",
	'info product/{id}, warning shop:prodcut/{id}, warning shop:product/*', '...but keys with another prefix, which may be counters, are no warning');
$t->apply("SELECT mlcache.detach('product', 'shop:prodcut/{id}')");
$t->put('product/1');
$t->is_soon(\&findings, 'rule matches nothing: shop:product/*', '...until a key matches');
$t->apply("SELECT mlcache.detach('product')");
$t->apply(q{SET mlcache.confirm_template = 'shop:product/${id}'; SELECT mlcache.attach('product', 'shop:product/${id}')});
$t->is_soon(\&findings, 'rule matches nothing: shop:product/${id}', 'a rule that stores values has that finding too');
$t->apply("SELECT mlcache.detach('product')");

# ---------- the other arguments ----------

$t->sql("UPDATE product SET name = 'New York' WHERE id = 1");
$t->put('city:New York', 'user:session:9f8e', 'is:1:true');
says("SELECT mlcache.attach('product', '$_')", qr/ERROR: .*misses their spelling.*action => 'delete'/s) for 'city:{name}', 'is:{id}:{sold}';
says("SELECT mlcache.attach('product', 'user:{name}')", qr/\A(?!.*ERROR).*WARNING: .*misses their spelling/s, 'keys without rows need no action');

says(attach('p:{id}', 'products'), qr/relation "products" does not exist/);
says(attach('p:{id}', 'cheap'), qr/Attach the tables that the view reads/);
says("SELECT mlcache.attach('product', 'p:{id}', 'delete')", qr/unknown consistency "delete".*action => 'delete'/s);
says("SELECT mlcache.attach('product', 'p:{id}', action => 'del')", qr/unknown action "del".*and delete/s);
says("SELECT mlcache.attach('product', 'p:{id}', action => 'delete', ttl => '1 h')", qr/cannot have the option "ttl"/);
says("SELECT mlcache.attach('product', 'p:{id}', 'strong', 'delete')", qr/cannot be strong/);
says(attach('p:{id}') . '; ' . attach('p:{id}'), qr/already has the cache rule/);
says("SELECT mlcache.attach('product', 'p:{id}'); " . attach('p:{category_id}'), qr/by the application and by mlcache/);
says("SELECT mlcache.detach('product', 'p:1')", qr/has no cache rule 'p:1'/);
says('SET ROLE app; ' . attach('p:{id}'), qr/must be owner of table product/);
says('SET ROLE app; ' . attach('p:{id}', 'own'), qr/GRANT USAGE ON FOREIGN SERVER redis TO app/);
says("GRANT USAGE ON FOREIGN SERVER redis TO app; SET ROLE app; SELECT mlcache.preview('own', 'shop:product/{id}')",
	qr/keys without a row are not shown.*mlcache_admin/s);
$redis->command('CONFIG', 'SET', 'requirepass', 'secret');
says(attach('p:{id}'), qr/CREATE USER MAPPING/, 'Redis wants a password');
$redis->command('CONFIG', 'SET', 'requirepass', '');

# ---------- migrations ----------

my $lost = 'rule lost in a migration: m:{id}';
my $create = 'CREATE TABLE m.t (id int PRIMARY KEY)';
my $again = attach('m:{id}', 'm.t');

$t->sql("CREATE SCHEMA m; $create; $again");
for my $case (
	[ $lost, "ALTER TABLE m.t RENAME TO old; $create" ],
	[ $lost, "ALTER TABLE m.t RENAME TO old; $create; DROP TABLE m.old" ],
	[ $lost, "ALTER TABLE m.t RENAME TO a; ALTER TABLE m.a RENAME TO b; CREATE TABLE m.a (id int)" ],
	[ $lost, "ALTER TABLE m.t SET SCHEMA public; $create" ],
	[ $lost, "ALTER SCHEMA m RENAME TO old; CREATE SCHEMA m; $create" ],
	[ $lost, 'ALTER SCHEMA m RENAME TO n; ALTER TABLE n.t RENAME TO old; CREATE TABLE n.t (id int)' ],
	[ $lost, "DROP TABLE m.t; $create" ],
	[ $lost, 'DROP SCHEMA m CASCADE' ],
	[ $lost, "CREATE TABLE m.u (id int); ${\ attach('m:{id}', 'm.u')}; DROP TABLE m.t, m.u; $create; $again" ],
	[ $lost, "SELECT mlcache.detach('m.t'); CREATE FUNCTION m.f(int) RETURNS bool IMMUTABLE RETURN true;"
		  . " SELECT mlcache.attach('m.t', 'm:{id}', action => 'delete', filter => 'm.f(id)'); DROP FUNCTION m.f CASCADE" ],
	[ '', 'ALTER TABLE m.t RENAME TO goods; CREATE VIEW m.t AS TABLE m.goods' ],
	[ '', "ALTER TABLE m.t RENAME TO old; $create; $again; DROP TABLE m.old" ],
	[ '', "ALTER TABLE m.t RENAME TO old; $create; $again; DROP TABLE m.old; SELECT mlcache.detach('m.t')" ],
	[ '', "CREATE TABLE m.new (id int); ${\ attach('m:{id}', 'm.new')}; DROP TABLE m.t; ALTER TABLE m.new RENAME TO t" ],
	[ '', "DROP TABLE m.t; CREATE TABLE m.goods (id int); ${\ attach('m:{id}', 'm.goods')}" ],
	[ '', "SELECT mlcache.detach('m.t'); DROP TABLE m.t" ])
{
	my ($expected, $migration) = @$case;

	like($t->sql("SET client_min_messages = error; BEGIN; $migration;"
			  . " SELECT '<' || coalesce(string_agg(finding || ': ' || subject, ','), '') || '>' FROM mlcache.health() WHERE subject = 'm:{id}'; ROLLBACK"),
		qr/^<\Q$expected\E>$/m, ($expected ? 'a finding after ' : 'none after ') . $migration);
}

# A rule does not follow to the table of another owner.
$t->sql("BEGIN; ALTER TABLE m.t RENAME TO old; $create; ALTER TABLE m.t OWNER TO app; COMMIT");
$t->advice_ends('rule lost in a migration', qr/(.*?;)/);
$t->sql("DROP TABLE m.old; ALTER TABLE m.t RENAME TO goods; $create");
$t->advice_ends('rule lost in a migration', qr/(DELETE .*)/);
$t->sql('ALTER TABLE m.goods RENAME TO older; CREATE TABLE m.goods (id int)');
is(findings(), $lost, 'an answer for one name leaves the others watched');
$t->sql('DROP TABLE m.t, m.older, m.goods');
$t->advice_ends('rule lost in a migration', qr/(DELETE .*)/);

# ---------- an outage ----------

$t->apply(attach('shop:product/{id}'));
$redis->kill9;
$t->sql('UPDATE product SET category_id = 8');
$t->is_soon('SELECT lag_ms > 1000 AND lag_ms_max >= lag_ms FROM mlcache.stat_servers', 't', 'lag grows while Redis is down');
$redis->start;
$t->stop;

done_testing();
