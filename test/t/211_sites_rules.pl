# How the concurrent changes of sites come together.
use strict;
use warnings;
use FindBin;

exec "$FindBin::RealBin/../sites", "--rules"
  or die "could not run it: $!";
