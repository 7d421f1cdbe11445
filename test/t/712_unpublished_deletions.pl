# Soon after a publication, a few keys of the action "delete" go by a plain UNLINK.  Redis hears of
# their commit later.  A guarded key never goes without a publication.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('unpublished', conf => "mlcache.delete_delays = ''");
my $redis = $t->redis;
my $page = "UPDATE page SET n = n + 1 WHERE name = 'a'";

# The commands with which the relay has removed the key of that page.  Those inside a function have no client's name.
sub removed_by
{
	my ($statement) = @_;

	$t->put('page:a');
	$redis->command(qw(SLOWLOG RESET));
	$t->apply($statement);
	return join ' ', map { uc $_->[3][0] }
	  grep { $_->[5] =~ /^mlcache:/ && "@{ $_->[3] }" =~ /\bpage:a\b/ } @{ $redis->command(qw(SLOWLOG GET -1)) };
}

sub applied { return $redis->command('FCALL', 'mlc_state', 0, $t->ns)->[1] }

$redis->command(qw(CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 10000));
$t->attach_pages;
$t->apply("CREATE TABLE item (id int PRIMARY KEY); SELECT mlcache.attach('item', 'item:{id}')");
$t->set_relay_fault('relay-publication-age=skip');
$t->quiesce;

is(removed_by($page), 'UNLINK', 'a deletion needs no function');
is($t->present('page:a'), '', '...and removes the key');

my $version = $t->sql("BEGIN; $page; COMMIT; SELECT mlcache.last_commit_version()");

$t->ok_soon(sub { applied() ge $version }, 'Redis hears of such a commit without another one');

# A batch of removals is either one call that publishes, or follows a publication.
my $relay = $t->hold('relay-after-send');

$t->set_relay_fault('relay-publication-age=skip', 'relay-after-send=wait');
$version = $t->sql("BEGIN; $page; INSERT INTO item VALUES (1); COMMIT; SELECT mlcache.last_commit_version()");
$t->wait_held('relay-after-send');
$t->ok_soon(sub { $redis->command('FCALL', 'mlc_state', 0, $t->ns)->[2] ge $version }, 'a guarded key beside it needs a publication');
$relay->quit;
$t->set_relay_fault('relay-publication-age=skip');

my $position = $t->log_position;

$t->put('page:a');
$redis->command(qw(ACL SETUSER default -unlink));
$version = $t->sql("BEGIN; $page; COMMIT; SELECT mlcache.last_commit_version()");
$t->wait_log(qr/Redis answered: NOPERM/, $position);
cmp_ok(applied(), 'lt', $version, 'a refused deletion does not count as applied');
$redis->command(qw(ACL SETUSER default +unlink));
$t->quiesce;
is($t->present('page:a'), '', '...and is sent again');
$t->stop;

done_testing();
