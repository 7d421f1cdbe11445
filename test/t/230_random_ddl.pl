# Random DDL of every kind that can reach a table.  After each statement every
# copy equals what plain SQL gives, and is cached again for the next one.
#
# For a long run set MLC_DDL_SEEDS, for example to 1-100.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use List::Util qw(shuffle);
use MlcTest;
use Test::More;

my ($first, $last) = split /-/, $ENV{MLC_DDL_SEEDS} // (MlcTest::LONG ? '1-2' : '1-1');
my $t = MlcTest->new('random_ddl', drops => 1, no_tables => 1, conf => <<'CONF');
jit = off
client_min_messages = error
search_path = 'app, public'
mlcache.lease_wait = 60s
CONF

$t->sql(<<'SQL');
CREATE TABLE public.fence (n int PRIMARY KEY);
SELECT mlcache.attach('fence', key => 'fence:{n}');
CREATE ROLE first_owner SUPERUSER;
CREATE ROLE second_owner SUPERUSER;
CREATE ROLE maker SUPERUSER;

-- Each way to read a cache, and the query whose result it must have.
CREATE TABLE public.reading (cached text, plain text);
CREATE FUNCTION public.compare(OUT wrong text, OUT hits int) LANGUAGE plpgsql AS $$
DECLARE
	r reading;
	copy text;
	truth text;
BEGIN
	hits := 0;
	FOR r IN TABLE reading LOOP
		EXECUTE 'SELECT ' || r.cached INTO copy;
		hits := hits + ((mlcache.last_read()).source IN ('L1', 'L2'))::int;
		EXECUTE r.plain INTO truth;
		IF copy::jsonb IS DISTINCT FROM truth::jsonb THEN
			wrong := concat(wrong, format('%s is %s, not %s; ', r.cached, copy, truth));
		END IF;
	END LOOP;
END
$$;
SQL

my $schema = <<'SQL';
DROP SCHEMA IF EXISTS app CASCADE;
CREATE SCHEMA app;
CREATE TYPE shape AS (id int, v int);
CREATE TABLE plain (id int PRIMARY KEY, v int);
CREATE TABLE typed OF shape (PRIMARY KEY (id));
CREATE TABLE parent (id int NOT NULL, v int);
CREATE TABLE child (PRIMARY KEY (id)) INHERITS (parent);
CREATE TABLE root (id int PRIMARY KEY, v int) PARTITION BY LIST (id);
CREATE TABLE leaf PARTITION OF root FOR VALUES IN (1);
INSERT INTO plain VALUES (1, 0);
INSERT INTO typed VALUES (1, 0);
INSERT INTO child VALUES (1, 0);
INSERT INTO root VALUES (1, 0);
TRUNCATE reading;
SQL

sub pick { return $_[ int rand @_ ] }

# Each table gets a rule for its rows, one with a loader, a document and a tag.
sub attach
{
	my ($table) = @_;
	my $options = pick("consistency => 'strong'", "action => 'update'", "action => 'replicate'",
		"action => 'refresh'", "capture => 'trigger'", "action => 'invalidate'");

	return <<"SQL";
ALTER TABLE $table OWNER TO first_owner;
SELECT mlcache.attach('$table', '$table:{id}', negative_ttl => '1 h', $options);
SELECT mlcache.attach('$table', 'loaded-$table:{id}',
	loader => 'SELECT json_build_array(t, current_user) FROM $table t WHERE id = \$1');
SELECT mlcache.attach('$table', tag => '$table');
SELECT mlcache.attach_query('document-$table:{id}', 'SELECT to_json(t) AS j FROM $table t WHERE id = {id}', shape => 'value');
INSERT INTO reading
SELECT format('mlcache.get(%L)', prefix || '$table:' || id), format('SELECT %s FROM $table t WHERE id = %s', shown, id)
FROM generate_series(1, 2) id, (VALUES ('', 'to_json(t)'), ('document-', 'to_json(t)'), ('loaded-',
	\$\$json_build_array(t, (SELECT relowner::regrole FROM pg_class WHERE oid = '$table'::regclass))\$\$)) k(prefix, shown)
UNION ALL
SELECT \$\$mlcache.fetch('$table', 'TABLE $table ORDER BY id', tags => '{$table}')\$\$,
	\$\$SELECT coalesce(json_agg(t ORDER BY id), '[]') FROM $table t\$\$;
SQL
}

my $serial = 0;

# Gives a table a column in the way that it takes one; the typed one has no defaults.
sub add
{
	my ($table, $column, $type, $value) = @_;

	return "ALTER TYPE shape ADD ATTRIBUTE $column $type CASCADE; UPDATE typed SET $column = $value"
	  if $table eq 'typed';
	return "ALTER TABLE $table ADD $column $type DEFAULT $value; ALTER TABLE $table ALTER $column DROP DEFAULT";
}

# The statements of each kind, in their order, for a table and a new name.
sub kinds
{
	my ($table, $x) = @_;
	my $real = $table eq 'typed' ? 'plain' : $table;
	my $ruled = $table eq 'parent' ? 'child' : $table;
	my $enum = "CREATE TYPE $x AS ENUM ('a');";
	my ($holder, $value) = @{ pick([ $x, "'a'" ], [ "$x\[]", "'{a}'" ], [ "${x}_range", "'[a,a]'" ],
		[ "${x}_domain", "'a'" ], [ "${x}_row", "'(1,a)'" ]) };
	my $with_enum = "$enum CREATE TYPE ${x}_range AS RANGE (subtype = $x); CREATE DOMAIN ${x}_domain AS $x;"
	  . " CREATE TABLE ${x}_row (n int, e $x);" . add($table, $x, $holder, $value);
	my $partition = "CREATE TABLE $x (LIKE root INCLUDING ALL);";
	my $attach = "ALTER TABLE root ATTACH PARTITION $x FOR VALUES IN (2)";
	my $update = "UPDATE $ruled SET v = v + 1";

	return (
		column => [ add($real, $x, 'int', 1), "ALTER TABLE $real ALTER $x TYPE int USING $x + 1",
			"ALTER TABLE $real ALTER $x TYPE text", "ALTER TABLE $real DROP $x" ],
		rename => [ add($real, $x, 'int', 1),
			'ALTER ' . pick('TABLE', 'VIEW', 'MATERIALIZED VIEW', 'FOREIGN TABLE') . " $real RENAME $x TO ${x}_new" ],
		attribute => [ "ALTER TYPE shape ADD ATTRIBUTE $x int CASCADE", "UPDATE typed SET $x = 1",
			"ALTER TYPE shape RENAME ATTRIBUTE $x TO ${x}_new CASCADE",
			"ALTER TYPE shape ALTER ATTRIBUTE ${x}_new TYPE text CASCADE",
			"ALTER TYPE shape DROP ATTRIBUTE ${x}_new CASCADE" ],
		enum => [ $with_enum, "ALTER TYPE $x RENAME VALUE 'a' TO 'b'", "DROP TYPE $x CASCADE" ],
		domain => [ "CREATE DOMAIN $x AS int;" . add($table, $x, $x, 1), "DROP DOMAIN $x CASCADE" ],
		collation => [ "CREATE COLLATION $x FROM \"C\";" . add($table, $x, "text COLLATE $x", "'a'"),
			"DROP COLLATION $x CASCADE" ],
		generated => [ "CREATE FUNCTION $x(int) RETURNS int IMMUTABLE LANGUAGE sql RETURN 7;"
			  . " ALTER TABLE $real ADD $x int GENERATED ALWAYS AS ($x(id)) STORED", "DROP FUNCTION $x CASCADE" ],
		extension => [ 'CREATE EXTENSION citext SCHEMA public;' . add($table, $x, 'citext', "'a'"),
			'DROP EXTENSION citext CASCADE' ],
		schema => [ "CREATE SCHEMA $x CREATE TABLE r (n int);" . add($table, $x, "$x.r", "'(1)'"),
			"DROP SCHEMA $x CASCADE" ],
		owned => [ "SET ROLE maker; $enum RESET ROLE;" . add($table, $x, $x, "'a'"), 'DROP OWNED BY maker CASCADE' ],
		'row type' => [ "CREATE TABLE $x (a int, b int);" . add($table, $x, $x, "'(1,2)'"), "ALTER TABLE $x ADD c int",
			"ALTER TABLE $x RENAME a TO d", "ALTER TABLE $x DROP b", "DROP TABLE $x CASCADE" ],
		'view type' => [ "CREATE VIEW $x AS SELECT 1 a;" . add($table, $x, $x, "'(1)'"),
			"CREATE OR REPLACE VIEW $x AS SELECT 1 a, 2 b", "ALTER VIEW $x RENAME a TO c", "DROP VIEW $x CASCADE" ],
		cast => [ $enum . add($table, $x, $x, "'a'"),
			"CREATE FUNCTION $x($x) RETURNS json LANGUAGE sql IMMUTABLE RETURN to_json(1); CREATE CAST ($x AS json) WITH FUNCTION $x",
			"CREATE OR REPLACE FUNCTION $x($x) RETURNS json LANGUAGE sql IMMUTABLE RETURN to_json(2)",
			"DROP FUNCTION $x CASCADE" ],
		regclass => [ "CREATE SCHEMA $x CREATE SEQUENCE s;" . add($table, $x, 'regclass[]', "'{$x.s}'"),
			"ALTER SEQUENCE $x.s RENAME TO r", "ALTER SCHEMA $x RENAME TO ${x}_new", "DROP SCHEMA ${x}_new CASCADE" ],
		'full partition' => [ "$partition INSERT INTO $x (id, v) VALUES (2, 0); $attach", "UPDATE $x SET v = 1",
			pick("ALTER TABLE root DETACH PARTITION $x", "DROP TABLE $x") ],
		'empty partition' => [ "$partition $attach", "INSERT INTO $x (id, v) VALUES (2, 0)",
			pick("TRUNCATE $x", "DELETE FROM $x"), pick("ALTER TABLE root DETACH PARTITION $x", "DROP TABLE $x") ],
		'nested partition' => [ "CREATE TABLE $x PARTITION OF root FOR VALUES IN (2) PARTITION BY LIST (id);"
			  . " CREATE SCHEMA $x CREATE TABLE l PARTITION OF app.$x DEFAULT",
			'INSERT INTO root (id, v) VALUES (2, 0)', "DROP SCHEMA $x CASCADE", "DROP TABLE $x" ],
		identity => [ 'ALTER TABLE ' . ($ruled eq 'root' ? 'leaf' : $ruled) . ' REPLICA IDENTITY NOTHING',
			$update, "INSERT INTO plain (id, v) VALUES (3, 0); UPDATE plain SET id = 2 WHERE id = 3",
			'DELETE FROM plain WHERE id = 2' ],
		owner => [ "ALTER TABLE $ruled OWNER TO second_owner", 'REASSIGN OWNED BY second_owner TO first_owner' ],
		rewrite => [ "ALTER TABLE plain SET ACCESS METHOD heap; CLUSTER plain USING plain_pkey; $update" ],
		'one transaction' => [ "$update;" . add($table, $x, 'int', 1) . "; $update" ]);
}

# The ways in which a statement may come.
sub wrap
{
	my ($sql) = @_;

	return pick("$sql;", "BEGIN; $sql; COMMIT;", "DO \$do\$ BEGIN $sql; END \$do\$;",
		"BEGIN; SAVEPOINT s; $sql; ROLLBACK TO s; $sql; COMMIT;",
		"SET session_replication_role = replica; $sql;");
}

my ($statements, $hits, $readings) = (0, 0, 0);

sub run
{
	my ($sql) = @_;
	my $applied = $t->sql("$sql SELECT 'applied', mlcache.wait_applied(mlcache.last_commit_version(), '$PATIENCE s')");

	die "not applied: $sql" unless $applied =~ /^applied\|t$/m;
	my ($wrong, $cached) = $t->sql("SELECT coalesce(wrong, '-') FROM compare(); SELECT hits FROM compare()") =~ /(.*)\n(\d+)/s;
	$statements++;
	$hits += $cached;
	return $wrong eq '-' ? () : "after $sql\n$wrong";
}

for my $seed ($first .. $last)
{
	srand $seed;
	my %kinds = kinds('plain', 'x');

	is(join("\n", run($schema . join '', map { attach($_) } qw(plain typed child root))), '', "seed $seed: attached");
	$readings = $t->sql('SELECT count(*) FROM reading');
	for my $kind (shuffle sort keys %kinds)
	{
		%kinds = kinds(pick(qw(plain typed parent root)), 'x' . ++$serial);
		is(join("\n", map { run(wrap($_)) } @{ $kinds{$kind} }), '', "seed $seed: $kind");
	}
}
cmp_ok($hits, '>', $statements * $readings / 2, "most copies were cached before each of $statements statements");
is($t->count_log(qr/terminated by signal|cannot be decoded/, 0), 0, 'the relay has lived through it');

$t->stop;
done_testing();
