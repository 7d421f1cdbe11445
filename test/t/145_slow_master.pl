# A master of a cluster that always answers late is set aside over each batch,
# and gets that batch once more.  This must come to an end.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IPC::Run;
use MlcTest;
use Test::More;

my $t = MlcTest->new('slow_master', no_refill => 1, no_tables => 1, cluster => {});
my ($slow) = $t->redis->masters;

$t->sql('CREATE TABLE a (id int PRIMARY KEY)');
$t->sql("SELECT mlcache.attach('a', key => 'a:{id}', action => 'replicate')");
$t->wait_armed;

# Redis takes a command of each client in turn, and those of these take 100 ms.
my $busy = q{
	local function now() local time = redis.call('TIME') return time[1] + time[2] / 1e6 end
	local began = now()
	while now() < began + 0.1 do end};
my @hogs = map {
	IPC::Run::start([ $ENV{MLC_REDIS_CLI}, '-p', $slow->{port}, '-r', 600, 'EVAL', $busy, 0 ], '>', '/dev/null')
} 1 .. 2;
$t->wait_for('a busy master', sub { $slow->command('INFO', 'commandstats') =~ /cmdstat_eval:/ });

for my $turn (1 .. 3)
{
	is($t->sql("INSERT INTO a SELECT 1000 * $turn + generate_series(1, 1000);"
		  . " SELECT mlcache.wait_applied(mlcache.last_commit_version(), '$PATIENCE s')"),
		't', "batch $turn is applied");
}
$_->kill_kill for @hogs;
$t->stop;
done_testing();
