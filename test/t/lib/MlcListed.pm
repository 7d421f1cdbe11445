# MlcListed.pm
#	  An MlcKeys with a Redis Cluster, for tests of what the relay knows about its hash slots.
package MlcListed;

use strict;
use warnings;
use parent 'MlcKeys';

# patient => 1: once fault points are set, no master is set aside for a stall, which would
# send batches twice.
sub new
{
	my ($class, $name, %options) = @_;
	my $self = $class->SUPER::new($name, %options);

	$self->{always} = [ $options{patient} ? 'relay-aside=skip' : () ];
	return $self;
}

sub set_fault
{
	my ($self, @points) = @_;

	return $self->SUPER::set_fault(@points, @{ $self->{always} });
}

sub set_relay_fault
{
	my ($self, @points) = @_;

	return $self->SUPER::set_relay_fault(@points, @{ $self->{always} });
}

# How often Redis runs a command, or any, until the statements are applied.
sub cost
{
	my ($self, $sql, $command) = @_;
	my $before = $self->redis->calls($command);

	$self->apply($sql);
	return $self->redis->calls($command) - $before;
}

# Until tags go by the listings.  A new relay has found the cluster settled by then.
sub wait_listed
{
	my ($self) = @_;

	return $self->wait_for('complete listings',
		sub { $self->cost("SELECT mlcache.invalidate_tag('none')", 'exists') < 100 });
}

sub wait_recorded
{
	my ($self) = @_;

	$self->wait_for_record;
	return $self->quiesce;
}

# The next relay has these fault points from its start.
sub restart_relay
{
	my ($self, @faults) = @_;

	$self->set_conf('mlcache.relay_enabled = off');
	$self->wait_for('the relay to end', sub { $self->relay_pid eq '' });
	return $self->set_fault(@faults);
}

# The fault points that take safeguards out.  An empty name stands for none.
sub skipping
{
	my ($self, @names) = @_;

	return map { "$_=skip" } grep { $_ } @names;
}

# The turns of a case: with all safeguards, and in the long form also without this one.
sub with_and_without
{
	my ($self, $name) = @_;

	return ('', MlcTest::LONG ? $name : ());
}

# Runs code while the relay stands still, with these fault points from then on.
sub behind_relay
{
	my ($self, $code, @faults) = @_;

	$self->set_relay_fault(@faults);
	my $holder = $self->hold('relay-turn');

	$self->wait_held('relay-turn');
	$code->();
	$holder->quit;
	return $self->wait_applied;
}

1;
