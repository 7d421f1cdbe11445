# The action "delete" deletes once more long after a change, and after each transaction that has
# outlasted mlcache.delete_max_lag.  Both wait only in memory.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use MlcTest;
use Test::More;

my $conf = "mlcache.delete_delays = '20ms'\nmlcache.relay_work_mem = 1MB\nmlcache.redelivery_window = '10min'";
my $t = MlcKeys->new('late_deletion', server => "stream '100000'", conf => $conf);
my @pages = @MlcKeys::PAGES;
my $all = join ',', @pages;
my $update = 'UPDATE page SET n = n + 1';
my $fence = "SELECT mlcache.invalidate('fence')";
my @faults;

sub configure
{
	my ($name, $value) = @_;

	$t->sql("ALTER SYSTEM SET mlcache.$name = '$value'");
	return $t->set_relay_fault(@faults);
}

sub early { return $t->sql("SELECT subject FROM mlcache.health() WHERE finding = 'deleted early'") }
sub events { return $t->redis->command('XLEN', 'mlc:events') }
sub attach { return "SET mlcache.confirm_template = '$_[1]'; SELECT mlcache.attach('$_[0]', '$_[1]', action => 'delete')" }

# The names of these keys take over twice the memory.
sub import_rows
{
	my ($first) = @_;

	$t->sql(join ';', map { "INSERT INTO bulk SELECT lpad(g::text, 250, '0') FROM generate_series(${_}000, ${_}499) g" } $first .. $first + 9);
	return $t->quiesce;
}

# Lets the late deletions of all commits so far come, which they do in order.
sub pass_late_delay
{
	my ($before) = @_;

	$t->apply("SELECT mlcache.invalidate('bulk:last')");
	$t->quiesce;
	$t->put('bulk:last');
	$before->() if $before;
	configure(delete_late_after => '1ms');
	$t->wait_for('the late deletion', sub { !$t->present('bulk:last') });
	$t->quiesce;
	return configure(delete_late_after => '10min');
}

# Stores the keys when all other deletions of a change are over.  Returns those that stay.
sub left_after
{
	my ($change, @keys) = @_;

	ref $change ? $change->() : $t->apply($change);
	pass_late_delay(sub { $t->put(@keys) });
	return $t->present(@keys);
}

sub prepare
{
	$t->sql('CREATE TABLE bulk (name text PRIMARY KEY);' . attach('bulk', 'bulk:{name}'));
	$t->attach_pages;
	$t->quiesce;
	return configure(delete_late_after => '10min');
}

# ---------- the late deletion ----------

prepare();
is(left_after($update, @pages, 'page:other'), 'page:other', 'a changed key is deleted late');
is(left_after("SELECT mlcache.invalidate('page:a'), mlcache.invalidate('free')", 'page:a', 'free'), 'free',
	'...and one that invalidate() names, if a rule has it');
is(left_after("SELECT mlcache.invalidate_pattern('page:N*')", 'page:New York', 'page:a'), 'page:a', '...and the keys of a pattern');
is(left_after('ALTER TABLE page ADD extra int', @pages, 'bulk:1'), 'bulk:1', '...and those of a purge');
$t->apply("CREATE TABLE swapped (id int PRIMARY KEY); CREATE TABLE other (id int PRIMARY KEY);" . attach('swapped', 'swapped:{id}'));
is(left_after('BEGIN; ALTER TABLE swapped RENAME TO old; ALTER TABLE other RENAME TO swapped; COMMIT', 'swapped:1'), '',
	'...also if the rule has followed its name');

$t->apply(<<'SQL');
CREATE TABLE shelf (id int PRIMARY KEY);
CREATE TABLE locale (code text PRIMARY KEY);
SET client_min_messages = error;
SET mlcache.confirm_template = 'shelf:{s}:{l}';
SELECT mlcache.attach_query('shelf:{s}:{l}', 'SELECT id FROM shelf, locale WHERE id = {s} AND code = {l}', 'delete')
SQL
is(left_after($fence, 'shelf:1:en'), 'shelf:1:en', 'a first purge is not repeated late');
is(left_after('INSERT INTO shelf VALUES (1)', 'shelf:1:en', 'shelf:2:en'), 'shelf:2:en', 'the keys with a changed part are deleted late');

my $events;

$t->apply("$update; TRUNCATE locale; SELECT mlcache.invalidate_pattern('*'); SELECT mlcache.set('code', 'kept')");
pass_late_delay(sub { $events = events(); is($t->pending, '', 'the late deletion keeps no WAL') });
is(events(), $events, '...and sends no event');
is($t->sql("SELECT mlcache.get('code')"), 'kept', 'no repeat of a pattern takes a later value');

is(left_after("$update; ALTER TABLE page DROP extra; SELECT mlcache.detach('page')", @pages), $all, 'the keys of a detached rule stay');
$t->apply(attach('page', 'page:{name}'));
$t->apply("$update; SELECT mlcache.alter_rule('page', 'page:{name}', action => 'invalidate')");
pass_late_delay(sub { $t->sql("SELECT mlcache.get('page:a')"); $t->wait_for('the entry', sub { $t->present('page:a') }) });
is($t->present('page:a'), 'page:a', '...and those of a rule with another action');
$t->apply("SELECT mlcache.detach('page');" . attach('page', 'page:{name}'));

sub refuse_late_deletion
{
	$t->apply($update);
	$t->quiesce;
	$t->put(@pages);
	$t->redis->command(qw(CONFIG RESETSTAT));
	$t->redis->command(qw(ACL SETUSER default -unlink));
	configure(delete_late_after => '1ms');
	$t->wait_for('the refusal', sub { $t->redis->command(qw(INFO commandstats)) =~ /^cmdstat_unlink:.*rejected_calls=[1-9]/m });
	configure(delete_late_after => '10min');
	$t->redis->command(qw(ACL SETUSER default +unlink));
	$t->wait_armed;
	pass_late_delay();
	return $t->present(@pages);
}

pass_late_delay();
is(refuse_late_deletion(), '', 'a late deletion that has failed is sent again');
@faults = 'late-resend=skip';
isnt(refuse_late_deletion(), '', '...but not without that safeguard');
@faults = ();

is(left_after(sub { $t->apply($update); $t->quiesce; $t->apply("ALTER SERVER redis OPTIONS (SET stream '99999')") }, @pages), '',
	'new options lose no late deletion');

sub restart_relay
{
	$t->quiesce;
	$t->set_relay_fault(@faults);
	$t->sql('SELECT pg_terminate_backend(' . $t->running_relay . ", $PATIENCE * 1000)");
	$t->running_relay;
	return $t->quiesce;
}

@faults = 'late-replay=skip';
is(left_after(sub { $t->apply($update); restart_relay() }, @pages), $all, 'a relay forgets its late deletions');
@faults = ();
is(left_after(sub { $t->apply($update); restart_relay() }, @pages), '', '...and the next one takes them from the slot');

# ---------- long transactions ----------

sub transaction
{
	my ($application) = @_;
	my $session = $t->node->background_psql('postgres');

	$session->query_safe("SET application_name = '$application'; BEGIN");
	return $session;
}

# Begins a transaction, and returns it when the slot has stopped waiting with the change for it.
sub outlasting
{
	my ($change, $application) = @_;
	my $session = transaction($application // 'job');

	$t->apply($change);
	$t->quiesce;
	return $session;
}

sub is_deleted_after
{
	my ($session, $name) = @_;

	$t->put(@pages, 'page:other');
	$session->quit;
	$t->wait_for('the deletion', sub { $t->present(@pages) eq '' });
	$t->quiesce;
	return is($t->present('page:other'), 'page:other', $name);
}

sub is_purged_after
{
	my ($end, $name) = @_;

	$t->put('page:other');
	$end->();
	$t->is_soon(sub { $t->present('page:other') }, '', $name);
	return $t->quiesce;
}

configure(delete_late_after => 0);
configure(delete_max_lag => '500ms');
configure(redelivery_window => 0);

my $dump = outlasting($update, 'pg_dump');
my $job = outlasting("SELECT mlcache.invalidate('bulk:1')");

is($t->pending, '', 'the slot waits for no long transaction');
$t->put(@pages, 'bulk:1');
$dump->quit;
$job->quit;
$t->is_soon(sub { $t->present('bulk:1') }, '', 'a key is deleted when a long transaction ends');
is($t->present(@pages), $all, '...but not when a dump does');

my $idle = outlasting($update);

is_deleted_after(outlasting($update), 'a transaction does not wait for an older one');
is_deleted_after($idle, '...which is awaited in turn');

$idle = outlasting($update);
import_rows(1);
is_purged_after(sub { $idle->quit }, 'if the keys do not fit into memory, the rules are purged at its end');
is(early(), '', '...which is no finding');

$idle = outlasting($update);
restart_relay();
is_purged_after(sub { $idle->quit }, 'so they are if the relay has restarted meanwhile');

# ---------- the late deletion, short of memory ----------

configure(delete_late_after => '10min');
$t->apply($update);
$t->quiesce;
$t->put(@pages);
import_rows(11);
$t->is_soon(sub { $t->present(@pages) }, '', 'late deletions go early when they fill their memory');
is(early(), 'redis', '...which is a finding');

configure(redelivery_window => '10min');
$t->apply("TRUNCATE page; SELECT mlcache.invalidate_pattern('page:*')");
$t->unconfirm('page:{name}');
is(left_after($fence, 'page:login'), 'page:login', 'no late purge or pattern takes the keys of an unconfirmed rule');
$t->stop;

# ---------- a cluster ----------

$t = MlcKeys->new('late_deletion_cluster', conf => $conf, cluster => { replicas => 0 });
prepare();
is(left_after($update, @pages, 'page:other'), 'page:other', 'a cluster gets the late deletion');
is(left_after("SELECT mlcache.invalidate_pattern('page:*')", @pages), '', '...also of a pattern');
configure(delete_max_lag => '500ms');
is_deleted_after(outlasting($update), '...and the deletion after a long transaction');
$t->stop;

done_testing();
