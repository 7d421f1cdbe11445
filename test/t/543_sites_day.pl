# Sites under hot rows and foreign keys, through the migrations of Django and Rails.
use strict;
use warnings;
use FindBin;

exec "$FindBin::RealBin/../sites", "--day"
  or die "could not run it: $!";
