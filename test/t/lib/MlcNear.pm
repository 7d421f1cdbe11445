# MlcNear.pm
#	  A near cache that does nothing by itself, so that a test decides when it asks,
#	  listens and acknowledges.
package MlcNear;

use strict;
use warnings;
use MlcRedis;
use Time::HiRes qw(clock_gettime CLOCK_MONOTONIC);

my $ids = 0;

sub now { return int 1000 * clock_gettime(CLOCK_MONOTONIC) }

# new($t, name, redis => MlcRedis, auth => [user, password])
sub new
{
	my ($class, $t, $name, %opt) = @_;
	my $self = bless { t => $t, name => $name }, $class;

	for my $role (qw(calls inbox))
	{
		$self->{$role} = bless { dir => ($opt{redis} // $t->redis)->{dir} }, 'MlcRedis';
		$self->{$role}->command('AUTH', @{ $opt{auth} }) if $opt{auth};
	}
	$self->begin;
	return $self;
}

sub begin
{
	my ($self) = @_;

	@$self{qw(id seen until told)} = ('cache' . ++$ids, 0, 0, []);
	$self->{inbox}->send('SUBSCRIBE', "mlc:near:$self->{id}");
	$self->listen;
}

sub call
{
	my ($self, $function, @args) = @_;

	return $self->{calls}->command('FCALL', $function, 0, $self->{t}->ns, $self->{id}, @args);
}

# Takes in all that has been published so far.
sub listen
{
	my ($self) = @_;

	$self->{inbox}->send('PING');
	while ((my $reply = $self->{inbox}->receive)->[0] ne 'pong')
	{
		next unless $reply->[0] eq 'message' && $reply->[1] eq "mlc:near:$self->{id}";
		my ($number, $text) = split / /, $reply->[2], 2;

		die "message $number is out of order" if $number != ++$self->{seen};
		if ($text =~ /^hold (\d+) (\d+)/) { $self->{until} = $1 + $2 }
		else { push @{ $self->{told} }, $text }
	}
}

# Waits for the next message that is no hold.
sub told
{
	my ($self) = @_;

	$self->{t}->wait_for("a message to $self->{name}", sub { $self->listen; @{ $self->{told} } });
	return shift @{ $self->{told} };
}

sub ask { return $_[0]->call('mlc_near_ask', $_[1] // $_[0]{seen}, now(), $_[0]{name})->[0] }
sub ack { return $_[0]->call('mlc_near_ack', $_[1] // $_[0]{seen}) }
sub leave { return $_[0]->call('mlc_near_leave') }

# May it still use its copies?
sub has_hold { return now() < $_[0]{until} }

sub peek
{
	my ($self, $key) = @_;

	return $self->{calls}->command('FCALL', 'mlc_near_peek', 1, $key, $self->{t}->ns, $self->{id});
}

# Gets a new hold, and a copy of the key under it.
sub hold
{
	my ($self, $key) = @_;
	my $t = $self->{t};

	$self->listen;
	$self->{until} = 0;
	$t->wait_for("$self->{name} to hold $key", sub {
		$self->listen;
		$self->{told} = [];
		$self->ack;
		my ($terms, undef, $answer) = @{ $self->peek($key) };

		# The granter empties the caches when it reads that a rule has gone, which may have been just now.
		$self->listen;
		return 1 if $terms eq 'held' && $self->has_hold && !@{ $self->{told} };
		$t->sql("SELECT mlcache.get('$key')") if $answer->[0] eq 'miss';
		if ($self->ask eq 'over')
		{
			$self->leave;
			$self->begin;
		}
		return 0;
	});
	return $self;
}

1;
