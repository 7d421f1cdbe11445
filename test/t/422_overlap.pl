# While commits wait, the relay sends a batch before the last one is answered.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IPC::Run;
use MlcSession;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my $t = MlcTest->new('overlap', no_deadline => 1, bare => 1);
my $dir = $t->redis->{dir};
my $gate = IPC::Run::start(
	[ $ENV{MLC_PYTHON} // '/usr/bin/python3', "$FindBin::RealBin/lib/gate.py", $dir, $t->redis->socket ]);

$t->wait_for('the gate', sub { -S "$dir/gate" });
$t->sql(<<"SQL");
CREATE EXTENSION mlcache;
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url 'unix://$dir/gate', $TIMEOUTS);
CREATE TABLE fence (n int);
CREATE TABLE item (id int PRIMARY KEY, n int);
INSERT INTO item SELECT generate_series(1, 8), 0;
SELECT mlcache.attach('item', key => 'item:{id}');
SQL
$t->quiesce;

my @writers = map { MlcSession->new($t) } 0 .. 1;

sub shown { return $t->sql("SELECT mlcache.get('item:$_[0]')::json ->> 'n'") }
sub let_pass { return unlink map { "$dir/hold-item:$_" } @_ }

sub waiting
{
	return $t->sql("SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query ~ '^UPDATE'");
}

# Each writer changes a cached row, whose removal stays on its way to Redis.
sub send_batches
{
	my @ids = @_;

	shown($_) for @ids;
	for my $id (@ids)
	{
		append_to_file("$dir/hold-item:$id", '');
		$writers[ $id % 2 ]->begin("UPDATE item SET n = 1 WHERE id = $id");
		$t->ok_soon(sub { -e "$dir/seen-item:$id" }, "the removal of item:$id is sent");
	}
	return;
}

$_->ask('SET mlcache.synchronous_apply = on') for @writers;

send_batches(1, 2);
is(waiting(), 2, 'both commits wait');
let_pass(1);
is($writers[1]->ask('SELECT') . shown(1), 1, 'the first returns when its own batch is answered');
is(shown(2) . waiting(), '01', 'the second waits on, while Redis serves its old row');
let_pass(2);
is($writers[0]->ask('SELECT') . shown(2), 1, 'which L1 has not kept');

# The first batch fails and the second would succeed.
my $log = $t->log_position;

send_batches(3, 4);
$t->redis->command('ACL', 'SETUSER', 'default', 'resetkeys', '~mlc:*', '~item:4');
let_pass(3, 4);
$t->wait_log(qr/NOPERM/, $log);
is(waiting(), 2, 'no commit returns behind a batch that Redis has refused');
$t->redis->command('ACL', 'SETUSER', 'default', 'allkeys');
is(join('', map { $_->ask('SELECT') } @writers) . shown(3) . shown(4), 11, 'both are delivered again');

# The second commit is in WAL, and not visible.
$t->wait_applied;
shown(5);
$writers[1]->ask('SET synchronous_commit = local');
$t->set_synchronous_standbys('absent');
send_batches(5);
$writers[0]->begin('UPDATE item SET n = 1 WHERE id = 6');
$t->is_soon("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'", 1, 'a commit waits for a standby');
$t->set_relay_fault() for 1 .. 2;
let_pass(5);
is($writers[1]->ask('SELECT') . shown(5), 1, 'that does not hold up the commit before it');
$t->set_synchronous_standbys('');

# The relay goes on with another server, and opens L1, while both batches are on their way.
my $spare = MlcRedis->new('spare')->start;

$t->sql("CREATE SERVER spare FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $spare->url ]}', $TIMEOUTS)");
$t->wait_armed('spare');
$t->wait_applied;
$t->set_relay_fault('relay-aside=skip');
send_batches(7, 8);
$t->set_relay_fault();
$t->ok_soon(sub { $t->sql("SELECT mlcache.get('item:7'); SELECT source FROM mlcache.last_read()") =~ /"n":0.*L1/s },
	'L1 copies an old row from a server that is set aside');
let_pass(7, 8);
$_->ask('SELECT') for @writers;
$t->wait_applied;
is(shown(7) . shown(8), 11, 'and drops it when that has answered');

$_->quit for @writers;
$t->stop;
$gate->kill_kill;
done_testing();
