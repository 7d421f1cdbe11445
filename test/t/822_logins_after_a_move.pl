# When a server gets a new url, the keys of an unconfirmed rule stay in both the old and the new Redis.
# A second purge of the new Redis stands in for the deletions that were pending for the old one.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcCluster;
use MlcJob;
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('moves', conf => <<'CONF');
mlcache.delete_delays = '1ms'
mlcache.delete_max_lag = '10min'
mlcache.redelivery_window = '10min'
synchronous_commit = local
synchronous_standby_names = 'late'
CONF
my @logins = map { "session:$_" } 101 .. 110;
my $unconfirmed = "SELECT count(*) FROM mlcache.health() WHERE finding = 'rule not confirmed'";

sub count_logins
{
	return scalar map { @{ $_->command('KEYS', 'session:*') } } @_;
}

sub copy
{
	my ($from, $to) = @_;

	$to->command('RESTORE', $_, 0, $from->command('DUMP', $_), 'REPLACE') for @{ $from->command('KEYS', '*') };
	return $to;
}

sub new_url
{
	my ($new) = @_;

	return "ALTER SERVER redis OPTIONS (SET url '" . $new->url . "')";
}

# Runs the code, which changes the url, and waits until the relay has purged the new Redis.
sub switch_to
{
	my ($new, $code) = @_;
	my $position = $t->log_position;

	$t->{redis} = $new;
	$code ? $code->() : $t->messages(new_url($new));
	$t->wait_log(qr/server "redis.* is purged.*is connected/s, $position);
	return;
}

sub move_to
{
	my (@arguments) = @_;

	switch_to(@arguments);
	return $t->quiesce;
}

my $first = $t->redis;

$t->sql("CREATE TABLE session (id int PRIMARY KEY); SELECT mlcache.attach('session', 'session:{id}', action => 'delete')");
$t->quiesce;
$t->put(@logins);

my $copy = copy($first, MlcRedis->new('copy')->start);

move_to($copy);
is($t->sql($unconfirmed), 1, 'the check of a new url makes a rule unconfirmed');
is(count_logins($copy), 10, '...and its keys stay, although the copied state names its template');

# Runs the code while the relay stands still between two turns.
sub while_relay_is_held
{
	my ($code) = @_;
	my $relay = $t->hold('relay-turn');

	$t->set_fault('relay-turn=wait');
	$t->wait_held('relay-turn');
	$code->();
	$t->clear_fault;
	$relay->quit;
	return;
}

# Commits some statements together with a new url.  The commit waits for a standby, so the relay
# decodes it, and any later one, before it can see that url.
sub commit_with_move
{
	my ($next, $statements, $later) = @_;
	my $migration = MlcJob->new($t);
	my $waiting = 'SELECT count(*) FROM pg_stat_activity WHERE';

	$migration->run('SET synchronous_commit = on');
	while_relay_is_held(sub {
		$migration->submit('BEGIN; ' . new_url($next) . "; $statements; COMMIT");
		$t->wait_for('the commit waits', sub { $t->sql("$waiting wait_event = 'SyncRep'") });
		$t->sql($later) if $later;
	});
	$t->wait_for('the relay waits for the commit', sub { $t->sql("$waiting backend_type = 'mlcache relay' AND wait_event = 'transactionid'") });
	return switch_to($next, sub { $t->sql('SELECT pg_cancel_backend(' . $migration->pid . ')'); $migration->finish });
}

# Returns how many logins the old Redis keeps after such a commit.
sub kept_beside_move
{
	my (@arguments) = @_;
	my $old = $t->redis;

	$t->put(@logins);
	commit_with_move(@arguments);
	$t->quiesce;
	return count_logins($old);
}

my $attach = "SELECT mlcache.attach('session', 'session:{id}', action => 'delete')";
my $detach = "SELECT mlcache.detach('session')";
my $confirm = "SELECT mlcache.confirm('session:{id}')";
my $backfill = 'UPDATE item SET n = n + 1';

$t->sql("CREATE TABLE item (id int PRIMARY KEY, n int); INSERT INTO item SELECT generate_series(1, 6000), 0; SELECT mlcache.attach('item', 'item:{id}')");
$t->quiesce;
is(kept_beside_move(copy($t->redis, MlcRedis->new('confirmed')->start), $confirm), 10, 'a confirmation beside a new url does not reach the old Redis');

$t->sql($detach);
$t->quiesce;
$t->put(@logins);
$t->messages($attach);
$t->quiesce;
is(kept_beside_move(copy($t->redis, MlcRedis->new('backfilled')->start), $confirm, $backfill), 10, '...even if a large commit follows it');
$t->sql($detach);
$t->quiesce;
is(kept_beside_move(MlcRedis->new('attached')->start, "$attach; $backfill"), 10, 'nor does a new rule, even in a large commit');

# The relay is several turns behind, so it purges a new Redis before it has decoded the detach.
for my $way ('server', 'url')
{
	my $next = MlcRedis->new("behind_$way")->start;
	my $add = "CREATE SERVER second FOREIGN DATA WRAPPER mlcache OPTIONS (url '" . $next->url . "')";

	$next->command('SET', $_, 'login') for @logins;
	while_relay_is_held(sub {
		$t->sql("$backfill;" x 20);
		$t->sql($detach);
		$t->messages($way eq 'url' ? new_url($next) : $add);
	});
	$t->wait_for('the first purge', sub { @{ $next->command('KEYS', 'mlc:state:*') } });
	$t->quiesce;
	is(count_logins($next), 10, "a detached rule does not reach a later $way");
	$way eq 'url' ? $t->{redis} = $next : $t->sql('DROP SERVER second');
	$t->redis->command('DEL', @logins);
	$t->apply($attach);
}

# A request has read the row before its change, and stores it once the code has moved to a new Redis.
sub loses_late_set
{
	my ($code, $name) = @_;
	my $request = $t->node->background_psql('postgres');

	$request->query_safe('BEGIN');
	$code->();
	$t->put('session:1');
	$request->quit;
	$t->is_soon(sub { $t->present('session:1') }, '', $name);
	return $t->quiesce;
}

$t->sql('CREATE TABLE spare (id int PRIMARY KEY)');

my $change = 'DELETE FROM session; INSERT INTO session VALUES (1)';

loses_late_set(sub { $t->apply($change); switch_to(MlcRedis->new('late')->start) }, 'a new url loses no pending deletion');
loses_late_set(sub { commit_with_move(MlcRedis->new('later')->start, "$change; SELECT mlcache.attach('spare', 'spare:{id}')") },
	'...nor one of its own commit');

for my $restarts (0, 1)
{
	my $added = MlcRedis->new("added$restarts")->start;

	loses_late_set(sub {
		$t->apply($change);
		$t->messages('DROP SERVER redis');
		$t->wait_for('the record to go', sub { !(my @records = glob $t->node->data_dir . '/mlcache/*') });
		$t->without_relay('SELECT') if $restarts;
		switch_to($added, sub { $t->messages("CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '" . $added->url . "')") });
	}, $restarts ? '...even if the relay restarts in between' : 'nor does a new server');
}

my ($unheard, $restarted) = map { MlcRedis->new($_)->start } 'unheard', 'restarted';

loses_late_set(sub { $t->apply($change); switch_to($unheard, sub { $t->without_relay(new_url($unheard)) }) }, '...even while no relay runs');
loses_late_set(sub { $t->apply($change); switch_to($restarted); $t->without_relay('SELECT') }, '...or if the relay restarts afterwards');
$t->put('session:1');
$t->without_relay('SELECT');
$t->quiesce;
is($t->present('session:1'), 'session:1', 'a later restart repeats no purge');

# Moves to a new Redis under these delays.  Was it told that a deletion is to come?
sub is_owed_after_move
{
	my ($name, $delays) = @_;
	my $next = MlcRedis->new($name)->start;

	$next->command(qw(CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 10000));
	$t->delays($delays);
	move_to($next);
	return scalar grep { "@{ $_->[3] }" =~ /^FCALL mlc_set_repeat_from .* 0*[1-9A-Fa-f]\w*$/ } @{ $next->command(qw(SLOWLOG GET -1)) };
}

ok(!is_owed_after_move('undelayed', ''), 'without delays, the first purge is not repeated');
ok(is_owed_after_move('delayed', '1ms'), '...as it is with one');

my ($old, $new) = map { MlcCluster->new($_, masters => 2, replicas => 0, seeds => 2)->start } 'old', 'new';

$old->command('SET', $_, 'login') for @logins;
move_to($old, sub { $t->messages("ALTER SERVER redis OPTIONS (SET url '" . $old->url . "', ADD cluster 'true')") });
$t->wait_for_record;
copy(($old->masters)[$_], ($new->masters)[$_]) for 0, 1;

my ($state) = @{ ($new->masters)[1]->command('KEYS', 'mlc:state:*') };

($new->masters)[1]->command('HSET', $state, applied => '000000010000000000000001') == 0 or die 'the state has no such field';
move_to($new);
is(count_logins($new->masters), 10, 'the copy of a cluster keeps the keys if only one of its states is outdated');
$t->stop;

done_testing();
