# Random slow reads beside writers (test/history/rechecks.py), with a ring that is far too small.
# Every cached read is one that a plain read could have given.  Without a safeguard, some read is not.
#
# MLC_HISTORY_SEED chooses other changes and reads.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my $history = "$FindBin::RealBin/../history";
my $node = MlcTest->new_node('primary', <<'CONF');
mlcache.l1_size = 1MB
deadlock_timeout = 50ms
log_statement = none
jit = off
CONF

$node->start;

sub sql { my ($text) = @_; return $node->safe_psql('postgres', $text) }

sub history
{
	my ($reads, @without) = @_;

	return join '', run_command([ $ENV{MLC_PYTHON} // '/usr/bin/python3', "$history/rechecks.py",
		$ENV{MLC_HISTORY_SEED} // 1, $reads, $node->connstr('postgres'), @without ]);
}

my $reads = MlcTest::LONG ? 15_000 : 2500;
my $kept;

sql('CREATE EXTENSION mlcache;' . slurp_file("$history/rechecks.sql"));

# How many a run keeps depends on the scheduler, so it is repeated until enough have been judged.
for (1 .. 4)
{
	like(history($reads), qr/\A\d+ reads were right$/, 'every read is right');
	$kept = sql("SELECT sum(rechecked) FROM mlcache.stat_results WHERE query !~ 'flood'");
	last if $kept > $reads / 10;
}
cmp_ok($kept, '>', $reads / 10, 'rechecks have kept many');

sql('ALTER DATABASE postgres SET mlcache.result_verify = 1');
like(history($reads / 2), qr/\A\d+ reads were right$/, 'every read of a dry run is right');
note sql('TABLE mlcache.stat_result_verify');
is(sql('SELECT matches > 0, mismatches FROM mlcache.stat_result_verify'), 't|0', 'and it raises no alarm');
sql('ALTER DATABASE postgres RESET mlcache.result_verify');

for my $safeguard (MlcTest::LONG ? qw(old-row arms correlated ties combined nullable once under-way snapshot gap required omitted) : ())
{
	like(history(200_000, "recheck-$safeguard"), qr/AssertionError: wrong read/, "without recheck-$safeguard, a read is wrong");
	$node->restart;
	sql("ROLLBACK PREPARED '$_'") for split /\n/, sql('SELECT gid FROM pg_prepared_xacts');
}
if (MlcTest::LONG)
{
	history(20_000, 'execstate-computed');
	MlcWait::wait_for('the crash', sub { slurp_file($node->logfile) =~ /terminated by signal/ });
	like(slurp_file($node->logfile), qr/terminated by signal 11/, 'without execstate-computed, a late leader crashes');
	$node->stop('immediate', fail_ok => 1);
}
done_testing();
