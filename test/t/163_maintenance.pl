# Maintenance of a whole database also rebuilds the indexes of mlcache.rule.  A
# relay that is behind must still find the rules of the changes from before.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('maintenance', no_tables => 1, server => "timeout '60000'");

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE r (id int PRIMARY KEY);
SELECT mlcache.attach('r', key => 'r:{id}', action => 'replicate');
SQL
$t->wait_applied;

my $id = 0;
for my $command ('VACUUM FULL', 'REINDEX SCHEMA mlcache', 'REINDEX TABLE CONCURRENTLY mlcache.rule')
{
	my $position = $t->log_position;

	$id++;
	$t->sql("SELECT mlcache.pause('redis')");
	$t->wait_state('paused');
	$t->sql("INSERT INTO r VALUES ($id); $command; INSERT INTO r VALUES (-$id); SELECT mlcache.resume('redis')");
	$t->wait_applied;
	is($t->redis->command('EXISTS', "r:$id", "r:-$id"), 2, "$command: changes before and after arrive");
	is($t->count_log(qr/ERROR|is purged/, $position), 0, "$command: without an error or a purge");
}

$t->stop;
done_testing();
