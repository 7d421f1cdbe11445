# While one of two servers is away, reads of the other stay hits under locks and bounds,
# and those of the one that is behind stay right.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcRedis;
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('one_server_down', no_tables => 1, no_deadline => 1, conf => 'mlcache.l1_size = 4MB');
my $other = MlcRedis->new('second')->start;
my $url = $other->url;
my $lock = q{SELECT FROM mlcache.lock_acquire_xact('job');};
my %key_on = (redis => 'one:1', second => 'two:1');
my ($n, $version) = (0);

$t->sql(<<"SQL");
CREATE SERVER second FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url', stream '100', $TIMEOUTS);
CREATE TABLE fence (n int);
CREATE TABLE item (id int PRIMARY KEY, n int);
INSERT INTO item VALUES (1, 0);
SELECT mlcache.watch('item'), mlcache.attach('item', key => 'one:{id}'),
	mlcache.attach('item', key => 'two:{id}', servers => '{second,redis}');
CREATE TABLE here AS SELECT 1 AS id, 0 AS n;
ALTER TABLE here ADD PRIMARY KEY (id);
CREATE TABLE there (id int PRIMARY KEY);
SELECT mlcache.attach('here', key => c || ':{id}', servers => '{redis}', capture => c) FROM unnest('{wal,trigger}'::text[]) c;
SELECT mlcache.attach('there', key => 'there:{id}', servers => '{second}');
SQL

sub get { my ($key, $bound) = @_; return "mlcache.get('$key'" . ($bound ? ", $bound" : '') . ")::json ->> 'n'" }
sub bounds { return (q{max_age => '0'}, "min_version => '$version'") }

# The lowest n among the rows of these keys.
sub get_all
{
	my ($keys, @bound) = @_;

	return "min((value::json ->> 'n')::int) FROM mlcache.mget(" . join(', ', "'{$keys}'", @bound) . ')';
}

sub change
{
	$n++;
	($version) = $t->sql("BEGIN; $lock UPDATE item SET n = $n; SELECT FROM mlcache.set('free', '$n'),
		mlcache.invalidate('all'); COMMIT; SELECT mlcache.last_commit_version()") =~ /(\w+)/;
	return;
}

sub hits
{
	my ($read, $name) = @_;

	return $t->is_soon("SELECT $read; SELECT source FROM mlcache.last_read()", "$n\nL1", $name);
}

sub is_served
{
	my ($when) = @_;

	change();
	like($t->sql("BEGIN; $lock SELECT mlcache.get('free')"), qr/^$n$/m, "$when: a holder reads a free key");
	hits("mlcache.get('free', $_)", "$when: a free key with $_") for bounds();
	hits(get('one:1', $_), "$when: a row after a lock $_") for '', bounds();
	hits(q{mlcache.fetch('all', 'TABLE item') -> 0 ->> 'n'}, "$when: fetch");
	hits("mlcache.query('TABLE item', $_) -> 0 ->> 'n'", "$when: query with $_") for bounds();
	return;
}

# Pauses a server, which still answers, and lets L1 copy its old row.
sub leave_behind
{
	my ($server) = @_;

	$t->wait_armed($_) for keys %key_on;
	$t->sql(q{SET mlcache.synchronous_apply = on; SELECT mlcache.invalidate('nothing')});
	$t->wait_for('the row to be cached', sub {
		$t->sql('SELECT ' . get($key_on{$server}));
		($server eq 'redis' ? $t->redis : $other)->command('GET', $key_on{$server});
	});
	$t->sql("SELECT mlcache.pause('$server')");
	$t->wait_state('paused', $server);
	change();
	return;
}

for my $pair ([ 'redis', 'second' ], [ 'second', 'redis' ])
{
	my ($behind, $ahead) = @$pair;
	my $key = $key_on{$behind};

	leave_behind($behind);
	hits(get($key_on{$ahead}, $_), "$behind is paused: $ahead hits with $_") for bounds();
	is($t->sql('SELECT ' . get($key)), $n - 1, "$behind has the old row");
	is($t->sql('SELECT ' . get($key, $_)), $n, "which is not shown with $_") for bounds();
	is( $t->sql("SET mlcache.synchronous_apply_timeout = 1; SELECT value::json ->> 'n'
			FROM mlcache.mget('{unset,$key_on{$ahead},$key}', min_version => '$version') WHERE key = '$key'"),
		$n, 'nor among keys of the other server');
	hits(get_all("$key,NULL,$key_on{$ahead}", $_), "those still hit in an mget with $_") for bounds();
	$t->sql($lock);
	is($t->sql('SELECT ' . get($key)), $n, 'no old row is shown after a lock');
	hits(get_all("$key_on{$ahead},$key,$key_on{$ahead}"), "and $ahead still hits in an mget");
	$t->sql("SELECT mlcache.resume('$behind')");
}

$t->set_relay_conf('mlcache.read_set_timeout = 2s');
$t->wait_armed('second');
$other->kill9;
$t->wait_state('down', 'second');
is_served('second is down');

my $writer = MlcSession->new($t);
my $reads = 'SELECT ' . get('wal:1') . ', ' . get('trigger:1') . ';';

$writer->ask("SET mlcache.synchronous_apply = on; $reads");
is($writer->ask("UPDATE here SET n = 1; $reads"), '1|1', 'a commit waits only for the server of its rules');
$writer->ask('SET mlcache.synchronous_apply_timeout = 300;');
like($writer->ask("BEGIN; $_; UPDATE here SET n = 2; COMMIT;"), qr/may not show it yet/, "but for all beside $_")
  for 'INSERT INTO there VALUES (1)', q{SELECT mlcache.invalidate('free')};
$writer->quit;
$t->node->restart;
$t->wait_armed;
is_served('after a restart');

# The relay's next try to connect hangs for longer than this test waits, and so would a session's.
$t->set_relay_fault;
$t->wait_for('the relay to fail', sub { $t->stat('errors', 'second') > 0 });
my $holder = $t->hold('relay-turn');

$t->wait_held('relay-turn');
$other->start;
$other->freeze;
$holder->quit;
my $session = MlcSession->new($t);

unlike($session->ask("SET statement_timeout = '${PATIENCE}s'; $lock"), qr/ERROR/, 'a lock does not wait for a silent server');
$session->quit;
$other->thaw;
$t->clear_fault;

leave_behind('second');
hits(get('one:1'), 'the first has the last change');
is($t->sql('SELECT ' . get('two:1')), $n - 1, 'L1 copies an old row');
$t->sql('DROP SERVER second');
$t->is_soon('SELECT ' . get('two:1'), $n, 'which goes with its server');
$t->stop;
$other->stop;
done_testing();
