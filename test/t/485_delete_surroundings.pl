# The action "delete" under row security, beside other databases, and after migrations.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcJob;
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('surroundings', conf => "mlcache.delete_delays = ''");
my $url = 'unix://' . $t->redis->socket;

sub survivors
{
	my ($sql, @keys) = @_;

	$t->apply("SELECT mlcache.invalidate('fence')");
	$t->put(@keys);
	$t->apply($sql);
	return $t->present(@keys);
}

sub severity
{
	my ($finding) = @_;

	return $t->sql("SELECT severity FROM mlcache.health() WHERE finding ~ '$finding'");
}

# ---------- other databases ----------

my $users = "CREATE TABLE users (id int PRIMARY KEY); SELECT mlcache.attach('users', 'user:{id}', action => 'delete')";
my $setup = "CREATE EXTENSION mlcache; CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url', $MlcWait::TIMEOUTS)";
my $refused = "SELECT count(*) FROM mlcache.health() WHERE finding = 'Redis used by another database'";

sub in_other { return ($t->node->psql('other', shift))[1] }

$t->apply($users);
$t->sql('CREATE DATABASE other');
$t->put('user:1');
in_other("$setup; $users; SELECT mlcache.wait_applied(mlcache.last_commit_version(), '$MlcWait::PATIENCE s')");
is($t->present('user:1'), '', 'a second shard purges the template');
$t->put('user:2');
in_other('INSERT INTO users VALUES (2)');
$t->is_soon(sub { $t->present('user:2') }, '', '...and deletes its keys');
is(survivors('INSERT INTO users VALUES (1)', 'user:1'), '', '...as does the first');
$t->apply("SELECT mlcache.attach('users', 'row:a:{id}')");
$t->put('row:a:1');
in_other("CREATE TABLE w (s text); SET mlcache.confirm_template = 'row:{s}';"
	  . " SELECT mlcache.attach('w', 'row:{s}', action => 'delete')");
$t->is_soon(sub { in_other($refused) . $t->present('row:a:1') }, '1row:a:1', "another's stored entries are not taken");
$t->apply("DROP DATABASE other; SELECT mlcache.detach('users', 'row:a:{id}')");

for my $option ('--no-owner', '--schema-only')
{
	my ($dump) = PostgreSQL::Test::Utils::run_command([ 'pg_dump', $option, $t->node->connstr('postgres') ]);

	# This key has no row.  That of a restored row goes if the copy's relay has started by then.
	$t->put('user:3');
	$t->sql('CREATE DATABASE other');
	in_other($dump =~ s/namespace '/namespace 'copy/r);
	$t->is_soon(sub { in_other($refused) . $t->present('user:3') }, '1user:3', "a copy purges nothing: $option");
	$t->sql('DROP DATABASE other');
}

$t->redis->command(qw(CONFIG SET maxmemory-policy allkeys-lru));
is(severity('evict'), 'info', 'an application may let Redis evict any key');

# Stores 3 MB under the prefix, as far as Redis takes them.
sub overfill
{
	my ($prefix, @options) = @_;

	return grep { !eval { $t->redis->command('SET', "$prefix:$_", 'x' x 10_000, @options) eq 'OK' } } 1 .. 300;
}

$t->redis->command(qw(CONFIG SET maxmemory), $t->redis->info('memory', 'used_memory') + 2_000_000);
for my $policy (qw(volatile-ttl allkeys-lru))
{
	$t->redis->command(qw(CONFIG SET maxmemory-policy), $policy);
	is(overfill($policy, EX => 3600) . severity('Redis memory'), '0', "a Redis that is full and evicts by $policy is no finding");
}
is($t->sql("BEGIN; CREATE TABLE watched (id int PRIMARY KEY); SELECT FROM mlcache.watch('watched');"
	  . " SELECT count(*) FROM mlcache.health() WHERE finding = 'Redis memory'; ROLLBACK") =~ s/\s//gr, 0, '...nor beside a watched table');
$t->redis->command(qw(CONFIG SET maxmemory-policy volatile-ttl));
$t->ok_soon(sub { overfill('lasting') && severity('Redis memory') eq 'warning' }, '...until it refuses writes');
$t->redis->command(qw(CONFIG SET maxmemory 0));

# ---------- row security ----------

$t->apply(<<'SQL');
CREATE ROLE app; CREATE ROLE reader IN ROLE mlcache_admin;
GRANT CREATE ON SCHEMA public TO app; GRANT USAGE ON FOREIGN SERVER redis TO app; GRANT mlcache_admin TO app;
SET ROLE app;
CREATE TABLE team (id int PRIMARY KEY, name text); CREATE TABLE member (team_id int);
INSERT INTO team VALUES (1, 'secret'), (2, 'other');
GRANT SELECT ON team, member TO reader;
ALTER TABLE team ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
SET mlcache.confirm_template = E'team:{name}\nsize:{n}';
SELECT mlcache.attach('team', 'team:{name}', action => 'delete');
SELECT mlcache.attach_query('size:{n}', 'SELECT count(*) FROM team JOIN member ON team_id = id WHERE name = {n}', 'delete');
ALTER TABLE member ENABLE ROW LEVEL SECURITY
SQL
is(survivors('UPDATE team SET id = 2 WHERE id = 2', 'team:secret', 'team:other'), 'team:secret', 'a hidden row deletes its key');
is(survivors('INSERT INTO member VALUES (1)', 'size:secret', 'size:other'), 'size:other', 'a way back finds it');
like($t->messages("SET ROLE reader; SELECT mlcache.get('$_')"), qr/permission denied/, "get hides $_")
  for 'team:secret', 'size:secret';
is($t->sql("SET ROLE app; SELECT without_row, examples, examples_without_row, nearest FROM mlcache.preview('team', '$_->[0]')"),
	$_->[1], "preview names no key: $_->[0]")
  for [ 'team:{name}', '|{}||' ], [ 'team:{id}', '0|{}||' ];
like($t->messages("SET ROLE reader; SELECT mlcache.audit('team')"), qr/is not audited/, 'nor does an audit');
is($t->sql("SELECT count(*) FROM mlcache.audit('team')"), 0, '...which takes no hidden row for a missing one');
like($t->messages("BEGIN; GRANT SELECT ON users TO reader; GRANT USAGE ON FOREIGN DATA WRAPPER mlcache TO reader;"
		  . " SET ROLE reader; CREATE SERVER mine FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url?db=1')"),
	qr/permission denied.*BYPASSRLS/s, 'nor the events of a server of its own');
like($t->messages("SELECT mlcache.$_, action => 'invalidate')"), qr/row security/, "no way to stored entries: $_")
  for "alter_rule('team'", "alter_query('size:{n}'";

# ---------- migrations ----------

my $list = "SELECT mlcache.attach_query('list:{c}', 'SELECT * FROM product WHERE cat = {c}', 'delete')";
my @lists = qw(list:7 list:8 list:lock);

$t->apply("CREATE TABLE product (id int PRIMARY KEY, cat int); INSERT INTO product VALUES (1, 7); $list");
like($t->messages('ALTER TABLE product DROP cat'), qr/WARNING.*deletes all keys/s, 'a migration breaks a query');
is(survivors('UPDATE product SET id = 2', @lists), 'list:lock', '...which then deletes all its keys');
$t->sql('ALTER TABLE product ADD cat int DEFAULT 7');
is(survivors('UPDATE product SET id = 3', @lists), 'list:8,list:lock', '...until it fits again');
for ([ 'RENAME cat TO category', 'product', 'RENAME category TO cat' ], [ 'RENAME TO article', 'article', 'RENAME TO product' ])
{
	my ($rename, $table, $back) = @$_;

	$t->messages("ALTER TABLE product $rename");
	$t->apply("ALTER TABLE $table ADD price int");
	is(survivors("UPDATE $table SET price = 5", @lists), 'list:8,list:lock', "a column that is added after $rename counts");
	$t->messages("ALTER TABLE $table DROP price; ALTER TABLE $table $back");
}

# A view comes to join a table on which a batch is open.
my ($batch, $early) = map { MlcJob->new($t) } 1 .. 2;
my $why = q{SELECT detail FROM mlcache.health() WHERE subject = 'card:{id}'};
my @cards = qw(card:1 card:2);

$t->apply(<<'SQL');
CREATE TABLE seller (id int PRIMARY KEY);
CREATE TABLE rating (id int PRIMARY KEY, stars int);
INSERT INTO seller VALUES (1), (2);
INSERT INTO rating VALUES (1, 0), (2, 0), (3, 0);
CREATE VIEW card AS SELECT id, 0 AS stars FROM seller;
SELECT mlcache.attach_query('card:{id}', 'SELECT * FROM card WHERE id = {id}', 'delete');
SQL
$batch->run('BEGIN; UPDATE rating SET stars = 1 WHERE id = 3');
$early->run('BEGIN; UPDATE rating SET stars = 1 WHERE id = 2');
$t->apply('SET client_min_messages = warning; CREATE OR REPLACE VIEW card AS SELECT id, stars FROM seller JOIN rating USING (id)');
$t->put(@cards);
$early->run('COMMIT');
$t->ok_soon(sub { $t->present('card:2') eq '' }, 'a writer that was open during the migration deletes its key');
is(survivors('UPDATE rating SET stars = 2 WHERE id = 1', @cards), '', 'a change of the newly joined table deletes all keys');
like($t->sql($why), qr/deletes more.*rating/, '...and health() says why');
$batch->run('COMMIT');
$t->is_soon($why, '', 'the monitor follows once the batch has ended');
$t->apply("SELECT mlcache.invalidate('fence')");
is(survivors('UPDATE rating SET stars = 3 WHERE id = 1', @cards), 'card:2', '...and a change deletes only its key');

like($t->messages('DROP VIEW "list:{c}_document"'), qr/WARNING: .*no longer deleted/, 'DROP VIEW warns');
is(severity('query dropped'), 'warning', '...and gives a finding');
is($t->messages("$list; SELECT mlcache.detach_query('list:{c}')") . severity('query dropped'), '',
	'...which attach_query ends, and detach_query does not give');
like($t->messages(<<'SQL'), qr/WARNING: .*is detached/, 'a rule goes with the function of its filter');
BEGIN; CREATE FUNCTION is_sold(int) RETURNS bool IMMUTABLE RETURN $1 > 0;
SELECT mlcache.attach('product', 'sold:{id}', action => 'delete', filter => 'is_sold(cat)');
DROP FUNCTION is_sold CASCADE
SQL
like($t->messages('DROP TABLE users'), qr/WARNING: .*dropping a table on which the keys/, 'dropping a table warns');

$t->stop;

done_testing();
