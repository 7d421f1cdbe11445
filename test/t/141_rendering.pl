# A row whose key or value cannot be rendered costs its own entry.  The relay
# lives on, and nothing else is purged.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('rendering', no_refill => 1, no_tables => 1, conf => 'mlcache.relay_work_mem = 4GB');
my $redis = $t->redis;

# Types that are text inside, with built-in functions that fail for some values.
$t->sql(<<'SQL');
SET client_min_messages = warning;
CREATE TABLE fence (n int);
CREATE TYPE setting;
CREATE FUNCTION setting_in(cstring) RETURNS setting LANGUAGE internal STRICT IMMUTABLE AS 'textin';
CREATE FUNCTION setting_out(setting) RETURNS cstring LANGUAGE internal STRICT IMMUTABLE AS 'textout';
CREATE TYPE setting (INPUT = setting_in, OUTPUT = setting_out, LIKE = text);
CREATE FUNCTION parse(setting) RETURNS json LANGUAGE internal STRICT IMMUTABLE AS 'json_strip_nulls';
CREATE CAST (setting AS json) WITH FUNCTION parse(setting);
CREATE TABLE item (id int PRIMARY KEY, s setting, body text);
SELECT mlcache.attach('item', key => 'r:{id}', action => 'replicate');
SELECT mlcache.attach('item', key => 'u:{id}', action => 'update');
SELECT mlcache.attach('item', key => 's:{id}', action => 'update', consistency => 'strong');
CREATE CAST (bigint AS timestamp) WITHOUT FUNCTION;
CREATE TABLE moment (at timestamp PRIMARY KEY);
SELECT mlcache.attach('moment', key => 'moment:{at}', action => 'replicate');
SQL
$t->quiesce;
$t->sql("INSERT INTO item VALUES (1, '1'), (2, '2'), (3, '3')");
$t->wait_applied;
$t->sql("SELECT mlcache.mget('{u:1,s:1}')");
my $relay = $t->running_relay;

sub finding
{
	return $t->sql("SELECT detail FROM mlcache.health() WHERE finding = 'value not cached' AND subject = '$_[0]'");
}

is($redis->command('EXISTS', qw(r:1 u:1 s:1)), 3, 'the row is cached three times');
$t->sql("UPDATE item SET s = CASE id WHEN 1 THEN 'secret'::setting ELSE '22' END WHERE id < 3");
$t->wait_applied;
is($redis->command('EXISTS', qw(r:1 u:1 s:1)), 0, 'a cast fails: the entries are removed');
like($redis->command('GET', 'r:2'), qr/"s":22/, 'the next row of the transaction is delivered');
$t->wait_for("the finding of $_", sub { finding($_) =~ /invalid input syntax.*22P02/ }) for qw(r:1 u:1 s:1);

# Each of these bytes takes six in JSON.
$t->sql("CREATE TABLE blob (id int PRIMARY KEY, body text); SELECT mlcache.attach('blob', key => 'blob:{id}', action => 'replicate')");
$t->sql("INSERT INTO blob VALUES (1, repeat(repeat(chr(1), 1000), 180000)), (2, 'small')");
$t->wait_applied;
like(finding('blob:1'), qr/max_value_size/, 'JSON of more than 1 GB is left out');
is($redis->command('EXISTS', qw(blob:1 blob:2)), 1, 'and the next row is not');

$t->sql("INSERT INTO moment VALUES ('2000-01-01'), ((-9000000000000000000)::timestamp)");
$t->wait_applied;
like(finding('moment:{at}'), qr/timestamp out of range/, 'a key that cannot be rendered is reported under its template');
is(scalar @{ $redis->command('KEYS', 'moment:*') }, 1, 'and the other row stays');

SKIP:
{
	skip 'PostGIS is not installed', 2
	  unless $t->sql("SELECT count(*) FROM pg_available_extensions WHERE name = 'postgis'");
	$t->sql(<<'SQL');
CREATE EXTENSION postgis;
CREATE TABLE shop (id int PRIMARY KEY, place geometry, others geometry[]);
SELECT mlcache.attach('shop', key => 'shop:{id}', action => 'replicate');
SQL
	$t->wait_applied;
	$t->sql("INSERT INTO shop VALUES (1, 'SRID=3857;POINT(1 2)', NULL), (2, NULL, ARRAY['SRID=3857;POINT(1 2)'::geometry])");
	for my $id (1, 2)
	{
		$t->wait_for('the reload', sub { $redis->command('EXISTS', "shop:$id") });
		is($redis->command('GET', "shop:$id"), $t->sql("SELECT row_to_json(shop) FROM shop WHERE id = $id"),
			'a row whose cast runs a query is loaded from the table');
	}
}

is($t->relay_pid, $relay, 'it is still the same relay');
is($redis->command('EXISTS', 'r:3'), 1, 'a row that did not change is still there');
$t->stop;
done_testing();
