# MlcKeys.pm
#	  An MlcTest whose Redis also holds the keys of an application.
package MlcKeys;

use strict;
use warnings;
use parent 'MlcTest';

use MlcWait;

sub new
{
	my ($class, $name, %options) = @_;

	return $class->SUPER::new($name, no_tables => 1, %options);
}

# Runs statements, and waits until Redis has their changes.
sub apply
{
	my ($self, $sql) = @_;
	my $out = $self->sql("$sql; SELECT mlcache.wait_applied(mlcache.last_commit_version(), '$PATIENCE s')");

	$out =~ /^t\z/m or die "not applied: $sql\n" . $self->state_of_affairs;
	return;
}

# The errors, warnings and notices of some statements.
sub messages
{
	my ($self, $sql) = @_;

	return ($self->node->psql('postgres', $sql))[2];
}

# Sets keys as an application does.
sub put
{
	my ($self, @keys) = @_;

	$self->redis->command('SET', $_, 'old') for @keys;
	return;
}

# Those of the keys that exist, with commas between them.
sub present
{
	my ($self, @keys) = @_;

	return join ',', grep { $self->redis->command('EXISTS', $_) } @keys;
}

# So many keys that purges go on between deliveries.
sub enlarge
{
	my ($self) = @_;

	$self->redis->command('EVAL', "for i = 1, 20001 do redis.call('SET', 'filler:' .. i, '') end", 0);
	return;
}

# Runs statements that only the next relay hears of.
sub without_relay
{
	my ($self, $sql) = @_;

	$self->set_conf('mlcache.relay_enabled = off');
	$self->wait_for('the relay to end', sub { $self->relay_pid eq '' });
	$self->sql($sql);
	$self->clear_fault;
	$self->wait_armed;
	$self->apply("SELECT mlcache.invalidate('fence')");
	return;
}

1;
