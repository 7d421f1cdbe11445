# A program outside may cache a row only under the key that its changes reach.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcDatabase;
use MlcTest;
use Test::More;

my $t = MlcTest->new('spelling', bare => 1);
my $db = MlcDatabase->new($t, 'shop');
my $uuid = 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11';

# A type, a value, how its key is spelled, and other spellings.
my @cases = (
	[ 'int', 42, '42', '042', '+42', '%2042', '42 ', '42.0', '4%32' ],
	[ 'counter', 0, '0', '-0', '00' ],
	[ 'numeric', '1.50', '1.50', '1.5', '1.500', '15e-1' ],
	[ 'numeric(5,2)', '1.5', '1.50', '1.5', '01.50' ],
	[ 'float8', '1.50', '1.5', '1.50' ],
	[ 'citext', 'änn@x.org', 'änn@x.org', 'änn@X.org' ],
	[ 'text', 'a b:c', 'a%20b%3Ac', 'a b:c', 'a%20b%3ac' ],
	[ 'text', 'Köln', 'Köln', "K\xf6ln", 'K%C3%B6ln' ],
	[ 'char(3)', 'ä', 'ä%20%20', 'ä' ],
	[ 'bool', 'true', 't', 'true', '1' ],
	[ 'uuid', $uuid, $uuid, uc $uuid, $uuid =~ s/-//gr ],
	[ 'bytea', '\xab', '%5Cxab', '%5CxAB', '\xab' ],
	[ 'inet', '10.0.0.1', '10.0.0.1', '10.0.0.1%2F32' ],
	[ 'interval', '1 day', '1%20day', '24%3A00%3A00' ],
	[ 'date', '2024-01-02', '2024-01-02', '2024-1-2', '20240102' ],
	[ 'time', '10:00:00.5', '10%3A00%3A00.5', '10%3A00%3A00.500', '10:00:00.5' ],
	[ 'timestamp', '2024-01-02 10:00', '2024-01-02%2010%3A00%3A00', '2024-01-02T10:00:00' ],
	[ 'timestamptz', '2024-01-02 10:00Z', '2024-01-02%2010%3A00%3A00+00', '2024-01-02%2011%3A00%3A00+01' ]);

$db->change('CREATE EXTENSION citext; CREATE DOMAIN counter AS bigint; CREATE TABLE k AS SELECT 0 AS v'
	  . join('', map { ", '$cases[$_][1]'::$cases[$_][0] AS c$_" } keys @cases) . ';'
	  . join('', map { "SELECT mlcache.attach('k', key => 'c$_:{c$_}');" } keys @cases)
	  . "SELECT mlcache.attach('k', key => 'two:{{{c0}}}:{c2}.json')");
my $row = $db->sql('SELECT row_to_json(k) FROM k');

while (my ($i, $case) = each @cases)
{
	my ($type, undef, $own, @others) = @$case;

	is(join(' ', map { $db->fill_outside("c$i:$_", $row) } $own, @others),
		'ok' . ' refused' x @others, $type);
}
is(join(' ', map { $db->fill_outside("two:$_.json", $row) } '{42}:1.50', '{042}:1.50', '{42}:1.5'),
	'ok refused refused', 'two columns');
$db->change('UPDATE k SET v = 1');
is("@{ $t->redis->command('KEYS', '*c[0-9]*:*') }", '', 'a change leaves no entry and no lease');

is($db->fill_outside('c0:7', undef), 'ok', 'that an integer has no row is cached');
is($db->fill_outside($_, undef), 'refused', "but not for $_") for 'c0:07', 'c5:bob', 'c6:a b';
is($db->fill_outside('c0:8', 'no JSON'), 'ok', 'the payload of an integer key may be anything');
is($db->fill_outside($_, $row), 'ok', "$_ is no spelling of a row's key")
  for 'c0:42:reviews', 'c0:list', 'c6:ann:cart';

$db->change("SELECT mlcache.attach('k', key => 'v:{c2}', columns => '{v}')");
is($db->sql("SELECT mlcache.get('v:1.50'); SELECT source FROM mlcache.last_read()"),
	qq({"v":1}\nload), 'get() has seen the row, and needs no key in the payload');

is($db->sql("SELECT mlcache.get('c5:änn\@X.org')::json->>'v'; SELECT source FROM mlcache.last_read()"),
	"1\nrow", 'get() finds the row by the equality of its type, and does not cache it');

$db->change("SELECT mlcache.detach('k', 'c0:{c0}')");
is($db->fill_outside('c0:042', $row), 'quarantined', 'the template of a rule that is gone takes no fill');
$db->change("DELETE FROM mlcache.detached");
is($db->fill_outside('c0:042', $row), 'ok', '...and once it is freed, refuses no spelling');
$db->change("CREATE TABLE a (id text PRIMARY KEY); SELECT mlcache.attach('a', key => 'a:{id}')");
is($db->fill_outside('a:01', '{}'), 'ok', '01 is a text');
$db->change('ALTER TABLE a ALTER id TYPE int USING 1');
is($db->fill_outside('a:01', '{}'), 'refused', 'until the column changes its type');
$t->redis->command('FUNCTION', 'FLUSH');
$db->change('UPDATE k SET v = 2');
is($db->fill_outside('a:01', '{}'), 'refused', 'a Redis that has forgotten is told again');

$t->stop;
done_testing();
