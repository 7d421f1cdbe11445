# What was invalidated does not come back from a second place: from the results that L1
# had before there was a relay, or from the stale values of the clients.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('stays_invalidated', bare => 1, conf => "mlcache.l1_size = 4MB\nmlcache.purge_threshold = 20");

$t->sql(<<'SQL');
CREATE EXTENSION mlcache;
CREATE TABLE fence (n int);
CREATE TABLE rate (id int PRIMARY KEY, n int);
CREATE TABLE page (id int PRIMARY KEY, n int);
INSERT INTO rate VALUES (1, 0);
INSERT INTO page SELECT generate_series(1, 50), 0;
SELECT mlcache.cache_results(true), mlcache.watch('page');
SQL

# ---------- a relay comes and goes ----------

my $fetch = q{SELECT mlcache.fetch('rate', 'TABLE rate', tags => '{rates}') -> 0 ->> 'n';};
my $change = 'UPDATE rate SET n = n + 1;';
my $rule = "SELECT mlcache.attach('rate', tag => 'rates'); $change SELECT mlcache.detach('rate');";
my %routes = (
	'a rule that is detached' => $rule,
	'a rule within one transaction' => "BEGIN; $rule COMMIT;",
	'a table that is dropped' => "CREATE TABLE other (id int PRIMARY KEY);
		SELECT mlcache.attach('other', tag => 'rates'); $change TRUNCATE other; DROP TABLE other;");

for my $route (sort keys %routes)
{
	$t->wait_for('a hit', sub { $t->sql("$fetch SELECT source FROM mlcache.last_read()") =~ /l1/i });
	$t->sql($routes{$route});
	$t->wait_for('no relay', sub { $t->slot('true') eq '' && $t->relay_pid eq '' });
	is($t->sql($fetch), $t->sql('SELECT n FROM rate'), "a fetch stays invalidated after $route");
}

# ---------- stale values, which clients serve only while their epoch lasts ----------

my $url = $t->redis->url;
my $epoch = '#r:' . $t->ns . ':' . '0' x 32;

sub epoch_after
{
	my ($sql) = @_;

	$t->redis->command('SET', $epoch, 'lasts');
	$t->sql("SET mlcache.synchronous_apply = on; $sql; SELECT mlcache.invalidate('nothing')");
	return $t->redis->command('GET', $epoch) // 'ended';
}

$t->sql("CREATE ROLE clerk; CREATE ROLE staff ROLE clerk;
	CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url', $TIMEOUTS)");
$t->quiesce;
is(epoch_after("SELECT mlcache.invalidate_pattern('$_')"), 'ended', "the pattern $_ ends stale values")
  for '*', '#*', '?r:*', '#r:' . $t->ns . ':a*';
is(epoch_after(q{SELECT mlcache.invalidate_pattern('page:*')}), 'lasts', 'a pattern of other keys does not');
is(epoch_after('UPDATE page SET n = 1 WHERE id = 1'), 'lasts', 'nor does a changed row');

# In a large keyspace a purge first only hides entries.
$t->redis->command('EVAL', q{for i = 1, 20000 do redis.call('SET', i, 1) end}, 0);
$t->sql(q{SELECT mlcache.query('SELECT n FROM page WHERE id = $1', ARRAY[g::text]) FROM generate_series(1, 50) g});
$t->set_relay_fault('void-step=skip');
is(epoch_after('ALTER TABLE page ENABLE ROW LEVEL SECURITY'), 'ended', 'DDL that purges all read sets ends them at once');
is(epoch_after('REVOKE staff FROM clerk'), 'ended', 'and so does a change of roles');
$t->stop;
done_testing();
