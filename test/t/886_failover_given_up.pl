# A promoted standby takes commits beside its old primary and is stopped.  Its rows must leave Redis.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $refused = "SELECT count(*) FROM mlcache.health() WHERE finding = 'Redis used by another database'";

# Returns a clone of the primary that has been promoted and refused.
sub promoted
{
	my ($t, $name) = @_;
	my $node = MlcNode->new($name);

	$t->node->backup($name);
	$node->init_from_backup($t->node, $name);
	$node->set_standby_mode;
	$node->start;
	$node->promote;
	$t->wait_for('a refusal', sub { $node->safe_psql('postgres', $refused) });
	return $node;
}

for my $kind ('single', 'cluster')
{
	my $t = MlcKeys->new("given_up_$kind", conf => "mlcache.delete_delays = ''",
		$kind eq 'cluster' ? (cluster => { masters => 2, replicas => 0, seeds => 2 }) : ());
	my @keys = map { "stock:$_" } 1 .. 4;

	$t->sql("CREATE TABLE stock (id int PRIMARY KEY); SELECT mlcache.attach('stock', 'stock:{id}', action => 'delete')");
	$t->quiesce;
	$t->put(@keys);

	my $node = promoted($t, "promoted_$kind");

	$node->safe_psql('postgres', 'INSERT INTO stock VALUES (1), (2), (3)');
	$t->is_soon(sub { $t->present(@keys) }, 'stock:4', "$kind: the promoted server deletes its changed keys, and no others");
	is($node->safe_psql('postgres', "SELECT mlcache.wait_applied(mlcache.fill_version(), '100 ms')"), 'f',
		'...but does not call its commits applied');
	$t->put(@keys);
	$node->stop('immediate');
	$t->is_soon(sub { $t->present(@keys) }, '', 'the old primary purges when it has fallen silent');

	if ($kind eq 'single')
	{
		$t->quiesce;
		$t->sql("BEGIN; INSERT INTO stock VALUES (9); PREPARE TRANSACTION 'long'");
		$node = promoted($t, 'slotless');
		is($t->slot('confirmed_flush_lsn', $node), '', 'a second one waits for its slot');
		$t->put(@keys);
		$node->stop('immediate');
		$t->node->stop('immediate');
		$t->redis->command('SAVE');
		$t->redis->stop;
		$t->redis->start;
		$t->node->start;
		$t->is_soon(sub { $t->present(@keys) }, '', '...and its rows go too, after restarts of the old primary and of Redis');
	}
	$t->stop;
}
done_testing();
