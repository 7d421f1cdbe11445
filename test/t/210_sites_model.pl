# The model of sites holds, and fails without each of its rules.
use strict;
use warnings;
use FindBin;

exec $ENV{MLC_PYTHON} // '/usr/bin/python3', "$FindBin::RealBin/../model/sites.py"
  or die "could not run it: $!";
