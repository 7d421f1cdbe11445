# Two databases with one Redis neither read nor remove each other's entries.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcDatabase;
use MlcTest;
use Test::More;

my $t = MlcTest->new('neighbours', bare => 1, conf => 'mlcache.l1_size = 0');
my $far = MlcTest->new('far', bare => 1, url => $t->redis->url);
my $one = MlcDatabase->new($t, 'one', create => 'OID 100000');
my $two = MlcDatabase->new($t, 'two');
my $twin = MlcDatabase->new($far, 'one', create => 'OID 100000', ns => 'twin');
my $fetch = "SELECT mlcache.fetch('list', 'SELECT who FROM o'); SELECT source FROM mlcache.last_read()";

for my $db ($one, $two, $twin)
{
	my $ns = $db->ns;

	$db->change("CREATE TABLE o AS SELECT 1 AS id, '$ns' AS who; SELECT mlcache.attach('o', key => '$ns:{id}')");
	is($db->sql($fetch), qq([{"who":"$ns"}]\nload), "$ns fetches its own rows");
	$db->sql("SELECT mlcache.get('$ns:1')");
}

$two->change("SELECT mlcache.set('banner', 'of two', tags => '{front}')");
$one->change("SELECT mlcache.set('banner', 'of one', tags => '{front}')");
is($one->fill_outside('page', 'of one'), 'ok', 'a program caches a key of no rule');
is($one->fill_outside('page', 'of one'), 'hit', 'and finds it');

my $read = "SELECT string_agg(value, ', ') FROM mlcache.mget('{banner,page,one:1}')";
my $all = 'of one, of one, {"id":1,"who":"one"}';

is($one->sql($read), $all, 'a database reads its own entries');
is($two->sql($read), '', 'and the other reads none of them');

$twin->sql("ALTER SERVER redis OPTIONS (SET namespace 'one')");
is($twin->sql($read), '', 'nor does another cluster with the same oid and namespace');
like($twin->sql($fetch), qr/"twin"/, 'which still fetches its own rows');
$far->stop;

for my $call ("invalidate_pattern('*')", "invalidate_tag('front')", "delete('banner')",
	"invalidate('one:1')", "touch('banner', '1 ms')", "set('one:1', 'forged')")
{
	$two->change("SELECT mlcache.$call");
	is(join(', ', map { $_ // 'gone' } @{ $t->redis->command('MGET', 'banner', 'page', 'one:1') }),
		$all, "$call leaves them alone");
}
like($one->sql($fetch), qr/L2$/, 'and what was fetched, too');
like($two->sql($fetch), qr/load$/, 'the pattern has removed its own result');
is($t->redis->command('EXISTS', 'two:1'), 0, 'and its own row');
is($two->fill_outside('page', 'of two'), 'ok', "a program is not given the other's entry");

$t->stop;
done_testing();
