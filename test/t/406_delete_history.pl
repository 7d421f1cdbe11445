# A cache-aside program with slow loads from a lagging replica, beside a writer and a relay
# that is killed.  An old value that was set before the last deletion is gone after it.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IPC::Run;
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('history');

$t->apply(<<'SQL');
CREATE TABLE item (id int PRIMARY KEY, n int);
INSERT INTO item SELECT generate_series(0, 999), 0;
SELECT mlcache.attach('item', 'item:{id}', action => 'delete')
SQL
my $replica = $t->new_standby('replica', "recovery_min_apply_delay = '300ms'");

# How many old values stay that were set within two seconds of their row's last commit.
sub history
{
	my ($key) = @_;
	my ($out, @command) = ('', $ENV{MLC_PYTHON} // '/usr/bin/python3', "$FindBin::RealBin/history/aside.py");

	IPC::Run::run([ @command, $t->node->connstr('postgres'), $replica->connstr('postgres'), $t->redis->socket,
			MlcTest::LONG ? 1000 : 100, $key ], '>', \$out) or die 'aside.py has failed';
	my %late = split ' ', $out;

	cmp_ok(scalar keys %late, '>', 0, 'old values were set after their commits');
	$t->quiesce;
	return scalar grep { ($t->redis->command('GET', $_) // '') eq $late{$_} } keys %late;
}

is(history('item:{}'), 0, '...and none stays');
$t->apply(<<'SQL');
SET mlcache.confirm_template = 'part:{id}:{l}';
SELECT mlcache.attach_query('part:{id}:{l}', 'SELECT n, {l}::text FROM item WHERE id = {id}', 'delete')
SQL
is(history('part:{}:en'), 0, '...nor where a row gives only a part of the key');
$t->delays('');
cmp_ok(history('item:{}'), '>', 0, '...and without the later deletions some do');

$replica->stop;
$t->stop;

done_testing();
