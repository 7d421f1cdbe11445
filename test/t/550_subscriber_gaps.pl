# A subscriber tells when its copy lacks rows of the primary: first with only the result cache, then with a rule.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my %manual = slurp_file("$FindBin::RealBin/../../docs/managed.md") =~ /^<!-- ([a-z ]+) -->\n.*\n```sql\n((?s:.*?))```/mg;
my $t = MlcTest->new('subscriber', no_tables => 1, conf => "wal_retrieve_retry_interval = '100ms'\nmax_worker_processes = 16");
my $primary = $t->new_node('primary', "shared_preload_libraries = ''");
my $tables = 'CREATE TABLE product (id int PRIMARY KEY, price int); CREATE TABLE tagging (n int); CREATE TABLE note (id int PRIMARY KEY)';
my $subscribe = 'CREATE SUBSCRIPTION cached CONNECTION $$' . $primary->connstr('postgres') . ' user=replicator$$ PUBLICATION cached';
my $new_slot = "SELECT pg_create_logical_replication_slot('cached', 'pgoutput')";
my $drop_slot = "SELECT pg_drop_replication_slot('cached')";
my $findings = "SELECT string_agg(DISTINCT finding, ', ') FROM mlcache.health() WHERE finding ~ '^(table|subscription stopped)'";

sub there { my ($text) = @_; return $primary->safe_psql('postgres', $text) }

sub subscribe
{
	my ($statement) = @_;

	$t->sql($statement);
	MlcWait::wait_for('the copy', sub { $t->sql("SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel") eq 't' });
	return;
}

sub disable
{
	$t->sql('ALTER SUBSCRIPTION cached DISABLE');
	MlcWait::wait_for('an idle slot', sub { there('SELECT count(active_pid) FROM pg_replication_slots') == 0 });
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

sub is_whole { my ($what) = @_; return is(vouches($PATIENCE) . $t->sql($findings), 1, $what) }

sub is_broken_until_copied
{
	my ($what) = @_;

	ok(!vouches(0.6), "$what: a new position is refused");
	$t->is_soon($findings, 'table not replicated', "$what: the finding stays");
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
CREATE PUBLICATION cached FOR TABLE product, note;
SQL
is(there($manual{'without identity'}), 'tagging', 'the manual finds the table whose deletions a publication would fail');

# ---------- only the result cache ----------

subscribe("$tables; CREATE TABLE own (n int); SELECT mlcache.cache_results(); $subscribe");
$t->is_soon(q{SELECT string_agg(finding || substring(detail, ': \S+'), ' ' ORDER BY finding) FROM mlcache.health() WHERE finding ~ '^table'},
	'table copied under row security: public.note. table not published: public.tagging.', 'incomplete tables are named, and a local one is not');
there('ALTER ROLE replicator BYPASSRLS');
$t->sql("SELECT mlcache.cache_results(except_tables => '{tagging}')");
$t->is_soon($findings, 'table copied under row security', 'an exclusion ends one finding, but BYPASSRLS alone brings no rows');
for my $step (qw(DROP ADD))
{
	there("ALTER PUBLICATION cached $step TABLE note");
	subscribe('ALTER SUBSCRIPTION cached REFRESH PUBLICATION');
}
$t->is_soon(sub { $t->sql($findings) . $t->sql('TABLE note') }, 1, 'a new copy does');

there('ALTER TABLE product ADD colour text; UPDATE product SET price = 1');
$t->is_soon($findings, 'subscription stopped', 'a migration stops the subscription');
there('ALTER PUBLICATION cached DROP TABLE note');
$t->is_soon($findings, 'subscription stopped, table not replicated', 'the primary is still looked at meanwhile');
$t->sql("ALTER TABLE product ADD colour text; SELECT mlcache.attach('product', 'product:{id}')");
ok(vouches($PATIENCE), 'a gap in a table without a rule fails no read');
$t->sql('SELECT mlcache.cache_results(false)');

# ---------- the slot ----------

is_whole('without the result cache that table does not count');
there("SELECT pg_stat_reset_replication_slot('cached')");
is_whole('a reset of its statistics makes no new slot');
$primary->stop('immediate');
$primary->start;
is_whole('nor does a crash');

disable();
there($drop_slot);
$primary->restart;
$t->sql('ALTER SUBSCRIPTION cached ENABLE');
$t->is_soon("SELECT count(*) FROM mlcache.health() WHERE detail ~ 'has lost its slot'", 1, 'a missing slot is reported');
there($new_slot);
$t->node->restart;
is_broken_until_copied('made again');

there('INSERT INTO tagging SELECT generate_series(1, 1000)');
is_whole("the slot decodes, round $_") for 1, 2;
disable();
there("$drop_slot; $new_slot");
$t->sql('ALTER SUBSCRIPTION cached ENABLE');
is_broken_until_copied('replaced unseen');

# ---------- the tracker's file as 1.5 wrote it: 40 bytes for each table, and no header ----------

my $path = $t->node->data_dir . '/pg_stat/mlcache.subscription.' . $t->sql('SELECT oid FROM pg_subscription');

sub restart_with_old_file
{
	my ($meanwhile) = @_;

	$t->node->stop;

	my $table = substr slurp_file($path), 16, 40;

	unlink $path or die "$path: $!\n";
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
