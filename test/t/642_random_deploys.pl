# Random files are deployed beside writers and readers: two at a time, and by two roles that share a key.
# MLC_SEED chooses other files.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IPC::Run;
use JSON::PP;
use List::Util qw(any shuffle);
use MlcJob;
use MlcKeys;
use PostgreSQL::Test::Utils;
use Test::More;

my $t = MlcKeys->new('random_deploys', conf => "mlcache.delete_delays = ''");
my @deploys = map { MlcJob->new($t) } 1, 2;
my $judge = MlcJob->new($t);
my $script = PostgreSQL::Test::Utils::tempdir() . '/load';
my $json = JSON::PP->new->canonical;
my $compared = 0;

$t->apply(<<'SQL');
CREATE TABLE a (id int PRIMARY KEY, n int, origin text); CREATE TABLE b (LIKE a INCLUDING ALL); CREATE TABLE c (LIKE a INCLUDING ALL);
INSERT INTO a SELECT generate_series(1, 5), 0, 'a'; INSERT INTO b SELECT id, n, 'b' FROM a; INSERT INTO c SELECT id, n, 'c' FROM a;
CREATE ROLE one; CREATE ROLE two; GRANT CREATE ON SCHEMA public TO one, two; GRANT USAGE ON FOREIGN SERVER redis TO one, two;
ALTER TABLE a OWNER TO one; ALTER TABLE b OWNER TO one; ALTER TABLE c OWNER TO two;
CREATE FUNCTION read_all(id int) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
	rule record;
BEGIN
	FOR rule IN SELECT * FROM mlcache.rules WHERE action <> 'delete' LOOP
		BEGIN
			PERFORM mlcache.get(replace(rule.key, '{id}', $1::text));
		EXCEPTION WHEN OTHERS THEN
			-- Only the read of a rule that has just been detached may fail, or of a key that another role has given up.
			IF SQLERRM !~ 'lost the rule' AND EXISTS (SELECT FROM mlcache.rules r WHERE r.id = rule.id) THEN
				RAISE;
			END IF;
		END;
	END LOOP;
END $$;
SELECT mlcache.attach('a', 'a:{id}')
SQL

# The advisory lock lets the test pause the writers.
append_to_file($script, <<'SQL');
\set id random(1, 5)
BEGIN;
SELECT pg_advisory_xact_lock_shared(1);
UPDATE a SET n = n + 1 WHERE id = :id;
UPDATE b SET n = n + 1 WHERE id = :id;
UPDATE c SET n = n + 1 WHERE id = :id;
COMMIT;
SELECT read_all(:id);
\sleep 20 ms
SQL
my $load = IPC::Run::start([ qw(pgbench -n -c 2 -T 3600 -f), $script, $t->node->connstr('postgres') ], '>&', \my $errors);

END { local $? = $?; $load->kill_kill if $load }

sub one_of
{
	my @choices = @_;

	return $choices[ rand @choices ];
}

# Spelled as export_rules() does.
sub random_entries
{
	my ($table) = @_;
	my @common = ([], [ action => 'delete' ], [ action => 'refresh' ], [ ttl => '01:00:00' ], [ servers => ['redis'] ]);
	my $row = one_of(@common, [ action => 'update' ], [ consistency => 'strong' ], [ columns => ['n'] ], [ filter => 'id < 5' ]);
	my $query = one_of("SELECT n FROM $table", $table eq 'c' ? () : "SELECT $table.n FROM a JOIN b USING (id)") . ' WHERE id = {id}';

	return ({ relation => "public.$table", key => "$table:{id}", @$row },
		{ key => "${table}_query:{id}", query => $query, search_path => 'public', @{ one_of(@common) } });
}

# Now and then the entry conflicts with the others of its key.
sub shared_entry
{
	my ($table) = @_;

	return { relation => "public.$table", key => 'shared:{id}', @{ one_of(([], [ ttl => '01:00:00' ]) x 5, [ consistency => 'strong' ]) } };
}

# $share is the part of the tables' own entries that the file has.
sub random_file
{
	my ($share, @tables) = @_;
	my @own = grep { rand() < $share } map { random_entries($_) } @tables;
	my @shared = map { shared_entry($_) } grep { rand() < 0.7 } @tables;

	return [ shuffle @own, @shared ];
}

sub random_call
{
	my ($file, $prune) = @_;

	return one_of('CALL mlcache.deploy_rules', 'SELECT mlcache.apply_rules') . "('@{[ $json->encode($file) ]}', prune => $prune)";
}

sub name_of
{
	my ($entry) = @_;

	return join ' ', $entry->{key}, $entry->{relation} // ();
}

# Entries as text, by their names.
sub by_name
{
	my ($entries) = @_;

	delete $_->{capture} for @$entries;
	return { map { name_of($_) => $json->encode($_) } @$entries };
}

sub rules_of
{
	my ($role) = @_;

	return by_name(decode_json($t->sql("SET ROLE $role; SELECT mlcache.export_rules()")));
}

# The table whose rows the shared key shows, or '' while it has no rule that may load it.
sub shown_table
{
	return '' if !$judge->run("SELECT count(*) FROM mlcache.rules WHERE key = 'shared:{id}'");
	$t->apply("SELECT mlcache.invalidate('fence')");
	return '' if $judge->error_of("SELECT mlcache.get('shared:1')") =~ /lost the rule/;
	return $judge->run("SELECT mlcache.get('shared:1')::json ->> 'origin'");
}

sub stale_keys
{
	my @stale;

	$judge->run('SELECT pg_advisory_lock(1)');
	$t->apply("SELECT mlcache.invalidate('fence')");
	for my $id (1 .. 5)
	{
		my $n = $judge->run("SELECT n FROM a WHERE id = $id");

		for my $key (map { "$_:$id" } qw(a b c a_query b_query c_query shared))
		{
			my $value = $t->redis->command('GET', $key) // next;

			$compared++;
			push @stale, "$key is $value, not $n" if $value !~ /"n": ?$n\b/;
		}
	}
	$judge->run('SELECT pg_advisory_unlock(1)');
	return "@stale";
}

srand($ENV{MLC_SEED} // 1);

# ---------- two deploys race ----------

for (1 .. (MlcTest::LONG ? 100 : 6))
{
	my @files = map { random_file(0.8, 'a', 'b') } @deploys;

	# One table alone would inherit the shared key from the other, which is refused.
	for my $file (grep { 1 == grep { $_->{key} =~ /^shared/ } @$_ } @files)
	{
		@$file = grep { $_->{key} !~ /^shared/ } @$file;
	}

	# A file whose entries conflict would be refused.
	delete $_->{consistency} for grep { $_->{key} =~ /^shared/ } map { @$_ } @files;
	$deploys[$_]->submit(random_call($files[$_], 'true')) for 0, 1;
	is(join('', map { $_->finish } @deploys), '', 'both deploys succeed');
	my $rules = $json->encode(rules_of('postgres'));

	ok((any { $json->encode(by_name($_)) eq $rules } @files), '...one of the files holds, whole') or diag($rules);
	is(stale_keys(), '', '...no key is stale');
	$t->let_grow('SELECT sum(n) FROM a', 10);
	is(stale_keys(), '', '...nor after more writes');
}

# ---------- two roles take turns, with and without prune ----------

my %tables = (one => [qw(a b)], two => ['c']);
my %owner = (a => 'one', b => 'one', c => 'two', '' => '');
my %seen;

# Checks what a deploy that was not refused has left.
sub check_outcome
{
	my ($role, $call, $file, $before) = @_;
	my $prunes = $call =~ /prune => true/;
	my $rules = rules_of($role);
	my %expected = ($prunes ? () : %{ $before->{$role} }, %{ by_name($file) });
	my ($first) = map { $_->{relation} =~ s/public\.//r } grep { $_->{key} =~ /^shared/ } @$file;
	my $shown = shown_table();
	my $is_blocked = $before->{shown} eq '' && grep { /^shared/ } map { keys %{ $before->{$_} } } keys %tables;

	is_deeply($rules, \%expected, '...the role has the rules of the file, and loses others only by prune');
	return if $is_blocked;
	if ($before->{shown} ne '' && $owner{ $before->{shown} } ne $role || !$first && !$prunes)
	{
		is($shown, $before->{shown}, '...the shared key shows the same table');
	}
	elsif (!$first)
	{
		is($shown, '', '...a key that is given up does not change hands');
	}
	elsif ($prunes || $call =~ /^CALL/)
	{
		$seen{'a key that has moved'}++ if $before->{shown} && $before->{shown} ne $first;
		is($shown, $first, '...the shared key shows the first table of the file');
	}
	else
	{
		is($owner{$shown}, $role, '...the shared key stays with the role');
	}
	return;
}

$judge->run("SELECT mlcache.apply_rules('[]', prune => true)");
for my $turn (1 .. (MlcTest::LONG ? 400 : 50))
{
	my ($role, $other) = @{ one_of([qw(one two)], [qw(one two)], [qw(two one)]) };
	my $file = random_file(0.15, @{ $tables{$role} });
	my $call = random_call($file, one_of('true', 'false'));
	my $before = { shown => shown_table(), map { $_ => rules_of($_) } keys %tables };
	my $said = $t->messages("SET ROLE $role;\n$call");

	note("$role: $call");
	is_deeply(rules_of($other), $before->{$other}, "turn $turn leaves the other role's rules alone");
	if ($said =~ /ERROR:  (.*)/)
	{
		my $error = $1;
		my @causes = ('same keys', $call =~ /prune => false/ ? 'not in the file' : (), 'would show the rows');

		$seen{"a key kept from the other role"}++ if $error =~ /would show the rows of "(\w)"/ && $owner{$1} ne $role;
		ok($error =~ /'shared:/ && (any { $error =~ /$_/ } @causes), '...it is refused only over the shared key') or diag($error);
		is_deeply([ rules_of($role), shown_table() ], [ @$before{ $role, 'shown' } ], '...and then changes nothing');
	}
	else
	{
		check_outcome($role, $call, $file, $before);
	}
	is(stale_keys(), '', '...no key is stale');
}
if (!defined $ENV{MLC_SEED})
{
	ok($seen{$_}, "the files have brought about $_") for 'a key that has moved', 'a key kept from the other role';
}
cmp_ok($compared, '>', 20, 'keys were cached');
$load->signal('TERM');
$load->finish;
undef $load;
unlike($errors, qr/error/i, 'no writer or reader has failed');

$t->stop;
done_testing();
