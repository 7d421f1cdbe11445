# A subscriber tells when its copy lacks rows of the primary: with only a watched table, only the result cache, and a rule.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use List::Util qw(shuffle);
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my %manual = map { slurp_file("$FindBin::RealBin/../../docs/$_") =~ /^<!-- ([a-z ]+) -->\n.*\n```sql\n((?s:.*?))```/mg }
  qw(managed.md reference/managed.md);
my $t = MlcTest->new('subscriber', no_tables => 1, conf => "wal_retrieve_retry_interval = '100ms'\nmax_worker_processes = 16");
my $primary = $t->new_node('primary', "shared_preload_libraries = ''");
my $tables = 'CREATE TABLE product (id int PRIMARY KEY, price int); CREATE TABLE tagging (n int); CREATE TABLE note (id int PRIMARY KEY);'
  . 'CREATE TABLE django_migrations (id int PRIMARY KEY); CREATE UNLOGGED TABLE scratch (n int)';
my $subscribe = 'CREATE SUBSCRIPTION cached CONNECTION $$' . $primary->connstr('postgres') . ' user=replicator$$ PUBLICATION cached';
my $new_slot = "SELECT pg_create_logical_replication_slot('cached', 'pgoutput')";
my $drop_slot = "SELECT pg_drop_replication_slot('cached')";
my $findings = "SELECT string_agg(DISTINCT finding, ', ') FROM mlcache.health() WHERE finding ~ '^(table|subscription stopped)'";
my $trackers = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'mlcache tracker'";
my $slot_missed = "SELECT count(*) FROM mlcache.health() WHERE detail ~ 'has lost its slot'";

sub there { my ($text) = @_; return $primary->safe_psql('postgres', $text) }

sub subscribe
{
	my ($statement) = @_;

	$t->sql($statement);
	MlcWait::wait_for('the copy', sub { $t->sql("SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel") eq 't' });
	return;
}

sub await_idle_slot
{
	return MlcWait::wait_for('an idle slot', sub { there('SELECT count(active_pid) FROM pg_replication_slots') == 0 });
}

sub disable
{
	$t->sql('ALTER SUBSCRIPTION cached DISABLE');
	MlcWait::wait_for('no apply worker', sub { $t->sql('SELECT count(pid) FROM pg_stat_subscription') == 0 });
	await_idle_slot();
	return;
}

# Writes, waits until the row is here, and returns whether the subscriber vouches for it within that time.
sub vouches
{
	my ($timeout) = @_;
	my $price = there('UPDATE product SET price = price + 1 RETURNING price');
	my $position = there($manual{position});

	MlcWait::wait_for('the row', sub { $t->sql('SELECT price FROM product') eq $price });
	return $t->sql("SELECT mlcache.wait_applied('$position', '$timeout s')") eq 't';
}

sub is_whole { my ($what) = @_; return vouches($PATIENCE) ? $t->is_soon($findings, '', $what) : fail($what) }

sub is_broken
{
	my ($what) = @_;

	ok(!vouches(0.6), "$what: a new position is refused");
	return $t->is_soon($findings, 'table not replicated', "$what: the finding stays");
}

sub is_broken_until_copied
{
	my ($what) = @_;

	is_broken($what);
	return start_over($what);
}

sub start_over
{
	my ($what) = @_;

	disable();
	$t->sql($manual{'start over'});
	there($drop_slot);
	subscribe($subscribe);
	return is_whole("$what: the manual's steps mend it");
}

$primary->start;
there(<<"SQL");
$tables; INSERT INTO product VALUES (1, 0); INSERT INTO note VALUES (1);
CREATE ROLE replicator LOGIN REPLICATION; GRANT SELECT ON product, note TO replicator;
ALTER TABLE note ENABLE ROW LEVEL SECURITY;
ALTER TABLE product ENABLE ROW LEVEL SECURITY; CREATE POLICY everybody ON product USING (true);
CREATE PUBLICATION cached FOR TABLE product, note;
SQL
is(there($manual{'without identity'}), 'tagging', 'the manual finds the table whose deletions a publication would fail');

# ---------- only a watched table, without Redis ----------

subscribe("DROP SERVER redis CASCADE; $tables; CREATE TABLE own (n int); $subscribe");
$t->is_soon($trackers, 0, 'no tracker stays while nothing is cached');
$t->sql("SELECT mlcache.watch('product')");
is_whole('a watched table is followed without a relay');

# ---------- only the result cache ----------

$t->sql("SELECT mlcache.unwatch('product'), mlcache.cache_results(except_schemas => '{public}')");
$t->is_soon($trackers, 0, 'the tracker leaves when all tables are excluded');
$t->sql('SELECT mlcache.cache_results()');
$t->is_soon($trackers, 1, 'and comes back unasked');
$t->sql('SELECT mlcache.disable()');
$t->is_soon($trackers, 0, 'it leaves at disable()');
$t->sql('SELECT mlcache.enable()');
$t->is_soon($trackers, 1, 'and comes back at enable()');
$t->is_soon(q{SELECT string_agg(finding || substring(detail, ': \S+'), ' ' ORDER BY finding) FROM mlcache.health() WHERE finding ~ '^table'},
	'table copied under row security: public.note. table not published: public.tagging.', 'incomplete tables are named, and a local one is not');
$t->is_soon(sub { there("SELECT count(*) FROM pg_stat_activity WHERE application_name = 'mlcache tracker'") },
	0, 'findings alone keep no connection');
there('ALTER ROLE replicator BYPASSRLS');
$t->sql("SELECT mlcache.cache_results(except_tables => '{tagging}')");
$t->is_soon($findings, 'table copied under row security', 'an exclusion ends one finding, but BYPASSRLS alone brings no rows');
for my $step (qw(DROP ADD))
{
	there("ALTER PUBLICATION cached $step TABLE note");
	subscribe('ALTER SUBSCRIPTION cached REFRESH PUBLICATION');
	next if $step eq 'ADD';
	$t->is_soon($findings, 'table not replicated', 'a refresh that removes a table is reported');
	$t->node->restart;
	$t->is_soon($trackers, 1, 'a restart brings the tracker back');
	$t->is_soon($findings, 'table not replicated', 'which remembers that table');
}
$t->is_soon(sub { $t->sql($findings) . $t->sql('TABLE note') }, 1, 'a new copy does');

# A second subscription, whose publication has the name of a site's.
my $archive = 'CREATE TABLE archive (n int) PARTITION BY LIST (n); CREATE TABLE archive_all PARTITION OF archive DEFAULT';

there("$archive; CREATE PUBLICATION mlcache FOR TABLE archive WITH (publish = 'insert', publish_via_partition_root);"
	  . 'CREATE ROLE archivist LOGIN REPLICATION; ALTER TABLE archive ENABLE ROW LEVEL SECURITY');
$t->sql("$archive; CREATE SUBSCRIPTION kept CONNECTION \$\$" . $primary->connstr('postgres')
	  . ' user=archivist$$ PUBLICATION mlcache WITH (copy_data = false)');
$t->is_soon("SELECT string_agg(severity || ': ' || finding, ', ') FROM mlcache.health() WHERE finding ~ '^table'",
	'warning: table published in part', 'an archive gets a warning, and none about a copy that was never made');

my $links = "SELECT string_agg(subject || ': ' || finding, ', ' ORDER BY subject) FROM mlcache.health() WHERE finding ~ 'stopped|reached'";

MlcWait::wait_for('both streams', sub { there('SELECT count(active_pid) FROM pg_replication_slots') == 2 });
there('ALTER ROLE archivist NOLOGIN');
$t->is_soon($links, 'kept: publisher not reached', 'one publisher refuses the tracker');

# The tracker must find the apply worker missing.  One that outlives this interval is replaced without a pause.
$t->sql("ALTER SYSTEM SET wal_retrieve_retry_interval = '5s'; SELECT pg_reload_conf()");
there('ALTER TABLE product ADD colour text; UPDATE product SET price = 1');
$t->is_soon($links, 'cached: subscription stopped, kept: publisher not reached', 'which hides no finding of another');
there('ALTER ROLE archivist LOGIN');
$t->sql("SELECT mlcache.cache_results(except_tables => '{tagging, archive}')");
$t->is_soon($findings, 'subscription stopped', 'a migration stops the subscription');
there('ALTER PUBLICATION cached DROP TABLE note');
$t->is_soon($findings, 'subscription stopped, table not replicated', 'the primary is still looked at meanwhile');
$t->sql('ALTER SYSTEM RESET wal_retrieve_retry_interval; SELECT pg_reload_conf()');
$t->sql("CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '" . $t->redis->url . "')");
$t->sql("DROP SUBSCRIPTION kept; ALTER TABLE product ADD colour text; SELECT mlcache.attach('product', 'product:{id}')");
ok(vouches($PATIENCE), 'a gap in a table without a rule fails no read');
$t->sql('SELECT mlcache.cache_results(false)');

# ---------- the slot ----------

is_whole('without the result cache that table does not count');
there("SELECT pg_stat_reset_replication_slot('cached')");
is_whole('a reset of its statistics makes no new slot');
$primary->stop('immediate');
$primary->start;
is_whole('nor does a crash');

my $logged = -s $primary->logfile;

kill 'KILL', there('SELECT active_pid FROM pg_replication_slots');
$primary->wait_for_log(qr/ready to accept connections/, $logged);
is_whole('nor does the crash of one process');
disable();
$primary->restart;
$t->sql('ALTER SUBSCRIPTION cached ENABLE');
is_whole('nor does a restart while the subscription is disabled');

# The subscription is enabled while the primary is down, and the tracker comes after the slot has moved.
my $restart_lsn = 'SELECT restart_lsn FROM pg_replication_slots';

disable();
there('UPDATE product SET price = price + 1; CHECKPOINT') for 1, 2;

my $stood = there($restart_lsn);

$primary->stop('immediate');
$t->sql('ALTER SUBSCRIPTION cached ENABLE');
$t->sql('ALTER SYSTEM SET mlcache.relay_enabled = off; SELECT pg_reload_conf()');
$t->is_soon($trackers, 0, 'the tracker is away');
$primary->start;
MlcWait::wait_for('the slot to move', sub { there('CHECKPOINT'); there($restart_lsn) ne $stood });
$t->sql('ALTER SYSTEM RESET mlcache.relay_enabled; SELECT pg_reload_conf()');
is_whole('nor does a crash while it is disabled');

$t->sql('ALTER SUBSCRIPTION cached SET (slot_name = mistyped)');
$t->is_soon($slot_missed, 1, 'a wrong name is reported');
$t->sql('ALTER SUBSCRIPTION cached SET (slot_name = cached)');
is_whole('and leaves no gap');

disable();
there("SELECT pg_copy_logical_replication_slot('cached', 'other')");
$t->sql('ALTER SUBSCRIPTION cached SET (slot_name = other); ALTER SUBSCRIPTION cached ENABLE');
is_whole('a copy of the slot misses nothing');
disable();
there('INSERT INTO tagging VALUES (1)');
there("SELECT pg_replication_slot_advance('other', pg_current_wal_flush_lsn())");
$t->sql('ALTER SUBSCRIPTION cached ENABLE');
is_broken('a slot that was advanced');
disable();
there("$drop_slot; SELECT pg_copy_logical_replication_slot('other', 'cached'); SELECT pg_drop_replication_slot('other')");
$t->sql($manual{'keep the rows'} =~ s/CREATE.*PUBLICATION cached/$subscribe/r);
there("SELECT pg_stat_reset_replication_slot('cached')");
is_whole('the manual ends that without a copy');

disable();
there("$drop_slot; $new_slot");
$t->sql('ALTER SUBSCRIPTION cached ENABLE');
is_broken_until_copied('replaced after a reset');

# A crash empties the statistics, as a failover does.
disable();
$primary->stop('immediate');
$primary->start;
there("$drop_slot; $new_slot");
$t->sql('ALTER SUBSCRIPTION cached ENABLE');
is_broken_until_copied('replaced after a crash');

disable();
there('ALTER SYSTEM SET max_slot_wal_keep_size = 0; SELECT pg_reload_conf()');
$t->is_soon(sub { there('SELECT FROM pg_switch_wal(); CHECKPOINT'); there('SELECT wal_status FROM pg_replication_slots') },
	'lost', 'the primary gives the slot up');
there('ALTER SYSTEM RESET max_slot_wal_keep_size; SELECT pg_reload_conf()');
$t->sql('ALTER SUBSCRIPTION cached ENABLE');
$t->is_soon($slot_missed, 1, 'which is reported');
disable();
there("$drop_slot; $new_slot");
$t->sql('ALTER SUBSCRIPTION cached ENABLE');
$t->node->restart;
is_broken_until_copied('made again');

$t->node->stop;
await_idle_slot();
there("$drop_slot; $new_slot");
$t->node->start;
is_broken_until_copied('replaced while the subscriber was down');

# ---------- a history: something happens to the slot while one side is down ----------

my $data = $primary->data_dir;

sub write_row { return there('UPDATE product SET price = price + 1') }

sub promote
{
	$primary->stop;
	$primary->set_standby_mode;
	$primary->start;
	return there('SELECT pg_promote()');
}

# The primary goes back to a copy of itself, with its slot, that lacks a commit which the subscriber has.
sub lose_commit
{
	$primary->stop;
	system_or_bail('cp', '-a', $data, "$data.copy");
	$primary->start;
	there('SELECT pg_switch_wal()');
	return ok(vouches($PATIENCE), 'a commit arrives that the copy lacks');
}

sub go_back
{
	$primary->stop('immediate');
	system_or_bail('rm', '-r', $data);
	rename "$data.copy", $data or die "$data: $!\n";
	return $primary->start;
}

my %fates = (
	'a crash of the primary' => { meanwhile => sub { write_row(); $primary->stop('immediate'); $primary->start } },
	'a failover with the slot' => { meanwhile => sub { write_row(); promote(); write_row() } },
	'a slot that is put back from its copy' => {
		meanwhile => sub {
			write_row();
			there("SELECT pg_copy_logical_replication_slot('cached', 'other'); $drop_slot");
			there("SELECT pg_copy_logical_replication_slot('other', 'cached'); SELECT pg_drop_replication_slot('other')");
		}
	},
	'a new slot' => { gap => 1, meanwhile => sub { there($drop_slot); write_row(); there($new_slot) } },
	'a failover with a new slot' => { gap => 1, meanwhile => sub { there($drop_slot); promote(); write_row(); there($new_slot) } },
	'a failover that loses a commit' => {
		gap => 1,
		before => \&lose_commit,
		meanwhile => sub { go_back(); promote(); there('UPDATE product SET price = 0; SELECT pg_switch_wal()') for 1 .. 3 }
	},
	'a restored disk' => { gap => 1, before => \&lose_commit, meanwhile => \&go_back });
my %outages = (
	disabled => [ \&disable, sub { $t->sql('ALTER SUBSCRIPTION cached ENABLE') } ],
	stopped => [ sub { $t->node->stop }, sub { $t->node->start } ],
	crashed => [ sub { $t->node->stop('immediate') }, sub { $t->node->start } ]);

# Writes that are not published take the slot beyond the last commit that the subscriber has.
sub confirm_unpublished_writes
{
	there('INSERT INTO tagging VALUES (1)');

	my $position = there($manual{position});

	return MlcWait::wait_for('the slot', sub { there("SELECT confirmed_flush_lsn >= '$position' FROM pg_replication_slots") eq 't' });
}

sub live_through
{
	my ($fate, $outage) = @_;
	my $what = "$fate, while the subscriber is $outage";

	$fates{$fate}{before}->() if $fates{$fate}{before};
	confirm_unpublished_writes();
	$outages{$outage}[0]->();
	await_idle_slot();
	$fates{$fate}{meanwhile}->();
	$outages{$outage}[1]->();
	return is_whole("no gap after $what") unless $fates{$fate}{gap};
	$t->is_soon($findings, 'table not replicated', "a gap after $what");
	is($t->sql("SELECT mlcache.wait_applied('" . there($manual{position}) . "', '0.2 s')"), 'f', 'which refuses a position');
	return start_over($what);
}

$t->sql("ALTER SYSTEM SET wal_receiver_status_interval = 1; SELECT pg_reload_conf()");
for my $fate (shuffle sort keys %fates)
{
	my @outages = shuffle sort keys %outages;

	live_through($fate, $_) for MlcTest::LONG ? @outages : $outages[0];
}

# A power failure leaves an older file of positions, from another boot.
my $positions = $t->node->data_dir . '/pg_stat/mlcache.subscription.' . $t->sql('SELECT oid FROM pg_subscription') . '.position';

if (-r '/proc/sys/kernel/random/boot_id')
{
	my $boot = slurp_file('/proc/sys/kernel/random/boot_id');
	my $older;

	MlcWait::wait_for('a slot that has kept its oldest WAL meanwhile', sub {
		confirm_unpublished_writes();
		$stood = there($restart_lsn);
		$older = slurp_file($positions) =~ s/\Q$boot\E/'0' x length $boot/er;
		confirm_unpublished_writes();
		$t->node->stop('immediate');
		await_idle_slot();
		return there($restart_lsn) eq $stood || !$t->node->start;
	});
	unlink $positions or die "$positions: $!\n";
	append_to_file($positions, $older);
	$t->node->start;
	is_whole('no gap after a power failure of the subscriber');
}

# ---------- the tracker's file as 1.5 wrote it: 40 bytes for each table, and no header ----------

my $path = $t->node->data_dir . '/pg_stat/mlcache.subscription.' . $t->sql('SELECT oid FROM pg_subscription');

sub restart_with_old_file
{
	my ($meanwhile) = @_;

	$t->node->stop;

	my $table = substr slurp_file($path), 28, 40;

	unlink($path, $positions) == 2 or die "$path: $!\n";
	append_to_file($path, $table);
	there($meanwhile);
	return $t->node->start;
}

restart_with_old_file('SELECT');
is_whole('an old file shows no gap where there is none');
restart_with_old_file('ALTER PUBLICATION cached DROP TABLE product; ALTER PUBLICATION cached ADD TABLE product');
$t->is_soon($findings, 'table not replicated', 'and shows one that there is');

$primary->stop;
$t->stop;
done_testing();
