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
	$t->wait_applied;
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

$t->stop;
done_testing();
