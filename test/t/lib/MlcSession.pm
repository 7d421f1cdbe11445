# MlcSession.pm
#	  A session that stays connected, and whose errors are part of its answers.
package MlcSession;

use strict;
use warnings;

sub new
{
	my ($class, $t) = @_;

	return bless { psql => $t->node->background_psql('postgres', on_error_stop => 0) }, $class;
}

# The output of the statements, followed by their errors and warnings.
sub ask
{
	my ($self, $sql) = @_;
	my $psql = $self->{psql};

	$psql->{timeout}->start;
	my $out = $psql->query($sql);
	my $said = $psql->{stderr};

	$psql->{stderr} = '';
	return $out . $said;
}

# Sends a statement that is going to wait.
sub begin { $_[0]{psql}->query_until(qr/begun\n/, "\\echo begun\n$_[1];\n") }

sub quit
{
	$_[0]{psql}{timeout}->start;
	$_[0]{psql}->quit;
}

1;
