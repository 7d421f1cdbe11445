# coverage() on one Redis and on a cluster, templates that also match their siblings, and the sample of a cluster.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t;

sub coverage
{
	my ($columns, $where, $role) = @_;

	return $t->sql('SET ROLE ' . ($role // 'NONE')
		  . "; SELECT $columns FROM mlcache.coverage(timeout => '$MlcWait::PATIENCE s') WHERE $where ORDER BY 1, 2");
}

sub fill_shop
{
	$t->apply(<<'SQL');
CREATE TABLE product (id int PRIMARY KEY, cat int);
CREATE TABLE users (name text PRIMARY KEY, mail text);
INSERT INTO product SELECT g, g % 3 FROM generate_series(1, 20) g;
INSERT INTO users SELECT n, n || '@example.org' FROM unnest('{ann,bob,cy}'::text[]) n;
SELECT mlcache.attach('product', 'shop:product/{id}', action => 'delete');
SELECT mlcache.attach('product', 'shop:prodcut/{id}/price', action => 'delete');
SET mlcache.confirm_template = 'shop:user:{name}';
SELECT mlcache.attach('users', 'shop:user:{name}', action => 'delete');
SELECT mlcache.attach_query('shop:list.{c}', 'SELECT * FROM product WHERE cat = {c}', 'delete')
SQL
	$t->put((map { ("shop:product/$_", "shop:product/$_/price") } 1 .. 20), 'shop:product/404', 'shop:product/import_lock',
		(map { "shop:user:$_" } qw(ann bob cy x9f8e)), (map { "shop:session:t${_}k" } 1 .. 5), map { "shop:list.$_" } 0 .. 2);
	return is(coverage('status, family, keys, relation, template, complete', 'true'), <<'ROWS' =~ s/\n\z//r, $_[0]);
covered|shop:list.#|3|"shop:list.{c}_document"|shop:list.{c}|t
covered|shop:product/#|21|product|shop:product/{id}|t
covered|shop:user:*|3|users|shop:user:{name}|t
matched|shop:user:*|1|users|shop:user:{name}|t
rule without keys||0|product|shop:prodcut/{id}/price|t
unknown|shop:product/#/price|20|||t
unknown|shop:product/*|1|||t
unknown|shop:session:*|5|||t
ROWS
}

$t = MlcKeys->new('coverage', conf => "mlcache.delete_delays = ''", redis => [ '--enable-debug-command', 'yes' ]);
fill_shop('rows cover their keys and a cached "not found", but no login or lock');
is(coverage('example, keys', "family = 'shop:user:*' AND status = 'matched'"), 'shop:user:x9f8e|1', 'an example has the answer of its row');

my $report;

# It has only a second for them.
$t->ok_soon(sub { ($report = $t->sql('SELECT mlcache.report()')) =~ /"template":null,"keys":26/ }, 'the report counts the unknown keys');
unlike($report, qr/shop:session|x9f8e/, '...but names no part of one');

# ---------- who sees what ----------

$t->sql('CREATE ROLE app; CREATE ROLE watcher IN ROLE pg_monitor; CREATE ROLE admin IN ROLE mlcache_admin; ALTER TABLE users OWNER TO app');
like($t->messages('SET ROLE app; SELECT mlcache.coverage()'), qr/permission denied for foreign server/, 'it takes USAGE');
$t->sql('GRANT USAGE ON FOREIGN SERVER redis TO app');
is(coverage('count(family) + count(example), string_agg(DISTINCT template, NULL)', 'true', 'app'), '0|shop:user:{name}',
	'the owner of a table sees no names, and only her rules');
like($t->messages('SET ROLE app; SELECT mlcache.coverage()'), qr/names of the keys .* are not shown.*mlcache_admin/s, '...and is told why');
is(coverage('count(family) + count(example), count(DISTINCT template)', 'true', 'watcher'), '0|4', 'pg_monitor sees all rules');
$t->apply('ALTER TABLE users ENABLE ROW LEVEL SECURITY');
$t->put('shop:user:ann');
is(coverage('count(*), count(example)', "template = 'shop:product/{id}'", 'admin'), '1|0', 'an admin sees no keys of a table that is closed to her');
$t->sql('GRANT SELECT ON ALL TABLES IN SCHEMA public TO admin');
is(coverage('count(*), count(example)', "template = 'shop:user:{name}' AND status = 'covered'", 'admin'), '1|0', 'nobody sees keys of rows that a policy hides');
is(coverage('count(*), count(example)', "template = 'shop:product/{id}'", 'admin'), '1|1', '...while an admin sees the others');

my $hurried = "SELECT family, status, complete FROM mlcache.coverage(timeout => '1 ms') WHERE keys > 0";

is($t->sql($hurried), '*|unknown|f', 'the timeout ends the grouping');
is($t->sql("SET ROLE admin; $hurried"), '|unknown|f', '...and what a policy hides stays hidden');

# ---------- many keys, and faults ----------

$t->redis->command('EVAL', <<'LUA', 0);
for i = 0, 511 do
	local name = string.char(97 + i % 26, 97 + math.floor(i / 26))
	for _, part in ipairs({'cart', 'feed', 'mail'}) do redis.call('SET', 'of:u' .. name .. ':' .. part, '') end
end
LUA
is(coverage('family, keys', "family ~ '^of:'"), "of:*:cart|512\nof:*:feed|512\nof:*:mail|512", 'names of users make no families');

$t->sql('CREATE DOMAIN slow AS int; CREATE TABLE tardy (id slow)');
$t->apply("SELECT mlcache.attach('tardy', 'tardy:{id}', action => 'delete'); ALTER DOMAIN slow ADD CHECK (pg_sleep(600) IS NOT NULL)");
$t->put('tardy:1');
is($t->sql(<<'SQL'), '0|f', 'the timeout ends a lookup, and the rule is not blamed');
SET mlctest.deadlines = 'sample-lookup';
SELECT count(*) FILTER (WHERE template ~ 'tardy' AND keys = 0), bool_or(complete) FROM mlcache.coverage(timeout => '300 ms')
SQL
$t->apply("SELECT mlcache.detach('tardy')");

$t->apply("SELECT mlcache.attach('product', 'shop:stock/{id}', action => 'delete')");
$t->put("\xac\xedshop:stock/1", "shop:stock/\0", map { "shop:stock/$_" } 20 .. 29);
is(coverage('status, keys', "family ~ 'stock'"), 'covered|10', 'a rule covers all keys that match, even if most have no row');
is(coverage('status, keys, example', "family = '(binary)'"), 'unknown|2|', 'keys that are no text are counted');

# No table gives a part of these keys, so none is known to be a row's.
$t->apply(<<'SQL');
SET mlcache.confirm_template = 'api:products?page={rest}';
SELECT mlcache.attach_query('api:products?page={rest}', 'SELECT *, {rest}::text FROM product', 'delete')
SQL
$t->put(map { "api:products?page=$_" } '1&sort=id', '2&sort=id', '1&sort=cat');
is(coverage('status, sum(keys)', "template ~ '^api:' GROUP BY 1"), 'matched|3', 'the keys of a query for any text are matched');

# Redis counts replies towards maxmemory, so these calls must not fetch values.
$t->redis->command('SET', "shop:product/$_", 'x' x 300_000) for 1 .. 20;
my $sent = $t->redis->info('stats', 'total_net_output_bytes');

$t->sql("SELECT mlcache.preview('product', 'shop:product/{id}'); SELECT mlcache.coverage()");
cmp_ok($t->redis->info('stats', 'total_net_output_bytes') - $sent, '<', 300_000, 'preview() and coverage() read no value');

$t->redis->command('DEBUG', 'POPULATE', 60_000, 'filler');
is(coverage('bool_or(complete), string_agg(template, NULL) FILTER (WHERE keys = 0)', "template ~ 'shop:prod'"),
	'f|shop:prodcut/{id}/price', 'a large Redis is sampled');

# The purge that this causes must not take the keys below.
$t->redis->command('FLUSHDB');
$t->apply("SELECT mlcache.invalidate('fence')");

$t->sql("CREATE SERVER gone FOREIGN DATA WRAPPER mlcache OPTIONS (url '${\ $t->redis->url}.gone')");
like($t->messages('SELECT 1 / count(*) FROM mlcache.coverage()'), qr/\A[^\n]*WARNING: [^\n]*"gone"(?!.*ERROR)/s, 'a server that is down costs only its rows');
$t->sql('DROP SERVER gone');

# ---------- siblings ----------

$t->apply(<<'SQL');
CREATE TABLE model (id text PRIMARY KEY, base text);
INSERT INTO model SELECT 'm' || g, 'b' || g FROM generate_series(1, 4) g;
SET mlcache.confirm_template = E'a:{id}\na:{base}:list';
SELECT mlcache.attach('model', 'a:{id}', action => 'delete');
SELECT mlcache.attach('model', 'a:{base}:list', action => 'delete')
SQL
$t->put('a:b1:list', 'a:gone');
is($t->sql("SELECT key FROM mlcache.audit('model') WHERE key ~ '^a:'"), 'a:gone', 'the key of another rule is no orphan');
$t->sql('CREATE TABLE post (id int PRIMARY KEY, tags int[])');
for my $condition ('tags && ARRAY[{t}::int]', 'tags @> ARRAY[{t}::int]')
{
	my $reach = "SELECT reach FROM mlcache.explain_query('tag:{t}', 'SELECT id FROM post WHERE %s')";

	is($t->sql(sprintf $reach, $condition), $t->sql(sprintf $reach, '{t} = ANY (tags)'), "$condition finds its keys as ANY does");
}
$t->stop;

$t = MlcKeys->new('coverage_cluster', conf => "mlcache.delete_delays = ''", cluster => {});
fill_shop('a cluster gives the same');

# ---------- the sample of a cluster ----------

# All logins lie on one master, and from Redis 7.4 on its scan comes to them late.
my $cluster = $t->redis;
my $tag = $cluster->key_in(16_000);

# Each master sets those of the keys that are its own.
sub put_many
{
	my ($prefix, $count) = @_;
	my $script = "#!lua flags=allow-cross-slot-keys\nfor i = 1, $count do redis.pcall('SET', ARGV[1] .. i, '') end";

	$_->command('EVAL', $script, 0, $prefix) for $cluster->masters;
	return;
}

$t->sql("CREATE TABLE page (slug text PRIMARY KEY, n int UNIQUE); INSERT INTO page SELECT 'about-' || g, g FROM generate_series(1, 4000) g");
put_many('web:about-', 4000);
put_many("web:$tag:", 12_000);

is($t->sql("SELECT matching BETWEEN 4000 AND 10000, round(20.0 * without_row / matching), complete FROM mlcache.preview('page', 'web:{slug}')"),
	't|15|f', 'preview() finds the share of logins with one hash tag in a bounded sample');

my $biased = qr/NOTICE:  the counts .* only some of its hash slots/;
my $cut = "SET mlctest.deadlines = 'sample-scan'; SELECT mlcache.";

unlike($t->messages("SELECT mlcache.preview('page', 'web:{slug}')"), $biased, '...that is from all hash slots');
like($t->messages("${cut}preview('page', 'web:{slug}', timeout => '1 ms')"), $biased, 'it says when it is not');
like($t->messages("${cut}coverage(timeout => '1 ms')"), $biased, '...and so does coverage()');

for my $master ($cluster->masters)
{
	my ($key) = grep { $cluster->owner($cluster->slot($_)) == $master } map { "cart:$_" } 1 .. 20;

	$t->put($key);
	like($t->messages("SELECT mlcache.attach('page', 'cart:{n}')"), qr/ERROR: .* that mlcache has not stored/,
		'one key on any master refuses a rule that stores values');
	$cluster->command('DEL', $key);
}
$t->stop;

done_testing();
