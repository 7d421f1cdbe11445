# In a database without rules, DDL reads no more of large catalogs than it does without mlcache.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use Test::More;

my $TENANTS = 100;
my $TENANT = <<'SQL';
CREATE SCHEMA s#; CREATE TYPE s#.state AS ENUM ('a'); CREATE TABLE s#.job (id int PRIMARY KEY, s s#.state);
CREATE VIEW v# AS TABLE s#.job; CREATE POLICY p ON s#.job USING (true);
CREATE FUNCTION s#.f(s#.state) RETURNS int LANGUAGE sql AS 'SELECT 1';
CREATE OPERATOR s#.! (rightarg = s#.state, function = s#.f); CREATE COLLATION s#.bytes FROM "C";
CREATE AGGREGATE s#.total(int) (sfunc = int4pl, stype = int);
CREATE TRIGGER g BEFORE UPDATE ON s#.job FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger();
SQL
my @statements = map { split /; |\n/ } <DATA>;
my $node = MlcNode->new('ddl');

$node->init;
$node->append_conf('postgresql.conf', "shared_preload_libraries = mlcache\nlog_statement = none");
$node->start;

# A session hands in its counts only between messages, so these include the commit's.
my $catalogs = $node->safe_psql('postgres',
	"SELECT array_agg(oid) FROM pg_class WHERE relnamespace = 'pg_catalog'::regnamespace AND relkind IN ('r', 'i')");
my $READ = "SELECT sum(pg_stat_get_xact_tuples_returned(oid)) FROM unnest('$catalogs'::oid[]) oid";

# The rows of catalogs that each statement reads.
sub rows_read
{
	my ($database) = @_;
	my $session = MlcScenes::session($node, database => $database);
	my @rows;

	for my $statement (@statements)
	{
		my ($status, $out, $err) = $session->run([ [ "$READ; BEGIN; $statement; COMMIT; $READ", 0 ] ]);
		my @counts = split /\n/, $out;

		die "$statement: $err" if $status;
		push @rows, $counts[-1] - $counts[0];
	}
	$session->quit;
	return @rows;
}

# How many more that are once the catalogs have grown.
sub growth
{
	my ($database, $setup) = @_;

	$node->safe_psql('postgres', "CREATE DATABASE $database");
	$node->safe_psql($database, $setup);
	my @small = rows_read($database);

	$node->safe_psql($database, 'BEGIN;' . join('', map { $TENANT =~ s/#/$_/gr } 1 .. $TENANTS) . 'COMMIT');
	return map { $_ - shift @small } rows_read($database);
}

my @plain = growth('plain', 'SELECT');
my @cached = growth('cached', 'CREATE EXTENSION mlcache; SELECT mlcache.cache_results()');

cmp_ok($cached[$_] - $plain[$_], '<', $TENANTS / 2, $statements[$_]) for 0 .. $#statements - 1;
cmp_ok($plain[-1], '>=', $TENANTS, 'the last statement scans a catalog, which shows in these counts');
done_testing();

__DATA__
CREATE SCHEMA app; CREATE ROLE clerk; CREATE TYPE state AS ENUM ('new'); CREATE TYPE pair AS (a state)
CREATE DOMAIN amount AS int; CREATE TABLE job (id serial PRIMARY KEY, s state, p pair[], n amount)
ALTER TYPE state ADD VALUE 'paid'; ALTER TYPE state RENAME VALUE 'new' TO 'open'
ALTER TYPE pair ADD ATTRIBUTE b int; ALTER TYPE pair RENAME ATTRIBUTE b TO c; ALTER TYPE pair OWNER TO clerk
ALTER TYPE state RENAME TO phase; ALTER TYPE phase SET SCHEMA app; ALTER DOMAIN amount ADD CHECK (VALUE > 0)
ALTER TABLE job ADD note text; ALTER TABLE job ALTER note TYPE varchar(9); ALTER TABLE job RENAME note TO remark
ALTER TABLE job DROP remark; ALTER TABLE job OWNER TO clerk; ALTER TABLE job REPLICA IDENTITY FULL
CREATE INDEX by_n ON job (n); REINDEX TABLE job; CLUSTER job USING by_n; DROP INDEX by_n; ANALYZE job; TRUNCATE job
CREATE TABLE log (id int REFERENCES job) PARTITION BY LIST (id); CREATE TABLE rest PARTITION OF log DEFAULT
ALTER TABLE log DETACH PARTITION rest; ALTER TABLE log ATTACH PARTITION rest DEFAULT
CREATE TABLE child () INHERITS (job); CREATE TEMP TABLE scratch AS TABLE job; DISCARD TEMP
CREATE VIEW jobs AS TABLE job; CREATE OR REPLACE VIEW jobs AS TABLE job; DROP VIEW jobs
CREATE MATERIALIZED VIEW kept AS TABLE job; REFRESH MATERIALIZED VIEW kept; ALTER SEQUENCE job_id_seq RESTART
CREATE FUNCTION f(pair) RETURNS int LANGUAGE sql AS 'SELECT 1'; ALTER FUNCTION f STABLE
REVOKE ALL ON FUNCTION f(pair) FROM PUBLIC; CREATE AGGREGATE app.total(int) (sfunc = int4pl, stype = int)
CREATE OR REPLACE FUNCTION f(pair) RETURNS int LANGUAGE sql AS 'SELECT 2'; ALTER FUNCTION f RENAME TO g
CREATE CAST (pair AS int) WITH FUNCTION g; CREATE OPERATOR ! (rightarg = pair, function = g); DROP FUNCTION g CASCADE
CREATE POLICY p ON job USING (true); ALTER TABLE job ENABLE ROW LEVEL SECURITY; DROP POLICY p ON job
CREATE TRIGGER g BEFORE UPDATE ON job FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()
ALTER TABLE job DISABLE TRIGGER ALL; DROP TRIGGER g ON job; COMMENT ON TABLE job IS 'work'
GRANT SELECT ON log TO clerk; GRANT SELECT ON ALL TABLES IN SCHEMA app TO clerk; GRANT USAGE ON SCHEMA public TO clerk
GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA app TO clerk; GRANT pg_monitor TO clerk; ALTER ROLE clerk BYPASSRLS
ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO clerk; CREATE COLLATION app.bytes FROM "C"
CREATE TEXT SEARCH CONFIGURATION app.words (COPY = simple); CREATE PUBLICATION feed FOR TABLE job; DROP PUBLICATION feed
CREATE EXTENSION tcn; DROP EXTENSION tcn; ALTER TABLE job RENAME TO task; ALTER TABLE task SET SCHEMA app
ALTER SCHEMA app RENAME TO shop; DROP TABLE log; DROP SCHEMA shop CASCADE; REASSIGN OWNED BY clerk TO postgres
DROP TYPE pair; DROP DOMAIN amount; DROP OWNED BY clerk; DROP ROLE clerk
SELECT count(*) FROM pg_class
