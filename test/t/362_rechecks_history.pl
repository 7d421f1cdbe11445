# Random slow reads beside writers (test/t/history/rechecks.py), with a ring that is far too small.
# Every cached read is one that a plain read could have given.  Without a safeguard, some read is not.
#
# MLC_HISTORY_SEED chooses other changes and reads.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcRandomReads;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = MlcRandomReads::start();

MlcRandomReads::right_and_verified(MlcTest::LONG ? 15_000 : 2500, 'rechecked');
if (MlcTest::LONG)
{
	MlcRandomReads::wrong_without("recheck-$_") for qw(old-row arms correlated ties combined nullable once under-way snapshot gap required omitted);
	MlcRandomReads::play(20_000, 'execstate-computed');
	MlcWait::wait_for('the crash', sub { slurp_file($node->logfile) =~ /terminated by signal/ });
	like(slurp_file($node->logfile), qr/terminated by signal 11/, 'without execstate-computed, a late leader crashes');
	$node->stop('immediate', fail_ok => 1);
}
done_testing();
