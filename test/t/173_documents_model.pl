# The model of ways back holds, and fails without each of its safeguards.
use strict;
use warnings;
use FindBin;

exec $ENV{MLC_PYTHON} // '/usr/bin/python3', "$FindBin::RealBin/../model/documents.py"
  or die "could not run the model: $!";
