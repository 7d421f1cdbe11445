# The templates of the action "delete": each key that a row gives goes, and none that no row could give.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('templates', conf => "mlcache.delete_delays = ''\nmlcache.audit_rate = 0");
my $redis = $t->redis;

# A template, its keys for a row in SQL, and near misses.
my @cases = (
	[ 'count', "'count'", 'counts', 'count:lock' ],
	[ '{top|new}', "'top', 'new'", 'top|new' ],
	[ 'title:{id}:{en|de|}', "'title:' || id || ':en', 'title:' || id || ':de', 'title:' || id || ':'",
		'title:1:lock', 'title:1:ed', 'title:01:en' ],
	[ 'fx{x|y}{x|y}{id}', "'fxxx' || id, 'fxxy' || id, 'fxyx' || id, 'fxyy' || id", 'fxx1' ],
	[ 'page_{a}_{b}', "'page_' || a || '_' || b", 'page_x' ],
	[ 'j{a}{b}{id}', "'j' || a || b || id", 'jx' ],
	[ 'm{a}:{en|de}:{b}', "'m' || a || ':en:' || b, 'm' || a || ':de:' || b", 'mx:fr:y', 'mlc:en:x' ],
	[ '{a}/{id}', "a || '/' || id", 'x/y', 'mlc:x/1', '#' . 'a' x 32 . ':x/1', '#r:' . 'a' x 32 . '/1' ],
	[ '{{"id":{id}}}', q('{"id":' || id || '}'), '{"id":"1"}' ],
	[ 'star:{id}:*', "'star:' || id || ':*'", 'star:1:x' ]);
my @foreign = map { @$_[ 2 .. $#$_ ] } @cases;

sub keys_of
{
	my ($rows) = @_;
	my $keys = join ', ', map { $_->[1] } @cases;

	return split /\n/, $t->sql("SELECT DISTINCT unnest(ARRAY[$keys]) FROM item WHERE $rows");
}

# How many times a statement has Redis scanned.  Scans for mlcache's own keys are left out.
sub scans
{
	my ($sql) = @_;

	$redis->command(qw(CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 10000));
	$redis->command(qw(SLOWLOG RESET));
	$t->apply($sql);
	return scalar grep { "@{ $_->[3] }" =~ /^SCAN \d+ MATCH (?!mlc:)/ } @{ $redis->command(qw(SLOWLOG GET -1)) };
}

# The statement for a template.  Those of queries compare each parameter with this expression.
sub attach
{
	my ($key, $how) = @_;
	my $where = join ' AND ', 'true', map { sprintf($how, $_) . " = {$_}" } $how =~ /%/ ? $key =~ /\{(\w+)\}/g : ();
	my $confirm = $key =~ /\{a\}|\*/ ? "SET mlcache.confirm_template = '$key';" : '';

	$where =~ s/id \|\| ''/id + 0/;
	return "$confirm SELECT mlcache.attach_query('$key', \$\$SELECT * FROM item WHERE $where\$\$, 'delete');" if $how =~ /%/;
	return "$confirm SELECT mlcache.attach('item', '$key', action => 'delete', capture => '$how');";
}

$t->apply("CREATE TABLE heap (n int); SELECT mlcache.attach('heap', '{top|new}', action => 'delete')");
$t->put(@foreign);
for my $how ('wal', 'trigger', '%s', "%s || ''")
{
	$t->apply(<<'SQL' . join '', map { attach($_->[0], $how) } @cases);
SET client_min_messages = error;
SELECT setseed(0.5);
CREATE TABLE item AS SELECT g - 5 AS id, w[1 + random() * 9] || w[1 + random() * 9] AS a, w[1 + random() * 9] AS b
FROM generate_series(1, 30) g, (SELECT '{"",_,:en:,*,"}","{",#,%41,7,x y}'::text[]) v (w);
ALTER TABLE item REPLICA IDENTITY FULL;
SQL
	my @all = keys_of('true');
	my %changed = map { $_ => 1 } keys_of('id % 3 = 0');

	$t->put(@all);
	is(scans('DELETE FROM item WHERE id % 3 = 0'), 0, "$how: a change needs no scan");
	is($t->present(@all), join(',', grep { !$changed{$_} } @all), '...and takes exactly the keys of its rows');
	$t->put('count');
	is($t->sql("SELECT count(*) FROM mlcache.audit('item')"), 0, '...the audit knows the others');
	ok(scans('TRUNCATE item'), '...a purge scans');
	is($t->present(@all, @foreign), join(',', @foreign), '...and takes only what rows could give');
	$t->apply('SET client_min_messages = error; SELECT mlcache.detach_query(key) FROM mlcache.documents; DROP TABLE item');
}

for my $change ('INSERT INTO heap VALUES (1)', 'DELETE FROM heap', 'TRUNCATE heap')
{
	$t->put('top', 'new');
	is(scans($change) . $t->present('top', 'new'), 0, "constants go without a scan: $change");
}

$t->apply(<<'SQL');
CREATE TABLE item (id int PRIMARY KEY, "en|de" text, name text, seen int);
INSERT INTO item VALUES (1, 'fr', 'a_b', 0);
SET mlcache.confirm_template = E'bar:{en|de}:{x|y}\nq:{a|b}:{x|y}';
SELECT mlcache.attach('item', 'bar:{en|de}:{x|y}', action => 'delete');
SELECT mlcache.attach('item', '{id}:name:{x|y}', action => 'delete', columns => '{name}');
SELECT mlcache.attach_query('q:{a|b}:{x|y}', 'SELECT * FROM item WHERE name = {a|b}', 'delete');
ALTER TABLE item RENAME id TO number
SQL
my @keys = qw(bar:fr:y bar:en:y q:a_b:y q:a:y 1:name:y);

$t->put(@keys);
like($t->sql("SELECT mlcache.get('1:name:y')"), qr/a_b/, 'get reads the table for a leading column');
$t->apply('UPDATE item SET seen = 1');
is($t->present(@keys), 'bar:en:y,q:a:y,1:name:y', 'a name wins over a list, and only listed columns count');
$t->apply("UPDATE item SET name = 'c'");
is($t->present('1:name:y'), '', '...which do');

like($t->messages(attach($_, 'trigger')), qr/invalid key template/, "refused: $_")
  for '{name}', '{name}{x|y}', 'mlc:{name}', '#{name}', 'x:{a | b}', 'x' . '{a|b}' x 7;
like($t->messages("SELECT mlcache.attach('item', '$_')"), qr/ERROR/, "not for stored entries: $_")
  for 'all', '{number}:x', '{{"n":{number}}}', 'x:{number}:{x|y}';
$t->sql(attach('{number}:x', '%s'));
like($t->messages("SELECT mlcache.alter_query('$_', action => 'invalidate')"), qr/ERROR: .*key template/, "...nor later: $_")
  for 'q:{a|b}:{x|y}', '{number}:x';

like($t->messages("BEGIN; ALTER TABLE item $_"), qr/WARNING: .*no longer a list/, $_)
  for 'ADD "x|y" int', 'RENAME seen TO "x|y"';
unlike($t->messages("BEGIN; ALTER TABLE item $_"), qr/no longer a list/, $_) for 'ADD more int', 'RENAME number TO "m|n"';

$t->stop;

done_testing();
