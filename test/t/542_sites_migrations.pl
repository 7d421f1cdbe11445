# Types, defaults and keys that change at one site after the other.
use strict;
use warnings;
use FindBin;

exec "$FindBin::RealBin/../sites", "--migrations"
  or die "could not run it: $!";
