# Keys, tags and addresses mean what people type, or are refused with the cause.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('as_typed', no_tables => 1);
my $session = MlcSession->new($t);

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE account (login text PRIMARY KEY, "teamId" int UNIQUE);
INSERT INTO account VALUES ('a@b', 1), (U&'caf\00e9', 2), ('a/b', 3), ('New York', 4), ('a:b', 5), ('100%', 6);
CREATE ROLE stranger IN ROLE mlcache_reader;
SELECT mlcache.attach('account', key => 'account:{login}'), mlcache.attach('account', key => 'team:{teamId}'),
	mlcache.attach('account', key => 'both:{login}:{teamId}:x');
SQL
$t->quiesce;

sub team { return $session->ask("SELECT mlcache.get('$_[0]')::json ->> 'teamId';") }

my @spellings = ('a%40b', 'caf%C3%A9', 'a%2fb', 'New York', 'a%3ab', '100%');

is(team("account:$spellings[$_]"), $_ + 1, "account:$spellings[$_] finds its row") for 0 .. $#spellings;
is(team('both:New York:4:x'), 4, 'so does a key of two columns');
is(scalar @{ $t->redis->command('KEYS', 'account:*') }, 0, 'nothing is cached');
is(team($_), '', "$_ is NULL") for 'account:no one', 'account:%ff %00', 'team:1:cart', 'account:a:b';
$session->ask('SET ROLE stranger;');
is(team('account:New York'), '', 'a role without rights gets no row');
$session->ask('RESET ROLE;');
team('account:a@b');
$session->ask(q{SELECT mlcache.set('account:New York', '{"teamId": 9}'), mlcache.invalidate('account:a%40b');});
$t->wait_applied;
is(team('account:New York'), 9, 'a free key that is set comes first');
is($t->redis->command('EXISTS', 'account:a@b'), 0, 'invalidate reaches the spelling of the rule');

like($session->ask("SELECT mlcache.attach('account', tag => 't:{$_}');"), qr/Write \{teamId\}/, "the tag t:{$_} is refused")
  for '"teamId"', ' teamId ', 'account.teamId', 'teamId::text', 'abs(teamid)';
unlike($session->ask("SELECT mlcache.attach('account', tag => 't:{$_}');"), qr/ERROR/, "t:{$_} is not")
  for 'teamId', '"teamId": 1', '1';

my $create = 'BEGIN; CREATE SERVER other FOREIGN DATA WRAPPER mlcache OPTIONS';

is($session->ask("$create (url 'redis://127.0.0.1:1 , 127.0.0.1:2', cluster 'true'); ROLLBACK;"), '', 'a list may have blanks');
like($session->ask("$create (url 'redis://$_'); ROLLBACK;"), qr/no blank, comma or semicolon/, "redis://$_ is refused")
  for ' localhost', 'localhost,localhost:1';
$session->quit;
$t->stop;
done_testing();
