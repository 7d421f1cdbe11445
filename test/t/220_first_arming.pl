# When wait_applied() has said true, the next read is cached.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('arming', no_tables => 1);

$t->sql('CREATE TABLE fence (n int); CREATE TABLE s (id int PRIMARY KEY); INSERT INTO s VALUES (1), (2)');

sub wait_applied { return $t->sql("SELECT mlcache.wait_applied('$_[0]', '$_[1]')") }
sub commit { return $t->sql("$_[0]; SELECT mlcache.last_commit_version()") =~ s/.*\n//sr }
sub source { return $t->sql("SELECT mlcache.get('$_[0]'); SELECT source FROM mlcache.last_read()") =~ s/.*\n//sr }

# Runs the statement, and holds the relay when it has applied it and is about to arm a server.
sub before_arming
{
	my ($sql) = @_;
	my $holder = $t->hold('relay-before-arm');
	my $version = commit($sql);

	$t->wait_held('relay-before-arm');
	return ($holder, $version);
}

$t->set_fault('relay-before-arm=wait');
my $early = commit('INSERT INTO fence VALUES (1)');
my ($holder, $version) = before_arming("SELECT mlcache.attach('s', key => 's:{id}', consistency => 'strong')");
is(wait_applied($early, '50 ms'), 'f', 'nothing counts as applied before the first arming');
$holder->quit;
is(wait_applied($version, "$PATIENCE s"), 't', 'and then it does');
is(source('s:1'), 'load', 'the first read is cached');

my $second = MlcRedis->new('second')->start;
($holder) = before_arming("CREATE SERVER second FOREIGN DATA WRAPPER mlcache OPTIONS (url '" . $second->url . "')");
is(wait_applied($version, '50 ms'), 'f', 'a new server is waited for');
$holder->quit;
is(wait_applied($version, "$PATIENCE s") . $t->stat('state', 'second'), 'tarmed', 'until it is armed');
$t->sql('DROP SERVER second');

$holder = $t->hold('relay-before-arm');
$t->redis->command('FLUSHALL');
$t->wait_held('relay-before-arm');
is(wait_applied($version, '50 ms'), 't', 'what was applied stays so while a server is armed again');
$holder->quit;
is(wait_applied($version, "$PATIENCE s") . source('s:1'), 'tload', 'but there is a wait if there is time');

# The server cannot be armed before this transaction ends, which may wait for the caller.
$t->sql("BEGIN; DELETE FROM s WHERE id = 2; PREPARE TRANSACTION 'p'");
$t->redis->command('FLUSHALL');
$t->node->restart;
is(wait_applied(commit('INSERT INTO fence VALUES (1)'), "$PATIENCE s"), 't', 'a prepared transaction is not waited for');
is($t->stat('state'), 'catch-up', 'though it keeps the server from being armed');
$t->sql("COMMIT PREPARED 'p'");

$t->stop;
done_testing();
