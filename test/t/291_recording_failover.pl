# Recorded values follow their rows through a failover by Sentinel, and while
# their hash slot moves in a Redis Cluster.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcCluster;
use MlcRecorder;
use MlcSentinel;
use MlcTest;
use Test::More;

sub shop
{
	my $t = MlcTest->new(@_, no_tables => 1);

	$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE product (id int PRIMARY KEY, price int);
INSERT INTO product VALUES (1, 0), (2, 0);
SELECT mlcache.watch('product');
SQL
	$t->quiesce;
	return $t;
}

sub price { return "SELECT price FROM product WHERE id = $_[0]" }

sub raise
{
	my ($t) = @_;
	my $price = $t->sql('UPDATE product SET price = price + 1 WHERE id = 1 RETURNING price');

	$t->wait_applied;
	return $price;
}

# ---------- Sentinel ----------

my $set = MlcSentinel->new('set')->start(2);
my $t = shop('sentinel', sentinel => $set);
my $app = MlcRecorder->new($t, sentinels => [ map { $_->{port} } $set->sentinels ]);
my $old = $set->master;
my ($replica) = grep { $_ != $old } $set->servers;

is($app->read("price $_", price($_)), 'filled: 0', "Sentinel: row $_ is cached") for 2, 1;
$t->wait_for('the replica to have both', sub { $replica->command('EXISTS', $app->key) });

# The replica misses the removal, after which the directory has forgotten the key.
$old->command('ACL', 'SETUSER', 'default', '-psync', '-sync');
$old->command('CLIENT', 'KILL', 'TYPE', 'replica');
raise($t);
is($replica->command('GET', $app->key), 0, 'the replica keeps an old value');
$old->kill9;
is(($set->sentinels)[0]->command('SENTINEL', 'FAILOVER', 'mymaster'), 'OK', 'it is promoted');
$t->{redis} = $set->wait_master_is_not($old);
$t->quiesce;
is($replica->command('GET', $app->key), undef, 'and is sent the removal again');
$t->is_soon(sub { $app->read('price 2', price(2)) =~ /^(hit|filled)/ ? $1 : '' }, 'hit', 'what has not changed stays');
is($app->read('price 1', price(1)), 'filled: 1', 'the program fills the new master');
raise($t);
is($app->read('price 1', price(1)), 'filled: 2', 'where the value follows its row');
$app->stop;
$t->stop;
$_->stop for $set->sentinels;

# ---------- a hash slot on its way ----------

$t = shop('cluster', cluster => {});
my $cluster = $t->redis;
$app = MlcRecorder->new($t, cluster => ($cluster->masters)[0]->{port});

is($app->read('price', price(1)), 'filled: 0', 'Cluster: a value is cached');
is($app->read('price'), 'hit: 0', 'and found');

my $key = $app->key;

# The entry and its guard move one by one.  The row changes after none, one or both.
for my $moved (0 .. 2)
{
	my $step = 0;

	$t->is_soon(sub { $app->read('price', price(1)) =~ s/:.*//r }, 'hit', 'it is cached before the move');
	$cluster->move_slot($cluster->slot($key), $cluster->other_master($key), batch => 1, between => sub {
		return if $step++ != $moved;
		my $price = raise($t);

		is(join(' ', $cluster->copies($key)), '', "$moved moved: no old copy is anywhere");
		like($app->read('price', price(1)), qr/: $price$/, "$moved moved: the program gets the new value");
	});
	cmp_ok($step, '>', $moved, 'the move came so far');
}
$app->stop;
$t->stop;
done_testing();
