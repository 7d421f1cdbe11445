# Sites with tables of all kinds, and DDL at one after the other.
use strict;
use warnings;
use FindBin;

exec "$FindBin::RealBin/../sites", "--schema"
  or die "could not run it: $!";
