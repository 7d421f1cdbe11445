# Each way in which Redis refuses a write while it may answer reads: guarded readers stop
# getting the old row, and are served again afterwards.
#
# The list is that of processCommand() and scriptPrepareForRun() in Redis and Valkey.  Their
# other refusals (LOADING, BUSY, MASTERDOWN, CLUSTERDOWN) are given to readers as well.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('refusals', no_tables => 1, server => "stream '1000'");
my $redis = $t->redis;
my $dump = $redis->command('CONFIG', 'GET', 'dir')->[1] . '/dump.rdb';

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE item (id int PRIMARY KEY, n int);
INSERT INTO item VALUES (1, 0);
SELECT mlcache.attach('item', key => 'item:{id}');
SQL
$redis->command(qw(ACL SETUSER relay on >secret ~* &* +@all));
$t->sql("CREATE USER MAPPING FOR PUBLIC SERVER redis OPTIONS (username 'relay', password 'secret')");

sub run
{
	my @commands = @_;

	return sub { $redis->command(split ' ') for @commands };
}

sub peek { return $redis->command('FCALL_RO', 'mlc_peek', 1, 'item:1', $t->ns)->[0] }

sub cache
{
	$t->quiesce;
	$t->wait_for('a hit', sub { $t->fill_key('item:1'); peek() eq 'hit' });
	return;
}

sub fail_to_save
{
	mkdir $dump or die "mkdir: $!";
	$redis->command('CONFIG', 'SET', 'save', '3600 1');
	$redis->command('BGSAVE');
	$t->wait_for('the failure', sub { $redis->info('persistence', 'rdb_last_bgsave_status') eq 'err' });
	return;
}

my @short_of_replicas = (run('CONFIG SET min-replicas-to-write 1'), run('CONFIG SET min-replicas-to-write 0'));
my @faults = (
	[ 'MISCONF', \&fail_to_save, sub { $redis->command('CONFIG', 'SET', 'save', ''); rmdir $dump } ],
	[ 'NOREPLICAS', @short_of_replicas ],
	[ 'READONLY', run('REPLICAOF 127.0.0.1 ' . MlcRedis::free_port()), run('REPLICAOF NO ONE') ],
	[ 'NOPERM for writes', run('ACL SETUSER relay -@write'), run('ACL SETUSER relay +@all') ],
	[ 'NOPERM for FCALL', run('ACL SETUSER relay -fcall'), run('ACL SETUSER relay +@all') ],
	[ 'NOPERM for the key', run('ACL SETUSER relay resetkeys ~mlc:state:*'), run('ACL SETUSER relay ~*') ],
	[ 'OOM', run('CONFIG SET maxmemory 1'), run('CONFIG SET maxmemory 0') ],
	[ 'WRONGTYPE', run('SET mlc:events x'), run('DEL mlc:events') ],
	[ 'a new password', run('ACL SETUSER relay resetpass >other -@write'), run('ACL SETUSER relay >secret +@all') ],
	[ 'too many clients', run('CONFIG SET maxclients 1 min-replicas-to-write 1'), run('CONFIG SET maxclients 100 min-replicas-to-write 0') ],
	[ 'a pause', run('CLIENT PAUSE 600000 WRITE'), run('CLIENT UNPAUSE') ]);

for my $fault (@faults)
{
	my ($name, $begin, $end) = @$fault;

	# The timeout is longer than the pause between the relay's chores, which must not restart it.
	$t->sql("ALTER SERVER redis OPTIONS (SET timeout '1500')") if $name eq 'a pause';
	cache();
	$t->wait_for('the spare connection', sub { $redis->command('CLIENT', 'LIST') =~ /name=mlcache:spare/ });
	$t->quiesce;
	$begin->();
	$t->sql('UPDATE item SET n = n + 1');
	$t->is_soon(\&peek, 'unarmed', "$name: programs get no hit");
	is($t->sql("SELECT mlcache.get('item:1')"), $t->row('item:1'), "$name: sessions get the new row");
	$end->();
	cache();
	is($t->look_up('item:1'), $t->row('item:1'), "$name: then Redis serves again");
}

$t->is_soon(sub { $redis->command('CLIENT', 'LIST') =~ /name=mlcache:spare\S* age=(?![01] )\d+ idle=0 / ? 'in use' : 'idle' }, 'in use',
	'an idle timeout would not close the spare connection');

# Twelve failures take longer than the second of grace.
$t->sql("ALTER SERVER redis OPTIONS (SET timeout '${PATIENCE}000')");
$t->set_relay_fault('relay-suspend=skip');
cache();
$short_of_replicas[0]->();
$t->sql('UPDATE item SET n = n + 1');
$t->let_grow('SELECT errors FROM mlcache.stat_servers', 12);
is(peek(), 'hit', 'without the safeguard the old row is served');
$short_of_replicas[1]->();
$t->stop;
done_testing();
