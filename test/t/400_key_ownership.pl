# No rule touches a key that no row could give, and it finds every key that a row does give.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use Test::More;

use MlcKeys;

my $t = MlcKeys->new('foreign', drops => 1);
my $redis = $t->redis;
my @foreign = qw(user_session_9f8e user_042 user_ user_-0 user_4915112345678 user_1.5);
my $survivors = join ',', @foreign, 'user_mail_queue';
my @actions = qw(invalidate delete);

sub survivors { return $t->present(@foreign, 'user_mail_queue', 'user_1') }

# The operation removes the key of a row, and no other.
sub takes_only_rows
{
	my ($name, $sql, $method) = @_;

	$method //= 'apply';
	$t->put('user_1');
	$t->$method($sql);
	return is(survivors(), $survivors, $name);
}

$t->put(@foreign);
$redis->command('RPUSH', 'user_mail_queue', 'a', 'b');
$t->apply("CREATE DOMAIN ident AS int; CREATE TABLE other (id int PRIMARY KEY);"
	  . " SELECT mlcache.attach('other', 'other:{id}')");

# The extremes of each type, and values at random.
my %values = (
	smallint => [ '-32768,32767,0', '(random() - 0.5) * 2 ^ (g % 16)' ],
	int => [ '-2147483648,2147483647,0', '(random() - 0.5) * 2 ^ (g % 32)' ],
	bigint => [ '-9223372036854775808,9223372036854775807', '(random() - 0.5) * 2 ^ (g % 64)' ],
	uuid => [ '00000000-0000-0000-0000-000000000000', 'md5(random()::text)' ],
	boolean => [ 't,f', 'true' ],
	date => [ 'infinity,-infinity,4713-01-01 BC,5874897-12-31',
		"date '0100-01-01 BC' + (random() * 2 ^ (g % 30))::int" ],
	text => [ '"",a_1,%41,"}{",*', "chr(1 + g) || '_' || chr(1 + (random() * 300)::int)" ]);

sub finds_all_keys
{
	my ($type) = @_;
	my ($extremes, $random) = @{ $values{$type} };
	my $confirm = $type eq 'text' ? "SET mlcache.confirm_template = 'typed_{v}_{n}';" : '';

	$t->apply(<<"SQL");
SELECT setseed(0.25);
CREATE TABLE typed AS SELECT v, -7 AS n FROM unnest('{$extremes}'::$type\[]) v
	UNION SELECT ($random)::$type, g FROM generate_series(1, 130) g;
ALTER TABLE typed ADD PRIMARY KEY (v, n);
$confirm SELECT mlcache.attach('typed', 'typed_{v}_{n}')
SQL
	my $rows = $t->sql('SELECT count(mlcache.get_row(NULL::typed, v, n)) FROM typed');

	$t->is_soon(sub { scalar @{ $redis->command('KEYS', 'typed_*') } }, $rows, "$type: each row has a key");
	$t->apply('DROP TABLE typed');
	return is_deeply($redis->command('KEYS', '*typed_*'), [], '...which a purge finds');
}

my $confirm_code = "SET mlcache.confirm_template = 'code_{id}';";

for my $size (qw(small large))
{
	$t->enlarge if $size eq 'large';
	finds_all_keys($_) for sort keys %values;
	for my $action (@actions)
	{
		# The key of a row is in Redis without a guard, which refuses a rule that stores values.
		my $confirm_user = $action eq 'delete' ? '' : "SET mlcache.confirm_template = 'user_{id}';";
		my $attach = "$confirm_user SELECT mlcache.attach('users', 'user_{id}', action => '$action')";
		my $create = 'CREATE TABLE users (id ident PRIMARY KEY)';

		takes_only_rows("$size, $action: attach", "$create; $attach");
		takes_only_rows('...TRUNCATE', 'TRUNCATE users');
		takes_only_rows('...DDL', 'ALTER TABLE users RENAME id TO n; ALTER TABLE users RENAME n TO id');
		takes_only_rows('...a repair', "SELECT mlcache.audit('users', repair => true)");
		like($t->messages("SELECT mlcache.get('user_session_9f8e')"), qr/invalid input syntax/, '...get raises')
		  if $action ne 'delete';
		takes_only_rows('...detach', "SELECT mlcache.detach('users')");
		takes_only_rows('...attach_query',
			"$confirm_user SELECT mlcache.attach_query('user_{id}', 'SELECT id FROM users WHERE id = {id}', '$action')");
		takes_only_rows('...detach_query', "SELECT mlcache.detach_query('user_{id}')");
		$t->apply($attach);
		takes_only_rows('...DROP TABLE while no relay runs', 'DROP TABLE users', 'without_relay');
	}
	for my $method (qw(apply without_relay))
	{
		$t->apply("CREATE TABLE code (id text PRIMARY KEY); $confirm_code SELECT mlcache.attach('code', 'code_{id}')");
		$t->put('code_007');
		$t->$method('ALTER TABLE code ALTER id TYPE int USING id::int');
		is($t->present('code_007'), '', "$size, $method: a new type removes the keys of the old one");
		$t->put('code_lock');
		$t->$method('DROP TABLE code');
		is($t->present('code_lock'), 'code_lock', '...only once');
		for my $action (@actions, 'replicate')
		{
			$t->apply("CREATE TABLE code (id int PRIMARY KEY); SELECT mlcache.attach('code', 'code_{id}', action => '$action')");
			$t->put('code_7', 'code_lock');
			$t->$method("TRUNCATE code; $confirm_code ALTER TABLE code ALTER id TYPE text");
			is($t->present('code_7', 'code_lock'), 'code_lock', "...$action: purges up to a wider type keep the old one");
			$t->apply('DROP TABLE code; DELETE FROM mlcache.attached_table');
			is($t->present('code_lock'), '', '...and later ones take the new one');

			# While a deletion is pending, a new relay delivers that purge again.
			$t->quiesce;
		}
		$t->put('code_lock');
	}
}

$t->apply(<<'SQL');
CREATE TABLE users (id int PRIMARY KEY);
CREATE TABLE settings (id int PRIMARY KEY, theme text, font text, size int);
INSERT INTO users VALUES (42);
INSERT INTO settings VALUES (42, 'dark');
SELECT mlcache.attach('users', 'user_{id}', action => 'update');
SELECT mlcache.attach('settings', 'user_settings_{id}', consistency => 'strong');
SET mlcache.confirm_template = 'look_{theme}_{size}';
SELECT mlcache.attach('settings', 'look_{theme}_{size}')
SQL
like($t->sql("SELECT mlcache.get('user_settings_42')"), qr/dark/, 'types tell two rules apart');
is($t->sql("SELECT mlcache.get('user_042')"), '{"id":42}', 'a read takes another spelling');
like($t->messages($_), qr/invalid key template/, "ambiguous: $_")
  for 'ALTER TABLE settings ALTER size TYPE text',
  map { "SELECT mlcache.attach('settings', 's_$_')" } qw({theme}_{font} {id}1{size} {theme}-{id} {id}{size});

# Release 1.4 has left a template without types, and the state does not say what was applied.
my $position = $t->log_position;

$t->put('user_1');
$redis->command('HSET', 'mlc:state:' . $t->ns, 'template user_{id}', '', 'applied', '', 'nonce', 'lost');
$t->wait_log(qr/is purged.*is armed/s, $position);
is(survivors(), $survivors, 'a purge of the whole server');
is($t->present('code_lock'), 'code_lock', '...which has forgotten the rules that are gone');

$t->put('user_1');
$t->sql('DROP EXTENSION mlcache CASCADE');
$t->wait_for('the state to go', sub { !$redis->command('EXISTS', 'mlc:state:' . $t->ns) });
is(survivors(), $survivors, 'DROP EXTENSION');

$t->stop;
done_testing();
