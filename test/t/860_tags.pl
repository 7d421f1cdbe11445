# The workers of contrib/tags, set up as docs/tags.md says, in applications of Laravel, Symfony and
# Node.  All follow one stream, and each application is compared with its twin that has no cache.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use JSON::PP;
use List::Util qw(all);
use MlcKeys;
use MlcTagged;
use MlcWait;
use Test::More;
use Time::HiRes qw(time);

my $port = MlcRedis::free_port();
my $t = MlcKeys->new('tags', drops => 1, redis => [ '--port', $port, '--bind', '127.0.0.1' ], bare => 1,
	conf => "mlcache.delete_delays = ''");
my $redis = $t->redis;
my @apps = MlcTagged->of_each_kind($port);
my ($laravel, $symfony, undef, $node) = @apps;
my $QUICK = '--delays=10,20';

# A list also has the tag of the first poem, as if it advertised that one.  "timer" is named like a lockout of Laravel.
my %pages = (
	(map { ("poem_$_" => { tags => ["poem-$_"], query => "SELECT title FROM poem WHERE id = $_" }) } 1 .. 60),
	timer => { tags => ['author-1'], query => 'SELECT min(title) FROM poem WHERE author_id = 1' },
	(map { ("author_$_" => { tags => [ "author-$_", 'poem-1' ],
				query => "SELECT string_agg(title, ',' ORDER BY id) FROM poem WHERE author_id = $_" }) } 1 .. 3));
my $ROWS = "INSERT INTO poem SELECT i, 1 + i % 3, 'ode ' || random() FROM generate_series(1, 60) i";

local @ENV{qw(PGHOST PGPORT PGDATABASE PGUSER PAGES)} =
  ($t->node->host, $t->node->port, 'postgres', scalar getpwuid($<), encode_json(\%pages));

sub retitle
{
	my ($condition) = @_;

	return $t->apply("UPDATE poem SET title = 'hymn ' || random() WHERE $condition");
}

# Stores an old value for the poem's page if that is missing, and returns whether it was.
sub store_late
{
	my ($app, $id) = @_;
	local $ENV{PAGES} = encode_json({ %pages{"poem_$id"} });

	return $app->pages('late')->{loaded}{"poem_$id"};
}

# Compares each application with its twin, which leaves its cache full.  Optionally it checks
# which pages were loaded, and how often the cache has been cleared since the last comparison.
sub are_fresh
{
	my ($name, %expected) = @_;

	$t->quiesce;
	for my $app (@apps)
	{
		$t->wait_for($app->name . ' to finish', sub { $app->has_finished($redis) });
		my ($seen, $clears) = ($app->pages('read'), $app->new_clears);

		is_deeply($seen->{values}, $seen->{twin}, $app->name . ": no page is stale $name");
		is(join(' ', sort keys %{ $seen->{loaded} }), $expected{loaded}, '...and only its tags are gone') if exists $expected{loaded};
		is($clears, $expected{clears}, "...with $expected{clears} clears") if exists $expected{clears};
	}
	return;
}

sub restart_workers
{
	my (@options) = @_;

	$_->kill_worker for @apps;
	$_->start_worker(@options) for @apps;
	return;
}

# The workers see all events of the change at once, so that their number of clears depends on no timing.
sub while_frozen
{
	my ($change) = @_;

	$_->signal_worker('STOP') for @apps;
	ref $change ? $change->() : $t->apply($change);
	$_->signal_worker('CONT') for @apps;
	return;
}

sub alive { return join ' ', grep { $redis->command('EXISTS', "mlc:worker:$_:alive") } map { $_->name } @apps }

sub forget_alive { return $redis->command('DEL', map { 'mlc:worker:' . $_->name . ':alive' } @apps) }

# ---- the guide's steps, beside caches that are stale already ----

my ($server, $rules) = MlcTagged::guide('sql', $port);
my ($table, $attach) = split /\n/, $rules, 2;
my $everybody = join ' ', map { $_->name } @apps;

# A queue, and the counter and the lockout of a rate limit.  Only older Laravels end their prefix with a colon.
my @others = ('laravel_database_queues:default',
	map { ($_, "$_:timer") } map { "laravel_database_shop[1]_cache$_" . 'a' x 40 } '', ':');

$redis->command('SELECT', $laravel->database);
$t->put(@others);
$redis->command('SELECT', 2);
$t->sql('CREATE EXTENSION mlcache;' . $server =~ s/\);/, $TIMEOUTS);/r . "$table $ROWS");
$_->pages('late') for @apps;
unlike($t->messages($attach), qr/WARNING|ERROR/, 'the rules are attached without a warning');
$t->quiesce;
$_->start_worker for @apps;
are_fresh('after the first start');
is($t->sql("SELECT count(*) FROM mlcache.health() WHERE severity <> 'info' OR finding LIKE 'rule%'"), 0, 'rules without keys raise no finding');

is($t->sql('SELECT sum(keys) FROM mlcache.coverage()'), 0, "the workers' own keys do not count as uncovered");

my ($check) = grep { /EXISTS/ } MlcTagged::guide('sh', $port);

$t->is_soon(\&alive, $everybody, 'the workers say that they are alive');
is($redis->command(split ' ', $check =~ s/^redis-cli -n 2//r =~ s/shop/node/r), 1, "...as the guide's command shows");
ok((all { $redis->command('TTL', "mlc:worker:$_:alive") > 0 } split ' ', $everybody), '...in keys that expire');

# ---- slow readers ----

# A busy machine may be too slow to store the old value before the last repeat, and then tries again.
for my $i (0 .. $#apps)
{
	my ($app, $id) = ($apps[$i], 20 + $i);

	$t->wait_for('an old value that is stored before the last repeat', sub {
		my $began = time;

		retitle("id = $id");
		$t->wait_for('the first invalidation', sub { store_late($app, $id) });
		return time - $began < 2;
	});
}
are_fresh('after a slow reader', clears => 0);

for my $app (@apps)
{
	$t->wait_for('an old value that is stored before the second clear', sub {
		$app->kill_worker;
		$app->new_clears;
		$redis->command('DEL', 'mlc:worker:' . $app->name . ':position');
		my $began = time;

		$app->start_worker('--delays=4000');
		$t->wait_for('the first clear', sub { $app->new_clears });
		return store_late($app, 5) && time - $began < 4;
	});
}
are_fresh('after a slow reader at a gap', clears => 1);

# ---- a killed worker ----

restart_workers('--delays=600000');
retitle('id = 5');
for my $app (@apps)
{
	$t->wait_for('the first invalidation', sub { store_late($app, 5) });
}
forget_alive();
$t->wait_for('the next report of each worker', sub { alive() eq $everybody });
$_->kill_worker for @apps;
retitle('id = 8');
$_->start_worker($QUICK) for @apps;
are_fresh('after a worker was killed before its repeat', loaded => 'author_3 poem_5 poem_8', clears => 0);

# ---- ordinary changes ----

retitle('id = 6');
are_fresh('after an UPDATE', loaded => 'author_1 poem_6 timer', clears => 0);
$t->apply('UPDATE poem SET author_id = 2 WHERE id = 6; DELETE FROM poem WHERE id = 9');
are_fresh('after a move and a DELETE', loaded => 'author_1 author_2 poem_6 poem_9 timer', clears => 0);

$t->apply(<<'SQL');
CREATE TABLE label (name text PRIMARY KEY);
SET mlcache.confirm_template = E'other:{name}\npoem-{name}';
SELECT mlcache.attach('label', 'other:{name}', action => 'delete'), mlcache.attach('label', 'poem-{name}', action => 'delete');
SQL
$t->apply("INSERT INTO label VALUES ('7'); SELECT mlcache.invalidate_pattern('other:*')");
$t->apply('TRUNCATE label');
are_fresh('beside rules that name no tags', loaded => '', clears => 0);

while_frozen("SET mlcache.confirm_template = 'tag:{name}'; SELECT mlcache.attach('label', 'tag:{name}', action => 'delete')");
are_fresh('after a new rule', clears => 1);
$t->apply("INSERT INTO label VALUES (''), ('a/b:{c}'), ('42'), ('caf\xc3\xa9 *'), ('poem-7')");
are_fresh('beside tags that a framework refuses', loaded => 'poem_7', clears => 0);

$t->apply("INSERT INTO label SELECT 'x' || i FROM generate_series(1, 1000) i; UPDATE poem SET title = 'elegy' WHERE id = 10");
are_fresh('behind several pages of events', loaded => 'author_2 poem_10', clears => 0);

# ---- purges ----

$t->delays('10min');
while_frozen("TRUNCATE poem, label; $ROWS");
for my $app (@apps)
{
	$t->wait_for('the clear', sub { $app->new_clears });
	store_late($app, 5);
}
while_frozen(sub { $t->delays('1ms'); $t->quiesce });
are_fresh('after TRUNCATE and a slow reader', clears => 1);

while_frozen(sub { $t->apply("TRUNCATE poem; $ROWS") for 1 .. 3; $t->quiesce });
are_fresh('after three purges of two rules', clears => 1);

while_frozen(sub {
	$t->apply($_) for 'TRUNCATE label', "INSERT INTO label SELECT 'x' || i FROM generate_series(1, 20000) i", 'TRUNCATE label';
	$t->quiesce;
});
are_fresh('after purges that lie far apart in a backlog', clears => 1);

while_frozen(sub { $t->apply("SELECT mlcache.invalidate_pattern('tag:poem-*')"); $t->quiesce });
are_fresh('after a pattern of tags', clears => 1);

# ---- gaps ----

$_->kill_worker for @apps;
retitle('id = 11');
retitle('id = 12');
$redis->command('XTRIM', 'mlc:events', 'MAXLEN', 1);
$_->start_worker('--delays=600000') for @apps;
for my $app (@apps)
{
	$t->wait_for('the clear', sub { $app->new_clears });
	ok(store_late($app, 11), $app->name . ': a trimmed stream clears the cache');
}
restart_workers($QUICK);
are_fresh('after a worker was killed before its second clear');

$_->kill_worker for @apps;
retitle('id = 13');
$redis->command('XDEL', 'mlc:events', map { $_->[0] } @{ $redis->command('XREVRANGE', 'mlc:events', '+', '-', 'COUNT', 2) });
retitle('id = 14');
$_->start_worker($QUICK) for @apps;
are_fresh('after a consumer has deleted events');

while_frozen(sub {
	$t->apply("ALTER SERVER tags OPTIONS (DROP stream)");
	retitle('id = 15');
	$t->apply("ALTER SERVER tags OPTIONS (ADD stream '100000')");
	$t->quiesce;
});
are_fresh('after the stream was off');

while_frozen(sub { retitle('id = 16'); $redis->command('FLUSHDB'); retitle('id = 17') });
are_fresh('after Redis has lost the stream');

# The snapshot has the events, and the entries that the workers remove afterwards.
while_frozen(sub { retitle('id = 18'); $t->quiesce; $redis->command('SAVE') });
are_fresh('before Redis crashes');
while_frozen(sub { $redis->kill9; $redis->start; $redis->command('SELECT', 2) });
for my $app (grep { $_ != $node } @apps)
{
	$t->wait_for('the end of a worker that has lost Redis', sub { !$app->is_worker_running });
	$app->start_worker($QUICK);
}
$t->ok_soon(sub { $node->new_clears }, "Node's worker outlives the crash, and clears the cache");
are_fresh('after Redis has returned with a snapshot');

# ---- visitors ----

# With this many keys, a scan takes long enough for visitors to store entries meanwhile.
for my $database (map { $_->database } $laravel, $symfony)
{
	$redis->command('SELECT', $database);
	$redis->command('EVAL', "for i = 1, 200000 do redis.call('SET', 'session:' .. i, '') end", 0);
}
$redis->command('SELECT', 2);
restart_workers();
$t->delays('100ms, 2s');

my @visitors = map { $_->browse } @apps;

$t->is_soon("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()"
	  . " AND query !~ 'mlcache'", scalar @apps, 'visitors have come');
$t->apply("TRUNCATE poem; $ROWS");
$t->sql(join '', map { "UPDATE poem SET title = 'song $_' WHERE id = 1 + $_ * 7 % 60;\n" } 1 .. 300);
are_fresh('after writes beside visitors');
ok((all { $_->pumpable } @visitors), 'no visitor has met an error');
$_->kill_kill for @visitors;
retitle('true');
are_fresh('after a clear beside visitors, since each entry has kept its tags');

$redis->command('SELECT', $laravel->database);
is($t->present(@others), join(',', @others), "no clear has taken Laravel's queues and rate limits");
$redis->command('SELECT', $symfony->database);
is($t->present('session:1'), 'session:1', "...or the keys beside Symfony's pool");

# ---- errors ----

$redis->command('SELECT', 2);
while_frozen(sub { retitle('id = 2'); $t->quiesce; $redis->command('ACL', 'SETUSER', 'default', qw(-del -unlink -eval)) });
for my $app (@apps)
{
	$t->ok_soon(sub { !$app->is_worker_running }, $app->name . ': a worker that cannot invalidate ends');
	isnt($app->kill_worker, 0, '...with an error');
}
$redis->command('ACL', 'SETUSER', 'default', '+@all');
$_->start_worker($QUICK) for @apps;
are_fresh('after its next start');
$_->kill_worker for @apps;

$node->start_worker($QUICK, 'other:');
$t->apply("INSERT INTO label VALUES ('poem-3'); UPDATE poem SET title = title WHERE id = 4");
$t->wait_for('the worker', sub { $node->has_finished($redis) });
is_deeply([ keys %{ $node->pages('read')->{loaded} } ], ['poem_3'], "Node's worker takes another prefix");
$node->kill_worker;

for my $case (
	[ $laravel, '--store=file', qr/must use a single Redis/ ],
	[ $symfony, '--delays=2s', qr/Give the delays in milliseconds/ ])
{
	my ($app, $option, $message) = @$case;

	$app->start_worker($option);
	$t->wait_for('the refusal', sub { !$app->is_worker_running });
	$app->kill_worker;
	like($app->worker_log, $message, "$option is refused");
}

# Without a stream nobody would hear of changes, so no worker may seem alive.
$redis->command('SELECT', 2);
$t->sql('DROP EXTENSION mlcache CASCADE');
$t->wait_for('the stream to go', sub { !$redis->command('EXISTS', 'mlc:events') });
forget_alive();
$laravel->start_worker($QUICK);
$laravel->new_clears;
$t->wait_for('the clear', sub { $laravel->new_clears });
like($laravel->worker_log, qr/has no stream mlc:events/, 'a worker without a stream says so');
$redis->command('CONFIG', 'RESETSTAT');
$t->wait_for('some turns of its loop', sub { $redis->command('INFO', 'commandstats') =~ /xrange:calls=(?:[4-9]|\d\d)/ });
is(alive(), '', '...and is not alive');
$laravel->kill_worker;

$t->stop;

done_testing();
