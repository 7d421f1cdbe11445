# MlcDatabase.pm
#	  One more database of an MlcTest, with the same Redis and a namespace of its
#	  own.  It has the methods of MlcTest that go through sql().
package MlcDatabase;

use strict;
use warnings;
use parent 'MlcTest';

# new(MlcTest, name, create => options of CREATE DATABASE, server => more options, ns => namespace)
sub new
{
	my ($class, $t, $name, %opt) = @_;
	my $self = bless { %$t, database => $name, ns => $opt{ns} // $name }, $class;

	$t->sql("CREATE DATABASE $name TEMPLATE template0 " . ($opt{create} // ''));
	$self->create_server(join ', ', "namespace '$self->{ns}'", $opt{server} // ());
	$self->sql('CREATE TABLE fence (n int)');
	return $self;
}

sub sql
{
	my ($self, $sql) = @_;
	local $ENV{PGCLIENTENCODING} = 'UTF8';

	return $self->{node}->safe_psql($self->{database},
		"SET client_min_messages = warning; $sql");
}

sub sql_patiently { return $_[0]->sql($_[1]) }

# Runs it, and waits until Redis has heard of it.
sub change
{
	my ($self, $sql) = @_;

	$self->sql($sql);
	$self->wait_applied;
}

# What a program outside is answered when it caches a payload (undef: no row).
sub fill_outside
{
	my ($self, $key, $payload) = @_;
	my $lease;

	$self->wait_for('Redis to serve', sub {
		$lease = $self->redis->command('FCALL', 'mlc_get', 1, $key, 'outside', 60000, $self->ns);
		return $lease->[0] ne 'unarmed';
	});
	return $lease->[0] if $lease->[0] ne 'lease';
	return $self->redis->command('FCALL', 'mlc_fill', 1, $key, 'outside', $payload // '', 0,
		$lease->[1], $lease->[1], defined $payload ? 0 : 1, $self->ns);
}

1;
