# After a purge that spares an unconfirmed rule, the relay goes on from what it has delivered.  It loses
# no deletion, and repeats neither an old purge nor an old value.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('sparing', bare => 1, conf => <<'CONF');
mlcache.delete_delays = '1ms'
mlcache.delete_max_lag = 0
mlcache.redelivery_window = '10min'
CONF
my $address = $t->redis->socket . '.address';
my @logins = map { "user:$_" } 101 .. 105;
my $all = join ',', @logins;
my $update = 'UPDATE member SET n = n + 1';

# Runs the code, and waits until the relay has connected again, and has delivered all commits.
sub reconnect_by
{
	my ($code) = @_;
	my $position = $t->log_position;

	$code->();
	$t->wait_log(qr/server "redis" is armed/, $position);
	return $t->apply("SELECT mlcache.invalidate('fence')");
}

sub lose_state { return $t->redis->command('DEL', 'mlc:state:' . $t->ns) }

sub use_code
{
	$t->apply("SELECT mlcache.set('code', 'once')");
	$t->redis->command('GETDEL', 'code') eq 'once' or die 'the code was not stored';
	return;
}

symlink $t->redis->socket, $address or die "symlink: $!";
$t->{url} = "unix://$address";
$t->create_server;
$t->put(@logins);
$t->messages("CREATE TABLE member (id int PRIMARY KEY, n int); INSERT INTO member VALUES (1, 0);"
	  . " SELECT mlcache.attach('member', 'user:{id}', action => 'delete')");
$t->quiesce;
like($t->sql("SELECT detail FROM mlcache.health() WHERE finding = 'rule not confirmed'"), qr/may be stale/,
	'the finding says from the start that keys may be stale');

$t->messages('ALTER TABLE member ADD note text');
$t->quiesce;
is($t->present(@logins), '', 'a migration deletes the logins');
$t->put(@logins);
reconnect_by(\&lose_state);
$t->quiesce;
is($t->present(@logins), $all, '...and a lost state does not repeat that');

# ---------- deletions that are still to come ----------

# The last deletion falls due while Redis refuses the relay, which passes over it.
$t->delays('10min');
$t->apply($update);
use_code();
$t->put('user:1');
$t->redis->command(qw(ACL SETUSER default -fcall -unlink));
$t->wait_state('down');
lose_state();
$t->delays('1ms');
$t->set_relay_fault;
reconnect_by(sub { $t->redis->command(qw(ACL SETUSER default +fcall +unlink)) });
$t->quiesce;
is($t->present('user:1', @logins), $all, 'a deletion that fell due while the state was lost still comes');

# Each connection goes back to the pending deletion, and so to the commit of the code.
$t->delays('10min');
$t->apply($update);
use_code();
reconnect_by(sub { $t->redis->command('FLUSHALL') });
is($t->present('code'), '', 'a code that was used does not come back after FLUSHALL');
$t->wait_for('the pending position', sub { $t->pending ne '' });
reconnect_by(sub { $t->redis->command(qw(CLIENT KILL TYPE normal)) });
is($t->present('code'), '', '...nor with the next connection');
$t->without_relay(sub { });
is($t->present('code'), '', '...nor with the next relay');

# The scan of a TRUNCATE goes on after its commit is applied, and only the state tells of it.
$t->delays('');
$t->quiesce;
$t->put(@logins);
$t->redis->command(qw(ACL SETUSER default -scan));
my $truncated = $t->sql('TRUNCATE member; INSERT INTO member VALUES (1, 0); SELECT mlcache.last_commit_version()');

$t->wait_for('the commit to be applied', sub { $t->redis->command('HGET', 'mlc:state:' . $t->ns, 'applied') ge $truncated });
my $position = $t->log_position;

$t->wait_for('a purge of the server', sub { lose_state(); $t->purges($position) });
$t->redis->command(qw(ACL SETUSER default +scan));
$t->quiesce;
is($t->present(@logins), '', 'a purge of the rule that was under way is not lost with the state');

# ---------- the upgrade from 1.9 ----------

# That release let the slot pass deletions that waited, so Redis can name a position whose WAL is gone.
$position = $t->log_position;
$t->without_relay(sub { $t->redis->command('HSET', 'mlc:state:' . $t->ns, pending => '000000010000000000000001') });
is($t->purges($position), 0, 'deletions that the last release has let go cause no purge');
like($t->sql("SELECT detail FROM mlcache.health() WHERE finding = 'deleted early'"), qr/lost, in the upgrade/, '...and are reported');

# ---------- another Redis ----------

# It was in use beside the old one, so what the relay has delivered says nothing about it.
my $other = MlcRedis->new('other')->start;

$other->command('SET', 'user:1', 'old');
$t->apply($update);
$t->quiesce;
reconnect_by(sub {
	unlink $address;
	symlink $other->socket, $address or die "symlink: $!";
});
$t->redis->stop;
$t->{redis} = $other;
is($t->present('user:1'), '', 'another Redis at the address keeps no key whose deletion only the old one got');
$t->stop;

done_testing();
