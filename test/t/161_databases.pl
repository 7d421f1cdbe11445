# Databases that come and go: their settings, copies, new names and ends, a
# shortage of worker processes and of slots, and uninstalling in any order.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

# Two launchers leave room for four workers.
my $t = MlcTest->new('databases', drops => 1, bare => 1);
my ($node, $redis) = ($t->node, $t->redis);
$t->set_conf("max_worker_processes = 6\nmax_replication_slots = 5");
$node->restart;

sub in { return $node->safe_psql(@_) }
sub eventually { ok($t->comes_true(@_), $_[0]) }
sub url { return $redis->url . "?db=$_[0]" }
sub slots { return $t->sql("SELECT count(*) FROM pg_replication_slots WHERE database = '$_[0]'") }
sub is_empty { $redis->command('SELECT', $_[0]); return $redis->command('DBSIZE') == 0 }
sub finds { return in($_[0], "SELECT count(*) > 0 FROM mlcache.health() WHERE finding = '$_[1]'") eq 't' }
sub setup { return in($_[0], "SELECT ok, detail FROM mlcache.check_setup() WHERE item = '$_[1]'") }

sub workers
{
	return $t->sql("SELECT string_agg(datname, ' ' ORDER BY datname) FROM pg_stat_activity"
		  . " WHERE backend_type = 'mlcache $_[0]'");
}

# A database that uses the nth database of Redis.
sub create
{
	my ($db, $n) = @_;

	$t->sql("CREATE DATABASE $db");
	in($db, "CREATE EXTENSION mlcache; CREATE TABLE a (id int PRIMARY KEY, v int); INSERT INTO a VALUES (1, 0);"
		  . " CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '" . url($n) . "', $TIMEOUTS)");
}

# Returns its notices and warnings.
sub attach
{
	return ($node->psql($_[0], "SELECT mlcache.attach('a', 'a:{id}', action => 'replicate')",
			on_error_die => 1))[2];
}

# Changes reach Redis, though no session calls a function of mlcache.
sub delivers
{
	my ($db, $n, $what) = @_;
	my $v = in($db, 'SELECT v + 1 FROM a');

	$redis->command('SELECT', $n);
	eventually($what, sub {
		in($db, "UPDATE a SET v = $v");
		return ($redis->command('GET', 'a:1') // '') eq qq({"id":1,"v":$v});
	});
}

# PostgreSQL gives the workers five seconds to leave, which a busy machine may miss.
sub succeeds
{
	my ($sql) = @_;

	eventually($sql, sub { $node->psql('postgres', $sql) == 0 });
}

# ---------- settings that are meant for sessions ----------

my %hostile = (default_transaction_isolation => 'serializable', default_transaction_read_only => 'on',
	default_transaction_deferrable => 'on', exit_on_error => 'on', idle_in_transaction_session_timeout => '1h');
$hostile{transaction_timeout} = '1h' if MlcTest::knows_setting('transaction_timeout');
my $shown = join ', ', map { "current_setting('$_')" } sort keys %hostile;

create('one', 1);
my $session = $node->background_psql('one');
$t->sql(join '', map { "ALTER DATABASE one SET $_ = '$hostile{$_}';" } keys %hostile);

# What reads a setting is not cached, so the loader tells the log.
$session->query_safe("CREATE FUNCTION tell() RETURNS int STABLE LANGUAGE plpgsql AS"
	  . " \$\$BEGIN RAISE LOG 'loader sees %', json_build_array($shown); RETURN 1; END\$\$");
$session->query_safe("SET client_min_messages = error; SELECT mlcache.attach('a', 'seen:{id}',"
	  . " action => 'refresh', loader => 'SELECT to_json(tell()) FROM a WHERE id = \$1')");
my $position = $t->log_position;
my $seen;
$t->wait_for('a reload', sub {
	$session->query_safe("UPDATE a SET v = 0; SELECT mlcache.wait_applied(mlcache.last_commit_version(), '$PATIENCE s')");
	($seen) = PostgreSQL::Test::Utils::slurp_file($node->logfile, $position) =~ /loader sees (\[.*\])/;
	return defined $seen;
});
is($seen, $t->sql("SELECT json_build_array($shown)"), 'the relay ignores what the database sets');
$session->quit;
$t->sql('ALTER DATABASE one RESET ALL');
attach('one');

# ---------- copy and rename ----------

in('one', "SELECT mlcache.lock_acquire('x')");
succeeds('CREATE DATABASE copy TEMPLATE one');
eventually('the copy gets a relay', sub { workers('relay') eq 'copy one' });
delivers('one', 1, 'the original goes on');
my $alter;
$t->wait_for('advice', sub { ($alter) = in('copy', 'SELECT advice FROM mlcache.health()') =~ /(ALTER SERVER .*?;)/ });
in('copy', $alter =~ s/\.\.\./url(2)/er);
delivers('copy', 2, 'the copy delivers to a Redis of its own');
eventually('which ends its finding', sub { !finds('copy', 'Redis used by another database') });
succeeds('ALTER DATABASE copy RENAME TO two');
delivers('two', 2, 'also under another name');

# ---------- too few worker processes ----------

eventually('two databases take all workers', sub { workers('monitor') eq 'one two' });
create('three', 3);
attach('three');
delivers('three', 3, 'a monitor makes room for a relay');
eventually('and for a lock keeper', sub { $node->psql('three', "SELECT mlcache.lock_acquire('x')") == 0 });
create('four', 4);
attach('four');
delivers('four', 4, 'until there are relays only');
eventually('health() misses the monitor', sub { finds('four', 'too few workers') });
like(setup('four', 'max_worker_processes'), qr/^f.*for the monitor/, 'so does check_setup()');

create('five', 5);
$position = $t->log_position;
like(setup('five', 'max_worker_processes'), qr/^f.*for the relay/, 'which foresees that a relay has no room');
like(attach('five'), qr/WARNING:  no worker process is free/, 'attach warns');
eventually('health() tells why', sub { finds('five', 'no worker for the relay') });

# ---------- too few slots ----------

$t->sql("SELECT pg_create_physical_replication_slot('other')");
eventually('or that there is no slot', sub { finds('five', 'no slot for the relay') });
like(setup('five', 'max_replication_slots'), qr/^f/, 'as check_setup() does');
like(($node->psql('five', "SELECT mlcache.attach('a', 'b:{id}')"))[2],
	qr/WARNING:  no replication slot is free/, 'and attach');
like(($node->psql('five', "BEGIN; SELECT mlcache.watch('a'); ROLLBACK"))[2],
	qr/WARNING:  no replication slot is free/, 'and watch');
is($t->count_log(qr/no free $_ slot for the mlcache relay/, $position), 1, "the lack of a $_ slot is logged once")
  for qw(worker replication);

# ---------- ends ----------

succeeds('DROP DATABASE four');
delivers('five', 5, 'its worker and its slot go to the next');
eventually('whose finding ends', sub { !finds('five', 'no slot for the relay') });
$session = $node->background_psql('five');
succeeds('DROP DATABASE five WITH (FORCE)');
eval { $session->quit };
eventually('dropped databases leave no keys', sub { is_empty(4) && is_empty(5) });

like(setup('three', 'uninstalling'), qr/DROP EXTENSION mlcache CASCADE before/, 'check_setup() tells the order');
$t->set_conf('mlcache.relay_enabled = off');
$t->wait_for('no relay', sub { workers('relay') eq '' });
in('two', 'BEGIN; SAVEPOINT s; DROP EXTENSION mlcache CASCADE; ROLLBACK TO s; COMMIT');
in('three', 'DROP EXTENSION mlcache CASCADE');
eventually('DROP EXTENSION leaves no slot where no relay runs', sub { slots('three') == 0 });
eventually('and no keys', sub { is_empty(3) });
is(slots('two'), 1, 'unless it is rolled back');

$t->set_conf("shared_preload_libraries = ''");
$node->restart;
in($_, 'DROP EXTENSION mlcache CASCADE') for qw(one two);
is(slots('one') + slots('two'), 0, 'nor where the library is not loaded');
$t->set_conf('');
$node->restart;
eventually('the keys go when it is loaded again', sub { is_empty(1) && is_empty(2) });

$t->stop;
done_testing();
