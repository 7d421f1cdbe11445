# A history of the result cache (test/t/history/results.py) on a primary, a standby and
# a cascading standby, which are killed and promoted.  Every cached read lies between
# the plain reads before and after it.  Without a safeguard, some read does not.
# Under mlcache.result_verify = 1 no read is wrong, and only a missing safeguard raises an alarm.
#
# MLC_HISTORY_SEED chooses other changes and reads.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IPC::Run;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my $history = "$FindBin::RealBin/history";
my $seed = $ENV{MLC_HISTORY_SEED} // 1;
my $hits = MlcTest::LONG ? 1000 : 50;
my $primary = MlcTest->new_node('primary', <<'CONF');
wal_level = replica
wal_keep_size = 1GB
wal_retrieve_retry_interval = 100ms
max_standby_streaming_delay = 100ms
jit = off
CONF

$primary->start;
$primary->safe_psql('postgres', 'CREATE EXTENSION mlcache;' . slurp_file("$history/results.sql"));
$primary->backup('backup');

sub standby_of
{
	my ($source, $name) = @_;
	my $node = MlcNode->new($name);

	$node->init_from_backup($primary, 'backup');
	$node->enable_streaming($source);
	$node->start;
	return $node;
}

my $standby = standby_of($primary, 'standby');
my $cascade = standby_of($standby, 'cascade');
my ($driver, $input, $output, $run);

# Each run has a seed of its own, since the ids of new rows come from it.
sub start_history
{
	($input, $output) = ('', '');
	$driver = IPC::Run::start(
		[ $ENV{MLC_PYTHON} // '/usr/bin/python3', "$history/results.py", "$seed." . ++$run, $primary->host, map { $_->port } @_ ],
		'<', \$input, '>', \$output);
}

sub has_ended
{
	$driver->pump_nb if $output eq '';
	return $output ne '' || !$driver->pumpable;
}

sub let_hit
{
	my ($when, @nodes) = @_;

	for my $node (@nodes)
	{
		my $first;
		my $has_hits = sub {
			my ($status, $now) = $node->run_script('postgres', 'SELECT hits FROM mlcache.stat_result_totals');

			die "$when: $output" if has_ended();
			return $status == 0 && $now >= ($first //= $now) + $hits;
		};

		ok(MlcNode::polling(sub { MlcWait::comes_true('hits', $has_hits) }), "$when, the " . $node->name . ' has hits');
	}
}

# The postmaster stays, and makes its shared memory anew.
sub kill_child
{
	my ($node) = @_;
	my $position = -s $node->logfile;

	kill 'KILL', $node->safe_psql('postgres', "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'");
	$node->wait_for_log(qr/ready to accept/, $position);
}

sub set_fault
{
	my ($fault) = @_;

	for my $node ($primary, $standby)
	{
		$node->append_conf('postgresql.conf', "mlcache.fault_points = '$fault'");
		$node->restart;
	}
}

if (MlcTest::LONG)
{
	for my $safeguard (qw(count-in snapshot own-writes new-snapshot counts savepoint prepared adopt catch-up untagged))
	{
		set_fault("results-$safeguard=skip");
		start_history($primary, $safeguard =~ /catch-up|untagged/ ? $standby : ());
		MlcWait::comes_true('a wrong read', \&has_ended);
		$driver->kill_kill;
		like($output, qr/AssertionError: wrong read/, "without results-$safeguard, a read is wrong");
		note $output =~ /(AssertionError: .*)/;
	}
	set_fault('');
}

sub has_alarm { return scalar grep { $_->safe_psql('postgres', 'SELECT mismatches FROM mlcache.stat_result_verify') } $primary, $standby }

$_->append_conf('postgresql.conf', 'mlcache.result_verify = 1') for $primary, $standby;
for my $safeguard ('counts', MlcTest::LONG ? qw(count-in snapshot own-writes prepared catch-up) : ())
{
	set_fault("results-$safeguard=skip");
	start_history($primary, $safeguard eq 'catch-up' ? $standby : ());
	ok(MlcWait::comes_true('an alarm', \&has_alarm), "without results-$safeguard, a dry run raises an alarm");
	ok(!has_ended(), '... and no read is wrong') or diag $output;
	$driver->kill_kill;
}
set_fault('');
start_history($primary, $standby);
let_hit('in a dry run', $primary, $standby);
$driver->finish;
like($output, qr/\A\d+ reads were right$/, 'every read of the dry run is right');
for my $node ($primary, $standby)
{
	note $node->safe_psql('postgres', 'TABLE mlcache.stat_result_verify');
	is($node->safe_psql('postgres', 'SELECT matches > runs / 2, mismatches FROM mlcache.stat_result_verify'),
		't|0', 'the ' . $node->name . ' has compared most, without an alarm');
	$node->append_conf('postgresql.conf', 'mlcache.result_verify = 0');
	$node->restart;
}

start_history($primary, $standby, $cascade);
let_hit('at first', $primary, $standby, $cascade);
for my $node ($primary, MlcTest::LONG ? ($standby, $cascade) : ())
{
	for my $kill (\&MlcNode::crash_postmaster, MlcTest::LONG ? \&kill_child : ())
	{
		$kill->($node);
		let_hit('after a kill of the ' . $node->name, $node, $cascade);
	}
}
$primary->stop('immediate');
$standby->promote;
let_hit('after the promotion', $standby, $cascade);
$driver->finish;
like($output, qr/\A\d+ reads were right$/, 'every read lies between the plain ones');
note $output;

$_->stop for $cascade, $standby;
unlike(slurp_file($_->logfile), qr/terminated by signal (?!9)|PANIC:/, 'the ' . $_->name . ' has not crashed by itself')
  for $primary, $standby, $cascade;
done_testing();
