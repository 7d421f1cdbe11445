# The action "delete" deletes once more when a standby or an older transaction was late.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $conf = "mlcache.delete_delays = '20ms'\nmlcache.relay_work_mem = 1MB\nwal_retrieve_retry_interval = 50ms";
my $t = MlcKeys->new('late', conf => $conf);
my @pages = @MlcKeys::PAGES;
my $update = 'UPDATE page SET n = n + 1';
my $attach = "SET mlcache.confirm_template = 'page:{name}'; SELECT mlcache.attach('page', 'page:{name}', action => 'delete')";

sub limit { return $t->sql("ALTER SYSTEM SET mlcache.delete_max_lag = '$_[0]'; SELECT pg_reload_conf()") && $t->set_relay_fault }
sub found { return $t->sql("SELECT subject FROM mlcache.health() WHERE finding = '$_[0]'") }

# Stores old pages after the last delay and lets the reader catch up.  Returns those that stay.
sub stale_after
{
	my ($catch_up) = @_;

	$t->pass_delays;
	$t->put(@pages);
	$catch_up->();
	$t->quiesce;
	return $t->present(@pages);
}

sub older_transaction
{
	my ($database) = @_;
	my $session = $t->node->background_psql($database // 'postgres');

	$session->query_safe('BEGIN');
	return $session;
}

sub beside_transaction
{
	my ($change, $fault) = @_;
	my $reader = older_transaction();

	$t->apply($change);
	$t->pass_delays if $fault;
	$fault->() if $fault;
	return stale_after(sub { $reader->quit });
}

# Does the work for a change end, though the limit is far away?
sub nothing_waits
{
	my ($name) = @_;

	$t->apply($update);
	return $t->is_soon(sub { $t->pending }, '', $name);
}

# ---------- transactions ----------

$t->attach_pages;
limit(0);
is(beside_transaction($update), join(',', @pages), 'with the setting off, what an older transaction stores stays');
limit('10min');
is(beside_transaction($update), '', 'with it on, that is deleted');
is(beside_transaction('ALTER TABLE page ADD extra int'), '', '...or purged');
is(beside_transaction("SELECT mlcache.invalidate_pattern('page:*')"), '', '...also after a pattern');
is(beside_transaction($update, sub { $t->without_relay('SELECT') }), '', '...also by the next relay');

my $reader = older_transaction('template1');

nothing_waits('nothing waits for another database');
$reader->quit;

$reader = older_transaction();
$t->delays('');
nothing_waits('without delays there is one deletion');
$t->delays('20ms');

$t->apply($update);
$t->pass_delays;
$t->put(@pages);

# The names of these keys take over twice the memory.
$t->sql("INSERT INTO page SELECT lpad(g::text, 250, '0') FROM generate_series(${_}000, ${_}999) g") for 1 .. 9;
$t->is_soon(sub { $t->present(@pages) }, '', 'held keys go early when they fill their memory');
is(found('deleted early'), 'redis', '...which is a finding');
$t->apply('DELETE FROM page WHERE length(name) = 250');
limit('100ms');
nothing_waits('a transaction beyond the limit holds nothing');
$reader->quit;
limit('10min');

# ---------- standbys ----------

my $standby = $t->new_standby('standby');

sub replay
{
	my ($verb) = @_;

	$standby->safe_psql('postgres', "SELECT pg_wal_replay_$verb()");
	return if $verb ne 'pause';
	return $t->wait_for('the pause', sub { $standby->safe_psql('postgres', 'SELECT pg_get_wal_replay_pause_state()') eq 'paused' });
}

sub connect_standby
{
	$standby->safe_psql('postgres', 'ALTER SYSTEM RESET primary_conninfo; SELECT pg_reload_conf()');
	return $t->node->wait_for_catchup($standby);
}

sub disconnect_standby
{
	# The relay looks before each deletion, so it has seen the standby after this.
	$t->pass_delays;
	$t->quiesce;
	$standby->safe_psql('postgres', "ALTER SYSTEM SET primary_conninfo = ''; SELECT pg_reload_conf()");
	return $t->wait_for('its sender to end', sub { $t->sql('SELECT count(*) FROM pg_stat_replication') == 0 });
}

connect_standby();
nothing_waits('a standby that keeps up holds nothing');
replay('pause');
$t->apply($update);
is(stale_after(sub { replay('resume') }), '', 'what is filled from a standby that lags is deleted');

sub detach_all
{
	$t->sql("SELECT mlcache.detach('page')");
	return $t->wait_for('the relay to end', sub { $t->relay_pid eq '' });
}

sub stale_after_attach
{
	my ($before, $meanwhile) = @_;

	replay('pause');
	$t->apply("BEGIN; $before; $attach; COMMIT");
	$meanwhile->() if $meanwhile;
	return stale_after(sub { replay('resume') });
}

for my $case ([ "$update; COMMIT; BEGIN", 'after the change' ], [ $update, 'with the change, and before the slot' ])
{
	detach_all();
	is(stale_after_attach($case->[0]), '', "...also if the first rule came $case->[1]");
}
$t->apply("SELECT mlcache.attach('page', 'other:{name}'); SELECT mlcache.detach('page', 'page:{name}')");
$t->quiesce;
is(stale_after_attach($update), '', '...or a further rule');

detach_all();
is(stale_after_attach($update, sub { $t->pass_delays; $t->without_relay('SELECT') }), '', '...also by the next relay');

detach_all();
$t->delays('10min');
replay('pause');
$t->apply("BEGIN; $update; $attach; COMMIT");
$t->put(@pages);
limit(0);
$t->delays('20ms');
$t->quiesce;
is($t->present(@pages), '', 'a first purge is repeated even if nothing is late');
replay('resume');
connect_standby();
limit('10min');

disconnect_standby();
$t->apply($update);
is(stale_after(\&connect_standby), '', '...also while it is disconnected');

disconnect_standby();
$t->apply($update);
$t->node->stop('immediate');
$t->node->start;
$t->wait_armed;
is(stale_after(\&connect_standby), '', '...and the primary has crashed');
is(found('standby not waited for'), '', 'none of that is a finding');

replay('pause');
limit('100ms');
$t->apply($update);
$t->is_soon(sub { found('standby not waited for') }, 'standby at [local]', 'a standby beyond the limit is reported');
limit('10min');
nothing_waits('...and holds nothing any more');
replay('resume');
connect_standby();
$t->pass_delays;
$t->quiesce;

# ---------- a history ----------

# The standby stalls past the last delay, and readers fill from it.  No SET is slower than a
# delay, since replay goes on only between them.
srand(8);
$t->apply("CREATE TABLE item (id int PRIMARY KEY, n int); INSERT INTO item SELECT generate_series(1, 30), 0;"
	  . " SELECT mlcache.attach('item', 'item:{id}', action => 'delete')");
connect_standby();

my $rows = "SELECT 'item:' || id, n FROM item";
my ($stale_meanwhile, $stale_at_rest) = (0, 0);

sub stale_items
{
	my %current = split /[|\n]/, $t->sql($rows);

	return scalar grep { ($t->redis->command('GET', $_) // $current{$_}) != $current{$_} } keys %current;
}

for my $round (1 .. (MlcTest::LONG ? 60 : 6))
{
	replay('pause');
	$t->sql('UPDATE item SET n = n + 1 WHERE id = ' . (1 + int rand 30)) for 0 .. rand 8;
	$t->sql('SELECT pg_terminate_backend(pid) FROM pg_stat_replication') if rand() < 0.3;
	$t->without_relay('SELECT') if rand() < 0.2;
	$t->pass_delays;
	$t->redis->command('SET', split(/\|/), 'NX') for split /\n/, $standby->safe_psql('postgres', $rows);
	$stale_meanwhile += stale_items();
	replay('resume');
	next if $round % 3;
	$t->quiesce;
	$stale_at_rest += stale_items();
}
cmp_ok($stale_meanwhile, '>', 0, 'a history has stored old rows');
is($stale_at_rest, 0, '...and none of them stays');

$standby->psql('postgres', "SELECT mlcache.compare('item', 'item:{id}', '{}')", stderr => \my $said);
like($said, qr/WARNING: +the rows of a standby/, 'compare() warns that a standby may lag');

$standby->safe_psql('postgres', "ALTER SYSTEM SET primary_conninfo = '" . $t->node->connstr . " application_name=away'; SELECT pg_reload_conf()");
$t->node->wait_for_catchup('away');
$t->apply($update);
$t->pass_delays;
$standby->stop;
$t->apply($update);
limit('100ms');
$t->is_soon(sub { scalar grep { /^away at/ } split /\n/, found('standby not waited for') }, 1, 'a standby that stays away is reported');
$t->stop;

# ---------- a cluster ----------

$t = MlcKeys->new('late_cluster', conf => $conf, cluster => { replicas => 0 });
$t->attach_pages;
limit('10min');
is(beside_transaction($update), '', 'a cluster gets the deletion');
is(beside_transaction('ALTER TABLE page ADD extra int'), '', '...and the purge');
$t->stop;

done_testing();
