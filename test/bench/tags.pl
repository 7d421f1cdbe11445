# test/bench/tags.pl: how long after an UPDATE each worker of contrib/tags has removed an entry,
# beside the time until the relay has deleted a key itself.  Started by "tags".
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/../t/lib";
use JSON::PP;
use MlcJob;
use MlcKeys;
use MlcTagged;
use MlcWait;
use Test::More;
use Time::HiRes qw(time usleep);

my ($BULK, $CACHED) = (10_000, 1_000);	# rows of a bulk write, and those of them that have entries
my $repetitions = $ENV{BENCH_REPETITIONS} // 9;
my $port = MlcRedis::free_port();
my $t = MlcKeys->new('tags', redis => [ '--port', $port, '--bind', '127.0.0.1' ], bare => 1);
my $redis = $t->redis;
my $session = MlcJob->new($t);	# The start of a new one would take longer than what is measured.

local @ENV{qw(PGHOST PGPORT PGDATABASE PGUSER)} = ($t->node->host, $t->node->port, 'postgres', scalar getpwuid($<));

$t->sql(join '', 'CREATE EXTENSION mlcache;', (MlcTagged::guide('sql', $port))[ 0, 1 ],
	"INSERT INTO poem SELECT i, 1 FROM generate_series(0, $BULK) i");

sub cache_poems
{
	my ($app, @ids) = @_;
	local $ENV{PAGES} = encode_json({ map { ("poem_$_" => { tags => ["poem-$_"], query => "SELECT 'text'" }) } @ids });

	return $app->pages('read');
}

# Changes so many other rows, and then that of the entry.  Returns the ms until one of the keys is gone.
sub measure
{
	my ($others, @keys) = @_;

	ok(@keys && $redis->command('EXISTS', @keys) == @keys, 'the entry is there before the update');
	$session->run("UPDATE poem SET title = title WHERE id BETWEEN 1 AND $others");
	my $began = time;

	$session->run('UPDATE poem SET title = title WHERE id = 0');
	usleep(100) while $redis->command('EXISTS', @keys) == @keys;
	return 1000 * (time - $began);
}

sub report
{
	my ($name, $others, @times) = @_;

	@times = sort { $a <=> $b } @times;
	return diag(sprintf '%-16s behind %5d rows: %8.1f ms (%.1f to %.1f)', $name, $others, @times[ @times / 2, 0, -1 ]);
}

sub measure_relay
{
	my ($others) = @_;

	$t->quiesce;
	$redis->command('SELECT', 2);
	$t->put('tag:poem-0');
	return measure($others, 'tag:poem-0');
}

sub measure_worker
{
	my ($app, $others) = @_;

	$t->quiesce;
	$redis->command('SELECT', 2);
	$t->wait_for('the worker', sub { $app->has_finished($redis) });
	$redis->command('SELECT', $app->database);
	$redis->command('FLUSHDB');
	cache_poems($app, 0);
	my $keys = $redis->command('KEYS', '*');

	cache_poems($app, 1 .. $CACHED);
	return measure($others, @$keys);
}

report('the relay', $_, map { measure_relay($_) } ($_) x $repetitions) for 0, $BULK;
for my $app (MlcTagged->of_each_kind($port))
{
	$app->start_worker;
	report($app->name, $_, map { measure_worker($app, $_) } ($_) x $repetitions) for 0, $BULK;
	$app->kill_worker;
}
$session->terminate;
$t->stop;

done_testing();
