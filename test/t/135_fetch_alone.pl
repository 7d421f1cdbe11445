# fetch() in a database that has no Redis, gets one, and drops it again.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('fetch_alone', bare => 1);

sub fetch { return $t->sql("SELECT mlcache.fetch('$_[0]', 'TABLE item') -> 0 ->> 'n', (mlcache.last_read()).source") }

$t->sql(<<'SQL');
CREATE EXTENSION mlcache;
CREATE TABLE item AS SELECT 1 AS n;
SELECT mlcache.cache_results(true), mlcache.watch('item');
SQL
$t->is_soon(sub { fetch('v1') }, '1|L1', 'it is cached');
$t->sql('UPDATE item SET n = 2');
like(fetch('v2'), qr/^2/, 'another key loads anew');
is(fetch('v1'), '1|L1', 'and leaves the first alone');

$t->sql("CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '" . $t->redis->url . "', $TIMEOUTS)");
$t->wait_armed;
$t->sql("SELECT mlcache.invalidate('v1')");
$t->sql('DROP SERVER redis');
$t->wait_for('the end of the relay', sub { $t->slot('slot_name') eq '' });
like(fetch('v1'), qr/^2/, 'what was invalidated does not return when the server is dropped');
$t->stop;
done_testing();
