# MlcWait.pm
#	  How the TAP tests wait, and when they give up.
package MlcWait;

use strict;
use warnings;
use Exporter qw(import);
use Time::HiRes qw(usleep time);

our @EXPORT = qw($PATIENCE $PATIENT $TIMEOUTS);

our $PATIENCE = $ENV{MLC_PATIENCE};	# seconds for any condition
our $TIMEOUTS = $ENV{MLC_TIMEOUTS};	# the options of CREATE SERVER in the profile
our $PATIENT = "connect_timeout '${PATIENCE}000', timeout '${PATIENCE}000'";	# such options for a test without it

# Whether the condition comes to hold in time.  Long waits are noted in the log.
sub comes_true
{
	my ($what, $condition) = @_;
	my $began = time();
	my $pause = 10_000;

	while (!$condition->())
	{
		return 0 if time() > $began + $PATIENCE;
		# A condition may start a session, which would keep a CPU busy through a long wait.
		usleep($pause);
		$pause *= 1.3 if $pause < 100_000;
	}
	printf "# waited %.1f s for %s\n", time() - $began, $what if time() > $began + 1;
	return 1;
}

sub wait_for { return comes_true(@_) || die "timed out waiting for $_[0]" }

1;
