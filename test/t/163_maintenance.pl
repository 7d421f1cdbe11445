# Maintenance of a whole database also rewrites mlcache.rule and its indexes.  A
# relay that is behind must still find the rules of the changes from before.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('maintenance', no_refill => 1, no_tables => 1);

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE r (id int PRIMARY KEY);
SELECT mlcache.attach('r', key => 'r:{id}', action => 'replicate');
SQL
$t->quiesce;

my $id = 0;

# Runs the maintenance between two changes, while the relay is paused.
sub survives
{
	my ($what, $maintenance) = @_;
	my $position = $t->log_position;

	$id++;
	$t->sql("SELECT mlcache.pause('redis')");
	$t->wait_state('paused');
	$t->sql("INSERT INTO r VALUES ($id)");
	$maintenance ? $maintenance->() : $t->sql($what);
	$t->sql("INSERT INTO r VALUES (-$id); SELECT mlcache.resume('redis')");
	$t->wait_applied;
	is($t->redis->command('EXISTS', "r:$id", "r:-$id"), 2, "$what: changes before and after arrive");
	is($t->count_log(qr/ERROR|is purged/, $position), 0, "$what: without an error or a purge");
}

survives($_)
  for 'VACUUM FULL', 'REINDEX SCHEMA mlcache', 'REINDEX TABLE CONCURRENTLY mlcache.rule',
  'CLUSTER mlcache.rule USING rule_pkey', 'VACUUM (FULL, FREEZE) mlcache.rule, mlcache.secret_mask';
survives('a user catalog table that is dropped', sub {
	$t->sql('CREATE TABLE c (n int) WITH (user_catalog_table); INSERT INTO c VALUES (1); DROP TABLE c');
});

SKIP:
{
	skip 'pg_repack is not installed', 8
	  unless $t->sql("SELECT count(*) FROM pg_available_extensions WHERE name = 'pg_repack'");

	my $file = "SELECT pg_relation_filenode('mlcache.rule')";
	my $before = $t->sql($file);
	my $repack = sub {
		$t->node->command_ok([ 'pg_repack', '-d', 'postgres', '-c', 'mlcache' ], 'pg_repack runs');
	};

	$t->sql('CREATE EXTENSION pg_repack');
	survives('pg_repack', $repack);
	is($t->sql($file), $before, 'it skips the rules, since it would not see an attach()');

	# Until ALTER EXTENSION UPDATE nothing keeps it away.
	$t->sql('DROP TRIGGER repack_trigger ON mlcache.rule');
	survives('pg_repack of the rules', $repack);
	isnt($t->sql($file), $before, 'which have been rewritten');
}

if ($t->sql('SHOW server_version_num') >= 190000)
{
	survives($_) for 'REPACK', 'REPACK (CONCURRENTLY) r';

	# Now only the slot keeps up the logging that decoding needs.
	$t->node->append_conf('postgresql.conf', 'wal_level = replica');
	$t->node->restart;
	survives('wal_level = replica', sub { });

	$t->sql('ALTER SYSTEM SET mlcache.relay_enabled = off; SELECT pg_reload_conf()');
	$t->node->poll_query_until('postgres', 'SELECT NOT active FROM pg_replication_slots') or die;
	$t->sql('SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots');
	$t->node->poll_query_until('postgres', 'SHOW effective_wal_level', 'replica') or die;
	$t->sql('ALTER SYSTEM RESET mlcache.relay_enabled; SELECT pg_reload_conf()');
	$t->node->poll_query_until('postgres', 'SELECT confirmed_flush_lsn IS NOT NULL FROM pg_replication_slots') or die;
	$t->sql('DELETE FROM r WHERE id = 1');
	$t->wait_applied;
	is($t->sql('SHOW effective_wal_level'), 'logical', 'a new slot turns that logging on again');
	is($t->redis->command('EXISTS', 'r:1'), 0, 'and changes arrive');
}

$t->stop;
done_testing();
