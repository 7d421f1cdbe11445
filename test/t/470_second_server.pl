# A second Redis changes nothing for the first.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('second_server', drops => 1, no_deadline => 1, no_tables => 1);
my $other = MlcRedis->new('second_server-other');

sub holders
{
	my ($key) = @_;

	return join ' ', map { $_->command('EXISTS', $key) } $t->redis, $other;
}

sub store
{
	my ($key) = @_;

	$_->command('SET', $key, 'old') for $t->redis, $other;
	return;
}

$other->start;
$t->sql(<<"SQL");
CREATE SERVER redis2 FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $other->url ]}', $TIMEOUTS);
CREATE TABLE fence (n int);
CREATE TABLE item (id int PRIMARY KEY, n int);
INSERT INTO item VALUES (1, 0);
SELECT mlcache.watch('item');
SELECT mlcache.attach('item', 'fresh:{id}', action => 'refresh', servers => '{redis}');
SELECT mlcache.attach('item', 'copy:{id}', action => 'replicate', servers => '{redis}');
SQL
$t->quiesce;

# ---------- one key in events for different servers ----------

my $query = q{SELECT mlcache.query('SELECT n FROM item WHERE id = 1')::json -> 0 ->> 'n'};

$t->wait_for('a hit', sub { $t->sql("$query, (mlcache.last_read()).source") =~ /L[12]/ });
$t->apply('UPDATE item SET n = 1');
is($t->sql($query), 1, 'a query is invalidated although both servers have one namespace');

for my $key (qw(fresh:1 copy:1))
{
	store($key);
	my $hold = $t->hold('relay-turn');

	$t->set_fault('relay-turn=wait');
	$t->wait_held('relay-turn');
	$t->sql("UPDATE item SET n = n + 1; SELECT mlcache.invalidate('$key'); UPDATE item SET n = n + 1");
	$hold->quit;
	$t->apply('UPDATE item SET n = n + 1');
	$t->is_soon(sub { holders($key) }, '1 0', "the rule of $key does not keep invalidate() from the other server");
}

# ---------- a row that is loaded while only one server is armed ----------

$t->apply(<<'SQL');
CREATE TABLE wide (id int PRIMARY KEY, n int, big text);
ALTER TABLE wide ALTER big SET STORAGE EXTERNAL;
CREATE TABLE account (id int PRIMARY KEY);
SELECT mlcache.attach('wide', 'wide:{id}', action => 'replicate');
SELECT mlcache.attach('account', 'account:{id}', consistency => 'strong');
SQL
$t->apply("INSERT INTO wide VALUES (1, 0, repeat('x', 10000))");
$t->sql("BEGIN; INSERT INTO account VALUES (1); PREPARE TRANSACTION 'unarmed'");
$t->redis->command('FUNCTION', 'FLUSH');
$t->wait_state('catch-up');
for my $n (1, 2)
{
	$t->sql("UPDATE wide SET n = $n");
	$t->ok_soon(sub { ($other->command('GET', 'wide:1') // '') =~ /"n":$n/ }, "the armed server gets change $n of a wide row");
}
$t->sql("BEGIN; INSERT INTO account VALUES (2); PREPARE TRANSACTION 'later'; COMMIT PREPARED 'unarmed'");
$t->is_soon(sub { $t->stat('state') }, 'armed', 'arming waits for no transaction that was prepared since');
is($t->look_up('account:2'), 'quarantined', 'whose mark stands');
$t->sql("COMMIT PREPARED 'later'");
$t->ok_soon(sub { ($t->redis->command('GET', 'wide:1') // '') =~ /"n":2/ }, 'and the other once it is armed');
$t->apply('DROP TABLE wide, account');

# ---------- a renamed server ----------

my $findings = q{SELECT subject FROM mlcache.health() WHERE finding = 'rule without its server'};
my $change = 'UPDATE item SET n = n + 1';

$t->set_relay_conf("mlcache.delete_delays = ''");
$t->apply(<<'SQL');
SELECT mlcache.detach('item');
SELECT mlcache.attach('item', 'own:{id}', action => 'delete', servers => '{redis}');
SELECT mlcache.attach_query('doc:{id}', 'SELECT n FROM item WHERE id = {id}', servers => '{redis}');
SQL
store($_) for qw(own:1 own:2 doc:1);
$t->apply("BEGIN; ALTER SERVER redis RENAME TO first; $change; COMMIT");
is($t->sql('SELECT DISTINCT servers FROM mlcache.rule WHERE id > 0'), '{first}', 'rules follow a renamed server');
is(holders($_), '0 1', "$_ is still removed there") for qw(own:1 doc:1);
is(holders('own:2'), '1 1', 'and nothing is purged');

store('own:1');
$t->sql("SELECT mlcache.pause('first')");
$t->wait_state('paused', 'first');
$t->sql("$change; ALTER SERVER first RENAME TO redis");
is($t->sql('TABLE mlcache.paused_server'), 'redis', 'a pause follows too');
$t->node->restart;
$t->apply("SELECT mlcache.resume('redis')");
$t->is_soon(sub { holders('own:1') }, '0 1', 'a change under the former name is delivered');

# ---------- other servers ----------

$t->apply("SELECT mlcache.set_servers('own:{id}', '{redis,redis2}')");
is(holders('own:2'), '1 0', 'a rule is purged only on the server that it gains');
store($_) for qw(own:1 own:2);
$t->apply($change);
is(holders('own:1'), '0 0', 'which then gets its changes');
$t->apply("SELECT mlcache.set_servers('own:{id}', '{redis2}')");
is(holders('own:2'), '0 1', 'or on the one that it leaves');
store('own:1');
$t->apply($change);
is(holders('own:1'), '1 0', 'which gets no more');

# What each server answers to a program that asks for a lease.
sub leases
{
	my ($key) = @_;

	return join ' ', map { $_->command('FCALL', 'mlc_get', 1, $key, 'program', 1, $t->ns)->[0] } $t->redis, $other;
}

$t->apply("SELECT mlcache.attach('item', 'row:{id}')");
is(leases('row:1'), 'lease lease', 'both servers of a rule take fills');
$t->apply("SELECT mlcache.set_servers('row:{id}', '{redis}')");
is(leases('row:1'), 'lease quarantined', 'a server that the rule has left takes none');
$t->apply("SELECT mlcache.set_servers('row:{id}', '{redis2}')");
is(leases('row:1'), 'quarantined lease', '...until the rule returns');
$t->apply("SELECT mlcache.detach('item', 'row:{id}')");
is(leases('row:1'), 'quarantined quarantined', 'no server takes fills of a detached rule');
is(leases('row:1:cart'), 'lease lease', '...but of free keys beside it');
$t->apply("SELECT mlcache.attach('item', 'row:{n}', servers => '{redis}')");
is(leases('row:1'), 'lease quarantined', '...and of a rule that gives its keys again');
$t->apply("SELECT mlcache.detach('item', 'row:{n}')");
$t->apply('DELETE FROM mlcache.detached');
$t->is_soon(sub { leases('row:1') }, 'lease lease', '...or once they are free keys');

my $early = $t->lease('away:1');

$t->apply("SELECT mlcache.attach('item', 'away:{id}', servers => '{redis2}')");
is($t->fill_lease($early, $t->load_row('item:1')), 'refused', 'a lease from before the rule fills nothing');
is(leases('away:1'), 'quarantined lease', 'a server that a rule never had takes no fills');
is(leases('away:total'), 'lease lease', '...except of keys that no row gives');
$t->redis->command('FUNCTION', 'FLUSH');
$t->quiesce;
is(leases('away:1'), 'quarantined lease', '...also after it has lost its memory');
$t->apply("SELECT mlcache.detach('item', 'away:{id}')");

$t->apply("SELECT mlcache.attach('item', tag => 'of:{id}:rows', servers => '{redis}')");
for ([ 'of:7:rows', 'lease quarantined' ], [ 'of:7:cells', 'lease lease' ], [ 'of:rows', 'lease lease' ])
{
	my ($tag, $answers) = @$_;
	my @call = ('FCALL', 'mlc_get_tagged', 2, 'page', 'mlc:tag:' . $t->ns . ":t:$tag", 'program', 1, $t->ns, 0);

	is(join(' ', map { $_->command(@call)->[0] } $t->redis, $other), $answers, "leases with the tag $tag");
}
$t->apply("SELECT mlcache.set_servers('of:{id}:rows', NULL)");

$t->sql(<<'SQL');
CREATE ROLE stranger;
SELECT mlcache.attach('item', tag => 'shared', servers => '{redis}');
SELECT mlcache.attach('fence', tag => 'shared');
SELECT mlcache.set_servers('shared', '{redis2}', 'item');
SQL
is($t->sql("SELECT count(servers) FROM mlcache.rules WHERE tag = 'shared'"), 1, 'one of two rules with a tag can be chosen');

my $fetch = q{SELECT mlcache.fetch('sum', 'SELECT n FROM item', tags => '{shared}')::json -> 0 ->> 'n'};

$t->apply($change);
$t->wait_for('a hit', sub { $t->sql("$fetch, (mlcache.last_read()).source") =~ /L[12]/ });
$t->apply($change);
is($t->sql($fetch), $t->sql('SELECT n FROM item'), 'a tag reaches the server of fetch(), which its rule does not name');

for ([ 'ALTER SERVER redis RENAME TO the_last', 'ALTER SERVER the_last RENAME TO redis' ],
	[ "CREATE SERVER ahead FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $other->url ]}?db=1', namespace 'ahead', $TIMEOUTS)",
		'DROP SERVER ahead' ])
{
	my ($away, $back) = @$_;

	$t->wait_for('a hit', sub { $t->sql("$fetch, (mlcache.last_read()).source") =~ /L[12]/ });
	$t->apply($_) for $away, $change, $change, $back;
	is($t->sql($fetch), $t->sql('SELECT n FROM item'), "no old result returns after $back");
}

my $turn = $t->hold('relay-turn');

$t->wait_held('relay-turn');
$t->sql("SELECT mlcache.attach('item', tag => 'recent', servers => '{redis2}')");
$fetch =~ s/sum|shared/recent/g;
$t->ok_soon(sub { $t->sql("$fetch, (mlcache.last_read()).source") =~ /L[12]/ }, 'a hit before the relay knows the rule of its tag');
$t->sql($change);
$turn->quit;
$t->wait_applied;
is($t->sql($fetch), $t->sql('SELECT n FROM item'), 'is invalidated all the same');

for ([ "SET ROLE stranger; SELECT mlcache.set_servers('own:{id}', NULL)", qr/must be owner/ ],
	[ "SELECT mlcache.set_servers('shared', NULL)", qr/different servers/ ],
	[ "SELECT mlcache.set_servers('none', NULL)", qr/no cache rule/ ],
	[ "SELECT mlcache.set_servers('own:{id}', '{none}')", qr/does not exist/ ])
{
	like(($t->node->psql('postgres', $_->[0]))[2], $_->[1], "refused: $_->[0]");
}

$t->sql('DROP SERVER redis');
$t->wait_for('its cleaning', sub { !$t->redis->command('EXISTS', 'mlc:state:' . $t->ns) });
is(holders('own:1'), '1 0', 'a dropped server keeps the keys of a rule that had left it');
is($t->sql($findings), 'doc:{id}', 'a rule that has lost its server is a finding');
$t->apply($t->sql($findings =~ s/subject/advice/r));
is($t->sql($findings), '', 'which its advice ends');
store('doc:1');
$t->apply($change);
is($other->command('EXISTS', 'doc:1'), 0, 'and the other server gets its changes');

# ---------- the ids of rules are used again ----------

sub reinstall
{
	my (@keys) = @_;
	my $relay = $t->running_relay;

	$t->stop_asleep($relay);
	$t->sql("BEGIN; DROP EXTENSION mlcache CASCADE; CREATE EXTENSION mlcache;"
		  . " CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $other->url ]}', $TIMEOUTS);"
		  . join('', map { "SELECT mlcache.attach('item', '$_:{id}');" } @keys) . 'COMMIT');
	kill 'CONT', $relay;
	return $t->wait_applied;
}

store('doc:1');
reinstall('anew');
is($other->command('EXISTS', 'doc:1'), 0, 'the entries of a former installation go');
store('anew:1');
$t->apply('TRUNCATE item');
is($other->command('EXISTS', 'anew:1'), 0, 'a purge takes the keys of the rule that has the id now');
ok($t->count_log(qr/purging the entries of 'anew:\{id\}'\n.*was truncated/), 'and is logged with its reason');

$t->stop;
$other->stop;
done_testing();
