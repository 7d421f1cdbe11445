# The two cases of 542 that meet features of newer majors, so that each major can run them alone.
use strict;
use warnings;
use FindBin;

exec "$FindBin::RealBin/../sites", "--migrations",
  qw(migrations_need_no_event_trigger each_site_computes_its_virtual_columns)
  or die "could not run it: $!";
