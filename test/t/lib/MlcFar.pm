# MlcFar.pm
#	  A way to an MlcRedis on which each request takes a while (test/bench/slow_link.c).
package MlcFar;

use strict;
use warnings;
use IPC::Run;
use MlcWait;

my @links;

sub new
{
	my ($class, $redis, $ms) = @_;
	my $self = bless { dir => $redis->{dir} }, $class;
	my $program = "$self->{dir}/slow_link";
	local $ENV{MLC_BENCH_DIALS} = "$self->{dir}/dials";

	IPC::Run::run([ 'cc', '-o', $program, "$ENV{MLC_TOP}/test/bench/slow_link.c" ]) or die 'cc has failed';
	$self->set_trip($ms);
	push @links, IPC::Run::start([ $program, $redis->socket, "$self->{dir}/far" ]);
	MlcWait::wait_for('the link', sub { -S "$self->{dir}/far" });
	return $self;
}

sub url
{
	my ($self) = @_;

	return "unix://$self->{dir}/far";
}

# The link has mapped the file, so that must never be empty.
sub set_trip
{
	my ($self, $ms) = @_;
	my $path = "$self->{dir}/dials";

	open my $dials, -e $path ? '+<' : '>', $path or die $!;
	print {$dials} pack 'q3', 1000 * $ms, 0, 0;
	close $dials or die $!;
	return;
}

END
{
	my $status = $?;

	$_->kill_kill for @links;
	$? = $status;	## no critic (RequireLocalizedPunctuationVars)
}

1;
