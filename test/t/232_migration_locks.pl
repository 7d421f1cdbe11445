# A migration deadlocks with no reader or writer of a document, and both get
# what the query gives afterwards.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('migration_locks', no_tables => 1,
	conf => "client_min_messages = warning\ndeadlock_timeout = 1s");

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE shop (id int PRIMARY KEY, name text);
CREATE TABLE visit (id int PRIMARY KEY, shop int, guests int);
CREATE INDEX ON visit (shop);
INSERT INTO shop VALUES (1, 'a');
INSERT INTO visit VALUES (1, 1, 1);
SELECT mlcache.attach('fence', 'fence:{n}');
SELECT mlcache.attach_query('shop:{id}', $$
	SELECT min(name) || sum(guests) FROM shop s JOIN visit v ON v.shop = s.id WHERE s.id = {id} $$, shape => 'value');
SQL

my ($migration, $application) = map { $t->node->background_psql('postgres') } 1 .. 2;
my $findings = "SELECT finding FROM mlcache.health() WHERE finding ~ '^document'";

sub begin_waiting
{
	my ($sql) = @_;

	$application->query_until(qr/sent/, "\\echo sent\n$sql\n");
	$t->wait_for('the application to wait', sub { $t->sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'relation'"
		  . " AND backend_type = 'client backend'") == 1 });
}

sub is_cached
{
	my ($expected, $what) = @_;

	$t->quiesce;
	like($t->sql("SELECT mlcache.get('shop:1'); SELECT mlcache.get('shop:1'); SELECT source FROM mlcache.last_read()"),
		qr/^$expected\n$expected\nL[12]$/, $what);
}

# The reader has the view and a plan for an int, and waits for the table.
$application->query_safe("SELECT mlcache.get('shop:2')");
$migration->query_safe('BEGIN; LOCK shop');
begin_waiting("SELECT mlcache.get('shop:1');");
$migration->query_safe("ALTER TABLE shop ALTER id TYPE bigint, ALTER name TYPE varchar(9) USING 'b'; COMMIT");
is($application->query_safe(''), 'b1', 'a reader that waits for the migration gets its result');

# A query of the view itself must not get the old definition and then the new table.
my $view = '"shop:{id}_document"';
my $view_lock = "SELECT mode FROM pg_locks WHERE relation = '$view'::regclass AND NOT granted";
for my $change ('ALTER TABLE shop ALTER name TYPE text', 'DROP TABLE visit',
	q{SELECT mlcache.alter_query('shop:{id}', 'SELECT name FROM shop WHERE id = {id}')})
{
	$migration->query_safe("BEGIN; $change");
	$application->query_until(qr/sent/, "\\echo sent\nSELECT count(*) FROM $view;\n");
	$t->is_soon($view_lock, 'AccessShareLock', "a reader of the view waits for: $change");
	$migration->query_safe('ROLLBACK');
	$application->query_safe('');
}

# The migration lets a session that has the view go on to the table.
$application->query_safe("BEGIN; COMMENT ON VIEW $view IS NULL");
$migration->query_until(qr/sent/, "\\echo sent\nALTER TABLE shop ALTER name TYPE text;\n");
$t->is_soon($view_lock, 'ShareUpdateExclusiveLock', 'a migration waits for the view');
is($application->query_safe("SELECT count(*) FROM $view; COMMIT"), '0', 'and does not hold its table meanwhile');
$migration->query_safe('');

# DDL that has every document analyzed holds up no load.
$t->sql("CREATE TYPE state AS ENUM ('open')");
$migration->query_safe("BEGIN; ALTER TYPE state ADD VALUE 'closed'");
is($t->sql("SET lock_timeout = '10 s'; SELECT mlcache.get('shop:1')"), 'b1', 'a reader does not wait for DDL on a type');
$migration->query_safe('COMMIT');

# The sources of the writer's table stay as they are.
$application->query_safe('BEGIN; INSERT INTO visit VALUES (2, 1, 1)');
$migration->query_safe("BEGIN; ALTER TABLE shop ADD title text DEFAULT 'c'");
begin_waiting('SELECT count(*) FROM shop; COMMIT;');
$migration->query_safe('ALTER TABLE shop RENAME name TO old; ALTER TABLE shop RENAME title TO name; COMMIT');
is($application->query_safe(''), '1', 'a writer of the other table commits after a rename');
is_cached('c2', 'and its change is in the document');

# Here they must change: "open" comes to mean the column of visit.
$t->sql(<<'SQL');
ALTER TABLE shop ADD open boolean DEFAULT true;
ALTER TABLE visit ADD open boolean DEFAULT true;
SELECT mlcache.alter_query('shop:{id}', $$
	SELECT sum(guests) FROM visit WHERE shop = {id} AND EXISTS (SELECT FROM shop WHERE id = shop AND open) $$);
SQL
is_cached('2', 'the query is replaced');
$application->query_safe('BEGIN; UPDATE visit SET open = false WHERE id = 1');
$migration->query_safe('BEGIN; LOCK shop');
begin_waiting('SELECT count(*) FROM shop;');
$migration->query_safe('ALTER TABLE shop DROP open; COMMIT');
is($application->query_safe(''), '1', 'the migration does not wait for a writer that waits for it');
is($t->sql("$findings; SELECT mlcache.get('shop:1')"), "document not cached\n2", 'the document is not cached while that is open');
$application->query_safe('COMMIT');
$t->is_soon($findings, '', 'the monitor finishes the work');
is_cached('1', 'the document is cached again');
$t->sql('UPDATE visit SET open = true');
is_cached('2', 'and follows the column that it reads now');

# The second migration has its table while the first needs that for the document.
$t->sql('CREATE FUNCTION gate() RETURNS int LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN 1; END $$');
my $gate = $t->node->background_psql('postgres');
my $waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND backend_type = 'client backend'";
$gate->query_safe('SELECT pg_advisory_lock(1)');
$migration->query_until(qr/sent/, "\\echo sent\nALTER TABLE shop ADD one int DEFAULT gate();\n");
$t->wait_for('the first migration to wait', sub { $t->sql($waiting) == 1 });
$application->query_until(qr/sent/, "\\echo sent\nALTER TABLE visit ADD two int DEFAULT gate();\n");
$t->wait_for('the second migration to wait', sub { $t->sql($waiting) == 2 });
$gate->quit;
$_->query_safe('') for $migration, $application;
is($t->sql('SELECT DISTINCT one + two FROM shop, visit'), '2', 'two tables of a document are migrated at once');
is_cached('2', 'and the document is cached');

# All migrations lock documents in the order of their ids, wherever the rows of the rules lie.
$t->sql("SELECT mlcache.attach_query('name:{id}', 'SELECT name FROM shop WHERE id = {id}')");
$t->sql('CREATE INDEX backwards ON mlcache.rule (id DESC); CLUSTER mlcache.rule USING backwards; DROP INDEX mlcache.backwards');
$application->query_safe('BEGIN; COMMENT ON VIEW "name:{id}_document" IS NULL');
$migration->query_until(qr/sent/, "\\echo sent\nCREATE SCHEMA old; ALTER SCHEMA old RENAME TO new;\n");
$t->wait_for('the migration to wait', sub { $t->sql($waiting) == 1 });
is($t->sql("SELECT count(*) FROM pg_locks JOIN pg_stat_activity USING (pid) WHERE relation = '$view'::regclass"
	  . " AND mode = 'ShareUpdateExclusiveLock' AND backend_type = 'client backend'"),
	1, 'a migration that waits for the newer document has locked the older one');
$application->query_safe('COMMIT');
$migration->query_safe('');
$t->sql("SELECT mlcache.detach_query('name:{id}')");

# DDL on other tables, and the keys that a restore adds, do not try a broken document.
$t->sql('ALTER TABLE visit DROP guests');
$migration->query_safe('BEGIN; LOCK visit');
is($t->sql(<<'SQL'), 'document broken', 'a broken document does not make migrations wait for each other');
SET lock_timeout = '1 s';
CREATE TABLE other (id int);
ALTER TABLE other ADD PRIMARY KEY (id);
SET check_function_bodies = off;
ALTER TABLE shop ADD CHECK (id > 0);
SELECT 'document broken' FROM mlcache.document WHERE last_query IS NOT NULL;
SQL
$migration->query_safe('COMMIT');
is($t->count_log(qr/deadlock detected/, 0), 0, 'nothing has deadlocked');

$_->quit for $migration, $application;
$t->stop;
done_testing();
