# Readers wait for a slow load, which is cached, and stop waiting when it dies or waits for them.
# The cases are in lib/slow_loads.py, and run with each kind of cache.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IPC::Run;
use JSON::PP;
use MlcTest;
use Test::More;

my $python = $ENV{MLC_PYTHON} // '/usr/bin/python3';
my %options = (redis => [ no_tables => 1 ], cluster => [ no_tables => 1, cluster => {} ],
	l1 => [ bare => 1 ], stamps => [ bare => 1 ]);

for my $cache (qw(redis cluster l1 stamps))
{
	my $t = MlcTest->new("slow_$cache", @{ $options{$cache} },
		conf => "mlcache.l1_size = 4MB\nmax_connections = 100\nmlctest.deadlines = 'slow-loader, unseen-loader'");

	# The profile sets it.
	$t->node->adjust_conf('postgresql.conf', 'mlcache.lease_timeout', undef);
	$t->node->restart;
	ok(IPC::Run::run([ $python, "$FindBin::RealBin/lib/slow_loads.py", $t->node->connstr('postgres'), $cache ],
			'>', \my $out, '2>', \my $err), "$cache: the cases run to their end");
	diag($err) if $err;
	for my $case (map { decode_json($_) } split /\n/, $out)
	{
		ok($case->{ok}, "$cache: $case->{name}") or diag($case->{seen});
	}
	$t->stop;
}
done_testing();
