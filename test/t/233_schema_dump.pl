# Rules and documents come through every kind of dump, each exactly once.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my $t = MlcTest->new('schema_dump', no_tables => 1, conf => 'client_min_messages = error');
my $node = $t->node;
my $dir = PostgreSQL::Test::Utils::tempdir();

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE film (id int PRIMARY KEY, title text, views int);
CREATE TABLE review (film int, stars int, legacy int);
SELECT mlcache.attach('film', 'film:{id}', merge => '{"views": "sum", "insert": false}');
SELECT mlcache.attach('film', 'title:{id}', loader => 'SELECT title || ''$rule$'' FROM film WHERE id = $1 GROUP BY id');
SELECT mlcache.attach('review', tag => 'stars:{stars}', filter => 'stars > 0');
SELECT mlcache.attach('review', 'gone:{film}');
SELECT mlcache.attach_query('page:{id}', $$SET TimeZone = 'Asia/Tokyo';
	SELECT f.*, sum(stars) FROM film f JOIN review ON film = id WHERE id = {id} GROUP BY id$$, shape => 'row');
SELECT mlcache.attach_query('broken:{id}', 'SELECT legacy FROM review WHERE film = {id}');
SELECT mlcache.detach('review', 'gone:{film}');
SELECT mlcache.alter_rule('film', 'title:{id}', ttl => '1 h');
ALTER TABLE review DROP legacy;
ALTER TABLE film RENAME views TO hits;
SQL

my $stored = <<'SQL';
SELECT to_jsonb(r) - 'secret' - 'relation', relation FROM mlcache.rule r ORDER BY id;
TABLE mlcache.document ORDER BY rule;
TABLE mlcache.merge_rules;
TABLE mlcache.merge_column;
TABLE mlcache.merge_update_only;
SELECT finding, subject FROM mlcache.health() WHERE finding ~ '^document|^rule (not|without)|trigger';
SQL
my $expected = $t->sql($stored);

sub dump_as
{
	my ($file, @options) = @_;

	$node->command_ok([ 'pg_dump', '-Fc', @options, '-f', "$dir/$file", 'postgres' ], "pg_dump @options");
}

sub restore
{
	my ($db, $file, @options) = @_;

	$node->command_ok([ 'pg_restore', '--exit-on-error', @options, '-d', $db, "$dir/$file" ], "$db: pg_restore @options");
	is($node->safe_psql($db, $stored), $expected, "$db: the same after the $file dump");
}

dump_as('schema', qw(--schema-only --no-owner --no-privileges));
dump_as('data', '--data-only');
dump_as('full');

# The copies need no Redis of their own.
$node->append_conf('postgresql.auto.conf', 'mlcache.relay_enabled = off');
$node->restart;
$t->sql("CREATE DATABASE $_") for qw(fresh whole);
restore('fresh', 'schema');
restore('fresh', 'data', '--disable-triggers');
restore('whole', 'full', '--jobs=2');
restore('whole', 'schema', '--clean', '--single-transaction');

is($node->safe_psql('whole', <<'SQL'), qq({"id":1,"title":"a","hits":0,"year":9,"sum":5}|a\$rule\$\n[{"legacy":7}]\nt\n0), 'they work, and go with their tables');
INSERT INTO film VALUES (1, 'a', 0);
INSERT INTO review VALUES (1, 5);
ALTER TABLE film ADD year int DEFAULT 9;
ALTER TABLE review ADD legacy int DEFAULT 7;
SELECT mlcache.get('page:1'), mlcache.get('title:1');
SELECT mlcache.get('broken:1');
SELECT id > ALL (SELECT id FROM mlcache.rule) FROM mlcache.attach('fence', 'fence:{n}');
DROP SCHEMA public CASCADE;
SELECT count(*) FROM pg_proc WHERE proname ~ '^rule_\d';
SQL

# Each kind of row and function that names a table is made for one that the dump will lack.
$node->safe_psql('fresh', <<'SQL');
CREATE SCHEMA away;
CREATE TABLE away.log (id int PRIMARY KEY, n int CHECK (n < 9));
INSERT INTO away.log VALUES (1, 0);
SELECT mlcache.attach('away.log', 'log:{id}', merge => '{"n": "sum", "insert": false}');
SELECT mlcache.attach('away.log', 'some:{id}', filter => 'n > 0', loader => 'SELECT n FROM away.log WHERE id = $1');
SELECT mlcache.attach_query('both:{id}', 'SELECT n FROM review JOIN away.log ON film = id WHERE id = {id}');
CREATE VIEW away.good AS SELECT * FROM review WHERE stars > 3;
SELECT mlcache.attach_query('both_view:{id}', 'SELECT stars FROM away.good WHERE film = {id}');
SELECT mlcache.merge('log:1', '{"n": 10}'), mlcache.flush('away.log');
SELECT mlcache.cache_results(except_tables => '{away.log, fence}');
GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA mlcache TO mlcache_admin;
SQL
is($node->safe_psql('fresh', 'SELECT count(*) FROM mlcache.rejected'), 1, 'a change is rejected');
for my $without ('--exclude-table=away.*', '--exclude-schema=away')
{
	$t->sql('CREATE DATABASE part');
	$node->command_ok([ 'pg_dump', '-Fc', $without, '-T', '*.both*', '-f', "$dir/partial", 'fresh' ], "pg_dump $without");
	restore('part', 'partial', '--single-transaction');
	is($node->safe_psql('part', 'SELECT except_tables FROM mlcache.result_cache'), '{fence}', 'the other exception is kept');
	$t->sql('DROP DATABASE part');
}

$t->sql('CREATE DATABASE part');
$node->safe_psql('fresh', <<'SQL');
CREATE TABLE sale (film int, year int) PARTITION BY LIST (year);
CREATE TABLE sale_1 PARTITION OF sale FOR VALUES IN (1);
CREATE TABLE sale_2 PARTITION OF sale FOR VALUES IN (2);
INSERT INTO sale VALUES (1, 1), (1, 2);
SELECT mlcache.attach_query('sales:{id}', 'SELECT year FROM sale WHERE film = {id}');
SQL
$node->safe_psql('part', (run_command([ qw(pg_dump -T sale_1), $node->connstr('fresh') ]))[0]);
is($node->safe_psql('part', "SELECT mlcache.get('sales:1'), count(*) FROM mlcache.document_sources WHERE relation = 'sale'::regclass"),
	'[{"year":2}]|1', 'a document outlasts a partition that is left out');
$t->sql('DROP DATABASE part');

like(($node->psql('fresh', "COPY mlcache.result_cache FROM STDIN;\n{}\t{nowhere}\n\\.\n"))[2], qr/ERROR.*"nowhere" does not exist/,
	'outside a restore a missing table is an error');

$t->sql('DROP DATABASE fresh; DROP DATABASE whole; SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots');
$node->stop;
my $bin = $node->config_data('--bindir');
if (MlcTest::LONG)
{
	my $next = $t->new_node('schema_dump_next', 'mlcache.relay_enabled = off');
	command_ok(
		[   'env', '-C', $dir, 'pg_upgrade', '--no-sync', '-b', $bin, '-B', $bin, '-s', $node->host,
			'-d', $node->data_dir, '-D', $next->data_dir, '-p', $node->port, '-P', $next->port
		],
		'pg_upgrade');
	$next->start;
	is($next->safe_psql('postgres', $stored), $expected, 'the same after pg_upgrade');
	$next->stop;
}
$t->redis->stop;
done_testing();
