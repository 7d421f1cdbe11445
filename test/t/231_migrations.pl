# The usual migrations of Django and Rails, as the SQL that they send, at random
# over tables with rules and documents.  Each must succeed.  After each, and again
# after writes to all tables, every copy equals its query or health() reports it.
# One whose query can be run must not be reported.
#
# For other runs set MLC_DDL_SEEDS, for example to 1-100.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use List::Util qw(shuffle);
use MlcTest;
use Test::More;

my ($first, $last) = split /-/, $ENV{MLC_DDL_SEEDS} // (MlcTest::LONG ? '1-10' : '1-1');
my $t = MlcTest->new('migrations', no_tables => 1, conf => <<'CONF');
jit = off
client_min_messages = error
search_path = 'app, public'
mlcache.lease_wait = 60s
CONF

$t->sql(<<'SQL');
CREATE ROLE app IN ROLE pg_monitor;
GRANT USAGE ON FOREIGN SERVER redis TO app;

-- Each template, and the query that its key with the number $1 must equal.
CREATE TABLE public.reading (template text, plain text);
GRANT ALL ON public.reading TO app;
CREATE FUNCTION public.compare(OUT wrong text, OUT hits int, OUT reported int) LANGUAGE plpgsql AS $$
DECLARE
	subjects text[] := ARRAY(SELECT subject FROM mlcache.health() WHERE finding ~ '^document|^rule not bound');
	r record;
	copy text;
	truth text;
BEGIN
	hits := 0;
	reported := 0;
	FOR r IN SELECT *, regexp_replace(template, '\{.*\}', n::text) AS key FROM reading, generate_series(1, 2) n LOOP
		BEGIN
			EXECUTE r.plain INTO truth USING r.n;
		EXCEPTION WHEN syntax_error_or_access_rule_violation THEN
			reported := reported + 1;
			IF r.template ~ '^doc' AND r.template <> ALL (subjects) THEN
				wrong := concat(wrong, format('%s is not reported: %s; ', r.key, SQLERRM));
			END IF;
			CONTINUE;
		END;
		copy := mlcache.get(r.key);
		hits := hits + ((mlcache.last_read()).source IN ('L1', 'L2'))::int;
		IF copy::jsonb IS DISTINCT FROM truth::jsonb OR r.template = ANY (subjects) THEN
			wrong := concat(wrong, format('%s is %s, and should be %s; reported are %s; ', r.key, copy, truth, subjects));
		END IF;
	END LOOP;
END
$$;

-- Changes one column of one row in each table, whatever columns there are by now.
CREATE PROCEDURE public.write() LANGUAGE plpgsql AS $$
DECLARE
	c record;
BEGIN
	FOR c IN
		SELECT DISTINCT ON (attrelid) attrelid::regclass AS relation, attname, atttypid = ANY ('{text,varchar}'::regtype[]) AS is_text
		FROM pg_attribute JOIN pg_class ON oid = attrelid
		WHERE relnamespace = 'app'::regnamespace AND relkind = 'r' AND attnum > 0 AND attname !~ '^id'
			AND atttypid = ANY ('{text,varchar,int,bigint,numeric}'::regtype[])
		ORDER BY attrelid, random()
	LOOP
		EXECUTE format('UPDATE %s SET %I = %s WHERE id = %s', c.relation, c.attname,
			CASE WHEN c.is_text THEN quote_literal(floor(random() * 999)) ELSE (1 + (random() < 0.5)::int)::text END,
			1 + (random() < 0.5)::int);
	END LOOP;
END
$$;
SQL

sub pick { return $_[ int rand @_ ] }

my %documents = (
	star => 'SELECT book.* FROM book WHERE id = {id}',
	named => 'SELECT title, pages FROM book WHERE id = {id}',
	joined => 'SELECT b.title, a.name FROM book b JOIN author a ON a.id = b.author_id WHERE b.id = {id}',
	grouped => 'SELECT a.*, sum(stars) FROM author a JOIN book b ON b.author_id = a.id'
	  . ' LEFT JOIN review r ON r.book_id = b.id WHERE a.id = {id} GROUP BY a.id',
	ranged => 'SELECT title FROM book WHERE pages <= {id} ORDER BY id',
	filtered => 'SELECT body FROM review WHERE book_id = {id} AND stars > 1 ORDER BY id');

sub schema
{
	my $action = pick("action => 'update'", "action => 'replicate'", "action => 'refresh'", "consistency => 'strong'");
	my $sql = <<"SQL";
RESET ROLE;
DROP SCHEMA IF EXISTS app CASCADE;
CREATE SCHEMA app AUTHORIZATION app;
SET ROLE app;
CREATE TABLE author (id serial PRIMARY KEY, name varchar(20), born int);
CREATE TABLE book (id serial PRIMARY KEY, author_id int, title varchar(20), pages int);
CREATE TABLE review (id serial PRIMARY KEY, book_id int, stars int, body varchar(20));
INSERT INTO author VALUES (1, '1', 1), (2, '2', 2);
INSERT INTO book VALUES (1, 1, '1', 1), (2, 2, '2', 2);
INSERT INTO review VALUES (1, 1, 2, '1'), (2, 2, 1, '2');
SELECT mlcache.attach('book', 'book:{id}', $action);
SELECT mlcache.attach('book', 'title:{id}', columns => '{title,pages}');
SELECT mlcache.attach('book', 'long:{id}', filter => 'pages > 1');
SELECT mlcache.attach('author', 'name:{id}', loader => 'SELECT json_build_array(name, born) FROM author WHERE id = \$1');
TRUNCATE reading;
INSERT INTO reading VALUES ('book:{id}', 'SELECT to_json(b) FROM book b WHERE id = \$1'),
	('title:{id}', 'SELECT to_json(b) FROM (SELECT title, pages FROM book WHERE id = \$1) b'),
	('long:{id}', 'SELECT to_json(b) FROM book b WHERE id = \$1 AND (pages > 1 OR true)'),
	('name:{id}', 'SELECT json_build_array(name, born) FROM author WHERE id = \$1');
SQL

	for my $name (sort keys %documents)
	{
		my $options = pick('', ", action => 'refresh'", ", capture => 'wal'", ", capture => 'trigger'");

		$sql .= "SELECT mlcache.attach_query('doc-$name:{id}', '$documents{$name}'$options);"
		  . "INSERT INTO reading VALUES ('doc-$name:{id}', replace('SELECT json_agg(q) FROM ($documents{$name}) q', '{id}', '\$1'));";
	}
	return $sql;
}

my %strings = (author => ['name'], book => ['title'], review => ['body']);
my %numbers = (author => ['born'], book => [qw(author_id pages)], review => [qw(book_id stars)]);
my $serial = 0;

# For each kind, migrations that leave all names as they were.  x is a new name.
sub kinds
{
	my $x = 'x' . ++$serial;
	my $table = pick(sort keys %strings);
	my ($string, $number) = (pick(@{ $strings{$table} }), pick(@{ $numbers{$table} }));
	my ($column, $type) = @{ pick([ $string, 'varchar(99)' ], [ $number, 'bigint' ]) };
	my $alter = qq(ALTER TABLE "$table");
	my $cascade = pick('', ' CASCADE');
	my $length = 20 + $serial;
	my ($child, $parent) = @{ pick([qw(book author)], [qw(review book)]) };
	my $copy = qq($alter ADD "$x" $type; UPDATE "$table" SET "$x" = "$column");

	return (
		'add and remove a field' => [
			qq($alter ADD COLUMN "$x" integer DEFAULT 1 NOT NULL; $alter ALTER COLUMN "$x" DROP DEFAULT),
			qq($alter DROP COLUMN "$x"$cascade) ],
		'add timestamps' => [ qq($alter ADD "$x" timestamp(6) DEFAULT '2020-01-01' NOT NULL, ADD "${x}_b" timestamp(6)) ],
		'a longer varchar' => [ qq($alter ALTER COLUMN "$string" TYPE varchar($length)) ],
		'varchar to text' => [ qq($alter ALTER COLUMN "$string" TYPE text USING "$string"::text) ],
		'int to bigint' => [ qq($alter ALTER COLUMN "$number" TYPE bigint USING "$number"::bigint) ],
		'BigAutoField' => [ qq(ALTER TABLE "$parent" ALTER COLUMN "id" TYPE bigint USING "id"::bigint;)
			  . qq( ALTER TABLE "$child" ALTER COLUMN "${parent}_id" TYPE bigint USING "${parent}_id"::bigint) ],
		'rename a column' => [ qq($alter RENAME COLUMN "$column" TO "$x"), qq($alter RENAME COLUMN "$x" TO "$column") ],
		'rename the key' => [ qq($alter RENAME COLUMN "id" TO "$x"; $alter RENAME COLUMN "$x" TO "id") ],
		'remove a field that is read' => [ qq($alter DROP COLUMN "$column"$cascade), qq($alter ADD COLUMN "$column" $type DEFAULT '2') ],
		'copy, remove and rename' => [ $copy, qq($alter DROP COLUMN "$column"$cascade), qq($alter RENAME COLUMN "$x" TO "$column") ],
		'copy and exchange' => [ $copy, qq($alter RENAME COLUMN "$column" TO "${x}_old"; $alter RENAME COLUMN "$x" TO "$column"),
			qq($alter DROP COLUMN "${x}_old"$cascade) ],
		'null and default' => [ qq($alter ALTER COLUMN "$number" SET DEFAULT 1; UPDATE "$table" SET "$number" = 1 WHERE "$number" IS NULL;)
			  . qq( $alter ALTER COLUMN "$number" SET NOT NULL), qq($alter ALTER COLUMN "$number" DROP NOT NULL) ],
		'an index' => [ qq(CREATE INDEX CONCURRENTLY "$x" ON "$table" ("$column")), qq(DROP INDEX IF EXISTS "$x") ],
		'a foreign key' => [ qq(ALTER TABLE "$child" ADD CONSTRAINT "$x" FOREIGN KEY ("${parent}_id") REFERENCES "$parent" ("id"))
			  . ' DEFERRABLE INITIALLY DEFERRED', qq(SET CONSTRAINTS "$x" IMMEDIATE; ALTER TABLE "$child" DROP CONSTRAINT "$x") ],
		'a new primary key' => [ qq($alter DROP CONSTRAINT "${table}_pkey"; $alter ADD CONSTRAINT "${table}_pkey" PRIMARY KEY ("id")) ],
		'rename a table' => [ qq($alter RENAME TO "$x"), qq(ALTER TABLE "$x" RENAME TO "$table") ],
		'remake a table' => [ qq(CREATE TABLE "$x" AS TABLE "review"; DROP TABLE "review"$cascade),
			qq(ALTER TABLE "$x" RENAME TO "review"; ALTER TABLE "review" ADD CONSTRAINT "review_pkey" PRIMARY KEY ("id")) ]);
}

my ($migrations, $hits, $reported) = (0, 0, 0);

# Returns what is wrong.  Both frameworks run a migration in one transaction where they can.
sub migrate
{
	my ($sql) = @_;
	my $applied = "SELECT 'applied', mlcache.wait_applied(mlcache.last_commit_version(), '$PATIENCE s');";
	my $compare = "$applied SELECT 'compared', hits, reported, wrong FROM compare();";
	my $seed = rand;
	my $out = $t->sql('SET ROLE app; ' . ($sql =~ /CONCURRENTLY/ ? "$sql;" : "BEGIN; $sql; COMMIT;")
		  . "$compare SELECT setseed($seed); CALL write(); $compare");
	my @wrong;

	die "not applied: $sql" if $out =~ /^applied\|f/m;
	$migrations++;
	while ($out =~ /^compared\|(\d+)\|(\d+)\|(.*)/mg)
	{
		$hits += $1;
		$reported += $2;
		push @wrong, "after $sql: $3" if $3;
	}
	return @wrong;
}

for my $seed ($first .. $last)
{
	srand $seed;
	my %kinds = kinds();

	is(join("\n", migrate(schema())), '', "seed $seed: attached");
	for my $kind (shuffle sort keys %kinds)
	{
		%kinds = kinds();
		is(join("\n", map { migrate($_) } @{ $kinds{$kind} }), '', "seed $seed: $kind");
	}
}
cmp_ok($hits, '>', $migrations * 5, "copies were cached through $migrations migrations");
cmp_ok($reported, '>', 0, 'some queries did not fit the schema for a while');
is($t->count_log(qr/terminated by signal|cannot be decoded|deadlock detected/, 0), 0, 'the relay has lived through it');

$t->stop;
done_testing();
