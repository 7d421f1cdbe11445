# Random rows are cached in the shapes of real libraries, and then changed.  No changed value may
# be fresh, and no true one stale.  For a long run set MLC_COMPARE_SEEDS, for example to 1-100.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use MlcSession;
use Test::More;

my ($first, $last) = split /-/, $ENV{MLC_COMPARE_SEEDS} // (MlcTest::LONG ? '1-10' : '1-1');
my $t = MlcKeys->new('compare_seeded');

# A column's type, a random value, and its changes from the smallest to a large one.
my $moment = q{timestamp '2024-01-01' + floor(random() * 1e7) * interval '1 s' + CASE WHEN random() < 0.5 THEN random() * interval '1 s' ELSE '0' END};
my @moves = map { "x + '$_'" } '1 ms', '-1 ms', '0.4 s', '15 min', '-1 hour', '5 hours 30 min', '1 day';
my %columns = (
	an_int => [ 'int', 'floor(random() * 5)', 'x + 1', '-x - 1' ],
	a_bigint => [ 'bigint', '9007199254740000 + floor(random() * 1e4)::bigint', 'x + 1', 'x / 2' ],
	a_price => [ 'numeric(10, 2)', 'random() * 100', 'x + 0.01', 'x + 10' ],
	a_balance => [ 'numeric', '5e21 + floor(random() * 1e6)::numeric', 'x + 1e-9', 'x + 1e6', '0' ],
	a_double => [ 'float8', 'random() + 1', 'x * (1 + 3e-16::float8)', 'x + 1e-7', '-x' ],
	a_real => [ 'real', 'random() + 1', 'x + 2e-7', 'x * 2' ],
	a_bool => [ 'bool', 'random() < 0.5', 'NOT x' ],
	a_text => [ 'text', q{repeat('Zoë said ' || floor(random() * 99) || '. ', floor(random() * 4)::int)}, "x || ' '", "x || 'more'", "upper(x) || '!'" ],
	a_char => [ 'char(6)', 'floor(random() * 99)', "x || 'a'" ],
	an_enum => [ 'mood', q{CASE WHEN random() < 0.5 THEN 'glad' ELSE 'sad' END}, q{CASE x WHEN 'glad' THEN 'sad' ELSE 'glad' END} ],
	a_uuid => [ 'uuid', 'md5(random()::text)', 'md5(x::text)' ],
	a_date => [ 'date', "date '2024-01-01' + floor(random() * 999)::int", 'x + 1', 'x - 1' ],
	a_time => [ 'time(0)', $moment, "x + '1 s'", "x + '1 hour'" ],
	a_timestamp => [ 'timestamp', $moment, @moves ],
	a_timestamptz => [ 'timestamptz', $moment, @moves ],
	a_jsonb => [ 'jsonb', "jsonb_build_object('k', floor(random() * 9))", q{x || '{"l": 0}'}, "'[]'" ],
	an_array => [ 'int[]', 'ARRAY[1, floor(random() * 9)]', 'x || 1', "'{}'" ]);
my @names = sort keys %columns;

# How a library writes x: by type, or else as PostgreSQL's JSON.
my $iso = q{'YYYY-MM-DD"T"HH24:MI:SS.MS"Z"'};
my %shapes = (
	'row_to_json' => {},
	'node-postgres' => {
		(map { $_ => 'x::text' } qw(a_bigint a_price a_balance)),
		(map { $_ => "to_char(x, $iso)" } qw(a_timestamp a_timestamptz)),
		a_date => "to_char(x - interval '5:30', $iso)" },
	'Python' => { (map { $_ => 'x::text' } qw(a_price a_balance a_timestamp)), a_timestamptz => "x::timestamp + '2 hours' || '+02:00'",
		a_real => 'x::float8', a_uuid => "replace(x::text, '-', '')" },
	'PDO' => { (map { $_ => 'x::text' } @names), a_bool => 'x::int' },
	'Go' => { an_int => 'nullif(x, 0)', a_bool => 'nullif(x, false)', a_text => "nullif(x, '')", omits => 1 });

sub object_of
{
	my ($shape) = @_;
	my $fields = join ', ', map { "'${\ s/_(.)/\u$1/gr}', " . ($shape->{$_} // 'x') =~ s/\bx\b/$_/gr } @names;

	return ($shape->{omits} ? 'jsonb_strip_nulls' : '') . "(jsonb_build_object('id', id, $fields))";
}

# Each row of the first 200 gets one change at most, and together they get all.
sub plant
{
	my @changes = map { my $name = $_; map { [ $name, $_ ] } 'NULL', @{ $columns{$name} }[ 2 .. $#{ $columns{$name} } ] } @names;
	my %taken;

	return join '', map {
		my ($name, $change) = @$_;
		my $id;

		do { $id = 1 + int rand 200 } while $taken{$id}++;
		"UPDATE thing SET $name = (" . $change =~ s/\bx\b/$name/gr . ")::$columns{$name}[0] WHERE id = $id;\n";
	} @changes;
}

$t->sql("ALTER DATABASE postgres SET TimeZone = UTC; CREATE TYPE mood AS ENUM ('glad', 'sad')");
for my $seed ($first .. $last)
{
	srand $seed;
	$t->sql("DROP TABLE IF EXISTS thing, former; SELECT setseed(1.0 / $seed); CREATE TABLE thing AS SELECT g AS id, g / 2 AS pair, "
		  . join(', ', map { "($columns{$_}[1])::$columns{$_}[0] AS $_" } @names)
		  . ' FROM generate_series(1, 240) g; ALTER TABLE thing ADD PRIMARY KEY (id); CREATE TABLE former AS TABLE thing; ' . plant());
	for my $name (sort keys %shapes)
	{
		for my $form ([ 'id', "jsonb_build_object('value', object)" ], [ 'pair', 'jsonb_agg(object ORDER BY id)' ])
		{
			my ($column, $value) = @$form;
			my $values = "SELECT 'k:' || $column AS key, $value AS v FROM (SELECT id, pair, ${\ object_of($shapes{$name})} AS object FROM %s) s"
			  . ' GROUP BY ' . ($column eq 'id' ? 'id, object' : 'pair');
			my ($changed, $true, $accused, $totals) = split /\n/, $t->sql(<<"SQL");
CREATE TEMP TABLE cached AS SELECT key, o.v, o.v <> n.v AS changed FROM (${\ sprintf $values, 'former'}) o JOIN (${\ sprintf $values, 'thing'}) n USING (key);
SELECT count(*) FROM cached WHERE changed;
SELECT count(*) FROM cached WHERE NOT changed;
SELECT count(*) FROM mlcache.compare('thing', 'k:{$column}', (SELECT jsonb_object_agg(key, v) FROM cached)) JOIN cached USING (key) WHERE NOT changed;
SELECT mlcache.last_comparison()
SQL
			my ($fresh, $stale) = map { $totals =~ /(\d+) $_/ ? $1 : 0 } 'fresh', 'stale';

			is("$fresh fresh, $accused accused", "$true fresh, 0 accused", "seed $seed, $name by $column: just the true values are fresh");
			cmp_ok($stale, '>=', $changed / 4, '...and the plain changes are stale');
		}
	}
}

# ---------- beside a writer ----------

# It stores a value after each commit, except for row 1.  So the first look meets some that are old.
my $session = MlcSession->new($t);
my $writer = MlcSession->new($t);

sub store
{
	my ($where) = @_;

	$t->redis->command('MSET', split /[|\n]/, $writer->ask("SELECT 'id:' || id, to_jsonb(w) FROM written w WHERE $where"
		  . " UNION ALL SELECT 'pair:' || pair, jsonb_agg(w) FROM written w WHERE $where GROUP BY pair"));
	return;
}

sub write_until
{
	my ($name, $is_done) = @_;

	$t->wait_for($name, sub {
		my $where = 'pair % 20 = ' . (1 + int rand 19);

		$writer->ask("UPDATE written SET n = n + 1 WHERE $where");
		my $done = $is_done->();

		store($where);
		return $done;
	});
	return;
}

$t->sql('CREATE TABLE written (id int PRIMARY KEY, pair int, n int); INSERT INTO written SELECT g, g / 2, 0 FROM generate_series(1, 2000) g;'
	  . 'CREATE TABLE found (keys text)');
store('true');
$t->sql('UPDATE written SET n = 1 WHERE id = 1');

# The writer's delay has no bound, so the only second look must be the one that is held.
$session->ask("SET mlcache.fault_points = 'compare-second-look=wait,compare-confirm=skip'; SET client_min_messages = error");
for my $column (qw(id pair))
{
	my $hold = $t->hold('compare-second-look');

	$t->sql('DELETE FROM found');
	$writer->ask('UPDATE written SET n = n + 1 WHERE pair % 20 = 1');
	$session->begin("INSERT INTO found SELECT string_agg(key, ' ') FROM mlcache.compare('written', '$column:{$column}') WHERE class = 'stale'");
	write_until('the second look', sub { $t->is_held('compare-second-look') });
	store('pair % 20 = 1');
	$hold->quit;
	write_until('the comparison', sub { $t->sql('SELECT count(*) FROM found') });
	is($t->sql('TABLE found'), $column eq 'id' ? 'id:1' : 'pair:0', "by $column, only the forgotten key is stale beside a writer");
}
$_->quit for $session, $writer;
$t->stop;

done_testing();
