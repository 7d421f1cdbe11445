# health(): each finding provoked for real, seen, and gone when its cause is.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcRedis;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my $t = MlcTest->new('health', drops => 1, no_tables => 1, redis => [ '--enable-debug-command', 'yes' ],
	conf => <<'CONF');
mlcache.l1_size = '1MB'
mlcache.redelivery_window = '1h'
mlcache.alert_retained = 0
# a checkpoint would make an end of the slot whose limit is tried out
checkpoint_timeout = 1h
CONF
my $redis = $t->redis;

# The monitor looks ten times a second here; and settings for a while.
sub set
{
	my ($faults, @settings) = @_;

	$t->set_conf(join "\n", "mlcache.fault_points = 'monitor-second=skip,$faults'", @settings);
}
set('');

# finding and subject -> [severity, detail, advice]
sub findings
{
	my %found;

	for my $line (split /\n/, $t->sql('SELECT finding, subject, severity, detail, advice FROM mlcache.health()'))
	{
		my ($finding, $subject, @rest) = split /\|/, $line;

		$found{"$finding: $subject"} = \@rest;
	}
	return \%found;
}

# Waits for a finding, and looks at its words.
sub found
{
	my ($what, $severity, $detail, $advice, $load) = @_;
	my $found;

	# A finding about a rate lasts only as long as its load.
	$t->wait_for($what, sub { $t->sql($load) if $load; $found = findings()->{$what} });
	is($found->[0], $severity, "$what: $severity");
	like($found->[1], $detail, '...the detail');
	like($found->[2], $advice, '...and what to type');
	is($t->node->psql('postgres', $found->[2]), 0, '...which runs') if $found->[2] =~ /^SELECT \* FROM/;
	return $found;
}

sub gone
{
	my ($what) = @_;

	$t->ok_soon(sub { !findings()->{$what} }, "$what: gone");
}

# The advice is typed, and helps.
sub follow
{
	my ($found) = @_;
	my ($command) = $found->[2] =~ /^(redis-cli .*)$/;

	if ($command)
	{
		is(system(">/dev/null $command"), 0, "typed: $command");
	}
	else
	{
		is($t->node->psql('postgres', $found->[2]), 0, "typed: $found->[2]");
	}
}

is(join(' ', %{ findings() }), '', 'nothing to say where there are no rules');
$t->sql(<<'SQL');
CREATE TABLE p (id int PRIMARY KEY, name text);
CREATE TABLE fence (n int);
INSERT INTO p SELECT g, repeat('x', 500) FROM generate_series(1, 5000) g;
SELECT mlcache.attach('p', key => 'p:{id}');
SQL
$t->wait_armed;
$t->wait_for('samples', sub { $t->sql('SELECT count(*) > 3 FROM mlcache.stat_history') eq 't' });
is(join(' ', %{ findings() }), '', 'nothing to say while all is well');

# ---- what Redis says of itself ----
$redis->command('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lru');
found('any key may be evicted: redis', 'info', qr/maxmemory-policy is allkeys-lru/, qr/^Keep the policy/);
ok(!findings()->{'unsafe eviction policy: redis'}, 'a plain rule has nothing to lose by it');

# The losses that health() names in a transaction that has run the statement.
sub losses_after
{
	my ($statement) = @_;

	return $t->sql("BEGIN; DO \$\$ BEGIN PERFORM mlcache.$statement; END \$\$;
		SELECT split_part(detail, 'purge. ', 2) FROM mlcache.health() WHERE finding = 'unsafe eviction policy'; ROLLBACK");
}
is(losses_after("alter_rule('p', 'p:{id}', consistency => 'strong')"), "Commits under strong rules fail, unless the rule has on_unreachable => 'degrade'.", 'a strong rule has');
like(losses_after("attach('p', tag => 'all')"), qr/^Redis stores no values with tags/, '...a rule by tag');
is(losses_after("watch('p')"), '', '...but not a watched table');
is(losses_after("invalidate_tag('#p')"), '', '...nor an invalidation, which stores nothing');
like(losses_after("set('note', 'x')"), qr/none for mlcache.set/, 'set() has');
like(losses_after("lock('note')"), qr/Locks can be evicted/, '...and a lock');
follow(found('unsafe eviction policy: redis', 'critical', qr/maxmemory-policy is allkeys-lru/,
	qr/CONFIG SET maxmemory-policy volatile-lru # only if your own keys expire/));
gone('unsafe eviction policy: redis');

# ---- the mark of a test database ----
$t->sql('SELECT mlcache.for_tests()');
is($t->sql("SELECT ok FROM mlcache.check_setup() WHERE item = 'test database' AND detail ~ 'for_tests'"), 't', 'check_setup() names the mark');
follow(found('test database: postgres', 'info', qr/for_tests\(\) has marked/, qr/^DELETE FROM mlcache.lineage/));
gone('test database: postgres');
$t->quiesce;

# ---- memory ----
my $used = $redis->info('memory', 'used_memory');
$redis->command('CONFIG', 'SET', 'maxmemory', int($used * 1.15));
follow(found('Redis memory: redis', 'warning', qr/Redis uses \d+ \w+ of \d+ \w+ \(maxmemory\)/,
	qr/CONFIG SET maxmemory \d+ # if its machine has/));
gone('Redis memory: redis');
$redis->command('CONFIG', 'SET', 'maxmemory', 0);

$redis->command('DEBUG', 'POPULATE', 40_000, 'filler', 2500);
$redis->command('EVAL', q{for i = 0, 39999 do if i % 20 ~= 0 then redis.call('DEL', 'filler:' .. i) end end}, 0);
my $scattered = found('Redis fragmentation: redis', 'warning', qr/Redis takes \d+ MB of memory for \d+ \w+ of data/,
	qr/CONFIG SET activedefrag yes$/);
like((run_command([ 'sh', '-c', $scattered->[2] ]))[0], qr/^OK|cannot be enabled/, '...which not every build of Redis can do');
$redis->command('EVAL', q{for i = 0, 39999, 20 do redis.call('DEL', 'filler:' .. i) end}, 0);
$redis->command('MEMORY', 'PURGE');
gone('Redis fragmentation: redis');

# ---- delivery ----
$t->sql("SELECT mlcache.pause('redis')");
follow(found('server paused: redis', 'warning', qr/has stopped delivery/, qr/^SELECT mlcache\.resume\('redis'\);$/));
gone('server paused: redis');
$t->wait_armed;

my $gate = $t->hold('relay-before-arm');
$t->set_relay_fault('monitor-second=skip', 'relay-before-arm=wait');
$redis->kill9;
$t->wait_state('down');
$redis->start;
$t->wait_held('relay-before-arm');
found('server catching up: redis', 'info', qr/reads go to the tables/, qr/stat_progress/);
$gate->quit;
set('');
gone('server catching up: redis');

# ---- the slot ----
my $slot = 'mlcache_' . $t->sql('SELECT oid FROM pg_database WHERE datname = current_database()');
my $emit = "SELECT count(pg_logical_emit_message(false, 'x', repeat('x', 1000000))) FROM generate_series(1, 20)";

# A relay that runs lets go of WAL before the slot gets near a limit.
$gate = $t->hold('relay-turn');
set('relay-turn=wait');
$t->wait_held('relay-turn');
$t->sql($emit);
set('relay-turn=wait', "mlcache.slot_max_retained = '22MB'");
follow(found("slot near its limit: $slot", 'critical', qr/The slot holds \d+ MB of WAL\. Beyond \d+ MB/,
	qr/^ALTER SYSTEM SET mlcache\.slot_max_retained = '\d+ MB'; SELECT pg_reload_conf\(\); -- if the disk/));
gone("slot near its limit: $slot");
$t->sql('ALTER SYSTEM RESET ALL');
set('relay-turn=wait', "mlcache.slot_max_retained = '8MB'");
$t->advice_ends('slot near its limit');
set('relay-turn=wait', "max_slot_wal_keep_size = '1MB'");
follow(found("slot near its limit: $slot", 'critical', qr/has exceeded max_slot_wal_keep_size/, qr/max_slot_wal_keep_size = '\d+ MB'/));
gone("slot near its limit: $slot");
$t->sql('ALTER SYSTEM RESET ALL');
set('');
$gate->quit;

$redis->kill9;
$t->wait_state('down');
set('', "mlcache.slot_max_retained = '22MB'");
$t->sql($emit);
found('server given up: redis', 'critical', qr/purged when it returns/, qr/PING$/);
my $down = found('server down: redis', 'critical', qr/Reads in SQL go to the tables/, qr/PING$/);
$redis->start;
follow($down);
set('');
gone('server given up: redis');
gone('server down: redis');
$t->wait_armed;

# ---- locks ----
my $holder = $t->node->background_psql('postgres');
$holder->query_safe("SELECT mlcache.lock_acquire('account:1', ttl => '900 ms')");
my $position = $t->log_position;
$redis->command('FLUSHALL');
found('locks lost: locks', 'warning', qr/^Redis has lost 1 lock\(s\) that sessions still hold/, qr/^SELECT \* FROM mlcache\.locks WHERE lost;$/);
is($t->sql('SELECT count(*) FROM mlcache.locks WHERE lost'), '1', '...which shows it');
$holder->quit;
gone('locks lost: locks');
$t->wait_for('the purge', sub { $t->purges($position) });
$t->wait_armed;

# ---- audits ----
$t->sql("SELECT mlcache.get('p:1')");
$t->redis->command('SET', 'p:1', '{"id":1,"name":"wrong"}', 'KEEPTTL');
is($t->sql("SELECT key, class FROM mlcache.audit('p')"), 'p:1|stale', 'a copy is wrong');
follow(found('violations: copies', 'critical', qr/^Audits have compared \d+ cached values within the last hour, and found 1 wrong\./,
	qr/^SELECT a\.\* FROM .*audit\(r\.relation, repair => true\) a;$/));
my $alert = qr/mlcache alert: \{"alert":"violations","state":"begin"/;
$t->wait_for('the alert', sub { $t->count_log($alert) });
$t->wait_applied;
is($t->sql("SELECT count(*) FROM mlcache.audit('p')"), '0', '...and is no more');
gone('violations: copies');
is($t->count_log($alert), 1, '...of which there was one alert');

# ---- rules and L1 ----
$t->sql(<<'SQL');
CREATE TABLE cold (id int PRIMARY KEY);
INSERT INTO cold SELECT generate_series(1, 1000);
SELECT mlcache.attach('cold', key => 'cold:{id}');
SQL
$t->quiesce;
$t->sql('SELECT mlcache.reset_stats()');

# For all that we know, these are the few misses of a client that takes its hits from Redis.
my $misses = "SELECT count(*) FROM mlcache.mget(ARRAY(SELECT 'p:' || (1e6 + random() * 1e9)::int FROM generate_series(1, 2000)))";
my $cold = "SELECT count(mlcache.get('cold:' || g)) FROM generate_series(1, 1000) g";
my $fetches = "SELECT count(mlcache.fetch('f' || g, 'SELECT 1')) FROM generate_series(1, 1000) g";

$t->wait_for('enough samples', sub { $t->sql('SELECT count(*) >= 60 FROM mlcache.stat_history WHERE seconds = 1') eq 't' });
$t->sql("$cold; $fetches; $misses");
$t->wait_for('a sample of the misses', sub { $t->sql('SELECT sum(misses) >= 3000 FROM mlcache.stat_history WHERE seconds = 1') eq 't' });
is(join(' ', grep { /hit|read/ } keys %{ findings() }), '', 'reads in SQL alone judge nothing');

# Without a Redis there are no other reads.
$t->sql('CREATE DATABASE alone');
{
	my $there = sub { $t->node->safe_psql('alone', $_[0]) };
	my $ratios = q{SELECT string_agg(subject || ': ' || detail, ' ') FROM mlcache.health() WHERE finding = 'hit ratio'};

	$there->(q{CREATE EXTENSION mlcache; CREATE TABLE cold AS SELECT generate_series(1, 1000) id; ALTER TABLE cold ADD PRIMARY KEY (id);
		SELECT mlcache.attach('cold', 'cold:{id}'); SELECT mlcache.wait_applied(mlcache.last_commit_version(), '1 min');
		SELECT count(mlcache.get('cold:' || g)) FROM generate_series(1, 999) g});
	is($there->($ratios), '', 'too few reads to tell');
	like($there->("$cold; $fetches; $ratios"), qr/^(?=.*cold:\{id\}: Of 1999 keys read)(?=.*fetch: Of 1000 results)/m,
		'without a Redis, a low hit ratio is a finding');
	$t->ok_soon(sub { $there->("$misses; $ratios" =~ s/'p:'/'cold:'/r) =~ /reads: Of \d+ keys read within/ }, '...also that of the last minute');
	my $enough = $there->('SELECT 10 * max(misses) FROM mlcache.stat_rules');

	unlike($there->("SELECT count(mlcache.get('cold:1')) FROM generate_series(1, $enough) g; $ratios"), qr/cold:/, '...until there are hits');
	$there->('DROP EXTENSION mlcache CASCADE');
}

# more than L1 holds, again and again
my $small = found('L1 too small: L1', 'warning',
	qr/after about [\d.]+ s\. The cache holds \d+ entries, and evicts \d+ a second\. Values take \d+ % of its memory\./,
	qr/^ALTER SYSTEM SET mlcache\.l1_size = '4 MB';/, "SELECT count(mlcache.get('p:' || g)) FROM generate_series(1, 5000) g");
gone('L1 too small: L1');

# ---- the clock ----
{
	my $dir = $t->node->basedir;
	my $clock = MlcRedis->new('health-clock');
	my $set = sub {
		append_to_file("$dir/clock.new", $_[0]);
		rename "$dir/clock.new", "$dir/clock" or die $!;
	};

	system_or_bail($ENV{CC} // 'cc', '-shared', '-fPIC', '-O1', '-o', "$dir/clock.so",
		"$FindBin::RealBin/lib/clock.c");
	# how far it is from ours does not matter
	$set->('3600');
	{
		local $ENV{LD_PRELOAD} = "$dir/clock.so";
		local $ENV{MLC_CLOCK} = "$dir/clock";
		$clock->start;
	}
	my $url = $clock->url;
	$t->sql("CREATE SERVER clock FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url', $TIMEOUTS)");
	$t->wait_armed('clock');
	my $now = $t->sql('SELECT clock_timestamp()');
	$t->wait_for('looks at it', sub {
		$t->sql("SELECT count(*) > 12 FROM mlcache.stat_history WHERE at > '$now'") eq 't' });
	is(findings()->{'clock jumped: clock'}, undefined(), 'a clock that is an hour ahead is none of our business');
	$set->('3605');
	found('clock jumped: clock', 'warning', qr/the clock of Redis moved by \+(?:4\.[5-9]|5\.[0-5]) s against PostgreSQL's, so entries, locks and leases expired early/,
		qr/^timedatectl timesync-status$/);
}

# ---- locked tables ----
$t->sql(<<'SQL');
CREATE TABLE shut (id int PRIMARY KEY, n int);
SELECT mlcache.attach('shut', key => 'shut:{id}', action => 'update');
SELECT mlcache.attach('shut', key => 'loaded:{id}', loader => 'SELECT n FROM shut WHERE id = $1', filter => 'n > 0');
SELECT mlcache.attach_query('joined:{id}', 'SELECT s.n FROM cold c JOIN shut s USING (id) WHERE c.id = {id}');
SELECT mlcache.watch('shut');
SQL
$holder = $t->node->background_psql('postgres');
$holder->query_safe('BEGIN; LOCK shut, cold');
for my $call ('health', 'check_setup', 'report')
{
	is($t->node->psql('postgres', "SET lock_timeout = 1; SELECT count(*) FROM mlcache.$call()"), 0,
		"$call() waits for no lock on a table");
}
$holder->quit;

# ---- rules that are incomplete ----
my $document = q{SELECT mlcache.attach_query('part:{id}', 'SELECT n FROM part WHERE id = {id}', 'delete');};

$t->sql(q{CREATE TABLE part (id int PRIMARY KEY, n int); SELECT mlcache.attach('part', 'part:{id}', action => 'update')});
$t->sql(q{UPDATE pg_index SET indisvalid = false WHERE indrelid = 'part'::regclass});
$t->advice_ends('rule not unique');
$t->sql(q{SELECT mlcache.detach('part')});
$t->sql('CREATE TRIGGER mlcache_capture AFTER INSERT OR UPDATE OR DELETE ON part FOR EACH ROW EXECUTE FUNCTION mlcache.capture()');
$t->advice_ends('trigger without rule', qr/(DROP .*)/);
$t->sql(qq{REINDEX TABLE part; $document DROP VIEW "part:{id}_document"});
$t->advice_ends('query dropped', qr/(DELETE .*)/);
$t->sql("$document ALTER TABLE part DROP n");
my $broken = q{SELECT advice FROM mlcache.health() WHERE finding = 'document broken'};
my ($alter) = $t->sql($broken) =~ s/\.\.\./SELECT id FROM part WHERE id = {id}/r =~ /(SELECT .*?;)/;

unlike($t->sql("BEGIN; $alter $broken; ROLLBACK"), qr/alter_query/, 'another query ends "document broken"');
$t->advice_ends('document broken', qr/ or (.*)/);
$t->advice_would_end('document not cached', <<'SQL', '^GRANT EXECUTE.*');
CREATE ROLE author; ALTER TABLE part OWNER TO author;
CREATE FUNCTION twice(int) RETURNS int IMMUTABLE RETURN 2 * $1;
SELECT mlcache.attach_query('twice:{id}', 'SELECT twice(id) FROM part WHERE id = {id}');
REVOKE ALL ON FUNCTION twice FROM PUBLIC
SQL

# ---- switches ----
follow($small);
for my $case (
	[ 'SELECT mlcache.disable()', 'caching disabled: postgres' ],
	[ "SELECT mlcache.disable('p')", 'caching disabled: p:{id}' ],
	[ 'ALTER SYSTEM SET mlcache.relay_enabled = off; SELECT pg_reload_conf()', 'relay down: postgres' ],
	[   'SELECT mlcache.cache_results(); ALTER SYSTEM SET track_counts = off; SELECT pg_reload_conf()',
		'result cache cannot work: track_counts' ])
{
	my ($cause, $what) = @$case;
	my $found;

	$t->sql($cause);
	$t->wait_for($what, sub { $found = findings()->{$what} });
	follow($found);
	$t->node->restart if $found->[2] =~ /then restart/;
	gone($what);
}
is($t->sql('SHOW mlcache.l1_size'), '4MB', 'L1 has grown as advised');
$t->advice_would_end('result cache cannot work', 'SET default_transaction_isolation = serializable', '.*');
$t->sql('ALTER SYSTEM SET max_worker_processes = 3; ALTER SYSTEM SET mlcache.l1_size = 0');
$t->node->restart;
$t->advice_ends($_) for 'result cache cannot work', 'too few workers';

# Advice that only shows more, also that of findings which other files provoke.
my %queries = map { $_ => 1 }
  map { slurp_file($_) =~ /(?:" ?|: )(SELECT (?:\*|\w+,[\w, ]+) FROM [^"%;]+;)/g } glob "$FindBin::RealBin/../../src/{*,*/*,*/*/*}/*.c";

cmp_ok(scalar keys %queries, '>', 10, 'the source advises queries');
is((MlcNode::run_script($t->node, 'postgres', $_))[2], '', "it runs: $_") for sort keys %queries;

# ---- who may ask ----
is($t->node->psql('postgres', 'CREATE ROLE nobody; SET ROLE nobody; SELECT * FROM mlcache.health()'), 3,
	'not everybody may ask');
like($t->sql('CREATE ROLE watcher IN ROLE pg_monitor; SET ROLE watcher; SELECT count(*) FROM mlcache.health()'), qr/^\d+$/,
	'pg_monitor may');

$t->stop;
done_testing();

sub undefined { return undef }
