# A Redis Cluster is known by the ids of its nodes.  Nobody writes to another one that has got an address of it.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use List::Util qw(first);
use MlcListed;
use Test::More;

my $t = MlcListed->new('cluster_identity', cluster => { masters => 2, seeds => 2 },
	conf => "mlcache.delete_delays = ''\nmlcache.l1_size = 0");
my $cluster = $t->redis;
my @pages = map { "page:$_" } 'a', 'New York';
my $other;

# A cluster of one node at this port, which has these keys.
sub start_other
{
	my ($port, @keys) = @_;
	my $single = MlcCluster->new('other');

	# It must not be seen before it has its keys.
	$other = $single->start_node;
	$other->command(qw(CLUSTER ADDSLOTSRANGE 0 16383));
	$single->wait_ok(0);
	$other->command('SET', $_, 'theirs') for @keys;
	$other->command(qw(CONFIG RESETSTAT));
	$other->command('CONFIG', 'SET', 'port', $port, 'cluster-announce-port', $port);
	return;
}

# The commands that it has got, but for logins, questions about the node, and the handshakes of our replicas.
sub intrusions
{
	return join ',', grep { !/^(?:ping|hello|auth|replconf|info|dbsize|config\|\w+|cluster\|(?:slots|nodes))$/ }
	  $other->command('INFO', 'commandstats') =~ /^cmdstat_([^:]+):/mg;
}

sub finding { return $t->sql("SELECT string_agg($_[1], ' ') FROM mlcache.health() WHERE finding = '$_[0]'") }
sub serving { return scalar grep { $_->command('FCALL', 'mlc_state', 0, $t->ns)->[4] } $cluster->masters }

sub delivers
{
	$t->put(@pages);
	$t->apply('UPDATE page SET n = n + 1');
	return $t->present(@pages) eq '';
}

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE item (id int PRIMARY KEY, n int);
INSERT INTO item SELECT generate_series(1, 20), 0;
SELECT mlcache.attach('item', 'item:{id}', consistency => 'strong');
SQL
$t->attach_pages;
$t->wait_recorded;

# ---------- the url's first address goes to another cluster ----------

my ($dead, $survivor) = @{ $cluster->{nodes} };
my $replica = $cluster->wait_replicated($dead);
my $id = first { $cluster->owner($cluster->slot("item:$_")) == $dead } 1 .. 20;

# The locks are to be at that address too.
$cluster->move_slot($cluster->slot($t->sql('SELECT mlcache.lock_namespace()')), $dead);
$t->wait_recorded;
$cluster->wait_replicated($dead);

# Or it would copy the other cluster.
$replica->command(qw(CONFIG SET masterauth wrong));
$dead->{gone} = 1;
$dead->kill9;
start_other($dead->{port}, @pages, "item:$id");
$t->ok_soon(sub { finding('server down', 'detail') =~ /:$dead->{port} belongs to another cluster/ }, 'the relay refuses it');
is(finding('node of another cluster', 'subject'), "127.0.0.1:$dead->{port}", 'health() names the address');
is($t->sql("SELECT mlcache.get('item:$id')::json ->> 'n'"), 0, 'a read uses the table');
like($t->messages("UPDATE item SET n = 1 WHERE id = $id"), qr/ERROR:.*belongs to another cluster/s, 'a strong commit fails');
like($t->messages("SELECT mlcache.lock('item:$id')"), qr/belongs to another cluster/, 'and so does a lock');
like($t->messages("SELECT mlcache.take_over('redis')"), qr/ERROR:.*another cluster/s, 'take_over() keeps a cluster that answers');
is(intrusions(), '', 'none of them has written there');

$replica->command(qw(CLUSTER FAILOVER TAKEOVER));
$t->wait_for('the new master', sub { MlcCluster::knows_master($survivor, $replica) });
ok(delivers(), 'the replica gets the changes');
$t->without_relay('SELECT');
ok(delivers(), 'a new relay finds the cluster');
is($t->messages("UPDATE item SET n = 1 WHERE id = $id; SELECT mlcache.lock('item:$id')"), '', 'and so does a new session');

$t->set_conf('mlcache.relay_enabled = off');
$t->wait_for('the relay to end', sub { $t->relay_pid eq '' });
$t->sql('SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots');
my $start = $t->hold('relay-before-slot');

$t->set_fault('relay-before-slot=wait');
$t->is_soon(\&serving, 0, 'the disarmer finds it');
$start->quit;
$t->wait_applied;

$t->sql('DROP SERVER redis');
$t->is_soon(sub { join ',', glob $t->node->data_dir . '/mlcache/*' }, '', 'the farewell ends, and leaves no file');
is(join(',', map { @{ $_->command('KEYS', 'mlc:state:*' . $t->ns) } } $cluster->masters), '', 'it has emptied the right cluster');
is(intrusions(), '', 'the other one is still untouched');
$other->stop;

# ---------- the cluster is made anew ----------

my $port = $survivor->{port};

# Until the relay has armed the other cluster.
sub is_taken_up
{
	my ($name) = @_;

	return $t->ok_soon(sub { my $state = $other->try('FCALL', 'mlc_state', 0, $t->ns); ref $state eq 'ARRAY' && $state->[4] }, $name);
}

$t->sql("CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url 'redis://127.0.0.1:$port', cluster 'true', $MlcTest::TIMEOUTS)");
$t->wait_applied;

sub pages_left { return scalar grep { $other->command('EXISTS', $_) } @pages }

# The node leaves the url's address, but its cluster goes on.  Its replica must not copy the other one.
$cluster->wait_replicated($survivor)->command(qw(CONFIG SET masterauth wrong));
$survivor->kill9;
start_other($port, @pages);
like($t->messages("SELECT mlcache.take_over('redis')"), qr/ERROR:.*known one still answers.*Stop the old cluster/s,
	'take_over() says why it does not follow the url');
$_->kill9 for grep { $_ != $survivor } $cluster->running;
$t->ok_soon(sub { finding('server down', 'advice') =~ /take_over\('redis'\)/ }, 'one address and foreign keys ask for take_over()');
is(intrusions(), '', 'nothing is written before');
is($t->sql("SELECT mlcache.take_over('redis')"), 't', 'take_over() takes the new cluster');
is_taken_up('and the relay arms it');
is(pages_left(), 0, '...without the keys that it came with');

$other->kill9;
start_other($port);
is_taken_up('an empty one is taken up by itself');

$t->sql("ALTER SERVER redis OPTIONS (SET url 'redis://127.0.0.1:$port,localhost:$port')");
$t->wait_for('the old url to be forgotten', sub { 1 == (() = glob $t->node->data_dir . '/mlcache/*.nodes') && $t->record =~ /localhost/ });
$t->wait_applied;
$other->kill9;
start_other($port, @pages);
is_taken_up('and so is one that has all addresses of a longer url');
is(pages_left(), 0, '...which loses those keys too');

$t->stop;
$other->stop;
done_testing();
