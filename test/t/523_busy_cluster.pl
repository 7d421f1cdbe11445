# The manual's recipes on a busy day, with a Redis Cluster.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcBusyDay;
use Test::More;

MlcBusyDay->new('cluster')->run;
done_testing();
