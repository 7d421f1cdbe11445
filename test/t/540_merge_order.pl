# Write-back rejects nothing because of its own order, and gets busy rows.
use strict;
use warnings;
use FindBin;

exec "$FindBin::RealBin/../sites", "--order"
  or die "could not run it: $!";
