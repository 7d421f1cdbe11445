# Redis is so far away that there is a commit in each round trip.  No duty of the relay starves.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcFar;
use MlcKeys;
use MlcWait;
use Test::More;

my $t = MlcKeys->new('steady', bare => 1);
my $far = MlcFar->new($t->redis, 0);

sub keep_writing
{
	my ($table, $then) = @_;
	my $loop = "DO \$\$ BEGIN WHILE EXISTS (TABLE go_on) LOOP UPDATE $table SET n = n + 1; $then;"
	  . ' PERFORM pg_sleep(0.01); END LOOP; END $$';

	return IPC::Run::start([ 'psql', '-Xq', '-d', $t->node->connstr('postgres'), '-c', $loop ]);
}

$t->{url} = $far->url;
$t->create_server;
$t->attach_pages;
$t->apply(<<'SQL');
CREATE TABLE go_on AS SELECT 1 AS n;
CREATE TABLE unruled AS SELECT 1 AS n;
CREATE TABLE ruled (id int PRIMARY KEY, n int);
CREATE TABLE account (LIKE ruled INCLUDING ALL);
INSERT INTO ruled VALUES (1, 0);
SELECT mlcache.attach('ruled', 'ruled:{id}');
SQL

my $overdue = q{SELECT count(*) FROM mlcache.health() WHERE finding = 'deletion overdue'};

$t->delays('10min');
$t->apply('UPDATE page SET n = n + 1');
$t->set_relay_fault('relay-turn=wait');
is($t->sql($overdue), 0, 'a deletion that is not due is no finding');
$t->redis->command('CLIENT', 'PAUSE', 2000 * $PATIENCE, 'WRITE');
$t->delays('1ms');
$t->is_soon($overdue, 1, 'one that Redis does not take is');
$t->redis->command('CLIENT', 'UNPAUSE');
$t->is_soon($overdue, 0, 'until it is done');

# A second Redis is so large and far that its first purge would outlast the test's patience.
my $large = MlcRedis->new('large')->start('--enable-debug-command', 'yes');
my $way = MlcFar->new($large, 0);
my $hold = $t->hold('relay-purge');

$large->command('DEBUG', 'POPULATE', 2000 * $PATIENCE, 'other');
$large->command('DEBUG', 'POPULATE', 1000, 'ruled');
$t->set_relay_fault('relay-purge=wait');
$t->sql("CREATE SERVER second FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $way->url ]}', $TIMEOUTS)");
$t->wait_held('relay-purge');
$way->set_trip(400);
$hold->quit;
$t->put('ruled:1');
$t->sql("UPDATE ruled SET n = 1; SELECT mlcache.set('meanwhile', 'new')");
$t->is_soon(sub { $t->present('ruled:1') }, '', 'the purge of a new server does not hold up the first');
$way->set_trip(0);
$t->wait_armed('second');
is_deeply($large->command('KEYS', 'ruled:*'), [], 'that purge misses nothing');
is($large->command('GET', 'meanwhile'), 'new', 'and the server gets the changes of that time');
$t->sql('DROP SERVER second');

# No earlier, since the relay waits for each step of a sweep, which a paused Redis never answers.
$t->apply("SELECT mlcache.attach('account', 'account:{id}', consistency => 'strong')");
$far->set_trip(100);
my @writers = keep_writing('unruled', 'COMMIT');

$t->loses_late_set('while only progress is published');

push @writers, keep_writing('ruled', 'COMMIT');
$t->sql("BEGIN; INSERT INTO account VALUES (1, 0); PREPARE TRANSACTION 'marked'");
is($t->look_up('account:1'), 'quarantined', 'a prepared transaction leaves its mark');

# Each attempt to reach this server falls into a sweep.
$t->set_relay_conf('mlcache.reconnect_max = 10ms');
$large->stop;
$t->sql("CREATE SERVER stopped FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $large->url ]}')");
$t->wait_state('down', 'stopped');
$t->sql("COMMIT PREPARED 'marked'");
$t->is_soon(sub { $t->look_up('account:1') }, 'lease', 'which is swept between batches');
$t->ok_soon(sub { $t->count_log(qr/released 1 keys of strong rules/) }, 'the sweep ends although another server is down');
$t->sql('DROP SERVER stopped');
$t->apply("SELECT mlcache.invalidate('fence')");

my $position = $t->log_position;

$t->sql('SELECT mlcache.disable(); SELECT mlcache.enable()');
$t->ok_soon(sub { $t->count_log(qr/"redis" is armed/, $position) }, 'Redis is armed between batches');
is($t->count_log(qr/out of reach/, $position), 0, 'and enable() is not logged as an outage');

$t->sql('DELETE FROM go_on');
$_->finish for @writers;
$far->set_trip(0);

# One long transaction always has WAL that is not flushed.
$t->sql('INSERT INTO go_on VALUES (1)');
my $import = keep_writing('unruled', 'NULL');
my $turn = $t->hold('relay-turn');

$t->wait_held('relay-turn');
$t->sql("SELECT mlcache.detach('$_')") for qw(page account ruled);
$turn->quit;
$t->is_soon(sub { $t->slot('active') }, '', 'without rules the relay drops its slot, while WAL is written');
$t->sql('DELETE FROM go_on');
$import->finish;
$t->stop;
done_testing();
