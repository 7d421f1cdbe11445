# Transfers under our locks and under advisory locks (lib/transfers.py).  The long form has Redis
# at a distance, and stalls it.  MLC_TRANSFERS shortens that, and MLC_SEED chooses other random steps.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IPC::Run;
use JSON::PP;
use MlcBouncer;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

plan skip_all => 'PgBouncer is not installed' unless MlcBouncer::installed();

my $t = MlcTest->new('lock_transfers', bare => 1);
my $accounts = MlcTest::LONG ? 40 : 6;
my $python = $ENV{MLC_PYTHON} // '/usr/bin/python3';

# Puts a round trip of 1 ms between PostgreSQL and Redis.
sub move_away
{
	my $dir = PostgreSQL::Test::Utils::tempdir_short();

	local $ENV{MLC_BENCH_DIALS} = "$dir/dials";
	append_to_file("$dir/dials", pack 'q3', 1000, 0, 0);
	system_or_bail('cc', '-O1', '-o', "$dir/link", "$FindBin::RealBin/../bench/slow_link.c");
	$t->{url} = "unix://$dir/far";
	return IPC::Run::start([ "$dir/link", $t->redis->socket, "$dir/far" ]);
}

my $distance = MlcTest::LONG && move_away();

END { $distance->signal('TERM') if $distance }

$t->create_server;
$t->sql(<<"SQL");
CREATE TABLE account (id int PRIMARY KEY, balance int);
CREATE TABLE ledger (id int, amount int);
INSERT INTO account SELECT generate_series(1, $accounts), 0;
SELECT mlcache.attach('account', 'account:{id}', action => 'update');
SQL
$t->wait_armed;
my $bouncer = MlcBouncer->start($t, 'transaction');

local $ENV{PYTHONPATH} = "$FindBin::RealBin/../../clients/python";
local $ENV{PYTHONDONTWRITEBYTECODE} = 1;
for my $locks ('advisory', 'mlcache')
{
	my $long = MlcTest::LONG && $locks eq 'mlcache';
	my $options = encode_json({
		pg => $t->node->connstr('postgres'), pooler => $bouncer->connstr, redis => $t->redis->url,
		locks => $locks, accounts => 0 + $accounts, transfers => $long ? 0 + ($ENV{MLC_TRANSFERS} // 100_000) : 1000,
		seed => 0 + ($ENV{MLC_SEED} // 1), stalls => $long ? 1 : 0 });
	my ($in, $out) = ('', '');
	my $run = IPC::Run::start([ $python, "$FindBin::RealBin/lib/transfers.py", $options ], '<', \$in, '>', \$out);

	$run->pump until $out =~ /\n/;
	note($out);
	my $counts = decode_json($out);

	# A lock_timeout that fires as an advisory lock is granted cancels the next step.
	my $expected = $long ? qr/57014|57P01|08\w{3}/ : $locks eq 'advisory' ? qr/57014|57P01|55P03/ : qr/57014|57P01/;

	is(join(', ', grep { !$counts->{$_} } 'total', 'look', 'short wait', 'error 57014', 'error 57P01',
			map { "by $_" } qw(session transaction pooler program)),
		'', "$locks: everything has happened");
	is(join(', ', grep { /^error (?!$expected)/ } keys %$counts), '', "$locks: no other kind of error");
	is(join(', ', grep { /^wrong/ } keys %$counts), '', "$locks: no old balance is read, and nobody starves");
	is($t->sql('SELECT count(*) FROM account a WHERE balance <> (SELECT coalesce(sum(amount), 0) FROM ledger WHERE id = a.id)'),
		0, "$locks: no update is lost");
	$t->is_soon("SELECT count(*) FROM pg_locks WHERE locktype IN ('userlock', 'advisory')", 0, "$locks: no lock is left");
	if ($locks eq 'mlcache')
	{
		my $cells = $t->sql('SHOW mlcache.max_locks');

		cmp_ok($t->sql('SELECT sum(hits_l1 + hits_l2) FROM mlcache.stat_rules'), '>', 100, 'balances came from the cache');
		$t->is_soon("SELECT count(*) FROM mlcache.lock_holders('account')", 0, 'Redis has no lock left');
		is($t->sql("SELECT count(mlcache.lock_acquire_xact('cell' || i)) FROM generate_series(1, $cells) i"),
			$cells, 'every cell is vacant');
	}
	$run->finish;
}

$bouncer->stop;
$t->stop;
done_testing();
