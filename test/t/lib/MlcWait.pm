# MlcWait.pm
#	  How the TAP tests wait, and when they give up.
package MlcWait;

use strict;
use warnings;
use List::Util qw(max);
use POSIX ();
use Time::HiRes qw(usleep time);

my $cpus = `getconf _NPROCESSORS_ONLN` || 1;

# Linux may share the CPUs out by session, and each backend has its own.  In one
# session all test files together would get as much as one backend of a load.
# A signal to the harness then misses this process, which ends when it finds the
# harness gone: by die, so that END blocks stop its servers.
my $harness = getppid();

POSIX::setsid();

# Seconds for any condition: a minute, or PG_TEST_TIMEOUT_DEFAULT, and more in
# proportion where over two processes compete for each CPU.
sub limit
{
	my $load = 0;

	if (open my $file, '<', '/proc/loadavg')
	{
		($load) = split ' ', <$file>;
	}
	return ($ENV{PG_TEST_TIMEOUT_DEFAULT} || 60) * max(1, $load / $cpus / 2);
}

# Whether the condition comes to hold in time.  Long waits are noted in the log.
sub comes_true
{
	my ($what, $condition) = @_;
	my $began = time();
	my $pause = 10_000;
	my $limit = 0;

	while (!$condition->())
	{
		die 'the harness has gone' if getppid() != $harness;
		$limit = max($limit, limit());
		return 0 if time() > $began + $limit;
		# A condition may start a session, which would keep a CPU busy through a long wait.
		usleep($pause);
		$pause *= 1.3 if $pause < 100_000;
	}
	printf "# waited %.1f s for %s\n", time() - $began, $what if time() > $began + 1;
	return 1;
}

sub wait_for { return comes_true(@_) || die "timed out waiting for $_[0]" }

1;
