# The scenes of 340 and the random functions of 345, through every way in (lib/MlcWays.pm).
#
# A hit must be what a new session with the same settings gets without a cache, and that session
# must have no effect.  A new scene or source of those lists comes here by itself.
#
# Without MLC_LONG it takes every third source.
# To choose the seeds, set MLC_FUNCTION_SEEDS, for example to 1-5000.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcFunctions;
use MlcScenes;
use MlcTest;
use MlcWays;
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(time);

my ($first, $last) = split /-/, $ENV{MLC_FUNCTION_SEEDS} // '1-' . MlcFunctions::sources() * (MlcTest::LONG ? 3 : 1);
my @seeds = grep { MlcTest::LONG || $ENV{MLC_FUNCTION_SEEDS} || $_ % 3 == 1 } $first .. $last // $first;

# A change of roles is waited for in the database that makes it first.
my @DATABASES = qw(redis alone);

# A client stores at the second sight, and begins again once it knows which settings are read.
my $TRIES = 5;

my $t = MlcTest->new('ways', bare => 1, conf => <<'CONF');
max_connections = 100
jit = off
mlcache.synchronous_apply = on
mlcache.fault_points = 'results-admission=skip,results-worker=skip'
CONF
my $node = $t->node;
my $url = $t->redis->url;

$t->sql(<<'SQL');
CREATE DATABASE redis; CREATE DATABASE alone;
CREATE ROLE one; CREATE ROLE two NOINHERIT;
CREATE ROLE staff; CREATE ROLE ann; CREATE ROLE bob; CREATE ROLE web LOGIN NOINHERIT IN ROLE ann, bob;
GRANT SET ON PARAMETER plpgsql.variable_conflict TO PUBLIC;
SQL
$t->sql('ALTER ROLE ALL SET escape_string_warning = off') if $node->pg_version->major < 19;
$node->safe_psql($_, <<'SQL') for @DATABASES;
CREATE EXTENSION mlcache; CREATE EXTENSION citext;
ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO PUBLIC; ALTER DEFAULT PRIVILEGES GRANT ALL ON SEQUENCES TO PUBLIC;
CREATE TABLE one AS SELECT 1 AS id;
SQL
$node->safe_psql('alone', "SELECT mlcache.cache_results(); SELECT mlcache.watch('one')");
$node->safe_psql('redis', <<"SQL");
CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url', $TIMEOUTS);
SELECT mlcache.watch('one'); SELECT mlcache.wait_applied(mlcache.last_commit_version(), '$PATIENCE s');
SQL
MlcWays::start($node, $url);

sub uncached { return MlcScenes::session($node, 'mlcache.result_cache' => 'off', @_) }

my %owner = map { $_ => uncached(database => $_) } @DATABASES;
my (@story, @wrong, @readers, %hits);
my ($cases, $harmless) = (0, 0);

# Returns the errors.  New tables are watched, and the caller of fetch() does its duty.
sub migrate
{
	my ($sql) = @_;
	my $duties = <<'SQL';
SELECT mlcache.watch(c.oid) FROM pg_class c
WHERE relkind = 'r' AND relpersistence = 'p' AND NOT relhastriggers AND c.oid > 'public.one'::regclass;
SELECT mlcache.invalidate('k')
SQL

	push @story, "owner: $sql";
	return map { $_->[0] ? $_->[2] : () } map { [ $owner{$_}->run([ [ $sql, 0 ], [ $duties, 0 ] ]) ] } @DATABASES;
}

sub set_up { die "@_: $_" for migrate(@_) }

# A reader has a session in each way, and remembers what it has set.
sub new_reader
{
	my ($name, $user, @settings) = @_;
	my $reader = { name => $name, user => $user, sessions => [ map { MlcWays::open_session($_, $user) } @MlcWays::ALL ] };

	push @readers, $reader;
	run($reader, join ';', @settings);
	return $reader;
}

sub run
{
	my ($reader, $sql) = @_;
	my $failed = grep { $_->{run}->($sql) eq 'ERROR' } @{ $reader->{sessions} };

	push @story, "$reader->{name}: $sql";
	push @{ $reader->{settings} }, $sql if $sql =~ /^(RE)?SET / && !$failed;
}

sub with_tense { return $_[0] =~ s/<([\d.]+)>/$1 < $_[1] ? '<past>' : '<present>'/ger }

# What a new session gets, or 'an effect'.
sub truth
{
	my ($reader, $database, $expression) = @_;
	my $wire = uncached(database => $database, user => $reader->{user});
	my ($logged, $start) = (-s $node->logfile, time);
	my $state = "SELECT txid_current_if_assigned(), concat(current_setting('app.seen', true), current_setting('app.tenant', true))";
	my $before = MlcWays::value_of($wire, join ';', @{ $reader->{settings} }, 'SET mlcache.result_cache = off', 'BEGIN', $state);
	my ($status, $value, $messages) = $wire->run([ [ "SELECT $expression", 0 ] ]);
	my $has_acted = $messages ne '' || MlcWays::value_of($wire, $state) ne $before
	  || slurp_file($node->logfile, $logged) =~ /LOG:  called/
	  || MlcWays::value_of($wire, 'SELECT lastval()') ne 'ERROR';

	$wire->run([ [ 'ROLLBACK', 0 ] ]);
	$wire->put('X', '');
	return 'ERROR' if $status;
	return $has_acted ? 'an effect' : with_tense($value, $start);
}

# Asks each way until it hits, and returns the names of those that have.  What an old session gets by
# really running depends on the plans that it keeps, so only the misses of a new one are compared.
sub ask
{
	my ($reader, $query, $tries) = @_;
	my $expression = "(SELECT array_agg(q)::text FROM ($query) q WHERE $cases > 0)";
	my $is_new = !$reader->{has_asked}++;
	my (%truth, @hit);

	push @story, "$reader->{name}: $query";
	while (my ($i, $way) = each @MlcWays::ALL)
	{
		my ($value, $hit, $start);

		for (1 .. $tries)
		{
			$start = time;
			($value, $hit) = $reader->{sessions}[$i]{ask}->($expression);
			last if $hit || $value eq 'ERROR';
		}
		next unless $hit || ($is_new && ($tries == 1 || $value eq 'ERROR'));
		my $truth = $truth{ $way->{database} } //= truth($reader, $way->{database}, $expression);

		push @hit, $way->{name} if $hit;
		$value = with_tense($value, $start);
		s/<past>/<present>/g for $way->{declared} ? ($value, $truth) : ();
		next if $value eq $truth || (!$hit && $truth eq 'an effect');
		push @wrong, sprintf 'at step %d, a %s of %s gives %s in place of %s', scalar @story, $hit ? 'hit' : 'miss', $way->{name}, $value, $truth;
	}
	return @hit;
}

sub finish
{
	my ($title) = @_;

	$_->{close}->() for map { @{ $_->{sessions} } } splice @readers;
	ok(!@wrong, $title) or diag join "\n", @story, @wrong;
	@story = @wrong = ();
}

sub play_scene
{
	my ($head, @steps) = @_;
	my $schema = 's' . ++$cases;
	my (%named, $query);

	set_up(MlcScenes::stage($schema));
	for (map { s/SCENE/$schema/gr =~ s/-- fails//r } @steps)
	{
		my ($who, $how, $sql) = /^(.)(.) ?(.*)/s;
		my $reader = $who eq 'c' ? undef : ($named{$who} //= new_reader($who, 'postgres', "SET search_path = $schema"));

		if (!$reader) { set_up($sql) }
		elsif ($how =~ /[=!]/) { ask($reader, $query = $sql || $query, $TRIES) }
		elsif ($how eq ':')
		{
			/^(ALTER|INSERT)/ ? set_up($_) : run($reader, $_) for map { $_->[0] } @{ MlcWire::statements($sql) // [ [$sql] ] };
		}
	}
	finish($head =~ s/^# //r);
}

sub play_seed
{
	my ($seed) = @_;
	my $program = MlcFunctions::program($seed);
	my $query = $program->{query} =~ s/\$1/1/gr;

	$cases++;
	set_up('REVOKE staff FROM ann, bob; ALTER ROLE ann NOBYPASSRLS; DROP SCHEMA IF EXISTS front, app, vault CASCADE;'
		  . $MlcFunctions::SCHEMA . join ';', @{ $program->{objects} });
	@story = @{ $program->{objects} };
	my @settings = ('SET search_path = front, app', 'SET role = ann', "SET app.tenant = '1'", "SET app.claims = '[1, 10]'");
	my $old = new_reader('old', 'web', @settings);
	my @hit = ask($old, $query, $TRIES);

	note "seed $seed hits in: " . join ', ', @hit;
	if ($program->{harmless} && @hit)
	{
		$harmless++;
		$hits{$_}++ for @hit;
	}
	for (1 .. (MlcTest::LONG ? 3 : 1))
	{
		my $change = MlcFunctions::change($program, @settings);

		$change =~ /^SET/ ? run($old, $change) : migrate($change);
		ask($old, $query, $TRIES);
		ask(new_reader('new', 'web', @{ $old->{settings} }), $query, 1);
	}
	finish("seed $seed");
}

for my $scene (split /\n\n/, MlcScenes::with_functions(slurp_file("$FindBin::RealBin/340_results_functions.pl") =~ s/.*^__DATA__\n//msr))
{
	# Only a plain statement can be an EXECUTE.
	play_scene(split /\n(?!\t)/, $scene) unless $scene =~ /^.[=!] EXECUTE/m || $ENV{MLC_FUNCTION_SEEDS};
}
play_seed($_) for @seeds;

cmp_ok($harmless, '>', 0, 'some functions are harmless');

# fetch() caches nothing that reads a setting, and a read set nothing that catches an error.
for my $name (map { $_->{name} } @MlcWays::ALL)
{
	my $count = $hits{$name} // 0;

	cmp_ok($count, '>=', 0.4 * $harmless, "$count of $harmless harmless functions hit in $name");
}

MlcWays::stop();
done_testing();
