# What the result cache keeps of a statement's text, and of its rows.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use Test::More;

my $node = $MlcScenes::primary = MlcNode->new('rows');
$node->init;
$node->append_conf('postgresql.conf', "shared_preload_libraries = 'mlcache'");
$node->append_conf('postgresql.conf', 'escape_string_warning = off') if $node->pg_version->major < 19;
$node->start;
$node->safe_psql('postgres', 'CREATE EXTENSION mlcache; SELECT mlcache.cache_results()');

# The trees of the two joins have one fingerprint, so only the text tells them apart.
for my $case (
	(map { [ 'on', $_ ] } split /\n(?!\t)/, <<'VALUES'), [ 'off', q{'\' --'} ], [ 'off', q{'\\\\'} ])
'a' LIKE'a' ESCAPE'\', ' --'
E'\' --', '\', ' --'
e'''\' --'
E'a' -- it's continued
	'\' --'
$$ -- $$, $a$ $$ ' $ab$ -- $a$
1 AS a$$, ' $$ -- '
1 AS "' -- "" /*"
VALUES
{
	my ($conforming, $values) = @$case;

	MlcScenes::run(<<"SCENE");
# comments are told from code behind @{[ $values =~ s/\s+/ /gr ]}
a: ALTER ROLE postgres SET standard_conforming_strings = $conforming
b: SELECT $values, count(*) FROM t JOIN u ON t.id = u.id
b= /* 1 */ SELECT $values,/* ' /* 2 */ */count(/**/*) FROM/**/t JOIN u ON t.id = u.id -- 3
b! SELECT $values, count(*) FROM t LEFT JOIN u ON t.id = u.id
a: ALTER ROLE postgres RESET ALL
SCENE
}
MlcScenes::run(do { local $/; <DATA> });

$node->safe_psql('postgres', join '', map { "CREATE TABLE sales_$_ (n int); SELECT n + 10 FROM sales_$_; SELECT n + 21 FROM sales_$_;" } 2020, 2021);
is($node->safe_psql('postgres', "SELECT query FROM mlcache.stat_results WHERE query ~ 'FROM sales_' ORDER BY 1"),
	"SELECT n + ? FROM sales_2020\nSELECT n + ? FROM sales_2021", 'the digits of a name tell statements apart, and those of a number do not');

# Asks for one row as asyncpg's fetchrow() does, and then for all.
sub after_first_row
{
	my ($sql) = @_;
	my $wire = MlcScenes::session($node, enable_seqscan => 'off', enable_bitmapscan => 'off', TimeZone => 'Europe/Berlin');

	for (1 .. 3)
	{
		$wire->put(@$_) for [ 'P', "\0$sql\0\0\0" ], [ 'B', "\0" x 8 ], [ 'E', pack 'xN', 1 ], [ 'S', '' ];
		$wire->answer == 0 or die $wire->{err};
	}
	return ($wire->run([ [ $sql, 0 ] ]))[1];
}

$node->safe_psql('postgres', "CREATE TABLE slot (at timestamp PRIMARY KEY, n int); INSERT INTO slot VALUES ('2025-03-30 02:30', 1), ('2025-03-30 03:30', 2)");
is(after_first_row("SELECT n FROM slot WHERE at = timestamptz '2025-03-30 03:30+02'"), "1\n2", 'two unique keys can equal one value of another type');
SKIP:
{
	skip 'WITHOUT OVERLAPS needs PostgreSQL 18', 1 if $node->pg_version < 18;
	$node->safe_psql('postgres', <<'SQL');
CREATE TABLE stay (room int4range, days int4range, n int, PRIMARY KEY (room, days WITHOUT OVERLAPS));
INSERT INTO stay VALUES ('[1,2)', '[1,2)', 1), ('[1,2)', '[2,3)', 1);
SQL
	is(after_first_row("SELECT n FROM stay WHERE room && '[1,2)' AND days && '[1,3)'"), "1\n1", 'and two temporal keys can overlap one range');
}

$node->stop;
done_testing();

__DATA__
# a blank between two words counts
a: SELECT count(*) FROM t a LEFT JOIN u ON false
a! SELECT count(*) FROM t aLEFT JOIN u ON false

# a statement keeps the meaning of its backslashes from when it was prepared
a: SET standard_conforming_strings = off
b: SET standard_conforming_strings = off
a: PREPARE p AS SELECT '\' --', count(*) FROM t JOIN u ON t.id = u.id
b: PREPARE p AS SELECT '\' --', count(*) FROM t LEFT JOIN u ON t.id = u.id
a: RESET standard_conforming_strings
b: RESET standard_conforming_strings
a: EXECUTE p
a=
b!

# a narrow row takes little more than its value
a: SELECT n FROM generate_series(1, 50000) n
a=

# values of each length and alignment come back, beside NULLs at each place
a: CREATE TABLE big AS SELECT repeat('x', 9000) AS packed, string_agg(md5(n::text), '') AS apart FROM generate_series(1, 200) n
a: SELECT nullif(n, 1) > 5, -nullif(n, 2)::int2, repeat('x', 120 + nullif(n, 3)), -nullif(n, 4)::int8, nullif(n, 5)::text::name,
	left('abcdefgh', nullif(n, 6)), nullif(n, 7) * interval '1 day', nullif(n, 8) / 3::float4, ARRAY[nullif(n, 9)::float8], nullif(n, 10) / 7.0,
	'a & b'::tsquery, '1 2'::int2vector, md5(n::text)::uuid, u.ctid, u, packed, apart, '', NULL FROM generate_series(0, 11) n, big, u
a=
a: SELECT FROM t
a=
