# A program outside caches what it reads over several statements: the races of the
# protocol, a pooler, a standby, a near cache, a shared Redis, and the manual's ACL.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcBouncer;
use MlcDatabase;
use MlcRecorder;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my $t = MlcTest->new('recording', bare => 1);
my $top = "$FindBin::RealBin/../..";

sub shop
{
	my ($name, %options) = @_;
	my $db = MlcDatabase->new($t, $name, %options);

	$db->sql(<<'SQL');
CREATE TABLE product (id int PRIMARY KEY, price int);
INSERT INTO product SELECT i, i FROM generate_series(1, 9) i;
SELECT mlcache.watch('product');
SQL
	return $db;
}

sub price { return "SELECT price FROM product WHERE id = $_[0]" }
sub raise { return "UPDATE product SET price = price + 10 WHERE id = $_[0]" }

my $db = shop('shop', server => "stream '1000'");
$db->quiesce;
my $app = MlcRecorder->new($db);

# ---------- the protocol ----------

is($app->read('sum', price(1), price(2)), 'filled: 1,2', 'two statements are recorded');
is($app->read('sum', 'SELECT 1 / 0'), 'hit: 1,2', 'a hit runs nothing');
$db->change(raise(3));
is($app->read('sum'), 'hit: 1,2', 'another row leaves it alone');
$db->change(raise(1));
is($app->read('sum', price(1), price(2)), 'filled: 11,2', 'a row of the first statement removes it');
$db->change(raise(2));
is($app->read('sum', price(1), price(2)), 'filled: 11,12', 'and so does one of the last');

my $begin = "SELECT mlcache.begin_recording('zoned')";
my $key_in_utc = $db->sql("ALTER DATABASE shop SET TimeZone = 'Etc/UTC'; $begin");

is($db->sql("SET TimeZone = UTC; $begin"), $key_in_utc, "a session that sets its database's zone keeps the key");
isnt($db->sql("SET TimeZone = 'Asia/Tokyo'; $begin"), $key_in_utc, 'and another zone has another');
$db->sql("ALTER ROLE CURRENT_USER IN DATABASE shop SET TimeZone = 'Asia/Tokyo'");
isnt($db->sql($begin), $key_in_utc, "so has a role's zone");
$db->sql('ALTER ROLE CURRENT_USER IN DATABASE shop RESET ALL; ALTER DATABASE shop RESET TimeZone');

like($app->read('early', price(3), { elsewhere => raise(3) }), qr/changed.*: 13$/,
	'a change before the end of the recording is found there');
is($app->call(name => 'late', loads => [ [ price(3) ] ], before_fill => raise(3)), 'refused: 23',
	'one after it ends the lease');

my %two = (name => 'two', loads => [ [ price(4) ], [ price(5) ] ]);
is($app->call(%two), 'filled: 4,5', 'two transactions record one key');
for my $case ([ 4, '14,5' ], [ 5, '14,15' ])
{
	$db->change(raise($case->[0]));
	is($app->call(%two), "filled: $case->[1]", "row $case->[0] removes it");
}
is($app->call(name => 'between', loads => [ [ price(4) ], [ { elsewhere => raise(4) }, price(5) ] ]),
	'refused: 14,15', 'a change between the two ends the lease');

my $inner = { inner => { name => 'inner', loads => [] } };
is($app->read('inner', price(6)), 'filled: 6', 'an inner value');
is($app->read('outer', $inner, price(7)), 'filled: 6,7', 'serves an outer load as a hit');
is($app->read('outer'), 'hit: 6,7', 'which is cached');
$db->change(raise(6));
is($app->read('inner', price(6)), 'filled: 16', 'when the inner value goes');
is($app->read('outer', $inner, price(7)), 'filled: 16,7', 'the outer goes with it');
like($app->read('overtaken', $inner, { elsewhere => raise(6) }), qr/changed.*: 16$/,
	'a hit that is removed before the end keeps the outer value out');
$t->set_fault('readsets-outer=skip');
$t->ok_soon(
	sub {
		$app->read('inner', price(6));
		$app->read('outer', $inner, price(7));
		$db->change(raise(6));
		$app->read('inner', price(6));
		$app->read('outer', $inner, price(7)) =~ /^hit/;
	},
	'without the safeguard the outer value outlives the inner one');
$t->clear_fault;

# ---------- PgBouncer in transaction mode ----------

SKIP:
{
	skip 'pgbouncer is not installed', 4 unless MlcBouncer::installed();
	my $bouncer = MlcBouncer->start($db, 'transaction');
	my $pooled = MlcRecorder->new($db, pg => $bouncer->connstr);
	my $psql = sub { (run_command([ 'psql', '-XAtq', $bouncer->connstr, map { ('-c', $_) } @_ ]))[0] };

	is($pooled->read('pooled', price(8)), 'filled: 8', 'through a pool');
	$db->change(raise(8));
	is($pooled->read('pooled', price(8)), 'filled: 18', 'it follows its row');

	my ($key, $pid) = split /\|/,
	  $psql->('BEGIN', "SELECT mlcache.begin_recording('left'), pg_backend_pid()", 'COMMIT');
	like($psql->("SELECT pg_backend_pid(), fill, reason FROM mlcache.end_recording('$key')"),
		qr/^$pid\|f\|No recording/, 'the next user of the connection finds no recording');
	is($pooled->read('next', price(8)), 'filled: 18', 'and records by itself');
	$pooled->stop;
	$bouncer->stop;
}

# ---------- a near cache ----------

{
	local $ENV{PYTHONPATH} = "$ENV{PYTHONPATH}:$top/clients/python";

	ok(run_log([ $ENV{MLC_PYTHON} // '/usr/bin/python3', '-B', "$FindBin::RealBin/lib/recorder_near.py",
				$t->node->connstr('shop'), $t->redis->socket ]),
		'a near cache drops its copy by the stream');
}

# ---------- a standby ----------

my $standby = $t->new_standby('standby');
my $replica = MlcRecorder->new($db, pg => $standby->connstr('shop'));

is($replica->read('sum'), 'hit: 11,12', 'a program on a standby gets hits');
like($replica->read('standby', price(1)), qr/standby.*: 11$/, 'and is told why its loads are not cached');
$replica->stop;
$standby->stop;

# ---------- the least rights in Redis ----------

my $manual = slurp_file("$top/docs/reference/redis.md");
my ($own) = $manual =~ /^ACL SETUSER mlcache (on .*)/m;
my ($recording) = $manual =~ /^ACL SETUSER app (.*#r:.*)/m;
my ($reading) = $manual =~ /^ACL SETUSER app (on .*)/m;

$t->redis->command('ACL', 'SETUSER', 'mlcache', split ' ', $own);
$t->redis->command('ACL', 'SETUSER', 'app', split ' ', "$reading $recording");
my $other = shop('other');
$other->sql("CREATE USER MAPPING FOR PUBLIC SERVER redis OPTIONS (username 'mlcache', password 'secret')");
$t->wait_for('the relay to log in', sub { $t->redis->command('CLIENT', 'LIST') =~ /name=mlcache:relay.* user=mlcache/ });
$other->quiesce;
my $limited = MlcRecorder->new($other, login => { username => 'app', password => 'secret' });

is($limited->read('sum', price(1)), 'filled: 1', 'the ACL lets an application fill');
is($limited->read('sum'), 'hit: 1', 'and read');
$other->change(raise(1));
is($limited->read('sum', price(1)), 'filled: 11', 'and the relay remove');

# Newer drivers announce their version, and expect that a server may refuse it.
my @refused = grep { $_ ne 'client|setinfo' } map { +{@$_}->{object} } @{ $t->redis->command('ACL', 'LOG') };
is("@refused", '', 'nothing was refused');

# ---------- two databases in one Redis ----------

is($app->read('sum'), 'hit: 11,12', 'the same name in another database is another entry');
$db->change('TRUNCATE product; INSERT INTO product VALUES (1, 0)');
is($app->read('sum', price(1)), 'filled: 0', 'TRUNCATE removes it');
is($limited->read('sum'), 'hit: 11', 'and leaves the other');

my $astray = MlcRecorder->new($other, ns => 'shop');
like($astray->read('astray', price(1)), qr/namespace/, 'a database does not vouch for the key of another');
$astray->stop;

my $copy = shop('copy');
$copy->wait_armed;
$copy->sql("ALTER SERVER redis OPTIONS (SET namespace 'shop')");
$copy->wait_state('down');
my $copied = MlcRecorder->new($copy, ns => 'shop');
like($copied->read('copied', price(1)), qr/not armed/, 'nor does a copy with the same namespace');
my $unguarded = MlcRecorder->new($copy, ns => 'shop',
	pg => $t->node->connstr('copy') . " options='-c mlcache.fault_points=record-armed=skip'");
is($unguarded->read('unguarded', price(1)), 'filled: 1', 'without the safeguard it would fill the original\'s');
$_->stop for $unguarded, $copied, $limited, $app;
$t->stop;
done_testing();
