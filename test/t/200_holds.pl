# Whatever changes a strong key reaches the near caches that hold it, and a commit
# waits for their word.  Holds are long here, so that none runs out.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNear;
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('holds', no_tables => 1,
	conf => "mlcache.hold_time = 1min\nmlcache.near_directory_size = 16kB\nmlcache.l1_size = 0");
my ($s, $writer, $second) = map { MlcSession->new($t) } 1 .. 3;
my %pid = map { $_ => $_->ask('SELECT pg_backend_pid()') } $writer, $second;

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE a (id int PRIMARY KEY, n int);
CREATE TABLE b (LIKE a INCLUDING ALL);
CREATE TABLE e (LIKE a INCLUDING ALL);
INSERT INTO a SELECT g, 0 FROM generate_series(1, 100) g;
INSERT INTO b VALUES (1, 0), (2, 0);
INSERT INTO e VALUES (1, 0);
SELECT mlcache.attach('a', key => 'a:{id}', consistency => 'strong', ttl => '1 hour');
SELECT mlcache.attach('b', key => 'count:{n}', consistency => 'strong',
	loader => 'SELECT to_json(count(*)) FROM b WHERE n = $1');
SELECT mlcache.attach('e', key => 'e:{id}');
SQL
$t->quiesce;

# The functions that one commit of the writer calls in Redis.
sub calls_of
{
	my @calls;

	$t->redis->command(qw(CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 10000));
	$t->redis->command(qw(SLOWLOG RESET));
	$writer->ask($_[0]);
	$t->wait_for('the release', sub {
		@calls = map { $_->[3][1] } grep { $_->[5] =~ /:$pid{$writer}$/ && $_->[3][0] =~ /^FCALL/ }
		  reverse @{ $t->redis->command(qw(SLOWLOG GET -1)) };
		grep { $_ eq 'mlc_release' } @calls });

	# A session asks whose the server is when the relay has been slow to say so.
	return join ' ', grep { $_ ne 'mlc_holds' } @calls;
}

sub lines { return $s->ask("SELECT string_agg(kind || ' ' || state, ', ' ORDER BY kind) FROM mlcache.lines('$_[0]')") }
sub counter { return $s->ask("SELECT $_[0] FROM mlcache.stat_near") }

# Redis has answered by the time a cache is told, so this wait is for the cache.
sub waits
{
	my ($session) = @_;
	my $event;

	$t->wait_for('the commit to wait or to end', sub {
		($event = $s->ask("SELECT wait_event FROM pg_stat_activity WHERE pid = $pid{$session}"))
		  =~ /^(Extension|ClientRead)$/ });
	return $event eq 'Extension';
}

# ---------- without holders ----------

my ($x, $y) = map { MlcNear->new($t, $_) } qw(x y);

$s->ask("SELECT mlcache.get('a:1'), mlcache.get('e:1')");
is($x->peek('a:1')->[0], 'no', 'a strong key is not kept without a hold');
is($x->peek('e:1')->[0], 'eventual', 'others need none');
is($s->ask("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'mlcache granter'"),
	0, 'no granter runs until a cache asks');

$_->hold('a:1') for $x, $y;
is($s->ask('SELECT string_agg(name, \',\' ORDER BY name) FROM mlcache.near_caches'), 'x,y', 'both have a hold');
is(lines('a:1'), 'L1 Invalid, near cache Shared, near cache Shared, redis Shared', 'and share the key');
cmp_ok($x->peek('a:1')->[1], '>', 0, 'a copy is told its time to live');
is($writer->ask('UPDATE a SET n = 1 WHERE id = 2') . counter('waits'), 0, 'other keys wait for nobody');
$t->quiesce;
is(calls_of('UPDATE a SET n = 2 WHERE id = 2'), 'mlc_quarantine mlc_release', 'and cost no call more');

# ---------- a commit waits for each holder ----------

$writer->begin('UPDATE a SET n = 1 WHERE id = 1');
is($_->told, 'drop a:1', "$_->{name} is told") for $x, $y;
$x->ack;
$y->ack($y->{seen} - 1);
ok(waits($writer), 'the acknowledgement of an earlier message does not count');
is(lines('a:1'), 'L1 Invalid, near cache Shared, redis Invalid, transaction Exclusive', 'the states meanwhile');
is($s->ask("SELECT pid FROM pg_stat_activity, mlcache.lines('a:1') WHERE name = backend_xid::text"),
	$pid{$writer}, 'the transaction is named');
is($x->peek('a:1')->[0], 'no', 'nobody gets a new copy');

# Questions are answered in order, so y has had its chance when x has its answer.
my $until = $y->{until};

$y->ask($y->{seen} - 1);
$x->hold('a:3');
$y->listen;
is($y->{until}, $until, 'who owes an acknowledgement gets no new hold');
$y->ack;
is($writer->ask('SELECT n FROM a WHERE id = 1'), 1, 'the last word lets it commit');
$t->wait_for('the counters', sub { counter('invalidations, acknowledgements, waits') eq '2|2|1' });

$t->quiesce;
$y->hold('count:0');
$writer->begin('DELETE FROM b WHERE id = 1');
$y->told;
$s->ask("SELECT pg_cancel_backend($pid{$writer})");
like($writer->ask(''), qr/canceling statement/, 'the wait can be canceled');
$second->begin('DELETE FROM b WHERE id = 2');
$t->wait_for('the second writer', sub { lines('count:0') =~ /Exclusive/ || $s->ask('SELECT count(*) FROM b') == 1 });
ok(waits($second), 'the next writer waits for the same word');
$y->leave;
is($second->ask('SELECT count(*) FROM b'), 1, 'or for the cache to leave');
is($y->ask, 'over', 'which is not known any more');

is(join(' ', map { "$_->[0] $_->[2][0]" }
		  @{ $t->redis->command(qw(FCALL mlc_near_get 3 a:3 a:500 e:1 token 1), '', $x->{id}) }),
	'held hit held lease eventual hit', 'a lease enters the directory, too');

# ---------- a full directory ----------

$s->ask("SELECT count(mlcache.get('a:' || id)) FROM a");
my @held = grep { $x->peek("a:$_")->[0] eq 'held' } 1 .. 100;

ok(@held > 50 && @held < 70, 'the directory keeps to its size');
like($x->told, qr/^drop a:\d+\na:/, 'it asks for keys back');
$x->ack;
is($x->peek('a:100')->[0], 'held', 'and has room again');

# ---------- every other way ----------

for (
	[ 'TRUNCATE a', 'all', 'INSERT INTO a VALUES (1, 0), (2, 0)' ],
	[ 'BEGIN; SET LOCAL mlcache.quarantine_max_keys = 1; UPDATE a SET n = 5; COMMIT', 'all' ],
	[ 'DELETE FROM a WHERE id = 1', 'drop a:1' ],
	[ 'INSERT INTO a VALUES (1, 0)', 'drop a:1' ],
	[ 'ALTER TABLE a ADD note text', 'all' ],
	[ "BEGIN; UPDATE a SET n = 6 WHERE id = 1; PREPARE TRANSACTION 'p'", 'drop a:1', "COMMIT PREPARED 'p'" ])
{
	my ($sql, $message, $after) = @$_;

	$x->hold('a:1');
	$writer->begin($sql);
	is($x->told, $message, "told: $sql");
	ok(waits($writer), 'it waits');
	is($x->peek('a:1')->[0], 'no', 'without a new copy');
	$x->ack;
	unlike($writer->ask($after // ''), qr/ERROR/, 'and goes on');
	$t->quiesce;
}

$x->leave;
for (
	[ "SELECT mlcache.invalidate('a:1')", 'drop a:1' ],
	[ "SELECT mlcache.invalidate_pattern('a:*')", 'all' ],
	[ "SET mlcache.fault_points = 'strong-quarantine=skip,strong-release=skip'; UPDATE a SET n = 7", 'drop a:1' ])
{
	$x = MlcNear->new($t, 'x')->hold('a:1');
	$t->redis->command('UNLINK', 'a:1', 'mlc:{a:1}');
	$t->sql($_->[0]);
	is($x->told, $_->[1], "told afterwards, even where Redis has lost the entry: $_->[0]");
	is($x->peek('a:1')->[0], 'no', 'and keeps nothing');
	$x->leave;
	$t->wait_applied;
}

$x = MlcNear->new($t, 'x')->hold('a:1');
$writer->begin("SELECT FROM mlcache.disable('a')");
is($x->told, 'all', 'disable() closes its rule');
ok(waits($writer), 'and waits for its holders');
$x->leave;
$writer->ask('');
$t->quiesce;

$x = MlcNear->new($t, 'x')->hold('count:0');
$writer->begin("SELECT FROM mlcache.enable('a')");
is($x->told, 'all', 'enable() closes the whole server');
ok(waits($writer), 'and waits for all holders');
$x->leave;
$writer->ask('');
$t->quiesce;

$x = MlcNear->new($t, 'x')->hold('count:0');
$t->redis->command('FLUSHALL');
is($x->told, 'all', 'a flushed Redis empties its caches');
$x->leave;
$x = MlcNear->new($t, 'x')->hold('count:0');
$t->sql("SELECT mlcache.detach('b')");
like($x->told, qr/^(all|drop count:0)$/, 'the keys of a detached rule go');
is(counter('timeouts'), 0, 'no commit has waited for the end of a hold');

$x->leave;
$t->sql(<<'SQL');
CREATE TABLE lax (LIKE e INCLUDING ALL);
INSERT INTO lax VALUES (1, 0);
SELECT mlcache.attach('lax', 'lax:{id}', consistency => 'strong', action => 'update', on_unreachable => 'degrade');
SQL
$t->quiesce;
$x = MlcNear->new($t, 'x')->hold('lax:1');
$t->sql("SET mlcache.fault_points = 'strong-quarantine=skip,strong-release=skip'; UPDATE lax SET n = 1");
$t->wait_applied;
$x->listen;
is("@{ $x->{told} }", 'drop lax:1', 'the row of a commit that has degraded ends the copies');

$x->leave;
$t->sql(q{CREATE TABLE m (LIKE e INCLUDING ALL); SELECT mlcache.attach('m', 'm:{id}', merge => '{"n": "sum", "insert": true}')});
$s->ask(q{BEGIN; SELECT mlcache.merge('m:1', '{"n": 1}')});
like(lines('m:1'), qr/queue Modified/, 'a change that the table lacks');
$s->ask("COMMIT; SELECT mlcache.flush('m')");
unlike(lines('m:1'), qr/Modified/, 'until it is flushed');

like(${ $t->redis->try('FCALL', @$_) }, qr/MLCARG/, "refused: @$_")
  for [ 'mlc_near_ack', 0, '', 'a b', 1 ], [ 'mlc_near_ack', 0, '', 'a', -1 ],
  [ 'mlc_near_ask', 0, '', 'a', 0, 'a b', '' ], [ 'mlc_near_peek', 0, '', 'a' ];

$_->quit for $s, $writer, $second;
$t->stop;
done_testing();
