# MlcNode.pm
#	  A PostgreSQL::Test::Cluster that costs less: init() copies a data directory
#	  that initdb made once, and safe_psql() starts no psql.
#
# Each call of safe_psql() is still a session of its own.  The exception is
# polling: see polling().
package MlcNode;

use strict;
use warnings;
use parent 'PostgreSQL::Test::Cluster';
use Digest::MD5 qw(md5_hex);
use Fcntl qw(LOCK_EX);
use PostgreSQL::Test::Utils ();	# its functions would hide methods

use MlcWait ();
use MlcWire;

my $run = \&PostgreSQL::Test::Utils::system_or_bail;
my $initialized = 0;
our $observers;					# inside polling(): startup parameters -> MlcWire

# The superuser has the same name whoever runs the tests.
$ENV{PGUSER} = 'postgres';

# The test files of a run share the templates.  The nodes of one file each get
# another, because mlcache tells clusters apart by their system identifiers.
sub copy_template
{
	my ($data, @initdb) = @_;
	my $name = md5_hex(join "\0", $initialized++, grep { $_ ne $data } @initdb);
	my $template = ($ENV{MLC_CHECK} // $PostgreSQL::Test::Utils::tmp_check) . "/initdb_$name";

	open my $lock, '>', "$template.lock" or die "$template.lock: $!";
	flock $lock, LOCK_EX or die "$template.lock: $!";
	if (!-d $template)
	{
		$run->(map { $_ eq $data ? "$template.$$" : $_ } @initdb);
		rename "$template.$$", $template or die "$template: $!";
	}
	close $lock;
	$run->('cp', '-RPp', $template, $data);
}

# Cluster.pm has templates only since PostgreSQL 17, and none with options.
sub init
{
	my ($self, %params) = @_;

	no warnings 'redefine';
	local *PostgreSQL::Test::Utils::system_or_bail =
	  sub { $_[0] eq 'initdb' ? copy_template($self->data_dir, @_, '-U', 'postgres') : $run->(@_) };
	return $self->SUPER::init(%params);
}

# Runs the code, in which the queries that only read share a session.  The
# session ends with the code, so that no test meets it later.
sub polling
{
	my ($code) = @_;

	return $code->() if $observers;
	local $observers = {};
	my $result = $code->();

	$_->quit for values %$observers;
	return $result;
}

# One SELECT that calls no function but these: it leaves nothing in its session.
my %harmless = map { $_ => 1 } qw(and any bool_and bool_or coalesce count exists fault_lock filter
  from in max min not or select string_agg sum where pg_current_wal_lsn pg_is_in_recovery);

sub only_reads
{
	my ($statements) = @_;
	my $text = @$statements == 1 ? $statements->[0][0] : '';

	return $text =~ /\ASELECT\b/ && !grep { !$harmless{ lc $_ } } $text =~ /(\w+)\s*\(/g;
}

# (status, output, messages) as psql() gives them with on_error_stop.
sub run_script
{
	my ($self, $database, $sql) = @_;
	my $statements = MlcWire::statements($sql);
	my $path = $self->host . '/.s.PGSQL.' . $self->port;
	my %variable = (application_name => 'PGAPPNAME', client_encoding => 'PGCLIENTENCODING',
		datestyle => 'PGDATESTYLE', options => 'PGOPTIONS', timezone => 'PGTZ');
	my @startup = (user => $ENV{PGUSER}, database => $database,
		map { $ENV{ $variable{$_} } ? ($_ => $ENV{ $variable{$_} }) : () } sort keys %variable);
	my $kept = $statements && $observers && only_reads($statements) ? $observers : undef;
	my $wire = $kept && delete $kept->{"$path @startup"};

	$wire = $statements && MlcWire->new($path, @startup) unless $wire && $wire->is_alive;
	# psql also knows passwords, and why a connection is refused
	return $self->psql($database, $sql) unless $wire;

	my @result = $wire->run($statements);

	$kept && $result[0] == 0 ? ($kept->{"$path @startup"} = $wire) : $wire->quit;
	return @result;
}

sub safe_psql
{
	my ($self, $database, $sql, %params) = @_;

	return $self->SUPER::safe_psql($database, $sql, %params) if %params;

	my ($status, $out, $err) = $self->run_script($database, $sql);

	die "connection error: '$err'\nwhile running '$sql'" if $status == 2;
	die "error running SQL: '$err'\nwhile running '$sql'" if $status != 0;
	print "#### Begin standard error\n$err\n#### End standard error\n" if $err ne '';
	return $out;
}

# Kills it and starts a new one, which refuses to start until the processes of the old one have gone.
sub crash_postmaster
{
	my ($self) = @_;

	$self->kill9;
	MlcWait::wait_for('a start',
		sub { PostgreSQL::Test::Utils::run_log([ 'pg_ctl', '-D', $self->data_dir, '-l', $self->logfile, 'start' ]) });
	$self->_update_pid(1);
}

1;
