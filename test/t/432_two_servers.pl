# Two servers of one database lead to one Redis.  With one namespace the second gives no hits
# and the first goes on.  With two namespaces both work.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('two_servers', no_tables => 1);
my $url = $t->redis->url;
my $session = MlcSession->new($t);
my $states = q{SELECT string_agg(server || ' ' || state, ', ' ORDER BY server) FROM mlcache.stat_servers};
my $findings = q{SELECT count(*) FROM mlcache.health() h WHERE h::text ~ 'namespace used by two servers'};

sub nonce { return $t->redis->command('FCALL', 'mlc_armed', 0, $t->ns) // '' }

sub is_current
{
	my ($key, $name) = @_;
	my $get = "SELECT mlcache.get('$key')::json ->> 'n';";

	$t->sql($get);
	my $n = $session->ask('SET mlcache.synchronous_apply = on; UPDATE item SET n = n + 1 RETURNING n;');

	return is($t->sql($get), $n, $name);
}

$t->sql(q{CREATE TABLE fence (n int); CREATE TABLE item (id int PRIMARY KEY, n int); INSERT INTO item VALUES (1, 0);
	SELECT mlcache.attach('item', key => 'item:{id}')});
$t->quiesce;
my $nonce = nonce();

# ---------- another numbered database ----------

$t->sql("CREATE SERVER second FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url?db=1', $TIMEOUTS)");
$t->is_soon($findings, 1, 'health() tells of the second server');
$t->wait_armed('second');

my $second = bless { dir => $t->redis->{dir} }, 'MlcRedis';

$second->command('SELECT', 1);
$second->command('SET', "item:$_", 'old') for 1, 2;
is_current('item:1', 'the first serves');
is($second->command('EXISTS', 'item:1'), 0, 'a plain key of the second is deleted');
is($second->command('FCALL', 'mlc_get', 1, 'item:1', 'token', 1, $t->ns)->[0], 'unarmed', 'and guarded reads are refused');
like($t->sql('SELECT * FROM mlcache.check_setup() WHERE NOT ok'),
	qr/belongs to server "redis".*ALTER SERVER second OPTIONS \(ADD namespace/, 'check_setup() has the fix');
like($session->ask(q{SELECT mlcache.attach('item', key => 'only:{id}', servers => '{second}');}),
	qr/WARNING: .*"second" shares its namespace/, 'attach() warns');
is_current($_, "$_ is current") for 'item:1', 'only:1';
is(nonce(), $nonce, 'the first has never been disarmed');
$t->exit_relay('relay-turn');
$t->wait_armed('second');
is($second->command('EXISTS', 'item:2'), 1, 'a new relay does not purge the second');

$t->advice_ends('namespace used by two servers', qr/(ALTER SERVER.*?;)/);
$t->is_soon($states, 'redis armed, second armed', 'and both are armed');
is_current($_, "$_ is current then") for 'item:1', 'only:1';

# ---------- the same numbered database ----------

$t->sql("ALTER SERVER second OPTIONS (SET url '$url?db=0', DROP namespace)");
$t->is_soon($findings, 1, 'only the second is reported');
$t->is_soon($states, 'redis armed, second armed', 'and it is fed, since it has a rule of its own');
$t->is_soon(sub { $t->look_up('only:1') }, 'quarantined', 'whose keys the first does not vouch for');
$t->redis->command('SET', 'only:1', 'old');
is_current('item:1', 'the first serves on');
is($t->redis->command('EXISTS', 'only:1'), 0, 'a plain key of that rule is deleted');
is_current('only:1', 'and reads in SQL are current');
$t->sql(q{SELECT mlcache.detach('item', 'only:{id}')});
$t->sql('DROP SERVER redis');
$t->is_soon($findings, 0, 'the finding goes with the first');
$t->is_soon($states, 'second armed', 'the second takes over when the first is dropped');
is_current('item:1', 'and is fed');
$session->quit;
$t->stop;
done_testing();
