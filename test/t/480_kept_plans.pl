# No plan that a session keeps carries one tenant's value to the next.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('kept_plans', bare => 1);
my $node = $t->node;
my $url = $t->redis->url;

$t->sql('CREATE DATABASE redis; CREATE DATABASE alone; CREATE ROLE web');
$node->safe_psql($_, <<'SQL') for qw(redis alone);
CREATE EXTENSION mlcache;
CREATE FUNCTION tenant() RETURNS int IMMUTABLE LANGUAGE sql AS $$SELECT current_setting('app.tenant')::int$$;
CREATE FUNCTION inlined() RETURNS int STABLE LANGUAGE sql AS 'SELECT tenant()';
CREATE FUNCTION planned() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN tenant(); END';
CREATE FUNCTION in_c(text) RETURNS text IMMUTABLE STRICT LANGUAGE internal AS 'show_config_by_name';
CREATE FUNCTION pure() RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN 7; END';
CREATE TYPE digit AS ENUM ('1', '2', '3', '4', '5', '6', '7', '8');
CREATE FUNCTION to_digit(int) RETURNS digit STABLE LANGUAGE sql AS $$SELECT ('{1,2,3,4,5,6,7,8}'::digit[])[$1 * tenant()]$$;
CREATE CAST (int AS digit) WITH FUNCTION to_digit AS ASSIGNMENT;
CREATE FUNCTION converts() RETURNS digit STABLE LANGUAGE plpgsql AS 'BEGIN RETURN 1; END';
CREATE TABLE invoice (id int PRIMARY KEY); INSERT INTO invoice SELECT generate_series(1, 8);
GRANT SELECT ON invoice TO web;
ALTER TABLE invoice ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON invoice USING (id = tenant());
SQL
$node->safe_psql('alone', "SELECT mlcache.watch('invoice')");
$node->safe_psql('redis', <<"SQL");
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url', $TIMEOUTS);
SELECT mlcache.watch('invoice');
SELECT mlcache.wait_applied(mlcache.last_commit_version(), '$PATIENCE s');
SQL

# One session serves eight tenants.  PostgreSQL keeps a plan from its sixth run on.
sub serves_each
{
	my ($database, $call) = @_;
	my $calls = join '', map { "SET app.tenant = $_; SELECT $call;" } 1 .. 8;

	for my $first ('', 'SET plan_cache_mode = force_generic_plan;', 'BEGIN; CREATE TEMP TABLE written ();')
	{
		is($node->safe_psql($database, "$first SET role = web; $calls") =~ s/\D//gr, '12345678', "$database: $first $call");
	}
	return;
}

for my $database (qw(redis alone))
{
	for my $query ('TABLE invoice', 'SELECT inlined()', 'SELECT planned()', "SELECT in_c('app.tenant')")
	{
		serves_each($database, "mlcache.query(\$\$$query\$\$)");
		serves_each($database, "mlcache.fetch('k', \$\$$query\$\$)");
	}
}

# PL/pgSQL keeps the plan of a cast's function until the transaction ends, outside the plan cache.
# Its value must reach no other session.
for my $case ([ 'redis', "mlcache.query('SELECT converts()')" ], [ 'redis', "mlcache.fetch('cast', 'SELECT converts()')" ],
	[ 'alone', "mlcache.query('SELECT converts()')" ])
{
	my ($database, $call) = @$case;

	$node->safe_psql($database, "BEGIN; SET app.tenant = 1; SELECT converts(); SET app.tenant = 2; SELECT $call; COMMIT");
	like($node->safe_psql($database, "SET app.tenant = $_; SELECT $call"), qr/"$_"/, "$database: $call in a new session") for 2, 3;
}

for my $call ("query('SELECT pure()')", "fetch('pure', 'SELECT pure()')")
{
	my $round = "SELECT count(mlcache.$call) FROM generate_series(1, 8); SELECT pg_stat_get_xact_function_calls('pure'::regproc);";

	like($node->safe_psql('redis', "SET track_functions = 'all'; BEGIN; CREATE TEMP TABLE written (); $round $round"),
		qr/^8\n(\d+)\n8\n\1$/, "$call keeps a plan whose calls are truly immutable");
}

done_testing();
