# An application's keys under a rule that lacks the action "delete", keys that are hashes, and queries that lack a column.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcJob;
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('application_keys', conf => "mlcache.delete_delays = ''");

sub warnings_of
{
	my ($call, $broad) = @_;
	my $confirm = $broad ? "SET mlcache.confirm_template = '$broad';" : '';

	return $t->messages("SET client_min_messages = warning; $confirm BEGIN; SELECT mlcache.$call; ROLLBACK");
}

$t->apply(<<'SQL');
CREATE TABLE city (id int PRIMARY KEY, name text, code uuid DEFAULT gen_random_uuid(), founded date);
CREATE TABLE street (id int, name text);
INSERT INTO city VALUES (1, 'New York'), (2, 'Rome');
SELECT mlcache.attach('city', 'ours:{id}')
SQL

# ---------- the action is left out ----------

$t->put('id:1', 'name:New York');
like(warnings_of($_), qr/ERROR.*has not stored.*action => 'delete'/s, "refused: $_")
  for "attach('city', 'id:{id}')", "attach_query('id:{n}', 'SELECT name FROM city WHERE id = {n}')",
  q{apply_rules('[{"relation": "city", "key": "id:{id}"}]')};
like(warnings_of("attach('city', 'name:{name}')"), qr/ERROR.*has not stored.*action => 'delete'/s,
	"so it is beside a row's key that the action would spell otherwise");
$t->apply("SELECT mlcache.get('ours:1'); SELECT mlcache.set('free:Rome', 'x'), mlcache.set('free:New York', 'x')");
is(warnings_of($_), '', "no message: $_")
  for "attach('city', 'id:{id}', action => 'delete')", "attach('city', 'new:{id}')", "attach('street', 'ours:{id}')",
  "attach('city', 'free:{name}')";

# ---------- keys go during the sample ----------

# Runs the code between the call's scan and its look at the guards, and returns what the call has logged.
sub log_of_sample
{
	my ($call, $code) = @_;
	my $holder = $t->hold('preview-scanned');
	my $caller = MlcJob->new($t);
	my $position = $t->log_position;

	$caller->submit("SET mlcache.fault_points = 'preview-scanned=wait'; SELECT mlcache.$call");
	$t->wait_held('preview-scanned');
	$code->();
	$holder->quit;
	$caller->finish;
	return PostgreSQL::Test::Utils::slurp_file($t->node->logfile, $position);
}

$t->sql("SELECT mlcache.get('ours:1')");
$t->set_relay_fault;
my $relay_holder = $t->hold('relay-turn');
$t->wait_held('relay-turn');
$t->sql("SELECT mlcache.detach('city')");
is($t->present('ours:1'), 'ours:1', 'an entry waits for the purge of its detached rule');
my $purge = sub {
	$relay_holder->quit;
	$t->wait_for('the purge', sub { !$t->present('ours:1') });
};
unlike(log_of_sample("attach('city', 'ours:{id}')", $purge), qr/WARNING|ERROR/, "...and is not taken for an application's when it goes");

# ---------- hashes ----------

for my $hash ("md5(id || ':' || name)", 'md5(name || code)', "encode(sha256(convert_to(name || '/' || id, 'UTF8')), 'hex')")
{
	my $keys = "SELECT 'hash:' || $hash FROM city ORDER BY id";
	my $update = "UPDATE city SET name = name || '!' WHERE id = 1";
	my ($old, $other) = split /\n/, $t->sql($keys);
	my ($new) = split /\n/, $t->sql("BEGIN; $update; $keys; ROLLBACK");

	$t->apply("SET mlcache.confirm_template = 'hash:{h}';"
		  . " SELECT mlcache.attach_query('hash:{h}', \$\$SELECT * FROM city WHERE $hash = {h}\$\$, 'delete')");
	$t->put($old, $new, $other);
	$t->apply($update);
	is($t->present($old, $new, $other), $other, "only the row's old and new key go: $hash");
	$t->apply("SELECT mlcache.detach_query('hash:{h}')");
}
for (
	[ '{h}', "WHERE md5(concat_ws(':', id, name)) = {h}", 'is not strict' ],
	[ '{h}', 'WHERE {h} = md5(name || founded)', 'not immutable' ],
	[ '{n}:{h}', 'WHERE id = {n} AND md5(name || founded) = {h}', 'not immutable' ],
	[ '{h}', 'JOIN street USING (id) WHERE md5(city.name || street.name) = {h}', 'several tables' ])
{
	my ($key, $rest, $cause) = @$_;

	like(warnings_of("attach_query('hash:$key', \$\$SELECT id FROM city $rest\$\$, 'delete')", "hash:$key"),
		qr/WARNING.*\nDETAIL.*the expression for \{h\} .*$cause/, "the cause is named: $rest");
}

# ---------- the query lacks a column that the application reads ----------

sub is_deleted_by
{
	my ($change) = @_;

	$t->quiesce;
	$t->put('note:1', 'note:2');
	$t->apply($change);
	return $t->present('note:1', 'note:2') eq 'note:2' ? 1 : $t->present('note:1', 'note:2') eq 'note:1,note:2' ? 0 : 'purged';
}

sub restored_columns
{
	my ($option) = @_;
	my ($dump) = PostgreSQL::Test::Utils::run_command([ 'pg_dump', $option, $t->node->connstr('postgres') ]);

	$t->sql('CREATE DATABASE restored');
	$t->node->safe_psql('restored', $dump);
	$t->node->safe_psql('restored', 'SELECT mlcache.repair_rules()');
	my $columns = $t->node->safe_psql('restored', "SELECT coalesce(columns::text, 'all') FROM mlcache.document_sources");

	$t->sql_patiently('DROP DATABASE restored');
	return $columns;
}

my $unread = 'UPDATE note SET unread = unread + 1 WHERE id = 1';
my $copy = q{'note:{id}', 'SELECT body FROM note WHERE id = {id}'};
my $file = q{'[{"key": "note:{id}", "query": "SELECT body FROM note WHERE id = {id}", "action": "delete"}]'};

$t->sql(<<'SQL');
CREATE TABLE note (id int PRIMARY KEY, body text, unread int DEFAULT 0, city int DEFAULT 1, is_public bool DEFAULT true);
INSERT INTO note (id, city) VALUES (1, 1), (2, 2)
SQL
for ([ 1, 'by default', "attach_query($copy, 'delete')" ],
	[ 1, 'from a file', "apply_rules($file)" ],
	[ 1, 'where the key needs a trigger', q{attach_query('note:{c}', 'SELECT body FROM note WHERE city = {c}', 'delete', capture => 'wal')} ],
	[ 1, 'in a joined table', q{attach_query('note:{c}', 'SELECT body FROM city JOIN note ON note.id = city.id + 0 WHERE city.id = {c}', 'delete')} ],
	[ 1, 'after a change of the action', "attach_query($copy); SELECT mlcache.alter_query('note:{id}', action => 'delete')" ],
	[ 0, 'with the trigger', "attach_query($copy, 'delete', capture => 'trigger')" ],
	[ 0, 'after a change to the trigger', "attach_query($copy, 'delete'); SELECT mlcache.alter_query('note:{id}', capture => 'trigger')" ],
	[ 1, 'after a change back', "attach_query($copy, 'delete', capture => 'trigger'); SELECT mlcache.apply_rules($file)" ],
	[ 0, 'in a row that the query leaves out', q{attach_query('note:{id}', 'SELECT body FROM note WHERE id = {id} AND NOT is_public', 'delete')} ])
{
	my ($counts, $name, $call) = @$_;

	# These keys would refuse a query that stores values.
	$t->redis->command('DEL', 'note:1', 'note:2');
	$t->sql("SELECT mlcache.apply_rules('[]', prune => true); SELECT mlcache.$call");
	is(is_deleted_by($unread), $counts, 'an unread column ' . ($counts ? 'counts' : 'does not count') . " $name");
}

# Without its capture, a query with the trigger is stored as 1.9 stored it by default.
my $as_in_1_9 = "attach_query($copy, 'delete', capture => 'trigger'); UPDATE mlcache.document SET capture = NULL";

for ([ 'new', 'a new query', "attach_query($copy, 'delete')" ], [ 'old', 'a query of 1.9', $as_in_1_9 ])
{
	my ($column, $name, $call) = @$_;

	$t->sql("SELECT mlcache.apply_rules('[]', prune => true); SELECT mlcache.$call");
	is($t->sql("SELECT change FROM mlcache.apply_rules($file)"), 'keep', "an unchanged file keeps $name");
	$t->sql("ALTER TABLE note ADD added_$column int; SELECT mlcache.repair_rules()");
	is(is_deleted_by($unread), 1, '...and after a migration all columns count');
	is(restored_columns($_), 'all', "...also in a restore of pg_dump $_") for '--format=plain', '--schema-only';
}

# New sources purge a query, unless it is unconfirmed.
my @logins = map { "note:$_" } 901 .. 905;

$t->sql("SELECT mlcache.attach('city', 'ours:{id}'); SELECT mlcache.detach_query('note:{id}')");
$t->sql("SELECT mlcache.$as_in_1_9");
$t->unconfirm('note:{id}');
$t->put(@logins);
is(is_deleted_by($unread), 0, 'an unconfirmed query of 1.9 has its list of columns');
$t->sql('SELECT mlcache.repair_rules()');
is(is_deleted_by($unread), 1, '...until the repair of an update gives it all columns');
is($t->present(@logins), join(',', @logins), '...which leaves its logins');

$t->stop;
done_testing();
