# A migration harms nobody else, however long it takes and however it ends.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcJob;
use MlcTest;
use Test::More;

my $t = MlcTest->new('migration_harm', no_tables => 1, conf => "client_min_messages = warning\ndeadlock_timeout = 4s");
my ($migration, $application) = map { MlcJob->new($t) } 1 .. 2;

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE MATERIALIZED VIEW summary AS SELECT 'a'::text AS note, pg_advisory_lock(1)::text WITH NO DATA;
SQL

# At its exit a session drops its temporary tables, when the memory of its statement is gone.
$application->run('SELECT pg_advisory_lock(1)');
for my $tables (1, 2, 5, 12)
{
	for my $sql ('REFRESH MATERIALIZED VIEW summary', 'CREATE TEMP TABLE last AS SELECT pg_advisory_lock(1)::text',
		q{BEGIN; SAVEPOINT a; CREATE TABLE made (); DO 'BEGIN REFRESH MATERIALIZED VIEW summary; EXCEPTION WHEN OTHERS THEN END'})
	{
		my $report = MlcJob->new($t);

		$report->run("CREATE TEMP TABLE step_$_ (id int PRIMARY KEY, note text)") for 1 .. $tables;
		$report->start($sql);
		$report->terminate;
	}
	is($application->run(q{SELECT count(*) FROM pg_class WHERE relpersistence = 't'}), 0,
		"a session with $tables temporary tables is terminated alone");
}

# The relay has yet to decode a row when its table, or the type of a column, is locked.
$t->sql(<<'SQL');
CREATE TYPE pair AS (a int);
CREATE TABLE address (street text, pair pair);
CREATE TABLE post (id int PRIMARY KEY, likes int, labels text[]);
CREATE TABLE parcel (id int PRIMARY KEY, likes int, stops address[]);
CREATE TABLE spot (id pair PRIMARY KEY, likes int);
INSERT INTO post VALUES (1, 0, '{new}');
INSERT INTO parcel VALUES (1, 0, ARRAY[('Main', ROW(1))::address]);
INSERT INTO spot VALUES (ROW(1), 0);
SELECT mlcache.attach(name::regclass, name || ':{id}', action => 'update') FROM unnest('{post,parcel,spot}'::text[]) name;
SQL
for ([ 'post', 'post:1', 'ALTER TABLE post ADD' ], [ 'parcel', 'parcel:1', 'ALTER TABLE address ADD' ],
	[ 'parcel', 'parcel:1', 'ALTER TYPE pair ADD ATTRIBUTE' ], [ 'spot', 'spot:%281%29', 'ALTER TYPE pair ADD ATTRIBUTE' ])
{
	my ($table, $key, $add) = @$_;

	$t->sql("$add x int; " . $add =~ s/ADD/DROP/r . ' x');
	$t->quiesce;
	$t->sql("SELECT mlcache.get('$key')");
	$t->set_relay_fault;
	my $pause = $t->hold('relay-turn');

	$t->wait_held('relay-turn');
	my $likes = $t->sql("UPDATE $table SET likes = likes + 1 RETURNING likes");

	$migration->run("BEGIN; $add x int");
	$pause->quit;
	$t->wait_applied;
	$migration->run('ROLLBACK');
	is($t->sql("SELECT mlcache.get('$key')::json ->> 'likes'"), $likes, "a row of $table is delivered during $add");
}

# Waits until the key is served from a cache with this value.
sub is_cached
{
	my ($key, $expected, $what) = @_;

	$t->wait_applied;
	return $t->is_soon("SELECT mlcache.get('$key'), (mlcache.last_read()).source ~ '^L[12]'", "$expected|t", $what);
}

# ---------- a job has locked another table of a document or loader ----------

for my $tenant (qw(north south))
{
	$t->sql(<<"SQL");
CREATE SCHEMA $tenant;
SET search_path = $tenant;
CREATE TYPE state AS ENUM ('open');
CREATE TABLE product (id int PRIMARY KEY, name text, state state);
CREATE TABLE ranking (id int PRIMARY KEY, place int);
CREATE TABLE brand (id int PRIMARY KEY, name text);
CREATE FUNCTION loud(text) RETURNS text RETURN upper(\$1);
INSERT INTO product VALUES (1, 'kettle');
INSERT INTO brand VALUES (1, 'own');
INSERT INTO ranking VALUES (1, 0);
SELECT mlcache.attach_query('$tenant:{id}', 'SELECT loud(name) || place FROM product JOIN ranking USING (id) WHERE id = {id} AND place >= 0',
	shape => 'value');
CREATE FUNCTION quiet(text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN lower(\$1); END';
SELECT mlcache.attach_query('quiet_$tenant:{id}', 'SELECT quiet(name) FROM product WHERE id = {id}');
SELECT mlcache.attach('brand', 'brand_$tenant:{id}', loader => 'SELECT name FROM brand JOIN ranking USING (id) WHERE id = \$1');
SQL
}
$_->run('SET search_path = north') for $migration, $application;

# The migration's locks on these tables.  NOWAIT would also meet the brief ones of the monitor and the relay.
sub locks_on
{
	my ($tables) = @_;

	return $t->sql("SELECT relation::regclass, mode FROM pg_locks WHERE pid = @{[ $migration->pid ]}"
		  . " AND relation = ANY ('{$tables}'::regclass[])");
}

# A statement that watches the monitor for two of its turns.  It does not pause, since a wait may last 1 ms.
sub monitor_never_queues
{
	my ($table) = @_;

	return <<'SQL' =~ s/TABLE/$table/r;
DO $$ BEGIN
	WHILE (SELECT count(*) < 2 FROM mlcache.stat_history WHERE at > now()) LOOP
		ASSERT NOT EXISTS (SELECT FROM pg_locks JOIN pg_stat_activity USING (pid)
			WHERE NOT granted AND relation = 'TABLE'::regclass AND backend_type = 'mlcache monitor');
	END LOOP;
END $$
SQL
}

my $place = 0;
my $replace = 'CREATE OR REPLACE FUNCTION loud(text) RETURNS text RETURN upper($1)';
for ([ 0, 'ALTER TABLE product ADD note text' ], [ 0, q{ALTER TYPE state ADD VALUE 'closed'} ], [ 0, $replace ],
	[ 1, 'ALTER TABLE product RENAME note TO remark' ], [ 0, 'ALTER TABLE product DROP remark' ],
	[ 1, 'ALTER TABLE product SET SCHEMA public; ALTER TABLE public.product SET SCHEMA north' ],
	[ 1, 'ALTER TABLE product ALTER name TYPE varchar' ], [ 1, 'ALTER TABLE brand ALTER name TYPE varchar' ])
{
	my ($waits, $sql) = @$_;

	$place++;
	$application->run('BEGIN; TRUNCATE ranking');
	$waits ? $migration->start($sql) : $migration->run($sql);
	is(locks_on('north.product, north.brand')
		  . $application->error_of("LOCK product, brand; INSERT INTO ranking VALUES (1, $place); COMMIT")
		  . ($waits ? $migration->finish : ''), '', "the job goes on beside $sql");
	is_cached('north:1', "KETTLE$place", 'and the document is cached again');
}

# The job waits for a lock that the migration has had before.
for ([ '', 'ADD note text' ], [ '', 'RENAME note TO remark' ], [ 'deadlock detected', 'ALTER name TYPE text' ])
{
	my ($error, $change) = @$_;

	$migration->run('BEGIN; LOCK product');
	$application->start('LOCK ranking; TABLE product');
	is($migration->error_of("ALTER TABLE product $change"), $error, "$change, for which the job waits");
	$migration->run('END');
	is($application->finish, '', 'the job is not the victim');
}

# The monitor comes back for a document that is unchecked.  If it waited for a table while it
# held the view, a migration that has the table and needs the view would be in a deadlock.
$application->run('BEGIN; LOCK ranking');
$migration->run('ALTER TABLE product ADD spare text');
is($t->sql('SELECT count(*) FROM mlcache.document WHERE unchecked'), 1, 'a document is left to the monitor');
is($migration->error_of(monitor_never_queues('ranking')), '', 'which never queues for its table');
$application->run('END');
is_cached('north:1', "KETTLE$place", 'and checks it once the table is free');

$migration->run('BEGIN; ALTER TABLE product ADD later text');
is(locks_on('north.ranking'), '', 'a new column leaves the other table free');
$application->run('SET search_path = south');
is($application->error_of($_), '', "another tenant does not wait with $_")
  for 'ALTER TABLE product ADD note text', q{ALTER TYPE state ADD VALUE 'closed'}, $replace, 'CREATE TABLE place ()';
$migration->run(q{SELECT mlcache.attach_query('later:{id}', 'SELECT later FROM product WHERE id = {id}')});
is($application->error_of("ALTER TABLE $_ ADD later text"), '', "nor, for $_, behind attach_query()") for qw(place product);
$migration->run('COMMIT');

# A document begins to call a function while that is made to read a table.
$application->run('CREATE FUNCTION inner_part(text) RETURNS text STABLE RETURN $1');
$migration->run('BEGIN; CREATE OR REPLACE FUNCTION south.loud(text) RETURNS text STABLE RETURN south.inner_part($1)');
$application->start('CREATE OR REPLACE FUNCTION inner_part(text) RETURNS text STABLE RETURN (SELECT min(name) FROM brand)');
$migration->run('COMMIT');
is($application->finish, '', 'two functions of a document are replaced at once');
is_cached('south:1', 'own0', 'the document calls both');
$application->run(q{UPDATE brand SET name = 'new'});
is_cached('south:1', 'new0', 'and follows the new table');

# A function comes to read a table that the migration has not locked.
my $followed = 'SELECT count(*) FROM mlcache.document WHERE unchecked';

$migration->run('BEGIN; CREATE OR REPLACE FUNCTION north.loud(text) RETURNS text STABLE RETURN (SELECT min(name) FROM north.brand)');
is(locks_on('north.product, north.ranking, north.brand') =~ s/.*\|AccessShareLock\n?//gr, '', 'a replaced function locks no writer out');
$application->run(q{BEGIN; UPDATE north.brand SET name = 'late'});
$migration->run('COMMIT');
like($t->sql(q{SELECT detail FROM mlcache.health() WHERE subject = 'north:{id}'}), qr/migration.*not cached/, 'health() says why');
$application->run('COMMIT');
$t->is_soon($followed, 0, 'and follows the function afterwards');
is_cached('north:1', "late$place", 'the document is cached again');

# A load waits for the table that its function reads, and the migration then wants the query's own.
$migration->run('BEGIN; LOCK north.brand');
ok($application->start(q{SELECT mlcache.get('north:2')}), 'a load waits for the table of its function');
is($t->sql('SELECT count(*) FROM pg_locks JOIN pg_class c ON c.oid = relation'
		  . " WHERE granted AND relnamespace = 'north'::regnamespace AND pid = " . $application->pid), 0, '...and holds no other');
is($migration->error_of('ALTER TABLE north.brand ADD a int; ALTER TABLE north.product ADD a int; ROLLBACK') . $application->finish,
	'', '...so both end');

# Two migrations wait for a writer, which then loads from both their tables.
my $second = MlcJob->new($t);

$application->run('BEGIN; LOCK north.product, north.ranking IN ROW EXCLUSIVE MODE');
$migration->start('BEGIN; LOCK north.product; END');
$second->start('BEGIN; LOCK north.ranking; END');
is($application->error_of(q{SELECT mlcache.get('north:3'); END}) . $migration->finish . $second->finish,
	'', 'a load passes the migrations that wait for its transaction');
$migration->run('CREATE OR REPLACE FUNCTION north.loud(text) RETURNS text RETURN upper($1)');
$t->is_soon($followed, 0, 'a table that is no longer read is let go');

# A migration need not wait for a free moment.
$migration->run('BEGIN; CREATE OR REPLACE FUNCTION north.loud(text) RETURNS text STABLE RETURN (SELECT min(name) FROM north.brand)');
is($migration->run('SELECT mlcache.repair_rules()') . $migration->run($followed), '10', 'repair_rules() finishes a document, and counts it');
$migration->run('ROLLBACK');
$_->run('RESET search_path') for $migration, $application;

# ---------- a writer is open while its rows get another meaning ----------

$t->sql(<<'SQL');
CREATE TYPE stage AS ENUM ('open', 's0');
CREATE FUNCTION wanted(int) RETURNS boolean IMMUTABLE RETURN false;
CREATE TABLE purchase (id int PRIMARY KEY, stage stage, n int);
INSERT INTO purchase VALUES (1, 's0', 0);
SELECT mlcache.attach('purchase', 'copy:{id}', action => 'replicate');
SELECT mlcache.attach('purchase', 'stage:{stage}', consistency => 'strong', columns => '{n}');
SELECT mlcache.attach('purchase', 'wanted:{id}', filter => 'wanted(id)', columns => '{n}');
SQL
$application->run('BEGIN; UPDATE purchase SET n = 1');
$migration->run(q{ALTER TYPE stage RENAME VALUE 's0' TO 's1'});
is_cached('stage:s1', '{"n":0}', 'a renamed value does not wait for the writer');
$application->run('COMMIT');
is($t->sql(q{SELECT mlcache.get('stage:s1')}), '{"n":1}', 'a strong key with the new name shows its commit');
is_cached('copy:1', '{"id":1,"stage":"s1","n":1}', 'and a replicated row has the new name');

$application->run('BEGIN; UPDATE purchase SET n = 2');
$migration->run('CREATE OR REPLACE FUNCTION wanted(int) RETURNS boolean IMMUTABLE RETURN true');
is_cached('wanted:1', '{"n":1}', 'a new filter does not wait for the writer');
$application->run('COMMIT');
is_cached('wanted:1', '{"n":2}', 'whose commit is not lost');

my $purges = 'SELECT sum(purges) FROM mlcache.stat_rules';
my $before = $t->sql($purges);
$_->run('UPDATE purchase SET n = 3') for $application, $migration, MlcJob->new($t);
$t->quiesce;
is($t->sql($purges), $before, 'later writers purge nothing');

$application->run(q{BEGIN; SET LOCAL mlcache.fault_points = 'ddl-open-writers=skip'; UPDATE purchase SET n = 4});
$migration->run(q{ALTER TYPE stage RENAME VALUE 's1' TO 's2'});
is_cached('stage:s2', '{"n":3}', 'without the safeguard');
$application->run('COMMIT');
is_cached('stage:s2', '{"n":3}', 'the old row stays');

my $rename = q{ALTER TYPE stage RENAME VALUE 's2' TO 's3'};
$application->run(q{BEGIN; UPDATE purchase SET n = 5; PREPARE TRANSACTION 'writer'});
like($migration->error_of("SET LOCAL $_ = '200 ms'; $rename"), qr/timeout/, "$_ ends the wait for a prepared writer")
  for qw(lock_timeout statement_timeout);
ok($migration->start($rename), 'a writer that can no longer hear of it is waited for');
$application->run(q{COMMIT PREPARED 'writer'});
$migration->finish;
is_cached('copy:1', '{"id":1,"stage":"s3","n":5}', 'and its row has the new name');
SKIP:
{
	# A deferred trigger that catches an error trips the same assertion without mlcache.
	skip 'PostgreSQL asserts that no subtransaction is rolled back during PREPARE', 2 if $t->sql('SHOW debug_assertions') eq 'on';
	$application->run('BEGIN; UPDATE purchase SET n = 6');
	ok($migration->start(q{BEGIN; ALTER TYPE stage RENAME VALUE 's3' TO 's4'; PREPARE TRANSACTION 'ddl'}), 'prepared DDL waits for writers');
	$application->run('COMMIT');
	is($migration->finish . $migration->error_of(q{COMMIT PREPARED 'ddl'}), '', 'and commits after them');
}

# ---------- partitions ----------

$t->sql(<<'SQL');
CREATE TABLE reading (id int) PARTITION BY LIST (id);
CREATE TABLE reading_1 PARTITION OF reading FOR VALUES IN (1);
ALTER TABLE reading_1 REPLICA IDENTITY FULL;
SELECT mlcache.attach('reading', 'reading:{id}');
SQL
my $finding = q{SELECT count(*) FROM mlcache.health() WHERE finding = 'key not in WAL'};
$application->run('BEGIN; LOCK reading_1');
$migration->run('CREATE TABLE reading_2 PARTITION OF reading DEFAULT');
$application->run('COMMIT');
is($t->sql("$finding; SELECT mlcache.repair_rules(); $finding"), "1\n1\n0", 'a partition that needs the trigger waits for no other');

# ---------- what the manual allows ----------

$t->sql(<<'SQL');
CREATE TABLE item (id int PRIMARY KEY, new_id bigint);
INSERT INTO item VALUES (1, 7);
CREATE MATERIALIZED VIEW score AS SELECT 1 AS points;
CREATE VIEW bonus AS SELECT 10 AS more;
CREATE TABLE sale_old (id int PRIMARY KEY, n int);
INSERT INTO sale_old VALUES (1, 0);
CREATE TABLE sale (id int PRIMARY KEY, n int) PARTITION BY RANGE (id);
SELECT mlcache.attach('item', 'item:{id}', loader => 'SELECT $1 + points + more FROM score, bonus');
SELECT mlcache.attach('sale_old', 'old:{id}', consistency => 'strong'), mlcache.attach('sale', 'sale:{id}', consistency => 'strong');
CREATE ROLE heir;
SQL
is($migration->error_of($_), '', $_) for split /\n/, <<'SQL';
DO 'BEGIN ALTER TABLE item DROP id; ALTER TABLE item RENAME new_id TO id; ALTER TABLE item ADD PRIMARY KEY (id); END'
DROP VIEW bonus; CREATE VIEW bonus AS SELECT 20 AS more
DROP MATERIALIZED VIEW score; CREATE MATERIALIZED VIEW score AS SELECT 2 AS points
ALTER TABLE sale ATTACH PARTITION sale_old FOR VALUES FROM (0) TO (100)
SQL
is($t->sql(q{SELECT count(*) FROM mlcache.health() WHERE finding = 'rule not bound'}), 0, 'the loader is bound again');
is($t->sql(q{SELECT mlcache.get('item:7')}), 29, 'and reads the new views');
is_cached($_, '{"id":1,"n":0}', "$_ is cached") for 'old:1', 'sale:1';
is($t->sql(q{UPDATE sale_old SET n = 1; SELECT mlcache.get('old:1'), mlcache.get('sale:1')}), '{"id":1,"n":1}|{"id":1,"n":1}',
	'the rules of the partition and of its root share a trigger');
is($migration->error_of("ALTER TABLE north.$_ OWNER TO heir"), '', "$_ goes to a role that may not use its schema") for qw(product ranking brand);
is($migration->error_of($_), '', "and can be changed: $_") for 'ALTER TABLE north.product ALTER name TYPE text', 'UPDATE north.ranking SET place = 0';
$migration->run('GRANT USAGE ON SCHEMA north TO heir');
is_cached('north:1', 'KETTLE0', 'the document is cached once that role may');

$t->stop;
done_testing();
