# MlcRecorder.pm
#	  A running recorder.py: a program outside that caches by recordings.
#
#	  my $app = MlcRecorder->new($t);
#	  $app->read('name', 'SELECT ...')		"filled: 7", then "hit: 7"
package MlcRecorder;

use strict;
use warnings;
use Cwd qw(abs_path);
use File::Basename qw(dirname);
use IPC::Run;
use JSON::PP;

my $program = dirname(abs_path(__FILE__)) . '/recorder.py';

# new(MlcTest, options of recorder.py that differ from the test's own)
sub new
{
	my ($class, $t, %options) = @_;
	my $self = bless { in => '', out => '' }, $class;
	my $pg = $t->node->connstr($t->{database} // 'postgres');

	$self->{harness} = IPC::Run::start(
		[ $ENV{MLC_PYTHON} // '/usr/bin/python3', $program,
			encode_json({ pg => $pg, writer => $pg, redis => $t->redis->socket, ns => $t->ns, %options }) ],
		'<', \$self->{in}, '>', \$self->{out});
	return $self;
}

# The arguments are those of cached().
sub call
{
	my ($self, %arguments) = @_;

	$self->{in} .= encode_json(\%arguments) . "\n";
	$self->{harness}->pump until $self->{out} =~ /\n/;
	(my $source, my $value, $self->{key}) = @{ decode_json($self->{out}) };
	$self->{out} = '';
	return "$source: $value";
}

# One recording of these steps.
sub read
{
	my ($self, $name, @steps) = @_;

	return $self->call(name => $name, loads => [ \@steps ]);
}

# The key of the last value.
sub key { return $_[0]->{key} }

# Servers that were started since hold the pipe open, so an empty line ends it.
sub stop
{
	my ($self) = @_;

	$self->{in} .= "\n";
	$self->{harness}->finish or die 'recorder.py failed';
}

1;
