# lock() and get_locked(): their errors, and racing transfers, also through PgBouncer and on a Cluster.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcBouncer;
use MlcJob;
use MlcKeys;
use PostgreSQL::Test::Utils;
use Test::More;

my $script = PostgreSQL::Test::Utils::tempdir() . '/transfer';

# The plain get() keeps old balances in the cache.
append_to_file($script, <<'SQL');
\set low random(1, 2)
\set high random(:low + 1, 3)
SELECT mlcache.get('account:' || :low);
BEGIN;
SELECT mlcache.get_locked('account:' || :low)::json ->> 'balance' AS balance \gset
UPDATE account SET balance = (mlcache.get_locked('account:' || :high)::json ->> 'balance')::int + 1 WHERE id = :high;
UPDATE account SET balance = :balance - 1 WHERE id = :low;
INSERT INTO ledger VALUES (:low, -1), (:high, 1);
COMMIT;
SQL

sub transfers
{
	my ($t, $connstr, $name) = @_;

	$t->apply('TRUNCATE ledger; UPDATE account SET balance = 0');
	system_or_bail(qw(pgbench -n -c 4 -t 40 --random-seed 1 -f), $script, $connstr);
	return is($t->sql('SELECT (SELECT count(*) FROM ledger), count(*) FROM account a'
			  . ' WHERE balance = (SELECT sum(amount) FROM ledger WHERE id = a.id)'),
		'320|3', "$name: no transfer is lost");
}

sub single_calls
{
	my ($t) = @_;
	my ($holder, $waiter) = map { MlcJob->new($t) } 1, 2;
	my $error = sub { $t->messages("\\set VERBOSITY verbose\n$_[0]") };
	my $token = $holder->run("BEGIN; SELECT mlcache.lock('account:1')");

	is($holder->run("SELECT token FROM mlcache.fence WHERE name = 'account:1'"), $token, 'the token has been checked');
	like($error->("SELECT mlcache.$_, wait => '10 ms')"), qr/55P03: lock "account:1" was not free/, "busy: $_")
	  for "lock('account:1'", "get_locked('account:1'", "get_locked('account:2', 'account:1'";
	ok($waiter->start("CREATE TABLE seen AS SELECT mlcache.get_locked('account:1', wait => '1 h')"), 'a reader waits');
	$holder->run('UPDATE account SET balance = 7 WHERE id = 1; COMMIT');
	is($waiter->finish . $t->sql('TABLE seen'), '{"id":1,"balance":7}', "...and gets the holder's commit");

	$holder->run("BEGIN; SELECT mlcache.get_locked('account:9', ttl => '1 h', shared => true)");
	is($t->sql("SELECT mode, ttl FROM mlcache.locks WHERE name = 'account:9'"), 'shared|01:00:00', 'the options arrive');
	is($t->sql("SELECT mlcache.get_locked('account:9', shared => true) IS NULL"), 't', 'NULL means no row');
	$holder->run('COMMIT');
	is($t->sql("DO \$\$BEGIN PERFORM mlcache.set('free', 'x'); END\$\$; SELECT mlcache.get_locked('free')"), 'x', 'a free key');
	like($error->("BEGIN ISOLATION LEVEL $_; SELECT mlcache.get_locked('account:1')"), qr/0A000.*before BEGIN/s, "refused: $_")
	  for 'REPEATABLE READ', 'SERIALIZABLE';
	like($error->("SET ROLE mlcache_locker; SELECT mlcache.get_locked('account:1')"), qr/42501.*GRANT SELECT/s,
		'reading needs the privileges of get');
	return;
}

for my $kind ('single', 'cluster')
{
	my $t = MlcKeys->new("locked_$kind", $kind eq 'cluster' ? (cluster => { replicas => 0 }) : ());

	$t->sql('CREATE TABLE account (id int PRIMARY KEY, balance int); CREATE TABLE ledger (id int, amount int)');
	$t->apply("INSERT INTO account SELECT generate_series(1, 3), 0; SELECT mlcache.attach('account', 'account:{id}')");
	single_calls($t) if $kind eq 'single';
	transfers($t, $t->node->connstr('postgres'), $kind);
  SKIP:
	{
		skip 'PgBouncer is not installed', 1 unless MlcBouncer::installed();
		my $bouncer = MlcBouncer->start($t, 'transaction', 3);

		transfers($t, $bouncer->connstr, "$kind behind PgBouncer");
		$bouncer->stop;
	}
	$t->stop;
}
done_testing();
