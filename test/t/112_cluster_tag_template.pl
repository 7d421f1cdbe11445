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

$t->stop;
done_testing();
