# compare(), and the same comparison in audit(): types, envelopes, the vote, privileges and writers.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use MlcSession;
use Test::More;

my $t = MlcKeys->new('compare', conf => "mlcache.delete_delays = ''");
my $lines = "string_agg(concat_ws(' ', key, class, field, equal, compared), ', ' ORDER BY key, field)";
my $in_redis = "SELECT $lines FROM mlcache.compare('car', 'car:{id}')";
my $cars = <<'SQL';
CREATE TABLE car (id int PRIMARY KEY, model text, day_rate numeric, seats int, tags int[]);
INSERT INTO car SELECT g, 'Model ' || g, g + 0.5, 4 FROM generate_series(1, 20) g;
CREATE TABLE cached AS SELECT id, jsonb_build_object('id', id, 'Model', model, 'dayRate', day_rate, 'seats', seats) AS v FROM car;
UPDATE car SET day_rate = 99 WHERE id = 1
SQL

sub given_as
{
	my ($value, $where) = @_;

	return "SELECT $lines FROM mlcache.compare('car', 'car:{id}', (SELECT jsonb_object_agg('car:' || id, $value) FROM cached WHERE ${\ ($where // 'true')}))";
}

sub fill
{
	$t->redis->command('SET', split /\|/) for split /\n/, $t->sql("SELECT 'car:' || id, jsonb_build_object('value', v) FROM cached");
	return;
}

# ---------- types ----------

# The eleventh row has the cached value, and ten others vouch for the field.
$t->sql("CREATE TYPE mood AS ENUM ('glad', 'sad'); CREATE DOMAIN amount AS numeric");
for my $case (
	[ 'amount', '1.50', fresh => '1.5', fresh => '"1.500"', stale => '1.51', stale => 'null', 'not comparable' => '"$1.50"', 'not comparable' => '1e9999' ],
	[ 'numeric', '5000000000000000000001', fresh => '"5.000000000000000000001e21"', differs => '"5000000000000001000001"', differs => '5e21' ],
	[ 'numeric', '0', fresh => '"0.00"', differs => '"1e-99999"', differs => '"1e-9999999999"' ],
	[ 'numeric', 'NaN', fresh => '"NaN"', 'not comparable' => '1' ],
	[ 'inet', '::1', fresh => '"::1"', 'not comparable' => '"::2"', 'not comparable' => 'null' ],
	[ 'text', '{"a": 1}', fresh => '{"a": 1}', differs => '{"a": 2}' ],
	[ 'text', '12', fresh => '12', 'not comparable' => '13' ],
	[ 'bigint', '9007199254740993', fresh => '"9007199254740993"', differs => '9007199254740992', stale => '7' ],
	[ 'numeric(8,2)', '2.00', differs => '1.999', differs => '"1.995"', stale => '1.99' ],
	[ 'numeric(12,4)', '16.8067', (map { (differs => $_) } qw(16.81 16.80 16.8 17 17.0 "16.81" "17.0" "0.1681e2" "1.7E+1" 16.809999999999999 16.809999465942383 "16.8100")),
		map { (stale => $_) } qw(16.79 16.82 16.805 17.00 18 "1.6E+0" "0e99999999999") ],
	[ 'numeric', '-2.999999999999999999999', differs => '-2.99', differs => '-3', stale => '-2.98', stale => '2.99' ],
	[ 'float8', '12345.678', differs => '1.23e4', differs => '"1.2e+04"', stale => '12000', stale => '12340.5' ],
	[ 'float8', '0.000012345', differs => '1.2e-5', differs => '0.00', stale => '1.1e-5' ],
	[ 'int', '12345', differs => '"1.23e4"', stale => '12300' ],
	[ 'money', '1.23', 'not comparable' => '1.2' ],
	[ 'jsonb', '{"a": 1.234}', differs => '{"a": 1.23}' ],
	[ 'text', 'null', differs => 'null', fresh => '"null"', stale => '"dark"' ],
	[ 'varchar', '"a\\u00e9\\n"', differs => '"a\\u00e9\\n"', stale => '"b"', stale => 'null' ],
	[ 'text', '{"b": 1.0, "a": 2}', differs => '"{\"a\":2,\"b\":1}"', stale => '"{\"a\":3,\"b\":1}"' ],
	[ 'text', '[1.234, "a"]', differs => '"[1.23,\"a\"]"', stale => '"[1.25,\"a\"]"', stale => '"[1.23,\"b\"]"', stale => '"[1.23,\"a\",2]"', stale => 'null' ],
	[ 'text', '[]', differs => 'null' ],
	[ 'text', '16.8067', differs => '"16.81"', stale => '"16.79"' ],
	[ 'text', ' true', 'not comparable' => 'true' ],
	[ 'time', '23:59:59.7', differs => '"00:00:00"', stale => '"00:00:01"' ],
	[ 'int', '2', differs => '2.7', stale => '3' ],
	[ 'timestamptz(0)', '2024-03-01 10:00:01Z', differs => '"2024-03-01T10:00:00.6Z"', stale => '"2024-03-01T10:00:00Z"' ],
	[ 'char(5)', 'ab', fresh => '"ab"', stale => '"abc"' ],
	[ 'json', '{"b": [1.0], "a": "x"}', fresh => '{"a": "x", "b": [1]}', fresh => '"{\"a\":\"x\",\"b\":[1]}"',
		differs => '{"a": "y", "b": [1]}', differs => '{"a": "x", "c": [1]}', differs => '{"a": "x", "b": ["1"]}', differs => '{}', differs => 'null' ],
	[ 'jsonb', '"x"', fresh => '"x"', differs => '["x"]' ],
	[ 'jsonb', 'null', fresh => 'null', differs => '0' ],
	[ 'numeric[]', '{{1.50,NULL}}', fresh => '[[1.5, null]]', fresh => '"{{1.5,NULL}}"', differs => '[[1.5, 0]]', differs => '[1.5]', differs => '"{"' ],
	[ 'inet[]', '{::1}', fresh => '["::1"]', differs => '["::2"]', differs => '[]' ],
	[ 'jsonb[]', '{[1]}', fresh => '[[1]]', differs => '[[2]]' ],
	[ 'real', '0.1', fresh => '0.10000000149011612', differs => '0.10000001', stale => '0.11' ],
	[ 'float8', '52.520008', fresh => '52.520008', differs => '52.520009', differs => '52.52000800000001' ],
	[ 'bool', 'true', fresh => '1', fresh => '"True"', stale => 'false' ],
	[ 'mood', 'glad', differs => '"Glad"', stale => '"sad"', 'not comparable' => '0' ],
	[ 'text', 'A rather long line of text', differs => '"a rather long line of"', differs => '"A rath..."', stale => '"A"' ],
	[ 'text', 'Tom & "Jo"', differs => '"Tom &amp; &#x22;Jo&quot;"', stale => '"Tom &amp; Al"' ],
	[ 'text', "Caf\xc3\xa9 noir", differs => '"Caf&eacute; noir"', differs => '"Caf&#233; noir"', stale => '"Tea"' ],
	[ 'uuid', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', fresh => '"A0EEBC999C0B4EF8BB6D6BB9BD380A11"' ],
	[ 'date', '2024-03-01', fresh => '"2024-02-29T18:30:00.000Z"', differs => '"2024-02-29T11:00:00.000Z"', differs => '"2024-03-01T10:00:00.000Z"',
		stale => '"2024-03-02"', 'not comparable' => '"1/3/2024"' ],
	[ 'time', '10:00:00', fresh => '"2000-01-01T10:00:00.000Z"', stale => '"11:00:00"' ],
	[ 'time', '02:00:00.1234', fresh => '"1999-12-31T21:00:00.123-05:00"', stale => '"1999-12-31T22:00:00.123-05:00"' ],
	[ 'time', '23:00:00', fresh => '"2000-01-02T08:00:00.000+09:00"' ],
	[ 'timestamp', '2024-03-01 10:00:00.6', differs => '"2024-03-01T15:45:01Z"', stale => '"2024-03-01 10:01:00"', stale => '"2024-03-02 10:00:00"' ],
	[ 'timestamptz', '2024-03-01 10:00:00.1234Z', fresh => '"2024-03-01T06:30:00.123-03:30"', differs => '"2024-03-01 11:00:00"',
		'not comparable' => '"2024-03-01T10:00:00Z"', differs => '"2024-03-01T10:00:00.000Z"', differs => '"2024-03-01T10:00:00.124Z"',
		stale => '"2024-03-01T11:00:00.123Z"', stale => '"2024-03-01T10:00:00.456Z"' ])
{
	my ($type, $stored, @pairs) = @$case;

	$t->sql("CREATE TABLE one AS SELECT g AS id, '$stored'::$type AS x FROM generate_series(1, 11) g");
	while (my ($class, $cached) = splice @pairs, 0, 2)
	{
		like($t->messages("SET DateStyle = German; SELECT mlcache.compare('one', 'o:{id}',"
				  . qq{ jsonb_object_agg('o:' || id, one) || '{"o:11": {"id": 11, "x": $cached}}') FROM one}),
			$class eq 'fresh' ? qr/11 fresh$/ : qr/10 fresh, 1 $class$/m, "$type: $cached is $class");
	}
	$t->sql('DROP TABLE one');
}

like($t->messages("BEGIN; CREATE TABLE one AS SELECT g AS id, timestamp '2024-03-01' AS x FROM generate_series(1, 11) g;"
		  . " SELECT mlcache.compare('one', 'o:{id}', jsonb_object_agg('o:' || id, jsonb_build_object('id', id, 'x', x + '5:45'))) FROM one"),
	qr/11 differs$/, 'times that may be in another zone are not fresh');

# Every value is rounded or parsed, and the row of the first has changed.
for my $case ([ 'g / 1.19', 'round(x, 2)', '99' ], [ 'g / 1.19', 'trunc(x, 1)::float8', '99' ], [ q{to_json('Say "' || g)::text}, 'x::jsonb', q{'"Hi"'} ],
	[ q{'null'::text}, 'x::jsonb', q{'"Hi"'} ])
{
	my ($stored, $cached, $new) = @$case;

	like($t->messages("BEGIN; CREATE TABLE one AS SELECT g AS id, $stored AS x FROM generate_series(1, 20) g;"
			  . " CREATE TABLE old AS SELECT id, $cached AS x FROM one; UPDATE one SET x = $new WHERE id = 1;"
			  . " SELECT mlcache.compare('one', 'o:{id}', jsonb_object_agg('o:' || id, old)) FROM old"),
		qr/20 keys: 1 stale, 19 differs$/, "a real change is stale among values of $cached");
}

# JSON has no NaN and no infinity, so JavaScript writes a null.  Local midnight was once at any minute.
for my $case ([ 'float8', '1', 'NaN', 'null' ], [ 'timestamptz', '2024-03-01', 'infinity', 'null' ], [ 'text', 'a', '', 'null' ],
	[ 'date', '2024-03-01', '1930-01-02', '"1930-01-01T23:40:28.000Z"' ])
{
	my ($type, $usual, $stored, $cached) = @$case;

	like($t->messages("BEGIN; CREATE TABLE one AS SELECT g AS id, CASE g WHEN 11 THEN '$stored'::$type ELSE '$usual' END AS x FROM generate_series(1, 11) g;"
			  . qq{ SELECT mlcache.compare('one', 'o:{id}', jsonb_object_agg('o:' || id, one) || '{"o:11": {"id": 11, "x": $cached}}') FROM one}),
		qr/10 fresh, 1 differs$/, "$type: $cached for '$stored' is not stale");
}

# ---------- envelopes and the vote ----------

my $stale = 'car:1 stale day_rate 19 20';

$t->sql($cars);
is($t->sql(given_as($_)), $stale, "the row is found in $_")
  for 'v', 'v::text', "v - 'id'", "jsonb_build_object('value', v::text)", 'jsonb_build_array(v)', 'jsonb_build_object(id, v)',
  q{v || '{"_id": 0, "maker": {"model": "x", "seats": 0, "day_rate": 0}}'}, q{jsonb_build_object('a', '{"model": "x", "seats": 0}'::jsonb, 'car', v)},
  "jsonb_build_object('id', id, 'Model', v -> 'Model', 'attributes', v - 'id')", q{(repeat('[', 15) || v || repeat(']', 15))::jsonb};
like($t->messages(given_as($_)), qr/20 keys: 20 not comparable/, "but not in $_")
  for q{jsonb_build_array(v || '{"id": 0}')}, q{'{"id": 0, "seats": 4}'::jsonb}, "jsonb_build_array(v - 'id')", q{(repeat('[', 16) || v || repeat(']', 16))::jsonb}, q{repeat('[', 100000)},
  q{v || jsonb_build_object('pad', repeat('x', 1048576))}, q{'{"id": "\u0000"}'::text}, 'NULL::int';

like($t->messages(given_as($_)), qr/20 keys: 19 fresh, 1 stale$/m, "nothing but scalars is ignored in $_")
  for "jsonb_build_object('value', v, 'expires', 1)", "jsonb_build_array('Car', to_jsonb(v::text)::text, 1)", q{v || '{"url": "\"/\"", "note": "[1] Ann"}'},
  "jsonb_build_object('data', jsonb_build_object('id', id::text, 'type', 'cars', 'attributes', v - 'id'))";
like($t->messages(given_as($_)), qr/20 keys: 1 stale, 19 not comparable\n.*arrays that were not compared/, "an old row may hide in $_")
  for (map { "v || '$_'" } '{"maker": {"name": "Old"}}', '{"maker": "{\"name\": 1}"}', '{"trips": []}', '{"drivers": [1]}'),
  "jsonb_build_object('car', v, 'maker', '{\"name\": 1}'::jsonb)", "jsonb_build_object('id', 0, 'driver', 'Ann', 'car', v)",
  "jsonb_build_array(v, '{\"name\": 1}'::jsonb)", q{(repeat('[', 15) || (v || '{"maker": {"name": 1}}') || repeat(']', 15))::jsonb};

my $beside = "jsonb_build_object('dayRate', v -> 'dayRate', 'car', v - 'dayRate')";

is($t->sql(given_as($_)), $stale, "a column may lie beside the object: $_")
  for $beside, "jsonb_build_object('value', ${beside}::text)", "jsonb_build_object('dayRate', v -> 'dayRate', 'car', v - 'dayRate' - 'Model')",
  "jsonb_build_object('id', id, 'dayRate', v -> 'dayRate', 'attributes', v - 'dayRate')";
is($t->sql(given_as("jsonb_build_object('tags', v)")), $stale, 'the field that holds the object is no column');
is($t->sql(given_as(q{v || '{"id": 0}'}, 'id = 2')), 'car:2 differs id 0 1', 'a key may hold another row');
is($t->sql("BEGIN; UPDATE car SET id = 22 WHERE id = 2; SELECT $lines FROM mlcache.compare('car', 'm:{model}', (SELECT jsonb_object_agg('m:' || (v ->> 'Model'), $_) FROM cached))"),
	'm:Model 1 stale day_rate 18 19, m:Model 2 stale id 19 20', "...which is stale if it once had that key: $_")
  for 'v', "v - 'Model'";

# The first and the last value are seen before and after all that hold the column.
for my $case ([ 4, 'v', 'differs', 'differs' ], [ 0, 'v', '', '' ], [ 0, q{v || jsonb_build_object('seats', 0)}, 'differs', 'differs' ], [ 'NULL', 'v', '', '' ])
{
	my ($seats, $tenth, @classes) = @$case;
	my $found = $t->sql("BEGIN; UPDATE car SET seats = $seats WHERE id IN (2, 20); "
		  . given_as("CASE WHEN id IN (2, 20) THEN v - 'seats' WHEN id = 10 THEN $tenth ELSE v END"));

	is_deeply([ map { $found =~ /car:$_ (\w+) seats/ ? $1 : '' } 2, 20 ], \@classes, "a field is left out, its column is $seats, and another value is $tenth");
}
like($t->messages(given_as(q{CASE id WHEN 2 THEN v || '{"seats": "four"}' ELSE v END})),
	qr/18 fresh, 1 stale, 1 not comparable\n.*could not be compared in full: seats\./, 'a field that cannot be read is counted and named');
is($t->sql(given_as('v', 'id <= 10')), 'car:1 differs day_rate 9 10', 'nine equal values prove nothing');
is($t->sql(given_as("v - 'id' - 'seats'")), 'car:1 differs day_rate 19 20', 'nor does a copy of few columns');
like($t->sql("BEGIN; UPDATE car SET day_rate = 0 WHERE id <= $_->[0]; " . given_as('v')), $_->[1], "$_->[0] of 20 rows have changed")
  for [ 4, qr/^car:1 stale day_rate 16 20/ ], [ 5, qr/^car:1 differs day_rate 15 20/ ];
is($t->sql('BEGIN; UPDATE car SET seats = NULL WHERE id = 2; ' . given_as('v')), "$stale, car:2 differs seats 0 1", 'a default for a null is not stale');
like($t->messages(given_as("v - 'seats'")), qr/19 fresh, 1 stale\n.*never compared: seats, tags\./, 'the notice names what was left out');
like($t->messages(q{SELECT mlcache.compare('car', 's:{seats}', '{"s:4": {"model": "", "day_rate": 0}, "s:5": 1, "x": 1}')}),
	qr/1 keys do not match.*1 orphan, 1 not comparable/s, 'a key of several rows is not comparable');
is($t->sql(qq{SELECT $lines FROM mlcache.compare('car', 'r:{day_rate}', '{"r:2.5": {"id": 2, "seats": 5}, "r:2.50": 1, "r:x": 1}')}),
	'r:2.5 differs seats 0 1, r:2.50 orphan, r:x orphan', 'a key of one row needs no index');
like($t->messages("SELECT mlcache.compare($_->[0])"), qr/ERROR: .*$_->[1]/, "refused: $_->[0]")
  for [ "'car', 'c:{id}', '[]'", 'a JSON object' ], [ "'car', 'c:{id}', sample => 'NaN'", 'between 0 and 1' ], [ "'car', NULL", 'null' ],
  [ "'car', 'c:{x}'", 'does not exist' ], [ "'car', 'c:{id}', servers => '{x}'", 'does not exist' ], [ "'car_pkey', 'c:{id}'", 'cannot compare' ];

# ---------- privileges ----------

$t->sql('CREATE ROLE app; GRANT SELECT ON cached TO app; GRANT USAGE ON FOREIGN SERVER redis TO app');
my $policy = 'ALTER TABLE car ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY p ON car USING (id > 1)';

for my $case (
	[ '', given_as('v'), qr/permission denied for table car/ ],
	[ 'GRANT SELECT (day_rate) ON car TO app', given_as('v'), qr/permission denied for table car/ ],
	[ 'GRANT SELECT (id, seats) ON car TO app', given_as('v'), qr/20 not comparable\n.*day_rate, model/ ],
	[ "GRANT SELECT ON car TO app; $policy", given_as('v'), qr/19 fresh, 1 not comparable/ ],
	[ 'GRANT SELECT ON car TO app; GRANT mlcache_admin TO app', $in_redis, qr/permission denied to compare/ ],
	[ 'ALTER TABLE car OWNER TO app', $in_redis, qr/permission denied to compare/ ],
	[ "ALTER TABLE car OWNER TO app; GRANT mlcache_admin TO app; $policy", $in_redis, qr/permission denied to compare/ ],
	[ 'ALTER TABLE car OWNER TO app; GRANT mlcache_admin TO app', $in_redis, qr/: 0 keys\nHINT: .*prefix/ ])
{
	like($t->messages("BEGIN; $case->[0]; SET ROLE app; $case->[1]"), $case->[2], "rights after '$case->[0]'");
}

# ---------- Redis ----------

fill();
$t->redis->command('DEL', 'car:2', 'car:3');
$t->redis->command('HSET', 'car:2', id => 2, Model => 'Model 2', dayRate => '2.60', seats => 5, blob => "\xff");
$t->redis->command('HSET', 'car:3', id => 3, seats => 5, pad => 'x' x 2_000_000);
$t->redis->command('MSET', 'car:4', '{"id": 4, "seats": 5}' . ' ' x 2_000_000, 'car:5', "\x80\x04", 'car:77', 'x');
$t->redis->command('CONFIG', 'RESETSTAT');
is($t->sql($in_redis), 'car:1 stale day_rate 15 16, car:2 differs day_rate 0 1, car:2 differs seats 0 1, car:77 orphan', 'strings and hashes are compared without a rule');
cmp_ok(($t->redis->command('INFO', 'stats') =~ /total_net_output_bytes:(\d+)/)[0], '<', 1_000_000, '...and large values are not fetched');
like($t->messages("SELECT mlcache.compare('car', 'car:{id}', sample => 0)"), qr/: 0 keys$/, 'a sample leaves keys out');
$t->redis->command(qw(ACL SETUSER default -strlen -hlen -memory));
like($t->sql($in_redis), qr/^car:1 stale day_rate 15 16, .*car:2 differs seats 0 2, .*car:3 differs seats 0 2, car:77 orphan$/, 'an ACL may forbid asking for sizes');
$t->redis->command('HSET', 'one:6', id => 6, seats => 4, dayRate => 0);
like($t->messages("SELECT mlcache.compare('car', 'one:{id}')"), qr/1 not comparable/, '...and a hash that is read in part is not fresh');
$t->redis->command(qw(ACL SETUSER default +@all));
$t->redis->command('HSET', 'one:6', dayRate => 6.5, maker => "\x80\x04");
like($t->messages("SELECT mlcache.compare('car', 'one:{id}')"), qr/1 not comparable/, 'nor is one with a field that is no text');

my $session = MlcSession->new($t);
my $hold = $t->hold('compare-second-look');

fill();
$t->sql('UPDATE car SET seats = 2 WHERE id IN (2, 3, 4)');
$session->ask("SET mlcache.fault_points = 'compare-second-look=wait';");
$session->begin($in_redis);
$t->wait_held('compare-second-look');
is($t->sql("SELECT total - done, pg_cancel_backend(pid) FROM mlcache.stat_get_progress() JOIN pg_locks USING (pid) WHERE activity = 'compare' AND NOT granted"), '5|t', 'it shows its progress');
like($session->ask('SELECT;'), qr/canceling statement/, '...and can be cancelled');
$session->begin("SET client_min_messages = error; $in_redis \\gset\n");
$t->wait_held('compare-second-look');
$t->redis->command('DEL', 'car:2', 'car:77');
$t->redis->command('SET', 'car:3', '{"value": {"id": 3, "seats": 3, "model": "Model 3"}}');
$t->sql('UPDATE car SET seats = 2 WHERE id = 4');
$hold->quit;
is($session->ask(q{SELECT :'string_agg';}), "$stale, car:4 differs seats 17 20", 'what is deleted, stored or written between the looks is not stale');
$session->quit;

my $migration = MlcSession->new($t);

$session = MlcSession->new($t);
$t->sql('CREATE TABLE bus AS SELECT 1 AS id, 4 AS seats');
$migration->ask('BEGIN; ALTER TABLE bus ALTER seats TYPE bigint;');
$session->begin(q{SET client_min_messages = error; SELECT count(*) FROM mlcache.compare('bus', 'bus:{id}', '{"bus:1": {"id": 1, "seats": 4}}') \gset} . "\n");
$t->wait_for('the lock', sub { $t->sql("SELECT count(*) FROM pg_locks WHERE relation = 'bus'::regclass AND NOT granted") });
$migration->ask('COMMIT;');
like($session->ask('SELECT mlcache.last_comparison();'), qr/1 fresh$/, 'a table that was rewritten during the wait for its lock has its rows');
$_->quit for $session, $migration;

# A tenth of the keys is wrong, and all are loaded anew before the end.  Those of the scan's last steps are not confirmed.
$t->sql('CREATE TABLE van AS SELECT g AS id, 4 AS seats FROM generate_series(1, 1500) g WHERE g % 20 > 0');
$t->redis->command('MSET', map { ("van:$_", qq({"id": $_, "seats": ${\ ($_ % 20 == 1 ? 5 : 4)}})) } 1 .. 1500);
$session = MlcSession->new($t);
$hold = $t->hold('compare-second-look');
$session->ask("SET mlcache.fault_points = 'compare-second-look=wait,compare-pause=skip'; SET client_min_messages = error;");
$session->begin("SELECT count(*) FROM mlcache.compare('van', 'van:{id}') \\gset\n");
$t->wait_held('compare-second-look');
$t->redis->command('MSET', map { ("van:$_", qq({"seats": 4, "id": $_})) } 1 .. 1500);
$hold->quit;
like($session->ask('SELECT mlcache.last_comparison();'), qr/1500 keys: 1350 fresh, \d\d stale, \d\d orphan, \d+ changed meanwhile$/,
	'keys that expire during a long scan are found, and none counts as fresh');
$session->quit;

# Six keys of the scan's first page are suspects.  A writer gets to four before they are confirmed, and its deletions come late.
my ($cursor, %first) = (0);

while (keys %first < 6)
{
	($cursor, my $names) = @{ $t->redis->command('SCAN', $cursor, 'MATCH', 'van:*', 'COUNT', 10) };
	$first{s/van://r} = 1 for @$names;
}

my ($untouched, $orphan, $written, $inserted, $stored, $deleted) = keys %first;
my $confirmation = $t->hold('compare-before-confirm');

$t->sql("TRUNCATE van; INSERT INTO van SELECT g, 4 FROM generate_series(1, 1500) g WHERE g NOT IN ($orphan, $inserted);"
	  . " UPDATE van SET seats = 5 WHERE id IN ($untouched, $written, $stored, $deleted)");
$session = MlcSession->new($t);
$hold = $t->hold('compare-second-look');
$session->ask("SET mlcache.fault_points = 'compare-before-confirm=wait,compare-second-look=wait,compare-pause=skip'; SET client_min_messages = error;");
$session->begin("SELECT string_agg(key || ' ' || class, ', ' ORDER BY class) FROM mlcache.compare('van', 'van:{id}') \\gset\n");
$t->wait_held('compare-before-confirm');
$t->sql("UPDATE van SET seats = 6 WHERE id = $written; INSERT INTO van VALUES ($inserted, 6)");
$t->redis->command('SET', "van:$stored", qq({"id": $stored, "seats": 3}));
$t->redis->command('DEL', "van:$deleted");
$confirmation->quit;
$t->wait_held('compare-second-look');
$t->redis->command('DEL', map { "van:$_" } 1 .. 1500);
$hold->quit;
is($session->ask(q{SELECT :'string_agg';}), "van:$orphan orphan, van:$untouched stale", 'a scan confirms only the suspects that no writer has touched');
$session->quit;

# ---------- another table's rows ----------

$t->apply("CREATE TABLE login (id int PRIMARY KEY, token text UNIQUE, who int, kind int DEFAULT 1, note text);"
	  . " INSERT INTO login SELECT g, 't' || g, g + 100 FROM generate_series(1, 12) g;"
	  . " SET mlcache.confirm_template = 'login:{token}'; SELECT mlcache.attach('login', 'login:{token}', action => 'delete')");
$t->quiesce;
$t->sql("CREATE TABLE pass AS SELECT md5(id::text)::uuid AS id, token, kind FROM login; ALTER TABLE pass ADD PRIMARY KEY (id), ADD UNIQUE (token);"
	  . ' ALTER TABLE login OWNER TO app');
$t->apply("SET mlcache.confirm_template = 'pass:{token}'; SELECT mlcache.attach('pass', 'pass:{token}', action => 'delete')");
$t->quiesce;

my $twelve_differ = qr/WARNING:  12 values .* in: id\n.*: 12 not comparable/s;

# Nothing tells the users under these tokens from rows that an import has replaced.
for my $fields ('"name": "Ann"', '"name": "Ann", "kind": 1', '"name": "Ann", "kind": 2', '"who": 1',
	'"token": "t#", "name": "Ann"', '"token": "t#", "name": "Ann", "kind": 1, "who": 1')
{
	$t->redis->command('MSET', map { ("login:t$_", qq({"id": ${\ ($_ + 100)}, ${\ ($fields =~ s/#/$_/r)}})) } 1 .. 12);
	like($t->messages("SELECT mlcache.audit('login')"), $twelve_differ, "values with another id and $fields differ");
}
like($t->messages("SELECT mlcache.compare('login', 'login:{token}')"), qr/keys: 12 differs$/m, '...in compare() too');
like($t->messages("SET ROLE app; SELECT mlcache.audit('login')"), $twelve_differ, '...and without a vote');
for my $id ('7', '"a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"')
{
	$t->redis->command('MSET', map { ("pass:t$_", qq({"id": $id, "kind": 2})) } 1 .. 12);
	like($t->messages("SELECT mlcache.audit('pass')"), qr/WARNING:  12 values .*: 12 not comparable/s, "$id is another id than the row's UUID");
}
$t->redis->command('MSET', map { ("login:t$_", qq({"id": ${\ ($_ > 1 ? $_ : 101)}, "token": "t$_", "kind": 1})) } 1 .. 12);
is($t->sql("SELECT key || ' ' || class FROM mlcache.audit('login')"), 'login:t1 stale', 'another id among right ones is stale');
$t->redis->command('MSET', map { ("login:t$_", qq({"id": ${\ ($_ > 4 ? $_ + 100 : $_)}, "name": "Ann"})) } 1 .. 12);
like($t->messages("SELECT mlcache.audit('login', repair => true)"), qr/: 4 fresh, 8 not comparable/, '...but not if a few are right by chance');
$t->quiesce;
is($t->present(map { "login:t$_" } 3 .. 6), 'login:t3,login:t4', 'a repair removes the values with another id');

# ---------- audit() ----------

my $attach = "SELECT mlcache.attach('car', 'car:{id}', action => 'delete')";
my $audit = "SELECT key, class FROM mlcache.audit('car')";

$t->apply("UPDATE car SET seats = 4; ALTER TABLE car OWNER TO app; $attach");
fill();
$t->redis->command('SET', 'car:2', '{"model": "Model 2", "day_rate": 1}');
like($t->messages($audit), qr/18 fresh, 1 stale, 1 not comparable/, 'an audit votes too, and calls no old price fresh');
like($t->messages("SET ROLE app; $audit"), qr/GRANT mlcache_admin TO app.*: 20 not comparable/s, '...nor does it for a role that may not look inside');
for my $case (
	[ '{"model": "shop.car", "pk": 2, "fields": {"model": "Model 2", "day_rate": 2.5, "seats": 4, "tags": null}}', qr/19 fresh, 1 stale$/ ],
	[ '{"model": "reply", "seats": 0, "data": {"id": 2, "model": "Model 2", "day_rate": 2.5, "seats": 4}}', qr/in: model, seats\n.*18 fresh, 1 stale, 1 not comparable/s ],
	[ '{"model": "reply", "seats": 0, "data": {"id": 2, "model": "Model 2", "day_rate": 9, "seats": 4}}', qr/differ from their rows in: day_rate, model, seats\n/ ],
	map({ [ $_, qr/in: model\n.*18 fresh, 1 stale, 1 not comparable/s ] }
		'{"model": "Old", "maker": {"day_rate": 2.5, "seats": 4}}',
		'{"model": "reply", "data": {"model": "Model 2", "day_rate": 2.5, "seats": 4}, "seats": 4}',
		'{"model": "Old", "seats": 4, "original": {"id": 2, "model": "Model 2", "day_rate": 2.5, "seats": 4}}'),
	[ '{"model": "MODEL 2", "seats": 4}', qr/18 fresh, 1 stale, 1 not comparable/ ],
	[ '{"model": "Model 21", "seats": 4}', qr/in: .*model.*18 fresh, 1 stale, 1 not comparable/s ],
	[ '{"model": "Old", "seats": 4, "maker": {"id": 3, "model": "Model 2", "seats": 4}}', qr/in: .*model.*18 fresh, 1 stale, 1 not comparable/s ],
	[ '{"model": "Model 2", "tags": null}', qr/differ from their rows in: day_rate, seats\n.*18 fresh, 1 stale, 1 not comparable/s ],
	[ '{"model": "Model 2", "day_rate": "$1.00"}', qr/18 fresh, 1 stale, 1 not comparable/ ],
	[ '{"model": "Model 2", "day_rate": "2.50 EUR", "seats": 4}', qr/never compared: tags\..* in full: day_rate\..*18 fresh, 1 stale, 1 not comparable/s ],
	[ '{"value": {"model": "Model 2", "tags": [1]}}', qr/18 fresh, 1 stale, 1 not comparable/ ])
{
	$t->redis->command('SET', 'car:2', $case->[0]);
	like($t->messages($audit), $case->[1], "the audit of $case->[0]");
}
fill();
$t->redis->command('SET', "car:$_", qq({"value": {"id": $_, "model": "Model $_", "dayRate": 0, "seats": 4}})) for 2 .. 7;
like($t->messages($audit), qr/WARNING:  7 values of 'car:\{id}' .* in: day_rate\n.*mlcache.compare\('public.car', 'car:\{id}'\)/s, 'an audit warns if a third of the values differ');
$t->apply("SELECT mlcache.audit('car', repair => true)");
is($t->present(map { "car:$_" } 1 .. 9), 'car:8,car:9', '...and repairs them');
$t->redis->command('DEL', map { "car:$_" } 1 .. 20);
$t->redis->command('MSET', 'car:2', '{"model": "Model 2"}', 'car:3', '{"model": "Model 3", "seats": 4}', 'car:4', '{"model": "Model 4", "Seats": 5}');
like($t->messages("SET ROLE app; $audit"), qr/1 fresh, 2 not comparable$/, 'without a vote, too, a field that is left out or not read is not fresh');
$t->redis->command('DEL', map { "car:$_" } 1 .. 20);
$t->redis->command('SET', 'car:2', '{"model": "reply", "data": {"id": 2, "model": "Model 2"}}');
like($t->messages($audit), qr/compared: 1 fresh$/, 'the field of an envelope around few columns is not the column');
$t->redis->command('SET', 'car:2', '{"model": "reply", "data": {"model": "Model 2", "seats": 4}}');
like($t->messages($audit), qr/in: model\n.*compared: 1 not comparable$/s, '...but may be, if the object has no id');
$t->redis->command('MSET', map { ("car:$_", qq({"id": $_, "model": "The Model $_", "seats": 4})) } 1 .. 20);
like($t->messages("$_; $audit"), qr/WARNING:  20 values .* in: model\n.*: 20 not comparable$/s, "a field that is formatted in all values makes none stale: $_")
  for 'RESET ROLE', 'SET ROLE app';
$t->redis->command('DEL', map { "car:$_" } 1 .. 20);
$t->redis->command('MSET', 'car:2', '{"model": "MODEL 2"}', 'car:3', '{"model": "The Model 3"}', 'car:4', '{"model": "Model 4"}');
$t->apply("SELECT mlcache.audit('car', repair => true)");
is($t->present(qw(car:2 car:3 car:4)), 'car:4', 'a repair removes a text that may only be formatted');
$t->redis->command('SET', 'car:4', '{"model": "Model 4", "maker": {"name": "Old"}}');
like($t->messages("$_; $audit"), qr/compared: 1 not comparable$/, "an audit calls no value with a nested row fresh: $_") for 'RESET ROLE', 'SET ROLE app';
$t->sql("SELECT mlcache.audit('car', repair => true)");
$t->quiesce;
is($t->present('car:4'), 'car:4', '...and a repair leaves it');

# Two more tables share the template, one attached before car and one after.  Only car 77 has no row anywhere.
$t->apply(<<"SQL");
CREATE TABLE photo AS SELECT id + 100 AS id, id AS car_id FROM car UNION SELECT 0, 78;
CREATE TABLE plate AS SELECT id, id AS car_id, 'Steel' AS model, 0 AS seats FROM car; ALTER TABLE plate ADD PRIMARY KEY (id), ADD UNIQUE (car_id);
SELECT mlcache.detach('car'); SELECT mlcache.attach('photo', 'car:{car_id}', action => 'delete'); $attach;
SELECT mlcache.attach('plate', 'car:{car_id}', action => 'delete')
SQL
$t->redis->command('MSET', 'car:77', '{}', 'car:78', '{}', split /[|\n]/, $t->sql("SELECT 'car:' || id, v FROM cached"));
is($t->sql("$audit ORDER BY key"), "car:1|stale\ncar:77|orphan", "an audit compares the keys that it shares with an older rule");
like($t->messages("SELECT mlcache.audit('plate')"), qr/\A(?!.*WARNING).*22 cached keys compared: 1 orphan, 21 not comparable$/s, "...but takes no other table's row for its own");
$t->apply("CREATE TABLE trailer AS SELECT id, CASE id WHEN 2 THEN 0 ELSE 4 END AS seats FROM car; ALTER TABLE trailer ADD PRIMARY KEY (id);"
	  . " SELECT mlcache.attach('trailer', 'car:{id}', action => 'delete')");
$t->quiesce;
$t->redis->command('MSET', split /[|\n]/, $t->sql("SELECT 'car:' || id, v FROM cached"));
like($t->messages("SELECT mlcache.audit('trailer')"), qr/\A(?!.*WARNING).*in full: seats\..*: 19 fresh, (1 orphan, )?\d not comparable$/s,
	"...nor that table's column of the same name");
$t->sql('ALTER TABLE trailer DROP CONSTRAINT trailer_pkey');
like($t->messages("SELECT mlcache.audit('trailer')"), qr/older rule are not compared\nHINT: +To have them compared, index .* 0 cached keys/s, 'without an index, it says that it leaves them out');
$t->sql('CREATE INDEX ON trailer (id)');
like($t->messages("SELECT mlcache.audit('trailer')"), qr/: 20 cached keys/, '...which need not be unique');
$t->apply("SELECT mlcache.attach_query('car:{n}', 'SELECT model FROM plate WHERE id = {n}', 'delete')");
like($t->messages("SELECT mlcache.audit('plate')"), qr/\A(?!.*older rule).*cached keys compared/s, 'a query leaves its keys to the older rule, and asks for no index');
unlike(PostgreSQL::Test::Utils::slurp_file($t->node->logfile), qr/Model \d/, 'no value is logged');
$t->stop;

$t = MlcKeys->new('compare_cluster', conf => "mlcache.delete_delays = ''", cluster => {});
$t->sql($cars);
fill();
is($t->sql($in_redis), $stale, 'the masters of a cluster vote together');
$t->apply($attach);
fill();
is($t->sql($audit), 'car:1|stale', '...in an audit too');
$t->stop;

done_testing();
