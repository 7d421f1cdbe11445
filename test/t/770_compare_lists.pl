# compare() and audit() of values with several rows, and what an audit may cost.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use MlcSession;
use Test::More;

my $t = MlcKeys->new('compare_lists', conf => "mlcache.delete_delays = ''");
my $lines = "string_agg(concat_ws(' ', key, class, field), ', ' ORDER BY key, field)";

# Compares the lists that an aggregate makes of the old products.
sub lists
{
	my ($list, $where) = @_;

	return "SELECT $lines FROM mlcache.compare('product', 'list:{shelf}', (SELECT jsonb_object_agg('list:' || shelf, l)"
	  . " FROM (SELECT shelf, $list AS l FROM cached WHERE ${\ ($where // 'true')} GROUP BY shelf) s))";
}

sub fill
{
	$t->redis->command('SET', split /\|/) for split /\n/, $t->sql("SELECT 'list:' || shelf, jsonb_agg(v) FROM cached GROUP BY shelf");
	return;
}

# Shelf 3 gets a new price, 4 loses a product to 5, and 7 loses one for good.  Shelf 10 keeps one of two.
$t->sql(<<'SQL');
CREATE TABLE product (id int PRIMARY KEY, shelf int, name text, price int, sold bool);
INSERT INTO product SELECT g, CASE WHEN g > 60 THEN 10 ELSE g % 10 END, 'Product ' || g, 100 + g, false FROM generate_series(1, 62) g;
CREATE TABLE cached AS SELECT id, shelf, to_jsonb(p) - 'shelf' AS v FROM product p;
CREATE ROLE app; GRANT SELECT ON cached TO app
SQL
like($t->messages(lists('jsonb_agg(v)')), qr/11 keys: 11 fresh$/, 'true lists are fresh');
for my $index ('', 'CREATE INDEX ON product (shelf);')
{
	like($t->messages("BEGIN; $index " . lists($_, 'id <> 1')), qr/10 fresh, 1 not comparable\nDETAIL:  Some lists may lack rows/, "$index a row is missing in $_")
	  for 'jsonb_agg(v)', q{jsonb_build_object('all', jsonb_agg(v), 'first', jsonb_agg(v) -> 0 || jsonb_build_object('id', '0' || (jsonb_agg(id) ->> 0)))};
}
like($t->messages("SELECT mlcache.compare('product', 'all', jsonb_build_object('all', jsonb_agg(v))) FROM cached WHERE id > $_->[0]"), qr/1 keys: 1 $_->[1]/,
	"a list of the rows after $_->[0] under a key without columns is $_->[1]")
  for [ 0, 'fresh' ], [ 1, 'not comparable' ];
like($t->messages(lists($_)), qr/11 not comparable\nDETAIL:  Some values hold objects/, "an old row may hide in $_")
  for q{jsonb_agg(v || '{"maker": {"title": "Old"}}')}, "jsonb_build_object('id', shelf, 'title', 'Old', 'products', jsonb_agg(v))";
$t->sql('UPDATE product SET price = 1 WHERE id IN (3, 13); UPDATE product SET shelf = 5 WHERE id = 4; DELETE FROM product WHERE id IN (7, 62)');

my $stale = 'list:10 stale id, list:3 stale price, list:4 differs shelf, list:7 stale id';

is($t->sql(lists($_)), $stale, "the members are found in $_")
  for 'jsonb_agg(v)', "jsonb_build_object('value', jsonb_agg(v)::text)",
  'jsonb_object_agg(id, v)', "jsonb_agg(jsonb_build_object('node', v))", 'jsonb_agg(v) || jsonb_agg(v)',
  "jsonb_build_object('id', shelf + 100, 'name', 'Shelf', 'products', jsonb_agg(v))";
is($t->sql(lists("jsonb_agg(v || jsonb_build_object('shelf', shelf))")), $stale =~ s/differs/stale/r, 'only a field proves that a row has moved');
like($t->messages(lists($_)), qr/11 keys: 11 not comparable/, "but not in $_")
  for "jsonb_agg(v - 'id')", "jsonb_agg(v - 'name' - 'sold')", q{jsonb_agg(v || '{"id": "x"}')}, 'jsonb_agg(id)';
like($t->messages(lists($_, 'shelf = 1')), qr/1 not comparable/, "a list is not fresh in part: $_")
  for q{jsonb_agg(v) || '{"id": 2, "price": 0}'}, q{jsonb_agg(v) || jsonb_agg(v || '{"price": 0}')};
is($t->sql(lists('jsonb_agg(v)', 'shelf = 7')), 'list:7 differs id', 'a few members prove nothing');
like($t->messages('BEGIN; UPDATE product SET price = 0; ' . lists('jsonb_agg(v)')), qr/11 keys: 11 differs/, 'all prices may have changed');
is($t->sql("SELECT $lines FROM mlcache.compare('product', 'all', (SELECT jsonb_build_object('all', jsonb_agg(v)) FROM cached))"),
	'all stale id, all stale price', 'a template may have no column');
is($t->sql(<<"SQL"), 'all stale n', 'a primary key may have two columns, any spelling, and name the members');
CREATE TABLE pair (a uuid, b bigint, n int, PRIMARY KEY (a, b));
INSERT INTO pair SELECT md5(g::text)::uuid, g, g FROM generate_series(1, 20) g;
SELECT $lines FROM mlcache.compare('pair', 'all', (SELECT jsonb_build_object('all', jsonb_object_agg(upper(a::text),
	jsonb_build_object('a', upper(a::text), 'b', b::text, 'n', greatest(n, 2)))) FROM pair))
SQL
is($t->sql(<<"SQL"), 'all differs a', 'an id that JavaScript has rounded is not stale');
UPDATE pair SET b = 9007199254740993 WHERE n = 1;
SELECT $lines FROM mlcache.compare('pair', 'all', (SELECT jsonb_build_object('all', jsonb_agg(jsonb_build_object('a', a, 'b', b::float8, 'n', n))) FROM pair))
SQL

$t->sql("CREATE TABLE said AS SELECT g AS id, timestamp '2024-03-01' + g * interval '1.25 ms' AS at, g % 2 AS room FROM generate_series(1, 40) g;"
	  . ' ALTER TABLE said ADD PRIMARY KEY (id, at)');
like($t->messages("SELECT mlcache.compare('said', 'r:{room}', jsonb_object_agg('r:' || room, l)) FROM (SELECT room,"
		  . " jsonb_agg(to_jsonb(s) || jsonb_build_object('at', date_trunc('ms', at))) AS l FROM said s GROUP BY room) lists"),
	qr/2 keys: 2 not comparable/, 'nor do lists differ in which most ids have lost their microseconds');
$t->sql('CREATE TABLE sent AS SELECT 1001 * id + 110000000000000000 AS id, at, room FROM said; ALTER TABLE sent ADD PRIMARY KEY (id)');
for my $case ([ 'said', 'id', '1 fresh, 1 differs' ], [ 'sent', 'id', '1 fresh, 1 differs' ], [ 'sent', 'id::float8', '2 not comparable' ])
{
	my ($table, $id, $totals) = @$case;

	like($t->messages("BEGIN; CREATE TABLE lists AS SELECT room, jsonb_agg(to_jsonb(s) || jsonb_build_object('id', $id)) AS l FROM $table s GROUP BY room;"
			  . " DELETE FROM $table WHERE room = 1 AND at > '2024-03-01 00:00:00.01';"
			  . " SELECT mlcache.compare('$table', 'r:{room}', jsonb_object_agg('r:' || room, l)) FROM lists"),
		qr/2 keys: $totals/, "many members of $table are deleted, and cached with $id: $totals");
}

# ---------- nested, shared and absent rows ----------

# Each of 20 posts has a note and its reply.  Note 100 is for all posts.
$t->sql(<<'SQL');
CREATE TABLE note (id int PRIMARY KEY, post int, body text, likes int, former jsonb);
INSERT INTO note SELECT g, g % 20, 'Note ' || g, g, jsonb_build_object('id', g, 'body', 'Draft', 'likes', 0) FROM generate_series(1, 40) g;
INSERT INTO note VALUES (100, NULL, 'Be kind', 0);
CREATE TABLE thread AS SELECT a.post, to_jsonb(a) AS a, to_jsonb(b) AS b, to_jsonb(c) AS shared FROM note a JOIN note b ON b.id = a.id + 20 JOIN note c ON c.id = 100
SQL

sub threads
{
	my ($value, $change) = @_;

	return $t->messages("BEGIN; ${\ ($change // '')}; SELECT mlcache.compare('note', 't:{post}', (SELECT jsonb_object_agg('t:' || post, $value) FROM thread))");
}

my $nested = "jsonb_build_array(a || jsonb_build_object('replies', jsonb_build_array(b)))";
my $author = "jsonb_build_object('id', post + 1, 'body', 'About Ann', 'likes', -1)";
my $no_replies = 'DELETE FROM note WHERE id BETWEEN 21 AND 40';
my $linked = "b - 'former' || '{\"post\": -1, \"url\": 1}'";

for my $case (
	[ 'true replies', $nested, '', '20 fresh' ],
	[ 'an edited and a deleted reply', $nested, "UPDATE note SET body = '' WHERE id = 21; DELETE FROM note WHERE id = 22", '18 fresh, 2 stale' ],
	[ 'children of another key', $nested =~ s/\(b\)/(shared - 'post')/r, $no_replies, '20 fresh' ],
	[ 'abridged replies', $nested =~ s/\(b\)/(b - 'likes')/r, '', '20 not comparable' ],
	[ 'a small association', "jsonb_build_array(a || jsonb_build_object('author', $author - 'likes'))", $no_replies, '20 not comparable' ],
	[ 'an association that looks like a row', "jsonb_build_array(a || jsonb_build_object('author', $author))", '', '20 not comparable' ],
	[ '...but names another key, inside a lone row', "a || jsonb_build_object('author', $author || '{\"post\": -1, \"mail\": 1}')", "UPDATE note SET body = '' WHERE id = 1", '1 stale, 19 not comparable' ],
	(map { [ "a row of another key, inside a lone row, after $_", "a || jsonb_build_object('next', $linked)",
		"UPDATE note SET post = -1 WHERE id BETWEEN 21 AND 40; $_", '1 stale, 19 differs' ] }
	  "UPDATE note SET body = '' WHERE id = 21", 'UPDATE note SET post = -2 WHERE id = 21', 'DELETE FROM note WHERE id = 21'),
	[ '...and all of them have changed', "a || jsonb_build_object('next', $linked)",
		"UPDATE note SET post = -1, body = '' WHERE id BETWEEN 21 AND 40", '20 not comparable' ],
	(map { [ "...and all of them are $_->[0]", "a || jsonb_build_object('next', $linked)", "$_->[1] WHERE id BETWEEN 21 AND 40", '20 not comparable' ] }
	  [ 'gone', 'DELETE FROM note' ], [ 'under other keys', 'UPDATE note SET post = -2' ]),
	(map { [ "a shared row without a $_->[0] has changed", "a || jsonb_build_object('rules', shared - 'former' || '{\"url\": 1, $_->[1]}')",
		"UPDATE note SET $_->[2] WHERE id = 100", '20 not comparable' ] }
	  [ 'key', '"post": null', "body = '', likes = 1" ], [ 'text', '"post": -1, "body": null', 'post = -2, body = NULL, likes = 1' ]),
	(map { [ "a shared row is gone that is cached as $_", "a || jsonb_build_object('rules', $_ || '{\"post\": -1}')", 'DELETE FROM note WHERE id = 100', '20 not comparable' ] }
	  'shared', "shared - 'former'", "shared || '{\"url\": 1}'"),
	[ 'an abridged row with a link, inside a row of a list', "jsonb_build_array(a || jsonb_build_object('next', b - 'former' || '{\"url\": 1}'))",
		"UPDATE note SET body = '' WHERE id = 21", '1 stale, 19 not comparable' ],
	[ '...and inside a lone row', "a || jsonb_build_object('next', b - 'former' || '{\"url\": 1}')", "UPDATE note SET body = '' WHERE id = 21", '1 stale, 19 differs' ],
	[ 'a row of another key inside rows by name', "jsonb_build_object('x', a || jsonb_build_object('next', b || '{\"post\": -1}'), 'y', b)", '', '20 differs' ],
	[ '...beside the only row', "jsonb_build_object('note', a, 'author', $author)", 'DELETE FROM note WHERE id > 20', '20 not comparable' ],
	[ 'rows by name', "jsonb_build_object('a' || post, a, 'b' || post, b)", 'DELETE FROM note WHERE id IN (1, 22)', '18 fresh, 1 differs, 1 not comparable' ],
	[ 'a shared row', 'jsonb_build_array(a, b, shared)', '', '20 fresh' ],
	[ "...without the key's column", "jsonb_build_array(a - 'post', b - 'post', shared - 'post')", '', '20 differs' ],
	[ '...and no other', 'jsonb_build_array(shared)', 'DELETE FROM note WHERE post = 1', '1 fresh, 19 not comparable' ],
	[ 'an empty list', "'[]'::jsonb", 'DELETE FROM note', '20 fresh' ],
	[ 'the owner of one', "jsonb_build_object('id', post, 'body', 'A post', 'notes', CASE post WHEN 1 THEN '[]' ELSE jsonb_build_array(a) END)",
		'DELETE FROM note WHERE post = 1', '20 not comparable' ],
	[ 'a few fields of a lost row', "a - 'id' - 'post' - 'former' || '{\"tags\": []}'", 'DELETE FROM note WHERE post = 1 OR id > 20', '1 orphan, 19 not comparable' ],
	(map { [ "the last reply is deleted in $_", $_, 'DELETE FROM note WHERE id = 21', '19 fresh, 1 stale' ] }
	  "a || jsonb_build_object('replies', jsonb_build_array(b))", "a - 'post' || jsonb_build_object('replies', jsonb_build_array(b - 'post'))"),
	[ 'the only row has an association', "a || jsonb_build_object('author', $author)", 'DELETE FROM note WHERE id > 20', '20 not comparable' ],
	[ 'a key with several spellings has moved', "jsonb_build_array(a - 'post')",
		'DELETE FROM note WHERE id BETWEEN 23 AND 40; ALTER TABLE note ALTER post TYPE numeric; UPDATE note SET post = 99 WHERE post = 1 OR id = 2', '18 fresh, 1 orphan, 1 not comparable' ],
	map { [ "lost rows in $_", $_, 'DELETE FROM note', '20 orphan' ] }
	  $nested, 'a', "a - 'id' - 'likes' - 'former'", "jsonb_build_array(a -> 'id')", "'pickled'::text", "jsonb_build_object('n', 1)")
{
	like(threads($case->[1], $case->[2]), qr/20 keys: $case->[3]$/m, "$case->[0]: $case->[3]");
}

# ---------- the rows of other tables ----------

my $review = "jsonb_build_object('id', id, 'name', 'Reviewer', 'sold', id = 5, 'stars', 3)";

like($t->messages(lists("jsonb_agg($_)")), qr/11 keys: 11 not comparable/, "another table's rows are not accused: $_")
  for $review, "$review || jsonb_build_object('id', id + 1000)", "$review || jsonb_build_object('shelf', shelf)";
like($t->messages("SELECT mlcache.compare('product', 'p:{id}', jsonb_object_agg('p:' || id, (SELECT jsonb_agg($review) FROM cached))) FROM product"),
	qr/60 keys: 60 not comparable/, '...nor one of them that has the id of the key');

# ---------- privileges ----------

for my $case (
	[ 'GRANT SELECT ON product TO app', qr/6 fresh, 3 stale, 1 differs, 1 not comparable/ ],
	[ 'GRANT SELECT (shelf, name, price, sold) ON product TO app', qr/11 not comparable/ ],
	[ 'GRANT SELECT (id, shelf, name, sold) ON product TO app', qr/2 stale, 1 differs, 8 not comparable\n.*never compared: price/ ],
	[ 'GRANT SELECT ON product TO app; ALTER TABLE product ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON product USING (id NOT IN (3, 13))',
		qr/keys: 1 differs, 10 not comparable/ ])
{
	like($t->messages("BEGIN; $case->[0]; SET ROLE app; " . lists('jsonb_agg(v)')), $case->[1], "rights after '$case->[0]'");
}

# ---------- Redis ----------

my $in_redis = "SELECT $lines FROM mlcache.compare('product', 'list:{shelf}')";
my $audit = "SELECT string_agg(key || ' ' || class, ', ' ORDER BY key) FROM mlcache.audit('product', repair => true)";

$t->apply("SELECT mlcache.attach('product', 'list:{shelf}', action => 'delete'), mlcache.attach('pair', 'pair:{b}')");
$t->redis->command('HSET', split /\|/) for split /\n/, $t->sql("SELECT 'list:' || shelf, v ->> 'name', v FROM cached");
is($t->sql($in_redis), $stale, 'the values of a hash are members');
is($t->sql($audit), 'list:10 stale, list:3 stale, list:7 stale', 'an audit finds the same');
$t->quiesce;
is($t->present(map { "list:$_" } 2 .. 5), 'list:2,list:5', '...and repairs it');
like($t->messages("SELECT mlcache.audit('product')"), qr/may lack rows.*: 6 fresh, 1 not comparable/s, '...but leaves the list that lacks a row, which may be filtered');
$t->apply("SELECT mlcache.detach('product'); CREATE TABLE profile AS SELECT g AS id, g + 50 AS who, 1 AS score FROM generate_series(1, 12) g;"
	  . " ALTER TABLE profile ADD PRIMARY KEY (id); SELECT mlcache.attach('profile', 'profile:{who}', action => 'delete')");
$t->quiesce;
for my $case ([ 50, qr/WARNING:  12 values .* in: score\n/, "each key's one row is old" ], [ 49, qr/\A(?!.*WARNING).*not comparable$/s, "...but these may be another table's" ])
{
	$t->redis->command('MSET', map { ("profile:$_", qq({"id": ${\ ($_ - $case->[0])}, "score": 0, "url": "/"})) } 51 .. 62);
	like($t->messages("SELECT mlcache.audit('profile')"), $case->[1], "an audit without a unique index: $case->[2]");
}

my $session = MlcSession->new($t);
my $hold = $t->hold('compare-second-look');

fill();
$session->ask("SET mlcache.fault_points = 'compare-second-look=wait';");
$session->begin("SET client_min_messages = error; $in_redis \\gset\n");
$t->wait_held('compare-second-look');
$t->redis->command('DEL', 'list:10');
$t->sql('UPDATE product SET price = 2 WHERE id = 3; UPDATE product SET price = price WHERE id = 17');
$hold->quit;
is($session->ask(q{SELECT :'string_agg';}), 'list:3 differs price, list:4 differs shelf, list:7 stale id',
	'a member that is written between the looks is not stale, and hides no other');
$session->quit;

# ---------- costs ----------

my $peak = q{SELECT substring(pg_read_file('/proc/self/status') FROM 'VmHWM:\s*(\d+)')::int / 1024};

$t->sql("CREATE TABLE post (id int PRIMARY KEY, author text, body text); INSERT INTO post VALUES (1, 'Ann', repeat('Many words. ', 10000))");
for my $case (
	[ 'p:{id}', 'p:1', "jsonb_agg(jsonb_build_object('author', 'Bob', 'body', 'A comment of usual length'))", 3000 ],
	[ 'p:{id}', 'p:1', "jsonb_agg(jsonb_build_object('id', 1, 'body', 'A comment of usual length'))", 3000 ],
	[ 'p:{author}', 'p:Ann', "jsonb_agg(jsonb_build_object('id', 1, 'body', 'Comment ' || g))", 3000 ],
	[ 'p:{id}', 'p:1', "jsonb_agg('[1]'::text)", 80_000 ])
{
	my ($template, $key, $value, $count) = @$case;
	my ($before, undef, $after) = split /\n/, $t->sql("CREATE TEMP TABLE given AS SELECT jsonb_build_object('$key', $value) AS v FROM generate_series(1, $count) g;"
		  . " $peak; SELECT count(*) FROM given, mlcache.compare('post', '$template', v); $peak");

	cmp_ok($after - $before, '<', 60, "megabytes for $value under $template");
}

$t->sql(<<'SQL');
CREATE TABLE part (id int PRIMARY KEY, n int) PARTITION BY HASH (id);
CREATE TABLE part_0 PARTITION OF part FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE part_1 PARTITION OF part FOR VALUES WITH (MODULUS 2, REMAINDER 1);
INSERT INTO part SELECT g, g FROM generate_series(1, 2000) g;
SELECT mlcache.attach('part', 'part:{id}')
SQL
$t->quiesce;
$t->sql("SELECT count(mlcache.get('part:' || id)) FROM part, generate_series(1, 3)");
for my $call ("audit('part')", "compare('part', 'part:{id}')")
{
	my $said = $t->messages("SET client_min_messages = log; SET log_planner_stats = on; SELECT FROM mlcache.$call");

	like($said, qr/: 2000 fresh/, "$call of partitions");
	cmp_ok(scalar(() = $said =~ /PLANNER STATISTICS/g), '<=', 4, '...plans once, not for each page');
}
is($t->sql(<<'SQL'), 't', 'the members of several lists are looked up together');
CREATE TABLE unshelved AS SELECT id, id / 2 AS shelf, n FROM part WHERE id < 120; ALTER TABLE unshelved ADD PRIMARY KEY (id); ANALYZE unshelved;
CREATE TABLE shelved AS SELECT jsonb_object_agg('l:' || shelf, l) AS v FROM (SELECT shelf, jsonb_agg(u) AS l FROM unshelved u GROUP BY shelf) s;
BEGIN; SET LOCAL enable_nestloop = off; SELECT pg_stat_get_xact_numscans('unshelved'::regclass) AS scans \gset
SELECT FROM shelved, mlcache.compare('unshelved', 'l:{shelf}', v);
SELECT pg_stat_get_xact_numscans('unshelved'::regclass) - :scans BETWEEN 1 AND 3
SQL

# Only the last list holds the text, so the first look at the first list does not read it, and the second does.
$t->sql(<<'SQL');
CREATE TABLE paper (id int PRIMARY KEY, box int, size int, body text); ALTER TABLE paper ALTER body SET STORAGE EXTERNAL;
INSERT INTO paper SELECT g, 100 + g / 2, g, repeat('word ', 600) FROM generate_series(0, 259) g;
CREATE TABLE boxed AS SELECT 'b:' || box AS key, jsonb_agg(to_jsonb(p) - CASE box WHEN 229 THEN '' ELSE 'body' END) AS l FROM paper p GROUP BY box;
UPDATE paper SET size = -1 WHERE id = 0
SQL
is($t->sql(<<'SQL'), 't', 'a long column that no member holds is not read');
BEGIN;
SELECT FROM mlcache.compare('paper', 'all', (SELECT jsonb_build_object('all', jsonb_agg(l)) FROM boxed WHERE key <> 'b:229'));
SELECT pg_stat_get_xact_blocks_fetched(reltoastrelid) = 0 FROM pg_class WHERE oid = 'paper'::regclass
SQL
like($t->messages("SELECT mlcache.compare('paper', 'b:{box}', jsonb_object_agg(key, l)) FROM boxed"),
	qr/130 keys: 1 fresh, 1 stale, 128 differs/, '...until one does');

# The same for keys of one row.  Only the last two hold the text, and they are on another page than the stale one.
my $papers = "SELECT FROM mlcache.compare('paper', 'p:{id}', (SELECT jsonb_object_agg('p:' || (v ->> 'id'), v) FROM boxed, jsonb_array_elements(l) v WHERE %s))";

is($t->sql(sprintf "BEGIN; $papers; SELECT pg_stat_get_xact_blocks_fetched(reltoastrelid) FROM pg_class WHERE oid = 'paper'::regclass", "key <> 'b:229'"),
	0, "a long column that no key's value holds is not read");
like($t->messages(sprintf "UPDATE paper SET body = repeat('other ', 600) WHERE id = 259; $papers", 'true'),
	qr/260 keys: 1 fresh, 1 stale, 258 differs/, '...until one does');
$t->enlarge;
$t->sql('CREATE TABLE unindexed AS SELECT * FROM part WHERE id <= 100');
$t->redis->command('MSET', map { ("few:$_", '') } 1 .. 100);
is($t->sql("BEGIN; SELECT FROM mlcache.compare('unindexed', 'few:{id}'); SELECT pg_stat_get_xact_numscans('unindexed'::regclass)"),
	1, 'a few keys among many others take one query');
$t->stop;

done_testing();
