# Under load, a master of a Redis Cluster is not told of the batches that have none of its keys.
# A standby fills nothing there meanwhile, and has it told again.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;
use Time::HiRes qw(time);

my $t = MlcTest->new('cluster_waivers', no_deadline => 1, no_tables => 1, cluster => { replicas => 0 },
	conf => "mlcache.l1_size = 0\nfsync = off");
my $cluster = $t->redis;
my $busy = $cluster->owner($cluster->slot('t:1'));
my $idle = $cluster->other_master('t:1');
my ($unread, $unchanged) = grep { $cluster->owner($cluster->slot($_)) == $idle } map { "t:$_" } 2 .. 30;

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE t (id int PRIMARY KEY, n int);
INSERT INTO t SELECT generate_series(1, 30), 0;
SELECT mlcache.attach('t', key => 't:{id}');
SQL
$t->wait_applied;

my $standby = $t->new_standby('cluster_waivers_standby');

# Each is a batch of its own.
sub commit
{
	my ($count) = @_;

	return $t->sql("SET mlcache.synchronous_apply = on;\n" . "UPDATE t SET n = n + 1 WHERE id = 1;\n" x $count
		  . 'SELECT mlcache.last_commit_version()');
}

sub is_waived
{
	my $answer = $idle->command('FCALL', 'mlc_get', 1, $unread, 'look', 1, $t->ns);

	return $answer->[0] eq 'lease' && $answer->[2] eq 'f' x 24 ? 1 : 0;
}

sub publications { return ($_[0]->info('commandstats', 'cmdstat_hset') =~ /^calls=(\d+)/)[0] }
sub state_of { return $_[0]->command('FCALL', 'mlc_state', 0, $t->ns) }
sub source { return $standby->safe_psql('postgres', "SELECT mlcache.get('$_[0]') \\gset\nSELECT source FROM mlcache.last_read()") }

# ---------- a waiver comes and goes with the load ----------

$t->ok_soon(sub { commit(60); is_waived() }, 'a master gives a waiver when batches are frequent');
$t->is_soon(\&is_waived, 0, 'which ends when they are rare');

# From here on the relay takes one batch a second for many.
$t->set_relay_fault('relay-waiver-count=skip');
$t->wait_for('a waiver', sub { commit(1); is_waived() });

my $began = time;
my @before = map { publications($_) } $busy, $idle;
my $version = commit(200);
my @told = map { publications($_) - shift @before } $busy, $idle;
my $pauses = (time - $began) / 0.05;

cmp_ok($told[0], '>=', 200, 'the master of a key is told of each batch');
cmp_ok($told[1], '<=', 1.1 * $pauses + 5, 'another only once in each pause between publications of progress');
$t->ok_soon(sub { state_of($idle)->[1] ge $version }, 'it still learns what is applied');

# ---------- a new relay ----------

my $position = $t->log_position;

$t->wait_for('a fill', sub { $t->fill_key($unchanged) =~ /^(ok|hit)$/ });
$t->sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'mlcache relay'");
$t->wait_log(qr/:$idle->{port}" is armed/, $position);
$t->wait_applied;
is($t->look_up($unchanged), $t->row($unchanged), 'a new relay arms the master anew, and keeps its entries');

$t->set_relay_fault('relay-waiver-count=skip');

# ---------- a key moves to a master that has not heard of its removal ----------

$t->wait_for('a waiver', sub { commit(1); is_waived() });
$t->node->wait_for_catchup($standby);
$standby->safe_psql('postgres', 'SELECT pg_wal_replay_pause()');
$t->wait_for('the pause', sub { $standby->safe_psql('postgres', 'SELECT pg_get_wal_replay_pause_state()') eq 'paused' });

my $holder = $t->hold('relay-before-applied');

$t->set_relay_fault('relay-waiver-count=skip', 'relay-before-applied=wait');
$t->sql('UPDATE t SET n = -1 WHERE id = 1');
$t->wait_held('relay-before-applied');
$cluster->move_slot($cluster->slot('t:1'), $idle);
is(source('t:1'), 'row', 'a standby that lacks the change reads its own row');
$holder->quit;
$t->wait_applied;
is($t->sql("SELECT mlcache.get('t:1')"), $t->row('t:1'), 'and has not cached it');

# ---------- the standby has asked to be told ----------

$standby->safe_psql('postgres', 'SELECT pg_wal_replay_resume()');
$t->ok_soon(sub { commit(1); !is_waived() }, 'the master ends its waiver');
$t->is_soon(sub { commit(1); $t->node->wait_for_catchup($standby); source('t:1') }, 'load', 'and the standby fills');

$standby->stop;
$t->stop;
done_testing();
