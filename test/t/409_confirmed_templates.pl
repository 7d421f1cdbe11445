# A broad template must be confirmed, and a rule that stores values is refused beside the application's keys.
# A rule that an older release has left unconfirmed is never purged whole.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use JSON::PP;
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('templates', conf => "mlcache.delete_delays = '1ms'");
my $redis = $t->redis;
my $broad = qr/ERROR: .*key template '.*' must be confirmed/;
my $taken = qr/ERROR: .*has keys like '.*' that mlcache has not stored/;
my $no_error = qr/\A(?!.*ERROR)/s;

$t->sql(<<'SQL');
CREATE ROLE app;
GRANT USAGE ON FOREIGN SERVER redis TO app;
CREATE TABLE member (id int PRIMARY KEY, name text UNIQUE, team int, uid uuid UNIQUE, city text);
CREATE TABLE team (id int PRIMARY KEY, title text);
CREATE TABLE setting (n int);
INSERT INTO member SELECT n, 'ann' || n, n, gen_random_uuid() FROM generate_series(1, 3) n;
INSERT INTO team VALUES (1, 'red'), (2, 'blue');
ALTER TABLE member OWNER TO app;
SELECT mlcache.attach('team', 'anchor:{id}');
SQL

sub tried { return $t->messages("BEGIN; $_[0]; ROLLBACK") }
sub attach { return "SELECT mlcache.attach('member', '$_[0]', action => '" . ($_[1] // 'delete') . "')" }
sub query { return "SELECT mlcache.attach_query('$_[0]', \$q\$$_[1]\$q\$, '" . ($_[2] // 'delete') . "')" }
sub confirm { return "SET mlcache.confirm_template = '$_[0]'" }
sub rules { return $t->sql("SELECT string_agg(key, ' ' ORDER BY key) FROM mlcache.rules WHERE key <> 'anchor:{id}'") }
sub file { return '$f$' . encode_json([ { relation => 'team', key => 'anchor:{id}' }, @_ ]) . '$f$' }
sub entry { return { relation => 'member', key => shift, @_ } }

sub clear
{
	$t->sql('CALL mlcache.deploy_rules(' . file() . ', prune => true)');
	return $t->quiesce;
}

# The statement at the end of an error's hint.
sub cure { return ($_[0] =~ /run this first: (SET .*?';)/s)[0] // die "no statement in: $_[0]" }

# ---------- which templates are broad ----------

like(tried(attach(@$_)), $broad, "refused: @$_")
  for [ 'user:{name}', 'delete' ], [ '{name}:card', 'delete' ], [ 'user_{name}', 'invalidate' ], [ 'user-{name}:card', 'update' ],
  [ 'user:{id}.{name}', 'invalidate' ];
like(tried(attach(@$_)), $no_error, "taken: @$_")
  for [ 'user_{id}', 'delete' ], [ 'user:{uid}:{en|de}', 'delete' ], [ 'members', 'delete' ], [ 'user:{name}', 'invalidate' ],
  [ 'user/{name}_card', 'update' ];
like(tried("SELECT mlcache.attach('member', tag => 'user_{name}')"), $no_error, 'a tag takes no keys');
like(tried(query('search/{rest}', 'SELECT {rest}::text FROM member')), $broad, 'a prefix is broad');
like(tried(query('of_{n}', 'SELECT * FROM member WHERE name = {n}', 'invalidate')), $broad, 'so is a query with a text');
like(tried(query('of:{n}', 'SELECT m.id FROM member m JOIN team t ON t.id = m.team WHERE t.title = {n}', 'invalidate')),
	$no_error, "a query's own sources need no confirmation");

my $two = attach('a:{name}') . '; ' . attach('b:{name}');

like(tried(confirm('a:{name}') . "; $two"), qr/'b:\{name\}' must be/, 'a confirmation is of one template');
like(tried(cure(tried(confirm('a:{name}') . "; $two")) . $two), $no_error, "...and the hint's statement keeps it");
like(tried(confirm("\r\n\ta:{name}\r\n  b:{name} \r\n") . "; $two"), $no_error, 'lines may be indented, and end as on Windows');
like(tried(confirm("xa:{name}\na:{name}x") . '; ' . attach('a:{name}')), $broad, 'a part of a line confirms nothing');

for ([ attach('user:{name}', 'invalidate'), "alter_rule('member', 'user:{name}', action => 'delete')" ],
	[ confirm('user_{name}') . '; ' . attach('user_{name}', 'update') . '; RESET ALL', "alter_rule('member', 'user_{name}', action => 'delete')" ],
	[ query('of:{n}', 'SELECT * FROM member WHERE id = {n}'), "alter_query('of:{n}', 'SELECT * FROM member WHERE name = {n}')" ])
{
	my ($attach, $alter) = @$_;
	my $said = tried("$attach; SELECT mlcache.$alter");

	like($said, $broad, "refused: $alter");
	like(tried("$attach; " . cure($said) . "SELECT mlcache.$alter"), $no_error, '...until it is confirmed');
}

# ---------- migrations ----------

my $replace = 'ALTER TABLE member DROP %1$s; ALTER TABLE member ADD %1$s text';
my $swap = 'ALTER TABLE member ADD new text; ALTER TABLE member RENAME %1$s TO old; ALTER TABLE member RENAME new TO %1$s';
my $rebuild = 'ALTER TABLE member RENAME TO former; CREATE TABLE member (id int, name text, team text)';

for ([ attach('user:{team}'), 'ALTER TABLE member ALTER team TYPE text', sprintf($replace, 'team'), sprintf($swap, 'team') ],
	[ attach('user:{id}:{en|de}'), 'ALTER TABLE member ADD "en|de" text' ],
	[ query('of:{n}', 'SELECT id FROM member WHERE team = {n}'), 'ALTER TABLE member ALTER team TYPE text', sprintf($replace, 'team'), $rebuild ])
{
	my ($attach, @migrations) = @$_;

	for my $migration (@migrations)
	{
		my $said = tried("$attach; $migration");

		like($said, $broad, "refused: $migration");
		like(tried("$attach; " . cure($said) . $migration), $no_error, '...until it is confirmed');
	}
}
like(tried(attach('user:{team}', 'delete') . '; ALTER TABLE member ALTER team TYPE bigint'), $no_error, 'a wider number needs nothing');
like(tried(attach('user:{id}', 'invalidate') . '; ALTER TABLE member ALTER id TYPE text'), $no_error, 'nor does a text that is escaped');

# The monitor has no confirmation.
my $locker = $t->node->background_psql('postgres');
my $joined = 'SELECT w.* FROM w JOIN setting ON n = w.id WHERE w.k = {k}';

$t->messages('CREATE VIEW w AS SELECT id, id AS k FROM team; ' . query('w:{k}', $joined) . '; ALTER VIEW w RENAME TO w0');
$locker->query_safe('BEGIN; LOCK setting');
like($t->messages('CREATE VIEW w AS SELECT id, title AS k FROM team'), qr/background worker/, 'a migration leaves a query to the monitor');
$locker->quit;
$t->is_soon('SELECT drift FROM mlcache.document', "key template 'w:{k}' must be confirmed", '...which does not make it broad');
like(tried('CREATE TABLE w1 (); CREATE FUNCTION f() RETURNS int RETURN 1; ALTER TABLE setting ADD m int; SELECT mlcache.repair_rules()'),
	$no_error, '...and the query holds up no other DDL');
$t->messages(confirm('w:{k}') . "; SELECT mlcache.alter_query('w:{k}', '$joined')");
is($t->sql('SELECT drift IS NULL FROM mlcache.document'), 't', '...until it is confirmed');
clear();

$t->sql(confirm("user:{name}\nof:{n}") . '; ' . attach('user:{name}') . '; ' . query('of:{n}', 'SELECT id FROM member WHERE name = {n}'));
like(tried($_), $no_error, "a rule that is broad already goes on: $_")
  for 'ALTER TABLE member ALTER name TYPE varchar(40)', 'ALTER TABLE member RENAME name TO title', sprintf($replace, 'name'),
  sprintf($swap, 'name'), "SELECT mlcache.alter_rule('member', 'user:{name}', columns => '{team}')",
  "SELECT mlcache.alter_query('of:{n}', 'SELECT team FROM member WHERE name = {n}')",
  'SELECT mlcache.apply_rules(' . file(entry('user:{name}', action => 'delete', columns => ['team'])) . ')';

my $export = $t->sql('SELECT mlcache.export_rules()');

is(join(' ', map { $_->{key} } grep { $_->{confirmed} } @{ decode_json($export) }), 'user:{name} of:{n}', 'an export confirms the broad templates');
clear();
$t->sql("CALL mlcache.deploy_rules(\$f\$$export\$f\$)");
is(rules(), 'of:{n} user:{name}', '...so it can be deployed again');
clear();

# ---------- the application's own keys ----------

my @baskets = map { "cart:$_" } 4711000001, 4711000002;

$t->sql('ALTER TABLE member ALTER id TYPE bigint');
$redis->command('HSET', $_, apples => 3) for @baskets;

my $said = tried(attach('cart:{id}', 'invalidate'));

like($said, qr/$taken.*such as "cart:47110\.\.\."\..*action => 'delete'/s, 'a rule that stores values is refused beside them');
unlike($said, qr/471100/, '...and shows only how they begin');
unlike(tried('SET ROLE app; ' . attach('cart:{id}', 'invalidate')), qr/\A(?!.*$taken)|cart:4/s, '...but not to a role that preview() keeps them from');
$t->put('s:SECRET12:and_a_long_suffix');
like(tried(attach('s:{name}:and_a_long_suffix', 'invalidate')), qr/"s:SECR\.\.\."/, '...and half of a short token');
like(tried(query('cart:{n}', 'SELECT * FROM member WHERE id = {n}', 'refresh')), $taken, 'so is a query');
like(tried(cure($said) . attach('cart:{id}', 'invalidate')), $no_error, 'a confirmation gives them up');
like($t->messages("SET mlcache.fault_points = 'preview-scanned=error'; BEGIN; " . attach('cart:{id}', 'invalidate') . '; ROLLBACK'),
	qr/\A(?!.*ERROR).*WARNING:  could not check the keys/s, 'a look that fails passes, and says so');

# Each file has a good entry first.
for ([ entry('user:{name}', action => 'delete'), $broad ], [ entry('cart:{id}'), $taken ])
{
	my ($entry, $error) = @$_;
	my $file = file(entry('good:{id}'), $entry);

	like($t->messages($_), qr/(?=.*entry 3)(?=.*"confirmed": true)$error/s, "refused: $entry->{key} in " . (/(\w+_rules)/)[0])
	  for "SELECT mlcache.apply_rules($file, dry_run => true)", "CALL mlcache.deploy_rules($file)";
	is(rules(), '', '...before any change');
	like(tried('SELECT mlcache.apply_rules(' . file({ %$entry, confirmed => JSON::PP::true }) . ')'), $no_error, '...unless the entry has the word');
}
$t->quiesce;
is($t->present(@baskets), join(',', @baskets), 'all that has cost no key');

$t->apply(attach('cart:{id}'));
is($t->present(@baskets), '', 'under the action delete Redis has no say, and the first purge takes all');

# The old rule is gone by the time that the new one is attached, but its keys are not.
$t->quiesce;
$t->put('cart:1');
like($t->messages('CALL mlcache.deploy_rules(' . file({ relation => 'team', key => 'cart:{id}' }) . ', prune => true)'), $no_error,
	'a deploy takes over the keys of a rule that it replaces');
$t->quiesce;
$t->wait_for('an entry', sub { $t->sql("SELECT mlcache.get('cart:1')"); $t->present('cart:1') });
like(tried("SELECT mlcache.detach('team', 'cart:{id}'); " . attach('cart:{id}', 'invalidate')), $no_error,
	'entries that mlcache has stored are no obstacle');
clear();

# ---------- rules of older releases ----------

my @logins = ('session:101', 'session:102', 'list:77:1');
my $all = join ',', @logins;
my $list = 'SELECT * FROM member WHERE team = {t} ORDER BY id LIMIT 20 OFFSET 20 * {n}';

sub findings { return $t->sql("SELECT string_agg(subject || ' ' || severity, ',' ORDER BY subject) FROM mlcache.health() WHERE finding = 'rule not confirmed'") }

sub logins
{
	$t->quiesce;
	return $t->present(@logins);
}

$t->messages(confirm("search/{rest}\nnick:{name}") . ';' . join '; ', attach('session:{id}'), attach('nick:{name}'),
	query('list:{t}:{n}', $list), query('search/{rest}', 'SELECT {rest}::text FROM member'));
$t->quiesce;
$t->without_relay("INSERT INTO mlcache.held_rule SELECT id, 'other', 'Old.' FROM mlcache.rules WHERE key <> 'anchor:{id}'");
$t->quiesce;
$t->put(@logins, qw(session:1 list:1:1 search/ann));
is(findings(), 'list:{t}:{n} critical,nick:{name} critical,session:{id} critical', 'unconfirmed rules are critical, but a prefix counts as confirmed');
$t->apply('UPDATE member SET uid = NULL WHERE id = 1');
is($t->present(qw(session:1 list:1:1 search/ann)), '', 'a changed row deletes its key, its part and the prefix');
is(logins(), $all, '...and no login');
unlike($t->sql('SELECT mlcache.export_rules()'), qr/"nick:\{name\}"[^}]*confirmed/, 'an export does not confirm such a rule');

is($t->sql("BEGIN; UPDATE mlcache.held_rule SET server = 'redis'; ALTER SERVER redis RENAME TO cache; SELECT DISTINCT server FROM mlcache.held_rule; ROLLBACK"),
	'cache', 'the rows that the update reads follow a renamed server');

my $refusal = qr/ERROR: .*since it is not confirmed.*mlcache\.confirm\(/s;

like(tried("SELECT mlcache.$_"), $refusal, "refused: $_")
  for "audit('member', repair => true)", "alter_rule('member', 'session:{id}', action => 'invalidate')",
  'apply_rules(' . file({ relation => 'team', key => 'session:{id}', action => 'delete' }) . ', prune => true)',
  'apply_rules(' . file(entry('session:{id}')) . ', dry_run => true)', "alter_query('list:{t}:{n}', 'SELECT {t}::int, {n}::int AS n FROM setting')";

# The scan for a part is cut off, and the next relay knows at most its template.
sub restart_in_scan
{
	my ($before, $meanwhile, @faults) = @_;

	$t->set_relay_fault('void-step=skip');
	$t->put('session:2');
	$t->sql("$before; UPDATE member SET city = random() WHERE id = 2");
	$t->wait_for('the commit', sub { !$t->present('session:2') });
	$t->set_conf('mlcache.relay_enabled = off');
	$t->wait_for('the relay to end', sub { $t->relay_pid eq '' });
	$t->sql($meanwhile);
	$t->set_fault(@faults);
	return $t->running_relay;
}

# An older release has left the floor of such a scan in Redis.
my @old_scan = map { s/LIST/FROM mlcache.rules WHERE key = 'list:{t}:{n}'/r }
  'DELETE FROM mlcache.held_rule WHERE rule IN (SELECT id LIST)', "INSERT INTO mlcache.held_rule SELECT id, 'other', 'Old.' LIST";

my %events = (
	'TRUNCATE' => sub { $t->sql("TRUNCATE member; INSERT INTO member (id, team) VALUES (1, 1), (2, 2)") },
	'a new column' => sub { $t->sql('ALTER TABLE member ADD zip text') },
	'a migration that breaks the query' => sub { $t->messages("ALTER TABLE member $_; UPDATE member SET city = 'Bonn'") for 'DROP team', 'ADD team int DEFAULT 2' },
	'alter_rule' => sub { $t->sql("SELECT mlcache.alter_rule('member', 'session:{id}', columns => '{city}')") },
	'FUNCTION FLUSH and a lost state' => sub { $t->without_relay(sub { $redis->command($_->@*) for [qw(FUNCTION FLUSH)], [ 'DEL', 'mlc:state:' . $t->ns ] }) },
	'a lost slot' => sub { $t->without_relay('SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots') },
	'a restart during a scan' => sub { restart_in_scan(@old_scan) });

for my $event (sort keys %events)
{
	$events{$event}->();
	is(logins(), $all, "the logins outlast $event");
}
restart_in_scan(@old_scan, 'void-held=skip');
is(logins(), 'session:101,session:102', 'without its safeguard that scan takes all keys');
$t->set_relay_fault;
$t->put(@logins);

# The stopgap of this migration would have the reach "all", since another session keeps it from following the new table.
$t->sql(qq{CREATE VIEW roster AS SELECT id, team FROM member; ALTER VIEW roster OWNER TO app; ALTER TABLE team OWNER TO app;
	SELECT mlcache.alter_query('list:{t}:{n}', '} . ($list =~ s/member/roster/r) . q{')});

my $writer = $t->node->background_psql('postgres');

$writer->query_safe("BEGIN; UPDATE team SET title = 'green' WHERE id = 1");
like($t->messages('CREATE OR REPLACE VIEW roster AS SELECT m.id, m.team FROM member m JOIN team t ON t.id = m.team'), qr/background worker/,
	'a migration leaves the query to the monitor');
$writer->query_safe('COMMIT');
$writer->quit;
is(logins(), $all, '...which costs no login');

like($t->messages("CREATE ROLE stranger; SET ROLE stranger; SELECT mlcache.confirm('session:{id}')"), qr/must be owner/, 'only its owner confirms a rule');
restart_in_scan('', "SELECT mlcache.detach_query('list:{t}:{n}')");
is(logins(), $all, 'a detach purges nothing, even during a scan');
$t->sql('SELECT mlcache.apply_rules(' . file(entry('nick:{name}', action => 'delete', confirmed => JSON::PP::true)) . ')');
is(findings(), 'session:{id} critical', 'the word in a file confirms a rule');
$t->advice_ends('rule not confirmed', qr/(SELECT mlcache\.confirm\(.*\));/);
is(logins(), 'list:77:1', 'a confirmed rule is purged');
$t->stop;

done_testing();
