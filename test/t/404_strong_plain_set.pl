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

# Here the key has an entry that is as new as the commit, and the relay would leave it.
for my $case ([ invalidate => 'fill' ], [ update => 'write-through' ])
{
	my ($action, $source) = @$case;
	my @keys = ("$action:1", "$action:2");
	my $read = sub { $t->sql("SELECT mlcache.get('$_')") for @keys };

	$read->();
	my $relay = $t->hold('relay-turn');

	$t->set_fault('relay-turn=wait');
	$t->wait_held('relay-turn');
	$t->sql("UPDATE t_$action SET n = 2");
	$t->wait_for("the $source", sub { $read->(); $t->present(@keys) eq join ',', @keys });
	$t->put($keys[0]);
	$relay->quit;
	$t->apply("SELECT mlcache.invalidate('fence')");
	is($t->present(@keys), $keys[1], "a SET over a $source goes, and an untouched entry stays");
}

$t->stop;

done_testing();
