# Patterns, tags, attach and detach in a large keyspace: entries are void at once,
# and other changes are served while the fault point "void-step" holds the removal.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

for my $kind ('single', 'cluster')
{
	my $t = MlcTest->new("bulk_$kind", no_tables => 1, server => "stream '1000'",
		$kind eq 'cluster' ? (cluster => { replicas => 0 }) : ());
	my $redis = $t->redis;
	my @masters = $kind eq 'cluster' ? $redis->masters : $redis;
	my $count = sub { my $glob = shift; scalar map { @{ $_->command('KEYS', $glob) } } @masters };
	my $get = sub { $t->sql('SELECT ' . join ', ', map { "coalesce(mlcache.get('$_'), '-')" } @_) };
	my $streamed = sub { my $op = shift; scalar grep { $_->[1][1] eq $op } @{ $redis->command(qw(XRANGE mlc:events - +)) } };

	# Commits with the removal held, and waits until a later change is served.  A master
	# that is set aside for being slow would get the whole removal instead of a floor.
	my $hold = sub {
		my ($name, $sql) = @_;

		$t->set_relay_fault('void-step=skip', 'relay-aside=skip');
		my $version = substr($t->sql("$sql; SELECT mlcache.last_commit_version()"), -24);
		my $n = $t->sql('UPDATE lamp SET n = n + 1 RETURNING n');

		$t->wait_for("a change behind $name", sub { $t->look_up('lamp:1') =~ /"n":$n\b/ });
		$t->sql('SET mlcache.synchronous_apply = on; UPDATE lamp SET n = n');
		is($t->sql("SELECT mlcache.wait_applied('$version', '0 s')"), 'f', "$kind: a change passes $name");
	};
	my $finish = sub { $t->clear_fault; $t->wait_applied };

	$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE lamp (id int PRIMARY KEY, n int);
CREATE TABLE film (id int PRIMARY KEY);
CREATE TABLE late (id int PRIMARY KEY);
INSERT INTO lamp VALUES (1, 0);
INSERT INTO film VALUES (1);
INSERT INTO late VALUES (1);
SELECT mlcache.attach('lamp', key => 'lamp:{id}', action => 'replicate');
SELECT mlcache.attach('film', tag => 'film:{id}');
SQL
	$t->wait_applied;
	$t->sql(<<'SQL');
SELECT mlcache.set('list:' || g, 'old'), mlcache.set('cast:' || g, 'old', tags => ARRAY['film:' || g]),
	mlcache.set('many:' || g, 'old', tags => ARRAY['many:' || g]) FROM generate_series(1, 50) g;
SELECT mlcache.set('stays', 'old', tags => '{small}'), mlcache.set('{a}1', 'old', tags => '{big}');
SQL
	$t->wait_applied;
	my $owner = $kind eq 'cluster' ? $redis->owner($redis->slot('a')) : $redis;
	$owner->command('EVAL', <<'LUA', 2, '{a}1', @{ $owner->command('KEYS', 'mlc:*:t:big') });
local guard = redis.call('GET', 'mlc:' .. KEYS[1])
for i = 2, 24000 do
	redis.call('MSET', '{a}' .. i, 'old', 'mlc:{a}' .. i, guard)
	redis.call('ZADD', KEYS[2], 'inf', '{a}' .. i)
end
LUA
	$redis->command('SET', 'list:foreign', 'x');

	my $begun = $streamed->('invalidate_pattern');

	$hold->('a pattern', "SELECT mlcache.invalidate_pattern('l[h-j]st:*'); SELECT mlcache.set('list:2', 'new')");
	is($get->(map({ "list:$_" } 1 .. 50), 'stays'), join('|', '-', 'new', ('-') x 48, 'old'), '...whose entries are void');
	$t->exit_relay('relay-turn');
	$finish->();
	is($count->('list:*'), 2, '...and are removed by the next relay, but for newer and foreign ones');
	cmp_ok($streamed->('invalidate_pattern') - $begun, '>', 2, '...which tells the stream once more, beside the pattern for fetch()');

	$hold->('the purge of a rule with tags', 'TRUNCATE film');
	is($get->('cast:1', 'list:2'), '-|new', '...whose entries are void');
	$finish->();
	is($count->('cast:*') . ' ' . $get->('stays'), '0 old', '...and are removed, unlike those with other tags');

	my $fetch = "SELECT mlcache.fetch('f', 'SELECT count(*) FROM late', tags => '{big}')";
	like($t->sql($fetch), qr/1/, 'a result is cached');
	$hold->('a large tag', "INSERT INTO late VALUES (2); SELECT mlcache.invalidate_tag('big');"
		  . " SELECT mlcache.set('{a}2', 'new', tags => '{big}')");
	cmp_ok($count->('{a}*'), '>', 1, '...whose entries are still there');
	is($get->(@{ [ map { @{ $_->command('KEYS', '{a}1???') } } @masters ] }[ 0, 1 ], '{a}2', 'stays'), '-|-|new|old', '...but void');
	like($t->sql($fetch), qr/2/, '...like the result');
	$finish->();
	is($count->('{a}*'), 1, '...and are removed');

	$hold->('many tags', "SELECT count(mlcache.invalidate_tag('many:' || g)) FROM generate_series(1200, 1, -1) g");
	is($get->(map { "many:$_" } 1 .. 50), join('|', ('-') x 50), '...whose entries are void');
	$finish->();
	is($count->('many:*'), 0, '...and are removed');

	$redis->command('MSET', map { ("{a}other$_", 'x') } 1 .. 20_000);
	$redis->command('SET', 'late:9', 'foreign');
	$hold->('a new rule that replicates',
		"SET mlcache.confirm_template = 'late:{id}';"
		  . " SELECT mlcache.attach('late', key => 'late:{id}', action => 'replicate'); INSERT INTO late VALUES (3)");
	$finish->();
	is(join(' ', map { $redis->command('EXISTS', "late:$_") } 1, 3, 9), '1 1 0', '...which has its rows and no others');

	$t->sql("SELECT mlcache.detach('late')");
	$hold->('a rule that goes during its first scan', "SELECT mlcache.attach('late', key => 'late:{id}')");
	$hold->('its detach', "SELECT mlcache.detach('late'); SELECT mlcache.set('late:7', 'free')");
	is($get->('late:7'), 'free', '...whose keys are free at once');
	$finish->();
	is($count->('late:*') . ' ' . $get->('late:7'), '1 free', '...and stay so');
	is_deeply([ map { @{ $_->command('FCALL', 'mlc_voids', 0, $t->ns) } } @masters ], [], 'no floor stays');
	$t->stop;
}
done_testing();
