# The random reads of 362 and 395 on a standby, whose ring is far too small and whose WAL reader falls
# behind, and through its crash and promotion.  Without a rule, some read is wrong.
#
# Only 397 sees a delta that a promotion overtakes.  Its count was right when the statement began,
# and a history has to accept that.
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

my $primary = MlcRandomReads::start('mlcache.standby_rows = on', 'wal_keep_size = 1GB');
my $standby = MlcRandomReads::add_standby();
my $reads = MlcTest::LONG ? 3000 : 600;
my @always = qw(delta-account delta-costs delta-lock-timeout);

MlcRandomReads::right_and_verified($reads, 'rechecked') if MlcTest::LONG;
$primary->safe_psql('postgres', 'ALTER DATABASE postgres SET mlcache.result_incremental = on');
MlcRandomReads::right_and_verified($reads, 'maintained', @always);

# Without the worker the readers themselves read the WAL, and so their safeguards count.
$standby->restart;
MlcRandomReads::wrong_without($_, 'results-worker', @always) for MlcTest::LONG
  ? qw(standby-whole standby-savepoint standby-catch-up standby-subxip standby-own-ring standby-position standby-magic)
  : ();

local $ENV{MLC_FAILOVER} = 1;
like(MlcRandomReads::play($reads, @always), qr/\A\d+ reads were right$/, 'every read is right through a crash and a promotion');
is(join(',', slurp_file($standby->logfile) =~ /(terminated by signal \d+|selected new timeline)/g),
	'terminated by signal 9,selected new timeline', 'each has happened once');
done_testing();
