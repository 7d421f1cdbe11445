# What Django, Rails, Laravel and Keyv have stored is compared with its rows, by the programs of contrib/.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IPC::Run;
use MlcKeys;
use Test::More;

my $port = MlcRedis::free_port();
my $url = "redis://127.0.0.1:$port/0";
my $t = MlcKeys->new('compare_libraries', redis => [ '--port', $port, '--bind', '127.0.0.1' ], url => $url);
my $remarks;
my %programs = (
	':1:' => [ $ENV{MLC_PYTHON} // '/usr/bin/python3', 'compare_django.py' ],
	'shop:' => [ 'ruby', 'compare_rails.rb' ],
	'laravel_database_laravel_cache:' => [ 'php', 'compare_laravel.php' ],
	'keyv::' => [ 'node', 'compare_keyv.js' ]);

local @ENV{qw(PGHOST PGPORT PGDATABASE PGUSER REDIS_URL LC_ALL)} =
  ($t->node->host, $t->node->port, 'postgres', $t->sql('SELECT user'), $url, 'C.UTF-8');

# Starts a program, and returns code that waits for its findings, or else its remarks.
sub start
{
	my ($prefix, @arguments) = @_;
	my ($interpreter, $file) = @{ $programs{$prefix} };
	my ($out, $err);
	my $run = IPC::Run::start([ $interpreter, "$FindBin::RealBin/libraries/$file", @arguments ], '>', \$out, '2>', \$err);

	return sub { $run->finish or die "$file: $out $err"; note $err; $remarks = $err; $out || $err };
}

# The key of booking 11 is deleted between the two looks.
sub findings
{
	my ($prefix, $kind) = @_;
	my $hold = $t->hold('compare-second-look');
	my ($out, $finish);

	local $ENV{PGOPTIONS} = '-c mlcache.fault_points=compare-second-look=wait';
	if ($prefix =~ /keyv/)
	{
		my $query = "SELECT concat_ws(' ', key, class, field, equal, compared) FROM mlcache.compare('bookings', '$prefix$kind:{id}')";
		my $run = IPC::Run::start([ 'psql', '-XAtc', $query ], '>', \$out, '2>', \my $err);

		$finish = sub { $run->finish or die $err; $out };
	}
	$finish //= start($prefix, 'bookings', "$prefix$kind:{id}");
	$t->wait_held('compare-second-look');
	$t->redis->command('DEL', "$prefix$kind:11");
	$hold->quit;
	return [ sort map { s/^\Q$prefix$kind://r =~ s/ \d+ \d+$//r } split /\n/, $finish->() ];
}

$t->sql(<<'SQL');
CREATE TABLE bookings (id int PRIMARY KEY, guest text, fare numeric(8, 2), paid bool, state int, code uuid, day date, made_at timestamptz, wish text,
	extras jsonb DEFAULT '{"bed": [1, "é"]}', rooms int[] DEFAULT '{1,2}');
INSERT INTO bookings SELECT g, 'Zoë ' || g, g * 1.1 + 0.03, g % 2 = 0, g % 2, md5(g::text)::uuid, date '2024-03-01' + g,
	timestamptz '2024-01-01' + g * interval '7 days 1.234567 s', CASE WHEN g <= 20 THEN repeat('quiet ', 50 * g) END FROM generate_series(1, 40) g;
CREATE TABLE members AS SELECT g AS id, g AS booking_id, 1 AS plan, '555' AS phone, timestamp '2024-01-01 10:00:00.12' AS updated_at FROM generate_series(1, 20) g;
ALTER TABLE members ADD PRIMARY KEY (id);
CREATE TABLE clubs (id int PRIMARY KEY, updated_at timestamp);
INSERT INTO clubs SELECT id, timestamp '2023-01-01' + (id = 1)::int * interval '1 s' FROM members
SQL
start($_)->() for sort keys %programs;
$t->sql(<<'SQL');
UPDATE bookings SET guest = 'Max' WHERE id = 1;
UPDATE bookings SET fare = fare + 0.01 WHERE id IN (2, 11);
UPDATE bookings SET paid = NOT paid WHERE id = 3;
UPDATE bookings SET state = 2 WHERE id = 4;
UPDATE bookings SET code = gen_random_uuid() WHERE id = 5;
UPDATE bookings SET day = day + 1 WHERE id = 6;
UPDATE bookings SET made_at = made_at + '1 hour' WHERE id = 7;
UPDATE bookings SET wish = NULL WHERE id = 8;
DELETE FROM bookings WHERE id = 9;
UPDATE bookings SET extras = '{}', rooms = '{1,3}' WHERE id = 10;
UPDATE bookings SET id = id;
UPDATE members SET plan = 2, updated_at = updated_at + (id - 1) * interval '1 ms' WHERE id <= 2
SQL
for my $prefix (sort keys %programs)
{
	$t->redis->command('SET', "${prefix}booking:40", "\x80\x04 garbage");
	is(join(', ', @{ findings($prefix, 'booking') }),
		'1 stale guest, 10 differs extras, 10 differs rooms, 2 stale fare, '
		  . '3 stale paid, 4 stale state, 5 stale code, 6 stale day, 7 stale made_at, 8 stale wish, 9 orphan',
		"$programs{$prefix}[1]: the changed rows are found, and no others");
	is(join(', ', grep { !/differs guest/ } @{ findings($prefix, 'summary') }), '2 differs fare, 9 orphan', '...and a formatted value is never stale');
	like($remarks, qr/39 keys: .*1 orphan.*never compared: code/s, '...the totals are printed') if $prefix !~ /keyv/;
}
for my $prefix (grep { !/keyv/ } sort keys %programs)
{
	my ($interpreter, $file) = @{ $programs{$prefix} };
	my $dir = PostgreSQL::Test::Utils::tempdir_short();
	local @ENV{qw(MLCACHE_SIDECAR_DIR MLCACHE_REDIS_URL MLCACHE_PRIMARY_URL)} =
	  ($dir, "$url?timeout=$ENV{MLC_PATIENCE}000", "postgres://$ENV{PGUSER}@/postgres?host=$ENV{PGHOST}&port=$ENV{PGPORT}");
	my $idle = "${prefix}booking:20";

	$t->redis->command('RESTORE', $idle, 0, $t->redis->command('DUMP', $idle), qw(REPLACE IDLETIME 100000));
	PostgreSQL::Test::Utils::append_to_file("$dir/rules", "bookings ${prefix}booking:{id}");
	IPC::Run::run([ 'mlcache-sidecar', 'compare', "$dir/rules", $interpreter, "$FindBin::RealBin/libraries/$file", $file =~ /rails/ ? 'decode' : '--decode' ],
		'>', \my $report);
	like($report, qr/39 keys: 28 fresh, 8 stale .*1 differing, 1 without a row, 1 not comparable/, "$file decodes for the sidecar");
	cmp_ok($t->redis->command('OBJECT', 'IDLETIME', $idle), '>', 90000, '...and no key counts as used')
	  if !ref $t->redis->try(qw(CLIENT NO-TOUCH OFF));
}
like(start($_, 'bookings', "${_}sealed:{id}")->(), qr/sealed:2 stale fare/, "$programs{$_}[1]: a value may give other JSON each time")
  for ':1:', 'laravel_database_laravel_cache:';
like(start('shop:', 'members', 'shop:sealed/{id}')->(), qr{sealed/2 stale plan}, 'so may a record of Rails');
for my $kind (qw(members hash))
{
	is(start('shop:', 'members', "shop:$kind/{id}")->(), "shop:$kind/1 stale plan 18 19\n", "$kind: an entry is stale only if Rails would serve its version");
	like($remarks, qr/1 entries were left out.*18 fresh, 1 stale/s, '...and the other is counted');
}
like(start('shop:', 'members', "shop:$_")->(), qr{/2\S* stale plan}, "nor is it left out for the version of another record: $_")
  for 'bookings/{id}/member', 'of/{booking_id}';
is(start('shop:', 'members', 'shop:clubs/{id}/member')->() =~ s/ .*//gr =~ s/(.*\n)\1+/$1/r, "shop:clubs/2/member\n", '...unless that record has been touched');
like(start('shop:', 'members', 'shop:own/{id}')->(), qr{own/2 stale plan}, 'a version that is no time hides nothing');
like(start($_, 'members', "${_}joined:{id}")->(), qr/1 fresh, 1 not comparable.*were not compared/s, "$programs{$_}[1]: a record with an old association is not fresh")
  for grep { !/keyv/ } sort keys %programs;
like(start(':1:', 'bookings', ':1:query:{id}')->(), qr/query:2 stale fare/, 'a QuerySet is compared');
like(start('shop:', 'bookings', 'shop:raw:{id}')->(), qr/raw:2 stale fare/, 'so is a raw value of Rails');
like(start($_, 'bookings', 'booking:{id}')->(), qr/No key matches/, "$programs{$_}[1]: a missing prefix is pointed out")
  for grep { !/keyv/ } sort keys %programs;

# Errors get logged, and may quote the statement with its arguments.
for my $prefix (':1:', 'laravel_database_laravel_cache:')
{
	my $error = eval { start($prefix, 'bookings', "${prefix}booking:{pk}")->() } // $@;

	like($error, qr/column "pk" of the key template/, "$programs{$prefix}[1]: a wrong template is refused");
	ok(($error . PostgreSQL::Test::Utils::slurp_file($t->node->logfile)) !~ /quiet quiet/, '...before any value is sent');
}
$t->stop;

done_testing();
