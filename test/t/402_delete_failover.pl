# The action "delete" loses no deletion when hash slots move or a master is replaced.
use strict;
use warnings;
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
SET mlcache.confirm_template = 'part:{s}:{n}';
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
