# A session whose fills Redis has been taking does not wait for the answer to each.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('unanswered', no_tables => 1);

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE q (id int PRIMARY KEY, v int);
INSERT INTO q SELECT g, g FROM generate_series(1, 200) g;
SELECT mlcache.attach('q', key => 'q:{id}', loader => 'SELECT v FROM q WHERE id = $1', ttl => '1000000 years');
SQL
$t->quiesce;

my $reader = MlcSession->new($t);
my $source = 'SELECT source FROM mlcache.last_read()';

# Reads the key, and runs the code between its load and its fill.
sub read_around
{
	my ($key, $code) = @_;
	my $holder = $t->hold('get-before-fill');

	$reader->begin("SELECT mlcache.get('$key')");
	$t->wait_held('get-before-fill');
	$code->();
	$holder->quit;
	return $reader->ask($source) =~ s/\n/ /r;
}

$reader->ask("SELECT mlcache.get('q:' || g) FROM generate_series(1, 33) g");
$reader->ask("SET mlcache.fault_points = 'get-before-fill=wait'");

is(read_around('q:40', sub { $t->redis->command('CLIENT', 'PAUSE', 600000, 'WRITE') }),
	'40 load', 'the read returns while Redis does not answer');
$t->redis->command('CLIENT', 'UNPAUSE');
$t->is_soon(sub { $t->redis->command('GET', 'q:40') }, 40, 'and the fill arrives');
is($reader->ask("SELECT mlcache.get('q:41')"), 41, 'its answer is not taken for that of the next key');

is(read_around('q:42', sub { $t->sql('UPDATE q SET v = 0 WHERE id = 42'); $t->wait_applied }),
	'42 row', 'a load that a change has overtaken is not cached');
is($reader->ask("SELECT mlcache.get('q:42')"), 0, 'so the next read is right');

# Entries that never expire are stored by MSET, and leases are not.
$t->redis->command('ACL', 'SETUSER', 'default', '-mset');
$reader->ask("SELECT mlcache.get('q:' || g) FROM generate_series(100, 131) g");
is($reader->ask("SELECT mlcache.get('q:132'); $source"), "132\nrow", 'a Redis that refuses all fills is noticed');

$reader->quit;
$t->stop;
done_testing();
