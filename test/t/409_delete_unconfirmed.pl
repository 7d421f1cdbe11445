# A rule is checked when it first meets a Redis, and leaves keys alone that seem not to be its own.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('unconfirmed', conf => "mlcache.delete_delays = '1ms'");
my $redis = $t->redis;
my @logins = map { "session:$_" } 101 .. 105;
my $all = join ',', @logins;
my $attach = "SELECT mlcache.attach('session', 'session:{id}', action => 'delete')";
my $held = qr/WARNING:  most keys.*Any other purge.*mlcache.confirm/s;

sub findings { return $t->sql("SELECT count(*) FROM mlcache.health() WHERE finding = 'rule not confirmed'") }

sub logins
{
	$t->quiesce;
	return $t->present(@logins);
}

sub has_state { return $redis->command('EXISTS', 'mlc:state:' . $t->ns) }

$t->sql('CREATE TABLE session (id int PRIMARY KEY); CREATE TABLE talk (id int PRIMARY KEY); CREATE ROLE stranger');
$t->put(@logins, 'session:1');
like($t->messages($attach), $held, 'attach warns');
is(logins() . findings(), "${all}1", '...holds back the purge, and health() says so');
$t->apply('INSERT INTO session VALUES (1)');
is($t->present('session:1'), '', '...but a row deletes its key');
$t->sql("SELECT mlcache.detach('session')");
$t->wait_for('the state to go', sub { !has_state() });
is($t->present(@logins) . findings(), "${all}0", 'the last detach leaves the keys');

$t->apply("SELECT mlcache.attach('talk', 'talk:{id}', action => 'delete')");
$t->messages($attach);
like($t->messages($attach =~ s/'session'/'talk'/r), $held, 'an unconfirmed rule vouches for no other');
$t->without_relay("SELECT mlcache.detach('talk', 'session:{id}')");
is(logins(), $all, '...and the next relay knows that it was held');

# Redis evicts the state while a change is on its way.
sub lose_state
{
	my ($id) = @_;

	$t->put("session:$id");
	$redis->command('DEL', 'mlc:state:' . $t->ns);
	return $t->sql("INSERT INTO session VALUES ($id)");
}

$t->sql("SELECT mlcache.pause('redis')");
$t->wait_for('the pause', sub { $t->sql('SELECT state FROM mlcache.stat_servers') eq 'paused' });
lose_state(2);
$t->sql("SELECT mlcache.resume('redis')");
is(logins() . $t->present('session:2'), $all, 'a lost state costs only the keys of changed rows');

# The commits behind a pending deletion come again, but their values must not.
$t->sql('CREATE TABLE price (id int PRIMARY KEY, n int)');
$t->apply("SELECT mlcache.attach('price', 'price:{id}', action => 'replicate')");
my $before_price = $redis->command('HGET', 'mlc:state:' . $t->ns, 'applied');

$t->delays('10min');
$t->apply("INSERT INTO session VALUES (20); INSERT INTO price VALUES (1, 1); SELECT mlcache.set('code', 'once')");
is($redis->command('GETDEL', 'code'), 'once', 'the application consumes a free key');
my $refill = $t->hold('refill-loaded');

$t->set_fault('refill-loaded=wait');
$redis->command('FLUSHALL');
$t->apply('INSERT INTO price VALUES (2, 1)');
$t->wait_armed('redis');
is($t->present('code'), '', '...which the replay after FLUSHALL does not bring back');
is($t->present('price:1'), '', '...nor a row as it was then');
$refill->quit;
$t->delays('1ms');
$t->is_soon(sub { $t->present('price:1', 'price:2') }, 'price:1,price:2', '...but the refill brings all rows');

# As in a replica that takes over after it has got only the beginning of the replay.
$t->quiesce;
$redis->command('MULTI');
$redis->command('HSET', 'mlc:state:' . $t->ns, applied => $before_price, applying => $before_price);
$redis->command('DEL', "price:$_", "mlc:{price:$_}") for 1, 2;
$redis->command(qw(CLIENT KILL TYPE normal));
$redis->command('EXEC');
$t->apply('INSERT INTO price VALUES (3, 1)');
$t->is_soon(sub { $t->present('price:1', 'price:2') }, 'price:1,price:2', '...and a later redelivery sends their values');
$t->apply('DROP TABLE price');
$t->put(@logins);
$t->without_relay(sub { lose_state(3) });
is(logins() . $t->present('session:3'), $all, '...also under a new relay');
$t->without_relay(sub { lose_state(4); $t->sql('SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots') });
is(logins() . $t->present('session:4'), '', '...but all if the slot is lost too');

# Changes are lost while Redis has no state and refuses the relay.  Only the next relay reaches it.
sub lose_changes
{
	my ($id, $how) = @_;

	$t->put(@logins);
	$t->set_conf('mlcache.relay_enabled = off');
	$t->wait_for('the relay to end', sub { $t->relay_pid eq '' });
	lose_state($id);
	$redis->command(qw(ACL SETUSER default -fcall));
	$how->();
	$t->without_relay(sub { $redis->command(qw(ACL SETUSER default +fcall)) });
	return logins() . $t->present("session:$id");
}

sub replace_slot
{
	$t->sql('SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots');
	$t->set_conf('mlcache.relay_enabled = on');
	$t->wait_for('the slot', sub { $t->sql('SELECT count(confirmed_flush_lsn) FROM pg_replication_slots') });
	return;
}

sub give_up
{
	my $changed = $t->sql('SELECT pg_current_wal_lsn()');

	$t->set_conf("mlcache.relay_enabled = on\nmlcache.slot_max_retained = 0");
	$t->wait_for('the slot to move on', sub {
		$t->sql("SELECT FROM txid_current(); SELECT count(*) FROM pg_replication_slots WHERE confirmed_flush_lsn > '$changed'") =~ /1/;
	});
	$t->set_conf('mlcache.slot_max_retained = -1');
	return;
}

is(lose_changes(5, \&replace_slot), '', '...also if an earlier relay has replaced it');
is(lose_changes(6, \&give_up), '', '...or has given the server up');
$t->put(@logins);
$t->without_relay(sub { lose_state(7) });
is(logins() . $t->present('session:7'), $all, 'a loss costs them only once');

# Another process may have been in use for longer than the slot reaches back.
$redis->command(qw(ACL SETUSER default -fcall));
$redis->command('DEL', 'mlc:state:' . $t->ns);
$redis->command('SAVE');
$redis->stop;
$redis->start;
$t->wait_for('a state', \&has_state);
is(logins(), '', 'another Redis without a state loses them');

# The purge after a lost state fails until this has happened.
sub cut_off_purge
{
	my ($id, $meanwhile) = @_;
	my $position = $t->log_position;

	$t->put(@logins);
	$redis->command(qw(ACL SETUSER default -scan));
	lose_state($id);
	$t->wait_for('a second attempt', sub { $t->count_log(qr/is purged/, $position) > 1 });
	$meanwhile->();
	$redis->command(qw(ACL SETUSER default +scan));
	$t->wait_armed('redis');
	return logins() . $t->present("session:$id");
}

sub give_up_at_once
{
	my $position = $t->log_position;

	$t->set_conf('mlcache.slot_max_retained = 0');
	$t->wait_for('the warning', sub { $t->count_log(qr/is given up/, $position) });
	$t->set_conf('mlcache.slot_max_retained = -1');
	return;
}

is(cut_off_purge(8, sub { }), $all, 'a purge that is cut off still spares them');
is(cut_off_purge(9, \&give_up_at_once), '', '...unless the server is given up meanwhile');
is(cut_off_purge(10, sub { $t->sql('TRUNCATE session') }), '', '...or the table is truncated');
$t->put(@logins);
$t->sql('ALTER SERVER redis RENAME TO cache');
is(findings(), 1, 'the hold follows a rename');
$t->sql('ALTER SERVER cache RENAME TO redis');
like($t->messages("SET ROLE stranger; SELECT mlcache.confirm('session:{id}')"), qr/must be owner/, 'only the owner confirms');
$t->sql('TRUNCATE session');
is(logins(), '', 'another purge takes the keys');
$t->put(@logins);
my ($confirm) = $t->sql("SELECT advice FROM mlcache.health() WHERE finding = 'rule not confirmed'") =~ /(SELECT .*)/;

is($t->sql($confirm) . logins() . findings(), '10', 'and so does the confirmation that health() advises');
$t->apply("SELECT mlcache.detach('session')");

$t->put(@logins);
for my $query ('* FROM session WHERE id', 'count(*) + 1 FROM session WHERE id',
	'count(*) + 1 FROM session WHERE id::text', 'count(*), max(id) FROM session WHERE 0 * {n} + id')
{
	like($t->messages("SELECT mlcache.attach_query('session:{n}', 'SELECT $query = {n}', 'delete')"), $held, $query);
	logins();
	$t->sql("SELECT mlcache.detach_query('session:{n}')");
	is(logins(), $all, '...leaves the keys');
}

# They look for the rows only for a moment, and say nothing if that runs out.
$t->ok_soon(sub { $t->messages("BEGIN; SELECT mlcache.attach('session', 'session:{id}')") =~ /WARNING:  most keys/ },
	'other actions warn');

my $counter = "SELECT mlcache.attach_query('n:{id}:{l}', 'SELECT count(*), {l}::text FROM talk WHERE id = {id}', 'delete')";

$t->put(map { "n:$_:en" } 1 .. 3);
like($t->messages("BEGIN; $counter"), $held, 'an aggregate with a partly known key has no input');
unlike($t->messages("BEGIN; INSERT INTO talk VALUES (1), (2); $counter"), qr/ERROR|keys that match/, '...or has');

$t->sql("CREATE EXTENSION citext; CREATE TABLE users (mail citext, a text); INSERT INTO users VALUES ('Ann', 'x_y')");
$t->put('user:ann', 'both_x_y_Ann');
is($t->sql("SELECT without_row FROM unnest('{\"user:{mail}\",\"both_{a}_{mail}\"}'::text[]) k,"
		  . " mlcache.preview('users', k, timeout => '$MlcWait::PATIENCE s')"),
	"1\n0", 'preview compares rendered keys, in all their readings');
like($t->messages("BEGIN; SELECT mlcache.$_"), $held, "not refused: $_")
  for "attach('users', 'user:{mail}', action => 'delete')",
  "attach_query('user:{l}', 'SELECT *, {l}::text FROM users', 'delete')",
  "attach_query('user:{a}', 'SELECT * FROM users WHERE a = {a}', 'delete')";

$t->put('odd:secret');
unlike($t->messages("BEGIN; SELECT mlcache.attach_query('odd:{a}', 'SELECT * FROM users WHERE a = {a} OR {a}::int > 0', 'delete')"),
	qr/odd:secret|audited/, 'no message names a key for which the query fails');

my @filler = map { "filler:$_" } 1 .. 5000;
my $hurried = "BEGIN; SET mlcache.fault_points = 'takeover-scan-time=skip'; SELECT mlcache.attach('users', 'queue:{a}', action => 'delete')";

$redis->command('MSET', map { ($_, 1) } @filler);
like($t->messages($hurried), qr/WARNING:  could not scan.*held back/s, 'a scan that ends early vouches for nothing');
$redis->command('DEL', @filler);

# ---------- another Redis ----------

my $url = 'unix://' . $redis->socket;

$t->apply("SET mlcache.confirm_template = 'session:{id}'; $attach");
is(logins(), '', 'a template can be confirmed beforehand');
$redis->command('SELECT', 1);
$t->put(@logins, 'talk:1');
like($t->messages("ALTER SERVER redis OPTIONS (SET url '$url?db=1')"), $held, 'a new url is checked');
$t->wait_for('the first purge', sub { $t->present('talk:1') eq '' });
is(logins(), $all, '...and keeps its logins');

# With their rows, the keys would pass another check.
my $rows = 'INSERT INTO session SELECT generate_series(101, 105)';
my $mapping = 'CREATE USER MAPPING FOR PUBLIC SERVER redis';
my $holds = "SELECT 'holds: ' || count(*) FROM mlcache.held_rule h JOIN mlcache.rule r ON r.id = h.rule WHERE r.key = 'session:{id}'";
my $needs_login = "ALTER SERVER redis OPTIONS (SET url '$url?db=3');";
my $wrong_login = "$mapping OPTIONS (username 'nobody', password 'wrong');";
my $right_login = 'ALTER USER MAPPING FOR PUBLIC SERVER redis OPTIONS (DROP username, DROP password);';

sub holds_after { return $t->sql("BEGIN; SET LOCAL client_min_messages = error; $_[0] $holds; ROLLBACK") }

is(holds_after("$rows; $mapping;"), 'holds: 1', 'a new login ends no hold that the keys have caused');
is(holds_after("$wrong_login $needs_login $right_login"), 'holds: 1', '...also after a url that could not be checked');

my $passing_url = "ALTER SERVER redis OPTIONS (SET url '$url');";
my $confirm = "SELECT FROM mlcache.confirm('session:{id}');";

is(holds_after("$confirm $wrong_login $needs_login $right_login"), 'holds: 0', '...but one for a check that has failed');
is(holds_after("$confirm $passing_url"), 'holds: 0', 'a confirmed rule stays so at a url that passes the check');
is(holds_after("$confirm ALTER SERVER redis OPTIONS (SET url '$url.none'); $passing_url"),
	'holds: 1', 'such a url confirms no rule, even if its check had merely failed');

my $second = "CREATE SERVER second FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url?db=4', namespace 'second');";

sub only_on { return "SELECT FROM mlcache.set_servers('session:{id}', '{$_[0]}');" }

is(holds_after($second), 'holds: 2', 'nor does a new server, which may be a copy too');
is(holds_after("$second DELETE FROM mlcache.held_rule WHERE server = 'second'; ALTER SERVER second OPTIONS (SET url '$url?db=5');"),
	'holds: 2', '...or the new url of a server that had no hold');
is(holds_after(only_on('redis') . $second . only_on('second')), 'holds: 2', '...or one that the rule moves to');

my $third_url = "ALTER SERVER second OPTIONS (SET url '$url?db=5');";

is(holds_after($second . "DELETE FROM mlcache.held_rule WHERE server = 'second';" . only_on('second') . $third_url),
	'holds: 2', '...even if the rule has left the server that has the logins');
is(holds_after($second . only_on('second') . $confirm . $third_url . "DELETE FROM mlcache.held_rule WHERE server = 'redis';"),
	'holds: 0', 'a rule that is confirmed after its move stays so');
like($t->messages($passing_url), qr/WARNING:  cache rule 'session:\{id\}' stays unconfirmed/, 'a url that passes the check warns');
is(findings(), 1, '...that the rule stays unconfirmed');
$t->wait_for('the state to go', sub { !has_state() });
is($t->present(@logins), $all, '...and they stay when that Redis is left');
$t->apply($confirm);

$t->put('talk:1');
my $purge = $t->hold('relay-purge');

$t->set_relay_fault('relay-purge=wait');
like($t->messages("CREATE SERVER two FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url?db=1', namespace 'two')"),
	$held, 'a new server is checked');
$t->wait_held('relay-purge');
$redis->command(qw(CLIENT KILL ID), $_) for $redis->command(qw(CLIENT LIST)) =~ /^id=(\d+) .* db=1 /mg;
$purge->quit;
$t->wait_armed('two');
is($t->present('talk:1', @logins), $all, '...and its first purge spares them, though it was cut off');

# A new relay decodes the purges of the redelivery window, among them those of the former rules above.
$redis->command('SELECT', 2);
$t->put(@logins);
$t->apply('TRUNCATE session');
$t->without_relay(sub {
	$t->messages("CREATE SERVER three FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url?db=2', namespace 'three')");
});
is($t->present(@logins), $all, 'a new server gets no purge from before its time');

$t->apply("SELECT mlcache.set_servers('session:{id}', '{redis,two}')");
$t->without_relay(sub {
	$t->messages("TRUNCATE session; SELECT mlcache.set_servers('session:{id}', NULL)");
});
is($t->present(@logins), $all, 'nor does one that a rule gains');
$t->sql('DROP SERVER three');
$redis->command('SELECT', 1);
$t->wait_for('the last deletion', sub { !$redis->command(qw(FCALL mlc_repeat_from 0 two)) });
$t->put(@logins);
like($t->messages("BEGIN; ALTER SERVER two OPTIONS (SET url '$url.none')"), qr/could not check.*held back/s,
	'one that is away is held');
like($t->messages("BEGIN; SELECT mlcache.set_servers('session:{id}', s) FROM (VALUES ('{redis}'::name[]), (NULL)) v (s)"),
	$held, 'a server that a rule gains is checked');
$t->put(map { "far:$_" } 1 .. 3);
like($t->messages("BEGIN; SELECT mlcache.attach('talk', 'far:{id}', action => 'delete', servers => '{redis}');"
		  . " SELECT mlcache.attach('session', 'far:{id}', action => 'delete', servers => '{two}')"),
	$held, 'a rule vouches only for its own servers');
my ($schema) = PostgreSQL::Test::Utils::run_command([ 'pg_dump', '--schema-only', $t->node->connstr('postgres') ]);

$t->sql('DROP EXTENSION mlcache CASCADE');
$t->wait_for('the state to go', sub { !$redis->command('EXISTS', 'mlc:state:two') });
is($t->present(@logins), $all, 'DROP EXTENSION leaves them too');

$t->sql('DROP TABLE session, talk, users; DROP SCHEMA mlcache; DROP SCHEMA mlctest CASCADE');
$t->put('talk:1');
like($t->messages($schema), $held, 'a rule that comes with a schema is checked');
$t->wait_for('the first purge', sub { $t->present('talk:1') eq '' });
is(logins(), $all, '...and leaves them');

# An update concerns all queries, and its script repairs them.
$t->sql('DROP EXTENSION mlcache CASCADE');
$t->wait_for('the state to go', sub { !$redis->command('EXISTS', 'mlc:state:two') });
$redis->command('SELECT', 0);
$t->wait_for('the other state to go', sub { !has_state() });
$t->put(@logins);
like($t->messages(<<"SQL"), $held, 'a query of the last release is unconfirmed');
CREATE EXTENSION mlcache VERSION '1.11';
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $redis->url ]}');
CREATE TABLE cart (id int PRIMARY KEY, session int);
CREATE FUNCTION twice(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN 2 * n; END';
SELECT mlcache.attach_query('session:{s}', 'SELECT twice(id) FROM cart WHERE session = {s}', 'delete', reads => '{}');
SQL
$t->wait_armed;
is($t->messages('ALTER EXTENSION mlcache UPDATE'), '', 'the update has nothing to say');
$t->put('session:1');
$t->sql('INSERT INTO cart VALUES (1, 1)');
$t->wait_for('a row to delete its key', sub { $t->present('session:1') eq '' });
is($t->present(@logins), $all, '...and leaves the other keys');
like($t->messages('CREATE SCHEMA old; ALTER SCHEMA old RENAME TO older'),
	qr/WARNING:  this command deletes all keys that match 'session:\{s\}'/, 'DDL that concerns all queries warns');
$t->ok_soon(sub { $t->present(@logins) eq '' }, '...since it purges');
for my $ddl ('ALTER TABLE cart ADD note text', 'ALTER FUNCTION twice STRICT', "ALTER DATABASE postgres SET app.tenant = '1'")
{
	like($t->messages("BEGIN; $ddl; ROLLBACK"), qr/WARNING:  this command deletes all keys/, "so does $ddl");
}
is($t->messages('CREATE TABLE other (); CREATE INDEX ON cart (session); DO $$ BEGIN PERFORM mlcache.repair_rules(); END $$'),
	'', 'commands that purge nothing do not');

$t->stop;

done_testing();
