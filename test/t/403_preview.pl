# preview(), and the audit of keys that an application fills.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('preview', conf => "mlcache.delete_delays = ''");
my $redis = $t->redis;
my @logins = map { "user_session_$_" } 1 .. 3;
my $patiently = "timeout => '$MlcWait::PATIENCE s'";

sub preview
{
	my ($arguments, $role) = @_;

	$arguments .= ", $patiently" unless $arguments =~ /timeout/;
	return $t->sql('SET ROLE ' . ($role // 'NONE') . "; SELECT * FROM mlcache.preview('users', $arguments)");
}

$t->sql(<<'SQL');
CREATE TABLE users (id int PRIMARY KEY, name text, active bool, age int, balance numeric);
INSERT INTO users SELECT g, 'Ann Lee', true, 30, 1.5 FROM generate_series(1, 9) g;
CREATE ROLE app; CREATE ROLE stranger; ALTER TABLE users OWNER TO app;
SQL
$t->put(@logins, 'user_1', 'user_77', 'user_Ann Lee', ':1:member:1', "user_\xff");
$redis->command('SET', 'member:2', '');
$redis->command('MOVE', 'member:2', 3);

is(preview("'user_{id}'"), 'redis|2|1|t|{user_1}|{user_77}|{}|{}', 'matches, with a row and without');
like(preview("'user_{name}'"), qr/^redis\|6\|5\|t\|\{"user_Ann Lee"\}\|.*user_session_3/, 'a text takes its prefix');
is(preview("'member:{id}'"), 'redis|0|0|t|{}|{}|{:1:member:1}|{3}', 'the nearest keys, and another database');
is($redis->command('DBSIZE'), 8, 'it changes nothing');
like($t->messages("SET ROLE $_->[0]; SELECT mlcache.preview('users', 'user_{id}')"), $_->[1], "not for $_->[0]")
  for [ stranger => qr/must be owner/ ], [ app => qr/permission denied for foreign server/ ];
$t->sql('GRANT USAGE ON FOREIGN SERVER redis TO app');
is(preview("'user_{id}'", 'app'), 'redis|2|1|t|{user_1}|||', 'the owner of a table sees only the keys of its rows');

$t->sql('CREATE TABLE odd (a text, b text, list text[]); ALTER TABLE odd OWNER TO app');
$t->put('login:web:7:secret', 'token:{secret}');
for my $key ('login:{a}:{b}', 'token:{list}')
{
	is($t->sql("SET ROLE app; SELECT * FROM mlcache.preview('odd', '$key', $patiently)"),
		'redis|1|1|t|{}|||', "a key whose row cannot be looked up is not shown: $key");
	like($t->messages("BEGIN; SELECT mlcache.attach('odd', '$key', action => 'delete')"),
		qr/ERROR:  key template .* must be confirmed/, '...nor deleted without a confirmation');
}

is($t->present(@logins), join(',', @logins), 'the logins are still there');
$t->apply("SET mlcache.confirm_template = 'user_{name}'; SELECT mlcache.attach('users', 'user_{name}', action => 'delete')");
is($t->present(@logins), '', 'a rule deletes the keys without a row that its preview has shown');

# ---------- the audit ----------

$t->apply("SELECT mlcache.attach('users', 'u:{id}', action => 'delete')");
$t->put('user_Ann Lee', 'user_Bob', 'u:77');
$redis->command('MSET',
	'u:1', '{"name": "Ann Lee", "active": 1, "age": "30", "balance": "$1.50"}',
	'u:2', '{"age": 29}', 'u:3', "\x04\x08\xff\0", 'u:4', '{"age": "thirty", "name": null}', 'u:5', '"\u0000"');
$redis->command('HSET', 'u:6', 'name', 'Ann Lee', 'active', 'True');
$redis->command('HSET', 'u:7', 'active', '0');
$redis->command('RPUSH', 'u:8', 'x');
is($t->sql("SELECT string_agg(key || ' ' || class, ', ' ORDER BY key) FROM mlcache.audit('users')"),
	'u:77 orphan, user_Bob orphan', 'the audit finds orphans, and has too few values to call one stale');
like($t->messages("SELECT mlcache.audit('users')"),
	qr/WARNING: .* in: active, age.*11 cached keys compared: 2 orphan, 9 not comparable/s, '...but warns of the fields that differ');
$t->apply("CREATE TABLE pass (token text PRIMARY KEY, who int); INSERT INTO pass VALUES ('sesame', 1);"
	  . " SET mlcache.confirm_template = 'pass:{token}'; SELECT mlcache.attach('pass', 'pass:{token}', action => 'delete');"
	  . " CREATE TABLE part (id int PRIMARY KEY, sku int UNIQUE); INSERT INTO part VALUES (2, 7);"
	  . " SELECT mlcache.attach('part', 'part:{sku}', action => 'delete')");
$t->quiesce;
$redis->command('MSET', 'pass:sesame', '{"who": 2}', 'part:7', '{"id": 1}');
$t->set_conf('mlcache.audit_rate = 1000');
$t->wait_log(qr/cached key "pass:\{token\}" on server "redis" is possibly stale/);
$t->wait_log(qr/cached key "part:7" on server "redis" is possibly stale/);
$t->wait_log(qr/cached key "u:2" on server "redis" is possibly stale/);

# Only a later round can find this, so the first has ended then.
$redis->command('SET', 'u:1', '{"age": 29}');
$t->wait_log(qr/cached key "u:1" on server "redis" is possibly stale/);
$redis->command('SET', 'u:1', '{"name": "Ann Lee", "active": true, "age": 30}');
$redis->command('HSET', 'u:6', 'age', 30);
$redis->command('SET', 'u:4', '{"age": "thirty"}');
$t->set_conf('mlcache.audit_rate = 0');
unlike(PostgreSQL::Test::Utils::slurp_file($t->node->logfile), qr/is orphan|pass:sesame/,
	'...the auditor logs values that differ, but no key without a row or with a text');
is($t->sql("SELECT count(*) FROM mlcache.health() WHERE severity = 'critical'"), 0, '...and none is critical');
$t->apply("SELECT mlcache.audit('users', repair => true)");
is($t->present(map { "u:$_" } 1 .. 8, 77), 'u:1,u:3,u:4,u:5,u:6,u:8', 'a repair takes only orphans and values that differ');

# ---------- queries whose keys select no rows ----------

$t->sql(<<'SQL');
CREATE TABLE book (id int PRIMARY KEY, name text);
CREATE TABLE author (LIKE book);
CREATE FUNCTION title(int) RETURNS text STABLE RETURN (SELECT name FROM book WHERE id = $1);
INSERT INTO book VALUES (1, 'Emma');
ALTER TABLE book OWNER TO app; ALTER TABLE author OWNER TO app;
SQL

# Runs the statements in one transaction, and adds a line with the number of their scans of the two tables.
sub with_scans
{
	my ($sql) = @_;

	return $t->sql("BEGIN; $sql; SELECT sum(seq_scan + coalesce(idx_scan, 0)) FROM pg_stat_xact_user_tables WHERE relname IN ('book', 'author'); COMMIT");
}

# Attaches a query, fills its keys, and returns the orphans that a repair finds, the scans, and the keys that it leaves.
sub repair_query
{
	my ($template, $query, $shape, @keys) = @_;
	my $confirm = $template =~ /\{(?:rest|q)\}/ ? "SET mlcache.confirm_template = '$template';" : '';

	$t->apply("$confirm SELECT mlcache.attach_query('$template', \$q\$$query\$q\$, 'delete', shape => '$shape')");
	$t->quiesce;
	$t->put(@keys);
	my @result = split /\n/, with_scans("SELECT coalesce(string_agg(key, ','), 'none') FROM mlcache.audit('book', repair => true)");

	$t->quiesce;
	push @result, $t->present(@keys);
	$t->apply("SELECT mlcache.detach_query('$template')");
	return \@result;
}

for my $query (
	'SELECT {rest}::text FROM book, author',
	'SELECT count(*), CAST($1 AS int) FROM book, author',
	'SELECT b.name || {rest}, now() FROM book b JOIN author a USING (id) WHERE a.id > 0 ORDER BY 1',
	'SELECT 1 FROM book, author WHERE book.id > 0 AND {rest}::text IS NOT NULL')
{
	is_deeply(repair_query('s:{rest}', $query, 'rows', 's:1', 's:2'), [ 'none', 0, 's:1,s:2' ], "no scan and no orphan: $query");
}
is_deeply(repair_query('s:{1|2}', 'SELECT 1 FROM book, author', 'rows', 's:1'), [ 'none', 0, 's:1' ], '...nor for a constant key');

for my $case (
	[ 's:{q}', 'SELECT * FROM book WHERE name LIKE {q}', 'rows', 's:E%', 's:X%' ],
	[ 's:{q}', 'WITH p AS (SELECT {q}::text AS q) SELECT id FROM book, p WHERE name LIKE q', 'rows', 's:E%', 's:X%' ],
	[ 's:{q}', 'SELECT name FROM book INTERSECT SELECT {q}::text', 'rows', 's:Emma', 's:X' ],
	[ 's:{id}:{rest}', 'SELECT *, {rest}::text FROM book WHERE id = {id}', 'rows', 's:1:a', 's:2:a' ],
	[ 's:{page}', 'SELECT * FROM book LIMIT 1 OFFSET {page}', 'rows', 's:0', 's:1' ],
	[ 's:{n}', 'SELECT generate_series(id, {n}) FROM book', 'rows', 's:1', 's:0' ],
	[ 's:{id}', 'SELECT (SELECT name FROM book WHERE id = {id})', 'value', 's:1', 's:2' ],
	[ 's:{id}', 'SELECT max(name) FILTER (WHERE id = {id}) FROM book', 'value', 's:1', 's:2' ],
	[ 's:{id}', 'SELECT title({id})', 'value', 's:1', 's:2' ])
{
	my ($orphans, undef, $kept) = @{ repair_query(@$case) };

	is("$kept $orphans", "$case->[3] $case->[4]", "a key that selects rows can be an orphan: $case->[1]");
}

$t->apply("SET mlcache.confirm_template = 's:{rest}';"
	  . " SELECT mlcache.attach_query('s:{rest}', 'SELECT {rest}::text, a.name FROM book, author a', 'delete'); ALTER TABLE author DROP name");
$t->quiesce;
$t->put('s:1');
like($t->messages("SELECT mlcache.audit('book')"), qr/WARNING: .*does not fit the schema.*1 not comparable/s, 'a broken query does not fail the audit');
$t->apply("SELECT mlcache.detach_query('s:{rest}')");

my $preview_prefix = "SELECT * FROM mlcache.preview('book', 'search/{rest}', $patiently)";

$t->put('search/a', 'search/b', 'search/c');
is($t->sql($preview_prefix), 'redis|3|3|t|{}|{search/a,search/b,search/c}|{}|{}', 'a prefix is previewed before it is attached');
is($t->sql("SET ROLE app; $preview_prefix"), 'redis|3|3|t|{}|||', '...without names for the owner of the table');
like($t->messages("SET ROLE stranger; $preview_prefix"), qr/must be owner/, '...and not for others');
like($t->messages("SELECT mlcache.preview('book', 'search/{nmae}')"), qr/ERROR:  column "nmae".*HINT: .*\{rest\}/s, 'a mistyped column is an error');
like($t->messages("SELECT mlcache.attach('book', 'search/{rest}', action => 'delete')"), qr/ERROR:  column "rest"/, '...as {rest} is for attach()');
$t->apply("SET mlcache.confirm_template = 'search/{rest}';"
	  . " SELECT mlcache.attach_query('search/{rest}', 'SELECT {rest}::text FROM book, author', 'delete')");
$t->quiesce;
$t->put('search/a', 'search/b', 'search/c');
is(with_scans("SELECT sum(keys) FROM mlcache.coverage($patiently) WHERE template ~ '^search'"), "3\n0", 'coverage() reads no table for an attached prefix');
is(with_scans($preview_prefix), "redis|3|3|t|{}|{search/a,search/b,search/c}|{}|{}\n0", '...nor does preview()');

$t->apply("SET mlcache.confirm_template = 'seen:{b}:{token}';"
	  . " SELECT mlcache.attach_query('seen:{b}:{token}', 'SELECT {token}::text FROM book WHERE id = {b}', 'delete');"
	  . " SELECT mlcache.attach_query('page:{id}', 'SELECT * FROM book WHERE id = {id}', 'delete')");
$t->quiesce;
$t->put('seen:1:secret', 'seen:2:secret', 'seen:lock:secret', 'page:1');

my $preview_query = "SELECT * FROM mlcache.preview('book', 'seen:{b}:{token}', $patiently)";

is($t->sql($preview_query), 'redis|2|1|t|{seen:1:secret}|{seen:2:secret}|{}|{}', 'an attached query gives its types and its rows');
is($t->sql("SET ROLE app; $preview_query"), 'redis|2|1|t|{}|||', '...but no names to its owner, since a row gives only a part of them');
like($t->messages("SET ROLE stranger; $preview_query"), qr/must be owner/, '...and nothing to others');
is($t->sql("SELECT without_row FROM mlcache.preview('author', 'page:{id}', $patiently)"), 1, 'a table that has all columns is previewed itself');

$t->sql('CREATE DOMAIN slow AS int CHECK (pg_sleep(20) IS NOT NULL); CREATE TABLE tardy (id slow)');
$t->put('tardy:1');
is($t->sql("SET mlctest.deadlines = 'sample-lookup'; SELECT * FROM mlcache.preview('tardy', 'tardy:{id}', timeout => '100 ms')"),
	'redis|1||f|{}|{}|{}|{}', 'the timeout ends the lookup of rows');
like($t->messages("SET statement_timeout = 200; SELECT mlcache.preview('tardy', 'tardy:{id}', timeout => '1 h')"),
	qr/statement timeout/, '...and any other cancellation is an error');

$t->enlarge;
like($t->sql("SET mlctest.deadlines = 'sample-scan'; SELECT * FROM mlcache.preview('users', 'nothing:{id}', timeout => '1 ms')"),
	qr/^redis\|0\|0\|f\|/, 'a large Redis is sampled');

$t->stop;

done_testing();
