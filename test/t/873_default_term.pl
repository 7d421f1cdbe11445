# A single Redis has a term by default while a strong rule goes to it, and only then.  So a master
# that was replaced behind its address gives no old row, even if PostgreSQL cannot reach it.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('term', bare => 1, conf => "mlctest.deadlines = 'default-term'\nmlcache.read_set_timeout = 0");
my ($redis, $other, $unlimited) = ($t->redis, map { MlcRedis->new($_)->start } qw(other unlimited));
my $address = $redis->socket . '.address';

sub point_at
{
	my ($master) = @_;

	symlink($master->socket, "$address.new") or die "symlink: $!";
	rename("$address.new", $address) or die "rename: $!";
	$t->{redis} = $master;
	return $master;
}

sub answer { my ($server, $key) = @_; return $server->command('FCALL', 'mlc_peek', 1, $key, $t->ns)->[0] }
sub serves { my ($server) = @_; return answer($server, 'e:1') ne 'unarmed' }

# Holds the relay until the term of this server is over, and returns which of the others still serve.
sub outlast
{
	my ($server, @others) = @_;

	$t->quiesce;
	my $holder = $t->hold('relay-turn');

	$t->set_fault('relay-turn=wait');
	$t->wait_held('relay-turn');
	$t->wait_for('the end of the term', sub { !serves($server) });
	my @serving = map { serves($_) ? 'serves' : 'unarmed' } @others;

	$t->clear_fault;
	$holder->quit;
	return \@serving;
}

sub cache { return $t->wait_for('a copy', sub { $t->quiesce; $t->fill_key('s:1') eq 'hit' }) }

point_at($redis);
$t->{url} = "unix://$address";
$t->create_server;
$t->sql(<<"SQL");
CREATE SERVER other FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $other->url ]}', $TIMEOUTS);
CREATE SERVER unlimited FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $unlimited->url ]}', arming_timeout '0', $TIMEOUTS);
CREATE TABLE fence (n int);
CREATE TABLE e (id int PRIMARY KEY, n int);
CREATE TABLE s (LIKE e INCLUDING ALL);
INSERT INTO s VALUES (1, 0);
SELECT mlcache.attach('e', 'e:{id}');
SQL
$t->quiesce;

# ---------- which servers have a term ----------

$t->sql(q{SELECT mlcache.attach_query('q:{id}', 'SELECT n FROM s WHERE id = $1', consistency => 'strong', servers => '{other,unlimited}')});
is_deeply(outlast($other, $redis, $unlimited), [qw(serves serves)],
	'a strong query gives its armed servers a term, unless arming_timeout is 0');

$t->sql("SELECT mlcache.detach_query('q:{id}')");
$t->quiesce;
$t->sql("SELECT mlcache.attach('s', 's:{id}', consistency => 'strong', servers => '{redis}')");
is_deeply(outlast($redis, $other), ['serves'], 'a server loses its term with its last strong rule');

is($t->sql("SELECT item FROM mlcache.check_setup() WHERE item ~ 'arming_timeout'"), 'arming_timeout of unlimited',
	'check_setup() advises against 0');

# ---------- the relay has lost its connection to the old master ----------

cache();
my $old = $t->redis;

point_at(MlcRedis->new('second')->start);
$old->command('CLIENT', 'KILL', 'TYPE', 'normal');
$t->sql('UPDATE s SET n = 1');
is(answer($old, 's:1'), 'unarmed', 'a strong commit outwaits the old master');
$old->stop;

# ---------- PostgreSQL has forgotten the old master ----------

cache();
$old = $t->redis;
my $third = MlcRedis->new('third')->start;

$t->node->stop('immediate');
point_at($third);
$t->node->start;
$t->sql('UPDATE s SET n = 2');
is(answer($old, 's:1'), 'unarmed', 'and so it does after a restart');

$t->stop;
$_->stop for $old, $other, $unlimited;
done_testing();
