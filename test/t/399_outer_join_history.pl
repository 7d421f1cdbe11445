# Random aggregates over outer joins, beside writers of both sides, on a primary and on a standby.
# Every maintained read is one that a plain read could have given.  Without a rule, some is not.
#
# MLC_HISTORY_SEED chooses other changes and reads.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcRandomReads;
use MlcTest;
use Test::More;

MlcRandomReads::start('mlcache.result_incremental = on', 'mlcache.standby_rows = on', 'wal_keep_size = 1GB');
local $ENV{MLC_QUERIES} = 'OuterJoin';

my $reads = MlcTest::LONG ? 4800 : 300;
my @always = qw(delta-account delta-costs delta-lock-timeout);

for my $server (qw(primary standby))
{
	MlcRandomReads::add_standby() if $server eq 'standby';
	{
		# Nobody writes to "quiet", and no condition rejects NULLs, so each delta is of an optional side.
		local $ENV{MLC_NEEDED} = '^SELECT \S+ k, count.*FROM quiet p LEFT JOIN \w+ q ON [^J]* WHERE true GROUP';

		MlcRandomReads::right_and_counted($reads / 3, 'maintained', @always);
	}

	# The short run leaves these to the standby, which computes the same deltas.
	next if $server eq 'primary' && !MlcTest::LONG;
	like(MlcRandomReads::play($reads, @always), qr/\A\d+ reads were right$/, "on the $server, so is every read of any outer join");
	MlcRandomReads::wrong_without("delta-$_", @always) for MlcTest::LONG ? qw(null-row pairs partner-policies) : ();
}
done_testing();
