# Strong commits of one moment share their calls to Redis, and what happens to one
# of them is its own affair.  The sweep is off, so a mark that is left behind stays.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNear;
use MlcTest;
use Test::More;

my $t = MlcTest->new('convoys', no_tables => 1,
	conf => "mlcache.l1_size = 0\nmlcache.hold_time = 1min");
my $redis = $t->redis;
my $second = MlcRedis->new('convoys-second');

$second->start;
$t->sql(<<"SQL");
CREATE SERVER second FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $second->url ]}', $TIMEOUTS);
CREATE TABLE s (id int PRIMARY KEY, n int);
INSERT INTO s SELECT generate_series(0, 9), 0;
CREATE TABLE lax AS TABLE s;
CREATE TABLE far AS TABLE s;
CREATE TABLE twice AS TABLE s;
ALTER TABLE lax ADD PRIMARY KEY (id);
ALTER TABLE far ADD PRIMARY KEY (id);
ALTER TABLE twice ADD PRIMARY KEY (id);
SELECT mlcache.attach('s', key => 's:{id}', consistency => 'strong', action => 'update', servers => '{redis}');
SELECT mlcache.attach('lax', key => 'lax:{id}', consistency => 'strong', on_unreachable => 'degrade', servers => '{redis}');
SELECT mlcache.attach('far', key => 'far:{id}', consistency => 'strong', servers => '{second}');
SELECT mlcache.attach('twice', key => 'twice:{id}', consistency => 'strong');
CREATE ROLE clerk;
GRANT SELECT, UPDATE ON lax TO clerk;
CREATE DATABASE other;
SQL
$t->node->safe_psql('other', <<"SQL");
CREATE EXTENSION mlcache;
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $redis->url ]}', $TIMEOUTS);
CREATE TABLE alien (id int PRIMARY KEY, n int);
INSERT INTO alien VALUES (0, 0);
SELECT mlcache.attach('alien', key => 'alien:{id}', consistency => 'strong');
SQL
$t->quiesce;

sub session
{
	my $session = $t->node->background_psql($_[0] // 'postgres', on_error_stop => 0, timeout => 900);

	$session->{backend} = $session->query_safe('SELECT pg_backend_pid()');
	return $session;
}

my $control = session();
my @sessions = map { session() } 0 .. 2;

sub gate { $control->query_safe("SELECT pg_advisory_$_[0](classid, objid) FROM mlcache.fault_lock('$_[1]')") }

sub stands
{
	my ($i, $kind) = @_;

	$t->wait_for("session $i to wait for $kind", sub {
		$control->query_safe("SELECT wait_event_type FROM pg_stat_activity WHERE pid = $sessions[$i]{backend}") eq $kind
	});
}

# Session i changes row i.  Its patience has no end.
sub begin
{
	my ($i, %opt) = @_;
	my $points = join ',', $opt{points} // (), 'convoy-admission=skip';
	my $sql = sprintf $opt{sql} // '%s', 'UPDATE ' . ($opt{table} // 's') . " SET n = n + 1 WHERE id = $i";

	$sessions[$i]->query_until(qr/begun\n/, "RESET ROLE; SET mlcache.fault_points = '$points';\n\\echo begun\n$sql;\n");
}

sub outcome
{
	my $session = $sessions[ $_[0] ];

	$session->query('');
	my $said = $session->{stderr};
	$session->{stderr} = '';
	return $said =~ /(ERROR|WARNING)/ ? $1 : 'ok';
}

sub outcomes { return join ' ', map { outcome($_) } @_ ? @_ : 0 .. 2 }
sub signal { $control->query_safe("SELECT pg_$_[0]_backend($sessions[$_[1]]{backend})") }
sub marks { return scalar(() = (($_[1] // $redis)->command('GET', "mlc:{$_[0]}") // '') =~ /=/g) }
sub all_marks { return join ' ', map { marks(($_[0] // 's') . ":$_", $_[1]) } 0 .. 2 }

sub marks_become
{
	my ($expected, $what, @where) = @_;

	ok($t->comes_true("marks $expected", sub { all_marks(@where) eq $expected }), $what);
}

# Only a session that has its own connections takes part.
sub connect_all
{
	begin($_, table => 'twice'), outcome($_) for 0 .. 2;
}

# Session 0 has taken the requests of the others, and stands at the point.
sub gather
{
	my ($point, @options) = @_;
	my %leader = %{ $options[0] // {} };

	connect_all();
	gate('lock', $_) for 'convoy-before-collect', $point;
	begin(0, %leader, points => join ',', 'convoy-before-collect=wait', "$point=wait", $leader{points} // ());
	stands(0, 'Lock');
	begin($_, %{ $options[$_] // {} }), stands($_, 'Extension') for 1, 2;
	gate('unlock', 'convoy-before-collect');
	$t->wait_held($point);
}

sub calls
{
	return join ', ', map { "$_->[1] $_->[2]" } grep { ($_->[1] // '') =~ /^mlc_$_[0]/ }
	  map { $_->[3] } reverse @{ $redis->command('SLOWLOG', 'GET', -1) };
}

my $stay = 'strong-after-quarantine';

# ---------- one call for all ----------

$redis->command('CONFIG', 'SET', 'slowlog-log-slower-than', 0, 'slowlog-max-len', 100000);
$t->fill_key("s:$_") for 0 .. 2;
$t->set_relay_fault('relay-sweep=skip');
my $relay = $t->hold('relay-turn');
$t->wait_held('relay-turn');
gate('lock', $stay);
gather('convoy-before-call', {}, ({ points => "$stay=wait" }) x 2);
$redis->command('SLOWLOG', 'RESET');
gate('unlock', 'convoy-before-call');
is(outcome(0), 'ok', 'a leader does not wait for the commits of his followers');
stands($_, 'Lock') for 1, 2;
marks_become('0 1 1', 'their keys are marked');
is(calls('quarantine'), 'mlc_quarantine_many 3', 'by one call');

gate('lock', 'convoy-before-collect');
begin(0, points => 'convoy-before-collect=wait');
stands(0, 'Lock');
$redis->command('SLOWLOG', 'RESET');
gate('unlock', $stay);
is(outcomes(1, 2), 'ok ok', 'nobody waits for a release');
is($t->sql("SELECT mlcache.get('s:1')"), $t->row('s:1'), 'until it is sent, readers get the row');
gate('unlock', 'convoy-before-collect');
outcome(0);
is(calls('release_many'), 'mlc_release_many 2', 'the next leader takes the releases along');
is($t->look_up("s:$_"), $t->row("s:$_"), "with row $_") for 1, 2;
$relay->quit;

gather('convoy-after-call', ({ table => 'twice' }) x 3);
marks_become('1 1 1', 'a convoy marks on each of its servers', 'twice', $_) for $redis, $second;
gate('unlock', 'convoy-after-call');
is(outcomes(), 'ok ok ok', 'commits');
marks_become('0 0 0', 'and releases there', 'twice', $_) for $redis, $second;

# ---------- a follower leaves before the call is sent ----------

for my $how ('cancel', 'terminate', 'skip')
{
	gather('convoy-before-call', $how eq 'skip' ? { points => 'convoy-take-back=skip' } : {});
	signal($how eq 'skip' ? 'cancel' : $how, 1);
	replace_or_fail(1, $how);
	gate('unlock', 'convoy-before-call');
	is(outcomes(0, 2), 'ok ok', "$how: the others commit");
	connect_all();
	marks_become($how eq 'skip' ? ('0 1 0', 'without the safeguard its mark stays') : ('0 0 0', 'its late mark ends'));
}
$redis->command('DEL', 'mlc:{s:1}');

sub replace_or_fail
{
	my ($i, $how) = @_;

	return is(outcome($i), 'ERROR', "session $i is cancelled at once") if $how ne 'terminate';
	$t->wait_for('its end', sub { !kill 0, $sessions[$i]{backend} });
	$sessions[$i]{run}->kill_kill;
	$sessions[$i] = session();
}

gather('convoy-before-call', {}, { points => 'convoy-followed=error' }, { points => "$stay=error" });
gate('unlock', 'convoy-before-call');
is(outcomes(), 'ok ERROR ERROR', 'followers fail after the answer');
marks_become('0 0 0', 'and end their marks themselves');

# ---------- the leader stalls ----------

for my $skip (0, 1)
{
	gate('lock', $stay);
	gather('convoy-before-call', {},
		{ points => "$stay=wait,convoy-follow=skip" . ($skip ? ',convoy-rename=skip' : '') });
	stands(1, 'Lock');
	is(all_marks(), '0 1 0', 'a follower who has waited long enough goes alone');
	gate('unlock', 'convoy-before-call');
	outcomes(0, 2);
	marks_become($skip ? ('0 0 0', 'under his old name he loses his mark') : ('0 1 0', 'and keeps his mark'));
	gate('unlock', $stay);
	outcome(1);
}

$sessions[3] = session();
gate('lock', $stay);
begin(3, points => "$stay=wait");
stands(3, 'Lock');
gather('convoy-before-call');
gate('unlock', $stay);
outcome(3);
is(marks('s:3'), 1, 'a release is posted while a call is under way');
gate('unlock', 'convoy-before-call');
outcomes();
ok($t->comes_true('the release', sub { marks('s:3') == 0 }), 'the last to leave the lane sends it');

gather('convoy-before-call');
$t->sql("SET mlctest.deadlines = 'convoy-leader';" . 'UPDATE s SET n = n + 1 WHERE id = 9;' x 5);
ok($t->is_held('convoy-before-call'), 'later commits pass a leader who stalls');

# These would wait for ever, if they queued behind him.
my $patient = "SET mlcache.fault_points = 'convoy-admission=skip'; SET statement_timeout = '3 min';";
for (
	[ 'another server', 'postgres', 'UPDATE far SET n = 1 WHERE id = 9;' ],
	[ 'one more server', 'postgres', 'UPDATE twice SET n = 1 WHERE id = 9;' ],
	[ 'another database', 'other', 'UPDATE alien SET n = 1;' ],
	[ 'group_commit off', 'postgres', 'SET mlcache.group_commit = off; UPDATE s SET n = 1 WHERE id = 9;' ],
	[ 'many keys', 'postgres', 'INSERT INTO lax SELECT generate_series(10, 99); DELETE FROM lax WHERE id > 9;' ])
{
	is($t->node->psql($_->[1], $patient . $_->[2] x 2, timeout => 180), 0, "$_->[0]: a commit goes its own way");
}
gate('unlock', 'convoy-before-call');
is(outcomes(), 'ok ok ok', 'he goes on');

# ---------- the leader leaves ----------

for my $how ('cancel', 'terminate')
{
	gate('lock', $stay);
	gather('convoy-after-call', {}, ({ points => "$stay=wait" }) x 2);
	marks_become('1 1 1', 'the call has arrived');
	signal($how, 0);
	replace_or_fail(0, $how);
	stands($_, 'Lock') for 1, 2;
	marks_become('0 1 1', "$how: his marks end, and the followers set their own");
	gate('unlock', $_) for $stay, 'convoy-after-call';
	is(outcomes(1, 2), 'ok ok', 'they commit');
	marks_become('0 0 0', 'nothing is left');
}

connect_all();
gate('lock', 'convoy-before-collect');
begin(0, points => 'convoy-before-collect=wait');
stands(0, 'Lock');
begin($_), stands($_, 'Extension') for 1, 2;
signal('cancel', 1);
is(outcome(1), 'ERROR', 'a commit is cancelled in the queue');
signal('cancel', 0);
is(outcomes(0, 2), 'ERROR ok', 'a leader who has not begun appoints the next');
gate('unlock', 'convoy-before-collect');

# ---------- each by its own rules ----------

my $clerk = { table => 'lax', sql => 'SET ROLE clerk; %s' };

gather('convoy-before-call', $clerk, {}, { table => 'lax' });
$redis->command('ACL', 'SETUSER', 'default', 'resetkeys', '~mlc:*', '~lax:2');
gate('unlock', 'convoy-before-call');
is(outcomes(), 'WARNING ERROR ok', 'a refused key costs its own commit, as its rule says');
$redis->command('ACL', 'SETUSER', 'default', 'allkeys');
$t->set_relay_fault();
$t->quiesce;

gather('convoy-before-call', $clerk, { sql => "BEGIN; %s; PREPARE TRANSACTION 'p'" });
gate('unlock', 'convoy-before-call');
is(outcomes(), 'ok ok ok', 'a leader needs no rights on the tables of others');
marks_become('0 1 0', 'a prepared follower keeps his mark');
$t->sql("COMMIT PREPARED 'p'");
marks_become('0 0 0', 'until he is over');

gather('convoy-before-call');
$redis->command('CLIENT', 'KILL', 'TYPE', 'normal');
gate('unlock', 'convoy-before-call');
is(outcomes(), 'ok ok ok', 'a lost connection fails nobody');
marks_become('0 0 0', 'and leaves no mark');

# ---------- a deaf near cache ----------

$t->quiesce;
my $near = MlcNear->new($t, 'deaf');

$t->sql("SELECT mlcache.get('s:0')");
$near->hold('s:0');
gather('convoy-before-call');
gate('unlock', 'convoy-before-call');
is($near->told, 'drop s:0', 'a near cache that holds the key of the leader is told');
is(outcomes(1, 2), 'ok ok', 'his followers commit meanwhile');
is(marks('s:0'), 1, 'he waits for its word');
$near->ack;
is(outcome(0), 'ok', 'and gets it');

$_->quit for $control, @sessions;
$t->stop;
$second->stop;
done_testing();
