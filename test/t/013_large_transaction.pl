# A transaction with too many changes purges its rules, and later commits do not
# wait for the removal.  A smaller one is delivered key by key.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('large', no_tables => 1, server => "stream '100000'",
	conf => "mlcache.purge_threshold = 5000\nmlcache.relay_work_mem = '2MB'\n"
	  . "mlcache.redelivery_window = 0\n");
my $redis = $t->redis;

sub bare { return $redis->command('GET', $_[0]) // 'nothing' }
sub is_applied { return $t->sql("SELECT mlcache.wait_applied('$_[0]', '0 s')") }
sub purges { return $t->sql("SELECT purges FROM mlcache.stat_rules WHERE key = '$_[0]:{id}'") }
sub events { return $t->sql("SELECT events FROM mlcache.stat_rules WHERE key = '$_[0]:{id}'") }

# Commits, changes another row, and waits until that is served.  Returns the first version.
sub deliver
{
	my $version = substr($t->sql_patiently("$_[0]; SELECT mlcache.last_commit_version()"), -24);
	my $n = $t->sql_patiently('UPDATE lamp SET n = n + 1 RETURNING n');

	$t->wait_for("a change behind $_[0]", sub { $t->look_up('lamp:1') =~ /"n":$n\b/ });
	return $version;
}

# How many replicas differ from their rows, or have none.
sub wrong
{
	my %rows = map { split /\|/ } split /\n/, $t->sql("SELECT 'copy:' || id, n FROM copy");
	my @keys = @{ $redis->command('KEYS', 'copy:*') };
	my $values = @keys ? $redis->command('MGET', @keys) : [];
	my $right = grep { exists $rows{ $keys[$_] } && $values->[$_] =~ /"n":$rows{ $keys[$_] }\b/ } 0 .. $#keys;

	return keys(%rows) + @keys - 2 * $right;
}

$redis->command('MSET', map { ("other:$_", 'x') } 1 .. 20_000);
$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE lamp (id int PRIMARY KEY, n int);
CREATE TABLE copy (id int PRIMARY KEY, n int, pad text);
CREATE TABLE plain (LIKE lamp INCLUDING ALL);
CREATE TABLE fresh (LIKE lamp INCLUDING ALL);
CREATE TABLE heard (LIKE lamp INCLUDING ALL);
CREATE TABLE parts (LIKE lamp INCLUDING ALL) PARTITION BY HASH (id);
SELECT format('CREATE TABLE parts%s PARTITION OF parts FOR VALUES WITH (MODULUS 8, REMAINDER %1$s)', n)
FROM generate_series(0, 7) n \gexec
INSERT INTO lamp VALUES (1, 0);
SELECT format('INSERT INTO %s SELECT generate_series(1, 8000), 0', t)
FROM unnest('{copy,plain,fresh,heard,parts}'::text[]) t \gexec
BEGIN;
SELECT mlcache.attach('lamp', key => 'lamp:{id}', action => 'replicate');
SELECT mlcache.attach('copy', key => 'copy:{id}', action => 'replicate');
SELECT mlcache.attach('plain', key => 'plain:{id}');
SELECT mlcache.attach('parts', key => 'parts:{id}');
SELECT mlcache.attach('fresh', key => 'fresh:{id}', action => 'update');
SELECT mlcache.attach('heard', key => 'heard:{id}', capture => 'trigger');
COMMIT;
SQL
$t->wait_armed;
$t->quiesce;
$t->ok_soon(sub { wrong() == 0 }, 'the rows are replicated');

# ---------- rules that cache what is read ----------

for my $table (qw(plain fresh heard parts))
{
	$t->sql("SELECT mlcache.get('$table:1'), mlcache.get('$table:7999')");
	$t->set_relay_fault('void-step=skip');
	my $events = events($table);
	my $version = deliver("UPDATE $table SET n = 1");

	like(bare("$table:7999"), qr/"n":0/, "$table: the next change is served before the entries are removed");
	is($t->sql("SELECT mlcache.get('$table:1')"), '{"id":1,"n":1}', '...and they are void');
	is(is_applied($version), 'f', '...which wait_applied does not count');
	cmp_ok(events($table) - $events, '<', 10, '...and no row was rendered') if $table ne 'heard';
	$t->clear_fault;
	$t->quiesce;
	is(bare("$table:7999"), 'nothing', '...until they are gone');
}

# Whether each of the rules was purged.  Their last rows are cached before.
sub purged
{
	my ($sql, @tables) = @_;
	my %before = map { $_ => purges($_) } @tables;

	$t->fill_key("$_:8000") for @tables;
	$t->sql($sql);
	$t->quiesce;
	return join ' ', map { purges($_) > $before{$_} ? 'purged' : bare("$_:8000") ne 'nothing' ? 'kept' : 'lost' } @tables;
}

is(purged('UPDATE plain SET n = 2 WHERE id <= 5000', 'plain'), 'kept', 'at the threshold other entries stay');
is(purged('UPDATE plain SET n = 3 WHERE id <= 5001', 'plain'), 'purged', '...but not past it');
is(purged('UPDATE fresh SET n = 3 WHERE id <= 5000', 'fresh'), 'purged', 'a row that is sent with its value counts twice');
is(purged('UPDATE copy SET n = 3 WHERE id <= 5000', 'copy'), 'kept', '...unless a purge would load it again');
is(purged('BEGIN; UPDATE fresh SET n = 4 WHERE id <= 1100; UPDATE plain SET n = 4;'
		  . ' UPDATE heard SET n = 4 WHERE id <= 200; COMMIT', qw(fresh plain heard)),
	'kept purged kept', 'small changes beside a large one are delivered singly');
is(purged('BEGIN; SAVEPOINT a; UPDATE plain SET n = 5; ROLLBACK TO a; UPDATE plain SET n = 5 WHERE id = 1; COMMIT',
		'plain'), 'kept', 'what is rolled back purges nothing');

# The rows of the inner savepoint are gone, and only a witness tells of the last one.
my $nested = 'BEGIN; SAVEPOINT a; SAVEPOINT b; UPDATE plain SET n = 6 WHERE id < 8000; RELEASE b; ROLLBACK TO a;'
  . ' UPDATE plain SET n = n + 1 WHERE id = 8000; COMMIT';
is(purged($nested, 'plain'), 'purged', 'a dropped row has a witness, though the first ones were rolled back');
$t->set_relay_fault('large-witness=skip');
is(purged($nested, 'plain'), 'kept', '...without which its entry stays old');
$t->clear_fault;

for my $sql (
	'INSERT INTO plain SELECT generate_series(1, 8000), 7 ON CONFLICT (id) DO UPDATE SET n = 7',
	'INSERT INTO plain SELECT generate_series(8001, 16000), 7 ON CONFLICT DO NOTHING',
	'DELETE FROM plain WHERE id > 8000',
	"COPY plain (id) FROM PROGRAM 'seq 8001 18000'",
	'BEGIN; ALTER TABLE plain ALTER n SET STATISTICS 7; UPDATE plain SET n = 8; COMMIT',
	"BEGIN; DELETE FROM plain WHERE id > 8000; PREPARE TRANSACTION 'x'; COMMIT PREPARED 'x'")
{
	my $events = events('plain');

	is(purged($sql, 'plain'), 'purged', $sql);
	cmp_ok(events('plain') - $events, '<', 10, '...without an event for each row');
}

# ---------- a rule that replicates ----------

$t->set_relay_fault('refill-loaded=wait');
my $refiller = $t->hold('refill-loaded');
$redis->command('DEL', 'mlc:events');
my $version = deliver('BEGIN; UPDATE copy SET n = 1; DELETE FROM copy WHERE id % 100 = 0; COMMIT');
$t->wait_held('refill-loaded');
like(bare('copy:7999'), qr/"n":0/, 'a bare GET finds the old row until the refill comes by');
like($t->sql("SELECT mlcache.get('copy:7998')"), qr/"n":1/, '...and a guarded read the new one');

my $position = $t->log_position;
kill 'KILL', $t->running_relay;
$t->wait_log(qr/server "redis" is connected/, $position);
$refiller = $t->hold('refill-loaded');
$redis->command('SAVE');
$redis->kill9;
$redis->start;
deliver('SELECT 1');
is(is_applied($version), 'f', 'wait_applied waits for the refill, also after both have been killed');
$refiller->quit;
$t->wait_applied;
is(wrong(), 0, '...and then every row is right');
is_deeply([ map { $_->[1][1] } grep { "@{ $_->[1] }" !~ /lamp:/ } @{ $redis->command(qw(XRANGE mlc:events - +)) } ],
	[qw(truncate truncate)], 'the stream tells of it at the start and at the end');

$t->set_relay_fault('refill-loaded=wait', 'void-refill=skip');
$refiller = $t->hold('refill-loaded');
$t->sql('UPDATE copy SET n = 2');
$t->wait_applied;
isnt(wrong(), 0, 'without the safeguard rows are missing by then');
$refiller->quit;
$t->clear_fault;
$t->wait_for('the refill', sub { wrong() == 0 });

my $purges = purges('copy');
$t->sql('BEGIN; UPDATE copy SET n = 3 WHERE id < 2000; UPDATE copy SET n = 4 WHERE id < 2000 AND id % 3 = 0;'
	  . ' DELETE FROM copy WHERE id < 50; COMMIT');
$t->wait_applied;
is(wrong() . ' ' . (purges('copy') - $purges), '0 0', 'below the threshold the last value of each key is sent');
is(purged('UPDATE fresh SET n = 5 WHERE id <= 2500', 'fresh'), 'kept', 'a key with a value counts twice');
is(purged('UPDATE fresh SET n = 6 WHERE id <= 2501', 'fresh'), 'purged', '...and no less');
$t->sql("UPDATE copy SET n = 5, pad = repeat('x', 1500) WHERE id < 2000");
$t->wait_applied;
is(wrong() . ' ' . (purges('copy') - $purges), '0 1', 'values past mlcache.relay_work_mem purge their rule');

# Rows in TOAST are dropped with their chunks.
$t->sql('ALTER TABLE copy ALTER pad SET STORAGE EXTERNAL');
$t->sql("BEGIN; TRUNCATE copy; INSERT INTO copy SELECT generate_series(1, 6100), 6;"
	  . " INSERT INTO copy SELECT generate_series(7001, 7100), 6, repeat('y', 5000); COMMIT");
$t->wait_applied;
is(wrong(), 0, 'a load behind TRUNCATE is replicated');
like(bare('copy:7100'), qr/y{5000}/, '...with its large values');

# ---------- removals go out while the transaction is decoded ----------

for my $fault ('relay-after-send=exit', 'relay-before-applied=exit')
{
	$t->quiesce;
	$t->fill_key("plain:$_") for 1, 4500;
	$t->set_relay_fault($fault);
	$position = $t->log_position;
	$t->sql('UPDATE plain SET n = n + 1 WHERE id <= 4500');
	$t->wait_log(qr/fault point "\S+" reached/, $position);
	$t->clear_fault;
	$t->wait_applied;
	is($redis->command('EXISTS', 'plain:1', 'plain:4500'), 0, "$fault: the entries are gone");
}

# ---------- a watched table ----------

$t->sql("CREATE TABLE seen (LIKE lamp INCLUDING ALL); INSERT INTO seen SELECT generate_series(1, 200), 0;"
	  . " SELECT mlcache.watch('seen')");
$t->quiesce;
my $read = q{SELECT count(*) FILTER (WHERE mlcache.query('SELECT n FROM seen WHERE id = $1', ARRAY[g::text])::text LIKE '%1%')}
  . ' FROM generate_series(1, 200) g';
is($t->sql($read), 0, 'read sets are cached');
$t->sql('ALTER SYSTEM SET mlcache.purge_threshold = 100');
$t->set_relay_fault('void-step=skip');
$version = deliver('UPDATE seen SET n = 1');
is(is_applied($version), 'f', 'too many removals of read sets become a purge');
is($t->sql($read), 200, '...and none is served');
$t->clear_fault;

# ---------- rules are never among the rows that are dropped ----------

$t->sql('ALTER SYSTEM SET mlcache.purge_threshold = 1');
$t->set_relay_fault();
$redis->command('MSET', map { ("new$_:1", 'foreign') } 1 .. 10);
my $templates = join "\n", map { "new$_:{id}" } 1 .. 10;
$t->sql("SET client_min_messages = warning; SET mlcache.confirm_template = '$templates';"
	  . " BEGIN; UPDATE plain SET n = 0 WHERE id < 1100;"
	  . " SELECT mlcache.attach('fresh', key => 'new' || g || ':{id}') FROM generate_series(1, 10) g; COMMIT");
$t->wait_applied;
is($redis->command('EXISTS', map { "new$_:1" } 1 .. 10), 0, 'every rule of a large transaction is heard of');

$t->stop;
done_testing();
