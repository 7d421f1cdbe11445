# Old sessions and a Redis Cluster that changes: slots move under strong commits,
# a node is deleted, most masters die.  Its nodes call each other "?".
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('cluster_sessions', no_deadline => 1, no_tables => 1,
	cluster => { replicas => 0, args => [ '--cluster-preferred-endpoint-type', 'hostname',
			'--cluster-allow-replica-migration', 'no' ] },
	conf => 'mlcache.l1_size = 0');
my $cluster = $t->redis;
my @masters = $cluster->masters;
my $extra = $cluster->start_node;

$cluster->meet($extra);
$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE s (id int PRIMARY KEY, n int);
CREATE TABLE part (id int);
CREATE TABLE cold (id int PRIMARY KEY);
INSERT INTO s SELECT generate_series(1, 9), 0;
SELECT mlcache.attach('s', key => 's:{id}', consistency => 'strong');
SELECT mlcache.attach('part', key => 's:{id}', consistency => 'strong');
SELECT mlcache.attach('cold', key => 'cold:{id}');
SQL
$t->quiesce;
is($masters[0]->command('CLUSTER', 'SLOTS')->[0][2][0], '?', 'a cluster without host names is served');
$t->wait_for('the new node', sub { !grep { !MlcCluster::knows($_, 4) } $cluster->running });
$cluster->wait_ok(0);

my ($writer, $reader, $locker) = map { MlcSession->new($t) } 1 .. 3;

sub source { return $reader->ask("SELECT mlcache.get('$_[0]') \\gset\nSELECT source FROM mlcache.last_read()") }
sub cache { my ($key) = @_; $t->wait_for("$key in Redis", sub { source($key) eq 'L2' }) }
sub other_master { my $owner = $cluster->owner($cluster->slot($_[0])); return (grep { $_ != $owner } @masters)[0] }

# ---------- a slot moves under two strong commits of one key ----------

my $id = 0;

for my $gone ('nothing', 'the entry', 'the guard', 'the entry and the guard')
{
	my $key = 's:' . ++$id;
	my $slot = $cluster->slot($key);
	my ($from, $to) = ($cluster->owner($slot), other_master($key));
	my $holder = $t->hold('strong-after-quarantine');
	my $steps = 0;

	cache($_) for $key, 's:9';
	$cluster->move_slot($slot, $to, between => sub {
		return if $steps++;
		$from->command('MIGRATE', '127.0.0.1', $to->{port}, $_, 0, 60_000)
		  for $gone =~ /entry/ ? $key : (), $gone =~ /guard/ ? "mlc:{$key}" : ();
		$writer->begin("SET mlcache.fault_points = 'strong-after-quarantine=wait'; UPDATE s SET n = 1 WHERE id = $id");
		$t->wait_held('strong-after-quarantine');
		$t->sql("INSERT INTO part VALUES ($id)");
		is(source('s:9'), 'L2', "$gone had moved: other keys are hit");
	});
	is($t->look_up($key), 'quarantined', "$gone had moved: the mark is at the new master");
	$holder->quit;
	is($writer->ask(''), '', "$gone had moved: the commit succeeds");

	# The relay may yet learn of the move, and then drops the entry.
	my $found;

	$t->wait_for("$key at its master", sub { source($key) eq 'L2' && ($found = $t->look_up($key)) =~ /^[{]/ });
	is($found, $t->row($key), "$gone had moved: the new row is cached");
}

# ---------- too many keys ----------

$t->sql('SET mlcache.quarantine_max_keys = 2; UPDATE s SET n = 2');
is($reader->ask("SELECT sum((mlcache.get('s:' || id)::json ->> 'n')::int) FROM s"), 18, 'a rule is closed on all masters');
$t->wait_armed;

# ---------- del-node ----------

my $write = 'UPDATE s SET n = n + 1 WHERE id = 5';
my $lock = "SELECT mlcache.lock_acquire_xact('a') > 0";
my @slots = map { $cluster->slot($_) } 's:5', $t->ns;

sub wait_masters
{
	my ($n) = @_;

	$t->wait_for("$n masters", sub { $t->sql('SELECT count(*) FROM mlcache.stat_nodes') == $n });
	$t->quiesce;
}

$cluster->move_slot($_, $extra) for @slots;
wait_masters(4);
is($writer->ask($write) . $locker->ask($lock), 't', 'sessions use a new master');
cache('s:5');
$cluster->move_slot($_, $masters[2]) for @slots;
$_->command('CLUSTER', 'FORGET', $extra->{id}) for @masters;
$extra->command('FLUSHALL');
$extra->command('CLUSTER', 'RESET', 'SOFT');
$extra->{gone} = 1;
wait_masters(3);
$t->wait_for('a fill', sub { $t->fill_key('s:5') =~ /^(ok|hit)$/ });
is(source('s:5'), 'L2', 'after it is deleted, a read finds the key');
is($writer->ask($write), '', 'so does a strong commit');
is($locker->ask($lock), 't', 'and a lock');
$extra->stop;

# ---------- two of three masters die ----------

my $holder = $t->hold('relay-turn');

$t->set_fault('relay-turn=wait');
$t->wait_held('relay-turn');
$_->kill9, $_->{gone} = 1 for @masters[ 0, 1 ];
$t->sql("SELECT count(mlcache.get('cold:' || g)) FROM generate_series(1, 1000) g");
my $advice = $t->sql('SELECT advice FROM mlcache.health()');
unlike($advice, qr/SET url/, 'no advice to name the survivor alone');
unlike($advice, qr/detach/, 'nor to detach what could not be hit');
$holder->quit;
$t->wait_for('the relay to notice', sub { $t->sql("SELECT count(*) FROM mlcache.stat_nodes WHERE state = 'down'") >= 2 });
$advice = $t->sql("SELECT advice FROM mlcache.health() WHERE finding = 'server down'");
like($advice, qr/-p $masters[2]{port} CLUSTER NODES/, 'the command is for the node that lives');
like((PostgreSQL::Test::Utils::run_command([ 'sh', '-c', $advice ]))[0], qr/myself/, 'which answers it');

$_->quit for $writer, $reader, $locker;
$t->stop;
done_testing();
