# A document that waits for the monitor deletes more, never less, and the monitor finishes on busy tables.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcJob;
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('left_to_monitor', conf => "mlcache.delete_delays = ''\nclient_min_messages = error");
my ($job, $other) = map { MlcJob->new($t) } 1 .. 2;
my $waiting = 'SELECT count(*) FROM mlcache.document WHERE unchecked';
my $fence = "SELECT mlcache.invalidate('fence')";

# Which of book:1 and book:2 outlast these statements, or this code.
sub survivors
{
	my ($change) = @_;

	$t->apply($fence);
	$t->put(qw(book:1 book:2));
	$change->() if ref $change;
	$t->apply(ref $change ? $fence : "$change; $fence");
	return $t->present(qw(book:1 book:2));
}

sub view { return 'CREATE OR REPLACE VIEW blurb (id, words) AS SELECT ' . shift }

sub begin_with
{
	my ($select) = @_;

	return $t->apply(view($select) . "; SELECT mlcache.repair_rules(); $fence");
}

sub end_job
{
	is($t->sql($waiting), 1, '...while the query waits for the monitor');
	$job->run('ROLLBACK');
	return $t->is_soon($waiting, 0, '...which finishes when the job has ended');
}

$t->apply(<<'SQL');
CREATE TABLE author (id int PRIMARY KEY, name text, alias text);
CREATE TABLE book (id int PRIMARY KEY, author int, editor int, title text, subtitle text);
CREATE TABLE review (id int PRIMARY KEY, verdict text);
CREATE TABLE shelf (id int PRIMARY KEY);
CREATE UNLOGGED TABLE draft ();
INSERT INTO author VALUES (1, 'a'), (2, 'b');
INSERT INTO book VALUES (1, 1, 2, 'one'), (2, 2, 1, 'two');
INSERT INTO review VALUES (1, 'good');
INSERT INTO shelf VALUES (1), (2);
CREATE VIEW blurb (id, words) AS SELECT b.id, name FROM book b JOIN author a ON a.id = author;
SELECT mlcache.attach_query('book:{id}', 'SELECT words FROM blurb JOIN shelf USING (id) WHERE id = {id}', 'delete', capture => 'trigger');
SQL

# ---------- a writer keeps the sources from changing ----------

my $rename = q{UPDATE author SET name = name || '.' WHERE id = 1};
my $by_editor = 'FROM book b JOIN author a ON a.id = editor';

is(survivors($rename), 'book:2', 'the way back finds one key');
$job->run('BEGIN; LOCK book IN ROW EXCLUSIVE MODE');
$t->apply(view("b.id, name $by_editor"));
is(survivors($rename), '', 'an outdated way back is not used');
is(survivors(view("b.id, upper(name) $by_editor")), '', 'a second migration deletes the keys');
end_job();
is(survivors($rename), 'book:1', 'the new way back finds the other key');

begin_with('id, (SELECT min(name) FROM author) FROM book');
$job->run('BEGIN; LOCK author IN ROW EXCLUSIVE MODE');
$other->run(q{BEGIN; UPDATE author SET alias = 'c'});
$t->apply(view('id, (SELECT min(alias) FROM author) FROM book'));
is(survivors(sub { $other->run('COMMIT') }), '', 'an open change of a column that was not read deletes the keys');
end_job();

# The text does not name the inner view, and the monitor may hold the document at any moment.
$t->sql('CREATE VIEW cover AS SELECT id, title FROM book');
begin_with('* FROM cover');
$job->run('BEGIN; LOCK book IN ROW EXCLUSIVE MODE');
$t->apply('CREATE OR REPLACE VIEW cover AS SELECT id, subtitle AS title FROM book');
$other->run(q{BEGIN; COMMENT ON VIEW "book:{id}_document" IS 'held'});
is( survivors(
		sub {
			my $migration = MlcJob->new($t);

			$migration->start('CREATE OR REPLACE VIEW cover AS SELECT id, upper(subtitle) AS title FROM book');
			$other->run('ROLLBACK');
			is($migration->finish, '', 'an inner view is replaced while the document is locked');
		}),
	'', '...which deletes the keys');
like($t->messages('SET client_min_messages = warning; ' . view('id, title FROM book, draft')),
	qr/notices changes only in the tables that it read before/, 'a second migration that cannot be followed gives a warning');
is(survivors(view('id, subtitle FROM book, draft')), '', '...and a third one deletes the keys');
$job->run('ROLLBACK');

# The monitor takes a sample in each tick, and makes its next pass after two.
my $copies = q{FROM generate_series(1, 6) n, format('copy%s:{id}', n) key};

begin_with('id, title FROM book');
$t->apply("SELECT mlcache.attach_query(key, 'SELECT words FROM blurb WHERE id = {id}') $copies");
$job->run('BEGIN; LOCK book IN ROW EXCLUSIVE MODE');
$other->submit(<<'SQL');
DO $$ DECLARE
	waits timestamptz[] = '{}';
	began timestamptz;
BEGIN
	WHILE (SELECT count(*) FROM mlcache.stat_history WHERE at > began) < 5 LOOP
		began = coalesce(began, (SELECT clock_timestamp() FROM mlcache.document WHERE unchecked LIMIT 1));
		waits = ARRAY(SELECT unnest(waits) UNION
			SELECT waitstart FROM pg_locks WHERE relation = 'book'::regclass AND waitstart IS NOT NULL);
		LOCK book IN ROW EXCLUSIVE MODE;
		COMMIT;
		PERFORM pg_sleep(0.01);
	END LOOP;
	ASSERT cardinality(waits) <= 1;
END $$
SQL
$t->apply(view('editor, title FROM book'));
is($other->finish, '', 'writers get past the monitor, which queues behind a long transaction once for all documents and passes');
$job->run('ROLLBACK');
$t->is_soon($waiting, 0, '...and finishes them all afterwards');
$t->apply("SELECT mlcache.detach_query(key) $copies");

# ---------- a lock keeps the query from being analyzed ----------

my $review = q{UPDATE review SET verdict = verdict || '!'};

begin_with('id, title FROM book');
$job->run('BEGIN; LOCK shelf');
$t->apply(view('editor, title || verdict FROM book JOIN review USING (id)'));
is(survivors($review), '', 'a change of a new table deletes the keys');
is(survivors(q{UPDATE book SET title = 'first' WHERE id = 1}), '', 'so does one whose key is in another column now');
end_job();

begin_with('id, title FROM book');
$t->apply('DROP VIEW blurb');
my $dropped = $t->sql('SELECT now()');
$t->wait_for('the monitor to rest', sub { $t->sql("SELECT count(*) FROM mlcache.stat_history WHERE at > '$dropped'") >= 2 });
$job->run('BEGIN; LOCK shelf');
$t->apply(view('id, verdict FROM review'));
is(survivors($review), '', 'a view that is made again has its table followed');
end_job();
is(survivors($review), 'book:2', 'and then a change deletes only its key');

begin_with('id, title FROM book');
$other->run('BEGIN; LOCK book IN ROW EXCLUSIVE MODE');
$job->run('BEGIN; LOCK shelf');
is(survivors(view('id, lower(title) FROM book')), '', 'a view gets other values from the same sources, beside an open writer');
end_job();
$other->run('ROLLBACK');

# Names get a new meaning, and tables have other owners than the query.
$t->sql(<<'SQL');
CREATE ROLE clerk;
CREATE SCHEMA front;
CREATE SCHEMA staged;
CREATE TABLE note AS SELECT 1 AS id, 0 AS n;
CREATE TABLE staged.note AS TABLE note;
CREATE TABLE memo AS TABLE note;
CREATE TABLE rack AS TABLE shelf;
CREATE VIEW slip AS SELECT id, 0 AS n FROM rack;
ALTER TABLE rack OWNER TO clerk;
ALTER VIEW slip OWNER TO clerk;
GRANT SELECT ON memo TO clerk;
SQL
for (
	[ 'note', 'front.note', 'CREATE TABLE front.note AS TABLE note' ],
	[ 'front.note', 'front.note', 'ALTER SCHEMA front RENAME TO former; ALTER SCHEMA staged RENAME TO front' ],
	[ 'slip', 'memo', 'CREATE OR REPLACE VIEW slip AS TABLE memo' ])
{
	my ($name, $table, $migration) = @$_;

	$t->apply("SET search_path = front, public;"
		  . " SELECT mlcache.attach_query('note:{id}', 'SELECT n FROM $name JOIN rack USING (id) WHERE id = {id}', 'delete')");
	$job->run('BEGIN; LOCK rack');
	$t->apply($migration);
	$t->put('note:1');
	$t->apply("UPDATE $table SET n = n + 1; $fence");
	is($t->present('note:1'), '', "$table is followed after $migration");
	end_job();
	$t->apply($fence);
	$t->put(qw(note:1 note:2));
	$t->apply("UPDATE $table SET n = n + 1; $fence");
	is($t->present(qw(note:1 note:2)), 'note:2', '...and then a change deletes only its key');
	$t->apply("SELECT mlcache.detach_query('note:{id}')");
}

# ---------- tables that are never idle ----------

# Each writer holds its first table until somebody queues for it, or for 2 s. Then it writes to the second, and commits.
$t->sql(<<'SQL');
CREATE PROCEDURE write_on(first regclass, second regclass) LANGUAGE plpgsql AS $$
BEGIN
	LOOP
		EXECUTE format('LOCK %s IN ROW EXCLUSIVE MODE', first);
		WHILE NOT EXISTS (SELECT FROM pg_locks WHERE relation = first AND NOT granted) AND clock_timestamp() < now() + '2 s' LOOP
			PERFORM pg_sleep(0.01);
		END LOOP;
		EXECUTE format('LOCK %s IN ROW EXCLUSIVE MODE', second);
		COMMIT;
	END LOOP;
END $$
SQL

# Changes the sources on both tables, and has this code finish that.
sub migrate_beside
{
	my ($orders, $finish) = @_;
	my @writers = map { MlcJob->new($t) } @$orders;

	begin_with('b.id, title || alias FROM book b JOIN author a ON a.id = author');
	$writers[$_]->submit("CALL write_on($orders->[$_])") for 0, 1;
	$t->wait_for('the writers', sub { $t->sql(q{SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'}) == 2 });
	$t->apply(view("b.id, subtitle || name $by_editor"));
	$finish->();
	is(survivors($rename), 'book:1', '...and the new way back finds its key');
	like($_->terminate, qr/administrator command/, '...and a writer has had no error') for @writers;
	return;
}

my $opposite = [ q{'book', 'author'}, q{'author', 'book'} ];
my $repair = 'SET client_min_messages = warning; SELECT mlcache.repair_rules()';

migrate_beside($opposite, sub { $t->is_soon($waiting, 0, 'the monitor gets past writers that take two tables in opposite orders') });

$t->set_relay_conf('mlcache.monitor_enabled = off');
$t->wait_for('the monitor to end', sub { !$t->sql(q{SELECT count(*) FROM pg_stat_activity WHERE backend_type ~ 'mlcache monitor'}) });
migrate_beside(
	$opposite,
	sub {
		like($t->messages($repair), qr/repair_rules\(\) again/, 'repair_rules() takes one of the tables, and says so');
		is(survivors($rename), '', '...meanwhile one table deletes all keys');
		unlike(survivors(q{UPDATE book SET subtitle = 'new' WHERE id = 1}), qr/book:1/, '...and the other at least its own');
		unlike($t->messages($repair), qr/WARNING|ERROR/, 'the next call takes the other');
	});
$t->set_relay_conf('mlcache.monitor_enabled = on');

# ---------- a table that is no longer read ----------

$t->sql(<<'SQL');
SELECT mlcache.detach_query('book:{id}');
SELECT mlcache.attach_query('blurb:{id}', 'SELECT words FROM blurb WHERE id = {id}', shape => 'value');
SQL
my $without_author = view('id, title FROM book');
for ('ALTER TABLE %s ENABLE ROW LEVEL SECURITY', 'ALTER TABLE %s SET UNLOGGED', 'CREATE TABLE %1$s_heir () INHERITS (%1$s)')
{
	my ($unread, $read) = (sprintf($_, 'author'), sprintf($_, 'book'));

	is($job->error_of("BEGIN; $without_author; $unread"), '', "$unread passes once it has left the view");
	like($job->error_of($read), qr/cannot have cache rules/, "$read is refused");
	$job->run('ROLLBACK');
}
$job->run("$without_author; ALTER TABLE author ENABLE ROW LEVEL SECURITY");
$t->is_soon(q{SELECT mlcache.get('blurb:2'), (mlcache.last_read()).source ~ '^L[12]'}, 'two|t', 'the document is cached again');

$t->stop;

done_testing();
