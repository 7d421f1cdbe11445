# A filter can cost hits, but never a write, a read or an invalidation.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcJob;
use MlcTest;
use Test::More;

my $t = MlcTest->new('filters', no_tables => 1, conf => 'client_min_messages = error');
my $writer = MlcJob->new($t);

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE switch AS SELECT false AS shown;
CREATE TYPE state AS ENUM ('draft', 'live');
CREATE TABLE offer (id int PRIMARY KEY, n int, ends timestamptz, stock text, state state, share float8);
INSERT INTO offer VALUES (1, 0, '2020-01-01 23:00Z', '', 'draft', 0.123456789);
CREATE TABLE thing (n int);
ALTER TABLE offer INHERIT thing;
CREATE VIEW offers AS TABLE offer;
CREATE FUNCTION is_open(timestamptz) RETURNS boolean IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1 > now(); END';
CREATE FUNCTION is_shown() RETURNS boolean IMMUTABLE LANGUAGE sql AS 'SELECT shown FROM public.switch';
CREATE FUNCTION is_mine(int) RETURNS boolean IMMUTABLE RETURN $1::text = current_setting('app.tenant', true);
CREATE FUNCTION is_even(int) RETURNS boolean IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1 % 2 = 0; END';
CREATE FUNCTION refuses(int) RETURNS boolean IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RAISE insufficient_privilege; END';
CREATE FUNCTION day(timestamptz) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN extract(day FROM $1); END';
CREATE FUNCTION total() RETURNS bigint STABLE RETURN (SELECT sum(n) FROM offer);
SQL

# Is a change of the row an event?  Then the filter, and a loader if there is one.
my $live = q{state = 'live'};
my @rules = (
	[ 0, 'id > 1' ], [ 0, $live ], [ 0, 'is_even(id)' ], [ 0, q{state::text = 'live'} ],
	[ 1, 'ends > now()' ], [ 1, 'ends > current_date' ], [ 1, 'random() < 0' ],
	[ 1, 'is_open(ends)' ], [ 1, 'is_shown()' ], [ 1, 'is_mine(id)' ],
	[ 1, 'stock::int > 0' ], [ 1, 'refuses(id)' ], [ 1, 'id > 1 / 0' ], [ 1, '9 = ANY (ARRAY[ARRAY[id], ARRAY[id, id]])' ],
	[ 1, 'day(ends) = 1' ], [ 1, q{share::text = '0.123456789'} ],
	[ 0, $live, "SELECT sum(n) FROM offer WHERE $live AND id = \$1" ],
	[ 0, 'id > 1', 'SELECT (SELECT sum(n) FROM switch JOIN offer ON id > 5)' ],
	[ 1, $live, 'SELECT sum(n) FROM offer WHERE id = $1' ],
	[ 1, $live, "SELECT sum(b.n) FROM offer a, offer b WHERE a.$live" ],
	[ 1, 'n IS NULL', 'SELECT count(*) FROM switch LEFT JOIN offer ON true WHERE n IS NULL' ],
	[ 1, $live, 'SELECT sum(n) FROM offers' ], [ 1, $live, 'SELECT total()' ], [ 1, $live, 'SELECT sum(n) FROM thing' ]);

for my $i (0 .. $#rules)
{
	my (undef, $filter, $loader) = @{ $rules[$i] };

	$writer->run("SELECT mlcache.attach('offer', 'k$i:{id}', filter => \$f\$$filter\$f\$" . ($loader ? ", loader => \$l\$$loader\$l\$)" : ')'));
}
$writer->run(<<'SQL');
CREATE TABLE shop (id int PRIMARY KEY);
SELECT mlcache.attach('shop', 'shared:{id}', loader => 'SELECT sum(n) FROM offer WHERE id = $1');
SELECT mlcache.attach('offer', 'shared:{id}', filter => 'id > 1');
SELECT mlcache.attach('offer', tag => 'running', filter => 'ends > now()');
SET TimeZone = 'Asia/Tokyo'; SET extra_float_digits = -12;
SQL
$t->quiesce;
$t->sql(q{SELECT pg_create_logical_replication_slot('events', 'mlcache')});

# The keys and tags that a change invalidates.
sub events_of
{
	my ($session, $sql) = @_;

	$session->run($sql);
	return map { $_ => 1 } $t->sql(q{SELECT data FROM pg_logical_slot_get_changes('events', NULL, NULL)}) =~ /"(?:key|tag)":"(\w+)/g;
}

my $update = 'UPDATE offer SET n = n + 1';
my %events = events_of($writer, $update);
for my $i (0 .. $#rules)
{
	my ($expected, $filter, $loader) = @{ $rules[$i] };

	is($events{"k$i"} // 0, $expected, "$expected events under $filter" . ($loader ? " with $loader" : ''));
	is($writer->run("SELECT mlcache.get('k$i:1')::json ->> 'n'"), 1, 'the row can be read') unless $loader;
}
ok($events{shared}, 'the loader of another rule with the key counts too');
ok($events{running}, 'a tag is invalidated like a key');
is($t->redis->command('EXISTS', 'k10:1', 'k11:1', 'k12:1'), 0, 'a row for which the filter fails is not cached');
is($writer->error_of(q{SELECT mlcache.warm('offer'); SELECT mlcache.audit('offer')}), '', 'and fails neither warm() nor an audit');

%events = events_of(MlcJob->new($t), "SET mlcache.fault_points = 'filter-varies=skip,filter-loader=skip'; $update");
is(join(' ', grep { $events{$_} } qw(k4 k7 k8 k10 k18 shared running)), 'k10', 'without the safeguards those events are lost');
like(MlcJob->new($t)->error_of("SET mlcache.fault_points = 'filter-errors=skip'; $update"), qr/invalid input/, 'and the write fails');

$t->sql(q{UPDATE offer SET n = 1; SELECT mlcache.alter_rule('shop', loader => 'SELECT sum(n) FROM offer WHERE id = $1 AND id > 1')});
$writer->run("BEGIN; $update");
$t->sql(q{SELECT mlcache.alter_rule('shop', loader => 'SELECT sum(n) FROM offer WHERE id = $1')});
$t->is_soon(q{SELECT mlcache.get('shared:1'), (mlcache.last_read()).source ~ '^L[12]'}, '1|t', 'a loader begins to ignore the filter');
$writer->run('COMMIT');
$t->wait_applied;
is($t->sql(q{SELECT mlcache.get('shared:1')}), 2, 'the change of a writer that was open is not lost');

# An offer is cached while it runs, and deleted when it has ended.
$t->sql(q{SELECT mlcache.detach('offer'); SELECT mlcache.attach('offer', 'offer:{id}', consistency => 'strong', filter => 'is_shown()')});
$t->sql('UPDATE switch SET shown = true');
$t->is_soon(q{SELECT mlcache.get('offer:1') IS NOT NULL, (mlcache.last_read()).source ~ '^L[12]'}, 't|t', 'a row that passes is cached');
is($t->sql(q{UPDATE switch SET shown = false; DELETE FROM offer; SELECT mlcache.get('offer:1')}), '', 'and is gone with its DELETE');

# The point is reached by a filter that takes a subtransaction for each row.
$t->sql(<<'SQL');
CREATE TABLE lot (id int PRIMARY KEY, n int, live bool, name text, state state, price numeric, data jsonb);
INSERT INTO lot SELECT g, 0, false, 'a', 'draft', 1, '7' FROM generate_series(1, 3) g;
CREATE FUNCTION claims(int) RETURNS boolean IMMUTABLE LEAKPROOF LANGUAGE plpgsql AS 'BEGIN RETURN 1 / $1 > 0; END';
SQL
for ([ 0, 'live' ], [ 0, q{name IN ('b', 'c') OR name IS NULL} ], [ 0, q{state = 'live' AND price > 2 AND n::bigint <> 7} ],
	[ 0, q{data -> 'a' ->> 'b' = 'c' OR data ? 'd'} ], [ 0, q{state >= 'live'} ], [ 0, q{name LIKE 'b%'} ],
	[ 1, q{name LIKE '%\\'} ], [ 1, 'name NOT LIKE name' ], [ 1, '1 / n > 0' ], [ 1, 'name::int > 0' ], [ 1, q{name ~ name} ], [ 1, 'claims(n)' ], [ 1, 'live OR -n > 0' ])
{
	my ($may_raise, $filter) = @$_;

	$t->sql("SELECT mlcache.attach('lot', 'lot:{id}', filter => \$\$$filter\$\$, capture => 'trigger')");
	is($writer->error_of('UPDATE lot SET price = price - 1'), '', "a write goes on under $filter");
	is($writer->error_of(q{SET LOCAL mlcache.fault_points = 'filter-may-raise=error'; UPDATE lot SET price = price - 1}) ne '',
		!!$may_raise, $may_raise ? '...in subtransactions' : '...without subtransactions');
	$t->sql(q{SELECT mlcache.detach('lot')});
}

$t->stop;
done_testing();
