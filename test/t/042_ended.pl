# What has ended stays ended: values that have expired, and stale copies that have been outdone.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('ended', no_tables => 1);
my $redis = $t->redis;

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE post (id int PRIMARY KEY, n int);
CREATE TABLE brief (id int PRIMARY KEY);
SELECT mlcache.attach('post', key => 'post:{id}', stale => '1 h'),
	mlcache.attach('brief', key => 'brief:{id}', action => 'replicate', ttl => '1 s');
SQL
$t->quiesce;

# ---------- a ttl runs from the commit ----------

$t->sql("SELECT mlcache.set('touched', 'x'), mlcache.set('code', 'old')");
$t->set_relay_fault('refill=skip');
$t->wait_applied;
my $holder = $t->hold('relay-turn');

$t->wait_held('relay-turn');
$t->sql(<<'SQL');
SELECT mlcache.set('code', 'new', ttl => '1 s'), mlcache.set('long', 'x', ttl => '1 h'), mlcache.touch('touched', '1 h');
INSERT INTO brief VALUES (1);
SELECT pg_sleep(1);
SQL
my $updated = $t->stat('updated');

$holder->quit;
$t->wait_applied;
is($t->stat('updated') - $updated, 1, 'values that have expired are not set');
is($redis->command('EXISTS', 'code'), 0, 'and what they replaced is gone');
cmp_ok($redis->command('PTTL', $_), '<=', 3_599_000, "$_ has what is left of its time") for 'long', 'touched';

# ---------- a touch that the relay reads after the first ttl ----------

$holder = $t->hold('relay-turn');
$t->wait_held('relay-turn');
my $in_time = $t->sql(<<'SQL') =~ /t$/;
SELECT now() AS began \gset
SELECT mlcache.set('pattern', 'x', ttl => '2 s');
SELECT mlcache.invalidate_pattern('pat*');
SELECT mlcache.set(key, 'x', ttl => '2 s') FROM unnest('{near,far,removed,late}'::text[]) key;
SELECT mlcache.set('tag', 'x', ttl => '2 s', tags => '{t}');
SELECT mlcache.touch('near', '1 h'), mlcache.invalidate('removed'), mlcache.invalidate_tag('t');
SELECT count(mlcache.invalidate('to the next batch:' || n)) FROM generate_series(1, 5000) n;
SELECT mlcache.touch(key, '1 h') FROM unnest('{far,removed,tag,pattern}'::text[]) key;
SELECT now() < :'began'::timestamptz + '2 s';
SQL
$t->sql("SELECT pg_sleep(2); SELECT mlcache.touch('late', '1 h')");
$holder->quit;
$t->wait_applied;
SKIP:
{
	skip 'the touches were not committed in time', 2 if !$in_time;
	cmp_ok($redis->command('PTTL', $_), '>', 2000, "$_: a touch in time keeps the value") for 'near', 'far';
}
is($redis->command('EXISTS', $_), 0, "$_: no touch brings back what had ended") for qw(removed late tag pattern);

# ---------- stale copies ----------

my $id = 0;
my %ends = (
	'a fill' => sub { $t->fill_key($_[0]) },
	'a fill that finds no row' => sub { $t->sql('DELETE FROM post'); $t->wait_applied; $t->fill_key($_[0]) },
	'invalidate' => sub { $t->sql("SELECT mlcache.invalidate('$_[0]')") },
	'a pattern' => sub { $t->sql("SELECT mlcache.invalidate_pattern('post:*')") },
	'the pattern of all' => sub { $t->sql("SELECT mlcache.invalidate_pattern('*')") });

for my $name (sort keys %ends)
{
	my $key = 'post:' . ++$id;

	$t->sql("INSERT INTO post VALUES ($id, 0)");
	$t->quiesce;
	$t->fill_key($key);
	$t->sql("UPDATE post SET n = 1 WHERE id = $id");
	$t->quiesce;
	is($redis->command('EXISTS', "mlc:mlc:{$key}"), 1, "$name: there is a stale copy");
	$ends{$name}->($key);
	$t->wait_applied;
	is($redis->command('EXISTS', "mlc:mlc:{$key}"), 0, "$name ends it");
}

# ---------- an evicted key returns ----------

sub peek { return $redis->command('FCALL', 'mlc_peek', 1, 'post:0', $t->ns)->[0] }
sub returns { return peek() eq 'hit' || !$t->sql("SELECT mlcache.get('post:0')") }

$t->sql('INSERT INTO post VALUES (0, 0)');
$t->quiesce;
for my $name ('post:0', 'mlc:{post:0}')
{
	$t->wait_for('a hit', \&returns);
	$redis->command('DEL', $name);
	$t->ok_soon(\&returns, "the key returns after an eviction of $name");
}

# ---------- indexes of expired keys go ----------

$t->sql("SELECT count(mlcache.set('cart:' || i, '', ttl => '2 s', tags => ARRAY['cart' || i])) FROM generate_series(1, 3000) i");
$t->wait_applied;
$t->is_soon(sub { $t->sql("INSERT INTO post SELECT max(id) + 1 FROM post"); scalar @{ $redis->command('KEYS', 'mlc:tag:*cart*') } },
	0, 'indexes of expired keys go while changes are delivered');
$t->stop;
done_testing();
