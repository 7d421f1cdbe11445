# What a site refuses and audits from the moment that it is named.
use strict;
use warnings;
use FindBin;

exec "$FindBin::RealBin/../sites", "--naming"
  or die "could not run it: $!";
