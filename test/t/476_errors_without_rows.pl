# The errors that workers meet in rows reach the log and health() without their values.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('errors', no_tables => 1, conf => "mlcache.l1_size = 1MB\nmlcache.warm_on_start = on");
my $secret = q{'sec' || 'ret'};

sub quoting_findings { return $t->sql("SELECT count(*) FROM mlcache.health() h WHERE h::text LIKE '%' || $secret || '%'") }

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
$t->quiesce;

# With the switch the entry outlasts a change that makes its loader fail.
$t->sql("SET mlcache.fault_points = 'loader-rows=skip'; SELECT mlcache.get('item:1') FROM generate_series(1, 2000)");
$t->sql("INSERT INTO member VALUES (1, $secret); UPDATE note SET body = $secret");
$t->wait_log(qr/looking up the keys of attached query.*\n.*invalid input syntax.*22P02/);
$t->set_conf('mlcache.audit_rate = 1000');
$t->wait_log(qr/could not be audited: invalid input syntax/);
$t->clear_fault;
like(($t->node->psql('postgres', "SELECT mlcache.audit('item')"))[2], qr/could not be audited: .*secret/, 'the caller of audit() sees the value');

my %loaders = (raised => 'refuse(body)', named => 'body::regclass::text');

for my $name (sort keys %loaders)
{
	$t->sql("SELECT mlcache.attach('item', '$name:{id}', action => 'refresh', loader => 'SELECT to_json($loaders{$name}) FROM note WHERE \$1 > 0')");
}
$t->quiesce;
$t->sql('UPDATE item SET id = id');
$t->is_soon("SELECT count(*) FROM mlcache.health() WHERE finding = 'value not cached'", 2, 'reloads that fail are findings');
is(quoting_findings(), 0, 'no finding quotes a row');

$t->node->stop;
$t->redis->command('FLUSHALL');
$t->node->start;
$t->wait_log(qr/a hot key could not be loaded: invalid input syntax/);

# An error of this class is not blamed on its row, so the flusher's whole batch fails.
$t->sql(<<'SQL');
CREATE TABLE tally (id int PRIMARY KEY, n int, body text);
INSERT INTO tally SELECT 1, 0, body FROM note;
CREATE FUNCTION give_up() RETURNS trigger LANGUAGE plpgsql AS
	$$ BEGIN RAISE query_canceled USING MESSAGE = NEW.body, HINT = NEW.body; END $$;
CREATE TRIGGER give_up BEFORE UPDATE ON tally FOR EACH ROW EXECUTE FUNCTION give_up();
SELECT mlcache.attach('tally', 'tally:{id}', merge => '{"n": "sum", "insert": true}');
SQL
$t->quiesce;
$t->sql(q{SELECT mlcache.merge('tally:1', '{"n": 1}')});
$t->is_soon("SELECT count(*) FROM mlcache.health() WHERE finding = 'batch fails'", 1, 'a batch that fails is a finding');
is(quoting_findings(), 0, '...that quotes no row');
is($t->count_log(qr/secret/), 0, 'nor does the log');

my $position = $t->log_position;

$t->set_fault('relay-turn=misread');
$t->wait_log(qr/ERROR: +invalid input syntax/, $position);
$t->clear_fault;
is($t->count_log(qr/ERROR: .*relay-turn/, $position), 0, 'an error that ends a worker loses its value too');

$t->stop;
done_testing();
