# A service replaces the master behind one address.  New connections lead to the new
# master, and old ones stay with the old one, which goes on answering.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IPC::Run;
use MlcSession;
use MlcTest;
use Test::More;

my $port = MlcRedis::free_port();
my $t = MlcTest->new('address', no_deadline => 1, bare => 1, conf => 'mlcache.hold_time = 0',
	redis => [ '--bind', '127.0.0.1', '--port', $port ]);
my $address = $t->redis->socket . '.address';
my ($in, $out) = ('', '');
my $proxy = IPC::Run::start(
	[ $ENV{MLC_PYTHON} // '/usr/bin/python3', "$FindBin::RealBin/lib/proxy.py", $address, $t->redis->socket ],
	'<', \$in, '>', \$out);

sub network
{
	$in .= "$_[0]\n" if @_;
	$t->wait_for('the proxy', sub { $proxy->pump_nb; $out =~ s/^ok\n// });
}

network();
$t->{url} = "unix://$address";
$t->create_server;
$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE s (id int PRIMARY KEY, n int);
INSERT INTO s VALUES (1, 0);
SELECT mlcache.attach('s', key => 's:{id}', consistency => 'strong');
SQL

my $session = MlcSession->new($t);

sub ask { return $_[0]->command('FCALL', 'mlc_get', 1, 's:1', 'look', 1, $t->ns)->[0] }
sub has_follower { return $_[0]->command('INFO', 'commandstats') =~ /cmdstat_subscribe:/ }
sub read_n { return $_[0]->ask("SELECT mlcache.get('s:1')::json->>'n'") }
sub cache { $t->wait_for('a copy', sub { $t->quiesce; read_n($session); $t->fill_key('s:1') eq 'hit' }) }

# Moves the address, and returns the old master.
sub replace_master
{
	my ($new) = @_;
	my $old = $t->redis;

	network('to ' . $new->socket);
	$t->{redis} = $new;
	return $old;
}

# ---------- the relay finds out ----------

my $replica = MlcRedis->new('replica')->start('--replicaof', "127.0.0.1 $port");
cache();
$t->wait_for('replication', sub { $replica->try('EXISTS', 's:1') eq '1' });
$t->node->backup('standby');
my $standby = PostgreSQL::Test::Cluster->new('standby');
$standby->init_from_backup($t->node, 'standby', has_streaming => 1);
$standby->start;
my $remote = MlcSession->new(bless { node => $standby }, 'MlcTest');
is(read_n($remote), 0, 'a session of a standby reads from the old master');
$t->wait_for('its follower', sub { has_follower($t->redis) });

my $position = $t->log_position;
$replica->command('REPLICAOF', 'NO', 'ONE');
my $old = replace_master($replica);
$t->wait_for('the relay to find the new master', sub { ask($replica) ne 'unarmed' });
$t->quiesce;
is(ask($old), 'unarmed', 'the old master is disarmed before the new one is armed');
is($t->purges($position), 0, 'which is caught up without a purge');
$session->ask('UPDATE s SET n = 1');
my $pid = $session->ask('SELECT pg_backend_pid()');
like($replica->command('CLIENT', 'LIST'), qr/mlcache:session:db\d+:$pid /, 'an old session commits on the new master');
cache();
ok($t->comes_true('a hit on the standby', sub { read_n($remote) eq '1' }), 'the session of the standby follows');
ok($t->comes_true('a new follower', sub { read_n($remote); has_follower($replica) }),
	'and so does a follower that had no hold to lose');
$remote->quit;
$standby->stop;

# ---------- a strong commit finds out first ----------

$t->set_relay_fault('relay-probe=skip');
$old = replace_master(MlcRedis->new('empty')->start);
$t->sql('UPDATE s SET n = 2');
is(read_n($session), 2, 'an old session reads what a new one has committed');
cache();
is(ask($old), 'unarmed', 'and the relay has left the old master');

$t->set_conf('mlcache.relay_enabled = off');
$t->wait_for('the relay to end', sub { $t->relay_pid eq '' });
is(read_n($session), 2, 'the old session has a hit');
replace_master(MlcRedis->new('unfed')->start);
$t->sql('UPDATE s SET n = 3');
is(read_n($session), 3, 'old sessions follow without a relay, too');

# ---------- an old master that the relay cannot reach ----------

$t->set_conf('');
$position = $t->log_position;
$t->sql("ALTER SERVER redis OPTIONS (ADD arming_timeout '4000')");
cache();
network('cut');
$old = replace_master(MlcRedis->new('last')->start);
$t->sql('UPDATE s SET n = 4');
is(ask($old), 'unarmed', 'a strong commit returns only when the arming of the old master has run out');

$session->quit;
$in .= "quit\n";
$proxy->finish;
$t->stop;
done_testing();
