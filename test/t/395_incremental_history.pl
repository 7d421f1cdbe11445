# Random aggregates and lists beside writers (test/t/history/rechecks.py), with a ring that is far too
# small.  Every maintained read is one that a plain read could have given.  Without a rule, some is not.
#
# MLC_HISTORY_SEED chooses other changes and reads.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcRandomReads;
use MlcTest;
use Test::More;

MlcRandomReads::start('mlcache.result_incremental = on');

my $reads = MlcTest::LONG ? 10_000 : 1500;
my @always = qw(delta-account delta-costs);

MlcRandomReads::right_and_verified($reads, 'maintained', @always);
MlcRandomReads::wrong_without("delta-$_", @always) for MlcTest::LONG
  ? qw(reader-snapshot stored-snapshot older-tick inexact gap missing-value cross-terms outer-join policies column-map
	empty-group null-sum scale key-text extreme nan result-tags)
  : ();
done_testing();
