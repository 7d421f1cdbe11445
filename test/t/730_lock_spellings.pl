# get_locked() gives a row to one holder however its key is spelled, and keeps to its wait.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcJob;
use MlcKeys;
use PostgreSQL::Test::Utils;
use Test::More;

my $t = MlcKeys->new('lock_spellings', conf => 'mlcache.max_locks = 32');
my ($holder, $other) = map { MlcJob->new($t) } 1, 2;
my $uuid = '5f0c1b7e-3d2a-4c9b-8e6f-a1b2c3d4e5f6';
my $busy = qr/^lock ".*" was not free within/;

# The error of a call in the other session, or ''.
sub attempt
{
	my ($call) = @_;

	$other->submit("SELECT mlcache.$call");
	return $other->finish;
}

sub in_redis
{
	my ($function, @arguments) = @_;

	return $t->redis->command('FCALL', $function, 0, $t->ns, @arguments);
}

$t->sql(<<'SQL');
CREATE EXTENSION citext;
CREATE DOMAIN amount AS numeric(5, 2) CHECK (VALUE > 0);
CREATE COLLATION anycase (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
SQL

# A name, the column's type, two spellings of one value, and another value.
my @types = (
	[ 'int', 'int', '1', '+01', '-1' ],
	[ 'uuid', 'uuid', $uuid, uc $uuid =~ s/-//gr, $uuid =~ s/5/6/r ],
	[ 'num', 'numeric', '1.50', '15e-1', '-1.5' ],
	[ 'huge', 'numeric', '1e300', '10e299', '2e300' ],
	[ 'domain', 'amount', '1.50', '1.499', '1.49' ],
	[ 'float', 'float8', '0', '-0.0', '1' ],
	[ 'ci', 'citext', 'Ada', 'aDA', 'Bob' ],
	[ 'icu', 'text COLLATE anycase', 'Ada', 'aDA', 'Bob' ],
	[ 'char', 'char(3)', 'ab%20', 'ab', 'abc' ],
	[ 'text', 'text', 'New%20York', 'New York', 'new%20york' ],
	[ 'bool', 'boolean', 't', 'yes', 'f' ],
	[ 'date', 'date', '2024-01-02', '20240102', '2024-02-01' ],
	[ 'at', 'timestamptz', '2024-01-02%2010%3A00%3A00+00', '2024-01-02T11%3A00+01', '2024-01-02' ],
	[ 'span', 'interval', '1%20day', '24%20h', '25%20h' ]);

for my $row (@types)
{
	my ($name, $type, $value) = @$row;

	$value =~ s/%(..)/chr hex $1/ge;
	$t->sql(<<"SQL");
CREATE TABLE t_$name (id $type PRIMARY KEY, n int DEFAULT 0);
INSERT INTO t_$name VALUES ('$value');
SELECT mlcache.attach('t_$name', '$name:{id}');
SQL
}
$t->apply(<<"SQL");
CREATE TABLE line (owner uuid, n int, PRIMARY KEY (owner, n));
INSERT INTO line VALUES ('$uuid', 1);
SELECT mlcache.attach('line', 'line:{owner}:{n}');
SELECT mlcache.attach('t_ci', 'loaded:{id}', loader => 'SELECT n FROM t_ci WHERE id = \$1');
SET mlcache.confirm_template = 'app/{id}';
SELECT mlcache.attach('t_ci', 'app/{id}', action => 'delete');
SELECT mlcache.attach_query('page:{id}', 'SELECT n FROM t_int WHERE id = {id}');
SELECT mlcache.attach_query('cipage:{id}', 'SELECT n FROM t_ci WHERE id = {id}');
SELECT mlcache.attach_query('icupage:{id}', 'SELECT n FROM t_icu WHERE id = {id}');
SQL

# ---------- spellings ----------

sub keys_of
{
	my ($prefix, undef, @values) = @_;

	return [ map {"$prefix:$_"} @values ];
}

$other->run("SET TimeZone = 'Asia/Tokyo'; SET DateStyle = 'German'");
for my $keys (
	(map { keys_of(@$_) } @types),
	[ "line:$uuid:1", 'line:' . uc($uuid) . ':01', "line:$uuid:2" ],
	[qw(loaded:Ada loaded:ADA loaded:Bob)], [qw(app/Ada app/ADA app/Bob)], [qw(page:01 page:001 page:2)],
	[qw(cipage:Ada cipage:ADA cipage:Bob)], [qw(icupage:Ada icupage:ADA icupage:Bob)])
{
	my ($key, $alike, $unlike) = @$keys;

	is($holder->run("BEGIN; SELECT mlcache.get_locked('$key') = mlcache.get('$alike')"), 't', "$alike reads the row of $key");
	like(attempt("get_locked('$alike', wait => '0')"), $busy, '...and is locked with it');
	is(attempt("get_locked('$unlike', wait => '0')"), '', "...but $unlike is not");
	$holder->run('COMMIT');
}
$holder->run("BEGIN; SELECT mlcache.get_locked('ci:Eve')");
like(attempt("get_locked('ci:EVE', wait => '0')"), $busy, 'a row that does not exist yet');
$holder->run('COMMIT');
like(attempt("get_locked('int:x')"), qr/invalid input syntax/, 'a value that its type refuses is the error of get()');
is(attempt("get_locked('int:no row')"), '', '...or a free key');

# ---------- lock() and programs ----------

$holder->run("BEGIN; SELECT mlcache.get_locked('int:01')");
for my $name ('int:01', 'int:1')
{
	like(attempt("lock('$name', wait => '0')"), $busy, "it excludes lock() of $name");
	is(in_redis('mlc_lock', $name, 'program', 'X', 60000, 0)->[0], 'busy', '...and a program');
}
is(attempt("get_locked('int:001', lock => 'mine', wait => '0')"), '', 'a named lock is the only one');
$holder->run('COMMIT');

# The holder asks for the alias while a waiter needs both names.
$holder->run("BEGIN; SELECT mlcache.lock('int:01')");
ok($other->start("SELECT mlcache.get_locked('int:01', wait => '1 h')"), 'a reader waits for lock() of its spelling');
$holder->submit("SELECT mlcache.get_locked('int:01', wait => '1 h'); LOCK t_int; COMMIT");
is($holder->finish . $other->finish, '', '...and is in the way of neither its next lock nor its DDL');

# Whoever waits for the alias keeps the name, and so its place before later callers.
$holder->run("BEGIN; SELECT mlcache.get_locked('int:1')");
$other->submit("SELECT mlcache.get_locked('int:01', wait => '1 h')");
$t->wait_for('the wait for the alias', sub { $t->sql('SELECT pg_blocking_pids(' . $other->pid . ')') ne '{}' });
is($t->sql("SELECT mlcache.lock_acquire_xact('int:01', wait => '1 s')"), '', 'a call that waits for the alias keeps the name');
$holder->run('COMMIT');
is($other->finish, '', '...and then gets the row');

for my $keys ([qw(int:1 int:01)], [qw(int:01 int:1)])
{
	$holder->run("BEGIN; SELECT mlcache.get_locked('$keys->[0]', shared => true)");
	is(attempt("get_locked('int:001', shared => true, wait => '0')"), '', "$keys->[0] can be shared");
	is($holder->run("SELECT mlcache.get_locked('$keys->[1]')"), '{"id":1,"n":0}', "...then taken exclusively as $keys->[1]");
	like(attempt("get_locked('int:001', shared => true, wait => '0')"), $busy, '...which keeps sharers out');
	$holder->run('COMMIT');
}

# Every wait is checked for a deadlock at once, so the briefest cycle shows.
my $race = PostgreSQL::Test::Utils::tempdir() . '/race';

append_to_file($race, <<'SQL');
\set zeros random(0, 2)
SET deadlock_timeout = 1;
SELECT mlcache.get_locked('int:' || repeat('0', :zeros) || '1', wait => '1 h'), pg_sleep(0.01);
SQL
command_like([ qw(pgbench -n -c 8 -t 10 -f), $race, $t->node->connstr('postgres') ],
	qr{processed: 80/80}, 'single calls in three spellings never deadlock');

# Each of the two names is handed on in its queue, and is never free.
my @takers = map { MlcJob->new($t) } 1 .. 6;

$t->sql('CREATE TABLE served (value text)');
$holder->run("BEGIN; SELECT mlcache.get_locked('int:01')");
$takers[$_]->start(<<"SQL") for keys @takers;
DO \$\$ BEGIN
	WHILE NOT EXISTS (TABLE served) LOOP
		PERFORM mlcache.lock('int:' || repeat('0', $_ % 2) || '1', wait => '1 h'), pg_sleep(0.05);
		COMMIT;
	END LOOP;
END \$\$
SQL
$other->start("INSERT INTO served SELECT mlcache.get_locked('int:01', wait => '1 h')");
$holder->run('COMMIT');
is(join('', map { $_->finish } $other, @takers), '', 'a call gets its turn while others keep both its names busy');
$_->terminate for @takers;

# ---------- fence_guard() ----------

$t->apply(<<'SQL');
CREATE TABLE guarded (id int PRIMARY KEY, token bigint);
INSERT INTO guarded VALUES (1);
CREATE TRIGGER guard BEFORE UPDATE ON guarded FOR EACH ROW EXECUTE FUNCTION mlcache.fence_guard('guarded:{id}', 'token');
SELECT mlcache.attach('guarded', 'guarded:{id}');
SQL
my $read = "SELECT mlcache.get_locked('guarded:01')";
my $write = "UPDATE guarded SET token = mlcache.lock_acquire_xact('guarded:01')";

for my $steps (
	$read,
	"SELECT mlcache.lock('guarded:01'); $read",
	"SELECT mlcache.lock('guarded:1'); $read",
	"SELECT mlcache.lock('guarded:01'); SELECT mlcache.get_locked('guarded:01', shared => true)")
{
	$holder->submit("BEGIN; $steps; $write; COMMIT; UPDATE guarded SET id = id");
	is($holder->finish, '', "the name's token passes the guard, also after the commit: $steps");
	$holder->run('ROLLBACK');
}
$holder->run("BEGIN; SELECT mlcache.lock('guarded:01')");
$other->run("SELECT mlcache.lock('guarded:1')");
$holder->run($read);
$holder->submit($write);
like($holder->finish, qr/held by somebody else since/, '...unless somebody has had the row since it was drawn');
$holder->run('ROLLBACK');

# ---------- limits ----------

sub lock_many
{
	my ($threshold, $key, $count) = @_;

	$holder->submit("BEGIN; SET LOCAL mlcache.lock_escalation_threshold = $threshold;"
		  . " SELECT count(mlcache.get_locked('$key' || g)) FROM generate_series(1, $count) g");
	return $holder->finish;
}

is(lock_many(0, 'int:0', 32), '', 'second names do not count against mlcache.max_locks');
$holder->run('ROLLBACK');
like(lock_many(0, 'int:0', 33), qr/too many locks/, '...which still holds');
$holder->run('ROLLBACK');
is(lock_many(10, 'int:0', 10) . attempt("get_locked('int:11', wait => '0')"), '', 'nor do they bring escalation forward');
$holder->run('ROLLBACK');
is(lock_many(10, 'line:' . uc($uuid) . ':', 40), '', 'they escalate to a path of their own');
like(attempt("get_locked('line:$uuid:1', wait => '0')"), $busy, '...which excludes the other spelling');
$holder->run('ROLLBACK');

my $line = 'line:' . uc($uuid) . ':';

$other->run("BEGIN; SELECT mlcache.lock('${line}20')");
is(lock_many(10, $line, 15) . attempt("get_locked('${line}21', wait => '0')"), '', '...but not while the names cannot');
$_->run('ROLLBACK') for $holder, $other;

# ---------- a program that stalls in its fenced transaction ----------

$holder->run("BEGIN; SELECT mlcache.fence_check('int:1', mlcache.lock_token())");
like(attempt("$_, wait => '10 ms')"), $busy, "the wait ends behind an open check: $_")
  for "lock('int:1'", "lock('int'", "get_locked('int:1'", "get_locked('int:01'", "get_locked('int:1', shared => true";
ok($other->start("SELECT mlcache.get_locked('int:1', wait => '1 h')"), 'a longer one goes on');
$t->sql('SELECT pg_cancel_backend(' . $other->pid . ')');
like($other->finish, qr/due to user request/, '...and can be cancelled');
ok($other->start("CREATE TABLE seen AS SELECT mlcache.get_locked('int:01', wait => '1 h')"), 'the next waits too');
$holder->run('UPDATE t_int SET n = 7; COMMIT');
is($other->finish . $t->sql('TABLE seen'), '{"id":1,"n":7}', "...and gets the program's commit");

# ---------- a race ----------

my $script = PostgreSQL::Test::Utils::tempdir() . '/increment';

append_to_file($script, <<'SQL');
\set zeros random(0, 2)
UPDATE t_int SET n = (mlcache.get_locked('int:' || repeat('0', :zeros) || '1', wait => '1 h')::json ->> 'n')::int + 1;
SQL
system_or_bail(qw(pgbench -n -c 6 -t 30 --random-seed 1 -f), $script, $t->node->connstr('postgres'));
is($t->sql('SELECT n FROM t_int'), 187, 'three spellings lose no update');

SKIP:
{
	skip 'the lock table has a fixed size', 1 if $t->sql('SHOW server_version_num') >= 190000;
	$t->node->append_conf('postgresql.conf', 'mlcache.max_locks = 50000');
	$t->node->restart;
	is($t->sql('SELECT count(pg_advisory_xact_lock(g)) FROM generate_series(1, 50000) g'),
		50000, "PostgreSQL's lock table has room for the aliases");
}

$t->stop;
done_testing();
