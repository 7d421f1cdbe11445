# Imports that overlap neither stall nor kill the relay.  What would stall it is a spill for each
# savepoint, so spills are counted.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('imports', conf => 'mlcache.relay_work_mem = 16MB');

$t->apply(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE item (id serial PRIMARY KEY, body text);
ALTER TABLE item ALTER body SET STORAGE EXTERNAL;
INSERT INTO item VALUES (0), (-1);
SELECT mlcache.attach('item', 'item:{id}')
SQL
$t->quiesce;

my $relay = $t->running_relay;
my @sessions = map { $t->node->background_psql('postgres') } 1 .. 14;
my $narrow = "INSERT INTO item (body) SELECT repeat('x', 1500)";

sub in_savepoints
{
	my ($count, $statement) = @_;

	return "DO \$\$ BEGIN FOR i IN 1 .. $count LOOP BEGIN $statement; EXCEPTION WHEN unique_violation THEN END; END LOOP; END \$\$";
}

sub spills { return $t->sql('SELECT spill_count FROM pg_stat_replication_slots') }

# Runs each import in a transaction, all open at once.  The last changes row -1 too, and none row 0.
sub outcome
{
	my (@imports) = @_;

	$t->fill_key("item:$_") for 0, -1;
	$sessions[$_]->query_safe("BEGIN; $imports[$_]") for 0 .. $#imports;
	$sessions[$#imports]->query_safe("SAVEPOINT last; UPDATE item SET body = '' WHERE id = -1");
	$sessions[$_]->query_safe('COMMIT') for 0 .. $#imports;
	$t->quiesce;
	return 'the relay has died' if $t->running_relay != $relay;
	return $t->present('item:-1') ? 'stale' : $t->present('item:0') ? 'delivered' : 'purged';
}

for (
	[ 'three imports with savepoints', 'purged', '64MB', (in_savepoints(4000, $narrow)) x 3 ],
	[ 'many small ones', 'purged', '64MB', (in_savepoints(900, $narrow)) x 14 ],
	[ 'some with values in TOAST', 'purged', '64MB', (in_savepoints(1200, "$narrow || repeat('y', 3500)")) x 3 ],
	[ 'one beside a plain import', 'delivered', '64MB', "$narrow FROM generate_series(1, 4500)", in_savepoints(4000, $narrow) ],
	[ 'one under a low logical_decoding_work_mem', 'delivered', '2MB', in_savepoints(4000, $narrow) ])
{
	my ($name, $expected, $memory, @imports) = @$_;
	my $before = spills();

	$t->set_relay_conf("logical_decoding_work_mem = $memory");
	is(outcome(@imports), $expected, "$name: $expected");
	cmp_ok(spills() - $before, '<', 10, '...without a spill for each savepoint');
}

# From PostgreSQL 18 on, a transaction that is known to be rolled back is discarded instead of spilled.
$t->fill_key('item:0');
$t->sql("SELECT pg_create_logical_replication_slot('follower', 'mlcache')");
my $holder = $t->hold('relay-turn');
$t->wait_held('relay-turn');
$t->sql("BEGIN; SAVEPOINT a; $narrow; RELEASE a; $narrow FROM generate_series(1, 9000); ROLLBACK");
$holder->quit;
$t->quiesce;
is($t->running_relay, $relay, 'the relay gets past an import with a savepoint that is rolled back');
ok($t->present('item:0'), '...without a purge');
unlike($t->messages("SELECT pg_logical_slot_get_changes('follower', NULL, NULL)"), qr/ERROR/, "...and so does a user's slot");

$_->quit for @sessions;
$t->stop;
done_testing();
