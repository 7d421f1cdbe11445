# An application's keys under a rule that lacks the action "delete", and keys that are hashes.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('application_keys', conf => "mlcache.delete_delays = ''");

sub warnings_of
{
	my ($call) = @_;

	return $t->messages("SET client_min_messages = warning; BEGIN; SELECT mlcache.$call; ROLLBACK");
}

$t->untime_samples;
$t->apply(<<'SQL');
CREATE TABLE city (id int PRIMARY KEY, name text, code uuid DEFAULT gen_random_uuid(), founded date);
CREATE TABLE street (id int, name text);
INSERT INTO city VALUES (1, 'New York'), (2, 'Rome');
SELECT mlcache.attach('city', 'ours:{id}')
SQL

# ---------- the action is left out ----------

$t->put('id:1', 'name:New York');
like(warnings_of($_), qr/WARNING.*has not stored.*action => 'delete'/s, "a warning: $_")
  for "attach('city', 'id:{id}')", "attach('city', 'name:{name}')",
  "attach_query('id:{n}', 'SELECT name FROM city WHERE id = {n}')",
  q{apply_rules('[{"relation": "city", "key": "id:{id}"}]')};
$t->apply("SELECT mlcache.get('ours:1'); SELECT mlcache.set('free:Rome', 'x'), mlcache.set('free:New York', 'x')");
is(warnings_of($_), '', "none: $_")
  for "attach('city', 'id:{id}', action => 'delete')", "attach('city', 'new:{id}')", "attach('street', 'ours:{id}')",
  "attach('city', 'free:{name}')";

$t->stop;
done_testing();
