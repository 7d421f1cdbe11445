# MlcJob.pm
#	  A session whose statement may wait for a lock while the test goes on.
package MlcJob;

use strict;
use warnings;
use Carp qw(croak);

use MlcWire;

sub new
{
	my ($class, $t, $database) = @_;
	my $path = $t->node->host . '/.s.PGSQL.' . $t->node->port;
	my $wire = MlcWire->new($path, user => 'postgres', database => $database // 'postgres') or croak 'no connection';
	my $self = bless { t => $t, wire => $wire }, $class;

	$self->{pid} = $self->run('SELECT pg_backend_pid()');
	return $self;
}

sub pid
{
	my ($self) = @_;

	return $self->{pid};
}

# Sends the statements, and returns at once.
sub submit
{
	my ($self, $sql) = @_;

	$self->{wire}->put('Q', "$sql\0");
	return;
}

# Sends the statements.  Returns true once they wait for another session, or false once they have ended.
sub start
{
	my ($self, $sql) = @_;
	my $mark = '/* ' . ++$self->{sent} . ' */';
	my $state;

	$self->{wire}->put('Q', "$mark $sql\0");
	$self->{t}->wait_for("a wait or the end of: $sql", sub {
		$state = $self->{t}->sql(<<"SQL");
SELECT CASE WHEN state <> 'active' THEN 'ended' WHEN pg_blocking_pids(pid) && ARRAY(
	SELECT pid FROM pg_stat_activity WHERE backend_type = 'client backend' UNION SELECT 0) THEN 'waits' END
FROM pg_stat_activity WHERE pid = $self->{pid} AND starts_with(query, '$mark')
SQL
	});
	return $state eq 'waits';
}

# Waits for their end.  Returns the message of their error, or ''.
sub finish
{
	my ($self) = @_;
	my $wire = $self->{wire};
	local $SIG{ALRM} = sub { croak 'a statement has not ended' };

	alarm $ENV{MLC_PATIENCE};
	my $status = $wire->answer;

	alarm 0;
	(undef, $self->{output}, my $messages) = $wire->run([]);
	return '' if $status == 0;
	return $messages =~ /(?:ERROR|FATAL): +(.*)/ ? $1 : $messages;
}

# The output of the statements that finish() has waited for.
sub output
{
	my ($self) = @_;

	return $self->{output};
}

sub error_of
{
	my ($self, $sql) = @_;

	$self->submit($sql);
	return $self->finish;
}

# The output of statements that must succeed.
sub run
{
	my ($self, $sql) = @_;
	my $error = $self->error_of($sql);

	croak "$error: $sql" if $error ne '';
	return $self->{output};
}

# Returns once the backend has exited, since it keeps its socket until then.
sub terminate
{
	my ($self) = @_;

	kill 'TERM', $self->{pid};
	return $self->finish;
}

1;
