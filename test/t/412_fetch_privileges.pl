# A hit of fetch() needs the privileges that its load has used, also where no text names them.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('privileges', bare => 1);
my $node = $t->node;
my $url = $t->redis->url;

$t->sql('CREATE DATABASE redis; CREATE DATABASE alone; CREATE ROLE staff; CREATE ROLE clerk; CREATE ROLE ann IN ROLE staff');
$node->safe_psql($_, <<'SQL') for qw(redis alone);
CREATE EXTENSION mlcache;
CREATE SCHEMA vault; GRANT USAGE ON SCHEMA vault TO staff, clerk;
CREATE TABLE vault.pay AS SELECT 7 AS v; GRANT SELECT ON vault.pay TO staff, clerk;
CREATE TABLE partly AS SELECT 7 AS v, 8 AS w; GRANT SELECT (v) ON partly TO staff;
CREATE VIEW shown AS TABLE vault.pay; ALTER VIEW shown OWNER TO clerk; GRANT SELECT ON shown TO staff;
CREATE FUNCTION called() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN 7; END';
CREATE FUNCTION inlined() RETURNS int STABLE LANGUAGE sql AS 'SELECT 7';
CREATE FUNCTION around() RETURNS int STABLE LANGUAGE sql AS 'SELECT inlined()';
CREATE FUNCTION of_partly() RETURNS int STABLE LANGUAGE sql AS 'SELECT v FROM partly';
CREATE FUNCTION lent() RETURNS int SECURITY DEFINER LANGUAGE sql AS 'TABLE vault.pay'; ALTER FUNCTION lent OWNER TO clerk;
CREATE FUNCTION run(q text) RETURNS int STABLE LANGUAGE plpgsql AS 'DECLARE r int; BEGIN EXECUTE q INTO r; RETURN r; END';
CREATE TYPE box_of_pay AS (v int);
CREATE FUNCTION to_box(int) RETURNS box_of_pay STABLE LANGUAGE sql AS 'TABLE vault.pay';
CREATE CAST (int AS box_of_pay) WITH FUNCTION to_box;
CREATE FUNCTION casts() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (1::box_of_pay).v; END';

CREATE TYPE box_of_tenant AS (v int);
CREATE FUNCTION to_tenant(int) RETURNS box_of_tenant IMMUTABLE LANGUAGE plpgsql AS $$BEGIN RETURN ROW(current_setting('app.tenant')::int); END$$;
CREATE CAST (int AS box_of_tenant) WITH FUNCTION to_tenant;
CREATE FUNCTION folds() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (1::box_of_tenant).v; END';
CREATE FUNCTION fixed_pay() RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN (TABLE vault.pay); END';
CREATE FUNCTION outer_pay() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN fixed_pay(); END';
CREATE LANGUAGE unknown HANDLER plpgsql_call_handler;
CREATE FUNCTION hidden_pay() RETURNS int IMMUTABLE LANGUAGE unknown AS 'BEGIN RETURN (TABLE vault.pay); END';
CREATE FUNCTION hidden_setting(text) RETURNS text STABLE STRICT LANGUAGE internal AS 'show_config_by_name';
CREATE FUNCTION fixed_tenant() RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$BEGIN RETURN hidden_setting('app.tenant'); END$$;
CREATE FUNCTION outer_tenant() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN fixed_tenant(); END';
SQL
$node->safe_psql('alone', "SELECT mlcache.watch('partly')");
$node->safe_psql('redis', <<"SQL");
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url', $TIMEOUTS);
SELECT mlcache.watch('partly'); SELECT mlcache.wait_applied(mlcache.last_commit_version(), '$PATIENCE s');
SQL

my ($database, $key);

# What a new session gets at its first call: the value and its source, or the error.
sub fetch
{
	my ($call, $tenant) = (@_, 1);
	my (undef, $out, $err) = $node->psql($database, "SET role = ann; SET app.tenant = $tenant;"
		  . "SELECT mlcache.fetch('$key', \$\$SELECT $call AS v\$\$)::json -> 0 -> 'v', (mlcache.last_read()).source");

	return $out || $err;
}

sub is_cached
{
	my ($call) = @_;

	fetch($call);
	like(fetch($call), qr/^7\|L/, "$database: $call hits");
}

for (qw(redis alone))
{
	$database = $_;
	for my $case (
		[ "run('TABLE vault.pay')", 'SELECT ON vault.pay', 'staff' ],
		[ "run('TABLE vault.pay')", 'USAGE ON SCHEMA vault', 'staff' ],
		[ "run('TABLE shown')", 'SELECT ON shown', 'staff' ],
		[ "run('TABLE shown')", 'SELECT ON vault.pay', 'clerk' ],
		[ "run('SELECT lent()')", 'SELECT ON vault.pay', 'clerk' ],
		[ "run('SELECT called()')", 'EXECUTE ON FUNCTION called', 'PUBLIC' ],
		[ "run('SELECT around()')", 'EXECUTE ON FUNCTION inlined', 'PUBLIC' ],
		[ 'of_partly()', 'SELECT (v) ON partly', 'staff' ],
		[ 'casts()', 'staff', 'ann' ])
	{
		my ($call, $privilege, $role) = @$case;

		$key++;
		is_cached($call);
		$node->safe_psql($database, "REVOKE $privilege FROM $role");
		like(fetch($call), qr/permission denied/, "and fails once $role has lost $privilege");
		$node->safe_psql($database, "GRANT $privilege TO $role");
	}

	is_cached('casts()');
	$node->safe_psql($database, 'ALTER TABLE vault.pay ENABLE ROW LEVEL SECURITY');
	like(fetch('casts()'), qr/^null\|/, 'row security hides the row');

	# The query can do without the privilege that it has lost.
	$node->safe_psql($database, 'ALTER FUNCTION to_box SECURITY DEFINER');
	is_cached('casts()');

	like(fetch('folds()', $_), qr/^$_\|/, "tenant $_ gets its own value of a call that the planner makes") for 1, 2;

	# A function keeps its plans at once, and fetch() from its sixth load on.
	for my $call ('fixed_pay()', 'outer_pay()', 'outer_tenant()', 'hidden_pay()')
	{
		my $loads = join '', map {
			"UPDATE vault.pay SET v = $_; SET app.tenant = $_; SELECT mlcache.fetch('folded:$_', \$\$SELECT $call AS v\$\$);"
		} 1 .. 8;

		is($node->safe_psql($database, $loads) =~ s/\D//gr, '12345678', "$database: each load computes $call again");
		is($node->safe_psql($database, "BEGIN; $loads COMMIT") =~ s/\D//gr, '12345678', '... and so does each bypass');
		is($node->safe_psql($database, "SET app.tenant = 8; SELECT $call; BEGIN; $loads COMMIT") =~ s/\D//gr,
			'812345678', '... also if the session has made the call before');
	}
	like(fetch('outer_tenant()', $_), qr/^$_\|/, "tenant $_ gets its own value of unknown code below such a call") for 1, 2;
	$key = 'kept';
	$node->safe_psql($database, 'UPDATE vault.pay SET v = 7; ALTER FUNCTION fixed_pay SECURITY DEFINER; ALTER FUNCTION hidden_pay SECURITY DEFINER');
	like(fetch($_), qr/^7\|[^L]/, "$database: $_ is not cached") for ('outer_pay()', 'hidden_pay()') x 2;
}

# This comes last: without a watched table the relay stops, and fetch() no longer hits.
my (undef, $out, $err) = $node->psql('redis', <<'SQL');
SELECT mlcache.unwatch('partly');
CREATE TYPE mood AS ENUM ('sad');
CREATE FUNCTION first_mood() RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN enum_first(NULL::mood)::text; END';
SELECT mlcache.fetch('mood:' || n, 'SELECT first_mood()') FROM generate_series(1, 7) n;
ALTER TYPE mood RENAME VALUE 'sad' TO 'blue';
SELECT mlcache.fetch('mood', 'SELECT first_mood()');
SQL
like($out, qr/sad.*blue/s, 'a call that the planner makes sees a changed type') or diag $err;

done_testing();
