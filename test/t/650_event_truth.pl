# What an event says of a row is true at its version, in the stream and in a slot: each payload
# and each "deleted", through random changes and beside values that WAL or the relay leaves out.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use Digest::MD5 qw(md5_hex);
use JSON::PP;
use MlcTest;
use Test::More;

my $t = MlcTest->new('event_truth', no_tables => 1, server => "stream '100000'");
my $seen = '-';

# The stream's events since the last call.
sub streamed
{
	$t->wait_applied;
	my $entries = $t->redis->command('XRANGE', 'mlc:events', $seen, '+');

	$seen = "($entries->[-1][0]" if @$entries;
	my @events = map { +{ @{ $_->[1] } } } @$entries;

	$_->{digest} = md5_hex($_->{payload}) for grep { $_->{payload} } @events;
	return @events;
}

# The same of the slot, without those that a later event of their transaction replaces.
sub decoded
{
	return map { decode_json($_) } split /\n/, $t->sql(<<'SQL');
WITH events AS (
	SELECT e, ordinality, max(ordinality) FILTER (WHERE e ->> 'op' = 'truncate') OVER (PARTITION BY e -> 'version', e -> 'rule') AS purge
	FROM pg_logical_slot_get_changes('events', NULL, NULL) WITH ORDINALITY, CAST(data AS jsonb) e)
SELECT DISTINCT ON (e ->> 'version', e ->> 'key', e ->> 'rule') e - 'payload' || jsonb_build_object('digest', md5(e ->> 'payload'))
FROM events WHERE ordinality >= coalesce(purge, 0)
ORDER BY e ->> 'version', e ->> 'key', e ->> 'rule', ordinality DESC
SQL
}

sub story
{
	my (@events) = @_;

	return join ', ', sort map { join ' ', $_->{op}, $_->{key} // $_->{template}, $_->{deleted} ? 'deleted' : () } @events;
}

sub tells
{
	my ($sql, $expected, $name) = @_;

	$t->sql("BEGIN; $sql; COMMIT");
	return is_deeply([ story(streamed()), story(decoded()) ], [ $expected, $expected ], $name);
}

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE plain (id int PRIMARY KEY, n int, body text);
ALTER TABLE plain ALTER body SET STORAGE EXTERNAL;
CREATE TABLE whole (LIKE plain INCLUDING ALL);
CREATE TABLE fired (LIKE plain INCLUDING ALL);
CREATE TABLE late (LIKE plain INCLUDING STORAGE, UNIQUE (id) DEFERRABLE);
CREATE TABLE parted (LIKE plain INCLUDING ALL) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF parted FOR VALUES FROM (0) TO (5);
CREATE TABLE high PARTITION OF parted DEFAULT;
SQL
$t->sql("ALTER TABLE $_ REPLICA IDENTITY FULL") for qw(whole fired late low);

for (
	[ 'plain', "action => 'update'", 'plain' ],
	[ 'whole', "action => 'update'", undef ],
	[ 'fired', "action => 'replicate', capture => 'trigger'", undef ],
	[ 'late', "action => 'update'", undef ],
	[ 'parted', "action => 'replicate', consistency => 'weak'", 'high' ])
{
	my ($table, $options, $expected) = @$_;
	my (undef, undef, $notices) = $t->node->psql('postgres',
		"SET client_min_messages = notice; SELECT mlcache.attach('$table', '$table:{id}', $options)", on_error_die => 1);
	my ($named) = $notices =~ /will lack the row.*"body".*?(\w+) REPLICA IDENTITY FULL/s;

	is($named, $expected, "$table: attach names the table whose long values WAL lacks, if any");
}
$t->sql("INSERT INTO $_ SELECT generate_series(1, 3), 0, repeat('x', 3000)") for qw(plain whole fired late parted);
$t->sql("SELECT pg_create_logical_replication_slot('events', 'mlcache')");
streamed();

tells('UPDATE plain SET n = 1 WHERE id = 1; DELETE FROM plain WHERE id = 2',
	'invalidate plain:1, invalidate plain:2 deleted', 'a deletion differs from an update beside a long value');
tells('UPDATE whole SET id = 4 WHERE id = 1', 'invalidate whole:1 deleted, update whole:4', 'the old row has the long value');
tells('UPDATE fired SET id = 4 WHERE id = 1', 'invalidate fired:1, replicate fired:4', 'also under trigger capture');
tells('DELETE FROM plain WHERE id = 1; UPDATE plain SET id = 1', 'invalidate plain:1, invalidate plain:3 deleted',
	'a key that is taken again is not deleted');
tells('SET CONSTRAINTS ALL DEFERRED; INSERT INTO late VALUES (1, 7); DELETE FROM late WHERE n = 7',
	'invalidate late:1', 'nor one that two rows had under a deferred constraint');
tells('ALTER TABLE whole DROP CONSTRAINT whole_pkey; INSERT INTO whole VALUES (2, 7); DELETE FROM whole WHERE n = 7;'
	  . ' ALTER TABLE whole ADD PRIMARY KEY (id)', 'invalidate whole:2', 'or without any');
tells('TRUNCATE low', 'truncate parted:{id}', 'a truncate has its template');

# After each commit, "truth" gets the rows at its version.
my $commits = $ENV{MLC_LONG} ? 5000 : 400;
my $seed = $ENV{MLC_SEED} // int rand 1_000_000;

note "MLC_SEED=$seed";
$t->sql(<<'SQL');
CREATE UNLOGGED TABLE truth (version text, key text, digest text);
CREATE PROCEDURE change(commits int) LANGUAGE plpgsql AS $$
DECLARE
	tables text[] := '{plain,whole,fired,late,parted}';
	changes text[] := ARRAY['INSERT INTO %I VALUES ($1, 0, $3)', 'INSERT INTO %I VALUES ($1, 0, $3), ($2, 0, NULL)',
		'UPDATE %I SET n = n + 1 WHERE id <= $1', 'UPDATE %I SET body = $3 WHERE id = $1', 'DELETE FROM %I WHERE id = $1',
		'UPDATE %I SET id = $1 + $2 - id WHERE id IN ($1, $2)'];
	chosen text;
BEGIN
	FOR i IN 1 .. commits LOOP
		chosen := tables[1 + floor(random() * 5)];
		FOR j IN 0 .. random() * 4 LOOP
			BEGIN
				EXECUTE format(CASE WHEN random() < 0.01 THEN 'TRUNCATE %I' ELSE changes[1 + floor(random() * 6)] END, chosen)
				USING (random() * 8)::int, (random() * 8)::int, repeat(md5(random()::text), 1 + 99 * random()::int);
			EXCEPTION WHEN unique_violation THEN NULL;
			END;
		END LOOP;
		COMMIT;
		EXECUTE format('INSERT INTO truth SELECT mlcache.last_commit_version(), $1 || id, md5(row_to_json(r)::text) FROM %I r', chosen)
		USING chosen || ':';
		COMMIT;

		-- Some changes are combined in a batch, and some are not.
		PERFORM mlcache.wait_applied(mlcache.last_commit_version(), '60 s') WHERE i % 20 = 0;
	END LOOP;
END $$;
SQL
$t->sql("SELECT setseed($seed / 1e6);\nCALL change($commits)");
my %truth = split /[|\n]/, $t->sql('SELECT version || key, digest FROM truth');

for ([ 'stream', streamed() ], [ 'slot', decoded() ])
{
	my ($name, @events) = @$_;
	my @rows = grep { $_->{digest} } @events;
	my @deleted = grep { $_->{deleted} } @events;

	ok(@rows && @deleted, "$name: random changes give " . @rows . ' rows and ' . @deleted . ' deletions');
	is(story(grep { $_->{digest} ne ($truth{"$_->{version}$_->{key}"} // '') } @rows), '', "$name: each payload is the row");
	is(story(grep { $truth{"$_->{version}$_->{key}"} } @deleted), '', "$name: no deleted key has a row");
}

$t->sql('ALTER TABLE plain RENAME id TO number');
streamed();
decoded();
tells('TRUNCATE plain', 'truncate plain:{number}', 'the template follows a renamed column');

# The relay drops a new value that is too large to be put together.  Its row then looks as if that were unchanged.
$t->sql("SELECT pg_drop_replication_slot('events'); ALTER TABLE whole ALTER body SET STORAGE EXTENDED");
for ([ 'invalidate', 'a dropped value is not taken from the old row, and costs no other row' ],
	[ 'update', 'without the safeguard it is', 'sieve-dropped-chunks=skip' ])
{
	my ($op, $name, @fault) = @$_;

	$t->set_relay_fault(@fault) if @fault;
	$t->sql("TRUNCATE whole; INSERT INTO whole VALUES (1, 0, repeat('x', 500000)), (2, 0, 'old')");
	streamed();
	$t->sql("BEGIN; UPDATE whole SET n = 1 WHERE id = 1; UPDATE whole SET body = repeat('y', 17000000) WHERE id = 2; COMMIT");
	is_deeply({ map { $_->{key} => $_->{op} } streamed() }, { 'whole:1' => 'update', 'whole:2' => $op }, $name);
}
$t->stop;
done_testing();
