# More databases than shared memory has places: those without rules take none,
# and dropped ones give theirs back.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('many_databases', drops => 1, bare => 1, conf => "mlcache.relay_enabled = off");
my $node = $t->node;
my $url = $t->redis->url;

$t->set_conf("max_worker_processes = 50\nmax_replication_slots = 20");
$node->safe_psql('template1', "CREATE EXTENSION mlcache; CREATE TABLE a (id int PRIMARY KEY);"
	  . " CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url', $TIMEOUTS)");
$t->sql(join '', map { "CREATE DATABASE d$_ STRATEGY file_copy;\n" } 1 .. 65);
$node->restart;

sub attach { return "\\c d$_[0]\nSELECT mlcache.attach('a', 'd$_[0]:{id}'), mlcache.lock_token();\n" }
sub error_of { return join "\n", ($node->psql('postgres', $_[0]))[2] =~ /ERROR:.*/g }

is(error_of(join '', map { attach($_) } 1 .. 64), '', '64 databases have rules and locks beside others');
like(error_of(attach(65)), qr/too many databases/, 'one more is refused');

$t->sql_patiently('DROP DATABASE d1');
ok($t->comes_true('a free place', sub { error_of(attach(65)) eq '' }), 'until one is dropped');

# Twenty stay, and each is served and watched.
$t->sql(join '', map { "\\c d$_\nDROP EXTENSION mlcache CASCADE;\n" } 2 .. 45);
$t->sql('ALTER SYSTEM SET mlcache.relay_enabled = on; SELECT pg_reload_conf()');
for my $db (map { "d$_" } 46 .. 65)
{
	ok($node->poll_query_until($db,
			"SELECT state = 'armed' AND EXISTS (SELECT FROM mlcache.stat_history) FROM mlcache.stat_servers"),
		"$db is armed and has a history");
}

$t->stop;
done_testing();
