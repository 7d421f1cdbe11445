# A rule follows its table's name: through swaps, drops, misfits and replayed migrations.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('follow', drops => 1, conf => "mlcache.delete_delays = ''\nmax_prepared_transactions = 2");
my $columns = '(id int PRIMARY KEY, price int)';
my $deleting = q{SELECT mlcache.attach('m.t', 'own:{id}', action => 'delete')};
my $storing = q{SELECT mlcache.attach('m.t', 't:{id}')};
my $away = 'ALTER TABLE m.t RENAME TO old';
my $in = 'ALTER TABLE m.new RENAME TO t';
my $swap = "BEGIN; $away; $in; COMMIT";
my $both = 'm.t own:{id}, m.t t:{id}';

sub table { return "CREATE TABLE $_[0] $columns; INSERT INTO $_[0] VALUES (1, $_[1])" }
sub rules { return $t->sql("SELECT string_agg(relation || ' ' || coalesce(key, tag), ', ' ORDER BY id) FROM mlcache.rules WHERE key IS DISTINCT FROM 'keep:{n}'") }
sub findings { return $t->sql("SELECT string_agg(subject, ' ' ORDER BY subject) FROM mlcache.health() WHERE finding IN ('rule lost in a migration', 'rule drifted')") }
sub price { return $t->sql("SELECT mlcache.get('t:1')::jsonb ->> 'price'") }

# Begins anew with these rules on m.t, whose price is 1.  That of m.new is 2.
sub start
{
	my (@rules) = @_;

	$t->apply('RESET ALL; SET client_min_messages = error; DROP SCHEMA IF EXISTS m, n, o CASCADE; DELETE FROM mlcache.attached_table WHERE table_name <> \'keep\'; CREATE SCHEMA m;'
		  . join ';', table('m.t', 1), table('m.new', 2), @rules);
	return;
}

# The keys are purged by the migration, and follow the changes of the new table.
sub follows
{
	my ($migration) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	start($deleting, $storing);
	price();
	$t->put('own:1');
	$t->apply($migration);
	my @seen = (rules(), findings(), $t->present('own:1'), price());

	$t->put('own:1');
	$t->apply('UPDATE m.t SET price = 3');
	return is(join('|', @seen, $t->present('own:1'), price()), "$both|||2||3", $migration);
}

$t->sql(<<'SQL');
CREATE ROLE app; CREATE ROLE other;
CREATE TABLE keep (n int PRIMARY KEY); SELECT mlcache.attach('keep', 'keep:{n}');
SQL
$t->wait_armed;

# ---------- the ways in which a name passes on ----------

follows($_)
  for $swap,
  "$away; $in",
  "BEGIN; $away; $in; DROP TABLE m.old; COMMIT",
  "$away; $in; ALTER TABLE m.old RENAME TO new",
  "BEGIN; DROP TABLE m.t; $in; COMMIT",
  "$away; DROP TABLE m.old; $in",
  "CREATE SCHEMA n; ALTER TABLE m.t SET SCHEMA n; $in",
  'CREATE SCHEMA n; ' . table('n.t', 2) . '; ALTER SCHEMA m RENAME TO o; ALTER SCHEMA n RENAME TO m',
  'DROP SCHEMA m CASCADE; CREATE SCHEMA m; ' . table('m.t', 2),
  "BEGIN; $away; CREATE TABLE m.t $columns PARTITION BY LIST (id); ALTER TABLE m.t ATTACH PARTITION m.new DEFAULT; COMMIT",
  "BEGIN; $away; $in; PREPARE TRANSACTION 'swap'; COMMIT PREPARED 'swap'",
  "SET session_replication_role = replica; ALTER EVENT TRIGGER mlcache_ddl DISABLE; $swap; ALTER EVENT TRIGGER mlcache_ddl ENABLE ALWAYS",
  "$away; ALTER TABLE m.old RENAME TO t; $swap";

# ---------- what leaves a rule where it is ----------

for my $case (
	[ $away, 'old', '' ],
	[ "$away; CREATE TEMP TABLE t $columns", 'old', '' ],
	[ "BEGIN; $away; $in; ROLLBACK; CREATE TABLE m.old $columns", 't', '' ],
	[ "$away; ALTER TABLE m.old RENAME TO t; CREATE TABLE m.old $columns", 't', 'own:{id} t:{id}' ],
	[ "$away; CREATE VIEW m.v AS TABLE m.old; CREATE VIEW m.t AS TABLE m.v", 'old', '' ],
	[ "$away; CREATE VIEW m.t AS TABLE m.new", 'old', 'own:{id} t:{id}' ],
	[ "$away; CREATE MATERIALIZED VIEW m.t AS TABLE m.old", 'old', 'own:{id} t:{id}' ],
	[ "ALTER TABLE m.new OWNER TO other; $swap", 'old', 'own:{id} t:{id}' ])
{
	my ($migration, $table, $findings) = @$case;

	start($deleting, $storing, $migration);
	is(rules() . '|' . findings(), "m.$table own:{id}, m.$table t:{id}|$findings", $migration);
}
$t->sql('ALTER TABLE m.t OWNER TO CURRENT_USER');
is(rules() . findings(), $both, '...until the table has the same owner');

start($storing, 'DROP TABLE m.t', 'ALTER TABLE m.new OWNER TO other', $in);
is(rules() . findings(), 't:{id}', "a dropped rule does not pass to another role's table either");
start(q{SELECT mlcache.attach('m.t', 't:{id}', merge => '{"price": "sum", "insert": true}')}, $swap);
is(rules() . '|' . findings(), 'm.old t:{id}|t:{id}', 'a rule that merges stays, and is reported');
start($deleting, q{SELECT mlcache.attach('m.new', 'own:{id}', action => 'delete')}, $swap, "CREATE TABLE m.new $columns");
is(rules(), 'm.old own:{id}, m.t own:{id}', 'a rule that was attached ahead of the swap does not return to the temporary name');

# ---------- a name that may only be used again ----------

start($deleting, $storing, $away, table('m.t', 2));
is(rules() . '|' . findings() . '|' . price(), 'm.old own:{id}, m.old t:{id}, m.t own:{id}|t:{id}|1',
	'if a later transaction creates a table of the old name, both tables delete keys, and a rule that stores stays with an alert');
$t->sql('DROP TABLE m.old');
is(rules() . '|' . findings() . '|' . price(), 'm.t t:{id}, m.t own:{id}||2', '...until the old table is dropped');

start($deleting, map { ("ALTER TABLE m.t RENAME TO old$_", table('m.t', 2)) } 1 .. 3);
is(rules() . findings(), 'm.old1 own:{id}, m.t own:{id}', 'a name that is used often gives one copy');

start($deleting, "SELECT mlcache.detach('m.t')", q{SELECT mlcache.attach('m.new', 'own:{id}', action => 'delete')}, $swap,
	'BEGIN; ALTER TABLE m.t RENAME TO new; ALTER TABLE m.old RENAME TO t; COMMIT');
is(findings(), 'own:{id}', 'a swap that is taken back does not leave the table without a rule in silence');

start($storing, $swap, "SELECT mlcache.detach('m.old')", q{SELECT mlcache.attach('m.old', 't:{id}')});
is(rules() . findings() . price(), 'm.old t:{id}1', 'a rule that has followed can be taken back');

# ---------- a table that does not fit ----------

start($deleting, $storing, 'ALTER TABLE m.new RENAME id TO sku');
price();
like($t->messages($swap), qr/\A(?!.*ERROR).*WARNING:  cache rule 't:\{id\}' does not fit the new table m.t: column "id"/s, 'a swap succeeds although the rule does not fit');
is(rules() . findings(), 'own:{id} t:{id}', '...and the rules are reported');
like($t->messages("SELECT mlcache.get('t:1')"), qr/ERROR:  no cache rule gives/, '...and reads fail');
is($t->messages('CREATE TABLE m.unrelated ()'), '', 'other DDL is not told');
like($t->messages('SELECT mlcache.repair_rules()'), qr/does not fit/, 'repair_rules() is');
$t->sql('ALTER TABLE m.t RENAME sku TO id');
is(rules() . findings() . price(), "${both}2", 'the rules take hold when the table fits');

for my $end ("SELECT mlcache.detach('m.t')", q{SELECT mlcache.apply_rules('[{"relation": "keep", "key": "keep:{n}"}]', prune => true)})
{
	start($deleting, $storing, 'DROP TABLE m.t', 'CREATE TABLE m.t ()', $end, 'ALTER TABLE m.t ADD id int');
	is(rules() . findings(), '', "a kept rule ends by $end");
}

start($storing, table('m.extra', 9), q{SELECT mlcache.attach('m.extra', 't:{id}')}, 'ALTER TABLE m.new RENAME id TO sku', $swap);
like($t->messages("SELECT mlcache.get('t:1')"), qr/ERROR:  the keys 't:\{id\}' have lost the rule/, 'a rule that shares the key does not load it meanwhile');
$t->sql('ALTER TABLE m.t RENAME sku TO id');
is(price(), 2, '...nor afterwards');

start(q{SELECT mlcache.attach('m.t', tag => 't:{price}')}, $storing, 'ALTER TABLE m.new RENAME price TO cost', $swap);
like($t->sql("SELECT mlcache.get('t:1')"), qr/"cost":2/, 'a tag that does not fit stops no read of a key that is spelled like it');

# ---------- broad templates ----------

my $widen = 'ALTER TABLE m.new ALTER id TYPE text';

start($deleting, $widen);
like($t->messages($swap), qr/does not fit.*must be confirmed/s, 'a rule does not become broad by following');
$t->put('own:login');
$t->apply('SELECT mlcache.repair_rules()');
is($t->present('own:login'), 'own:login', '...and deletes no other keys');
$t->sql("SET mlcache.confirm_template = 'own:{id}'; SELECT mlcache.repair_rules()");
$t->sql('DROP TABLE m.t; CREATE TABLE m.t (id text)');
is(rules(), 'm.t own:{id}', '...until it is confirmed, which lasts');

$t->unconfirm('own:{id}');
$t->put('own:1', 'own:login');
$t->apply("DROP TABLE m.t; CREATE TABLE m.t (id text PRIMARY KEY); INSERT INTO m.t VALUES ('1')");
is($t->present('own:1', 'own:login'), 'own:login', 'an unconfirmed rule follows without a purge');

start($deleting, $storing, $swap);
$t->put('own:login');
$t->apply('ALTER TABLE m.t ALTER id TYPE text');
is(rules() . '|' . findings() . '|' . $t->present('own:login'), 'm.t t:{id}|own:{id}|own:login',
	'a rule that has only followed refuses no migration, and does not become broad by it');
$t->sql('ALTER TABLE m.t DROP id; ALTER TABLE m.t ADD id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY');
is(rules() . findings(), $both, '...and returns when it fits');

start('ALTER TABLE m.t ALTER id TYPE text', "SET mlcache.confirm_template = 'own:{id}'", $deleting);
$t->unconfirm('own:{id}');
$t->put('own:login');
$t->apply("$away; CREATE TABLE m.t (id text PRIMARY KEY)");
is(rules() . findings() . $t->present('own:login'), 'm.old own:{id}own:{id}own:login', 'an unconfirmed rule is not copied');

# ---------- loaders, filters and strong rules ----------

start(<<'SQL');
GRANT ALL ON SCHEMA m TO app; ALTER TABLE m.t OWNER TO app; ALTER TABLE m.new OWNER TO app;
CREATE TABLE m.page (id int PRIMARY KEY); ALTER TABLE m.page OWNER TO app;
SELECT mlcache.attach('m.t', 'who:{id}', loader => 'SELECT current_user || price FROM t WHERE id = $1', filter => 'price > 0');
SELECT mlcache.attach('m.page', 'page:{id}', loader => 'SELECT price FROM t WHERE id = $1');
SELECT mlcache.attach('m.t', 'page:{id}');
SELECT mlcache.attach('m.t', tag => 'all')
SQL
$t->sql("$swap; DROP TABLE m.old");
is($t->sql("SELECT mlcache.get('who:1'), mlcache.get('page:1')") . findings(), 'app2|2', "loaders read the new table as its owner, also another table's");
is(rules(), 'm.t who:{id}, m.page page:{id}, m.t page:{id}, m.t all', '...and all rules keep their order');

start(q{SELECT mlcache.attach('m.t', 't:{id}', 'strong')}, $away);
$t->wait_for('a hit', sub { price(); $t->look_up('t:1') =~ /price/ });
$t->without_relay(sub {
	$t->sql($in);
	unlike($t->look_up('t:1'), qr/price/, 'a strong entry is gone with the commit, without the relay');
});

# ---------- a writer that overlaps the swap ----------

start($deleting, 'CREATE SCHEMA n', table('n.t', 2));
my ($writer, $migration) = map { $t->node->background_psql('postgres') } 1, 2;

$writer->query_safe('BEGIN; UPDATE n.t SET price = 3');
$migration->query_until(qr/sent/, "SET client_min_messages = error; BEGIN; ALTER SCHEMA m RENAME TO o; ALTER SCHEMA n RENAME TO m;\n\\echo sent\nCOMMIT;\n");
$t->wait_for('the commit to wait', sub { $t->sql("SELECT count(*) FROM pg_stat_activity WHERE query = 'COMMIT;' AND state = 'active' AND wait_event IS NOT NULL") });
$t->put('own:1');
$writer->query_safe('COMMIT');
$migration->query_safe('SELECT 1');
$t->is_soon(sub { $t->present('own:1') . rules() }, 'm.t own:{id}', 'swapped schemas wait for the writers of the new table');
$_->quit for $writer, $migration;

# ---------- migrations that move the rule themselves ----------

my $ttl = 'SELECT string_agg(concat_ws(\' \', relation, key, ttl), \', \') FROM mlcache.rules WHERE key ~ \'^t:\'';
my $again = q{SELECT mlcache.attach('m.t', 't:{id}', ttl => '1 h')};
my $detach = "SELECT mlcache.detach('m.old')";

for my $steps ([ $swap, $detach, $again ], [ $swap, $again, $detach ], ["BEGIN; $away; $in; $again; COMMIT"],
	[ $swap, q{CALL mlcache.deploy_rules('[{"relation": "m.t", "key": "t:{id}", "ttl": "1 h"}]')} ])
{
	start($storing, @$steps);
	is($t->sql($ttl) . findings(), 'm.t t:{id} 01:00:00', join '; ', @$steps);
	like($t->messages($again), qr/already has the cache rule/, '...and that rule is not replaced again');
}
for my $other (q{SELECT mlcache.attach('m.t', 't:{price}')}, q{SELECT mlcache.apply_rules('[{"relation": "m.t", "key": "t:{price}"}]')},
	q{SELECT mlcache.attach_query('t:{price}', 'SELECT * FROM m.t WHERE price = {price}')})
{
	start($storing, $swap, $other);
	is($t->sql("SELECT string_agg(key, ' ') FROM mlcache.rules WHERE key ~ '^t:'"), 't:{price}', "a rule that has followed is replaced by $other");
}

# ---------- alerts ----------

sub alerts
{
	my ($key, $name) = @_;

	return $t->ok_soon(sub { $t->count_log(qr/mlcache alert(?=.*rule lost in a migration).*\Q$key\E/, 0) }, $name);
}

start(q{SELECT mlcache.attach('m.t', 'last:{id}')}, 'DROP TABLE m.t, keep');
$t->wait_for('the workers to end', sub { !$t->sql("SELECT count(*) FROM pg_stat_activity WHERE backend_type IN ('mlcache relay', 'mlcache monitor')") });
$t->sql('CREATE TABLE m.t ()');
alerts('last:{id}', 'a misfit raises an alert, also in a database without rules');

# The last release notes no owner for the name that a table leaves.
$t->sql(<<"SQL");
DROP EXTENSION mlcache CASCADE;
CREATE EXTENSION mlcache VERSION '1.11';
SELECT mlcache.attach('m.new', 'early:{id}', action => 'delete');
ALTER TABLE m.new RENAME TO old; CREATE TABLE m.new $columns;
UPDATE mlcache.attached_table SET owner = NULL;
ALTER EXTENSION mlcache UPDATE;
SQL
is(rules(), 'm.old early:{id}', 'the update moves no rule that is lost already');
alerts('early:{id}', '...but it is an alert');

$t->stop;

done_testing();
