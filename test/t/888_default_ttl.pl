# Entries and their guards expire after a day, whoever writes them, unless the rule says otherwise.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('default_ttl');
my $redis = $t->redis;

# The hours that an entry and its guard have left.
sub hours
{
	my ($key) = @_;
	my @seconds = map { $redis->command('TTL', $_) } $key, "mlc:{$key}";

	return join ' ', map { $_ == -1 ? 'ever' : $_ == -2 ? 'none' : sprintf('%.0f', $_ / 3600) } @seconds;
}

sub after_read
{
	my ($key) = @_;

	return sub { $t->sql("SELECT mlcache.get('$key')"); hours($key) };
}

# Fills a key as a program does that names no ttl.
sub after_fill
{
	my ($key) = @_;

	$redis->command('DEL', $key, "mlc:{$key}");
	my (undef, $applied) = @{ $redis->command('FCALL', 'mlc_get', 1, $key, 'token', 60_000, $t->ns) };
	my $hi = $t->sql('SELECT mlcache.fill_version()');

	$redis->command('FCALL', 'mlc_fill', 1, $key, 'token', '{"id":1,"n":0}', 0, $applied, $hi, 0, $t->ns);
	return hours($key);
}

my $file = <<'JSON';
[{"relation": "a", "key": "plain:{id}", "action": "invalidate"},
 {"relation": "a", "key": "update:{id}", "action": "update"},
 {"relation": "a", "key": "strong:{id}", "action": "update", "consistency": "strong"},
 {"relation": "a", "key": "refresh:{id}", "action": "refresh"},
 {"relation": "a", "key": "replicate:{id}", "action": "replicate"},
 {"relation": "a", "key": "hour:{id}", "action": "invalidate", "ttl": "1 h"},
 {"relation": "a", "key": "ever:{id}", "action": "update", "ttl": "infinity"},
 {"query": "SELECT n FROM a WHERE id = {id}", "key": "query:{id}", "action": "invalidate"},
 {"query": "SELECT n FROM a WHERE id = {id}", "key": "kept:{id}", "action": "invalidate", "ttl": "infinity"}]
JSON
my %hours = (
	(map { $_ => '24 24' } qw(plain update strong refresh query)),
	(map { $_ => 'ever ever' } qw(replicate ever kept)),
	hour => '1 1');

$t->sql("CREATE TABLE a (id int PRIMARY KEY, n int); INSERT INTO a VALUES (1, 0), (2, 0)");
$t->sql("SELECT mlcache.apply_rules('$file')");
$t->wait_armed;
$t->quiesce;

$t->is_soon(after_read("$_:1"), $hours{$_}, "$_: a read") for sort keys %hours;
$t->apply('UPDATE a SET n = 1 WHERE id = 1');
$t->is_soon(sub { ($redis->command('GET', "$_:1") // '') . ' ' . hours("$_:1") }, qq({"id":1,"n":1} $hours{$_}), "$_: a write")
  for qw(update strong refresh replicate ever);
$t->quiesce;
is(after_fill("$_:1"), $hours{$_}, "$_: a program's fill") for qw(plain replicate ever);
is(after_fill('free'), '24 24', '...also of a key that has no rule');

is($t->sql("SELECT count(*) FROM mlcache.rules WHERE ttl IS NULL"), 6, 'the default is not stored');
is($t->sql("SELECT count(*) FROM mlcache.apply_rules($_) WHERE change <> 'keep'"), 0, 'a deploy finds nothing to change')
  for "'$file'", 'mlcache.export_rules()';
like($t->messages("SELECT mlcache.attach_query('clock:{id}', 'SELECT now() FROM a WHERE id = {id}')"),
	qr/ERROR: .*needs a ttl/, 'the default is not the ttl that a clock needs');

my $infinity = $t->sql('SHOW server_version_num') >= 170_000 ? 'infinity' : '1000000 years';

$t->sql("SELECT mlcache.alter_rule('a', 'plain:{id}', ttl => '$infinity')");
$t->sql("SELECT mlcache.alter_rule('a', 'plain:{id}', stale => '1 s'), mlcache.alter_query('kept:{id}', stale => '1 s')");
is($t->sql(q{SELECT string_agg(r ->> 'key', ' ') FROM jsonb_array_elements(mlcache.export_rules()) r WHERE r ->> 'ttl' = 'infinity'}),
	'plain:{id} ever:{id} kept:{id}', 'an infinite ttl outlasts another change, and is exported as that');
$t->sql("SELECT mlcache.alter_rule('a', 'replicate:{id}', action => 'update')");
$t->quiesce;
$t->is_soon(after_read('plain:2'), 'ever ever', 'alter_rule makes entries stay');
$t->is_soon(after_read('replicate:2'), '24 24', 'a rule that no longer replicates gets the default');
is(after_fill('replicate:1'), '24 24', '...also for programs');

# The hours that the results of fetch() under this key have left.
sub after_fetch
{
	my ($key, $ttl) = @_;

	return sub {
		$t->sql("SELECT mlcache.fetch('$key', 'SELECT now()', ttl => $ttl, tags => '{t}')");
		join ',', map { hours($_) } @{ $redis->command('KEYS', "#*:$key") };
	};
}

$t->is_soon(after_fetch('day', 'NULL'), '24 24', 'a result of fetch lasts a day');
$t->is_soon(after_fetch('always', "'$infinity'"), 'ever ever', '...unless its ttl is infinite');
$t->apply("SELECT mlcache.invalidate_tag('t')");
$t->quiesce;
is_deeply($redis->command('KEYS', '#*'), [], 'their tag finds both');

$t->stop;
done_testing();
