# Bound loaders and filters through the update from 1.0, dumps by the owner of
# the database, restores of all kinds, and pg_upgrade.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my $t = MlcTest->new('bound_dump', no_refill => 1, bare => 1);
my $node = $t->node;
my $dir = PostgreSQL::Test::Utils::tempdir();
my $url = $t->redis->url;
my $holders = q{SELECT string_agg(proname, ' ' ORDER BY proname) FROM pg_proc WHERE proname ~ '^(loader|filter)_\d'};
my $later = <<'SQL';
SET ROLE shop;
CREATE FUNCTION later(numeric, int) RETURNS bool LANGUAGE plpgsql AS 'BEGIN RAISE $$taken$$; END';
CREATE OPERATOR < (leftarg = numeric, rightarg = int, function = later);
SQL

# The rules mean what they meant, and go with their table.
sub are_bound
{
	my ($db, $what) = @_;

	is( $node->safe_psql($db, "$holders; BEGIN; UPDATE t SET price = 6; SELECT mlcache.get('doc:1'), mlcache.get('cheap:1');"
			  . " DROP TABLE t; $holders; SELECT count(*) FROM mlcache.rules; ROLLBACK"),
		qq(filter_1 loader_2\nt|{"id":1,"price":6}\n\n0), $what);
}

sub restore
{
	my ($db, $file, @options) = @_;

	$node->command_ok([ 'pg_restore', @options, '-d', $db, "$dir/$file" ], "pg_restore @options of the $file dump");
}

# Rules as the library of 1.0 stored them.  The loader relies on the primary key,
# which a restore makes only after the rules.
$t->sql(<<"SQL");
CREATE ROLE shop LOGIN;
ALTER DATABASE postgres OWNER TO shop;
CREATE EXTENSION mlcache VERSION '1.0';
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url', $TIMEOUTS);
GRANT USAGE ON FOREIGN SERVER redis TO shop;
SET ROLE shop;
CREATE TABLE fence (n int);
CREATE TABLE t (id int PRIMARY KEY, price numeric);
RESET ROLE;
CREATE TRIGGER mlcache_capture AFTER INSERT OR UPDATE OR DELETE ON t FOR EACH ROW EXECUTE FUNCTION mlcache.capture();
ALTER TABLE t ENABLE ALWAYS TRIGGER mlcache_capture;
ALTER TABLE mlcache.rule DISABLE TRIGGER rules_restored;
INSERT INTO mlcache.rule (relation, key, action, consistency, capture, on_unreachable, secret, filter, loader) VALUES
	('t', 'cheap:{id}', 'invalidate', 'eventual', 'trigger', 'error', 1, 'price < 100', NULL),
	('t', 'doc:{id}', 'invalidate', 'eventual', 'wal', 'error', 2, NULL, 'SELECT price < 100 FROM t WHERE id = \$1 GROUP BY id'),
	('t', 'lost:{id}', 'invalidate', 'eventual', 'wal', 'error', 3, NULL, 'SELECT dropped_since(\$1)');
ALTER TABLE mlcache.rule ENABLE ALWAYS TRIGGER rules_restored;
INSERT INTO t VALUES (1, 5);
SQL
$node->restart;
$node->command_ok([ 'pg_dump', '-Fc', '-f', "$dir/old", 'postgres' ], 'a dump of 1.0');

my $update = $t->sql("SELECT advice FROM mlcache.health() WHERE finding = 'extension not updated'");
my (undef, undef, $err) = $node->psql('postgres', $update, on_error_die => 1);
like($err, qr/WARNING:  could not resolve the names in the loader of cache rule 'lost:\{id\}'/, 'the update names what it cannot bind');
$t->wait_armed;
is($t->sql("SELECT subject FROM mlcache.health() WHERE finding = 'rule not bound'"), 'lost:{id}', 'health() names it, too');
$t->advice_would_end('rule not bound', '', 'SELECT mlcache.detach.*');
like($t->sql(<<'SQL'), qr/^0\z/m, 'so does a repair, once the function is there');
SELECT advice FROM mlcache.health() WHERE finding = 'rule not bound' \gset
BEGIN; CREATE FUNCTION dropped_since(int) RETURNS int IMMUTABLE RETURN 1;
:advice
SELECT count(*) FROM mlcache.health() WHERE finding = 'rule not bound';
ROLLBACK;
SQL
$t->sql($later);
are_bound('postgres', 'the update binds the others');

$node->command_ok([ 'pg_dump', '-U', 'shop', '-Fc', '-f', "$dir/new", 'postgres' ], 'the owner of the database dumps it');
is($t->sql("SELECT has_table_privilege('shop', 'mlcache.secret_mask', 'SELECT')"), 'f', 'but cannot unmask secrets');

# The copies need no Redis of their own.
$node->append_conf('postgresql.auto.conf', 'mlcache.relay_enabled = off');
$node->restart;
$t->sql("CREATE DATABASE $_ OWNER shop") for qw(old new);
restore('old', 'old');
$node->safe_psql('old', $later);
are_bound('old', 'the rules of a dump of 1.0 are bound');
restore('new', 'new', '--jobs=2');
are_bound('new', 'a dump carries what they were bound to');
restore('new', 'new', '--clean', '--single-transaction');
are_bound('new', 'also over itself');

$t->sql('DROP DATABASE old; DROP DATABASE new; SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots');
$node->stop;
my $next = $t->new_node('bound_dump_next', 'mlcache.relay_enabled = off');
my $bin = $node->config_data('--bindir');
command_ok(
	[   'env', '-C', $dir, 'pg_upgrade', '--no-sync', '-b', $bin, '-B', $bin, '-s', $node->host,
		'-d', $node->data_dir, '-D', $next->data_dir, '-p', $node->port, '-P', $next->port
	],
	'pg_upgrade');
$node = $next;
$node->append_conf('postgresql.conf', "max_connections = 10\nmax_locks_per_transaction = 10");
$node->start;
are_bound('postgres', 'pg_upgrade carries them');

# Half of the tables are partitions, which take one lock each.
$node->safe_psql('postgres', 'CREATE DATABASE many');
$node->safe_psql('many', <<'SQL');
CREATE EXTENSION mlcache VERSION '1.1';
CREATE TABLE t0 (id int) PARTITION BY LIST (id);
SELECT format('CREATE TABLE t%s (id int); CREATE TABLE p%1$s PARTITION OF t0 FOR VALUES IN (%1$s)', i)
FROM generate_series(1, 200) i \gexec
ALTER TABLE mlcache.rule DISABLE TRIGGER rules_restored;
INSERT INTO mlcache.rule (relation, key, action, consistency, capture, on_unreachable, secret)
SELECT ('t' || i)::regclass, 't' || i || ':{id}', 'invalidate', 'eventual', 'trigger', 'error', i FROM generate_series(0, 200) i;
ALTER TABLE mlcache.rule ENABLE ALWAYS TRIGGER rules_restored;
SQL
(undef, undef, $err) = $node->psql('many', 'ALTER EXTENSION mlcache UPDATE');
like($err, qr/ERROR:  updating mlcache takes about 602 locks/, 'an update whose locks do not fit is refused');
$node->safe_psql('many', $err =~ /HINT:  (ALTER SYSTEM .*;)/ ? $1 : '');
$node->restart;
is($node->safe_psql('many', q{ALTER EXTENSION mlcache UPDATE; SELECT count(*) FROM pg_proc WHERE proname ~ '^rule_\d'}),
	201, 'and passes with the line of the hint');
$node->stop;
$t->redis->stop;
done_testing();
