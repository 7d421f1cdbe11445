# Admission alone, with costs that are given and not measured.
use strict;
use warnings;
use FindBin;
use PostgreSQL::Test::Utils;
use Test::More;

my $top = "$FindBin::RealBin/../..";
my $program = PostgreSQL::Test::Utils::tempdir() . '/admission_test';
my ($include) = run_command([ $ENV{PG_CONFIG} // 'pg_config', '--includedir-server' ]);

command_ok(
	[
		$ENV{CC} // 'cc', '-I', "$top/src", '-I', $include, '-o', $program,
		"$FindBin::RealBin/lib/admission_test.c", "$top/src/queries/resultcache/stats/admission.c"
	],
	'admission compiles alone');

# Of 1,000 misses of one key.  Times are in ms.
sub loads
{
	my (%given) = @_;

	return (run_command([ $program, $given{first} // 100, 100, $given{load}, $given{hit_every} // 0, $given{misses} // 1000,
		$given{delta} // 0 ]))[0];
}

cmp_ok(loads(load => 200), '<', 25, 'a report that is always outdated is left alone');
cmp_ok(loads(load => 200), '>', 10, 'but tried again');
cmp_ok(loads(load => 200, first => 500), '<', 30, 'a cold first run does not hide what its loads cost');
cmp_ok(loads(load => 100), '<', 250, 'nor does noise that makes loads seem free');
cmp_ok(loads(load => 110, hit_every => 10), '>', 990, 'loads that rare hits pay for go on');
cmp_ok(loads(load => 200, hit_every => 10), '<', 30, 'but not those that cost more than they save');
cmp_ok(loads(load => 130, first => 200, misses => 25), '<=', 4, 'one that has never hit is given up soon');
cmp_ok(loads(load => 108, misses => 25), '<=', 11, '...also if its loads are cheap');
cmp_ok(loads(load => 130, hit_every => 1, delta => 100, misses => 25), '<=', 4, 'hits that cost a run pay for no loads');
cmp_ok(loads(load => 130, hit_every => 1, delta => 50), '>', 990, '...but cheaper ones do');
done_testing();
