# The model of write-back through Redis, intact and without each of its rules.
use strict;
use warnings;
use FindBin;

exec $ENV{MLC_PYTHON} // '/usr/bin/python3', "$FindBin::RealBin/../model/write_back.py"
  or die "could not run the model: $!";
