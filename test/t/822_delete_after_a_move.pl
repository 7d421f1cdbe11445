# When a server gets a new url, a second purge of the new Redis stands in for the deletions that were
# pending for the old one.  A rule that was detached before a Redis came takes none of its keys,
# and neither does one that is confirmed after a Redis has gone.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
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

my $attach = "SELECT mlcache.attach('session', 'session:{id}', action => 'delete')";
my $detach = "SELECT mlcache.detach('session')";
my $backfill = 'UPDATE item SET n = n + 1';

$t->sql(<<"SQL");
CREATE TABLE session (id int PRIMARY KEY);
CREATE TABLE item (id int PRIMARY KEY, n int);
INSERT INTO item SELECT generate_series(1, 6000), 0;
SELECT mlcache.attach('item', 'item:{id}');
$attach
SQL

for my $case ([ 'confirmed', '', 'a confirmation beside a new url does not reach the old Redis' ],
	[ 'backfilled', $backfill, '...even if a large commit follows it' ])
{
	my ($next, $later, $name) = @$case;
	my $old = $t->redis;

	$t->unconfirm('session:{id}');
	$t->put(@logins);
	commit_with_move(MlcRedis->new($next)->start, "SELECT mlcache.confirm('session:{id}')", $later);
	$t->quiesce;
	is($old->command('EXISTS', @logins), 10, $name);
}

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
	is($next->command('EXISTS', @logins), 10, "a detached rule does not reach a later $way");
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
	switch_to($next);
	$t->quiesce;
	return scalar grep { "@{ $_->[3] }" =~ /^FCALL mlc_set_repeat_from .* 0*[1-9A-Fa-f]\w*$/ } @{ $next->command(qw(SLOWLOG GET -1)) };
}

ok(!is_owed_after_move('undelayed', ''), 'without delays, the first purge is not repeated');
ok(is_owed_after_move('delayed', '1ms'), '...as it is with one');
$t->stop;

done_testing();
