# Histories with synchronous_commit = off and commits that wait for the caches, under crashes of
# PostgreSQL and failovers of Redis.  No cache may show a commit that a crash has undone.
# Sentinel and a cluster are tried under MLC_LONG.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcHistory;
use MlcSentinel;
use MlcTest;
use Test::More;

my %rules = (eventual => "action => 'update'", strong => "consistency => 'strong'");
my $conf = <<'CONF';
max_connections = 100
synchronous_commit = off
wal_writer_delay = 10s
mlcache.synchronous_apply = on
mlcache.synchronous_apply_timeout = 200ms
CONF

# The relay stands still before the crash, so that only readers flush.
sub crash
{
	my ($t, $history) = @_;
	my $relay = $t->running_relay;
	my $holder = $t->hold('relay-turn');
	my $log = $t->log_position;

	$t->wait_held('relay-turn');
	$history->let_change(10);
	kill 'KILL', $relay;
	$t->wait_log(qr/database system is ready to accept connections/, $log);
	$holder->{run}->kill_kill;
	return;
}

sub run_histories
{
	my ($name, $lose_master, %options) = @_;
	my $t = MlcTest->new($name, no_deadline => 1, server => "timeout '1000'", no_tables => 1, terms => 1, conf => $conf, %options);
	my $history = MlcHistory->new($t);

	$t->sql('CREATE TABLE fence (n int)');
	$t->set_fault('relay-turn=wait');
	for my $model (sort keys %rules)
	{
		$history->begin($model, 18, rule => $rules{$model});
		for my $fault (\&crash, $lose_master, \&crash)
		{
			$history->let_change(100);
			$fault->($t, $history);
			$t->wait_armed;
		}
		$history->let_change(100);
		$history->is_sound("$name, $model", $history->finish(async => 1), writes => 300, sources => [qw(L2 load)]);
	}
	$t->stop;
	return;
}

run_histories('single', sub { $_[0]->redis->kill9; $_[0]->redis->start });

if (MlcTest::LONG)
{
	my $sentinels = MlcSentinel->new('set')->start(3);
	my $by_sentinel = sub {
		my ($t, $history) = @_;

		$t->redis->kill9;
		$t->{redis} = $sentinels->wait_master_is_not($t->redis);
		$history->redirect($t->redis);
	};
	my $in_cluster = sub {
		my ($t, $history) = @_;
		my $cluster = $t->redis;

		$cluster->fail_over($cluster->owner($cluster->slot($history->key(1))));
	};

	run_histories('sentinel', $by_sentinel, sentinel => $sentinels);
	run_histories('cluster', $in_cluster, cluster => { masters => 3, replicas => 2, seeds => 9 });
}

done_testing();
