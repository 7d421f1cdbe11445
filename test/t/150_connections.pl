# The connections of sessions: closed while idle, lost without a word, to a
# Redis that was silent, is full or was demoted, and to a name that DNS does not
# answer.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my $names = PostgreSQL::Test::Utils::tempdir_short();
my $port = MlcRedis::free_port();

system_or_bail($ENV{CC} // 'cc', '-shared', '-fPIC', '-o', "$names/names.so",
	"$FindBin::RealBin/lib/names.c", '-ldl');
my $t = do {
	local $ENV{LD_PRELOAD} = join ' ', $ENV{LD_PRELOAD} // (), "$names/names.so";
	local $ENV{MLC_NAMES} = $names;
	MlcTest->new('connections', no_tables => 1, server => "timeout '3000', connect_timeout '2000'",
		redis => [ '--port', $port, '--bind', '127.0.0.1', '127.0.0.2' ],
		conf => "mlcache.l1_size = 0\nmlcache.monitor_enabled = off");
};
my $redis = $t->redis;

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE s (id int PRIMARY KEY, n int);
INSERT INTO s VALUES (1, 0), (2, 0);
SELECT mlcache.attach('s', key => 's:{id}', consistency => 'strong');
SQL
$t->quiesce;

my $session = MlcSession->new($t);
my $pid = $session->ask('SELECT pg_backend_pid()');
my $write = 'UPDATE s SET n = n + 1 WHERE id = 1';
my $read = "SELECT mlcache.get('s:2') \\gset\nSELECT source FROM mlcache.last_read()";
my $lock = "SELECT mlcache.lock_acquire_xact('a') > 0";

sub client { return (grep { / name=mlcache:session:\S*:$pid / } split /\n/, $redis->command('CLIENT', 'LIST'))[0] // '' }
sub kill_client { $redis->command('CLIENT', 'KILL', 'ID', client() =~ /^id=(\d+)/) }

# ---------- names ----------

$redis->command('ACL', 'SETUSER', 'default', '-client|setname', '-hello');
$session->ask($read);
ok(client(), 'the connection of a session has a name, which takes no right');
like($redis->command('CLIENT', 'LIST'), qr/ name=mlcache:relay:@{[ $t->ns ]}:\d+ /, 'so has that of the relay');
is(scalar @{ $redis->command('ACL', 'LOG') }, 0, 'nothing was denied');

append_to_file("$names/host", 'renamed');
is($redis->command('FCALL', 'mlc_holds', 0, $t->ns, $t->sql('SELECT mlcache.claim_prefix()')), 1,
	'Redis knows a new session as the holder after the machine was renamed');

# ---------- lost connections ----------

for my $case ([ 'a strong commit', $write, '' ], [ 'a read', $read, 'L2' ], [ 'a lock', $lock, 't' ])
{
	my ($what, $sql, $expected) = @$case;

	# The answer to the release of this commit stays unread.
	$session->ask($write);
	$t->wait_for('the release', sub { $t->look_up('s:1') ne 'quarantined' });
	kill_client();
	is($session->ask($sql), $expected, "$what after the idle connection was closed");
}

# A firewall that has forgotten a connection tells so only when it is used.
for my $case ([ 'a strong commit', $write, '' ], [ 'a lock', $lock, 't' ])
{
	my ($what, $sql, $expected) = @$case;

	$session->ask($read);
	$redis->command('CLIENT', 'PAUSE', 180_000, 'WRITE');
	$session->begin($sql);
	$t->wait_for('the command', sub { client() =~ / flags=\w*b/ });
	kill_client();
	$redis->command('CLIENT', 'UNPAUSE');
	is($session->ask(''), $expected, "$what whose connection is lost when it is used");
}

# ---------- silence ----------

$redis->freeze;
like($session->ask($write), qr/did not answer/, 'a commit fails while Redis is silent');
like($session->ask($write), qr/did not answer/, 'the next one tells the same reason');
$redis->thaw;
$t->wait_applied;
is($session->ask($write), '', 'the first commit after the silence succeeds');

# ---------- maxclients ----------

{
	my $holder = $t->hold('conn-before-login');
	my $late = MlcSession->new($t);
	my $rejected = $redis->info('stats', 'rejected_connections');

	$redis->command('CONFIG', 'SET', 'maxclients', 1);
	$late->begin("SET mlcache.fault_points = 'conn-before-login=wait'; $write");
	$t->wait_held('conn-before-login');
	$t->wait_for('the refusal', sub { $redis->info('stats', 'rejected_connections') > $rejected });
	$holder->quit;
	like($late->ask(''), qr/max number of clients reached/, 'a Redis that hangs up before the login is heard');
	$redis->command('CONFIG', 'SET', 'maxclients', 100);
	is($late->ask($write), '', 'and is used as soon as it has room');
	$late->quit;
}

# ---------- DNS ----------

sub set_name
{
	append_to_file("$names/new", $_[1]);
	rename "$names/new", "$names/$_[0]" or die $!;
}

set_name('cache.test', '');
$t->sql("CREATE SERVER named FOREIGN DATA WRAPPER mlcache OPTIONS (url 'redis://cache.test:$port/1',"
	  . " namespace 'named', timeout '30000', connect_timeout '2000')");
like($session->ask($write), qr/could not resolve the name of Redis at cache\.test:$port within 2000 ms/,
	'a name that is not answered costs a commit its connect_timeout');
is($session->ask($read), 'row', 'a read takes the row');
$t->wait_for('the relay to give up', sub { $t->stat('errors > 2', 'named') eq 't' });
my $version = $t->sql('INSERT INTO fence VALUES (1); SELECT mlcache.last_commit_version()');
$t->is_soon("SELECT applied >= '$version' FROM mlcache.stat_servers WHERE server = 'redis'", 't',
	'the relay serves the other server meanwhile');
my $relay = $t->running_relay;
is(scalar(grep { /^$relay / } split /\n/, slurp_file("$names/asked")), 1, 'with one lookup under way');

set_name('cache.test', '127.0.0.1');
$t->wait_armed('named');
set_name('cache.test', '127.0.0.2');
$t->sql($write);
$session->quit;
set_name('cache.test', '');
$session = MlcSession->new($t);
$pid = $session->ask('SELECT pg_backend_pid()');
is($session->ask($read) =~ s/L2/load/r, 'load', 'a new session connects while DNS is silent');
like(client(), qr/ laddr=127\.0\.0\.2:/, 'to the address that the name had last');
unlink "$names/cache.test";
like(($t->node->psql('postgres', $write))[2], qr/could not resolve the name of Redis at \S+: /,
	'a name that DNS denies is not used any more');

# Redis does not listen at the first two.
set_name('localhost', '127.0.0.3 127.0.0.4 127.0.0.1');
$t->sql("ALTER SERVER named OPTIONS (SET url 'redis://localhost:$port/1')");
$t->is_soon(sub { ($t->node->psql('postgres', $write))[2] }, '', 'a session tries the further addresses of a name');
$version = $t->wait_applied;
$t->is_soon(sub { $t->stat("applied >= '$version'", 'named') }, 't', 'and so does the relay');
$t->sql('DROP SERVER named');

# ---------- an endpoint that leads to another master now ----------

{
	my $next = MlcRedis->new('next')->start;

	$session->ask($read);
	$redis->command('REPLICAOF', '127.0.0.1', MlcRedis::free_port());
	unlink $redis->socket;
	symlink $next->socket, $redis->socket or die $!;
	is($session->ask($write), '', 'a commit leaves a master that has become a replica');
	$next->stop;
}

$session->quit;
$t->stop;
done_testing();
