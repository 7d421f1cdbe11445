# Large values in a Redis Cluster.  A master that is busy with one must not be
# taken for silent, since it would then be sent the value again and again.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('large_cluster', no_refill => 1, no_tables => 1, cluster => {},
	conf => 'mlcache.relay_work_mem = 256MB');
my $redis = $t->redis;

$_->command(qw(CONFIG SET cluster-node-timeout 120000 busy-reply-threshold 120000)) for $redis->running;
$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE doc (id int PRIMARY KEY, body text);
SELECT mlcache.attach('doc', key => 'doc:{id}', action => 'replicate');
SQL
$t->wait_applied;
$t->sql("INSERT INTO doc VALUES (1, repeat('x', 60000000))");
$t->wait_applied;
is($redis->command('STRLEN', 'doc:1'), 60000018, 'sixty megabytes are delivered');

# One master has told its limit already, so there the relay must learn the new one.
$_->command(qw(CONFIG SET proto-max-bulk-len 1mb)) for $redis->running;
$t->sql("BEGIN; DELETE FROM doc; INSERT INTO doc SELECT g, repeat('x', g % 2 * 2000000) FROM generate_series(1, 8) g; COMMIT");
$t->wait_applied;
is(join('', map { $redis->command('EXISTS', "doc:$_") } 1 .. 8), '01010101', 'only the large rows are left out');
is($t->sql("SELECT string_agg(subject, ' ' ORDER BY subject) FROM mlcache.health() WHERE finding = 'value not cached'"),
	'doc:1 doc:3 doc:5 doc:7', 'health() names them');

# The batch is decoded again for a master that fails over it.  The others are not sent it again.
my ($id) = grep { $redis->owner($redis->slot("doc:$_")) != $redis->owner($redis->slot('doc:1')) } 11 .. 30;
my $holder = $t->hold('relay-before-applying');

$t->set_relay_fault('relay-aside=skip', 'relay-before-applying=wait');
$t->sql("BEGIN; DELETE FROM doc WHERE id = 1; INSERT INTO doc VALUES ($id, repeat('x', 2000000)); COMMIT");
$t->wait_held('relay-before-applying');
$redis->owner($redis->slot('doc:1'))->command(qw(CLIENT KILL TYPE normal));
$holder->quit;
$t->wait_applied;
is($t->sql("SELECT count(*) FROM mlcache.health() WHERE finding = 'value not cached' AND subject = 'doc:$id'"), 1,
	'also after their batch has come again for another master');

$t->stop;
done_testing();
