# Ordinary DDL and maintenance, on tables with every kind of rule and on twins without.
#
# Each statement is cancelled and terminated midway.  Then it runs on both, and may take no
# further lock that docs/reference/migrations.md does not list.  Some locks are released at once, or taken
# by the commit.  To find those, another session blocks all locks but the expected ones.
#
# Then all run once more beside steady loads and writers, with documents that call functions.
# Each must end, honour lock_timeout, and cause the application no error.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use List::Util qw(any first);
use MlcJob;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

# In this order, since each is committed.
my @statements = split /\n/, <<'SQL';
ALTER TABLE item ADD COLUMN extra int DEFAULT 1
ALTER TABLE item ALTER COLUMN extra SET NOT NULL
ALTER TABLE item RENAME COLUMN extra TO spare
ALTER TABLE item DROP COLUMN spare
ALTER TABLE item ALTER COLUMN name TYPE varchar(40)
ALTER TABLE item ALTER COLUMN id TYPE bigint
ALTER TABLE item ADD CONSTRAINT positive CHECK (n >= 0) NOT VALID
ALTER TABLE item VALIDATE CONSTRAINT positive
ALTER TABLE item DROP CONSTRAINT positive
ALTER TABLE ranking ADD FOREIGN KEY (id) REFERENCES item
ALTER TABLE item SET (fillfactor = 80)
ALTER TABLE item REPLICA IDENTITY FULL
ALTER TABLE item DISABLE TRIGGER ALL; ALTER TABLE item ENABLE TRIGGER ALL
ALTER TABLE ranking OWNER TO keeper
ALTER TABLE ranking RENAME TO standing; ALTER TABLE standing RENAME TO ranking
ALTER TABLE ranking SET SCHEMA public; DO $$ BEGIN EXECUTE 'ALTER TABLE public.ranking SET SCHEMA ' || current_schema; END $$
CREATE INDEX by_name ON item (name)
DROP INDEX by_name
CREATE INDEX CONCURRENTLY IF NOT EXISTS by_n ON item (n)
DROP INDEX CONCURRENTLY IF EXISTS by_n
GRANT SELECT ON item TO keeper
COMMENT ON TABLE item IS 'things'
CREATE TABLE place (id int PRIMARY KEY)
CREATE TABLE backup AS TABLE item
DROP TABLE place, backup
CREATE TABLE sale_next PARTITION OF sale FOR VALUES FROM (200) TO (300)
ALTER TABLE sale DETACH PARTITION sale_old
ALTER TABLE sale ATTACH PARTITION sale_old FOR VALUES FROM (0) TO (100)
ALTER TABLE sale_old RENAME TO sale_past
ALTER TABLE sale_past REPLICA IDENTITY FULL
CREATE TRIGGER own AFTER TRUNCATE ON sale EXECUTE FUNCTION public.pause_trigger()
ALTER TABLE sale ADD COLUMN extra int
TRUNCATE sale_past
DROP TABLE sale_next
ALTER TYPE state ADD VALUE 'archived'
ALTER TYPE state RENAME VALUE 'draft' TO 'new'
ALTER TYPE size ADD ATTRIBUTE depth int
CREATE OR REPLACE FUNCTION wanted(bigint) RETURNS boolean IMMUTABLE RETURN $1 > -1
CREATE OR REPLACE VIEW listed AS SELECT id, place FROM ranking WHERE place > -1
REFRESH MATERIALIZED VIEW summary
REFRESH MATERIALIZED VIEW CONCURRENTLY summary
DROP MATERIALIZED VIEW summary; CREATE MATERIALIZED VIEW summary AS SELECT 2 AS points
ANALYZE item
VACUUM ANALYZE item
VACUUM FULL item
CLUSTER item USING item_pkey
REINDEX TABLE item
REINDEX TABLE CONCURRENTLY item
TRUNCATE ranking
SQL
my $needs_own_transaction = qr/^VACUUM|INDEX.* CONCURRENTLY/;

my $tables = <<'SQL';
CREATE TYPE state AS ENUM ('draft', 'live');
CREATE TYPE size AS (width int);
CREATE FUNCTION wanted(bigint) RETURNS boolean IMMUTABLE RETURN $1 > 0;
CREATE TABLE item (id int PRIMARY KEY, n int, views int, name text, state state, size size, labels text[]);
CREATE TABLE sale (LIKE item INCLUDING ALL) PARTITION BY RANGE (id);
CREATE TABLE sale_old PARTITION OF sale FOR VALUES FROM (0) TO (100);
CREATE TABLE sale_now PARTITION OF sale FOR VALUES FROM (100) TO (200);
CREATE TABLE ranking (id int PRIMARY KEY, place int);
CREATE VIEW listed AS SELECT id, place FROM ranking;
CREATE MATERIALIZED VIEW summary AS SELECT 1 AS points;
CREATE UNIQUE INDEX ON summary (points);
CREATE INDEX ON item (public.pause(id));
CREATE TRIGGER pause AFTER TRUNCATE ON sale_old EXECUTE FUNCTION public.pause_trigger();
CREATE TRIGGER pause AFTER TRUNCATE ON ranking EXECUTE FUNCTION public.pause_trigger();
INSERT INTO item SELECT unnest('{1,101}'::int[]), 0, 0, 'a', 'live', ROW(1)::size, '{a}';
INSERT INTO sale TABLE item;
INSERT INTO ranking VALUES (101, 1);
SQL

# The value of each of these keys has the column n.
my %rules = (
	plain => q{action => 'invalidate'},
	update => q{action => 'update', consistency => 'weak'},
	replicate => q{action => 'replicate'},
	refresh => q{action => 'refresh'},
	strong => q{action => 'update', consistency => 'strong'},
	filter => q{filter => $$state = 'live' AND wanted(id)$$},
	merge => q{merge => '{"views": "sum", "insert": true}'},
	loader => q{loader => $$SELECT json_build_object('n', n, 'name', name) FROM TABLE LEFT JOIN listed USING (id), summary WHERE id = $1$$});
my $document = 'SELECT t.*, place, wanted(t.id) FROM TABLE t LEFT JOIN listed l ON l.id = t.id WHERE t.id = {id}';

my $t = MlcTest->new('ddl_twins', no_tables => 1, server => $PATIENT,
	conf => "client_min_messages = error\nmlcache.result_cache = on");
my ($migration, $blocker, $observer, $pauser) = map { MlcJob->new($t) } 1 .. 4;

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE ROLE keeper;
CREATE FUNCTION pause(bigint) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
BEGIN
	PERFORM pg_advisory_xact_lock(1) WHERE current_setting('test.pause', true) = 'on';
	RETURN 0;
END $$;
CREATE FUNCTION pause_trigger() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM public.pause(pg_backend_pid()); RETURN NULL; END';
CREATE FUNCTION pause_ddl() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN PERFORM public.pause(pg_backend_pid()); END';
CREATE EVENT TRIGGER pause ON ddl_command_end EXECUTE FUNCTION pause_ddl();
SQL
$pauser->run('SELECT pg_advisory_lock(1)');

# The neighbour is a tenant with the same names, whom nothing may concern.
$t->sql("CREATE SCHEMA $_; SET search_path = $_; $tables") for qw(twin ruled neighbour);
for my $table (qw(item sale))
{
	my @calls = map { "attach('TABLE', 'TABLE_$_:{id}', $rules{$_})" } sort keys %rules;

	push @calls, q{attach('TABLE', 'TABLE_own:{id}', action => 'delete')}, q{attach('TABLE', tag => 'TABLE:{state}')},
	  q{watch('TABLE')}, "attach_query('TABLE_document:{id}', '$document', shape => 'row')";
	$observer->run("SET LOCAL search_path = ruled; SELECT mlcache.$_" =~ s/TABLE/$table/gr) for @calls;
	$observer->run("SET LOCAL search_path = neighbour; SELECT mlcache.attach_query('other_TABLE:{id}', '$document')" =~ s/TABLE/$table/gr);
}
$t->wait_applied;
$t->set_relay_fault;

# ---------- locks ----------

my @modes = ('ACCESS SHARE', 'ROW SHARE', 'ROW EXCLUSIVE', 'SHARE UPDATE EXCLUSIVE', 'SHARE', 'SHARE ROW EXCLUSIVE', 'EXCLUSIVE', 'ACCESS EXCLUSIVE');
my (%bit, %conflicts);
@bit{@modes} = map { 1 << $_ } 0 .. $#modes;
@conflicts{@modes} = (0x80, 0xc0, 0xf0, 0xf8, 0xec, 0xfc, 0xfe, 0xff);

my ($manual) = slurp_file("$FindBin::RealBin/../../docs/reference/migrations.md") =~ /^## Locks during a migration$(.*?)^#/ms;
my @listed = grep { $conflicts{ $_->[1] } } map { [ split / \| /, tr/`//dr ] } $manual =~ /^\| (.*) \|$/mg;
my %meant_by = ('The views' => qr/^(?:item|sale)_document/, 'The other tables' => qr/^(?:item|sale|ranking|listed|summary)$/,
	'The other partitions' => qr/^sale_/, 'The root' => qr/^sale$/);

# The modes that a statement or worker keeps others from, on this relation, by the manual.
sub listed_conflicts
{
	my ($who, $relation) = @_;
	my $mask = 0;

	for (@listed)
	{
		my ($names, $mode, $on) = @$_;
		my $meant = first { $on =~ /^$_/ } keys %meant_by;

		$mask |= $conflicts{$mode} if (any { $who =~ /\b$_\b/ } split /, /, $names) && (!$meant || $relation =~ $meant_by{$meant});
	}
	return $mask;
}

# Rows of relation, mode and process.  Relations have their committed names, as seen from the schema.
sub locks
{
	my ($schema, $whose) = @_;

	return map { [ split /\|/ ] } split /\n/, $observer->run(<<"SQL");
SELECT concat(nullif(nspname, '$schema') || '.', relname), upper(regexp_replace(left(mode, -4), '(.)([A-Z])', '\\1 \\2', 'g')), backend_type
FROM pg_locks JOIN pg_stat_activity USING (pid) JOIN pg_class c ON c.oid = relation JOIN pg_namespace n ON n.oid = relnamespace
WHERE locktype = 'relation' AND relkind <> ALL ('{i,I,c}') AND nspname IN ('twin', 'ruled', 'neighbour') AND $whose
SQL
}

# Locks each table as strongly as the expected locks allow.
sub block_all_but
{
	my ($expected) = @_;
	my $sql = 'BEGIN';

	for my $table (split /\n/, $observer->run(q{SELECT schemaname || '.' || tablename FROM pg_tables WHERE schemaname IN ('ruled', 'neighbour')}))
	{
		my $mask = $expected->($table =~ s/^ruled\.//r);
		my $mode = first { !($mask & $bit{$_}) } reverse @modes;

		$sql .= "; LOCK ONLY $table IN $mode MODE NOWAIT" if $mode;
	}
	return $t->wait_for('the workers to leave the tables', sub { $blocker->error_of("ROLLBACK; $sql") eq '' });
}

# Runs the statement on the twin.  Returns what it keeps others from, for each relation.
sub run_on_twin
{
	my ($sql) = @_;
	my %masks;

	$migration->run('SET search_path = twin');
	if ($sql =~ $needs_own_transaction)
	{
		$migration->run($sql);

		# CREATE INDEX waits for all writers, and the other concurrent forms for readers too.
		my %waits_like = ('VACUUM ANALYZE' => 'SHARE UPDATE EXCLUSIVE', 'CREATE INDEX' => 'SHARE ROW EXCLUSIVE');
		return (item => $conflicts{ $waits_like{ $sql =~ s/^\w+ \w+\K.*//r } // 'ACCESS EXCLUSIVE' });
	}
	$migration->run("BEGIN; $sql");
	$masks{ $_->[0] } |= $conflicts{ $_->[1] } for locks('twin', q{nspname = 'twin' AND pid = } . $migration->pid);
	$migration->run('COMMIT');
	return %masks;
}

# The statement stays open while the relay delivers earlier changes of its tables.
sub unlisted_locks
{
	my ($sql, $expected) = @_;
	my $relay = q{(classid, objid) FROM mlcache.fault_lock('relay-turn')};
	my @unlisted;

	$pauser->run("SELECT pg_advisory_lock$relay");
	$observer->run("UPDATE ruled.$_ SET n = n + 1; SELECT mlcache.merge('${_}_merge:101', '{\"views\": 1}')") for qw(item sale);
	$migration->run("BEGIN; $sql");
	$pauser->run("SELECT pg_advisory_unlock$relay");
	$t->wait_applied;
	push @unlisted, grep { $conflicts{ $_->[1] } & ~$expected->($_->[0]) } locks('ruled', 'pid = ' . $migration->pid);
	push @unlisted, grep { $conflicts{ $_->[1] } & ~listed_conflicts($_->[2], $_->[0]) } locks('ruled', q{backend_type ~ '^mlcache'});
	$migration->run('ROLLBACK');
	return join '; ', map { "@$_" } @unlisted;
}

# ---------- the run ----------

sub end_midway
{
	my ($sql) = @_;
	my $victim = MlcJob->new($t);

	$victim->run('CREATE TEMP TABLE step (id int PRIMARY KEY, note text); SET search_path = ruled; SET test.pause = on');
	$victim->start($sql);
	kill 'INT', $victim->pid;
	my $cancelled = $victim->finish;

	$victim->start($sql);
	return "$cancelled, " . $victim->terminate;
}

my $keys = join ',', map { ("item_$_:101", "sale_$_:101") } 'document', keys %rules;
my $amiss = <<"SQL";
SELECT string_agg(key, ' ') FROM unnest('{$keys}'::text[]) key
WHERE mlcache.get(key)::json ->> 'n' IS DISTINCT FROM (SELECT n::text FROM ruled.item WHERE id = 101)
SQL

for my $sql (@statements)
{
	my %twin = run_on_twin($sql);
	my $expected = sub { ($twin{ $_[0] } // 0) | listed_conflicts($sql, $_[0]) };

	like(end_midway($sql), qr/^canceling statement.*, terminating connection due to administrator/, "ends midway: $sql");
	$migration->run('SET search_path = ruled');
	is(unlisted_locks($sql, $expected), '', "holds no further lock: $sql") unless $sql =~ $needs_own_transaction;
	block_all_but($expected);
	is($migration->error_of($sql), '', "waits for no further lock: $sql");
	$blocker->run('ROLLBACK');
	$t->wait_for('the monitor', sub { !$observer->run('SELECT count(*) FROM mlcache.document WHERE unchecked') });
	$t->wait_applied;
	is($observer->run($amiss), '', "leaves every key right: $sql");
}

# ---------- beside an application ----------

$t->sql("CREATE SCHEMA busy; SET search_path = busy; $tables" . <<'SQL');
CREATE FUNCTION place_of(bigint) RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT place FROM busy.ranking WHERE id = $1); END';
CREATE FUNCTION sold(bigint) RETURNS bigint STABLE LANGUAGE sql AS 'SELECT sum(n) FROM busy.sale WHERE id = $1';
CREATE FUNCTION bonus(bigint) RETURNS int STABLE RETURN 0;
CREATE TABLE public.running AS SELECT 0 AS n;
CREATE TABLE public.failure (statement text, message text);
CREATE PROCEDURE public.steadily(statements text[]) LANGUAGE plpgsql AS $$
DECLARE
	statement text;
BEGIN
	WHILE EXISTS (TABLE public.running) LOOP
		FOREACH statement IN ARRAY statements LOOP
			BEGIN
				EXECUTE statement;
			EXCEPTION WHEN OTHERS THEN
				INSERT INTO public.failure VALUES (statement, SQLERRM);
			END;
			PERFORM pg_sleep(0.005 + 0.01 * random());
			COMMIT;
		END LOOP;
	END LOOP;
END $$;
SQL
my @kinds = $ENV{MLC_LONG} ? sort keys %rules : qw(loader strong);
my %documents = (joined => $document =~ s/TABLE/item/r, called => 'SELECT n, place_of(id), sold(id), bonus(id) FROM item WHERE id = {id}');

$observer->run("SET LOCAL search_path = busy; SELECT mlcache.$_" =~ s/TABLE/item/gr)
  for (map { "attach('item', 'busy_$_:{id}', $rules{$_})" } @kinds),
  map { "attach_query('busy_$_:{id}', '$documents{$_}', shape => 'row')" } sort keys %documents;

$migration->run('BEGIN; REFRESH MATERIALIZED VIEW busy.summary');
ok($blocker->start("SELECT mlcache.get('busy_loader:2')"), 'a first load waits for a relation of its loader');
$migration->run('DROP MATERIALIZED VIEW busy.summary; CREATE MATERIALIZED VIEW busy.summary AS SELECT 1 AS points;'
	  . ' CREATE UNIQUE INDEX ON busy.summary (points); COMMIT');
is($blocker->finish, '', '...and goes on with the one that replaces it');

# Keys without a row are misses every time.
my @loads = map { "SELECT mlcache.get('busy_$_:101'), mlcache.get('busy_$_:' || (1000 + 1e8 * random())::int)" } @kinds, sort keys %documents;
my @writes = map { "UPDATE busy.$_ WHERE id = 101" } 'item SET n = n + 1', 'sale SET n = n + 1', 'ranking SET place = place + 1';
my @application = map { [ MlcJob->new($t), $_ ] } (\@loads, [ reverse @loads ], \@writes) x ($ENV{MLC_LONG} ? 3 : 1);

$_->[0]->submit('CALL public.steadily(ARRAY[' . join(',', map { "\$\$$_\$\$" } @{ $_->[1] }) . '])') for @application;
$migration->run('SET search_path = busy');
for my $sql ('CREATE OR REPLACE FUNCTION bonus(bigint) RETURNS int STABLE RETURN (SELECT max(place) FROM listed)',
	@statements, 'DROP FUNCTION bonus; CREATE FUNCTION bonus(bigint) RETURNS int STABLE RETURN 1')
{
	# An open transaction has loaded, or has only the views.
	for my $open ($sql =~ $needs_own_transaction ? () : (join(';', @loads),
			join(';', map { qq{COMMENT ON VIEW busy."busy_$_:{id}_document" IS NULL} } sort keys %documents)))
	{
		$blocker->run("BEGIN; $open");
		like($migration->error_of("BEGIN; SET LOCAL lock_timeout = '5 ms'; $sql"), qr/^$|lock timeout/, "honours lock_timeout: $sql");
		$_->run('ROLLBACK') for $migration, $blocker;
	}
	is($migration->error_of($sql), '', "ends beside the application: $sql");
}
$t->sql('DELETE FROM running');
is(join('', map { $_->[0]->finish } @application) . $t->sql('SELECT DISTINCT * FROM failure'), '', 'the application has had no error');
$t->wait_applied;
is($t->sql("SELECT mlcache.get('busy_$_:101')::json ->> 'n' = n::text AND n > 0 FROM busy.item WHERE id = 101"), 't', "busy_$_ is right")
  for @kinds, sort keys %documents;

# The loader reads a materialized view, so it is not cached.
$t->is_soon(q{SELECT string_agg(finding, ', ') FROM mlcache.health() WHERE finding ~ 'document|rule|trigger'
	AND NOT (finding = 'rule not cached' AND subject ~ 'loader')}, '', 'all rules work in the end');
is($t->count_log(qr/terminated by signal|TRAP:|deadlock detected/, 0), 0, 'nothing has crashed or deadlocked');

$t->stop;
done_testing();
