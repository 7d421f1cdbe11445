# The barrier that the other tests rely on waits for each kind of work, and for nothing else.
# Their stop points leave nothing behind.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use MlcSession;
use MlcTest;
use Test::More;

my $t;

sub is_closed
{
	my ($name) = @_;

	return like($t->messages("SELECT mlctest.quiesce('300 ms')"), qr/ERROR:  the \w+ has not/, "it waits for $name");
}

for my $kind (qw(cluster single))
{
	$t->stop if $t;
	$t = MlcKeys->new("barrier_$kind", $kind eq 'cluster' ? (cluster => {}) : ());
	my @masters = $kind eq 'cluster' ? $t->redis->masters : $t->redis;

	$t->delays('1ms');
	$t->attach_pages;
	my $version = $t->quiesce;

	is(scalar(grep { $_->command('FCALL', 'mlc_state', 0, $t->ns)->[1] lt $version } @masters),
		0, "$kind: every master knows its position");

	$t->delays('10min');
	$t->apply('UPDATE page SET n = 1');
	$t->put('page:a');
	is_closed('a repeated deletion');
	$_->command(qw(CLIENT KILL TYPE normal)) for @masters;
	is_closed('one from before a lost connection');
	$t->delays('1ms');
	$t->quiesce;
	is($t->present('page:a'), '', '...until it is done');
}

# ---------- the monitor ----------

my $unchecked = 'SELECT count(*) FROM mlcache.document WHERE unchecked';
my $writer = $t->node->background_psql('postgres');

$t->sql(<<'SQL');
CREATE TABLE rating (id int PRIMARY KEY);
CREATE VIEW card AS SELECT n AS id FROM page;
SELECT mlcache.attach_query('card:{id}', 'SELECT * FROM card WHERE id = {id}')
SQL
$writer->query_safe('BEGIN; INSERT INTO rating VALUES (1)');
$t->sql('CREATE OR REPLACE VIEW card AS TABLE rating');
like($t->messages("SELECT mlctest.quiesce('300 ms')"), qr/ERROR:  the monitor has not/, 'it waits for a query that is left to the monitor');
$writer->quit;
is($t->sql("SELECT mlctest.quiesce('$PATIENCE s'); $unchecked"), "t\n0", '...until it is done');

# ---------- a purge in steps ----------

$t->enlarge;
$t->put('page:a');
$t->set_relay_fault('void-step=skip');
$t->sql('TRUNCATE page');
is_closed('a purge');
$t->set_relay_fault;
$t->quiesce;
is($t->present('page:a'), '', '...until it is done');

# ---------- a paused server ----------

my $other = MlcRedis->new('barrier-other')->start;
my $session = MlcSession->new($t);

$t->sql(<<"SQL");
CREATE SERVER other FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $other->url ]}', $TIMEOUTS);
CREATE TABLE item (id int PRIMARY KEY);
SELECT mlcache.attach('item', 'item:{id}', action => 'replicate', consistency => 'weak');
SQL
$t->quiesce;
$t->set_relay_fault('relay-weak-clock=skip');
my $holder = $t->hold('relay-turn');
$t->wait_held('relay-turn');
$t->sql("SELECT mlcache.pause('other')");
$session->begin("SELECT mlctest.quiesce('$PATIENCE s')");
is_closed('a relay that stands still');
$holder->quit;
is($session->ask('SELECT'), 't', 'it does not wait for a server whose pause the relay had yet to see');

$t->sql('INSERT INTO item VALUES (1)');
$t->quiesce;
is($t->present('item:1'), 'item:1', 'nor for the window of a weak rule beside that server');

# A session is cancelled at a stop point, and wakes up only when it has been let through.
my $pid = $session->ask('SELECT pg_backend_pid()');
my $locks = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND granted AND pid = $pid";

$holder = $t->hold('get-before-load');
$session->begin("SET mlcache.fault_points = 'get-before-load=wait'; SELECT mlcache.get('item:2')");
$t->wait_held('get-before-load');
kill 'STOP', $pid or die $!;
$t->sql("SELECT pg_cancel_backend($pid)");
$holder->quit;
$t->wait_for('the grant', sub { $t->sql($locks) });
kill 'CONT', $pid or die $!;
like($session->ask('RESET mlcache.fault_points'), qr/canceling/, 'a wait at a stop point is cancelled as it ends');
is($t->sql($locks), 0, '...and leaves no lock that would keep the next test from holding that point');

$session->quit;
$t->stop;
$other->stop;
done_testing();
