# A strong rule removes what a plain SET has stored while the commit was under way.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('plain');

for my $action (qw(invalidate update))
{
	$t->apply("CREATE TABLE t_$action (id int PRIMARY KEY, n int); INSERT INTO t_$action VALUES (1), (2);"
		  . " SELECT mlcache.attach('t_$action', '$action:{id}', 'strong', '$action')");
	for my $rows (1, 2)
	{
		for my $beside ('nothing', 'a lease')
		{
			my $key = "$action:1";
			my $relay = $t->hold('relay-turn');

			$t->set_fault('relay-turn=wait');
			$t->wait_held('relay-turn');
			$t->sql("UPDATE t_$action SET n = 1 WHERE id <= $rows");
			$t->wait_for('the release', sub { ($t->redis->command('GET', "mlc:{$key}") // '') !~ /=/ });
			$t->lease($key) if $beside eq 'a lease';
			$t->put($key);
			$relay->quit;
			$t->apply("SELECT mlcache.invalidate('fence')");
			isnt($t->redis->command('GET', $key), 'old', "$action of $rows rows, beside $beside");
			$t->redis->command('UNLINK', $key, "mlc:{$key}");
		}
	}
}

$t->stop;

done_testing();
