# The model of read sets holds, and fails without each of its rules.
use strict;
use warnings;
use File::Temp qw(tempdir);
use FindBin;

my $sources = "$FindBin::RealBin/../model";
my $model = tempdir(CLEANUP => 1) . '/model';

system($ENV{CC} // 'cc', qw(-O1 -Wall -Wextra -Werror -Wno-unused-parameter -o),
	$model, "$sources/read_sets/model.c", "$sources/small.c") == 0
  or die 'could not compile the model';
exit(system($model, $ENV{MLC_LONG} ? 'long' : ()) != 0);
