# Entries outlive the writes that cannot change them, and go with the next that can.
# Each case runs on watched tables, and then in the result cache.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('precision', no_tables => 1, conf => <<'CONF');
jit = off
client_min_messages = warning
CONF

my $tables = <<'SQL';
DROP TABLE IF EXISTS post, person, note, log;
CREATE TABLE person (id int PRIMARY KEY, tenant int, email varchar(99), active bool, logins int, token text, doc jsonb);
CREATE UNIQUE INDEX ON person (lower(email));
CREATE INDEX ON person (((doc->>'n')::int)) WHERE active;
CREATE TABLE post (id int PRIMARY KEY, person_id int, at int, rank int, path text, views int);
CREATE INDEX ON post (at);
CREATE TABLE note (post_id int, body text);
CREATE TABLE log (id int, word text, n int) PARTITION BY RANGE (id);
CREATE TABLE log_1 PARTITION OF log FOR VALUES FROM (0) TO (50);
CREATE TABLE log_2 (n int, word text, id int);
ALTER TABLE log ATTACH PARTITION log_2 DEFAULT;
CREATE INDEX ON log (upper(word));
INSERT INTO person SELECT g, g % 2, 'P' || g, true, 0, lpad(g::text, 400), jsonb_build_object('n', g) FROM generate_series(1, 1200) g;
UPDATE person SET doc = doc || jsonb_build_object('pad', repeat('x', 9000)) WHERE id IN (20, 21);
INSERT INTO post SELECT g, g % 10 + 1, g, g, g / 10 || '/' || g, 0 FROM generate_series(1, 1200) g;
INSERT INTO log SELECT g, 'w' || g, 0 FROM generate_series(1, 99) g;
ANALYZE person, post, note, log;
SQL

sub view { return "UPDATE post SET views = views + 1 WHERE id = $_[0]" }
sub login { return "UPDATE person SET logins = logins + 1 WHERE id = $_[0]" }
sub only { return join '', map { "SET enable_$_ = off;" } grep { $_ ne $_[0] } qw(nestloop hashjoin mergejoin) }

# A query, a write that it outlives, one that it does not, and settings.
my @cases = (
	[ 'SELECT * FROM post ORDER BY at DESC LIMIT 20', view(3), view(1190) ],
	[ 'SELECT * FROM post ORDER BY at LIMIT 20 OFFSET 900', view(3), view(910) ],
	[ 'SELECT path, views FROM post ORDER BY rank DESC LIMIT 20', view(3), 'UPDATE post SET rank = 5000 WHERE id = 4' ],
	[ 'SELECT * FROM post WHERE person_id = 2 ORDER BY rank LIMIT 3', view(101), view(11) ],
	[ 'SELECT p.*, email FROM post p JOIN person u ON u.id = person_id ORDER BY rank LIMIT 5', view(99), view(2), only('hashjoin') ],
	[ 'SELECT *, count(*) OVER (), sum(rank) OVER () FROM post ORDER BY at LIMIT 5', view(99), 'UPDATE post SET rank = 999 WHERE id = 99' ],
	[ 'SELECT sum(views) FROM post WHERE at BETWEEN 100 AND 200', view(99), view(100) ],
	[ 'SELECT * FROM person WHERE id < 4', join(';', map { "UPDATE person SET $_ WHERE id = 50" } 'logins = 1', "token = ''", "doc = '{}'"),
		'UPDATE person SET id = 0 WHERE id = 50' ],
	[ "SELECT * FROM post WHERE path LIKE '7/%'", view(99), "UPDATE post SET path = '7/99' WHERE id = 99" ],
	[ 'SELECT * FROM log ORDER BY id DESC LIMIT 3', 'UPDATE log SET n = 1 WHERE id < 90', 'UPDATE log SET n = 1 WHERE id = 98' ],
	[ "SELECT * FROM person WHERE upper(email) = 'P7' AND active", login(8), login(7) ],
	[ "SELECT * FROM person WHERE lower(email) = 'p7' AND active",
		"INSERT INTO person VALUES (2001, 1, 'New', true); DELETE FROM person WHERE id = 9", login(7) ],
	[ "SELECT * FROM person WHERE 'late' = lower(email)",
		"UPDATE person SET email = 'Other' WHERE id = 10", "UPDATE person SET email = 'LATE' WHERE id = 10" ],
	[ "SELECT logins FROM person WHERE (doc->>'n')::int = 20 AND active AND tenant < 5",
		qq(INSERT INTO person (id, active, doc) VALUES (2002, true, '{"n": 0}'), (2003, false, '{"n": "no number"}');) . login(21), login(20) ],
	[ "SELECT logins FROM person WHERE (doc->>'n')::int = 20 AND active AND tenant > 5",
		'DELETE FROM person WHERE id = 2003', 'UPDATE person SET tenant = 6 WHERE id = 20' ],
	[ "SELECT * FROM log WHERE upper(word) = 'NEW'", "INSERT INTO log VALUES (60, 'other')", "INSERT INTO log VALUES (60, 'new')" ],
	[ "SELECT logins FROM person WHERE token = lpad('7', 400)", "INSERT INTO person (id, token) VALUES (2004, lpad('new', 400))", login(7) ],
	[ 'SELECT sum((SELECT logins FROM person WHERE id = g AND tenant = 1)) FROM generate_series(1, 1100) g',
		'INSERT INTO person VALUES (2005, 0);' . login(2), login(1099) ],
	[ 'SELECT logins_of(1)', 'INSERT INTO person VALUES (2006, 0)', login(1099) ],
	(map { [ 'SELECT body FROM post JOIN note ON post_id = id WHERE person_id = 3 AND body > \'' . $_ . "'",
		"INSERT INTO note VALUES (1, '')", "INSERT INTO note VALUES (1192, '$_!')", only($_) ] } qw(hashjoin mergejoin)),
	[ 'SELECT logins FROM person WHERE id = 7',
		'INSERT INTO person SELECT g, g, g, true, g, g, jsonb_build_object($$n$$, g) FROM generate_series(10001, 20000) g', login(7) ]);

my $applied;

sub read_of { return "SELECT mlcache.query(\$q\$$_[0]\$q\$) AS rows \\gset\n" }
sub source_of { return read_of($_[0]) . "SELECT CASE source WHEN 'load' THEN 'miss' WHEN 'row' THEN 'uncached' ELSE 'hit' END FROM mlcache.last_read();\n" }

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE ROLE cleaner;
CREATE FUNCTION logins_of(t int) RETURNS int STABLE LANGUAGE plpgsql AS $$
DECLARE
	total int := 0;
BEGIN
	FOR i IN 1..1100 LOOP
		total := total + coalesce((SELECT logins FROM person WHERE id = i AND tenant = t), 0);
	END LOOP;
	RETURN total;
END $$;
SQL

sub run_cases
{
	my ($cache) = @_;
	my @answers = split ' ', $t->sql(join '', map {
		my ($query, $harmless, $harmful, $settings) = @$_;

		'RESET ALL;' . ($settings // '') . read_of($query) x 2 . join '', map { "$_; $applied" . source_of($query) } $harmless, $harmful;
	} @cases);

	is(join(' ', splice @answers, 0, 2), 'hit miss', "$cache: $_->[0]") for @cases;
}

# A writer begins while an index is being built, and commits after a reader has relied on it.
sub race_with_build
{
	my ($cache) = @_;
	my ($snapshot, $builder, $writer) = map { MlcSession->new($t) } 1 .. 3;
	my $query = "SELECT post_id FROM note WHERE lower(body) = 'raced'";

	$snapshot->ask('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');
	$builder->begin('CREATE INDEX CONCURRENTLY ON note (lower(body))');
	$t->node->poll_query_until('postgres', "SELECT phase = 'waiting for old snapshots' AND current_locker_pid > 0 FROM pg_stat_progress_create_index")
	  or die 'the build does not wait';
	$writer->ask("BEGIN; INSERT INTO note VALUES (5, 'RACED')");
	$snapshot->ask('COMMIT');
	$builder->ask('SELECT 1');
	is($t->sql(view(1) . "; $applied" . read_of($query) . "INSERT INTO note VALUES (6, 'other'); $applied" . source_of($query)),
		'hit', "$cache: a new index counts");
	$writer->ask('COMMIT');
	is($t->sql(view(1) . "; $applied" . source_of($query)), 'miss', "$cache: so does a write from before it was valid");
	is($t->sql("DROP INDEX CONCURRENTLY note_lower_idx; INSERT INTO note VALUES (7, 'Raced'); $applied" . source_of($query)),
		'miss', "$cache: and one after it was dropped");
	$_->quit for $snapshot, $builder, $writer;
}

$t->sql("$tables SELECT mlcache.watch_schema('public')");
$t->quiesce;
$applied = "SELECT 1 / mlcache.wait_applied(mlcache.last_commit_version(), '$PATIENCE s')::int AS ok \\gset\n";
run_cases('watched');
race_with_build('watched');

my $lookup = "SELECT id FROM person WHERE lower(email) = 'old'";

is($t->sql(read_of($lookup) . "SET mlcache.fault_points = 'tags-version=skip,tags-expression=skip';"
	  . "INSERT INTO person VALUES (3000, 0, 'Old'); RESET ALL; $applied" . source_of($lookup)),
	'miss', 'a message as 1.2 wrote it names whole tables');

# The recording begins before the write, and reads with a snapshot from before it.
my $reader = MlcSession->new($t);

for my $fault ('', 'watch-expressions=skip')
{
	my $holder = MlcSession->new($t);

	$t->sql(<<"SQL");
DROP INDEX IF EXISTS late; DELETE FROM note;
CREATE TABLE IF NOT EXISTS gate (); SELECT mlcache.watch('gate');
CREATE OR REPLACE FUNCTION late() RETURNS int8 STABLE LANGUAGE plpgsql
AS \$\$ BEGIN EXECUTE 'TABLE gate'; RETURN (SELECT count(*) FROM note WHERE lower(body) = 'late'); END \$\$; $applied
SQL
	$holder->ask('BEGIN; LOCK gate');
	$reader->begin("BEGIN; SELECT mlcache.begin_recording('late') AS key \\gset\nSELECT late() \\gset\n");
	$t->node->poll_query_until('postgres', "SELECT count(*) = 1 FROM pg_locks WHERE relation = 'gate'::regclass AND NOT granted")
	  or die 'the reader does not wait';
	$t->sql("SET mlcache.fault_points = '$fault'; INSERT INTO note VALUES (1, 'LATE'); CREATE INDEX late ON note (lower(body)); $applied");
	$holder->quit;
	is($reader->ask("SELECT :late, fill FROM mlcache.end_recording(:'key'); COMMIT"), $fault ? '0|t' : '0|f',
		$fault ? 'without that rule, it is stale' : 'a load that is older than an index does not rely on it');
}

# The statement that ends a recording has read a row, which has changed since the recording began.
$reader->ask("BEGIN; SELECT mlcache.begin_recording('inline') AS key \\gset\n");
$t->sql(view(1) . "; $applied");
like($reader->ask("SELECT sum(views), (mlcache.end_recording(:'key')).fill FROM post WHERE at < 5; COMMIT"), qr/^\d+\|f$/,
	'a recording gets the tags of the statement that ends it');
$reader->quit;

is($t->sql(<<'SQL'), 0, 'a writer calls no function of users, needs no more rights, and computes nothing for an invalid index');
CREATE FUNCTION picky(text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN ASSERT current_user <> 'cleaner'; RETURN $1; END $$;
CREATE INDEX ON note (picky(body));
CREATE INDEX ON note (reverse(body));
CREATE INDEX broken ON note ((1 / post_id));
UPDATE pg_index SET indisvalid = false, indisready = false WHERE indexrelid = 'broken'::regclass;
INSERT INTO note VALUES (0, 'zero');
UPDATE pg_index SET indisready = true WHERE indexrelid = 'broken'::regclass;
REVOKE EXECUTE ON FUNCTION reverse(text) FROM PUBLIC;
GRANT ALL ON note TO cleaner;
SET ROLE cleaner;
DELETE FROM note;
SELECT count(*) FROM note;
SQL

$t->sql("DROP TABLE fence, gate; $tables SELECT mlcache.cache_results()");
$t->wait_for('the first hit', sub { $t->sql(source_of('TABLE note')) eq 'hit' });
$applied = '';
run_cases('result cache');
race_with_build('result cache');

is($t->sql(<<"SQL") =~ s/.*\n//sr, '1|2', 'the result cache names the rows of a parallel plan at its limit');
SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0; SET min_parallel_table_scan_size = 0;
SET parallel_leader_participation = off; SET mlcache.fault_points = 'results-admission=skip';
@{[ map { "$_; SELECT id AS parallel, views FROM post ORDER BY rank LIMIT 2;" } '', view(500), view(2) ]}
SELECT hits, misses FROM mlcache.stat_results WHERE query LIKE 'SELECT id AS parallel%';
SQL

$t->stop;
done_testing();
