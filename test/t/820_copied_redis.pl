# A Redis that was copied key by key can have a state that is newer than its entries, so it is purged.
# At the same url, a promoted replica and a restarted Redis are caught up, even if the application calls RESTORE.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcCluster;
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('copied', bare => 1, conf => "mlcache.delete_delays = '1ms'\nmlcache.redelivery_window = '10min'");
my $address = $t->redis->socket . '.address';
my @logins = map { "session:$_" } 101 .. 105;
my $generation = 0;

sub new_redis
{
	my (@args) = @_;
	my $redis = MlcRedis->new('redis' . ++$generation);

	$redis->{port} = MlcRedis::free_port();
	return $redis->start('--bind', '127.0.0.1', '--port', $redis->{port}, @args);
}

sub by_restore
{
	my ($from, $to, $key) = @_;

	return $to->command('RESTORE', $key, 0, $from->command('DUMP', $key), 'REPLACE');
}

# As a tool must where the two do not share the format of DUMP.
sub by_commands
{
	my ($from, $to, $key) = @_;
	my $type = $from->command('TYPE', $key);

	return $to->command('HSET', $key, @{ $from->command('HGETALL', $key) }) if $type eq 'hash';
	return $type eq 'string' && $to->command('SET', $key, $from->command('GET', $key));
}

# The row changes after its key was copied, and before mlcache's state is.
sub copy
{
	my ($how, $to, $from) = @_;

	$from //= $t->redis;
	$t->put('product:1');
	$how->($from, $to, 'product:1');
	$t->apply('UPDATE product SET price = price + 1');
	$t->quiesce;
	$how->($from, $to, $_) for @{ $from->command('KEYS', '*') };
	return $to;
}

sub restart
{
	my ($redis) = @_;

	$redis->command('SAVE');
	$redis->stop;
	return $redis->start;
}

sub library
{
	my %library = @{ $t->redis->command(qw(FUNCTION LIST WITHCODE))->[0] };

	return $library{library_code};
}

sub by_url
{
	my ($new) = @_;

	return $t->messages("ALTER SERVER redis OPTIONS (SET url '" . $new->url . "')");
}

sub by_address
{
	my ($new) = @_;

	unlink $address;
	symlink $new->socket, $address or die "symlink: $!";
	return;
}

# Runs the code, and returns whether the key of the row is left once the relay has connected again.
sub is_kept_after
{
	my ($code) = @_;
	my $position = $t->log_position;

	$code->();
	$t->wait_log(qr/server "redis\S* is connected/, $position);
	$t->quiesce;
	return $t->present('product:1') ne '';
}

sub is_kept_after_move
{
	my ($how, $new) = @_;
	my $old = $t->redis;

	$t->{redis} = $new;
	my $is_kept = is_kept_after(sub { $how->($new) });

	$old->stop;
	return $is_kept;
}

# By default the application has called RESTORE, so the replica counts that too.
sub promoted_replica
{
	my ($how) = @_;
	my $replica = new_redis('--replicaof', '127.0.0.1', $t->redis->{port});

	$t->wait_for('replication', sub { $replica->info('replication', 'master_link_status') eq 'up' });
	$t->put('product:1');
	($how // \&by_restore)->($t->redis, $t->redis, 'product:1');
	$t->put('mark:' . $generation);
	$t->wait_for('the call', sub { $replica->command('EXISTS', 'mark:' . $generation) });
	$replica->command(qw(REPLICAOF NO ONE));
	return $replica;
}

by_address($t->redis);
$t->{url} = "unix://$address";
$t->create_server;
$t->sql(<<'SQL');
CREATE TABLE product (id int PRIMARY KEY, price int);
CREATE TABLE session (id int PRIMARY KEY);
INSERT INTO product VALUES (1, 1);
SELECT mlcache.attach('product', 'product:{id}', action => 'delete');
SELECT mlcache.attach('session', 'session:{id}', action => 'delete');
SQL
$t->unconfirm('session:{id}');
$t->put(@logins);

# ---------- behind the old address ----------

ok(!is_kept_after_move(\&by_address, copy(\&by_commands, new_redis())), 'a copy by ordinary commands is purged');

my $logging = copy(\&by_commands, new_redis(qw(--appendonly yes)));

$logging->command('BGREWRITEAOF');
$t->wait_for('the rewrite', sub { $logging->info('persistence', 'aof_base_size') > 0 && !$logging->info('persistence', 'aof_rewrite_in_progress') });
ok(!is_kept_after_move(\&by_address, $logging), '...even if it has filled an AOF');
ok(!is_kept_after_move(\&by_address, restart(copy(\&by_restore, new_redis()))), '...or has restarted');

my $visited = restart(copy(\&by_restore, new_redis()));

$visited->command('FUNCTION', 'LOAD', library());
ok(!is_kept_after_move(\&by_address, $visited), '...or has then got the library from a session');

my $former = promoted_replica();

$former->command(qw(FUNCTION FLUSH));
ok(!is_kept_after_move(\&by_address, copy(\&by_commands, $former)), '...or has once been the replica of a Redis without mlcache');

my $used = new_redis();

$t->put('other');
by_commands($t->redis, $used, 'other');
restart($used)->command('REPLICAOF', '127.0.0.1', MlcRedis::free_port());
$used->command(qw(REPLICAOF NO ONE));
$used->command('FUNCTION', 'LOAD', library());
$used->command(qw(CONFIG RESETSTAT));
ok(!is_kept_after_move(\&by_address, copy(\&by_restore, $used)),
	'so is one by RESTORE, in a Redis that has loaded a snapshot and has failed to be a replica');
is($t->present(@logins), join(',', @logins), 'those purges spare an unconfirmed rule');

$t->put('product:1');
ok(is_kept_after(sub { $t->without_relay('SELECT') }), 'the next relay does not purge that Redis again');
ok(is_kept_after(sub { $t->redis->command(qw(FUNCTION FLUSH)) }), 'nor does a new function library');
ok(is_kept_after(sub { restart($t->redis) }), 'nor a restart of Redis');
ok(is_kept_after_move(\&by_address, promoted_replica()), 'nor a failover');

my $silent = copy(\&by_restore, new_redis());

$silent->command(qw(ACL SETUSER default -info));
ok(!is_kept_after_move(\&by_address, $silent), 'a copy that refuses INFO is purged');
$t->put('product:1');
ok(is_kept_after(sub { $t->without_relay('SELECT') }), '...but only once');

my $unseen = copy(\&by_restore, new_redis());

ok(!is_kept_after_move(sub { $t->without_relay(sub { by_address($unseen) }) }, $unseen), 'a new relay recognizes a copy too');

# ---------- at a new url ----------

$t->put('product:1');
ok(is_kept_after(sub { by_url($t->redis) }), 'another url of the same Redis purges nothing');
ok(!is_kept_after_move(\&by_url, restart(copy(\&by_restore, new_redis()))), 'a copy at a new url is purged, even after its restart');
ok(!is_kept_after_move(\&by_url, copy(\&by_commands, promoted_replica(\&by_commands))), '...or if it has once been a replica');

my $slow = copy(\&by_restore, new_redis());

$slow->command('HSET', 'mlc:state:' . $t->ns, applied => '000000010000000000000001') == 0 or die 'the state has no such field';
ok(!is_kept_after_move(\&by_url, $slow), '...or if the slot has passed its state');
ok(!is_kept_after_move(\&by_url, promoted_replica(\&by_commands)), 'so is a promoted replica, which looks the same');
is($t->present(@logins), join(',', @logins), 'those purges spare an unconfirmed rule too');

# ---------- a cluster ----------

# Several new masters at once are purged as several losses.  A single one could pass for a promoted replica.
my ($old, $new) = map { MlcCluster->new($_, masters => 1, replicas => 0, seeds => 1)->start } 'old', 'new';

$t->redis->stop;
$t->{redis} = $old;
$t->messages("ALTER SERVER redis OPTIONS (SET url '" . $old->url . "', ADD cluster 'true')");
$t->wait_for_record;
copy(\&by_restore, $new->masters, $old->masters);
ok(!is_kept_after_move(\&by_url, $new), 'the copy of a cluster with one master is purged');
$t->stop;

done_testing();
