# Fencing forgets the names that are no longer locked.  Late holders stay fenced off, and
# present ones pass however old their tokens are.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('fence_forgets', no_tables => 1, conf => "mlcache.fault_points = 'fence-grace=skip'");
my $session = MlcSession->new($t);
my $ns = $t->sql('SELECT mlcache.lock_namespace()');

sub check { return $session->ask("SELECT mlcache.fence_check('$_[0]', $_[1]);") }
sub token { return $t->sql('SELECT mlcache.lock_token()') }
sub prod { return $t->sql("SELECT count(mlcache.fence_check('x', mlcache.lock_token())) FROM generate_series(1, 256)") }

sub take
{
	$t->redis->command('FCALL', 'mlc_lock', 0, $ns, $_[0], 'program', 'X', 3600000, 0);
	return token();
}

sub churn
{
	my ($name) = @_;

	$t->sql("SELECT count(mlcache.fence_check('$name:' || i, mlcache.lock_token(i % 2 = 0))) FROM generate_series(1, 1500) i");

	# The keeper may have looked before that commit.
	$t->ok_soon(
		sub {
			prod();
			$t->sql("SELECT count(*) FROM (TABLE mlcache.fence UNION ALL TABLE mlcache.fence_shared) f WHERE name ~ '^$name'") == 0;
		},
		"$name: the names are forgotten");
	return;
}

$t->sql(<<'SQL');
CREATE TABLE job (id int, token bigint);
CREATE TRIGGER guard BEFORE INSERT OR UPDATE OR DELETE ON job
	FOR EACH ROW EXECUTE FUNCTION mlcache.fence_guard('job-{id}', 'token');
CREATE TABLE item (id int PRIMARY KEY, token bigint);
CREATE TABLE task (id int, done bool, token bigint, PRIMARY KEY (id, done)) PARTITION BY LIST (done);
CREATE TABLE task_done PARTITION OF task FOR VALUES IN (true);
CREATE TABLE task_open PARTITION OF task DEFAULT;
CREATE TRIGGER guard AFTER INSERT OR UPDATE ON task
	FOR EACH ROW EXECUTE FUNCTION mlcache.fence_guard('task:{id}', 'token');
CREATE TRIGGER early BEFORE INSERT OR UPDATE ON task
	FOR EACH ROW EXECUTE FUNCTION mlcache.fence_guard('items:{id}', 'token');
INSERT INTO task VALUES (1, false, mlcache.lock_token());
CREATE TABLE late (id int PRIMARY KEY, token bigint);
CREATE TRIGGER guard AFTER INSERT OR UPDATE ON late
	FOR EACH ROW EXECUTE FUNCTION mlcache.fence_guard('late:{id}', 'token');
CREATE TABLE note (id uuid, n int, token bigint, PRIMARY KEY (id, n));
CREATE TRIGGER guard BEFORE INSERT OR UPDATE OR DELETE ON item
	FOR EACH ROW EXECUTE FUNCTION mlcache.fence_guard('item:{id}', 'token');
CREATE TRIGGER guard BEFORE INSERT OR UPDATE ON note
	FOR EACH ROW EXECUTE FUNCTION mlcache.fence_guard('note:{id}', 'token');
INSERT INTO note VALUES (md5('0')::uuid, 0, mlcache.lock_token());
SELECT mlcache.fence_check('note', mlcache.lock_token());
INSERT INTO note SELECT md5(least(n, 2)::text)::uuid, n, mlcache.lock_token() FROM generate_series(1, 3) n;
INSERT INTO item SELECT id, mlcache.lock_token() FROM generate_series(1, 50) id;
SELECT mlcache.fence_check(name, mlcache.lock_token()) FROM unnest('{item:2,item:13:part,item:99,item:x,note:x}'::text[]) name;
SQL
my %late = map { $_ => token() } qw(ended held path:below above);

check($_, token()) for 'ended', 'path:below', 'above';
my %held = map { $_ => take($_) } qw(held path above:held);

check('held', $held{held});
check('own', 7);
$t->sql('INSERT INTO job VALUES (1, mlcache.lock_token()), (2, mlcache.lock_token())');
check('job-2', token());
my $own = $session->ask("SELECT mlcache.lock_acquire('session', '1 h');");

for my $round ('first', 'second')
{
	if ($round eq 'second')
	{
		# No lock is renewed after this restart.
		$t->redis->command('SAVE');
		$t->redis->kill9;
		$t->redis->start;
	}
	churn($round);
	like(check($_, $late{$_}), qr/mlcache fencing/, "$round: a late holder of $_ is refused") for sort keys %late;
	like(check('above:held', $late{above}), qr/mlcache fencing/, "$round: also for a rival above a name that is held");
	is(check($_, $held{$_}), 't', "$round: the holder of $_ passes") for sort keys %held;
	is(check('path:other', $held{path}), 't', "$round: also below its path");
	is(check('session', $own), 't', "$round: so does a session");
}
like(check('own', 6), qr/mlcache fencing/, 'tokens of a program\'s own making are remembered');
is($session->ask('UPDATE job SET id = 1 WHERE id = 1;'), '', 'a row may keep the token that it has');
like($session->ask("UPDATE job SET token = $late{ended} WHERE id = 1;"), qr/mlcache fencing/, 'but not get an old one');
like($session->ask('UPDATE job SET token = token WHERE id = 2;'), qr/mlcache fencing/, 'nor keep it after a later holder has only read');

# Where an index finds a guard's rows, only the tokens that fence one off are kept.
$t->is_soon(
	sub { prod(); $t->sql(q{SELECT string_agg(left(name, 12), ' ' ORDER BY name COLLATE "C") FROM mlcache.fence WHERE name ~ '^(item|note)'}) },
	'item:13:part item:2 note note:c81e728', 'the names of guarded rows are forgotten');
is($session->ask("$_;"), '', "passes: $_")
  for 'UPDATE item SET token = token WHERE id IN (1, 20)', 'DELETE FROM item WHERE id = 3', 'UPDATE note SET n = n WHERE n IN (1, 3)',
  'UPDATE task SET done = true', 'INSERT INTO item SELECT * FROM item WHERE id = 6 ON CONFLICT (id) DO UPDATE SET token = excluded.token',
  "INSERT INTO item VALUES (60, $own)";
like($session->ask("$_;"), qr/mlcache fencing/, "refused: $_")
  for (map { "UPDATE item SET $_" } 'id = id WHERE id = 2', 'id = id WHERE id = 13', 'token = token - 2 WHERE id = 4', 'id = 99 WHERE id = 21'),
  (map { "UPDATE note SET n = n WHERE n = $_" } 0, 2), 'INSERT INTO item SELECT 99, token FROM item WHERE id = 5',
  'INSERT INTO item SELECT * FROM item WHERE id = 2 ON CONFLICT DO NOTHING', 'INSERT INTO item SELECT 8, token FROM item WHERE id = 7 ON CONFLICT DO NOTHING',
  "INSERT INTO late VALUES (1, $late{ended})";
like(check('{forgotten}ended', 1), qr/mlcache fencing/, 'no check can write a mark');

$t->redis->command('FCALL', 'mlc_unlock', 0, $ns, $_, 'program') for keys %held;
$t->sql('DROP TRIGGER guard ON job');
churn('third');
is($t->sql("SELECT count(*) FROM mlcache.fence WHERE name ~ 'held|path|above|job'"), 0, 'nothing stays of locks and guards that have ended');
$t->sql("CREATE TRIGGER guard BEFORE UPDATE ON job FOR EACH ROW EXECUTE FUNCTION mlcache.fence_guard('job-{id}', 'token')");
churn('fourth');
like($session->ask('UPDATE job SET token = token WHERE id = 2;'), qr/mlcache fencing/, 'a new guard does not trust what was forgotten before it');
$session->ask("SET mlcache.fault_points = 'fence-mark=skip';");
is(check('ended', $late{ended}), 't', 'without the low-water mark a late holder passes');
$session->quit;
$t->stop;
done_testing();
