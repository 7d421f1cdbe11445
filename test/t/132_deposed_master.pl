# A master that has been replaced and does not know gives no old row once a strong
# commit has returned: in a cluster, and in a planned failover of Sentinel.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSentinel;
use MlcTest;
use Test::More;

$MlcCluster::node_timeout = $MlcSentinel::down_after = 600_000;

my $t = MlcTest->new('deposed', no_tables => 1, terms => 1,
	cluster => { masters => 1, replicas => 0, seeds => 1 });

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE s (id int PRIMARY KEY, n int);
INSERT INTO s VALUES (1, 0), (2, 0);
SELECT mlcache.attach('s', key => 's:{id}', consistency => 'strong');
SQL

sub ask { return $_[0]->command('FCALL', 'mlc_get', 1, $_[1], 'look', 1, $t->ns)->[0] }

sub cache
{
	my ($key) = @_;

	$t->wait_for("a copy of $key", sub { $t->wait_applied; $t->fill_key($key) eq 'hit' });
}

sub hold_relay
{
	my $holder = $t->hold('relay-turn');

	$t->set_fault('relay-turn=wait');
	$t->wait_held('relay-turn');
	return $holder;
}

# ---------- a cluster ----------

my $cluster = $t->redis;
my ($old) = $cluster->masters;
my ($new, $holder);

cache('s:1');
$holder = hold_relay();
ok($t->comes_true('the end of the term', sub { ask($old, 's:1') eq 'unarmed' }), 'an arming runs out');
$holder->quit;
ok($t->comes_true('a hit', sub { ask($old, 's:1') eq 'hit' }), 'and is taken up again, with its entries');

# PostgreSQL replays a transaction in one call, so the relay takes no turn meanwhile.
$t->sql("CREATE TABLE bulk (id int PRIMARY KEY); SELECT mlcache.attach('bulk', key => 'bulk:{id}')");
cache('s:1');
my @holders = map { $t->hold("replay-$_-poll") } qw(before after);
$t->set_relay_fault('replay-before-poll=wait', 'replay-after-poll=wait');
$t->sql('INSERT INTO bulk SELECT generate_series(1, 300)');
$t->wait_held('replay-before-poll');
$t->wait_for('the end of the term', sub { ask($old, 's:1') eq 'unarmed' });
$holders[0]->quit;
$t->wait_held('replay-after-poll');
$t->ok_soon(sub { ask($old, 's:1') eq 'hit' }, 'an arming is prolonged in the middle of a transaction');
$holders[1]->quit;

# The new master has the slots, and the old one never hears of it.  The url names
# the new one first; it does not answer until then.
my $rival = MlcCluster->new('rival', masters => 1, replicas => 0, seeds => 1)->start;
($new) = $rival->masters;

# With the old one's id it counts as a node of the same cluster.
my $nodes = PostgreSQL::Test::Utils::slurp_file("$new->{dir}/nodes.conf") =~ s/$new->{id}/$old->{id}/r;

$new->stop;
unlink "$new->{dir}/nodes.conf";
PostgreSQL::Test::Utils::append_to_file("$new->{dir}/nodes.conf", $nodes);
$new->{id} = $old->{id};
$new->start;
$rival->wait_ok(0);
$new->command('CONFIG', 'SET', 'requirepass', 'not yet');
my $position = $t->log_position;
$t->sql("ALTER SERVER redis OPTIONS (SET url '" . $rival->url . ",127.0.0.1:$old->{port}')");
$t->wait_log(qr/is connected/, $position);
cache($_) for 's:1', 's:2';

my $session = $t->node->background_psql('postgres');
$session->query_safe("SET mlcache.fault_points = 'link-generation=skip'; SELECT mlcache.get('s:3')");
$t->set_relay_fault('term-dismiss=skip');
$new->command('CONFIG', 'SET', 'requirepass', '');
$old->command('ACL', 'SETUSER', 'default', '-cluster');
$t->{redis} = $rival;
$t->sql('UPDATE s SET n = 1');
is(ask($old, 's:1'), 'unarmed', 'once a commit on the new master has returned, the old one serves nobody');
$t->wait_log(qr/:$new->{port}" is armed/, $position);
is($session->query_safe("SELECT mlcache.get('s:1')::json->>'n'"), 1, 'nor a session that still asks it');
is($t->sql("SELECT mlcache.get('s:1')::json->>'n'"), 1, 'and L1 has no old row');

cache('s:2');
$holder = hold_relay();
$session->query_safe('UPDATE s SET n = 2 WHERE id = 2');
isnt(ask($new, 's:2'), 'hit', 'a commit that marks the old master leaves no hit on the new one');
$position = $t->log_position;
$holder->quit;
$t->ok_soon(sub { $t->count_log(qr/is armed/, $position) }, 'which is caught up before it serves again');
$session->quit;

# ---------- Sentinel ----------

my $set = MlcSentinel->new('set')->start(3);
my ($sentinel) = $set->sentinels;
my $laggard;

($old, $new, $laggard) = $set->servers;
$t->{redis} = $old;
$t->sql("DROP SERVER redis; CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS"
	  . " (url 'redis://127.0.0.1:$sentinel->{port}', sentinel 'mymaster', $TIMEOUTS, arming_timeout '3600000')");

# The failover does not end, since only one replica does as it is told.
$laggard->command('CONFIG', 'SET', 'replica-priority', 0);
$_->command('ACL', 'SETUSER', 'default', '-slaveof', '-replicaof') for $old, $laggard;
$sentinel->command('SENTINEL', 'RESET', 'mymaster');
$_->kill9 for grep { $_ != $sentinel } $set->sentinels;
$sentinel->command('SENTINEL', 'SET', 'mymaster', 'failover-timeout', 600_000);
$sentinel->command('SENTINEL', 'DEBUG', 'info-period', 200, 'slave-reconf-timeout', 600_000);
$t->wait_for('both replicas',
	sub { 2 == grep { +{@$_}->{runid} } @{ $sentinel->command('SENTINEL', 'REPLICAS', 'mymaster') } });
cache($_) for 's:1', 's:2';
$holder = hold_relay();
$t->wait_for('a failover', sub { !ref $sentinel->try('SENTINEL', 'FAILOVER', 'mymaster') });
$set->wait_master_is_not($old);
is({ @{ $sentinel->command('SENTINEL', 'MASTER', 'mymaster') } }->{port}, $old->{port},
	'SENTINEL MASTER still names the old master');

$t->sql("SET mlcache.fault_points = 'strong-outwait=skip'; UPDATE s SET n = 3 WHERE id = 2");
is($new->command('EXISTS', 's:2'), 0, 'a commit goes to the new one all the same');
is(ask($old, 's:2'), 'hit', 'if it does not wait, the old one gives the old row');
$holder->quit;
$t->sql('UPDATE s SET n = 3 WHERE id = 1');
is(ask($old, 's:1'), 'unarmed', 'it waits until the relay has disarmed that, not for the end of the term');
$t->{redis} = $new;
cache('s:1');
like($t->look_up('s:1'), qr/"n":3/, 'the new master serves');
$t->stop;
done_testing();
