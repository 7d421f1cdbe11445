# In a large keyspace a purge makes entries void at once, and removes them in
# steps.  The fault point "void-step" keeps those steps from being made.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('purge_steps', no_refill => 1, no_tables => 1, server => "stream '1000'");
my $redis = $t->redis;

sub bare { return $redis->command('GET', $_[0]) }
sub is_applied { return $t->sql("SELECT mlcache.wait_applied('$_[0]', '0 s')") }
sub truncates { return scalar grep { $_ eq 'truncate' } map { @{ $_->[1] } } @{ $redis->command(qw(XRANGE mlc:events - +)) } }

# Commits, and waits until the armed Redis has had it.  Returns its version.
sub deliver
{
	my $version = substr($t->sql_patiently("$_[0]; SELECT mlcache.last_commit_version()"), -24);

	$t->wait_for("delivery of $_[0]", sub {
		my $state = $redis->command('FCALL', 'mlc_state', 0, $t->ns);
		return $state->[1] ge $version && $state->[4];
	});
	return $version;
}

sub finish { $t->clear_fault; $t->wait_applied }

$redis->command('MSET', map { ("item:$_:cart", 'x') } 1 .. 25_000);
$t->sql("CREATE TABLE fence (n int)");
$t->sql("CREATE TABLE $_ (id int PRIMARY KEY, v text); INSERT INTO $_ SELECT generate_series(1, 2000), 'old'")
  for qw(item copy other late);
$t->sql("SELECT mlcache.attach('item', key => 'item:{id}'),"
	  . " mlcache.attach('copy', key => 'copy:{id}', action => 'replicate'),"
	  . " mlcache.attach('other', key => 'other:{id}', consistency => 'strong')");
$t->quiesce;
$t->sql("SELECT mlcache.warm('$_')") for qw(item copy other);

$t->set_relay_fault('void-step=skip');
my $version = deliver("BEGIN; TRUNCATE item, copy; INSERT INTO item VALUES (1, 'new');"
	  . " INSERT INTO copy VALUES (1, 'new'); COMMIT");
like(bare('item:2'), qr/old/, 'the entries are still there');
is($t->sql("SELECT mlcache.get('item:2') IS NULL"), 't', '...but SQL does not read them');
is($t->look_up('item:3'), 'lease', '...nor does a program outside');
is($t->fill_key('item:1'), 'ok', 'the rule goes on caching');
like($t->look_up('other:1'), qr/old/, 'another rule keeps its hits');
deliver("INSERT INTO copy VALUES (2, 'later')");
like(bare('copy:2'), qr/later/, 'later changes are delivered');
is(is_applied($version), 'f', 'wait_applied waits for the removal');
is($t->sql("SELECT applied < '$version' FROM mlcache.stat_servers"), 't', '...and so does the view');

my $position = $t->log_position;
kill 'KILL', $t->running_relay;
$t->wait_log(qr/server "redis" is connected/, $position);
deliver('INSERT INTO fence VALUES (1)');
is(is_applied($version), 'f', 'the next relay knows of the purge');

$redis->command('SAVE');
$redis->kill9;
$redis->start;
deliver('INSERT INTO fence VALUES (1)');
like(bare('item:4'), qr/old/, 'Redis restarts with the entries');
is($t->look_up('item:4'), 'lease', '...and they are still void');

my $truncates = truncates();
finish();
is(is_applied($version), 't', 'the steps come to an end');
is(join(' ', sort map { @{ $redis->command('KEYS', "$_:*[0-9]") } } qw(item copy)),
	'copy:1 copy:2 item:1', '...and leave only what is new');
is(scalar @{ $redis->command('KEYS', 'item:*:cart') }, 25_000, '...and the keys of others');
is_deeply($redis->command('FCALL', 'mlc_voids', 0, $t->ns), [], '...and no floor');
is(truncates(), $truncates + 1, 'the stream tells once more, of the rule that does not replicate');

# A second purge comes when the scan for the first has passed all keys.
$t->set_relay_fault('void-lift=skip');
deliver('TRUNCATE other');
$t->wait_for('the scan', sub { !@{ $redis->command('KEYS', '*other:*') } });
deliver("INSERT INTO other SELECT generate_series(1, 200), 'between'");
$t->wait_for('open keys', sub { $t->fill_key('other:1') eq 'ok' });
$t->sql("SELECT mlcache.warm('other')");
deliver('TRUNCATE other');
finish();
is_deeply($redis->command('KEYS', 'other:*'), [], 'a purge during a scan gets a scan of its own');

# Another database has left an entry whose version is higher than ours.
$redis->command('MSET', 'late:1', 'foreign', 'mlc:{late:1}', ('0000000100000fff00000000|' x 2) . '|||||');
$t->set_relay_fault('void-step=skip');
deliver("SELECT mlcache.attach('late', key => 'late:{id}')");
like($t->sql("SELECT mlcache.get('late:1')"), qr/old/, 'a new rule trusts nothing that it finds');
my $warmer = MlcSession->new($t);
$warmer->begin("SELECT mlcache.warm('late')");
$t->wait_for('warm() to wait', sub {
	$t->sql("SELECT count(*) FROM mlcache.stat_progress WHERE activity = 'warm'") });
finish();
$warmer->ask('SELECT 1');
$warmer->quit;
is(scalar @{ $redis->command('KEYS', 'late:*') }, 2000, 'warm() waits until the keys are clean');
like(bare('late:1'), qr/old/, '...and the foreign entry is gone');

$t->set_relay_fault('void-step=skip');
deliver("SELECT mlcache.detach('late')");
deliver("SELECT mlcache.set('late:7', 'free')");
$t->exit_relay('relay-turn');
finish();
is_deeply($redis->command('KEYS', 'late:*'), ['late:7'], 'a relay ends the purge of a rule that it never knew');

deliver("BEGIN; SELECT mlcache.attach('late', key => 'late:{id}'); SELECT mlcache.detach('late');"
	  . " SELECT mlcache.set('late:8', 'free'); COMMIT");
finish();
is_deeply($redis->command('KEYS', 'late:*'), ['late:8'], 'a rule that comes and goes takes no later free key along');

$t->stop;
done_testing();
