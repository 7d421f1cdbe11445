# MlcWays.pm
#	  Every way by which a query reaches a cache, behind one interface.
#
#	  my $session = MlcWays::open_session($way, $user);
#	  $session->{run}->($sql);							past all caches
#	  my ($value, $hit) = $session->{ask}->($expression);	the value of an error is 'ERROR'
#
# The database "alone" has the result cache, and "redis" has a server.  Both watch public.one.
package MlcWays;

use strict;
use warnings;
use File::Basename qw(dirname);
use IPC::Open2;
use JSON::PP;

use MlcScenes;

my $drivers = dirname(__FILE__) . '/../drivers';
my $python = $ENV{MLC_PYTHON} // '/usr/bin/python3';
my $node;
my $sessions = 0;

# "declared": its caller answers for rows and for the clock.
our @ALL = (
	{ name => 'SELECT', database => 'alone' },
	{ name => 'query() without Redis', database => 'alone', call => 'query(' },
	{ name => 'query()', database => 'redis', call => 'query(' },
	{ name => 'fetch() without Redis', database => 'alone', call => "fetch('k', ", declared => 1 },
	{ name => 'fetch()', database => 'redis', call => "fetch('k', ", declared => 1 },
	{ name => 'Django', database => 'redis', program => [ $python, "$drivers/ways.py", 'django' ] },
	{ name => 'SQLAlchemy', database => 'redis', program => [ $python, "$drivers/ways.py", 'sqlalchemy' ] },
	{ name => 'node-postgres', database => 'redis', program => [ 'node', "$drivers/ways.js" ] });

sub start
{
	($node, my $url) = @_;
	local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($node->host, $node->port, 'redis');
	delete local $ENV{PGAPPNAME};
	local $ENV{PYTHONPATH} = join ':', "$drivers/../../../clients/python", $ENV{PYTHONPATH} // ();

	for my $way (grep { $_->{program} } @ALL)
	{
		$way->{pid} = open2($way->{answers}, $way->{requests}, @{ $way->{program} }, $url);
	}
}

sub stop
{
	for my $way (grep { $_->{program} } @ALL)
	{
		close $way->{requests};
		waitpid $way->{pid}, 0;
	}
}

sub value_of
{
	my ($wire, $sql) = @_;
	my ($status, $out, $err) = $wire->run([ [ $sql, 0 ] ]);

	die "$sql: $err" if $status == 2;
	return $status ? 'ERROR' : $out;
}

sub ask_select
{
	my ($way, $wire, $query) = @_;
	my $observer = $way->{observer} //= MlcScenes::session($node, database => $way->{database});
	my $hits = 'SELECT hits FROM mlcache.stat_result_totals';
	my $before = value_of($observer, $hits);
	my $value = value_of($wire, $query);

	return ($value, value_of($observer, $hits) > $before);
}

sub ask_call
{
	my ($way, $wire, $query) = @_;
	my $call = "mlcache.$way->{call}\$query\$$query\$query\$)";
	my $row = value_of($wire, "SELECT ${call}::json -> 0 ->> 't', (mlcache.last_read()).source");
	my ($value, $source) = $row =~ /^(.*)\|(\w+)$/s or return ('ERROR', 0);

	return ($value, scalar $source =~ /^L/);
}

sub open_wire
{
	my ($way, $user) = @_;
	my $wire = MlcScenes::session($node, database => $way->{database}, user => $user);
	my $ask = $way->{call} ? \&ask_call : \&ask_select;

	return {
		run => sub { value_of($wire, $_[0]) },
		ask => sub { $ask->($way, $wire, "SELECT $_[0] AS t FROM public.one") },
		close => sub { $wire->put('X', '') }
	};
}

sub request
{
	my ($way, @request) = @_;

	print { $way->{requests} } encode_json(\@request), "\n";
	return @{ decode_json(readline($way->{answers}) // die "$way->{name} has ended at: @request") };
}

sub open_session
{
	my ($way, $user) = @_;
	my $id = ++$sessions;

	return open_wire($way, $user) unless $way->{program};
	request($way, 'open', $id, $user);
	return {
		run => sub { (request($way, 'run', $id, $_[0]))[0] },
		ask => sub { request($way, 'ask', $id, $_[0]) },
		close => sub { request($way, 'close', $id, '') }
	};
}

1;
