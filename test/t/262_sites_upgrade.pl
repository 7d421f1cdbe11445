# A site with outdated SQL objects loses nothing, and catches up after its update.
use strict;
use warnings;
use FindBin;

exec "$FindBin::RealBin/../sites", "--upgrade"
  or die "could not run it: $!";
