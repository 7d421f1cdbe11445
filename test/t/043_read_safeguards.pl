# Safeguards of get(), fetch() and query(): each scene goes right with its safeguard, and
# wrong without it where a switch takes it out.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('read_safeguards', no_deadline => 1, no_tables => 1, conf => 'mlcache.hold_time = 0');
my $id = 0;

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE item (id int PRIMARY KEY, n int);
CREATE TABLE firm (LIKE item INCLUDING ALL);
CREATE TABLE mine (who name);
INSERT INTO item SELECT generate_series(1, 30), 0;
INSERT INTO firm TABLE item;
ALTER TABLE item ADD code numeric UNIQUE; UPDATE item SET code = id;
INSERT INTO mine VALUES ('ann'), ('bob');
CREATE ROLE ann IN ROLE mlcache_reader;
CREATE ROLE bob IN ROLE mlcache_reader;
CREATE FUNCTION cached(id int) RETURNS text STABLE LANGUAGE plpgsql AS $$ BEGIN RETURN mlcache.get('item:' || id); END $$;
SELECT mlcache.watch('item');
GRANT SELECT ON mine TO ann, bob;
SELECT mlcache.attach('item', key => 'item:{id}'), mlcache.attach('item', key => 'big:{id}', filter => 'n > 100'),
	mlcache.attach('item', key => 'code:{code}'),
	mlcache.attach('firm', key => 'firm:{id}', consistency => 'strong');
SQL
$t->quiesce;

# The scene gets a session and a row of its own.
sub guards
{
	my ($switch, $right, $wrong, $scene) = @_;

	for my $out (0, 1)
	{
		my $session = MlcSession->new($t);
		my $setting = "SET mlcache.fault_points = '" . ($out ? "$switch=skip" : '') . "';";

		$id++;
		$session->ask($setting);
		like($scene->($session, $setting), $out ? $wrong : $right, ($out ? 'without' : 'with') . " $switch");
		$session->quit;
	}
	return;
}

sub across_a_change
{
	my ($session, $read) = @_;

	$session->ask("SELECT $read;") for 1 .. 3;
	$t->sql("UPDATE item SET n = 1 WHERE id = $id");
	$t->quiesce;
	return $session->ask("SELECT $read;");
}

my ($new, $old) = (qr/"n\\?": ?1/, qr/"n\\?": ?0/);

guards('load-canonical', $new, $old, sub { across_a_change($_[0], "mlcache.get('code:0$id')") });
guards('load-filter', $new, $old, sub { across_a_change($_[0], "mlcache.get('big:$id')") });
guards('read-recorded', $new, $old,
	sub {
		$_[0]->ask("SELECT mlcache.get('item:$id');");
		across_a_change($_[0], "mlcache.query('SELECT cached($id) FROM item WHERE id = 30')");
	});
guards('fetch-role=skip,query-scope', qr/bob/, qr/ann/,
	sub {
		my ($session) = @_;
		my $read = "SELECT mlcache.fetch('k$id', 'SELECT who FROM mine WHERE who = current_user');";

		$session->ask("SET ROLE ann; $read");
		$session->ask("SET ROLE bob; $read");
	});

# A crash must not undo what Redis holds.  The relay and the WAL writer would flush it too.
$t->set_relay_conf('wal_writer_delay = 10s');
my $relay = $t->hold('relay-turn');

$t->wait_held('relay-turn');
like($t->sql(<<'SQL'), qr/t$/, 'a fill flushes the commits that it has seen');
SET synchronous_commit = off;
UPDATE item SET n = 1 WHERE id = 29 RETURNING pg_current_wal_insert_lsn() AS written \gset
SELECT mlcache.get('item:29');
SELECT pg_current_wal_flush_lsn() > :'written';
SQL
$relay->quit;

# Redis removes an entry whose fill may have seen the change.
$t->sql("SELECT mlcache.attach('item', key => 'copy:{id}', action => 'replicate')");
$t->quiesce;
$t->wait_for('the replica', sub { $t->redis->command('EXISTS', 'copy:28') });
$t->redis->command('SETRANGE', 'mlc:{copy:28}', 40, 1);
$t->sql('UPDATE item SET n = 1 WHERE id = 28');
$t->ok_soon(sub { ($t->redis->command('GET', 'copy:28') // '') =~ $new }, 'a replicated row that is removed so comes back');

my $standby = $t->new_standby('standby');

guards('get-standby', qr/lease|busy/, $old,
	sub {
		my (undef, $setting) = @_;

		$t->set_relay_fault;
		$t->quiesce;
		my $holder = $t->hold('relay-turn');
		my @field = ('mlc:state:' . $t->ns, 'applying');

		$t->wait_held('relay-turn');
		$t->node->wait_for_catchup($standby);
		my $applying = $t->redis->command('HGET', @field);

		# A batch is under way that the standby has not replayed.
		$t->redis->command('HSET', @field, $applying =~ s/^.{15}\K./1/r);
		$standby->safe_psql('postgres', "$setting SELECT mlcache.get('item:$id'); SELECT mlcache.get('item:$id')");
		$t->redis->command('HSET', @field, $applying);
		$holder->quit;
		$t->look_up("item:$id");
	});
$standby->stop;

# Without Redis, no mark keeps the old row out of L1.
$t->sql('DROP SERVER redis CASCADE');
guards('get-prepared', $new, $old,
	sub {
		my ($session) = @_;

		$t->set_relay_fault;
		$t->wait_for('L1', sub { $session->ask("SELECT mlcache.get('firm:$id'); SELECT source FROM mlcache.last_read();") =~ /L1/ });
		my $holder = $t->hold('relay-turn');

		$t->wait_held('relay-turn');
		$t->sql("BEGIN; UPDATE firm SET n = 1 WHERE id = $id; PREPARE TRANSACTION 'p'");
		$session->ask("SELECT mlcache.get('firm:$id');");
		$t->sql("COMMIT PREPARED 'p'");
		my $value = $session->ask("SELECT mlcache.get('firm:$id');");

		$holder->quit;
		$value;
	});
$t->stop;
done_testing();
