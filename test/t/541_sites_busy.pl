# Sites beside busy rows, long transactions, autovacuum and missing privileges.
use strict;
use warnings;
use FindBin;

exec "$FindBin::RealBin/../sites", "--busy"
  or die "could not run it: $!";
