# An audit that begins while Redis is silent waits for it, up to mlcache.audit_timeout.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $audit = q{SELECT key || ' ' || class AS finding FROM mlcache.audit('item')};

for my $kind ('single', 'cluster')
{
	my $t = MlcTest->new("audit_pause_$kind", no_tables => 1, $kind eq 'cluster' ? (cluster => {}) : ());
	my @nodes = $kind eq 'cluster' ? $t->redis->running : $t->redis;

	$t->sql(q{CREATE TABLE fence (n int); CREATE TABLE item (id int PRIMARY KEY); INSERT INTO item VALUES (1);
		SELECT mlcache.attach('item', key => 'item:{id}')});
	$t->sql(q{ALTER SERVER redis OPTIONS (SET timeout '300', SET connect_timeout '300')});
	$t->quiesce;
	$t->wait_for('an entry', sub { $t->sql(q{SELECT mlcache.get('item:1')}) && $t->redis->command('GET', 'item:1') });
	$t->redis->command('SET', 'item:1', 'garbage');
	my ($patient, $hasty) = map { MlcSession->new($t) } 1, 2;

	$_->freeze for @nodes;
	$patient->begin("SET client_min_messages = error; $audit \\gset\n");

	# This outlasts the other audit's first try to connect.
	like($hasty->ask("SET mlcache.audit_timeout = '1500ms'; $audit;"),
		qr/did not recover within 1500 ms|could not reach the Redis Cluster/,
		"$kind: a longer pause fails the audit");
	$_->thaw for @nodes;
	is($patient->ask(q{SELECT :'finding';}), 'item:1 corrupt', "$kind: a shorter one is waited out");
	$_->quit for $patient, $hasty;
	$t->stop;
}
done_testing();
