# apply_rules() and export_rules() as the role of an application, and what that role sees.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use JSON::PP;
use MlcJob;
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('apply_rules');
my ($app, $rival, $writer) = map { MlcJob->new($t) } 1 .. 3;

$t->sql(<<'SQL');
CREATE ROLE app; CREATE ROLE nobody;
GRANT CREATE ON SCHEMA public TO app; GRANT USAGE ON FOREIGN SERVER redis TO app;
CREATE TABLE theirs (id int PRIMARY KEY, n int);
SELECT mlcache.attach('theirs', 'theirs:{id}', merge => '{"n": "sum", "insert": true}');
SELECT mlcache.attach_query('their:{n}', 'SELECT id FROM theirs WHERE n = {n}');
SET ROLE app;
CREATE TABLE a (id int PRIMARY KEY, n int, "it's, odd" int); CREATE TABLE "B b" (LIKE a INCLUDING ALL);
CREATE TABLE parted (LIKE a INCLUDING ALL) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF parted DEFAULT;
INSERT INTO a VALUES (1, 1)
SQL
$_->run('SET ROLE app') for $app, $rival;

sub deploy
{
	my ($entries, @options) = @_;
	my $arguments = join ', ', '$json$' . encode_json($entries) . '$json$', map { "$_ => true" } @options;

	return "SELECT string_agg(concat(change, options), ' ') FROM mlcache.apply_rules($arguments)";
}

sub exported { return $app->run('SELECT mlcache.export_rules()') }

my @file = (
	{ relation => 'a', key => 'a:{id}', ttl => '1 year', columns => [ 'n', "it's, odd" ], servers => ['redis'] },
	{ relation => 'a', tag => "it's\\:{n}", filter => "n > 0\nAND id > 0" },
	{ relation => '"B b"', key => 'b:{id}', merge => { n => 'sum', insert => \1 }, capture => 'wal' },
	{ relation => 'parted', key => 'p:{id}', merge => { insert => \0 } },
	{ key => 'q:{n}', query => 'SELECT id FROM a WHERE n = {n}', ttl => '1 s', reads => [] },
	{ relation => 'parted', key => 'l:{n}', loader => 'SELECT count(*) FROM parted WHERE n = $1', consistency => 'strong' });

is($app->run(deploy(\@file, 'dry_run')) . exported(), join(' ', ('attach') x 6) . '[]', 'a dry run changes nothing');
is($app->run(deploy(\@file, 'prune')), join(' ', ('attach') x 6), "a file is attached, and another role's rules stay");

# ---------- an equal file ----------

my $kept = join ' ', ('keep') x 6;
my $export = exported();

$t->apply("SELECT mlcache.invalidate('fence')");
$t->wait_for('an entry', sub { $t->sql("SELECT mlcache.get('a:1')") && $t->present('a:1') });
$writer->run('BEGIN; LOCK a, "B b", parted');
$app->run("SET lock_timeout = '$MlcWait::PATIENCE s'");
is($app->run(deploy(\@file, 'prune')), $kept, 'an equal file needs no lock on a table');
$writer->run('COMMIT');
is($app->run(deploy(decode_json($export))), $kept, 'the export is equal');
$file[0] = { %{ $file[0] }, relation => 'public.a', ttl => 360 * 86400, servers => [qw(redis redis)], stale => undef };
$file[1]{filter} =~ s/\n/\r\n/;
is($app->run(deploy(\@file)), $kept, 'so are other spellings');
$t->apply("SELECT mlcache.invalidate('fence')");
is($t->present('a:1'), 'a:1', 'nothing was purged');

# ---------- who sees what ----------

my $counts = 'SELECT ' . join ', ', map { "(SELECT count(v.*) FROM mlcache.$_ v)" } qw(rules documents document_sources merge_rules);

is($t->sql("SET ROLE $_->[0]; $counts"), $_->[1], "the rules that $_->[0] sees")
  for [ 'app', '6|1|1|2' ], [ 'nobody', '0|0|0|0' ], [ 'pg_monitor', '8|2|2|3' ];
is($t->sql("BEGIN; GRANT SELECT ON mlcache.documents TO nobody; SET ROLE nobody; $counts"), '0|2|0|0', 'a grant of a view shows all');
is($t->sql("BEGIN; GRANT SELECT (key) ON mlcache.rules TO nobody; SET ROLE nobody; SELECT count($_->[0]) FROM mlcache.rules r"),
	$_->[1], "a grant of one column, and a count of $_->[0]")
  for [ 'key', 7 ], [ '*', 8 ], [ 'id', 0 ], [ 'r.*', 0 ];

my $views = <<"SQL";
BEGIN; CREATE ROLE ops IN ROLE pg_monitor;
CREATE VIEW counts (a, b, c, d) AS $counts; ALTER VIEW counts OWNER TO ops;
CREATE VIEW ids AS SELECT id FROM mlcache.rules; GRANT SELECT ON counts, ids TO nobody;
SET ROLE nobody; PREPARE counts AS TABLE counts;
SQL
is($t->sql("$views EXECUTE counts; RESET ROLE; $_; SET ROLE nobody; EXECUTE counts"), "8|2|2|3\n0|0|0|0",
	"a user's view reads as its owner, until $_")
  for 'REVOKE pg_monitor FROM ops', 'ALTER VIEW counts OWNER TO nobody', 'ALTER VIEW counts SET (security_invoker)';
is($t->sql("$views SELECT count(*) FROM $_->[0]"), $_->[1], "...and lends that to no other part of a query: $_->[0]")
  for [ 'ids', 8 ], [ 'ids, mlcache.rules', 0 ], [ 'ids WHERE id IN (SELECT id FROM mlcache.rules)', 0 ],
  [ '(TABLE ids UNION ALL TABLE ids) u', 16 ], [ '(SELECT id, 1 n FROM ids UNION ALL SELECT id, 2 FROM mlcache.rules) u WHERE n = 2', 0 ];
is($t->messages("SET ROLE nobody; SELECT FROM mlcache.$_ WHERE key::int = 1"), '', "no condition sees a hidden row of $_")
  for qw(rules documents document_sources merge_rules);
for ([ 'health()', 'pg_monitor' ], [ 'check_setup()', 'pg_monitor' ], [ 'report()', 'pg_monitor' ], [ 'stat_rules', 'pg_monitor' ],
	[ "get_locked('a:1')", 'mlcache_locker' ], [ "invalidate('x')", 'mlcache_writer' ], [ 'reset_stats()', 'mlcache_admin' ])
{
	my $query = "SET ROLE app; SELECT * FROM mlcache.$_->[0]";

	like($t->messages($query), qr/HINT:  GRANT $_->[1] TO app;/, "a refusal of $_->[0] names the grant");
	is($t->messages("BEGIN; SET LOCAL client_min_messages = warning; GRANT $_->[1] TO app; $query"), '', '...which is enough');
}
like($t->messages("SET ROLE app; SELECT mlcache.compare('a', 'c:{id}')"), qr/HINT:  GRANT mlcache_admin TO app;/, 'so does one of compare()');

# ---------- errors ----------

my %table = (relation => 'a', key => 'x:{id}');
my $good = { relation => 'a', key => 'good:{id}' };

for ([ tll => '1 s' ], [ ttl => 'soon' ], [ stale => '0' ], [ relation => 'missing' ], [ relation => 'theirs' ], [ key => 'x:{no}' ],
	[ key => 5 ], [ action => 'drop' ], [ columns => 'n' ], [ columns => ['no'] ], [ servers => ['no'] ], [ filter => 'no > 1' ],
	[ loader => 'SELEC' ], [ shape => 'row' ], [ merge => [] ], [ query => 'SELECT no FROM a WHERE id = {id}', relation => undef ],
	[ merge => { n => 'last' }, relation => '"B b"', key => 'b:{id}' ], [ key => 'b:{id}' ])
{
	like($app->error_of(deploy([ $good, { %table, @$_ } ])), qr/entry 2.*, field "$_->[0]": /, 'named: ' . encode_json($_));
}
like($app->error_of(deploy([ $good, $_->[0] ], 'prune')), qr/entry 2.*$_->[1]/, "refused: $_->[1]")
  for [ $good, 'repeats the key' ], [ 1, 'object' ], [ { key => 'x' }, '"relation"' ], [ { %table, tag => 'x' }, '"tag"' ],
  [ { %table, consistency => 'firm' }, 'consistency' ], [ { %table, servers => [] }, 'servers' ];
like($app->error_of("SELECT mlcache.apply_rules($_, true)"), qr/JSON array/, "no file: $_") for 'NULL', "'null'", "'{}'";
like($t->messages('BEGIN ISOLATION LEVEL REPEATABLE READ; ' . deploy([])), qr/needs READ COMMITTED/, 'an old snapshot');
my $attach = 'mlcache.attach(regclass, text, text, text, interval, name[], text, text, text, text, text, interval, name[], interval)';
like($t->messages("BEGIN; REVOKE EXECUTE ON FUNCTION $attach FROM PUBLIC; SET ROLE app; " . deploy([$good])),
	qr/permission denied/, 'it is no way around a REVOKE');
is(exported(), $export, 'no failure has changed anything');

# ---------- changes ----------

is($app->run(deploy([ { relation => 'a', key => 'a:{id}', action => 'update' }, { %{ $file[4] }, ttl => '1 h', reads => undef } ])),
	'extra extra extra extra alter{action,columns,servers,ttl} alter{negative_ttl,reads,ttl}', 'omitted options are reset');
is($app->run(deploy([], 'prune')) . exported(), join(' ', ('detach') x 6) . '[]', 'prune detaches');
$app->run(deploy(decode_json($export)));
is(exported(), $export, 'the export brings all back');

# ---------- rules that a migration has dropped ----------

my $lost = "SELECT string_agg(subject, ' ' ORDER BY subject) FROM mlcache.health() WHERE finding ~ 'rule lost|query dropped'";

$t->sql(<<"SQL") for qw(app none);
SET ROLE $_; CREATE TABLE z (id int PRIMARY KEY); CREATE TABLE z_$_ (id int PRIMARY KEY, c int);
CREATE FUNCTION is_kept(int) RETURNS bool IMMUTABLE RETURN true;
SELECT mlcache.attach('z', '$_:t:{id}', action => 'delete'), mlcache.attach('z_$_', '$_:c:{c}', action => 'delete', filter => 'is_kept(c)');
SELECT mlcache.attach_query('$_:q:{id}', 'SELECT id FROM z WHERE id = {id}', 'delete');
DROP VIEW "$_:q:{id}_document" CASCADE; RESET ROLE; DROP TABLE z; DROP FUNCTION is_kept CASCADE
SQL
$app->run($_) for deploy([]), deploy([], 'prune', 'dry_run');
like($t->sql($lost), qr/^app:c.* app:q.* app:t/, 'lost rules are reported');
$app->run(deploy([], 'prune'));
is($t->sql($lost), 'none:c:{c} none:q:{id} none:t:{id}', '...until their own role prunes');

# ---------- a shared key ----------

my @sharers = ({ relation => 'a', key => 's:{id}' }, { relation => 'parted', key => 's:{n}' });
my @loaders = map { +{ %{ $sharers[$_] }, loader => "SELECT \$1 + $_" } } 0, 1;

$app->run(deploy([ $sharers[1] ], 'prune'));
like($app->error_of(deploy([ $loaders[0] ])), qr/would use a rule on .* that is not in the file/, 'an extra rule with another column is in the way');
for my $first (0, 1)
{
	$app->run(deploy([ $loaders[$first], $sharers[ 1 - $first ] ]));
	$t->apply("SELECT mlcache.invalidate('fence')");
	is($t->sql("SELECT mlcache.get('s:1')"), 1 + $first, 'the first entry loads, although the other is older');
}
is($app->run(deploy($_)), 'keep keep', 'they stay, in any order') for [ $loaders[1], $sharers[0] ], [ $sharers[0], $loaders[1] ];
for my $options ([ consistency => 'strong' ], [ consistency => 'strong', on_unreachable => 'degrade' ], [ action => 'delete' ])
{
	like($app->run(deploy([ map { +{ %$_, @$options } } @sharers ])), qr/^detach alter\S+ attach$/, "both get @$options");
}
like($t->messages(deploy(\@sharers)), qr/WARNING:  entry 1 .* from delete to invalidate/, 'a warning if the action is lost');

# ---------- a read beside a deploy ----------

my $query = { key => 'r:{i}', query => 'SELECT 7 FROM a WHERE id = {i}', shape => 'value' };

for ([ [ { relation => 'a', key => 'r:{id}', loader => 'SELECT $1 + 7' } ], qr/^8$/ ], [ [], qr/no cache rule gives/ ],
	[ [ { key => 'r:{id}', query => 'SELECT n FROM parted WHERE id = {id}' } ], qr/permission denied/ ])
{
	my ($entries, $expected) = @$_;

	$app->run('GRANT SELECT ON a TO nobody; ' . deploy([$query], 'prune'));
	$app->run('BEGIN; ' . deploy($entries, 'prune'));
	ok($writer->start("SET LOCAL ROLE nobody; SELECT txid_current(); SELECT set_config('test.got', mlcache.get('r:1'), false)"),
		'a read waits for the deploy that detaches its query');
	$app->run('COMMIT');
	like($writer->finish || $writer->run('SHOW test.got'), $expected, '...and goes by the new rules');
}

# ---------- another search_path ----------

$t->sql('CREATE SCHEMA "Te, nant" AUTHORIZATION app CREATE TABLE a (id int)');
$app->run(deploy([$query], 'prune'));
$app->run('SET LOCAL search_path = "Te, nant", public; ' . deploy([ +{ %$query, key => 't:{i}' } ]));
$export = exported();
for my $path ('public', "''")
{
	$app->run(deploy([], 'prune'));
	is($app->error_of("SET LOCAL search_path = $path; " . deploy(decode_json($export))), '', "an export applies under the path $path");
	is($app->run("SELECT string_agg(relation::text, ' ' ORDER BY key) FROM mlcache.document_sources"), 'a "Te, nant".a', '...to the same tables');
}
like($t->sql(deploy([ +{ %$query, search_path => $_->[0] } ])), qr/ $_->[1]$/, "the search_path $_->[0]")
  for [ 'missing,PUBLIC', 'keep' ], [ '"Te, nant"', 'alter.search_path.' ], [ '"Te, nant"', 'keep' ];

# ---------- waiting ----------

my $two = deploy([ $good, { relation => 'parted', key => 'late:{id}' } ], 'prune');

$app->run(deploy([$good], 'prune') =~ s/good/first/r);
$writer->run("BEGIN; SET LOCAL ROLE nobody; SELECT mlcache.apply_rules('[]'); RESET ROLE; INSERT INTO parted VALUES (1)");
ok($app->start($two), 'a deploy waits for its second table');
is($t->sql("SELECT count(*) FROM pg_locks WHERE locktype = 'object' AND pid = " . $writer->pid), 0, '...not for a role without rules');
is($t->messages("SET lock_timeout = '$MlcWait::PATIENCE s'; UPDATE a SET n = 2"), '', '...and leaves the first to its writers');
$writer->run('COMMIT');
is($app->finish, '', '...and ends');
$app->run('BEGIN; ' . deploy([ \%table ], 'prune'));
ok($rival->start($two), 'another deploy waits, although its file equals the committed rules');
$app->run('COMMIT');
is($rival->finish . $app->run($two), 'keep keep', '...and plans after the wait');

$t->stop;
done_testing();
