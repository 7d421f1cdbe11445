# mlcache.disable() works at once and without Redis, and after mlcache.enable()
# nothing stale is read.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('disable', no_deadline => 1, bare => 1);
my $redis = $t->redis;

$t->sql(<<"SQL");
CREATE EXTENSION mlcache;
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $redis->url ]}', $TIMEOUTS);
CREATE TABLE fence (n int);
CREATE TABLE s (id int PRIMARY KEY, n int);
CREATE TABLE part (LIKE s INCLUDING ALL);
CREATE TABLE other (LIKE s INCLUDING ALL);
CREATE TABLE e (LIKE s INCLUDING ALL);
INSERT INTO s VALUES (1, 0), (2, 0);
INSERT INTO other TABLE s;
INSERT INTO e TABLE s;
SELECT mlcache.attach('s', key => 's:{id}', consistency => 'strong');
SELECT mlcache.attach('part', key => 's:{id}', consistency => 'strong');
SELECT mlcache.attach('other', key => 'other:{id}', consistency => 'strong');
SELECT mlcache.attach('e', key => 'e:{id}');
CREATE ROLE nobody;
CREATE ROLE operator IN ROLE mlcache_admin;
SQL
$t->wait_applied;

my ($admin, $writer, $reader) = map { MlcSession->new($t) } 1 .. 3;
my $fails = qr/could not put changed keys under quarantine/;

sub change { return $writer->ask("UPDATE $_[0] SET n = n + 1 WHERE id = 1") }
sub get { return $reader->ask("SELECT mlcache.get('$_[0]')") }
sub source { get($_[0]); return $reader->ask('SELECT source FROM mlcache.last_read()') }
sub cache { my ($key) = @_; $t->wait_for("$key in L1", sub { source($key) eq 'L1' }) }
sub disabled { return $admin->ask("SELECT subject FROM mlcache.health() WHERE finding = 'caching disabled'") }

# ---------- without Redis ----------

$redis->stop;
like(change('s'), qr/HINT: [^;]*SELECT mlcache\.disable\(\);/, 'the hint names the switch');

like($admin->ask('SET ROLE nobody; SELECT mlcache.disable()'), qr/permission denied/, 'it is not for everybody');
$admin->ask('SET ROLE operator');
like($admin->ask("SELECT mlcache.disable('fence')"), qr/has no such cache rule/, 'a table without rules');
like($admin->ask("SELECT mlcache.disable('s', 'x:{id}')"), qr/has no such cache rule/, 'a wrong key');
like($admin->ask('SELECT mlcache.disable(NULL)'), qr/must not be null/, 'NULL does not mean all');
$admin->ask('BEGIN; SELECT mlcache.disable(); ROLLBACK');
like(change('s'), $fails, 'a rollback switches nothing');

$writer->ask('BEGIN; UPDATE s SET n = n + 1; LOCK s');
like($admin->ask("SELECT mlcache.disable('s', 's:{id}')"), qr/^2\D.*may be stale/s,
	'it waits for no writer, takes both rules of the key, and warns that Redis was not told');
$admin->ask('SET client_min_messages = error');
is($writer->ask('COMMIT'), '', 'a transaction that was open commits');
is($writer->ask('TRUNCATE part'), '', 'so does TRUNCATE');
like(change('other'), $fails, 'other rules stay strong');
is(disabled(), "s:{id}\ns:{id}", 'health() tells');
is($admin->ask('SELECT mlcache.disable()'), 2, 'the rest is disabled');
is(change('other'), '', 'and is written');
is(disabled(), 'postgres', 'health() tells that once');
like($admin->ask("SELECT mlcache.enable('s')"), qr/disabled in the whole database/, 'one rule is no exception');
like($admin->ask('SELECT mlcache.enable()'), qr/could not enable/, 'to enable it takes Redis');

$_->quit for $admin, $writer, $reader;
$t->node->stop('immediate');
$t->node->start;
($admin, $writer, $reader) = map { MlcSession->new($t) } 1 .. 3;
is(change('other'), '', 'it stays off through a crash');
$redis->start;
is($admin->ask('SELECT mlcache.enable()'), 4, 'all rules are enabled');
is(disabled(), '', 'health() is content');

# ---------- Redis and L1 hold old copies, and the relay stands still ----------

my $fetch = "SELECT mlcache.fetch('f', 'SELECT n FROM e WHERE id = 2')";

for my $case ([ 's', "'part'" ], [ 'e', "'e'" ], [ 's', '' ])
{
	my ($table, $what) = @$case;
	my $key = "$table:1";

	$t->wait_applied;
	cache($_) for $key, 'other:1';
	$reader->ask($fetch);
	my $holder = $t->hold('relay-turn');
	$t->set_fault('relay-turn=wait');
	$t->wait_held('relay-turn');
	$reader->ask('BEGIN');
	get($key);
	$admin->ask("SELECT mlcache.disable($what)");
	change($table);
	like($t->look_up($key), $table eq 's' ? qr/^quarantined$/ : qr/^\{/, "disable($what): programs get an old copy of no strong key");
	is(get($key), $t->row($key), "disable($what): an open transaction reads the row");
	like(source('other:1'), $what ? qr/^L[12]$/ : qr/^row$/, "disable($what): other rules");
	if (!$what)
	{
		$writer->ask('UPDATE e SET n = 7 WHERE id = 2');
		is($reader->ask($fetch), '[{"n":7}]', 'disable(): fetch runs its query');
	}
	$admin->ask("SELECT mlcache.enable($what)");
	is(get($key), $t->row($key), "enable($what): nothing stale in SQL");
	is($t->look_up($key), 'unarmed', "enable($what): nor outside");
	$reader->ask('COMMIT');
	$t->clear_fault;
	$holder->quit;
	cache($key);
	is(get($key), $t->row($key), "enable($what): cached again");
}

# ---------- programs that read Redis, while the relay runs ----------

sub peeks { return join ' ', map { $redis->command('FCALL', 'mlc_peek', 1, $_, $t->ns)->[0] } qw(s:1 e:1 free) }
sub fill_all { $t->quiesce; cache($_) for qw(s:1 e:1); return }

$t->sql("SELECT mlcache.set('free', 'value')");
fill_all();
$admin->ask("SELECT mlcache.disable('s')");
$t->quiesce;
is(peeks(), 'unarmed hit hit', 'the keys of a disabled strong rule stay closed to programs');
$admin->ask('SELECT mlcache.disable()');
$t->is_soon(\&peeks, 'unarmed unarmed hit', 'disable() closes those of all rules, but no free key');
$redis->command('SAVE');
$redis->kill9;
$redis->start;
$t->quiesce;
like(peeks(), qr/^unarmed unarmed/, 'also after a restart of Redis');
$admin->ask('SELECT mlcache.enable()');
fill_all();
like(peeks(), qr/^hit hit/, 'enable() opens them');

$t->set_relay_fault('relay-block=skip');
$admin->ask("SELECT mlcache.disable('s')");
$t->quiesce;
like(peeks(), qr/^(hit|miss)/, 'without the safeguard they are opened again');
$admin->ask('SELECT mlcache.enable()');
$t->clear_fault;

# ---------- a commit without a quarantine is still under way ----------

$admin->ask("SELECT mlcache.disable('s')");
$writer->ask("BEGIN; UPDATE s SET n = n + 1 WHERE id = 2; PREPARE TRANSACTION 'p'");
like($admin->ask("SET lock_timeout = 10; SELECT mlcache.enable($_); RESET lock_timeout"),
	qr/lock timeout/, "enable($_) waits for it") for "'s'", '';
$admin->begin("SELECT mlcache.enable('s')");
$t->wait_for('the wait', sub { $t->sql("SELECT count(*) FROM pg_locks WHERE NOT granted AND locktype = 'object'") });
is(change('s'), '', 'writers do not queue behind enable()');
$writer->ask("COMMIT PREPARED 'p'");
is($admin->ask(''), 2, 'which goes on afterwards');

$_->quit for $admin, $writer, $reader;
$t->stop;
done_testing();
