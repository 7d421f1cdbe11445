# Two deploys of random files race beside writers and readers.  MLC_SEED chooses other files.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IPC::Run;
use JSON::PP;
use List::Util qw(shuffle);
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
CREATE TABLE a (id int PRIMARY KEY, n int); CREATE TABLE b (LIKE a INCLUDING ALL);
INSERT INTO a SELECT generate_series(1, 5), 0; INSERT INTO b TABLE a;
CREATE TABLE deployed (turn serial, file json);
CREATE FUNCTION read_all(id int) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
	rule record;
BEGIN
	FOR rule IN SELECT * FROM mlcache.rules WHERE action <> 'delete' LOOP
		BEGIN
			PERFORM mlcache.get(replace(rule.key, '{id}', $1::text));
		EXCEPTION WHEN OTHERS THEN
			-- Only the read of a rule that has just been detached may fail.
			IF EXISTS (SELECT FROM mlcache.rules r WHERE r.id = rule.id) THEN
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
	my $query = one_of("SELECT n FROM $table", "SELECT $table.n FROM a JOIN b USING (id)") . ' WHERE id = {id}';

	return ({ relation => "public.$table", key => "$table:{id}", @$row },
		{ key => "${table}_query:{id}", query => $query, search_path => 'public', @{ one_of(@common) } });
}

sub sorted
{
	my ($entries) = @_;

	delete $_->{capture} for @$entries;
	return [ sort { $a->{key} cmp $b->{key} } @$entries ];
}

sub stale_keys
{
	my @stale;

	$judge->run('SELECT pg_advisory_lock(1)');
	$t->apply("SELECT mlcache.invalidate('fence')");
	for my $id (1 .. 5)
	{
		my $n = $judge->run("SELECT n FROM a WHERE id = $id");

		for my $key (map { "$_:$id" } qw(a b a_query b_query))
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
my @files = map { [ shuffle grep { rand() < 0.8 } random_entries('a'), random_entries('b') ] } 1 .. (MlcTest::LONG ? 200 : 20);

while (@files)
{
	for my $session (@deploys)
	{
		my $file = $json->encode(shift @files);

		$session->submit("SELECT mlcache.apply_rules('$file', prune => true); INSERT INTO deployed (file) VALUES ('$file')");
	}
	is(join('', map { $_->finish } @deploys), '', 'both deploys succeed');
	is_deeply(sorted(decode_json($judge->run('SELECT mlcache.export_rules()'))),
		sorted(decode_json($judge->run('SELECT file FROM deployed ORDER BY turn DESC LIMIT 1'))), '...the last file holds');
	is(stale_keys(), '', '...no key is stale');
	$t->let_grow('SELECT sum(n) FROM a', 10);
	is(stale_keys(), '', '...nor after more writes');
}
cmp_ok($compared, '>', 20, 'keys were cached');
$load->signal('TERM');
$load->finish;
undef $load;
unlike($errors, qr/error/i, 'no writer or reader has failed');

$t->stop;
done_testing();
