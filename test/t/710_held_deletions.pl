# A deletion that waits for a late reader costs neither the slot nor the removal of dead catalog
# rows, and many of them do not go in one instant.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;
use Time::HiRes qw(clock_gettime sleep CLOCK_MONOTONIC);

my $conf = "mlcache.delete_delays = '20ms'\nmlcache.delete_max_lag = '10min'\nmlcache.redelivery_window = 0";
my $t = MlcKeys->new('held', conf => $conf);
my @pages = @MlcKeys::PAGES;
my $update = 'UPDATE page SET n = n + 1';

sub found { return $t->sql("SELECT detail FROM mlcache.health() WHERE finding = 'deleted early'") }

sub transaction
{
	my ($database) = @_;
	my $session = $t->node->background_psql($database // 'postgres');

	$session->query_safe('BEGIN');
	return $session;
}

# Returns the transaction that the change waits for.  Old pages are stored after its last delay.
sub held
{
	my ($change) = @_;
	my $reader = transaction();

	$t->apply($change);
	$t->pass_delays;
	$t->put(@pages);
	return $reader;
}

# Leaves so many dead rows, and a few more, in the catalogs of another database.  Returns the xid.
sub kill_rows
{
	my ($rows) = @_;
	my $columns = join ', ', map { "c$_ int" } 1 .. $rows / 2;

	return $t->node->safe_psql('template1',
		"BEGIN; CREATE TABLE wide ($columns); CREATE TABLE wider (LIKE wide); DROP TABLE wide, wider; SELECT txid_current(); COMMIT");
}

sub limit
{
	my ($setting, $value) = @_;

	$t->sql("ALTER SYSTEM SET $setting = $value");
	return $t->set_relay_fault;
}

sub filler { return "SELECT pg_logical_emit_message(true, 'filler', repeat('x', $_[0]))" }

sub goes_early
{
	my ($reader, $name) = @_;

	$t->is_soon(sub { $t->present(@pages) . $t->pending }, '', "$name goes early, and lets go of the slot");
	$t->put(@pages);
	$reader->quit;
	$t->quiesce;
	return is($t->present(@pages), '', '...and goes once more when the reader is done');
}

# What earlier cases have left in the slot counts no more after this.
sub empty_slot
{
	my $end = $t->sql('SELECT pg_current_wal_insert_lsn()');

	return $t->wait_for('the slot to move on', sub { $t->sql('CHECKPOINT'); $t->slot("restart_lsn >= '$end'") eq 't' });
}

# ---------- dead rows ----------

$t->attach_pages;
$t->quiesce;

my $reader = held($update);

kill_rows(2200);
goes_early($reader, 'beside dead rows, a held deletion');
$reader = held('ALTER TABLE page ADD extra int');
kill_rows(2200);
goes_early($reader, 'a held purge');

$reader = transaction();
$t->delays('10min');
$t->apply($update);

# The checkpoint's record takes the slot's one candidate, so the dead rows need a later record.
$t->sql('CHECKPOINT');

my $xid = kill_rows(2200);

$t->apply($update);
$t->delays('20ms');
$t->is_soon(sub { $t->slot("catalog_xmin::text::bigint > $xid") }, 't', 'a deletion from just after the dead rows does not keep them');
$reader->quit;
$t->quiesce;

my $earlier = held($update);
my $between = $t->sql('SELECT pg_current_wal_insert_lsn()');

$t->apply("SELECT mlcache.invalidate('fence')");
$reader = held($update);
kill_rows(1200);
$t->apply("SELECT mlcache.invalidate('fence')");
$earlier->quit;
$t->wait_for('the earlier deletion', sub { !$t->present(@pages) && $t->slot("confirmed_flush_lsn >= '$between'") eq 't' });
$t->put(@pages);
kill_rows(1200);
goes_early($reader, 'while the slot creeps on behind dead rows, a deletion');
is(found(), '', 'none of that is a finding');

# ---------- WAL ----------

limit('mlcache.slot_max_retained', 8);
empty_slot();

my $import = transaction('template1');

$import->query_safe(filler(4_500_000));
$t->apply("SELECT mlcache.invalidate('fence')");
$reader = transaction();
$t->delays('10min');
$t->apply($update);
$t->put(@pages);
$t->delays('20ms');
goes_early($reader, 'when an import has taken the slot to half of its limit, a deletion');
$import->quit;
limit('mlcache.slot_max_retained', 'DEFAULT');

for my $setting ('max_slot_wal_keep_size', 'mlcache.slot_max_retained')
{
	limit($setting, 64);
	empty_slot();
	$reader = held($update);
	$t->apply(filler(17_000_000));
	goes_early($reader, "at a quarter of $setting, a deletion");
	limit($setting, 'DEFAULT');
}
like(found(), qr/a quarter of/, '...which is a finding');

# ---------- the pace ----------

# The changes are a delay apart and span 4 s, so their deletions span 1 s.  A slow machine only adds to that.
$t->delays('200ms');
$reader = transaction();
for (0 .. 20)
{
	$t->apply($update);
	sleep 0.2;
}

my $ended_at = clock_gettime(CLOCK_MONOTONIC);

$reader->quit;
$t->quiesce;
cmp_ok(clock_gettime(CLOCK_MONOTONIC) - $ended_at, '>', 1, 'after a long transaction the held deletions go one by one');
$t->stop;

# ---------- a cluster ----------

$t = MlcKeys->new('held_cluster', conf => $conf, cluster => { replicas => 0 });
$t->attach_pages;
$reader = held($update);
$xid = kill_rows(2200);
$t->is_soon(sub { $t->slot("catalog_xmin::text::bigint > $xid") }, 't', 'a cluster does not keep dead rows either');
$t->put(@pages);
$reader->quit;
$t->quiesce;
is($t->present(@pages), '', '...and gets the last deletion');
$t->stop;

done_testing();
