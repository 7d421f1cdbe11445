# A deletion that waits for a late reader costs neither the slot nor the removal of dead catalog
# rows.  It goes once, when the reader is done.  A relay that has lost it says so, and purges nothing.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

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

sub wait_until_passed
{
	my $end = $t->sql('SELECT pg_current_wal_insert_lsn()');

	$t->apply("SELECT mlcache.invalidate('fence')");
	return $t->wait_for('the slot to pass the change', sub { $t->slot("confirmed_flush_lsn >= '$end'") eq 't' });
}

sub is_released
{
	my ($reader, $name) = @_;

	wait_until_passed();
	is($t->present(@pages), join(',', @pages), "$name lets go of the slot, and still waits");
	$reader->quit;
	$t->quiesce;
	return is($t->present(@pages), '', '...until the reader is done');
}

# The slot passes a held deletion, and then comes the fault, which may end the reader.
# Returns which of the pages and of one unchanged page are left.
sub left_after
{
	my ($change, $fault) = @_;
	my $reader = held($change);

	kill_rows(2200);
	wait_until_passed();
	$t->put('page:unchanged');
	if (!$fault->($reader))
	{
		$t->wait_armed;
		$t->pass_delays;
		$t->put(@pages);
		$reader->quit;
	}
	$t->quiesce;
	return $t->present(@pages, 'page:unchanged');
}

sub reset_connections
{
	my $reconnects = 'SELECT sum(reconnects) FROM mlcache.stat_servers';
	my $before = $t->sql($reconnects);

	$_->command(qw(CLIENT KILL TYPE normal)) for @_;
	$t->wait_for('a new connection', sub { $t->sql($reconnects) > $before });
	return 0;
}

sub refuse_last_deletion
{
	my ($reader) = @_;

	$t->redis->command(qw(ACL SETUSER default -unlink));
	$reader->quit;
	$t->wait_for('the refusal', sub { $t->redis->command(qw(INFO commandstats)) =~ /^cmdstat_unlink:.*rejected_calls=[1-9]/m });
	$t->redis->command(qw(ACL SETUSER default +unlink));
	return 1;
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
is_released($reader, 'beside dead rows, a held deletion');
$reader = held('ALTER TABLE page ADD extra int');
kill_rows(2200);
is_released($reader, 'a held purge');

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
is_released($reader, 'while the slot creeps on behind dead rows, a deletion');

$t->delays('10min');
$t->apply($update);
kill_rows(2200);
$t->put('page:unchanged');
$t->without_relay('SELECT');
$t->wait_armed;
$t->put(@pages);
$t->delays('20ms');
$t->quiesce;
is($t->present(@pages, 'page:unchanged'), 'page:unchanged', 'a deletion that waits only for its delay survives the relay');

# ---------- faults after the slot has passed ----------

is(left_after($update, sub { reset_connections($t->redis) }), 'page:unchanged', 'a new connection loses no deletion, and costs no purge');
is(left_after($update, \&refuse_last_deletion), 'page:unchanged', '...even if the deletion itself has failed');

# ---------- WAL ----------

limit('mlcache.slot_max_retained', 8);
empty_slot();

my $import = transaction('template1');

$import->query_safe(filler(4_500_000));
$t->apply("SELECT mlcache.invalidate('fence')");
$reader = held($update);
is_released($reader, 'when an import has taken the slot to half of its limit, a deletion');
$import->quit;
limit('mlcache.slot_max_retained', 'DEFAULT');

for my $setting ('max_slot_wal_keep_size', 'mlcache.slot_max_retained')
{
	limit($setting, 64);
	empty_slot();
	$reader = held($update);
	$t->apply(filler(17_000_000));
	is_released($reader, "at a quarter of $setting, a deletion");
	limit($setting, 'DEFAULT');
}
is(found(), '', 'none of that is a finding');
like(left_after($update, sub { $t->apply("ALTER SERVER redis OPTIONS (ADD stream '0')"); 0 }), qr/page:unchanged/, 'new options purge nothing');
like(found(), qr/have been dropped/, '...and health() tells of the deletions that they have cost');

# ---------- Redis loses its state as well, beside an unconfirmed rule ----------

my @logins = map { "user:$_" } 1000 .. 1299;

$t->put(@logins);
$t->apply("CREATE TABLE member (id int PRIMARY KEY); INSERT INTO member VALUES (1); SELECT mlcache.attach('member', 'user:{id}', action => 'delete')");
$t->quiesce;
is(left_after($update, sub { $t->without_relay(sub { $t->redis->command('DEL', 'mlc:state:' . $t->ns) }); 0 }),
	'', 'a purge that spares the unconfirmed rule waits for the reader too');
is($t->present(@logins), join(',', @logins), '...and leaves the logins');

limit('mlcache.delete_delays', "'10min'");
$t->without_relay(sub { $t->redis->command('DEL', 'mlc:state:' . $t->ns) });
$t->put('page:unchanged');

# The purge settles within the first half of this delay.
limit('mlcache.delete_delays', "'2s'");
$t->quiesce;
is($t->present('page:unchanged'), '', '...and comes again without a late reader, since one may just have ended');
limit('mlcache.delete_delays', 'DEFAULT');

# ---------- a hot key ----------

$reader = transaction();
for (1 .. 8)
{
	$t->apply("$update WHERE name = 'a'");
	$t->pass_delays;
}

sub unlinks { return ($t->redis->command(qw(INFO commandstats)) =~ /^cmdstat_unlink:calls=(\d+)/m)[0] }

my $before = unlinks();

$reader->quit;
$t->quiesce;
cmp_ok(unlinks() - $before, '<=', 2, 'the deletions that have waited for one reader go together');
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
is(left_after($update, sub { reset_connections($t->redis->masters) }), 'page:unchanged', '...also over new connections');
like(left_after($update, sub { $t->without_relay('SELECT'); 0 }), qr/page:unchanged/, 'a new relay purges nothing');
like(found(), qr/have been dropped/, '...and tells of the deletions that it lacks');
$t->stop;

done_testing();
