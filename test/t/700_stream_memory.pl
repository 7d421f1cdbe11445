# The stream keeps to its share of maxmemory, unchanged long values purge nothing, and an idle Redis
# is left alone.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcListed;
use MlcTest;
use Test::More;

my $MB = 1 << 20;
my $finding = 'stream shorter than asked';
my $short = "SELECT count(*) FROM mlcache.health() WHERE finding = '$finding'";
my ($t, $redis);

sub bytes { return $redis->command(qw(MEMORY USAGE mlc:events SAMPLES 0)) }
sub events { return map { +{ @{ $_->[1] } } } @{ $redis->command('XRANGE', 'mlc:events', "($_[0]", '+') } }
sub position { return $redis->command(qw(XREVRANGE mlc:events + - COUNT 1))->[0][0] }
sub set_maxmemory { return $redis->command(qw(CONFIG SET maxmemory), $_[0] * $MB) }

# Each row makes an event of 100 kB.
sub change { return $t->apply("UPDATE article SET n = n + 1 WHERE id <= $_[0]") }

sub keeps_share
{
	my ($maxmemory, $name) = @_;

	return $t->ok_soon(sub { bytes() <= $maxmemory * $MB / 4 && bytes() > $maxmemory * $MB / 8 }, $name);
}

sub reconnect
{
	my ($change) = @_;
	my $position = $t->log_position;

	$change->();
	$t->wait_log(qr/server "redis" is connected/, $position);
	$t->quiesce;
	return;
}

# It is scanned only while there are tags.  The stream's master stands for all.
sub idle_redis
{
	my ($kind) = @_;
	my $indexes = sub { return scalar @{ $redis->command('KEYS', 'mlc:*tag:*:t:*') } };

	# A cluster is scanned once, soon after the relay has connected.
	$t->wait_listed if $kind eq 'cluster';
	$redis->command(qw(CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 10000));
	$redis->command(qw(SLOWLOG RESET));
	my @commands;
	$t->wait_for('two steps', sub {
		@commands = map { "@{ $_->[3] }" } @{ $redis->command(qw(SLOWLOG GET -1)) };
		return grep({ /^FCALL mlc_tidy/ } @commands) >= 2;
	});
	is(join(' ', grep { /^SCAN/ } @commands), '', "$kind: without tags an idle Redis is not scanned");
	$redis->command(qw(CONFIG SET slowlog-log-slower-than -1));
	$redis->command(qw(SLOWLOG RESET));

	my ($key) = grep { $kind eq 'single' || $t->redis->owner($t->redis->slot($_)) == $redis } map { "brief:$_" } 1 .. 30;
	$t->apply("SELECT mlcache.set('$key', 'x', tags => '{t}')");
	is($indexes->(), 1, "$kind: a tag has an index");
	$t->apply("SELECT mlcache.delete('$key')");
	$t->is_soon($indexes, 0, "$kind: which is tidied away after its last key");
	return;
}

for my $kind (qw(cluster single))
{
	$t->stop if $t;
	$t = MlcListed->new("stream_memory_$kind", no_tables => 1, server => "stream '100000'",
		$kind eq 'cluster' ? (cluster => {}) : ());
	$redis = $kind eq 'cluster' ? $t->redis->owner($t->redis->slot('mlc:events')) : $t->redis;
	$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE article (id int PRIMARY KEY, n int, body text);
ALTER TABLE article REPLICA IDENTITY FULL, SET (toast_tuple_target = 128);
INSERT INTO article SELECT id, 0, repeat('abcdefghijklmnopqrstuvwxy', 4000) || string_agg(md5(i::text), '')
	FROM generate_series(1, 300) id, generate_series(1, 40) i GROUP BY id;
SELECT mlcache.attach('article', 'article:{id}', action => 'update');
SQL
	$t->quiesce;
	change(100);
	cmp_ok(bytes(), '>', 9 * $MB, "$kind: without maxmemory only the count limits the stream");
	set_maxmemory(32);
	keeps_share(32, "$kind: an idle stream follows maxmemory");
	$t->is_soon($short, 1, "$kind: health() says so");

	$redis->command(qw(CONFIG SET maxmemory-policy volatile-lru));
	$redis->command(qw(SET {mlc:events}session x EX 3600));
	change(300);
	is($redis->info('stats', 'evicted_keys'), 0, "$kind: a transaction as large as Redis evicts nothing");
	keeps_share(32, "$kind: and leaves the stream at its share");
	is(scalar(grep { length $_->{payload} < 100_000 } events('0-0')), 0, "$kind: with the rows");
	set_maxmemory(0);
	$t->is_soon($short, 0, "$kind: more memory ends the finding");
	idle_redis($kind);
}

set_maxmemory(16);
keeps_share(16, 'a lower maxmemory');
$t->is_soon($short, 1, 'brings the finding back');
my $position = position();
$t->apply("SELECT mlcache.set('huge', repeat('x', 3500000)), mlcache.set('small', 'x')");
is(join(', ', sort map { "$_->{op} $_->{key}" } events($position)), 'delete huge, set small',
	'a value above the share is left out of its event');
$t->apply("SELECT mlcache.delete('huge')");
is($t->sql("SELECT severity FROM mlcache.health() WHERE finding = '$finding'"), 'info', 'the finding raises no alert');
like($t->sql("SELECT advice FROM mlcache.health() WHERE finding = '$finding'"),
	qr/^If consumers get gaps, raise Redis' maxmemory/, 'the advice is not a lower count, which would outlast the wide rows');

# The library's memory is lost, as in a restart, a failover or an upgrade.
sub reload
{
	return reconnect(sub { $redis->command(qw(FUNCTION FLUSH)) });
}

# Only XADD and XTRIM are left for the stream, and only CONFIG GET tells maxmemory.
$redis->command(qw(ACL SETUSER few on >secret ~* &* +@all -xlen -xinfo -memory -info));
set_maxmemory(0);
$t->wait_for('its end', sub { !$t->sql($short) });
$t->sql("CREATE USER MAPPING FOR PUBLIC SERVER redis OPTIONS (username 'few', password 'secret')");
$t->wait_for('the login', sub { $redis->command(qw(CLIENT LIST)) =~ /:relay:.* user=few/ });
change(100);
my ($last_id, $state) = (position(), 'mlc:state:' . $t->ns);
$t->wait_for('the copy of the ledger', sub { $redis->command('HGET', $state, 'stream ledger') =~ /"$last_id"/ });
reload();
set_maxmemory(24);
keeps_share(24, 'under a narrow ACL a new library knows the events before it');
change(200);
keeps_share(24, 'and new ones keep to the share');
$t->is_soon($short, 1, 'CONFIG GET has told maxmemory');
is(join(' ', grep { /^(xlen|xinfo|memory)/ } map { +{@$_}->{object} } @{ $redis->command(qw(ACL LOG 100)) }), '',
	'Redis has refused none of the other commands');

my $errors = 'SELECT last_error FROM mlcache.stat_servers';
$redis->command(qw(ACL SETUSER few -xtrim));
set_maxmemory(20);
$t->ok_soon(sub { $t->sql($errors) =~ /ACL|user executing/ }, 'without XTRIM a lower maxmemory is an error');
reconnect(sub { $redis->command(qw(ACL SETUSER few +xtrim)) });
keeps_share(20, 'until that right is granted');
set_maxmemory(0);

# ---------- the relay's memory ----------

# The kinds of event that the statement makes, and how many there are.
sub outcome
{
	my ($sql) = @_;
	my $from = position();

	$t->apply($sql);
	my @ops = map { $_->{op} } events($from);
	my %seen = map { $_ => 1 } @ops;

	return join ' ', sort(keys %seen), scalar @ops;
}

$t->set_relay_conf('mlcache.relay_work_mem = 2MB');
is(outcome('UPDATE article SET n = 0 WHERE id <= 15'), 'update 15', 'unchanged values that fit are all there');
is(outcome('UPDATE article SET n = 1 WHERE id <= 60'), 'invalidate update 60', 'the others are left out');
is( outcome(
		"BEGIN; UPDATE article SET n = 2 WHERE id <= 18; UPDATE article SET body = body || 'x' WHERE id BETWEEN 101 AND 115; COMMIT"),
	'invalidate update 33', 'they make room for changed ones');
is(outcome("UPDATE article SET body = body || 'x' WHERE id <= 60"), 'truncate 1', 'too many of those purge');

$t->sql("DELETE FROM article WHERE id > 60; SELECT mlcache.detach('article')");
$t->sql("SELECT mlcache.attach('article', 'copy:{id}', action => 'replicate')");
$t->quiesce;
is(outcome('UPDATE article SET n = 77'), 'refresh replicate 60', 'replicate has them loaded');
$t->is_soon(sub { scalar grep { ($_ // '') =~ /"n":77/ } @{ $redis->command('MGET', map { "copy:$_" } 1 .. 60) } },
	60, 'so that all rows are there');
$t->stop;
done_testing();
