# The lock keeper under pressure and over restarts, and fencing between concurrent
# transactions.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('lock_keeper', bare => 1,
	conf => "mlcache.max_locks = 300\nmlcache.lock_escalation_threshold = 0");
my ($node, $redis) = ($t->node, $t->redis);
$t->sql("CREATE EXTENSION mlcache; CREATE SERVER redis FOREIGN DATA WRAPPER mlcache"
	  . " OPTIONS (url '" . $redis->url . "', $TIMEOUTS)");
my $ns = $t->sql('SELECT mlcache.lock_namespace()');

sub error_of { return ($node->psql('postgres', $_[0]))[2] }
sub in_redis { return scalar @{ $redis->command('KEYS', "mlc:lock:$ns|$_[0]") } }
sub has_functions { return ref $redis->try('FCALL', 'mlc_holders', 0, $ns, 'a') eq 'ARRAY' }
sub eventually { ok($t->comes_true(@_), $_[0]) }

sub session
{
	my $session = $node->background_psql('postgres');

	$session->query_safe($_[0]);
	return $session;
}

# ---------- programs find the functions without any rule or lock ----------

ok(has_functions(), 'lock_namespace() loads the functions');
$redis->stop;
$redis->start;
eventually('they come back after a restart of Redis', \&has_functions);

# ---------- fencing ----------

my $old = $t->sql('SELECT mlcache.lock_token()');
$t->sql('CREATE ROLE app; GRANT EXECUTE ON FUNCTION mlcache.lock_acquire_xact TO app');
$t->sql(<<'SQL');
CREATE TABLE job (id int, token bigint);
CREATE TRIGGER guard BEFORE INSERT ON job FOR EACH ROW EXECUTE FUNCTION mlcache.fence_guard('job:{id}', 'token');
INSERT INTO job VALUES (1, mlcache.lock_acquire_xact('job:1'));
SQL
like(error_of("INSERT INTO job VALUES (1, $old)"), qr/held by somebody else/,
	'a guard refuses an old token');
like(error_of("SET ROLE app; SELECT mlcache.lock_acquire_xact('a'); SELECT mlcache.lock_acquire('a')"),
	qr/^[^\n]*function lock_acquire\nHINT:  GRANT mlcache_locker TO app;/, 'a grant of one function gives no other');
my ($dump) = PostgreSQL::Test::Utils::run_command([ 'pg_dump', '--schema-only', $node->connstr('postgres') ]);
is(join('|', $dump =~ /^(?:GRANT|REVOKE) .* mlcache\.(lock_\w+).* (\w+);$/mg), 'lock_acquire_xact|app', 'and a dump has that grant');

my @token = split /\n/, $t->sql('SELECT mlcache.lock_token(i IN (1, 2)) FROM generate_series(0, 4) i');
sub check { return "SELECT mlcache.fence_check('$_[0]', $token[$_[1]]);" }
sub waits { return error_of("SET lock_timeout = '100 ms';" . check(@_)) =~ /lock timeout/ }

$t->sql(check('again:1', 3));
my $holder = session('BEGIN;' . check('a:1', 3) . check('b', 3) . check('again:1', 3) . check('s', 1));
ok(waits('a', 4), 'a path waits for a transaction that has checked a name below');
ok(waits('b:1', 4), 'and a name for one that has checked the path');
ok(waits('again', 4), 'also where the token had been seen before');
ok(waits('s', 4), 'an exclusive holder waits for a sharer');
is(error_of("SET lock_timeout = '1 min';" . check('a:2', 4) . check('s', 2)), '',
	'neighbours and sharers do not wait');
like(error_of(check('a', 0)), qr/held by somebody else/, 'an older token is refused at once');
$holder->quit;

# Deleted rows stay in the index for the sake of this snapshot.
$holder = session('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');
my $share = "mlcache.fence_check('report', mlcache.lock_token(shared => true))";

$t->sql("DO \$\$ BEGIN FOR i IN 1 .. 200 LOOP PERFORM $share; COMMIT; END LOOP; END \$\$");
cmp_ok($t->sql("SELECT pg_stat_get_xact_tuples_returned('mlcache.fence_shared_path_idx'::regclass) FROM $share"),
	'<', 50, 'beside an old snapshot a sharer does not read the rows of all earlier checks');
is($t->sql("SELECT count(*) FROM mlcache.fence_shared WHERE name = 'report'"), 1, 'and leaves one row');
$holder->quit;

# ---------- ended locks give up their slots ----------

sub in_a_row
{
	return error_of("DO \$\$ BEGIN FOR i IN 1 .. $_[0] LOOP BEGIN"
		  . " PERFORM mlcache.lock_acquire_xact('row:' || i, '1 h');"
		  . " EXCEPTION WHEN connection_exception THEN NULL; END; COMMIT; END LOOP; END \$\$");
}

$t->set_fault('keeper-before-redis=wait');
my $gate = $t->hold('keeper-before-redis');
$t->wait_for('the keeper to stop', sub { in_a_row(1); $t->is_held('keeper-before-redis') });
$holder = session("SELECT mlcache.lock_acquire('kept', '1 h')");
is(in_a_row(590), '', 'more locks in a row than there are slots, while the keeper is behind');
$redis->command('CONFIG', 'RESETSTAT');
$gate->quit;
my $polls = 0;
eventually('Redis learns of the end of each', sub { $polls++; in_redis('row:*') == 0 });
cmp_ok($redis->info('stats', 'total_reads_processed') - $polls, '<', 200, 'in few round trips');
is(in_redis('kept'), 1, 'and keeps the one that is held');
$holder->quit;

# Renewals that are due together share a round trip, too.
$gate = $t->hold('keeper-before-redis');
in_a_row(1);
$t->wait_held('keeper-before-redis');
$holder = session("SELECT count(mlcache.lock_acquire('many:' || i, '15 s')) FROM generate_series(1, 290) i");
my $expires = $t->sql('SELECT max(expires) FROM mlcache.locks');
$holder->query_safe("SELECT pg_sleep_until('$expires'::timestamptz - interval '10 s')");
$redis->command('CONFIG', 'RESETSTAT');
$gate->quit;
eventually('many locks are renewed',
	sub { $t->sql("SELECT count(*) FROM mlcache.locks WHERE expires > '$expires'") == 290 });
cmp_ok($redis->info('stats', 'total_reads_processed'), '<', 100, 'in few round trips');
like(error_of("SELECT mlcache.lock_acquire('more:' || i) FROM generate_series(1, 11) i"),
	qr/too many locks are held/, 'the limit holds for locks that have not ended');
$holder->quit;
$t->clear_fault;

$holder = session("BEGIN; SELECT mlcache.lock_acquire_xact('away', '1 h')");
$redis->stop;
is($holder->query_safe("COMMIT; SELECT 'done'"), 'done', 'without Redis a commit goes by the ttl');
$holder->quit;
is(in_a_row(700), '', 'and attempts fail for the connection, not for slots');
$redis->start;

# ---------- a failed fork ----------

SKIP:
{
	my ($postmaster) = split /\n/, PostgreSQL::Test::Utils::slurp_file($node->data_dir . '/postmaster.pid');
	my @prlimit = ('prlimit', "--pid=$postmaster");
	my $keeper = "FROM pg_stat_activity WHERE backend_type = 'mlcache lock keeper'";
	my $position = $t->log_position;
	my $limit;

	skip 'no prlimit', 1 unless eval { IPC::Run::run([ @prlimit, qw(--nproc --raw --noheadings -o SOFT) ], '>', \$limit) };
	chomp $limit;
	$holder = session("SELECT mlcache.lock_acquire('unkept', '1 h')");
	$t->wait_for('the keeper', sub { $t->sql("SELECT pid $keeper") });
	IPC::Run::run([ @prlimit, '--nproc=1:' ]);

	# Not every kernel enforces the limit.  A psql that is refused would break the pipe to its input.
	if (!PostgreSQL::Test::Utils::run_log([ 'psql', '-Xq', '-d', $node->connstr('postgres'), '-c', '' ]))
	{
		$holder->query_safe("SELECT pg_terminate_backend(pid) $keeper");
		$t->wait_log(qr/could not fork (?:background )?worker/, $position);
	}
	IPC::Run::run([ @prlimit, "--nproc=$limit:" ]);
	$holder->quit;
	eventually('another keeper follows one that could not be forked', sub { in_redis('unkept') == 0 });
}

# ---------- another database with the same namespace ----------

$t->sql('CREATE DATABASE test');
$node->safe_psql('test', "CREATE EXTENSION mlcache; CREATE SERVER redis FOREIGN DATA WRAPPER mlcache"
	  . " OPTIONS (url '" . $redis->url . "', namespace '$ns', $TIMEOUTS)");
$holder = session("SELECT mlcache.lock_acquire('scheduler', '1 h')");
is( $node->safe_psql('test', "SELECT mlcache.lock_acquire('scheduler', wait => '0') > 0;"
		  . "SELECT pid = pg_backend_pid() FROM mlcache.lock_holders('scheduler')"),
	"t\nt", 'another database has its own locks, and sees only those');
$holder->quit;
$t->sql('DROP DATABASE test (FORCE)');

# ---------- a clean shutdown ----------

$t->set_fault('keeper-before-redis=wait');
$gate = $t->hold('keeper-before-redis');
$t->wait_for('the keeper to stop', sub { in_a_row(1); $t->is_held('keeper-before-redis') });
$t->sql("SELECT mlcache.lock_acquire('down:ended', '1 h')");
$holder = session("SELECT mlcache.lock_acquire('down:session', '1 h'); BEGIN; SELECT mlcache.lock_acquire_xact('down:xact', '1 h')");
$t->wait_for('a session to end', sub { $t->sql("SELECT count(*) FROM mlcache.locks WHERE name = 'down:ended'") == 0 });
is(in_redis('down:*'), 3, 'Redis has the locks of a live session, and of one that has ended');
$node->stop('fast');
is(in_redis('down:*'), 0, 'a clean shutdown releases them');
eval { $_->quit } for $holder, $gate;
$node->start;
$t->clear_fault;

# ---------- a restart of PostgreSQL ----------

$holder = session("SELECT mlcache.lock_acquire('dead:1', '1 h')");
$redis->command('FCALL', 'mlc_lock', 0, $ns, 'alive:1', 'program', 'X', 3600000, 0);
$redis->command('FCALL', 'mlc_lock', 0, $ns, 'alive:2', 'pg-1-2f0123456789abcdef012', 'X', 3600000, 0, 1);
$node->stop('immediate');
eval { $holder->quit };
$node->start;
eventually('the locks of dead sessions are released',
	sub { $redis->command('FCALL', 'mlc_lock', 0, $ns, 'dead', 'program', 'X', 1000, 0)->[0] eq 'ok' });
is(in_redis('alive:*'), 2, 'but not those of programs, or of the sessions of another server');
$redis->stop;
$redis->start;
eventually('and the functions are still provided', \&has_functions);

$t->stop;
done_testing();
