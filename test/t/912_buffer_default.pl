# Unless the buffer in Redis is asked for, a merged change is a commit, and write-back does not depend on Redis.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcBuffer;
use MlcTest;
use Test::More;

my $t = MlcTest->new('buffer_default', no_tables => 1);
my $load = MlcBuffer->new($t);

$t->quiesce;
$load->flush;
is($load->offer('a:1', balance => 0), 'unarmed', 'by default Redis takes no change');
is($t->sql('SELECT count(*) FROM mlcache.buffer'), 0, '...and has no buffer');

$t->set_conf('mlcache.buffer_keys = 100');
$load->transfer;
$load->is_applied('the buffer is turned on');
$load->is_collected_without_buffer('the buffer is turned off');

$t->redis->kill9;
is($t->sql(q{SELECT FROM mlcache.merge('a:1', '{"balance": 0}'); SELECT FROM mlcache.flush('account')}),
	'', 'flush() does not wait for a Redis that is down');
$t->redis->start;
$t->wait_armed;
$load->flush;
is($load->finding('changes may be lost'), '', 'a restart of Redis raises no alarm about changes');
$t->stop;
done_testing();
