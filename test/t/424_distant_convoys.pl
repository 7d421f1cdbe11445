# With Redis at a distance, the release of a strong commit goes along with another's call.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IPC::Run;
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('distant', bare => 1);
my $far = $t->redis->{dir} . '/far';
my $link = IPC::Run::start(
	[ $ENV{MLC_PYTHON} // '/usr/bin/python3', "$FindBin::RealBin/../bench/distance.py", 1, $t->redis->socket, $far ]);

$t->wait_for('the link', sub { -S $far });
$t->sql(<<"SQL");
CREATE EXTENSION mlcache;
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url 'unix://$far', $TIMEOUTS);
CREATE TABLE item (id int PRIMARY KEY, n int);
INSERT INTO item VALUES (1, 0), (2, 0);
SELECT mlcache.attach('item', key => 'item:{id}', consistency => 'strong');
SQL
$t->quiesce;

# The relay would sweep a mark that is left behind.
$t->set_relay_fault('relay-turn=wait');
my $relay = $t->hold('relay-turn');
my ($leader, $other) = map { MlcSession->new($t) } 1 .. 2;
my $pid = $leader->ask('SELECT pg_backend_pid()');

sub is_marked { return ($t->redis->command('GET', 'mlc:{item:2}') // '') =~ /=/ }

$t->wait_held('relay-turn');

# So many calls teach the lane its distance.
$_->ask("SET mlcache.fault_points = 'convoy-admission=skip';" . 'UPDATE item SET n = 0;' x 150) for $leader, $other;
$leader->ask("SET mlcache.fault_points = 'convoy-admission=skip,capture-before-message=wait'");

for my $end (qw(commits aborts))
{
	my $holder = $t->hold('capture-before-message');

	$leader->begin('UPDATE item SET n = n + 1 WHERE id = 1');
	$t->wait_held('capture-before-message');

	my $n = $other->ask('UPDATE item SET n = n + 1 WHERE id = 2 RETURNING n');

	is($other->ask("SELECT mlcache.get('item:2')::json ->> 'n'"), $n, 'a commit passes a call that is under way');
	ok(is_marked(), 'and leaves its release in the lane');
	if ($end eq 'aborts')
	{
		$t->sql("SELECT pg_cancel_backend($pid)");
		like($leader->ask('SELECT'), qr/canceling/, 'the last leader is canceled');
	}
	$holder->quit;
	$t->ok_soon(sub { !is_marked() }, "the release is sent when the last leader $end");
}

$_->quit for $leader, $other, $relay;
$t->stop;
$link->kill_kill;
done_testing();
