# The manual's recipes on a busy day, with two Redis servers.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcBusyDay;
use Test::More;

MlcBusyDay->new('two servers')->run;
done_testing();
