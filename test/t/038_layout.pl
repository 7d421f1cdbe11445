# From a batch to its commands, with neither Redis nor the extension.  lib/layout.c
# defines the rules, and allows two keys in a command.
use strict;
use warnings;
use FindBin;
use PostgreSQL::Test::Cluster;
use PostgreSQL::Test::Utils;
use Test::More;

my $src = "$FindBin::RealBin/../../src";
my ($include) = run_command([ $ENV{PG_CONFIG} // 'pg_config', '--includedir-server' ]);
my $module = PostgreSQL::Test::Utils::tempdir() . '/layout.so';

# The linker drops what is not called, so the module loads only if nothing does I/O.
system_or_bail(
	$ENV{CC} // 'cc', qw(-fPIC -shared -ffunction-sections -fvisibility=hidden -D_GNU_SOURCE),
	'-Wl,--gc-sections', '-DPGDLLEXPORT=__attribute__((visibility("default")))',
	'-I', $src, '-I', $include, '-o', $module, "$FindBin::RealBin/lib/layout.c",
	map { "$src/$_.c" } qw(delivery/decode/batch delivery/deliver/plan delivery/deliver/layout
	  redis/calls redis/command redis/index redis/cluster
	  model/key model/event model/version model/glob));

my $node = PostgreSQL::Test::Cluster->new('layout');
$node->init;
$node->start;
$node->safe_psql('postgres',
	"CREATE FUNCTION commands(text, int, bool, int) RETURNS text LANGUAGE c AS '$module'");

# Versions are shown as v1, v2, and a long value as LONG.
sub sends
{
	my ($name, $events, $expected, %given) = @_;
	my %opt = (applied => 0, oom => 'false', stream => 0, %given);
	my $got = $node->safe_psql('postgres', "SELECT commands('$events', $opt{applied}, $opt{oom}, $opt{stream})");

	local $Test::Builder::Level = $Test::Builder::Level + 1;
	is_deeply([ split /\n/, $got =~ s/0{23}/v/gr =~ s/x{100,}/LONG/gr =~ s/^FCALL //gmr ], $expected, $name);
}

my $long = 'x' x 300_000;
my $append = "mlc_stream_add 1 mlc:events ns nonce 0 9 v0 ''";

sends('an entry goes with its guard, and a full command is followed by another',
	'1 plain i a,1 plain i {b}c,1 plain f d',
	[ 'UNLINK a mlc:{a} {b}c mlc:{b}c', 'UNLINK d mlc:{d}' ]);
sends('the last event of a key counts', '1 plain u a old,2 plain u a new',
	['mlc_apply 1 a ns nonce u 0 v2 new']);
sends('what is applied, purged or for another server is left out',
	'1 plain i a,2 elsewhere i b,2 brief i c,3 brief t,4 brief i d', ['UNLINK d mlc:{d}'], applied => 1);
sends('values share a call by operation and time to live, and equal versions are sent once',
	'1 plain u a A,1 brief u b B,1 replica r c C,1 plain u d D,2 brief u e E',
	[ 'mlc_apply 2 a d ns nonce u 0 v1 A D', 'mlc_apply 2 b e ns nonce u 500 v1v2 B E',
		'mlc_apply 1 c ns nonce r 0 v1 C' ]);
sends('large values go alone', "1 plain u a $long,1 plain u b $long",
	[ map { "mlc_apply 1 $_ ns nonce u 0 v1 LONG" } qw(a b) ]);
sends('a replica is removed by version', '1 replica i a', ["mlc_apply 1 a ns nonce i 0 v1 ''"]);
sends('strong keys keep their marks, and have no versions where a commit may have degraded',
	'1 strong i a,2 strong i b,3 strong i c,3 degrade i d',
	[ "mlc_invalidate 2 a b ns '' v1 v2", "mlc_invalidate 2 c d ns ''" ]);
sends('a stale copy is made before any removal', '1 plain i a,1 stale i b',
	[ 'mlc_keep 1 b ns 900', 'UNLINK a mlc:{a} b mlc:{b}' ]);
sends('tags, patterns and touches go last, and replace no event of a key',
	'1 free g a,1 free p a,1 free e a,2 free s a A red,2 free d b,3 free g a',
	[ 'mlc_set 3 a mlc:tag:ns:f mlc:tag:ns:t:red ns nonce v2 60 A', "mlc_unset 1 b ns nonce i 0 v2 ''",
		'bulk g a', 'bulk p a', 'mlc_touch 2 a mlc:tag:ns:f ns nonce v1 60' ]);
sends('a tag for another server does not replace ours', '1 plain g red,2 elsewhere g red', ['bulk g red']);
sends('a purge of tags reaches what the same batch sets', '1 free s a A shop:1,2 tags t',
	[ 'mlc_set 3 a mlc:tag:ns:f mlc:tag:ns:t:shop:1 ns nonce v1 60 A', 'bulk g shop:1' ]);
sends('the stream follows in the order of commits', '1 plain i a,1 brief t,2 plain u b B,3 plain i a',
	[ 'UNLINK a mlc:{a}', 'mlc_apply 1 b ns nonce u 0 v2 B',
		"$append truncate key 2 0 1 v1 update key 1 2 1 v2 b B invalidate key 1 1 1 v3 a" ],
	stream => 9);
sends('a purge takes its place among them, and like events form a run', '1 plain i a,1 plain i b,2 brief t',
	[ 'UNLINK a mlc:{a} b mlc:{b}', "$append invalidate key 1 1 2 v1 a b truncate key 2 0 1 v2" ],
	stream => 9);
sends('commits of one event share a run, with a version for each',
	'1 plain i a,2 plain i b,3 plain i c,3 plain i d,4 plain i e',
	[ 'UNLINK a mlc:{a} b mlc:{b}', 'UNLINK c mlc:{c} d mlc:{d}', 'UNLINK e mlc:{e}',
		"$append invalidate key 1 1 2 v1v2 a b invalidate key 1 1 2 v3 c d invalidate key 1 1 1 v4 e" ],
	stream => 9);
sends('a full Redis gets removals only', '1 plain u a A,1 free s b B,1 stale i c',
	[ 'UNLINK a mlc:{a} b mlc:{b}', 'UNLINK c mlc:{c}' ], oom => 'true');
sends('it is still owed its replicas', '1 replica r a A', [ 'UNLINK a mlc:{a}', 'incomplete' ], oom => 'true');
sends('and its stream', '1 plain i a', [ 'UNLINK a mlc:{a}', 'incomplete' ], oom => 'true', stream => 9);

$node->stop;
done_testing();
