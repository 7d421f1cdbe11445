# MlcBouncer.pm
#	  A PgBouncer in front of a test's database.
package MlcBouncer;

use strict;
use warnings;
use IPC::Run;
use MlcRedis;
use POSIX ();
use PostgreSQL::Test::Utils;

my ($program) = grep { -x } '/usr/sbin/pgbouncer', '/usr/bin/pgbouncer';
my @started;

sub installed { return defined $program }

# start(MlcTest, pool mode, server connections = 1)
sub start
{
	my ($class, $t, $mode, $size) = @_;
	my $dir = PostgreSQL::Test::Utils::tempdir_short();
	my $self = bless { dir => $dir, port => MlcRedis::free_port() }, $class;
	my ($user, $database) = split /\|/, $t->sql('SELECT current_user, current_database()');

	append_to_file("$dir/ini", <<"INI");
[databases]
pooled = host=@{[$t->node->host]} port=@{[$t->node->port]} user=$user dbname=$database
[pgbouncer]
listen_addr =
listen_port = $self->{port}
unix_socket_dir = $dir
auth_type = any
pool_mode = $mode
default_pool_size = @{[ $size // 1 ]}
server_reset_query = DISCARD ALL
logfile = $dir/log
INI
	$self->{pid} = fork() // die "fork: $!";
	if ($self->{pid} == 0)
	{
		open STDIN, '<', '/dev/null';
		open STDOUT, '>>', "$dir/out";
		open STDERR, '>&', \*STDOUT;
		POSIX::close($_) for 3 .. 255;
		{ exec $program, "$dir/ini"; }
		POSIX::_exit(127);
	}
	push @started, $self;
	$t->wait_for('pgbouncer',
		sub { IPC::Run::run([ 'psql', '-Xc', 'SELECT', $self->connstr ], '<', \undef, '>&', \my $output) });
	return $self;
}

sub connstr { return "host=$_[0]->{dir} port=$_[0]->{port} dbname=pooled" }

sub stop
{
	my $pid = delete $_[0]->{pid} or return;

	kill 'KILL', $pid;
	waitpid $pid, 0;
}

END { my $status = $?; $_->stop for @started; $? = $status }

1;
