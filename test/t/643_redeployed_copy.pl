# A copy of a database purges no key of its original, whichever of the two attaches its rules anew.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('redeployed_copy', bare => 1, conf => "mlcache.delete_delays = ''");
my $attach = "SELECT mlcache.attach('users', 'user:{id}', action => 'delete')";
my $again = "SELECT mlcache.detach('users'); $attach";
my $refused = "SELECT count(*) FROM mlcache.health() WHERE finding = 'Redis used by another database'";

sub in_copy
{
	my ($sql) = @_;

	return $t->node->safe_psql('copy', $sql);
}

sub dump_of
{
	my @options = @_;

	return (PostgreSQL::Test::Utils::run_command([ 'pg_dump', @options, $t->node->connstr('postgres') ]))[0];
}

# The copy's relay sees only what the statements leave.
sub restore
{
	my ($dump, $sql) = @_;

	$t->sql('DROP DATABASE IF EXISTS copy; CREATE DATABASE copy');
	return in_copy("BEGIN;\n$dump\nRESET search_path; $sql; COMMIT");
}

sub stays_out
{
	my ($name, $key, $change) = @_;

	$change //= 'TRUNCATE users';
	$t->put($key);
	in_copy("SET mlcache.synchronous_apply = on; $change");
	$t->is_soon(sub { in_copy($refused) }, 1, "$name: the copy is refused");
	is($t->present($key), $key, '...and deletes nothing');
	$t->apply('UPDATE users SET id = id');
	return is($t->present($key), '', '...while the original does');
}

$t->sql("CREATE EXTENSION mlcache; CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url 'unix://@{[ $t->redis->socket ]}', $MlcWait::TIMEOUTS)");
$t->apply("CREATE TABLE users (id int PRIMARY KEY); INSERT INTO users VALUES (1); $attach");
my $dump = dump_of();

restore(dump_of('--schema-only'), $again);
stays_out('a schema with new rules', 'user:1');
restore($dump, $again);
stays_out('a dump with new rules', 'user:1');
$t->apply("BEGIN; $again; COMMIT");
restore($dump, '');
stays_out('an original with new rules', 'user:1');

my $deploy = q{SELECT mlcache.apply_rules('[{"key": "v2:{n}", "query": "SELECT * FROM users WHERE id = {n}", "action": "delete"}]', true)};

in_copy($deploy);
$t->is_soon(sub { in_copy('SELECT state FROM mlcache.stat_servers') }, 'armed', 'a copy may have keys of its own');
$t->apply($deploy);
stays_out('the original gets those keys too', 'v2:1');

in_copy("ALTER SERVER redis OPTIONS (ADD namespace 'shard'); SELECT mlcache.detach_query('v2:{n}'); $deploy");
$t->is_soon(sub { in_copy('SELECT state FROM mlcache.stat_servers') }, 'armed', 'a namespace and new rules make a shard');
$t->put('v2:1');
in_copy('TRUNCATE users');
$t->is_soon(sub { $t->present('v2:1') }, '', '...which purges');

# ---------- the guide's template for CI ----------

my $guide = PostgreSQL::Test::Utils::slurp_file("$FindBin::RealBin/../../docs/run/deploy.md");
my $prepare = join ';', $guide =~ /^psql -U postgres prepared -c '(.*?)'/mg;

sub clone_template
{
	$t->sql('DROP DATABASE copy; CREATE DATABASE copy TEMPLATE prepared');
	return in_copy("CREATE TABLE users (id int PRIMARY KEY); $deploy");
}

$t->sql('CREATE DATABASE prepared IS_TEMPLATE true');
$t->node->safe_psql('prepared', "$prepare; CREATE SERVER redis FOREIGN DATA WRAPPER mlcache"
	  . " OPTIONS (url 'unix://@{[ $t->redis->socket ]}', namespace 'ci', $MlcWait::TIMEOUTS)");
$t->put('v2:1');
clone_template();
$t->is_soon(sub { in_copy($refused) . $t->present('v2:1') }, '1v2:1', 'a deploy for CI purges nothing');
stays_out('a database for CI', 'v2:1', 'INSERT INTO users VALUES (1)');

$t->sql("SELECT mlcache.apply_rules('[]', true)");
$t->is_soon('SELECT count(*) FROM pg_replication_slots WHERE database = current_database()', 0, 'the original leaves');
clone_template();
$t->is_soon(sub { in_copy('SELECT state FROM mlcache.stat_servers') }, 'armed', 'alone it has the keys');
$t->apply($deploy);
stays_out('the original comes later', 'v2:1', 'INSERT INTO users VALUES (1)');

$t->stop;
done_testing();
