# A value that Redis cannot take costs its own entry and nothing else, and
# health() names its key.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('large_values', no_refill => 1, no_tables => 1, server => "stream '100'");
my $redis = $t->redis;

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE doc (id int PRIMARY KEY, body text);
CREATE TABLE page (LIKE doc INCLUDING ALL);
SELECT mlcache.attach('doc', key => 'doc:{id}', action => 'replicate');
SELECT mlcache.attach('page', key => 'page:{id}', action => 'refresh');
SQL
$t->wait_applied;

sub finding
{
	return $t->sql("SELECT detail FROM mlcache.health() WHERE finding = 'value not cached' AND subject = '$_[0]'");
}

# A relay remembers what it has learnt about a server.
sub new_relay
{
	my $pid = $t->running_relay;

	$t->quiesce;
	$t->sql("SELECT pg_terminate_backend($pid)");
	$t->wait_for('its end', sub { !kill 0, $pid });
	$t->wait_applied;
}

# Row 1 grows to so many bytes in the transaction that changes row 2.
sub is_left_out
{
	my ($bytes, $reason, $name) = @_;

	$t->sql("UPDATE doc SET body = 'small'");
	$t->wait_applied;
	is(finding('doc:1'), '', "$name: a change that fits ends the finding");
	$t->sql("UPDATE doc SET body = CASE id WHEN 1 THEN repeat('x', $bytes) ELSE 'next' END");
	$t->wait_applied;
	is($redis->command('EXISTS', 'doc:1'), 0, "$name: the old entry is removed");
	like($redis->command('GET', 'doc:2'), qr/next/, "$name: the other row is delivered");
	like(finding('doc:1'), $reason, "$name: health() gives the reason");
}

sub reads_go_on
{
	my ($name) = @_;

	is($t->sql(<<"SQL"), "1500018\n0\nt\n0", "$name: get and fetch answer");
SELECT length(mlcache.get('doc:1'));
SELECT count(*) FROM mlcache.get('doc:2') g, LATERAL (SELECT g, * FROM mlcache.last_read()) r WHERE source = 'row';
SELECT length(mlcache.fetch('$name', 'SELECT repeat(''x'', 1400000)', ttl => '1 h')::text) > 1400000;
SELECT count(*) - 1 FROM mlcache.health() WHERE subject = '$name';
SQL
	$t->wait_for('the lease to end', sub { !$redis->command('EXISTS', 'mlc:{doc:1}') });
}

# ---------- large, and within all limits ----------

$t->sql("INSERT INTO doc VALUES (1, repeat('x', 10000000)), (2, 'small')");
$t->wait_applied;
is($redis->command('STRLEN', 'doc:1'), 10000018, 'ten megabytes are delivered');
$redis->command('DEL', 'mlc:events');

# ---------- limits that Redis tells ----------

for ([ 'maxmemory', '20mb', 0, 11000000 ], [ 'client-query-buffer-limit', '1mb', '1gb', 1500000 ],
	[ 'proto-max-bulk-len', '1mb', '1mb', 1500000 ])
{
	my ($name, $limit, $afterwards, $bytes) = @$_;

	$redis->command('CONFIG', 'SET', $name, $limit);
	new_relay();
	is_left_out($bytes, qr/$name/, $name);
	is($t->stat('errors'), 0, "$name: no connection is lost");
	if ($name eq 'client-query-buffer-limit')
	{
		$redis->command(split ' ', $t->sql("SELECT substring(advice FROM 'CONFIG .*') FROM mlcache.health() WHERE subject = 'doc:1'"));
		new_relay();
		$t->sql("UPDATE doc SET body = repeat('y', $bytes) WHERE id = 1");
		$t->wait_applied;
		is(finding('doc:1'), '', "$name: after the advice, the row's next change ends the finding");
	}
	$redis->command('CONFIG', 'SET', $name, $afterwards);
}
ok((grep { "@{$_->[1]}" =~ /^op invalidate key doc:1 / }
		@{ $redis->command('XREVRANGE', 'mlc:events', '+', '-', 'COUNT', 2) }),
	'the stream tells of a removal');
reads_go_on('told');

$t->sql("SELECT mlcache.set('free', 'small')");
$t->wait_applied;
$t->sql("SELECT mlcache.set('free', repeat('x', 1500000)); INSERT INTO page VALUES (1, repeat('x', 1500000))");
$t->wait_applied;
is($redis->command('EXISTS', 'free'), 0, 'set: the old value is removed');
like(finding('free'), qr/proto-max-bulk-len/, 'set: health() gives the reason');
unlike($t->sql('SELECT mlcache.report()'), qr/"free"/, '...while the report does not name the key');
$t->wait_for('the reload to be left out', sub { finding('page:1') =~ /proto-max-bulk-len/ });
is($t->stat('errors'), 0, 'set and refresh lose no connection');

$t->wait_log(qr/"alert":"value not cached","state":"begin"/);
is($t->count_log(qr/mlcache alert.*doc:1/), 0, 'the alert, which anybody may hear, names no key');

# ---------- limits that Redis does not tell, as hosted ones do not ----------

$redis->command(qw(ACL SETUSER default -config|get));
new_relay();
is_left_out(1500000, qr/invalid bulk length/, 'hidden bulk length');
reads_go_on('hidden');

$redis->command(qw(CONFIG SET proto-max-bulk-len 512mb client-query-buffer-limit 1mb));
new_relay();
is_left_out(1500000, qr/did not take/, 'hidden query buffer');

$redis->command(qw(CONFIG SET client-query-buffer-limit 1gb maxmemory 8mb));
new_relay();
is_left_out(9000000, qr/OOM/, 'hidden maxmemory');
$redis->command(qw(CONFIG SET maxmemory 0));

# ---------- our own limit ----------

$t->set_relay_conf("mlcache.max_value_size = '1 kB'");
is_left_out(2000, qr/max_value_size/, 'max_value_size');
$t->sql("INSERT INTO doc SELECT g, repeat('x', 2000) FROM generate_series(10, 100) g");
$t->wait_applied;
my $count = "SELECT count(*) FROM mlcache.health() WHERE subject LIKE 'doc:%'";
is($t->sql($count), 8, 'the list of keys is bounded');
$t->sql('TRUNCATE doc');
$t->wait_applied;
is($t->sql($count), 0, 'findings go with their rows');

# ---------- times that Redis would refuse ----------

$t->sql(<<'SQL');
CREATE TABLE age (id int PRIMARY KEY);
SELECT mlcache.attach('age', key => 'age:{id}', action => 'replicate',
	ttl => '1000 years', negative_ttl => '1000 years', stale => '100000000 years');
INSERT INTO age VALUES (1), (2);
SQL
$t->wait_applied;
$t->sql('DELETE FROM age WHERE id = 2');
$t->wait_applied;
$t->sql("SELECT mlcache.get('age:3')");
is(sprintf('%.0f', $redis->command('TTL', $_) / 86400 / 366), 100, "$_ lives for 100 years")
  for 'age:1', 'mlc:mlc:{age:2}', 'mlc:{age:3}';
is($t->sql("INSERT INTO age VALUES (4); SELECT mlcache.wait_applied(mlcache.last_commit_version(), '100000000 years')"),
	't', 'a huge timeout does not overflow');

$t->stop;
done_testing();
