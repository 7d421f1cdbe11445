# Virtual generated columns are NULL in WAL and in triggers.  No rule may take that for their value.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

plan skip_all => 'needs PostgreSQL 18' unless MlcTest::knows_setting('idle_replication_slot_timeout');

my $t = MlcKeys->new('virtual', server => "stream '1000'", conf => "mlcache.delete_delays = ''");

# This table's rule keeps the relay running.
$t->sql('CREATE TABLE steady (id int PRIMARY KEY)');

# Creates the table anew, with one row whose total is 10.
sub start_with
{
	my ($rules) = @_;

	$t->sql(<<"SQL");
SELECT mlcache.apply_rules('[{"relation": "steady", "key": "steady:{id}"}]', prune => true);
DROP TABLE IF EXISTS item CASCADE;
CREATE TABLE item (id int PRIMARY KEY, price int, code int, total int GENERATED ALWAYS AS (price * 2) VIRTUAL);
INSERT INTO item VALUES (1, 5, 10);
$rules
SQL
	return $t->quiesce;
}

# Caches a read, runs the statement, and reads again.  The safeguard that is named is out meanwhile.
sub read_after
{
	my ($read, $statement, $safeguard) = @_;

	$t->wait_for('a hit', sub { $t->sql("SELECT $read; SELECT source FROM mlcache.last_read()") =~ /^L[12]\z/m });
	$t->set_relay_fault("$safeguard=skip") if $safeguard;
	$t->apply($statement);
	$t->set_relay_fault if $safeguard;
	return $t->sql("SELECT $read");
}

my $total = "mlcache.get('item:1')::json ->> 'total'";
my $raise = 'UPDATE item SET price = 7';
my $new_expression = 'ALTER TABLE item ALTER total SET EXPRESSION AS (price + 9)';

# ---------- values ----------

for ([ "action => 'update'", $raise, 'virtual-value' ],
	[ "action => 'update', capture => 'trigger'", $raise ],
	[ "action => 'update', consistency => 'strong'", $raise ],
	[ "action => 'replicate'", $raise ],
	[ "columns => '{total}', capture => 'trigger'", $raise, 'virtual-untouched' ],
	[ "filter => 'total > 0'", $raise ],
	[ "filter => 'item IS NOT NULL'", $raise, 'virtual-filter' ],
	[ "ttl => '1 h'", $new_expression, 'virtual-expression' ],
	[ "consistency => 'strong'", $new_expression ])
{
	my ($options, $statement, $safeguard) = @$_;
	my $attach = "SELECT mlcache.attach('item', 'item:{id}', $options)";

	start_with($attach);
	is(read_after($total, $statement), 14, "$options follows $statement");
	next unless $safeguard;
	start_with($attach);
	isnt(read_after($total, $statement, $safeguard), 14, "...but not without $safeguard");
}

start_with("SELECT mlcache.attach('item', 'item:{id}', action => 'replicate')");
$t->apply($raise);
$t->is_soon(sub { $t->redis->command('GET', 'item:1') }, '{"id":1,"price":7,"code":10,"total":14}', 'a replicated row is loaded again');
is(join(',', grep { /"total":null/ } map { "@{ $_->[1] }" } @{ $t->redis->command(qw(XREVRANGE mlc:events + - COUNT 2)) }),
	'', 'and no event has NULL for the column');

start_with("SELECT mlcache.attach('item', 'item:{id}', action => 'update', columns => '{id,price}')");
$t->apply($raise);
like($t->redis->command(qw(XREVRANGE mlc:events + - COUNT 1))->[0][1][-1], qr/"price":7/, 'an event has a value that leaves the column out');

# ---------- other readers of a new expression ----------

my $other = 'DROP TABLE IF EXISTS other; CREATE TABLE other (id int PRIMARY KEY); INSERT INTO other VALUES (1)';

for ([ 'a document', $total, "SELECT mlcache.attach_query('item:{id}', 'SELECT total FROM item WHERE id = {id}', shape => 'row')" ],
	[ "another table's loader", "mlcache.get('item:1')",
		"$other; SELECT mlcache.attach('other', 'item:{id}', loader => 'SELECT total FROM item WHERE id = \$1');"
		  . " SELECT mlcache.attach('item', 'item:{id}', columns => '{total}')" ],
	[ 'a tag', "mlcache.fetch('sum', 'SELECT total FROM item', tags => '{item:1}')::json -> 0 ->> 'total'",
		"SELECT mlcache.attach('item', tag => 'item:{id}')" ])
{
	my ($name, $read, $rules) = @$_;

	start_with($rules);
	is(read_after($read, $new_expression), 14, "$name follows a new expression");
}

start_with("SELECT mlcache.attach('item', 'item:{id}')");
$t->sql("SELECT $total");
$t->apply('ALTER TABLE item ALTER price SET DEFAULT 1');
is($t->present('item:1'), 'item:1', "another column's default keeps the cache");

# ---------- read sets, the result cache and write-back ----------

my $dear = 'SELECT count(*) FROM item WHERE total > 12';
my $hits = "SELECT coalesce(sum(hits), 0) FROM mlcache.stat_results WHERE query ~ 'item WHERE total'";

for my $statement ($raise, $new_expression)
{
	start_with("SELECT mlcache.watch('item')");
	is(read_after("mlcache.query('$dear')", $statement), '[{"count":1}]', "a read set follows $statement");

	start_with("SELECT mlcache.watch('item'), mlcache.cache_results()");
	my $before = $t->sql($hits);
	$t->wait_for('a cached result', sub { $t->sql("$dear;" x 4); $t->sql($hits) > $before });
	$t->sql($statement);
	is($t->sql($dear), 1, "the result cache follows $statement");
	$t->sql('SELECT mlcache.cache_results(false)');
}

start_with('');
like($t->messages(q{SELECT mlcache.attach('item', 'item:{id}', merge => '{"total": "sum", "insert": true}')}),
	qr/ERROR: .*because it is generated/, 'a virtual column cannot merge');
start_with(q{SELECT mlcache.attach('item', 'item:{id}', action => 'update', merge => '{"price": "sum", "insert": true}')});
is(read_after($total, q{SELECT mlcache.merge('item:1', '{"price": 2}'); SELECT mlcache.flush('item')}),
	14, 'it follows a merged change');

# ---------- keys and tags ----------

start_with('');
for my $rule ("'item:{total}'", "'item:{total}', action => 'delete'", "tag => 'item:{total}'")
{
	like($t->messages("SELECT mlcache.attach('item', $rule)"),
		qr/ERROR: +virtual generated column "total".*HINT: .*STORED.*attach_query/s, "attach refuses $rule");
}

my $swap = 'BEGIN; ALTER TABLE item DROP code; ALTER TABLE item RENAME total TO code; COMMIT';
my $price = "mlcache.get('item:10')::json ->> 'id'";
my $tagged = "mlcache.fetch('id', 'SELECT id FROM item', tags => '{item:10}')::json -> 0 ->> 'id'";
my $finding = "SELECT subject FROM mlcache.health() WHERE finding = 'key not in WAL' AND detail ~ '\"code\" of item is a virtual'";

for my $capture (qw(wal trigger))
{
	for ([ "'item:{code}'", $price ], [ "tag => 'item:{code}'", $tagged ])
	{
		my ($rule, $read) = @$_;

		start_with("ALTER TABLE item REPLICA IDENTITY FULL; SELECT mlcache.attach('item', $rule, capture => '$capture'); $swap");
		is($t->sql($finding), 'item:{code}', "health() reports $rule once a migration has made its column virtual");
		is(read_after($read, 'UPDATE item SET id = 2'), 2, "...and a change purges it under capture $capture");
	}
}

start_with("SELECT mlcache.attach('item', 'item:{code}', consistency => 'strong'); $swap");
$t->sql("SELECT $price");
$t->sql("SELECT mlcache.pause('redis'); UPDATE item SET id = 2");
is($t->present('item:10') ? $t->sql("SELECT $price") : 2, 2, 'a strong read is right without the relay');
$t->sql("SELECT mlcache.resume('redis')");

start_with("SELECT mlcache.attach('item', 'item:{code}'); $swap");
is(read_after($price, 'UPDATE item SET id = 2', 'virtual-key'), 1, 'without the safeguard the key stays');
is($t->messages("SELECT mlcache.alter_rule('item', 'item:{code}', ttl => '1 h')"), '', 'such a rule can still be altered');
is($t->sql("SELECT count(*) FROM mlcache.apply_rules(mlcache.export_rules()) WHERE change IN ('attach', 'detach')"), 0, 'and deployed');

for my $part ('--schema-only', '--no-comments')
{
	my $dump = $t->node->basedir . '/dump.sql';

	$t->node->command_ok([ 'pg_dump', $part, '-f', $dump, 'postgres' ], "it is dumped with $part");
	$t->sql('DROP DATABASE IF EXISTS restored (FORCE); CREATE DATABASE restored');
	$t->node->command_ok([ qw(psql -Xq -v ON_ERROR_STOP=1 -f), $dump, 'restored' ], '...and restored');
	is($t->node->safe_psql('restored', $finding), 'item:{code}', '...and reported there');
}
$t->sql('DROP DATABASE restored (FORCE)');

# ---------- another novelty of PostgreSQL 18 ----------

$t->set_conf("mlcache.relay_enabled = off\nidle_replication_slot_timeout = 1s");
$t->wait_for('the slot to be lost', sub { $t->sql('CHECKPOINT'); $t->slot('invalidation_reason') eq 'idle_timeout' });
like($t->sql("SELECT detail FROM mlcache.health() WHERE subject ~ '^mlcache_'"),
	qr/^(?!.*max_slot_wal_keep_size).*idle_replication_slot_timeout/s, 'a slot that was idle for too long is lost to that setting');

$t->stop;
done_testing();
