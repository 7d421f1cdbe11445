# The manual's recipes on a busy day, with one Redis 10 ms away.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcBusyDay;
use Test::More;

MlcBusyDay->new('single')->run;
done_testing();
