# Five sites under traffic, partitions and kills.
use strict;
use warnings;
use FindBin;

exec "$FindBin::RealBin/../sites", "--faults"
  or die "could not run it: $!";
