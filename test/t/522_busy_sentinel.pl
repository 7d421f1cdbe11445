# The manual's recipes on a busy day, with Sentinel.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcBusyDay;
use Test::More;

MlcBusyDay->new('sentinel')->run;
done_testing();
