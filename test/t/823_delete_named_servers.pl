# A rule with the action "delete" that names its servers gains another, by set_servers() or by a rename.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use MlcWait;
use Test::More;

my $t = MlcKeys->new('named', conf => <<'CONF');
mlcache.delete_delays = '1ms'
mlcache.delete_max_lag = '10min'
CONF
my $second = MlcRedis->new('second')->start;

$t->messages(<<"SQL");
CREATE TABLE item (id int PRIMARY KEY);
SELECT mlcache.attach('item', 'item:{id}', action => 'delete', servers => '{redis}');
CREATE SERVER second FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $second->url ]}', $TIMEOUTS);
SQL
$t->quiesce;

# A request has read the table before its change, and stores that once the code has moved to the new Redis.
my $request = $t->node->background_psql('postgres');

$request->query_safe('BEGIN');
$t->apply('INSERT INTO item VALUES (1)');
$t->apply("SELECT mlcache.set_servers('item:{id}', '{redis,second}')");
$second->command('SET', 'item:1', 'absent');
$request->quit;
$t->is_soon(sub { $second->command('EXISTS', 'item:1') }, 0, 'a server that a rule gains loses no pending deletion');

# The rule of the items is left with the names of two dropped servers.
$t->messages(<<"SQL");
CREATE SERVER third FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $second->url ]}?db=1', namespace 'third', $TIMEOUTS);
SELECT mlcache.set_servers('item:{id}', '{redis,third}');
SQL
$t->quiesce;
$t->messages('DROP SERVER redis, third');
$second->command('SET', 'item:1', 'absent');
$t->messages('ALTER SERVER second RENAME TO redis');
$t->{redis} = $second;
$t->quiesce;
is($second->command('EXISTS', 'item:1'), 0, 'a server that takes the name of a dropped one is purged');
$t->stop;

done_testing();
