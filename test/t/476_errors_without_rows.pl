# The errors that workers meet in rows reach the log and health() without their values.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('errors', no_tables => 1, conf => "mlcache.l1_size = 1MB\nmlcache.warm_on_start = on");
my $secret = q{'sec' || 'ret'};

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE team (id int PRIMARY KEY, name text);
CREATE TABLE member (id int PRIMARY KEY, team text);
CREATE TABLE note (body text);
CREATE TABLE item (id int PRIMARY KEY);
INSERT INTO note VALUES ('1');
INSERT INTO item VALUES (1);
CREATE FUNCTION refuse(body text) RETURNS int LANGUAGE plpgsql AS
	$$ BEGIN RAISE insufficient_privilege USING MESSAGE = 'not for ' || body; END $$;
SELECT mlcache.attach_query('team:{name}', 'SELECT m.id FROM team t JOIN member m ON m.team::int = t.id WHERE t.name = {name}');
SELECT mlcache.attach('item', 'item:{id}', loader => 'SELECT body::int FROM note WHERE $1 > 0');
SQL
$t->wait_published;
$t->sql("SELECT mlcache.get('item:1') FROM generate_series(1, 2000)");
$t->sql("INSERT INTO member VALUES (1, $secret); UPDATE note SET body = $secret");
$t->wait_log(qr/a way back of document.*\n.*invalid input syntax.*22P02/);
$t->set_conf('mlcache.audit_rate = 1000');
$t->wait_log(qr/could not be audited: invalid input syntax/);
$t->clear_fault;

my %loaders = (raised => 'refuse(body)', named => 'body::regclass::text');

for my $name (sort keys %loaders)
{
	$t->sql("SELECT mlcache.attach('item', '$name:{id}', action => 'refresh', loader => 'SELECT to_json($loaders{$name}) FROM note WHERE \$1 > 0')");
}
$t->wait_published;
$t->sql('UPDATE item SET id = id');
$t->is_soon("SELECT count(*) FROM mlcache.health() WHERE finding = 'value not cached'", 2, 'reloads that fail are findings');
is($t->sql("SELECT count(*) FROM mlcache.health() h WHERE h::text LIKE '%' || $secret || '%'"), 0, 'no finding quotes a row');

$t->node->stop;
$t->redis->command('FLUSHALL');
$t->node->start;
$t->wait_log(qr/a hot key could not be loaded: invalid input syntax/);
is($t->count_log(qr/secret/), 0, 'nor does the log');

$t->stop;
done_testing();
