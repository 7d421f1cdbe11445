# Tags that name columns, in a Redis Cluster, where a tag has an index a slot.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('cluster_tag_template', cluster => {}, no_tables => 1);

# How many pages are left in Redis once the statement has been applied.
sub left_after
{
	$t->sql($_[0]);
	$t->wait_applied;
	return scalar grep { $t->redis->command('EXISTS', "page:$_") } 1 .. 30;
}

$t->sql("CREATE TABLE fence (n int); CREATE TABLE role (film int PRIMARY KEY);"
	  . " SELECT mlcache.attach('role', tag => 'film:{film}')");
$t->quiesce;
is( left_after("SELECT mlcache.set('page:' || n, 'x', tags => ARRAY[('{film:1,film:2,other}'::text[])[n % 3 + 1]])"
		  . ' FROM generate_series(1, 30) n'),
	30, 'ten pages for each of three tags');
is(left_after('INSERT INTO role VALUES (1)'), 20, 'a row removes those of its tag');
is(left_after('TRUNCATE role'), 10, 'TRUNCATE those of the template, and no others');

# ---------- indexes move ahead to a master that has no hash slot yet ----------

my $cluster = $t->redis;
my $slot = $cluster->slot('moving');
my ($from, $to) = ($cluster->owner($slot), $cluster->add_node);

# Moves the index of a film's tag, applies the statement, and reads the film's page.
sub page_after
{
	my ($film, $statement) = @_;

	$from->command('MIGRATE', '127.0.0.1', $to->{port}, '', 0, 60_000, 'KEYS',
		@{ $from->command('KEYS', "mlc:state:*tag:*film*$film") });
	$t->apply($statement);
	return $t->sql("SELECT mlcache.get('{moving}$film')");
}

$t->sql("CREATE TABLE short (film int); SELECT mlcache.attach('short', tag => 'shortfilm:{film}')");
$t->quiesce;
$t->sql("SELECT mlcache.set('{moving}' || right(tag, 2), 'old', tags => ARRAY[tag])
	FROM unnest('{film:11,film:12,film:13,shortfilm:14,lostfilm:15}'::text[]) tag");
$t->quiesce;
$to->command('CLUSTER', 'SETSLOT', $slot, 'IMPORTING', $from->{id});
$from->command('CLUSTER', 'SETSLOT', $slot, 'MIGRATING', $to->{id});
is(page_after(11, 'INSERT INTO role VALUES (0)'), 'old', 'a page is served while its index is with a new master');
is(page_after(12, 'INSERT INTO role VALUES (12)'), '', 'its tag finds the index there');
is(page_after(13, 'TRUNCATE role'), '', 'so does TRUNCATE');

# So many keys are not scanned in one piece.
$cluster->owner($cluster->slot('filler'))->command('MSET', map { ("{filler}$_", '') } 1 .. 20_000);
is(page_after(14, 'TRUNCATE short'), '', 'and a removal that goes on between deliveries');
is($t->sql("SELECT mlcache.get('{moving}15')"), 'old', 'a page whose index has not moved stays');
$to->command(qw(ACL SETUSER default -scan));
is(page_after(15, "SELECT mlcache.invalidate_tag('lostfilm:15')"), '', 'nothing is served if the new master refuses');

$t->stop;
done_testing();
