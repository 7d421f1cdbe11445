# Sites that join, leave and are given up.
use strict;
use warnings;
use FindBin;

exec "$FindBin::RealBin/../sites", "--members"
  or die "could not run it: $!";
