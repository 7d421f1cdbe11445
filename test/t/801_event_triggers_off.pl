# DDL while mlcache's event triggers cannot fire leaves no document stale in silence.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('triggers_off', conf => "mlcache.delete_delays = ''");
my $read = "SELECT mlcache.get('price:1')";
my $warning = qr/WARNING: +attached queries cannot be adapted to this command/;
my $enable = 'ALTER EVENT TRIGGER mlcache_attached_queries ENABLE ALWAYS';
my $disable = 'ALTER EVENT TRIGGER mlcache_attached_queries DISABLE';
my @ways = ($disable, 'ALTER EVENT TRIGGER mlcache_attached_queries ENABLE; SET session_replication_role = replica');
my $new_view = 'CREATE OR REPLACE VIEW shop.price AS TABLE shop.new_price';

push @ways, 'SET event_triggers = off' if MlcTest::knows_setting('event_triggers');

sub cache
{
	return $t->wait_for('a cached document', sub { $t->sql($read) && $t->present('price:1') });
}

sub start_over
{
	$t->sql(<<'SQL');
SELECT mlcache.apply_rules('[]', prune => true);
DROP SCHEMA IF EXISTS shop CASCADE;
CREATE SCHEMA shop;
CREATE TABLE shop.old_price (id int PRIMARY KEY, cents int);
CREATE TABLE shop.new_price (LIKE shop.old_price INCLUDING ALL);
CREATE TABLE shop.item (id int PRIMARY KEY);
INSERT INTO shop.old_price VALUES (1, 100);
INSERT INTO shop.new_price VALUES (1, 200);
INSERT INTO shop.item VALUES (1);
CREATE VIEW shop.price AS TABLE shop.old_price;
CREATE FUNCTION shop.tax() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN 19; END';
SELECT mlcache.attach_query('price:{id}',
	'SELECT i.*, cents, shop.tax() FROM shop.item i JOIN shop.price p ON p.id = i.id WHERE i.id = {id}', shape => 'row');
SELECT mlcache.attach_query('own:{id}', 'SELECT cents FROM shop.price WHERE id = {id}', action => 'delete')
SQL
	$t->quiesce;
	return cache();
}

# The messages of statements that run while the event triggers cannot fire.
sub unseen
{
	my ($sql, $way) = @_;
	my $messages = $t->messages(($way // $disable) . "; $sql; $enable");

	$t->apply("SELECT mlcache.invalidate('fence')");
	return $messages;
}

sub follows_new_table
{
	$t->quiesce;
	cache();
	$t->put('own:1');
	$t->apply('UPDATE shop.new_price SET cents = 250');
	return $t->sql($read) =~ /"cents":250/ && !$t->present('own:1');
}

for my $way (@ways)
{
	start_over();
	$t->put('own:1');
	like(unseen($new_view, $way), $warning, "a migration is warned after $way");
	like($t->sql($read), qr/"cents":200/, '...a read shows its result');
	is($t->present('own:1'), '', "...the application's key is deleted");
	ok(follows_new_table(), '...and the monitor has both queries follow the new table');
}

start_over();
unseen("SET mlcache.fault_points = 'ddl-without-triggers=skip'; $new_view");
like($t->sql($read), qr/"cents":100/, 'without the safeguard the document is stale');

for ([ "CREATE OR REPLACE FUNCTION shop.tax() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN 21; END'", qr/"tax":21/ ],
	[ 'ALTER TABLE shop.item ADD size int DEFAULT 3', qr/"size":3/ ],
	[ "DO \$\$BEGIN $new_view; END\$\$", qr/"cents":200/ ])
{
	my ($migration, $expected) = @$_;

	start_over();
	unseen($migration);
	$t->quiesce;
	cache();
	like($t->sql($read), $expected, "the document follows $migration");
}

start_over();
is(unseen('CREATE TEMP TABLE scratch (n int); CREATE INDEX ON shop.item (id); COMMENT ON TABLE shop.item IS NULL;'
		  . ' SET client_min_messages = warning; ALTER TABLE shop.item ADD IF NOT EXISTS id int'), '',
	'DDL that can change no query is not warned');
is($t->present('price:1'), 'price:1', '...and purges nothing');

$t->sql($disable);
$t->advice_ends('event trigger off');

# ---------- without the monitor ----------

start_over();
$t->set_relay_conf('mlcache.monitor_enabled = off');
$t->wait_for('the monitor to end', sub { $t->sql("SELECT count(*) FROM pg_stat_activity WHERE backend_type ~ 'mlcache monitor'") == 0 });
unseen($new_view);
$t->sql($read);
is($t->present('price:1'), '', 'the document is not cached until it has been analyzed');
$t->put('own:1');
$t->apply('UPDATE shop.new_price SET cents = 210');
is($t->present('own:1'), '', "meanwhile the new table's changes delete the application's keys");
$t->advice_ends('document not cached', qr/(SELECT .*)/);
ok(follows_new_table(), 'repair_rules() has both queries follow the new table');
$t->set_relay_conf('');

# ---------- a query that is not confirmed ----------

my @logins = map { "visit:$_" } 1001 .. 1020;

start_over();
$t->sql("SELECT mlcache.attach_query('visit:{id}', 'SELECT cents FROM shop.price WHERE id = {id}', action => 'delete')");
$t->unconfirm('visit:{id}');
$t->put(@logins);
is($t->sql("SELECT subject FROM mlcache.health() WHERE finding = 'rule not confirmed'"), 'visit:{id}', 'a query is not confirmed');
unseen('CREATE TABLE shop.unrelated (n int)');
$t->quiesce;
is($t->present(@logins), join(',', @logins), 'DDL that does not concern it spares its keys');
unseen($new_view);
$t->quiesce;
$t->put('visit:1');
$t->apply('UPDATE shop.new_price SET cents = 250');
is($t->present('visit:1', @logins), join(',', @logins), 'the monitor has it follow a new table, which spares them too');

$t->stop;
done_testing();
