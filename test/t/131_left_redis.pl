# A Redis that a database leaves is disarmed and emptied, at once or as soon as it
# can be reached, whatever has become of the server and the extension by then.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcRedis;
use MlcTest;
use Test::More;

my $t = MlcTest->new('left', drops => 1, no_deadline => 1, bare => 1, conf => "mlcache.l1_size = 0\n");
my $first = $t->redis;
my $second = MlcRedis->new('second')->start;
my $finding = "SELECT count(*) FROM mlcache.health() WHERE finding = 'old Redis not cleared'";

$t->sql('CREATE TABLE fence (n int); CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (1)');
$_->command('SET', 'a:not:ours', 1) for $first, $second;

sub records { return scalar(() = glob($t->node->data_dir . "/mlcache/*.{$_[0]}")) }
sub keys_of { return join ' ', map { sort @{ $_->command('KEYS', '*') } } @_ }

# Keys of every kind.
sub fill
{
	$t->wait_for('an entry', sub { $t->wait_applied; $t->sql("SELECT mlcache.get('a:1')"); $t->look_up('a:1') =~ /id/ });
	$t->sql("SELECT mlcache.get('a:2'), mlcache.fetch('f', 'SELECT 1', tags => '{x}');"
		  . " SELECT mlcache.set('free', 'v', tags => '{x}')");
	$t->wait_applied;
}

sub install
{
	$t->create_server("stream '100'" . ($_[0] // ''));
	$t->sql("SELECT mlcache.attach('a', key => 'a:{id}', consistency => 'strong')");
	fill();
}

# Returns once the relay has taken it up, and what it has left is dealt with.
sub alter
{
	my $position = $t->log_position;

	$t->sql("ALTER SERVER redis OPTIONS ($_[0])");
	$t->wait_log(qr/server "redis" is connected/, $position);
	$t->wait_for('the farewell', sub { !records('moved,left') });
	$t->wait_armed;
}

sub uninstall
{
	$t->sql("SET client_min_messages = error; $_[0]");
	$t->wait_for('the end of the relay', sub { $t->relay_pid eq '' && !records('used') });
}

# ---------- ALTER SERVER ----------

install();
$t->{redis} = $second;
alter("SET url '" . $second->url . "'");
is($first->command('FCALL', 'mlc_get', 1, 'a:1', 't', 1, $t->ns)->[0], 'unarmed', 'another url: disarmed');
is(keys_of($first), 'a:not:ours', 'and emptied of all that is ours');

fill();
my $door = "$second->{dir}/door";
symlink $second->socket, $door or die $!;
alter("SET url 'unix://$door'");
is($t->look_up('a:1'), '{"id":1}', 'another url of the same Redis costs no entry');

alter("ADD namespace 'new'");
is($t->look_up('a:1'), 'unarmed', 'another namespace: the old one is disarmed');
unlike(keys_of($second), qr/${\ $t->ns}/, 'and has no keys');
$t->{ns} = 'new';

# ---------- out of reach, and a restart in between ----------

fill();
unlink $door;
$second->command('CLIENT', 'KILL', 'TYPE', 'normal');
$t->wait_state('down');
$t->sql('DROP SERVER redis');
ok($t->comes_true('the finding', sub { $t->sql($finding) }), 'health() tells of a Redis that is not cleared');
uninstall('DROP EXTENSION mlcache CASCADE');
$t->node->restart;
is($t->look_up('a:1'), '{"id":1}', 'it serves while it cannot be reached');
symlink $second->socket, $door or die $!;
$t->wait_for('the farewell', sub { !records('moved,left') });
is($t->look_up('a:1'), 'unarmed', 'it is disarmed when it can');
is(keys_of($second), 'a:not:ours', 'and emptied');
delete $t->{ns};

# ---------- uninstalling in any order ----------

for my $steps ("SELECT mlcache.detach('a')", 'DROP EXTENSION mlcache CASCADE',
	"DROP SERVER redis; SELECT mlcache.detach('a')",
	"BEGIN; SELECT mlcache.detach('a'); DROP SERVER redis; DROP EXTENSION mlcache; COMMIT")
{
	install();
	uninstall($steps);
	$t->wait_for('the farewell', sub { !records('moved,left') });
	is(keys_of($second), 'a:not:ours', "no keys after $steps");
	uninstall('DROP EXTENSION IF EXISTS mlcache CASCADE');
}

# ---------- gone for good ----------

install();
$second->kill9;
$t->sql('DROP SERVER redis');
$t->wait_for('the finding', sub { $t->sql($finding) });
my ($advice) = $t->sql($finding =~ s/count\(\*\)/advice/r) =~ /(SELECT .*)/;
is($t->sql("SELECT mlcache.forget_server('other'); $advice"), "0\n1", 'one is forgotten, as advised');
$t->is_soon($finding, 0, 'which ends the finding');
is(records('used,moved,left'), 0, 'and its record with it');
uninstall('DROP EXTENSION mlcache CASCADE');

# ---------- a cluster, whose masters have lost their memory ----------

$t->{redis} = MlcCluster->new('cluster', masters => 2, replicas => 0, seeds => 2)->start;
install(", cluster 'true'");
$t->sql("SELECT mlcache.pause('redis')");
$t->wait_state('paused');
$_->command('FUNCTION', 'FLUSH') for $t->redis->masters;
$t->sql('DROP SERVER redis');
$t->wait_for('the farewell', sub { !records('used,moved,left') });
is(keys_of($t->redis->masters), '', 'all masters of a cluster are emptied');
$t->stop;
done_testing();
