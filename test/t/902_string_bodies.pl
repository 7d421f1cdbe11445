# Functions whose bodies are strings: the tables that they read, DDL on what only they name,
# and tenants that purge each other's rules at the same moment.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcJob;
use MlcTest;
use Test::More;

my $t = MlcTest->new('string_bodies', no_tables => 1, conf => 'client_min_messages = warning');
my ($reader, $north, $south) = map { MlcJob->new($t) } 1 .. 3;

# The reader keeps its plans, as a connection of a pool does.  Its read comes first, and fills the key.
sub is_cached
{
	my ($key, $expected, $what) = @_;

	$t->quiesce;
	is($reader->run("SELECT mlcache.get('$key')"), $expected, $what);
	return $t->is_soon("SELECT mlcache.get('$key'), (mlcache.last_read()).source ~ '^L[12]'", "$expected|t", "$key is cached");
}

sub warnings_of
{
	my ($sql, $database) = @_;

	return ($t->node->psql($database // 'postgres', $sql, on_error_die => 1))[2];
}

$t->sql(<<'SQL');
CREATE EXTENSION unaccent;
CREATE TABLE fence (n int);
CREATE TABLE tax (percent int);
CREATE TABLE product (id int PRIMARY KEY, title text);
INSERT INTO tax VALUES (10);
INSERT INTO product VALUES (1, 'lamp');
CREATE FUNCTION slug(text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN upper(unaccent($1)); END';
CREATE FUNCTION built() RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN EXECUTE ''SELECT''; RETURN 1; END';
CREATE FUNCTION fixed() RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT percent FROM tax); END';
CREATE FUNCTION rate() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT percent FROM tax); END';
CREATE FUNCTION around() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN fixed(); END';
CREATE FUNCTION attach(name text, call text, reads regclass[] = NULL) RETURNS bigint LANGUAGE sql
AS $$SELECT count(*) FROM mlcache.attach_query(name || ':{id}', 'SELECT ' || call || ' FROM product WHERE id = {id}', shape => 'value', reads => reads)$$;
SQL

# ---------- which tables a body reads ----------

is($north->error_of(q{SELECT attach('slug', 'slug(title)')}), '', 'an IMMUTABLE function that reads no table needs no reads');
like($north->error_of("SELECT attach('refused', '$_()')"), qr/cannot tell which tables/, "$_() needs reads") for qw(built fixed around);
$t->sql("SELECT attach('$_', '$_()', '{}')") for qw(fixed rate around);
for my $percent (10, 20)
{
	$t->sql("UPDATE tax SET percent = $percent");
	is_cached("$_:1", $percent, "reads hides no table of $_()") for qw(fixed rate around);
}
$t->sql('SELECT mlcache.detach_query(key) FROM mlcache.documents');

# ---------- DDL on what only a body names ----------

my $order = q{CREATE COLLATION shelf (provider = icu, locale = 'en'};

$t->sql(<<"SQL");
$order);
CREATE FUNCTION first() RETURNS text STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT min(v COLLATE shelf) FROM unnest(''{v2, v10}''::text[]) v); END';
SELECT attach('first', 'first()');
SQL
is_cached('first:1', 'v10', 'a body sorts by a collation');
$t->sql('DROP COLLATION shelf; ' . $order =~ s/'en'/'en-u-kn')/r);
is_cached('first:1', 'v2', 'which is made anew');
$t->sql(<<'SQL');
SELECT attach('plain', 'title');
SELECT mlcache.attach('product', 'loaded:{id}', loader => 'SELECT title FROM product WHERE id = $1', filter => 'id > 0');
SQL
is_cached("$_:1", 'lamp', 'a rule calls no such body') for qw(plain loaded);
$t->sql("CREATE TYPE mood AS ENUM ('calm')");
$t->quiesce;
is(join(' ', map { $t->redis->command('EXISTS', "$_:1") } qw(first plain loaded)), '0 1 1', 'and is not purged with those that do');
$t->sql("SELECT mlcache.detach_query(key) FROM mlcache.documents; SELECT mlcache.detach('product')");

# ---------- tenants ----------

# Each transaction has locked its own tables and views before the other's statement runs.
for my $change ('DROP SCHEMA TENANT CASCADE', q{ALTER TYPE TENANT.state ADD VALUE 'shut'; GRANT USAGE ON SCHEMA TENANT TO PUBLIC})
{
	$t->sql(<<'SQL' =~ s/TENANT/$_/gr) for qw(north south);
CREATE SCHEMA TENANT;
SET search_path = TENANT;
CREATE TYPE state AS ENUM ('open');
CREATE TABLE item (id int PRIMARY KEY, name text);
INSERT INTO item VALUES (1, 'kettle');
CREATE FUNCTION loud(text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN upper(public.unaccent($1)); END';
CREATE OPERATOR ! (FUNCTION = loud, RIGHTARG = text);
SELECT mlcache.attach_query('TENANT_query:{id}', 'SELECT loud(name) FROM item WHERE id = {id}', shape => 'value');
SELECT mlcache.attach('item', 'TENANT_loader:{id}', loader => 'SELECT loud(name) FROM item WHERE id = $1', consistency => 'strong');
SELECT mlcache.attach('item', 'TENANT_filter:{id}', filter => 'loud(name) > ''''');
SQL
	is_cached('south_query:1', 'KETTLE', 'a tenant has rules');
	$north->run('BEGIN; ALTER TABLE north.item ADD note text');
	$south->run('BEGIN; ALTER TABLE south.item ADD note text');
	ok(!$north->start($change =~ s/TENANT/north/gr), "north does not wait for south with $change");
	$south->start($change =~ s/TENANT/south/gr);
	is($_->finish, '', 'the statement succeeds') for $north, $south;
	$_->submit('COMMIT') for $north, $south;
	is($_->finish, '', 'and so does the commit') for $north, $south;
}
$t->sql('DROP SCHEMA north, south CASCADE');

# ---------- stored queries that lack a table ----------

# No hook sees an update of the catalog, so the queries keep the sources that they had.
$t->sql(<<'SQL');
CREATE FUNCTION gains() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN 0; END';
CREATE FUNCTION loses() RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN 0; END';
SELECT attach('gains', 'gains()', '{}'), attach('loses', 'loses()');
SQL
is_cached("$_:1", 0, 'a stored query has an old value') for qw(gains loses);
$t->sql(q{UPDATE pg_proc SET prosrc = 'BEGIN RETURN (SELECT percent FROM tax); END' WHERE proname IN ('gains', 'loses')});

my $dump = $t->node->basedir . '/dump';
my $warning = qr/^[^\n]*WARNING:  attached query 'loses:\{id\}' is not cached .*HINT:  List its tables with reads/s;
my $followed = q{SELECT key FROM mlcache.document_sources WHERE relation = 'tax'::regclass ORDER BY 1};

$t->node->command_ok([ 'pg_dump', '-f', $dump, 'postgres' ], 'the dump');
like(warnings_of('SELECT mlcache.repair_rules()'), $warning, 'the repair that ends an update names the query that loses its hits');
is_cached('gains:1', 20, 'the other is purged');
$t->sql('UPDATE tax SET percent = 30');
is_cached('gains:1', 30, 'and follows the table');
is($t->sql(q{SELECT mlcache.get('loses:1')}), 30, 'the first is read from its tables');
like($t->sql(q{SELECT advice FROM mlcache.health() WHERE finding = 'document not cached'}), qr/alter_query\('loses:\{id\}', reads/,
	'its finding has the cure');
is($north->error_of('SELECT mlcache.apply_rules(mlcache.export_rules())'), '', 'a deploy of the same rules succeeds');
$t->sql(q{SELECT mlcache.alter_query('loses:{id}', reads => '{tax}')});
is_cached('loses:1', 30, 'the cure works');

$t->sql('CREATE DATABASE restored');
like(warnings_of("\\i $dump", 'restored'), $warning, 'a restore names that query too');
is($t->node->safe_psql('restored', $followed), 'gains:{id}', 'and gives the other its table');

# ---------- the tables of extensions ----------

$t->sql(<<'SQL');
CREATE EXTENSION tcn;
CREATE TABLE projection (n int);
CREATE TABLE place (id int PRIMARY KEY);
ALTER EXTENSION tcn ADD TABLE projection;
CREATE FUNCTION project() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT n FROM projection); END';
SQL
my $sources = "BEGIN; SELECT count(*) FROM mlcache.attach_query('place:{id}', 'SELECT project() FROM place WHERE id = {id}', reads => %s); ROLLBACK";

is($t->sql(sprintf $sources, 'NULL'), 2, "an extension's table is followed");
is($t->sql(sprintf $sources, "'{}'"), 1, '...unless reads leaves it out');

$t->stop;
done_testing();
