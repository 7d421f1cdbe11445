# A rule is detached, and nothing of it stays in Redis: not what a reader is
# about to fill, nor what a relay that comes later knows nothing of.  A read
# whose rule a deploy replaces goes on with the new rule.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcJob;
use MlcTest;
use Test::More;

my $t = MlcTest->new('detach', no_tables => 1);

sub keys_of
{
	my ($glob) = @_;

	return join ' ', sort @{ $t->redis->command('KEYS', $glob) };
}

# Rules a and b, and copies of both.
sub attach
{
	$t->sql("SELECT mlcache.attach(name, key => name || ':{id}') FROM unnest('{a,b}'::text[]) name"
		  . " WHERE NOT EXISTS (SELECT FROM mlcache.rules WHERE relation = name::regclass)");
	$t->wait_armed;
	$t->wait_applied;
	$t->sql("SELECT mlcache.get(name || ':' || n) FROM unnest('{a,b}'::text[]) name, generate_series(1, 3) n");
	is(keys_of('[ab]:*'), 'a:1 a:2 a:3 b:1 b:2 b:3', 'copies');
}

# The relay goes, and comes back after the statement.
sub without_relay
{
	my ($sql, @faults) = @_;

	$t->set_conf('mlcache.relay_enabled = off');
	$t->wait_for('the end of the relay', sub { $t->relay_pid eq '' });
	$t->sql($sql);
	$t->set_fault(@faults);
}

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE a (id int PRIMARY KEY, n int);
CREATE TABLE b (id int PRIMARY KEY, n int);
INSERT INTO a SELECT g, 0 FROM generate_series(1, 4) g;
INSERT INTO b SELECT g, 0 FROM generate_series(1, 3) g;
SQL

# ---------- a reader ----------

# It has found the rule, and takes its lease when the purge is over.
for my $skip (0, 1)
{
	my $reader = $t->node->background_psql('postgres');
	my $hold;

	attach();
	$t->set_fault('get-before-ask=wait', $skip ? 'get-detached=skip' : ());
	$t->wait_for('the setting', sub { $t->sql('SHOW mlcache.fault_points') =~ /get-before-ask/ });
	$reader->query_safe("BEGIN");
	$reader->query_safe("SELECT count(*) FROM a");
	$hold = $t->hold('get-before-ask');
	$reader->query_until(qr/^go$/m, "\\echo go\nSELECT 'n ' || (mlcache.get('a:4')::json->>'n');\n");
	$t->wait_held('get-before-ask');
	$t->clear_fault;
	$t->sql("UPDATE a SET n = n");
	$t->sql("SELECT mlcache.detach('a')");
	$t->wait_applied;
	is(keys_of('a:*'), '', 'purged');

	# Redis itself refuses the keys of a detached rule.
	$t->sql('DELETE FROM mlcache.detached');
	$t->quiesce;
	$hold->quit;
	like($reader->query_safe('COMMIT') // '', qr/./s, 'the reader has its row');
	$reader->quit;
	is(keys_of('a:*'), $skip ? 'a:4' : '', $skip ? 'or it does, where it does not look' : 'and fills nothing');
	$t->redis->command('DEL', 'a:4', 'mlc:{a:4}');
}

# ---------- a reader whose rule is replaced ----------

my $gate = MlcJob->new($t);

# Stops a new session's query at the point, commits the deploy, and returns the query's error or output.
sub read_across
{
	my ($point, $query, $deploy) = @_;
	my $reader = MlcJob->new($t);

	$gate->run("SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock('$point')");
	$reader->run("SET mlcache.fault_points = '$point=wait'");
	$reader->submit($query);
	$t->wait_held($point);
	$t->sql($deploy);
	$gate->run('SELECT pg_advisory_unlock_all()');
	my $answer = $reader->finish || $reader->output;

	$reader->terminate;
	return $answer;
}

# The tables old and new.  Only old has a row, and has the rule that the call attaches.
sub begin_with
{
	my ($attach) = @_;

	$t->sql(<<"SQL");
SET client_min_messages = error;
SELECT mlcache.detach_query(key) FROM mlcache.documents;
DROP TABLE IF EXISTS old, new;
DELETE FROM mlcache.attached_table;
CREATE TABLE old (id text PRIMARY KEY, place text DEFAULT 'old');
CREATE TABLE new (id text PRIMARY KEY, place text DEFAULT 'new');
INSERT INTO old VALUES ('a b');
SELECT mlcache.$attach;
SQL
	$t->quiesce;
	return;
}

my $key = q{'moved:a%20b'};
my $plain = q{attach('old', 'moved:{id}')};
my $loader = q{attach('old', 'moved:{id}', loader => 'SELECT place FROM old WHERE id = $1')};
my $detach = q{SELECT mlcache.detach('old')};
my $move = q{INSERT INTO new VALUES ('a b'); SELECT mlcache.attach('new', 'moved:{id}')};
my $new_row = '{"id":"a b","place":"new"}';

for my $case (
	[ 'get', $loader, "mlcache.get($key)", $detach ],
	[ 'mget', $loader, "value FROM mlcache.mget(ARRAY[$key])", $detach ],
	[ 'get_locked', $loader, "mlcache.get_locked($key)", $detach ],
	[ 'another spelling', $loader, "mlcache.get('moved:a b')", $detach ],
	[ 'a filter', q{attach('old', 'moved:{id}', filter => 'place IS NOT NULL')}, "mlcache.get($key)", $detach ],
	[ 'a row that has moved', $plain, "mlcache.get($key)", "$detach; DELETE FROM old" ],
	[ 'a dropped column', $plain, "mlcache.get($key)", "$detach; ALTER TABLE old DROP id" ],
	[ 'a query', q{attach_query('moved:{id}', 'SELECT place FROM old WHERE id = {id}')},
		"mlcache.get($key)", q{SELECT mlcache.detach_query('moved:{id}')} ])
{
	my ($name, $attach, $read, $end) = @$case;

	begin_with($attach);
	is(read_across('get-snapshot', "SELECT $read", "BEGIN; $end; $move; COMMIT"), $new_row, "the new rule answers: $name");
}

begin_with($loader);
like(read_across('get-snapshot', "SELECT mlcache.get($key)", $detach), qr/^no cache rule gives the key/, 'unless there is none');

begin_with($plain);
is(read_across('get-snapshot', "SELECT mlcache.get_row(NULL::old, 'a b')", "BEGIN; $detach; $move; COMMIT"),
	'("a b",old)', 'get_row keeps to its table');

begin_with($plain);
$t->sql('CREATE ROLE clerk IN ROLE mlcache_reader; GRANT SELECT ON old TO clerk');
like(
	read_across('get-before-ask', "SET ROLE clerk; SELECT mlcache.get($key)",
		"BEGIN; $detach; $move; COMMIT; SELECT mlctest.quiesce(); SELECT mlcache.get($key)"),
	qr/^permission denied for cache rule/, "the new rule's entry needs the privileges on its table");
$t->sql('DROP TABLE old, new');
$gate->terminate;

# ---------- the relay is away, and its slot lost ----------

for my $skip (0, 1)
{
	attach();
	without_relay("SELECT mlcache.detach('a'); SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots",
		$skip ? 'relay-templates=skip' : ());
	$t->wait_armed;
	$t->wait_applied;
	is(keys_of('[ab]:*'), $skip ? 'a:1 a:2 a:3' : '',
		$skip ? 'what only Redis knows of stays where nobody asks it' : 'all is purged');
	is(keys_of('mlc:{a:*'), $skip ? 'mlc:{a:1} mlc:{a:2} mlc:{a:3}' : '', 'guards, too');
}

# ---------- the last rule ----------

for my $skip (1, 0)
{
	$t->clear_fault;
	attach();
	without_relay("SELECT mlcache.detach('a'), mlcache.detach('b')", $skip ? 'relay-last-rule=skip,farewell=skip' : ());
	$t->wait_for('the end of the slot', sub { $t->sql('SELECT count(*) FROM pg_replication_slots') eq '0' });
	is(keys_of('[ab]:*'), $skip ? 'a:1 a:2 a:3 b:1 b:2 b:3' : '',
		$skip ? 'what it had stays where the relay knows no server' : 'nothing stays when the last rule went');
	is($t->redis->command('FCALL', 'mlc_state', 0, $t->ns)->[4], $skip, $skip ? 'and is served' : 'and nobody is served');
}

$t->stop;
done_testing();
