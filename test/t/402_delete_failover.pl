# The action "delete" loses no deletion when hash slots move or a master is replaced.
use strict;
use warnings;
use File::Path qw(remove_tree);
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use MlcRedis;
use MlcSentinel;
use Test::More;

my @pages = @MlcKeys::PAGES;
my $t = MlcKeys->new('cluster', cluster => {});
my $cluster = $t->redis;

sub replicate
{
	my ($master) = @_;

	$master->command('SET', 'page:a', 'old');
	return $t->wait_for('the replica', sub { $master->command('WAIT', 1, 100) >= 1 });
}

$t->attach_pages;
$t->loses_late_set('in a cluster');
$t->loses_late_set('after a purge', change => 'ALTER TABLE page ADD extra int');
$t->put(@pages);
$t->apply("SELECT mlcache.invalidate_pattern('page:*')");
is($t->present(@pages), '', 'a pattern reaches all masters');

my @parts = map { "part:a:$_" } 1 .. 9;

$t->apply(<<'SQL');
SELECT mlcache.attach_query('part:{s}:{n}', 'SELECT * FROM page WHERE name = {s} OFFSET {n}', 'delete');
SELECT mlcache.attach('page', '{a|b|c}', action => 'delete')
SQL
$t->put(@parts, 'part:b:1');
$t->apply("UPDATE page SET n = 9 WHERE name = 'a'");
$t->put(qw(a b c));
$t->apply("SELECT mlcache.detach('page', '{a|b|c}')");
is($t->present(@parts, 'part:b:1', qw(a b c)), 'part:b:1', 'so do parts of keys, and the purge of constants');
$t->apply("SELECT mlcache.detach_query('part:{s}:{n}')");

my $steps = 0;

$t->delays('10min');
$t->apply('UPDATE page SET n = 0');
$t->put('page:}{');
$cluster->move_slot($cluster->slot('page:}{'), $cluster->other_master('page:}{'),
	between => sub {
		return if ++$steps != 2;
		is(scalar $cluster->copies('page:}{'), 1, 'a key is on its way');
		$t->delays('1ms');
		$t->is_soon(sub { scalar $cluster->copies('page:}{') }, 0, '...and its deletion follows it');
		$t->apply('UPDATE page SET n = 1');
	});

$t->loses_late_set('when a master fails, and the relay with it',
	fault => sub {
		my $master = $cluster->owner($cluster->slot('page:a'));

		replicate($master);
		$t->without_relay(sub { $cluster->fail_over($master) });
	});
$t->stop;

my $set = MlcSentinel->new('set')->start(2);

$t = MlcKeys->new('sentinel', sentinel => $set);
$t->attach_pages;
$t->loses_late_set('when Sentinel replaces the master',
	fault => sub {
		replicate($t->redis);
		$t->redis->kill9;
		$t->delays('1ms');
		$t->{redis} = $set->wait_master_is_not($t->redis);
	});

# Nothing tells the age of a snapshot without a state.
my @logins = map { "session:$_" } 1 .. 5;

$t->put(@logins);
$t->sql('CREATE TABLE session (id int PRIMARY KEY)');
like($t->messages("SELECT mlcache.attach('session', 'session:{id}', action => 'delete')"), qr/held back/, 'a rule is held');
$t->apply("SELECT mlcache.invalidate('fence')");
$t->redis->command(qw(ACL SETUSER default -fcall));
$t->redis->command('DEL', 'mlc:state:' . $t->ns);
$t->redis->command('SAVE');
$t->redis->kill9;
$t->redis->start('--port', $t->redis->{port});
$t->is_soon(sub { $t->present(@logins) }, '', '...but loses its keys when the master loads such a snapshot');
$t->apply("SELECT mlcache.invalidate('fence')");
$t->quiesce;
$t->put(@logins);
$t->without_relay(
	sub {
		$t->redis->command('DEL', 'mlc:state:' . $t->ns);
		$t->redis->command('SAVE');
		$t->redis->kill9;
		$t->redis->start('--port', $t->redis->{port});
	});
is($t->present(@logins), '', '...also if the relay restarts meanwhile');

# Returns the logins that are left after the relay has met a new process with an AOF and no state.
sub restart_with_aof
{
	my ($is_replayed, @options) = @_;

	$t->quiesce;
	$t->without_relay(
		sub {
			$t->redis->kill9;
			remove_tree(map { $t->redis->{dir} . "/$_" } qw(dump.rdb appendonlydir));
			$t->redis->start('--port', $t->redis->{port}, qw(--appendonly yes --appendfsync always), @options);
			$t->put(@logins);
			return if !$is_replayed;
			$t->redis->kill9;
			$t->redis->start;
		});
	return $t->present(@logins);
}

is(restart_with_aof(0), join(',', @logins), 'a process that began a new AOF costs it nothing');
is(restart_with_aof(1), '', '...unlike one that has replayed commands');
is(restart_with_aof(1, qw(--aof-use-rdb-preamble no)), '', '...also without a preamble');
$t->stop;

# With a second server the relay decodes on, so only a purge brings the change to the first.
my $other = MlcRedis->new('other');

$other->start;
$t = MlcKeys->new('empty', conf => "mlcache.delete_delays = ''");
$t->sql("CREATE SERVER other FOREIGN DATA WRAPPER mlcache OPTIONS (url '${\ $other->url}', $MlcWait::TIMEOUTS)");
$t->attach_pages;
$t->redis->kill9;
$other->command('SET', 'page:a', 'old');
$t->sql('UPDATE page SET n = 1');
$t->wait_for('the other server', sub { !$other->command('EXISTS', 'page:a') });
$t->delays('10min');
$t->redis->start;
$t->loses_late_set('when Redis has come back empty', change => "SELECT mlcache.invalidate('fence')");
$t->stop;
$other->stop;

done_testing();
