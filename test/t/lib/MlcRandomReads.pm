# MlcRandomReads.pm
#	  Runs test/t/history/rechecks.py on a server whose ring is far too small.
package MlcRandomReads;

use strict;
use warnings;
use FindBin;
use MlcNode;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my $history = "$FindBin::RealBin/history";
my ($node, $reader);

sub sql { my ($text) = @_; return $node->safe_psql('postgres', $text) }
sub of_reader { my ($text) = @_; return $reader->safe_psql('postgres', "SET mlcache.result_cache = off; $text") }

sub start
{
	my (@settings) = @_;

	$reader = $node = MlcTest->new_node('primary',
		join "\n", 'mlcache.l1_size = 1MB', 'deadlock_timeout = 50ms', 'log_statement = none', 'jit = off', @settings);
	$node->start;
	sql('CREATE EXTENSION mlcache;' . slurp_file("$history/rechecks.sql"));
	return $node;
}

# From now on the reads go to a standby.
sub add_standby
{
	$node->backup('backup');
	$reader = MlcNode->new('standby');
	$reader->init_from_backup($node, 'backup', has_streaming => 1);
	$reader->append_conf('postgresql.conf', "hot_standby_feedback = on\nmax_standby_streaming_delay = -1\nwal_retrieve_retry_interval = 50ms");
	$reader->start;
	return $reader;
}

# Returns what the script has printed.
sub play
{
	my ($reads, @without) = @_;

	local $ENV{MLC_STANDBY} = $reader == $node ? '' : $reader->connstr('postgres');

	$node->wait_for_catchup($reader) if $reader != $node;
	return join '', run_command([ $ENV{MLC_PYTHON} // '/usr/bin/python3', "$history/rechecks.py",
		$ENV{MLC_HISTORY_SEED} // 1, $reads, $node->connstr('postgres'), @without ]);
}

# $counter is the column of mlcache.stat_results that must count a tenth of the reads.
sub right_and_counted
{
	my ($reads, $counter, @without) = @_;
	my $kept;

	# How many a run keeps depends on the scheduler, so it is repeated until enough have been judged.
	for (1 .. 4)
	{
		like(play($reads, @without), qr/\A\d+ reads were right$/, 'every read is right');
		$kept = of_reader("SELECT sum($counter) FROM mlcache.stat_results WHERE query !~ 'flood'");
		last if $kept > $reads / 10;
	}
	cmp_ok($kept, '>', $reads / 10, "many were $counter");
	note "$kept were $counter";
	return;
}

# The same, and then a dry run.
sub right_and_verified
{
	my ($reads, $counter, @without) = @_;

	right_and_counted($reads, $counter, @without);
	sql('ALTER DATABASE postgres SET mlcache.result_verify = 1');
	like(play($reads / 2, @without), qr/\A\d+ reads were right$/, 'every read of a dry run is right');
	note of_reader('TABLE mlcache.stat_result_verify');
	is(of_reader('SELECT matches > 0, mismatches FROM mlcache.stat_result_verify'), 't|0', 'and it raises no alarm');
	sql('ALTER DATABASE postgres RESET mlcache.result_verify');
	return;
}

sub wrong_without
{
	my (@without) = @_;

	like(play(200_000, @without), qr/AssertionError: wrong read/, "without $without[0], a read is wrong");
	$node->restart;
	$reader->restart if $reader != $node;
	sql("ROLLBACK PREPARED '$_'") for split /\n/, sql('SELECT gid FROM pg_prepared_xacts');
	return;
}

1;
