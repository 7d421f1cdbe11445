# Locks behind pgbouncer: nothing is left over by DISCARD ALL in session mode,
# nor by transaction locks in transaction mode.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IPC::Run;
use MlcBouncer;
use MlcTest;
use PostgreSQL::Test::Cluster;
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(usleep);

plan skip_all => 'pgbouncer is not installed' unless MlcBouncer::installed();

my $t = MlcTest->new('pool', no_tables => 1, conf => 'mlcache.relay_enabled = off');
my $bouncer;

# [output, errors] of statements, each sent by itself
sub pooled
{
	my ($out, $err) = ('', '');

	IPC::Run::run([ 'psql', '-XAtq', '-d', $bouncer->connstr, map { ('-c', $_) } @_ ],
		'<', \undef, '>', \$out, '2>', \$err, IPC::Run::timeout($PATIENCE));
	return [ $out, $err ];
}

sub holders { return $t->sql("SELECT count(*) FROM mlcache.lock_holders('$_[0]')") }
sub backend { return pooled('SELECT pg_backend_pid()')->[0] }

$bouncer = MlcBouncer->start($t, 'session');
my $backend = backend();
like(pooled("SELECT mlcache.lock_acquire('s')")->[0], qr/^\d+$/, 'a lock through a pool of sessions');
$t->wait_for('DISCARD ALL', sub { $t->sql('SELECT count(*) FROM mlcache.locks') == 0 && holders('s') == 0 });
is(backend(), $backend, 'the server connection is used again');
is($t->sql("SELECT count(*) FROM pg_locks WHERE locktype = 'userlock'"), 0, 'and holds nothing');
like(pooled("SELECT mlcache.lock_release('s')")->[1], qr/not held by this session/, 'nor knows of it');
$bouncer->stop;

$bouncer = MlcBouncer->start($t, 'transaction');
$backend = backend();
like(pooled('BEGIN', "SELECT mlcache.lock_acquire_xact('x')", 'COMMIT')->[0], qr/^\d+$/,
	'a lock through a pool of transactions');
$t->wait_for('release', sub { holders('x') == 0 });
like(pooled("SELECT mlcache.lock_acquire_xact('x')", "SELECT mlcache.lock_acquire_xact('x', wait => '0')")->[0],
	qr/^\d+\n\d+$/, 'a single statement is a transaction, too');
like(pooled('BEGIN', "SELECT mlcache.lock_acquire_xact('x')", 'SELECT 1/0', 'COMMIT')->[1],
	qr/division by zero/, 'a transaction fails');
$t->wait_for('release', sub { holders('x') == 0 && $t->sql('SELECT count(*) FROM mlcache.locks') == 0 });
is(backend(), $backend, 'all in one server connection, which holds nothing');

# what the documentation warns of
pooled("SELECT mlcache.lock_acquire('leak')");
is(holders('leak'), 1, 'a session\'s lock stays with the server connection');
is(pooled("SELECT mlcache.lock_release('leak')")->[1], '', 'whoever comes next has it');

# a client that goes away in its transaction
my ($in, $out) = ("BEGIN; SELECT mlcache.lock_acquire_xact('gone');\n", '');
my $client = IPC::Run::start([ 'psql', '-XAtq', '-d', $bouncer->connstr ],
	'<', \$in, '>', \$out, IPC::Run::timeout($PATIENCE));
$t->wait_for('the lock', sub { $client->pump_nb; holders('gone') == 1 });
$client->kill_kill;
$t->is_soon(sub { holders('gone') }, 0, 'a client that goes away leaves nothing behind');

done_testing();
