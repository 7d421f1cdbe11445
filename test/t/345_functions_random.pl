# Random functions under the result cache, judged by a database that has none.
#
# Each seed makes its functions (lib/MlcFunctions.pm) in both databases.  Every session has a twin
# in the other one.  Old and new sessions of two roles call the functions, between migrations and
# changes of rights and settings.  A failure prints all that its seed has done.
#
# To choose the seeds, set MLC_FUNCTION_SEEDS, for example to 1-5000.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcFunctions;
use MlcNode;
use MlcScenes;
use Test::More;
use Time::HiRes qw(time);

my ($first, $last) = split /-/, $ENV{MLC_FUNCTION_SEEDS} // '1-' . MlcFunctions::sources() * ($ENV{MLC_LONG} ? 10 : 1);
my @DATABASES = qw(cached plain);

my $node = MlcNode->new('functions');
$node->init;
$node->append_conf('postgresql.conf', <<'CONF');
shared_preload_libraries = 'mlcache'
search_path = 'front, app'
log_statement = none
jit = off
CONF
$node->append_conf('postgresql.conf', 'escape_string_warning = off') if $node->pg_version->major < 19;
$node->start;
$node->safe_psql('postgres', <<'SQL');
CREATE DATABASE cached; CREATE DATABASE plain;
CREATE ROLE staff; CREATE ROLE ann; CREATE ROLE bob; CREATE ROLE web LOGIN NOINHERIT IN ROLE ann, bob;
GRANT SET ON PARAMETER plpgsql.variable_conflict TO PUBLIC;
SQL
$node->safe_psql('cached', 'CREATE EXTENSION mlcache; SELECT mlcache.cache_results()');

my %owner = map { $_ => MlcScenes::session($node, database => $_, 'mlcache.result_cache' => 'off', client_min_messages => 'error') } @DATABASES;
my ($calls, $hits, $runs, $program, @story) = (0, 0, 0);

# Rows and messages, in which a time is only the present or the past.
sub ask
{
	my ($wire, $sql) = @_;
	my $start = time;
	my (undef, $rows, $messages) = $wire->run([ [ $sql, 0 ] ]);

	$messages =~ s/^psql:\S+ |\n(?:QUERY|CONTEXT):.*?(?=\npsql:|\z)//gms;
	return "$rows$messages" =~ s/<([\d.]+)>/$1 < $start ? '<past>' : '<present>'/ger;
}

sub set_up
{
	my ($sql) = @_;

	for (map { ask($owner{$_}, $sql) } @DATABASES) { die "$sql: $_" if /ERROR/ }
}

sub differ { die { story => join "\n", @story, "with the cache: $_[0]", "without it: $_[1]" } }

sub on_both
{
	my ($session, $sql) = @_;
	my ($cached, $plain) = map { ask($session->{$_}, $sql) } @DATABASES;

	push @story, ($session->{name} // 'owner') . ": $sql";
	differ($cached, $plain) if $cached ne $plain;
	return $plain;
}

sub connect_to
{
	my ($database, $settings) = @_;
	my $wire = MlcScenes::session($node, database => $database, user => 'web');

	ask($wire, join ';', map { $settings->{$_} } sort keys %$settings);
	return $wire;
}

sub new_session
{
	my ($name, $settings) = @_;

	push @story, "$name connects: " . join '; ', sort values %$settings;
	return { name => $name, settings => {%$settings}, map { $_ => connect_to($_, $settings) } @DATABASES };
}

sub change
{
	my ($session) = @_;
	my $sql = MlcFunctions::change($program, values %{ $session->{settings} });
	my ($setting) = $sql =~ /^SET (\S+)/;
	my $answer = on_both($setting ? $session : \%owner, $sql);

	# PostgreSQL 19 refuses to turn standard_conforming_strings off.
	$session->{settings}{$setting} = $sql if $setting && $answer !~ /ERROR/;
}

sub hits { return ask($owner{cached}, 'SELECT hits FROM mlcache.stat_result_totals') }

# PostgreSQL keeps plans through some changes, so what an old session gets depends on when it has planned,
# and a hit plans nothing.  So it may also get what a new session would, or what it gets by really running.
sub call
{
	my ($session, $k) = @_;
	my $query = $program->{query} =~ s/\$1/$k/gr;
	my $sql = $session->{prepared} ? "EXECUTE p($k)" : $query;
	my $before = hits();
	my ($cached, $plain) = map { ask($session->{$_}, $sql) } @DATABASES;
	my $hit = hits() - $before;

	push @story, "$session->{name}: $sql -> $cached" . ($hit ? ' (hit)' : '');
	on_both($session, 'COMMIT') if delete $session->{in_transaction};
	@$session{qw(answer hit)} = ($cached, $hit);
	return if $cached eq $plain;
	differ($cached, $plain) if $session->{name} eq 'new';
	return if $cached eq ask(connect_to('plain', $session->{settings}), $query);
	differ($cached, $plain) if $hit || $cached =~ /cached plan/;
	differ($cached, $plain) if !$program->{freezes} && $cached ne ask($session->{cached}, "SET LOCAL mlcache.result_cache = off; $sql");
}

# Some have run the functions before they first use the cache, and some have prepared the call.
sub old_session
{
	my ($name) = @_;
	my $session = new_session($name, { role => 'SET role = ann', 'app.tenant' => "SET app.tenant = '1'", 'app.claims' => "SET app.claims = '[1, 10]'" });

	change($session) if rand() < 0.5;
	if (rand() < 0.3)
	{
		on_both($session, $session->{settings}{plan_cache_mode} = 'SET plan_cache_mode = force_generic_plan') if rand() < 0.5;
		on_both($session, $session->{prepared} = "PREPARE p(int) AS $program->{query}");
	}
	if (rand() < 0.4)
	{
		on_both($session, 'SET mlcache.result_cache = off');
		call($session, 1);
		on_both($session, 'RESET mlcache.result_cache');
	}
	return $session;
}

# Leaves a transaction open in which ann has made the call, unless that fails.
sub begin
{
	my ($session, $k) = @_;
	my $sql = "BEGIN; SET role = ann; $program->{query} LIMIT 1; $session->{settings}{role}" =~ s/\$1/$k/gr;

	push @story, "$session->{name}: $sql";
	$session->{in_transaction} = !grep { ask($session->{$_}, $sql) =~ /ERROR/ } @DATABASES;
	on_both($session, 'ROLLBACK') unless $session->{in_transaction};
}

# Both have just repeated a call.  An answer that depends on the age of a session is not harmless.
# The entry of a generic plan need not serve a session that still makes custom ones.
sub count_hits
{
	my ($old, $new) = @_;

	return if !$program->{harmless} || $old->{answer} =~ /ERROR/ || $old->{answer} ne $new->{answer};
	for my $session ($old, $new->{prepared} ? () : $new)
	{
		$calls++;
		$hits += $session->{hit};
		$program->{missed} ||= !$session->{hit};
	}
}

sub play
{
	my @old = map { old_session($_) } qw(a b);

	for (1 .. 4)
	{
		my ($session, $k) = (MlcFunctions::pick(@old, $old[0]), MlcFunctions::pick(1, 1, 1, 2));

		call($session, $k) for 1 .. 3;

		my $new = new_session('new', $session->{settings});

		on_both($new, $new->{prepared} = $session->{prepared}) if $session->{prepared};
		call($new, $k);
		count_hits($session, $new);
		change($session) for 1 .. MlcFunctions::pick(1, 1, 2);
		begin($session, $k) if rand() < 0.35;
		call($session, $k);
		call(new_session('new', $session->{settings}), $k) if rand() < 0.5;
		on_both($session, "SHOW app.seen");
	}
	on_both(\%owner, 'SELECT count(*), (SELECT last_value FROM counter) FROM log');
}

# The story of a difference, or ''.
sub run
{
	my ($seed, @without) = @_;
	my $faults = join ',', map { "$_=skip" } 'results-admission', 'results-worker', @without;

	$program = MlcFunctions::program($seed);
	@story = @{ $program->{objects} };
	set_up("ALTER DATABASE cached SET mlcache.fault_points = '$faults'; REVOKE staff FROM ann, bob; ALTER ROLE ann NOBYPASSRLS");
	set_up('DROP SCHEMA IF EXISTS front, app, vault CASCADE');
	set_up('VACUUM') if ++$runs % 40 == 0;
	set_up(join ';', $MlcFunctions::SCHEMA, @story);
	ask($owner{cached}, 'SELECT mlcache.reset_stats()');
	return eval { play(); 1 } ? '' : ref $@ ? $@->{story} : die $@;
}

set_up("ALTER DEFAULT PRIVILEGES GRANT ALL ON $_ TO PUBLIC") for qw(TABLES SEQUENCES);
for my $seed ($first .. $last // $first)
{
	is(run($seed), '', "seed $seed: rows, errors and effects are those without the cache");
	note join "\n", "seed $seed has missed:", @story,
	  ask($owner{cached}, 'SELECT DISTINCT last_reason FROM mlcache.stat_results')
	  if $program->{missed};
}
cmp_ok($hits, '>=', 0.95 * $calls, "$hits of $calls harmless calls hit when they are repeated");

# Each rule, and what a program must have to need it.
my %RULES = (
	'notes-backslash' => qr/plpgsql.*length\('a/,
	'notes-estimates' => qr/nobody/,
	'notes-folded' => qr/(app\.tenant|item).*IMMUTABLE|IMMUTABLE.*(app\.tenant|item)/s,
	'notes-folded-tags' => qr/(helper|fixed)\(.*IMMUTABLE|IMMUTABLE.*(helper|fixed)\(/s,
	'notes-formats' => qr/plpgsql.*(date '01|k = NULL)/,
	'notes-literals' => qr/timestamptz E?'n/,
	'notes-meanings' => qr/sql AS \$\$SELECT \((helper|fixed)\(.*\z/,
	'notes-output' => qr/(:=|RETURN) \(bytea/,
	'notes-rights' => qr/(:=|RETURN) \(guarded.*\z/,
	'notes-schemas' => qr/plpgsql.*vault/,
	'notes-sweep' => qr/plpgsql.*helper/,
	'observe-aborted' => qr/1 \/ \(v - k\)/,
	'observe-any-name' => qr/string_agg/,
	'observe-calendar' => qr/reverse/,
	'observe-casts' => qr/client INTO n.*\z/,
	'observe-checks' => qr/mine/,
	'observe-compiled' => qr/TYPE :=|ROWTYPE/,
	'observe-copied-types' => qr/%TYPE/,
	'observe-errors' => qr/undefined_table|insufficient_privilege/,
	'observe-own-settings' => qr/::int - 1.*SET app|SET app.*::int - 1/s,
	'observe-params' => qr/FOREACH s/,
	'observe-plpgsql-settings' => qr/ASSERT/,
	'observe-raise' => qr/RAISE LOG/,
	'observe-rights' => qr/(:=|RETURN) \(to_hex.*\z/,
	'observe-simple' => qr/(:=|RETURN) \(current_setting/,
	'observe-unplanned' => qr/no mood|length\(fixed/,
	'observe-workers' => qr/in_worker/,
	'results-clock' => qr/now\(\)|current_timestamp/,
	'results-key-role' => qr/current_user/,
	'results-key-settings' => qr/to_timestamp/,
	'results-key-vary' => qr/app\.tenant'\)/);

sub seed_that_needs
{
	my ($rule) = @_;

	for (my ($seed, $tries) = (1, 0); $tries < 100; $seed++)
	{
		next if join("\n", @{ MlcFunctions::program($seed)->{objects} }) !~ $RULES{$rule};
		return $seed if run($seed, $rule) ne '' && run($seed) eq '';
		$tries++;
	}
	return 0;
}

for my $rule ($ENV{MLC_LONG} ? sort keys %RULES : ())
{
	my $seed = seed_that_needs($rule);

	ok($seed, "without $rule, seed $seed differs");
}

$node->stop;
done_testing();
