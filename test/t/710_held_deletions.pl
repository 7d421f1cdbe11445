# The slot keeps a commit while its deletion waits for a late reader, even beside dead catalog rows or
# much WAL.  So no restart, new connection or new option loses that deletion, and none costs a purge.
# Only above half of the limit on WAL is the deletion sent early.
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

sub transaction
{
	my $session = $t->node->background_psql('postgres');

	$session->query_safe('BEGIN');
	return $session;
}

# Leaves more dead rows than the slot tolerates in the catalogs of another database.  Returns the xid.
sub kill_rows
{
	my $columns = join ', ', map { "c$_ int" } 1 .. 1100;

	return $t->node->safe_psql('template1',
		"BEGIN; CREATE TABLE wide ($columns); CREATE TABLE wider (LIKE wide); DROP TABLE wide, wider; SELECT txid_current(); COMMIT");
}

sub fill_wal { return $t->sql("SELECT FROM pg_logical_emit_message(true, 'filler', repeat('x', 5000000))") }

sub limit
{
	my ($setting, $value) = @_;

	$t->sql("ALTER SYSTEM SET $setting = $value");
	return $t->set_relay_fault;
}

# Waits until the relay has seen all commits so far, and has moved the slot as far as it will.
sub let_slot_move
{
	for (1, 2)
	{
		my $confirmation = $t->hold('relay-before-confirm');

		$t->set_fault('relay-before-confirm=wait');
		$t->wait_held('relay-before-confirm');
		$t->clear_fault;
		$confirmation->quit;
		$t->pass_delays;
	}
	return;
}

# A deletion waits for a reader while the slot has a reason to hurry.  Then comes the fault, which
# may end the reader.  Returns which of the pages and of one unchanged page are left.
sub left_after
{
	my ($fault, $pressure) = @_;
	my $reader = transaction();

	$t->apply($update);
	$t->pass_delays;
	$t->put(@pages, 'page:unchanged');
	($pressure // \&kill_rows)->();
	let_slot_move();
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

sub restart_relay
{
	$t->without_relay('SELECT');
	return 0;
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

sub lose_state { return $t->redis->command('DEL', 'mlc:state:' . $t->ns) }

$t->attach_pages;
$t->quiesce;

my $xid;

is(left_after(\&restart_relay, sub { $xid = kill_rows() }), 'page:unchanged',
	'beside dead catalog rows, a new relay loses no deletion, and purges nothing');
$t->is_soon(sub { $t->sql('CHECKPOINT'); $t->slot("catalog_xmin::text::bigint > $xid") }, 't', '...and the slot then lets go of those rows');
is(left_after(sub { reset_connections($t->redis) }), 'page:unchanged', 'nor does a new connection');
is(left_after(\&refuse_last_deletion), 'page:unchanged', '...even if the deletion itself has failed');
limit('mlcache.slot_max_retained', 16);
is(left_after(sub { limit('mlcache.slot_max_retained', 'DEFAULT'); $t->apply("ALTER SERVER redis OPTIONS (ADD stream '0')"); 0 }, \&fill_wal),
	'page:unchanged', 'nor do new options, beside much WAL');

$t->delays('10min');
$t->apply($update);
kill_rows();
$t->put('page:unchanged');
restart_relay();
$t->wait_armed;
$t->put(@pages);
$t->delays('20ms');
$t->quiesce;
is($t->present(@pages, 'page:unchanged'), 'page:unchanged', 'a deletion that waits only for its delay survives the relay too');

# ---------- Redis loses its state as well, beside an unconfirmed rule ----------

my @logins = map { "user:$_" } 1000 .. 1299;

$t->apply("CREATE TABLE member (id int PRIMARY KEY); INSERT INTO member VALUES (1); SELECT mlcache.attach('member', 'user:{id}', action => 'delete')");
$t->unconfirm('user:{id}');
$t->put(@logins);
is(left_after(sub { $t->without_relay(\&lose_state); 0 }), '', 'a purge that spares the unconfirmed rule loses no deletion');
is($t->present(@logins), join(',', @logins), '...and leaves the logins');
is($t->sql("SELECT count(*) FROM mlcache.health() WHERE finding = 'deleted early'"), 0, 'none of that is a finding');

# ---------- a value behind a pending deletion ----------

# Each connection goes back to that deletion, and so to the commit of the code.
$t->delays('10min');
$t->apply($update);
$t->apply("SELECT mlcache.set('code', 'once')");
$t->redis->command('GETDEL', 'code') eq 'once' or die 'the code was not stored';
for my $case ([ 'FLUSHALL', sub { $t->redis->command('FLUSHALL') } ], [ 'a new connection', sub { reset_connections($t->redis) } ],
	[ 'a new relay', \&restart_relay ])
{
	my ($name, $fault) = @$case;
	my $position = $t->log_position;

	$fault->();
	$t->wait_log(qr/server "redis" is armed/, $position);
	$t->apply("SELECT mlcache.invalidate('fence')");
	$t->wait_for('the pending position', sub { $t->pending ne '' });
	is($t->present('code'), '', "a code that was used does not come back after $name");
}
$t->delays('20ms');
$t->quiesce;

# ---------- a hot key ----------

my $reader = transaction();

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

# ---------- the limit on WAL ----------

sub early { return $t->sql("SELECT detail FROM mlcache.health() WHERE finding = 'deleted early'") }

# Each deletion is recent, so sending it early would free no WAL.
my $import = transaction();

limit('mlcache.slot_max_retained', 32);
$import->query_safe("SELECT FROM pg_logical_emit_message(true, 'filler', repeat('x', 20000000))");
$t->apply("SELECT mlcache.invalidate('fence')");
$t->apply($update);
$t->pass_delays;
$t->put(@pages);
$import->quit;
$t->quiesce;
is($t->present(@pages) . early(), '', 'a deletion keeps waiting while an open import is what holds the WAL');
limit('mlcache.slot_max_retained', 'DEFAULT');

for my $case ([ 'max_slot_wal_keep_size', '20ms', 'a reader' ], [ 'mlcache.slot_max_retained', '10min', 'its delay' ])
{
	my ($setting, $delay, $name) = @$case;

	limit($setting, 64);
	$reader = transaction();
	$t->apply($update);
	$t->pass_delays;
	$t->delays($delay);
	$t->apply($update) if $delay ne '20ms';
	$t->put(@pages, 'page:unchanged');

	my $lsn = $t->sql('SELECT pg_current_wal_lsn()');

	fill_wal() for 1 .. 8;
	$t->is_soon(sub { $t->slot("restart_lsn > '$lsn'") }, 't', "above half of $setting, a deletion that waits for $name lets the slot go");
	is($t->present(@pages, 'page:unchanged'), 'page:unchanged', '...and is sent early');
	like(early(), qr/half of.*max_slot_wal_keep_size/, '...which the finding explains');
	$reader->quit;
	$t->delays('20ms');
	limit($setting, 'DEFAULT');
}

# Release 1.9 let the slot pass deletions that waited, so Redis can name a position whose WAL is gone.
$t->quiesce;
my $position = $t->log_position;

$t->without_relay(sub { $t->redis->command('HSET', 'mlc:state:' . $t->ns, pending => '000000010000000000000001') });
is($t->purges($position), 0, 'deletions that an older release has let go cause no purge');
like(early(), qr/lost, in the upgrade/, '...and are reported');
$t->stop;

# ---------- a cluster ----------

$t = MlcKeys->new('held_cluster', conf => $conf, cluster => { replicas => 0 });
$t->attach_pages;
$t->quiesce;
is(left_after(sub { reset_connections($t->redis->masters) }), 'page:unchanged', 'a cluster loses no deletion with its connections');
is(left_after(\&restart_relay), 'page:unchanged', '...or with the relay');
$t->stop;

done_testing();
