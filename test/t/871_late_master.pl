# In a Redis Cluster the deadline of hits passes only where the relay's changes do not arrive.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('late_master', no_tables => 1, conf => 'mlcache.read_set_timeout = 1s',
	cluster => { masters => 2, replicas => 0, seeds => 2 });
my $cluster = $t->redis;

$t->sql(<<'SQL');
CREATE TABLE item AS SELECT id, 0 AS n FROM generate_series(1, 20) id; ALTER TABLE item ADD PRIMARY KEY (id);
SELECT mlcache.attach('item', key => 'item:{id}');
SQL
$t->quiesce;

my $near = $cluster->owner($cluster->slot('item:1'));
my ($far) = grep { $_ != $near } $cluster->masters;
my $sum = q{SELECT sum((value::json ->> 'n')::int) FROM mlcache.mget(ARRAY(SELECT 'item:' || id FROM item))};

sub peek { return $near->command('FCALL', 'mlc_peek', 1, 'item:1', $t->ns)->[0] }

$t->set_relay_fault('relay-turn=wait');
$t->wait_for('a hit', sub { $t->sql($sum); peek() eq 'hit' });
my $holder = $t->hold('relay-turn');

$t->wait_held('relay-turn');
$t->sql('UPDATE item SET n = 1');
$t->is_soon($sum, 20, 'no master serves beyond the deadline');
$t->is_soon(\&peek, 'unarmed', 'to programs either');

# The deadline has passed, so any further hit needs a new one.
$near->command(qw(CONFIG SET cluster-require-full-coverage no));
$far->kill9;
$holder->quit;
$t->ok_soon(sub { $t->sql(q{SELECT mlcache.get('item:1')}); peek() eq 'hit' }, 'a master serves while another is away');
is($near->command('GET', 'item:1'), $t->row('item:1'), 'and it has had the change');

$t->stop;
done_testing();
