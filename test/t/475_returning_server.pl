# A server that returns is caught up if that is quick, and else purged between the batches of the others.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use MlcTest;
use Test::More;

my $t = MlcKeys->new('returning', conf => "mlcache.delete_delays = ''");
my $single = MlcRedis->new('returning-single')->start;
my $cluster = MlcCluster->new('returning-cluster', replicas => 0)->start;
my %redis = (single => $single, cluster => $cluster);

$t->sql(<<"SQL");
CREATE SERVER single FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $single->url ]}', $TIMEOUTS);
CREATE SERVER cluster FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $cluster->url ]}', cluster 'true', arming_timeout '0', $TIMEOUTS);
CREATE TABLE item (id int PRIMARY KEY, n int);
CREATE TABLE fence (n int);
CREATE TABLE bulk (id int);
ALTER TABLE bulk REPLICA IDENTITY FULL;
CREATE TABLE valued (id int PRIMARY KEY);
SELECT mlcache.attach('valued', 'valued:{id}', action => 'update', servers => '{redis}');
INSERT INTO item VALUES (1, 0), (2, 0), (3, 0);
SELECT mlcache.attach('item', 'item:{id}', action => 'delete'), mlcache.attach('bulk', 'bulk:{id}', servers => '{redis}');
SQL
$t->wait_armed($_) for qw(redis single cluster);

# No server is set aside, so what the first has applied, the others have too.
$t->set_relay_fault('relay-aside=skip');

# Rows 1 and 3 change while both are away; a transaction that spans the absence writes row 3.
sub absence
{
	my ($table, $rows) = @_;
	my $spanning = $t->node->background_psql('postgres');

	$t->apply("SELECT mlcache.invalidate('fence')");
	$spanning->query_safe('BEGIN; UPDATE item SET n = n + 1 WHERE id = 3');
	$t->apply("CHECKPOINT; SELECT mlcache.invalidate('fence')");
	for my $name (keys %redis)
	{
		$redis{$name}->command('SET', "item:$_", 'old') for 1 .. 3;
		$t->sql("SELECT mlcache.pause('$name')");
		$t->wait_state('paused', $name);
	}
	$spanning->query_safe('COMMIT');
	$spanning->quit;
	$t->sql("INSERT INTO $table SELECT $_ * $rows + generate_series(1, $rows)") for 1 .. 6;
	$t->put('item:1');
	$t->sql('UPDATE item SET n = n + 1 WHERE id = 1');
	$t->wait_for('the first server', sub { !$t->present('item:1') });
	return;
}

sub entries
{
	my ($name) = @_;

	# One that is caught up stays armed meanwhile.
	$t->wait_armed($name);
	$t->wait_applied;
	return join ',', grep { $redis{$name}->command('EXISTS', "item:$_") } 1 .. 3;
}

absence('bulk', 10);
$t->sql("SELECT mlcache.resume('$_')") for keys %redis;
is(entries($_), '2', "$_ is caught up after a few changes") for sort keys %redis;

absence('valued', 13_000);
$t->sql("SELECT mlcache.resume('$_')") for keys %redis;
is(entries($_), '2', "$_ is caught up if the others wait about a second") for sort keys %redis;

# From here on, each change counts as ten.
$t->set_relay_fault('relay-aside=skip', 'rewind-slow-sending=skip');
$t->sql('TRUNCATE valued');
absence('valued', 13_000);
$t->sql("SELECT mlcache.resume('$_')") for keys %redis;
is(entries('single'), '', 'values take longer, so fewer of them make a purge');
$t->wait_armed('cluster');

# Enough keys for several slices of a scan.
my $populate = q{for i = 1, ARGV[1] do redis.call('SET', '{' .. KEYS[1] .. '}' .. i, '') end};

$single->command('EVAL', $populate, 1, 'filler', 400_000);
$cluster->owner($cluster->slot('filler'))->command('EVAL', $populate, 1, 'filler', 400_000);
absence('bulk', 45_000);
for my $name (sort keys %redis)
{
	my $position = $t->log_position;
	my $holder = $t->hold('relay-purge');

	$t->set_relay_fault('relay-aside=skip', 'rewind-slow-sending=skip', 'relay-purge=wait', 'relay-before-applied=wait');
	$t->sql("SELECT mlcache.resume('$name')");
	$t->wait_held('relay-purge');
	$t->put('item:1');
	$t->sql('UPDATE item SET n = n + 1 WHERE id = 1');

	my $delivery = $t->hold('relay-before-applied');

	$holder->quit;
	$t->wait_held('relay-before-applied');
	is($t->present('item:1') . $t->count_log(qr/server "$name\S*" is connected/, $position),
		'0', "the first server gets its changes while $name is purged");
	$delivery->quit;
	is(entries($name), '', '...which has missed too many to be caught up');
	ok($t->count_log(qr/is purged\n.*would hold up the other servers/, $position), '...as the log says');
}

# Two masters are giving hash slots away.  One loses its data, so the other is purged too, in slices.
if (MlcTest::LONG)
{
	my $large = $cluster->owner($cluster->slot('filler'));
	my ($flushed, $to) = grep { $_ != $large } $cluster->masters;
	my $position = $t->log_position;
	my $logged = sub { qr/:$_[0]{port}" is $_[1]/ };

	$cluster->move_keys($cluster->first_slot($_), $to) for $large, $flushed;
	$flushed->command('FLUSHALL');
	$t->wait_log(qr/waits for its hash slots/, $position);
	$cluster->settle;
	$t->wait_log($logged->($large, 'purged'), $position);
	$t->wait_armed('cluster');
	is($t->count_log($logged->($large, 'purged'), $position), 1, 'masters do not have each other purged in turn');
}

# The slot holds so much WAL that reading it takes longer than a scan.
$t->set_relay_fault('relay-aside=skip', 'rewind-slow-reading=skip');
absence('fence', 40_000);

my $holder = $t->hold('relay-purge');

$t->set_relay_fault('relay-aside=skip', 'rewind-slow-reading=skip', 'relay-purge=wait');
$t->sql("SELECT mlcache.resume('single')");
$t->ok_soon(sub { $t->is_held('relay-purge') }, 'much WAL makes a purge, even if few changes are in it');

my $events = "SELECT events FROM mlcache.stat_rules WHERE key = 'item:{id}'";
my $before = $t->sql($events);

$t->sql('UPDATE item SET n = n + 1 WHERE id = 1');
$holder->quit;
is(entries('single'), '', '...which removes the entries');
is($t->sql($events) - $before, 1, '...in one piece, so that nothing is decoded twice');

$t->stop;
$_->stop for values %redis;
done_testing();
