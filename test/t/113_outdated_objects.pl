# Beside SQL objects that are too old, the library refuses calls, disarms Redis and keeps its slot.
# Writers go on, and the update delivers what they have changed.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use MlcTest;
use Test::More;

my $t = MlcKeys->new('outdated', drops => 1, bare => 1, conf => "mlcache.delete_delays = '1ms'");
my ($node, $redis) = ($t->node, $t->redis);
my $refused = qr/ERROR:  55000: [^\n]*run ALTER EXTENSION mlcache UPDATE\n/;
my @logins = map { "session:$_" } 101 .. 105;
my @cached = map { ("item:$_", "own:$_") } 1, 2;

sub said { return $t->messages("\\set VERBOSITY verbose\n$_[0]") }
sub serves { return $t->look_up($_[0]) =~ /^\{/ }

# The objects of 1.8 pass for today's while they have the column by which the library tells them.
sub store_rules
{
	$t->sql(<<"SQL");
CREATE EXTENSION mlcache VERSION '1.8';
ALTER TABLE mlcache.attached_table ADD deletes boolean NOT NULL DEFAULT true;
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $redis->url ]}', $TIMEOUTS);
SELECT mlcache.attach('item', 'item:{id}', capture => 'trigger');
SELECT mlcache.attach('item', 'own:{id}', action => 'delete');
SELECT mlcache.attach('account', 'account:{id}', consistency => 'strong');
SELECT mlcache.attach('session', 'session:{id}', action => 'delete');
SQL
	$t->wait_armed;
	$t->unconfirm('session:{id}');
	$t->wait_for("item:$_ in Redis", sub { $t->sql("SELECT mlcache.get('item:$_')"); serves("item:$_") }) for 1, 2;
	$t->put('own:1', 'own:2', @logins);
	return;
}

sub restart_outdated
{
	$t->sql('ALTER TABLE mlcache.attached_table DROP deletes');
	$node->restart;
	return;
}

sub update
{
	like($t->messages('ALTER EXTENSION mlcache UPDATE'), qr/\A.*WARNING:  cache rule 'session:\{id\}' is never purged.*\nHINT: .*\z/,
		'the update warns only of the unconfirmed rule');
	$t->wait_armed;
	$t->quiesce;
	return;
}

sub uninstall
{
	$t->sql('DROP EXTENSION mlcache CASCADE');
	$t->wait_for('the relay to retire', sub { $t->slot('slot_name') eq '' && !$redis->command('EXISTS', 'mlc:state:' . $t->ns) });
	return;
}

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TYPE mood AS ENUM ('glad');
CREATE TABLE item (id int PRIMARY KEY, n int, mood mood DEFAULT 'glad');
CREATE TABLE account (id int PRIMARY KEY, n int);
CREATE TABLE session (id int PRIMARY KEY);
INSERT INTO item VALUES (1, 0), (2, 0);
INSERT INTO account VALUES (1, 0);
SQL

# ---------- calls and writes ----------

store_rules();
restart_outdated();
like(said($_), $refused, "refused: $_") for
  "SELECT mlcache.get('item:1')",
  "SELECT * FROM mlcache.mget('{item:1}')",
  "SELECT mlcache.attach('fence', 'fence:{n}')",
  "SELECT mlcache.lock_acquire_xact('a')",
  "SELECT mlcache.invalidate('item:1')",
  'SELECT mlcache.repair_rules()',
  'TABLE mlcache.stat_servers',
  'DELETE FROM mlcache.rule WHERE id = 1',
  'UPDATE account SET n = 1',
  'TRUNCATE account',
  'ALTER SERVER redis RENAME TO other',
  'ALTER TABLE item SET UNLOGGED',
  'ALTER TABLE item RENAME n TO m',
  'ALTER TABLE item RENAME TO thing',
  'ALTER SCHEMA public RENAME TO former',
  'CREATE TABLE child () INHERITS (item)',
  'DROP TYPE mood CASCADE',
  'DROP TABLE item';
is(said("BEGIN; SET mlcache.fault_points = 'outdated-tables=skip'; ALTER TABLE item SET UNLOGGED; ROLLBACK"),
	'', 'without the list of tables a table would leave the WAL');
is($t->sql("SET mlcache.fault_points = 'outdated-objects=skip'; SELECT mlcache.get('account:1')"),
	'{"id":1,"n":0}', 'without the check a call would run');
is($t->sql("SELECT severity, advice FROM mlcache.health() WHERE finding = 'extension not updated'"),
	'critical|ALTER EXTENSION mlcache UPDATE;', 'health() names the update');
$t->wait_log(qr/WARNING:  mlcache: the relay of database \d+ waits for ALTER EXTENSION mlcache UPDATE/);
$t->ok_soon(sub { $t->count_log(qr/mlcache alert: \{"alert":"extension not updated","state":"begin"/) }, '...and an alert begins');

is(said('UPDATE item SET n = 1 WHERE id = 1'), '', 'a writer goes on');
$t->ok_soon(sub { !serves('item:1') && !serves('item:2') }, 'Redis stops serving');
is($t->present(@cached), join(',', @cached), '...and nothing is deleted yet');
isnt($t->slot('slot_name'), '', 'the slot is kept');
$t->sql('BEGIN; ALTER EXTENSION mlcache UPDATE; ROLLBACK');
like(said("BEGIN; SET LOCAL client_min_messages = error; ALTER EXTENSION mlcache UPDATE; SELECT mlcache.lock_token(); ROLLBACK; SELECT mlcache.get('item:1')"),
	qr/\Apsql:<stdin>:2: $refused/, 'an update that is rolled back changes nothing');

my $position = $t->log_position;
update();
is($t->present(@cached), 'item:2,own:2', 'the update deletes just the changed keys');
is($t->count_log(qr/is purged/, $position), 0, '...without a purge');
ok(serves('item:2'), 'Redis serves again');
is($t->sql("UPDATE account SET n = 2; SELECT mlcache.get('item:1'), mlcache.get('account:1')"),
	'{"id":1,"n":1,"mood":"glad"}|{"id":1,"n":2}', 'calls and strong commits work');
is($t->sql("SELECT finding FROM mlcache.health() WHERE severity = 'critical' AND subject <> 'session:{id}'"), '', 'the finding has ended');
is($t->present(@logins), join(',', @logins), 'the logins of an unconfirmed rule are kept');

# ---------- DDL ----------

for my $case ([ '', q{'glad' TO 'sad'} ], [ 'outdated-purge=skip', q{'sad' TO 'glad'} ])
{
	my ($fault, $labels) = @$case;

	uninstall();
	store_rules();
	restart_outdated();
	is(said("SET mlcache.fault_points = '$fault'; ALTER TYPE mood RENAME VALUE $labels"), '', 'other DDL goes on');
	update();
	is($t->present('own:1', 'own:2'), $fault ? 'own:1,own:2' : '',
		$fault ? 'without its purge the keys would stay stale' : 'the update deletes the keys whose values it has changed');
	is($t->present(@logins), join(',', @logins), '...but no logins');
}

uninstall();
store_rules();
restart_outdated();
uninstall();
is($t->present(@cached), '', 'DROP EXTENSION needs no update, and clears Redis');
is($t->present(@logins), join(',', @logins), '...but for the logins');

$t->stop;
done_testing();
