# health(), alerts and stat_servers see what sessions see, although the relay's
# own connection works; and a relay that waits for its slot is no server down.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('refusals', no_tables => 1,
	conf => "mlcache.alert_pause = 0\nmlcache.fault_points = 'monitor-second=skip,disarmer=skip'");
my $redis = $t->redis;

sub health { return $t->sql('SELECT ' . ($_[0] // 'finding') . ' FROM mlcache.health()') }
sub change { return ($t->node->psql('postgres', "UPDATE $_[0] SET n = n + 1"))[2] }

$redis->command(qw(ACL SETUSER app on >first ~* +@all));
$t->sql(<<'SQL');
CREATE USER MAPPING FOR PUBLIC SERVER redis OPTIONS (username 'app', password 'first');
CREATE TABLE fence (n int);
CREATE TABLE s (id int PRIMARY KEY, n int);
CREATE TABLE other (LIKE s INCLUDING ALL);
INSERT INTO s VALUES (1, 0);
INSERT INTO other TABLE s;
SQL

# ---------- the relay waits for its slot ----------

my $session = MlcSession->new($t);

$session->ask('BEGIN; INSERT INTO fence VALUES (1)');
$t->sql(<<'SQL');
BEGIN;
INSERT INTO fence VALUES (1);
SELECT mlcache.attach('s', key => 's:{id}', consistency => 'strong');
SELECT mlcache.attach('other', key => 'other:{id}', consistency => 'strong');
COMMIT;
SQL
$t->wait_for('a finding', sub { health() !~ /^(relay down)?$/ });
is(health(), 'waiting for the slot', 'health() tells what the relay waits for');

# The disarmer starts now, and has to wait for its first connection.
$redis->freeze;
$t->node->append_conf('postgresql.conf', "mlcache.fault_points = 'monitor-second=skip'");
$t->node->reload;
$t->wait_for('a disarmer that waits', sub {
	$t->sql("SELECT wait_event_type FROM pg_stat_activity WHERE backend_type = 'mlcache disarmer'") eq 'Extension' });
is(health(), 'waiting for the slot', 'a disarming that has not failed is no finding');
$redis->thaw;
is($t->stat('state'), 'starting', 'the server is not called down');
my $pid = $session->ask('SELECT pg_backend_pid()');
like($t->sql(health('advice')), qr/^$pid\|/m, 'the advice shows who is in the way');
$session->quit;
$t->wait_applied;
is($t->count_log(qr/"alert":"server down"/), 0, 'no alert has said so either');

# ---------- new connections are refused ----------

my @cases = (
	[ 'a rotated password', [qw(ACL SETUSER app resetpass >second)], [qw(ACL SETUSER app >first)],
		qr/WRONGPASS/, qr/^ALTER USER MAPPING/ ],
	[ 'maxclients', [qw(CONFIG SET maxclients 1)], undef,
		qr/max number of clients/, qr/CONFIG SET maxclients/ ]);

for my $case (@cases)
{
	my ($what, $break, $mend, $reason, $advice) = @$case;
	my $position = $t->log_position;

	$redis->command(@$break);
	$t->wait_log(qr/"alert":"connections fail","state":"begin"/, $position);
	is(health(), 'connections fail', "$what: found before any session has met it");
	like(health('detail'), $reason, "$what: the reason");
	like(health('advice'), $advice, "$what: the advice");
	like($t->stat('state, last_error'), qr/^refusing\|.*$reason/, "$what: stat_servers");
	$redis->command($mend ? @$mend : health('advice') =~ /^(CONFIG) (SET) (\w+) N, .* room for (\d+)/);
	$t->wait_log(qr/"alert":"connections fail","state":"over"/, $position);
	is($t->stat('state'), 'armed', "$what: over");
}

# ---------- quarantines are refused ----------

my $position = $t->log_position;

$redis->command(qw(ACL SETUSER app resetkeys ~mlc:* ~other:*));
like(change('s'), qr/NOPERM/, 'a commit fails for the keys of one rule');
is(change('other'), '', 'those of another rule succeed');
like(health('finding, subject, detail'), qr/^quarantine failed\|redis, rule \d+\|.*NOPERM/, 'health() tells');
is($t->stat('state'), 'refusing', 'so does stat_servers');
$t->ok_soon(sub { $t->count_log(qr/"alert":"quarantine failed","state":"begin"/, $position) }, 'and an alert');
$redis->command(qw(ACL SETUSER app ~*));
is(change('s') . health() . $t->stat('state'), 'armed', 'the next good commit ends it');
$t->quiesce;
$redis->command(qw(ACL SETUSER app resetkeys ~mlc:* ~other:*));
change('s');
$t->sql(health('advice') =~ /without the cache: (.*)/);
unlike(health(), qr/quarantine failed/, 'so does the advice to go on without the cache');
$redis->command(qw(ACL SETUSER app ~*));
$t->advice_ends('caching disabled');
$t->quiesce;

# ---------- without a monitor ----------

$t->set_conf('mlcache.monitor_enabled = off');
$t->wait_for('no monitor', sub { !$t->sql("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'mlcache monitor'") });
$redis->command(@{ $cases[0][1] });
$t->sql("SELECT mlcache.get('s:1')");
is($t->stat('state'), 'refusing', 'a read that was refused is seen, too');

$redis->command(qw(CLIENT KILL USER app));
$t->wait_state('down');

# Until it connects again, the relay knows only that its connection was closed.
$t->wait_for('its refusal', sub { health('detail') =~ /WRONGPASS/ });
is(health(), 'server down', 'once the relay is refused as well, one finding says it');
like(health('advice'), qr/^ALTER USER MAPPING/, 'with the same advice');
$position = $t->log_position;
$redis->command(@{ $cases[0][2] });
$t->wait_log(qr/is connected/, $position);
isnt($t->stat('state'), 'refusing', 'and it ends when the relay is back');

# ---------- the advice about passwords ----------

$t->sql('DROP USER MAPPING FOR PUBLIC SERVER redis');
for my $case ([ '>one', 'CREATE USER' ], [ '>two', 'SET password' ], [ 'nopass', 'DROP password' ])
{
	my ($password, $words) = @$case;
	my $advice;

	$redis->command(qw(ACL SETUSER default resetpass), $password);
	$redis->command(qw(CLIENT KILL USER), $_) for qw(app default);
	$t->wait_for($words, sub { ($advice) = health('advice') =~ /(.*$words.*)/ });
	$t->sql($advice =~ s/\.\.\./substr $password, 1/er);
	$t->ok_soon(sub { health() !~ /server down|connections fail/ }, "$words ends the finding");
}

$t->stop;
done_testing();
