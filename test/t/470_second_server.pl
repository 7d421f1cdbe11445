# A second Redis changes nothing for the first.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('second_server', no_tables => 1);
my $other = MlcRedis->new('second_server-other');

sub apply
{
	my ($sql) = @_;

	return $t->sql("SET mlcache.synchronous_apply = on; $sql");
}

sub holders
{
	my ($key) = @_;

	return join ' ', map { $_->command('EXISTS', $key) } $t->redis, $other;
}

sub store
{
	my ($key) = @_;

	$_->command('SET', $key, 'old') for $t->redis, $other;
	return;
}

$other->start;
$t->sql(<<"SQL");
CREATE SERVER redis2 FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $other->url ]}', $TIMEOUTS);
CREATE TABLE fence (n int);
CREATE TABLE item (id int PRIMARY KEY, n int);
INSERT INTO item VALUES (1, 0);
SELECT mlcache.watch('item');
SELECT mlcache.attach('item', 'fresh:{id}', action => 'refresh', servers => '{redis}');
SELECT mlcache.attach('item', 'copy:{id}', action => 'replicate', servers => '{redis}');
SQL
$t->wait_armed($_) for qw(redis redis2);
$t->wait_applied;

# ---------- one key in events for different servers ----------

my $query = q{SELECT mlcache.query('SELECT n FROM item WHERE id = 1')::json -> 0 ->> 'n'};

$t->wait_for('a hit', sub { $t->sql("$query, (mlcache.last_read()).source") =~ /L[12]/ });
apply('UPDATE item SET n = 1');
is($t->sql($query), 1, 'a query is invalidated although both servers have one namespace');

for my $key (qw(fresh:1 copy:1))
{
	store($key);
	my $hold = $t->hold('relay-turn');

	$t->set_fault('relay-turn=wait');
	$t->wait_held('relay-turn');
	$t->sql("UPDATE item SET n = n + 1; SELECT mlcache.invalidate('$key'); UPDATE item SET n = n + 1");
	$hold->quit;
	apply('UPDATE item SET n = n + 1');
	$t->is_soon(sub { holders($key) }, '1 0', "the rule of $key does not keep invalidate() from the other server");
}

$t->stop;
$other->stop;
done_testing();
