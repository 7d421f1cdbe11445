# A master that has become a replica refuses to be closed, but answers calls that only read.  Its
# link to the new master never comes up here, so replication does not disarm it either.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IO::Socket::INET;
use MlcSentinel;
use MlcTest;
use Test::More;

$MlcCluster::node_timeout = $MlcSentinel::down_after = 600_000;

my $t = MlcTest->new('demoted', bare => 1, conf => 'mlcache.read_set_timeout = 0');
my $silent = IO::Socket::INET->new(LocalAddr => '127.0.0.1', Listen => 9) or die "listen: $!";
my $endless = "arming_timeout '3600000'";

sub answer { my ($server) = @_; return $server->command('FCALL_RO', 'mlc_peek', 1, 's:1', $t->ns)->[0] }
sub cache { return $t->wait_for('a copy', sub { $t->quiesce; $t->fill_key('s:1') eq 'hit' }) }
sub demote { my ($master) = @_; return $master->command('REPLICAOF', '127.0.0.1', $silent->sockport) }

sub use_server
{
	my ($options) = @_;

	$t->sql("DROP SERVER redis; CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS ($options, $TIMEOUTS)");
	return cache();
}

# Runs the failover while the relay can tell the old master nothing.
sub unnoticed
{
	my ($failover) = @_;
	my $holder = $t->hold('relay-turn');

	$t->set_fault('relay-turn=wait');
	$t->wait_held('relay-turn');
	$failover->();
	$t->clear_fault;
	return $holder->quit;
}

# ---------- behind one address, without a term ----------

my $old = $t->redis;
my $address = $old->socket . '.address';

symlink($old->socket, $address) or die "symlink: $!";
$t->{url} = "unix://$address";
$t->create_server;
$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE s (id int PRIMARY KEY, n int);
INSERT INTO s VALUES (1, 0);
SELECT mlcache.attach('s', 's:{id}');
SQL
cache();
$t->wait_for('the spare connection', sub { $old->command('CLIENT', 'LIST') =~ /:spare:.*cmd=ping/ });
$t->{redis} = MlcRedis->new('next')->start;
unnoticed(sub { demote($old); unlink $address; symlink($t->redis->socket, $address) or die "symlink: $!" });
$t->is_soon(sub { answer($old) }, 'unarmed', 'one address: the old master is disarmed');
$old->stop;

# ---------- Sentinel ----------

my $pair = MlcSentinel->new('pair')->start(2);
my ($sentinel, @others) = $pair->sentinels;

$_->kill9 for @others;
$old = $t->{redis} = $pair->master;
$t->sql("SELECT mlcache.alter_rule('s', consistency => 'strong')");
use_server("url 'redis://127.0.0.1:$sentinel->{port}', sentinel 'mymaster', $endless");

# Sentinel must not give the old master a link that works.
$old->command('ACL', 'SETUSER', 'default', '-slaveof');
unnoticed(
	sub {
		$t->wait_for('a failover', sub { !ref $sentinel->try('SENTINEL', 'FAILOVER', 'mymaster') });
		$pair->wait_master_is_not($old);
		demote($old);
	});
$t->sql('UPDATE s SET n = 1');
is(answer($old), 'unarmed', 'Sentinel: it is disarmed before a strong commit returns');

# ---------- a planned failover in a cluster ----------

my $cluster = $t->{redis} = MlcCluster->new('cluster', masters => 1, replicas => 1, seeds => 2)->start;

($old) = $cluster->masters;
my ($new) = grep { $_ != $old } $cluster->running;

use_server("url '@{[ $cluster->url ]}', cluster 'true', $endless");
$new->command('ACL', 'SETUSER', 'default', '-psync', '-sync');
unnoticed(
	sub {
		$new->command('CLUSTER', 'FAILOVER', 'TAKEOVER');
		$t->wait_for('the demotion', sub { $old->command('ROLE')->[0] eq 'slave' });
	});
$t->sql('UPDATE s SET n = 2');
$old->command('READONLY');
is(answer($old), 'unarmed', 'a cluster: so it is for a program that reads from replicas');

$t->stop;
done_testing();
