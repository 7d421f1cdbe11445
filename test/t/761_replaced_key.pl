# Random migrations that replace a column of a key or tag, perhaps by a generated one, and the hints of
# refused ones.  Then the migrations of MlcMajors.  MLC_SEED chooses others.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use JSON::PP;
use List::Util qw(first);
use MlcJob;
use MlcKeys;
use MlcMajors;
use Test::More;

my $t = MlcKeys->new('replaced_key', conf => "mlcache.delete_delays = ''");
my $app = MlcJob->new($t);
my $table = 'DROP TABLE IF EXISTS t, u, child CASCADE; CREATE TABLE t (id int PRIMARY KEY, n int, base int);'
  . ' INSERT INTO t VALUES (1, 0, 101)';
my @generated = map { "GENERATED ALWAYS AS (base) $_" } MlcMajors::generated_kinds($t);
my %outcomes;

sub one_of
{
	my @choices = @_;

	return $choices[ rand @choices ];
}

# Returns the transactions, the names that the old and the new column have afterwards, how the new one is
# generated, and whether it was the last to be renamed to "id", which gives it the rule.
sub random_migration
{
	my ($old, $new, @transactions) = ('id', '', []);
	my $generated = one_of('', '', @generated);
	my $new_has_rule;

	for (1 .. 2 + rand 5)
	{
		my @free = grep { $_ ne $old && $_ ne $new } qw(id id id former fresh);
		my $name = one_of(@free);
		my $step = one_of($new ? 'rename new' : ('add') x 2, $old ? ('rename old', 'drop') : (), $old && $new && !$generated ? 'fill' : ());
		my %sql = (
			'add' => "ALTER TABLE t ADD $name bigint $generated",
			'fill' => "UPDATE t SET $new = $old",
			'rename old' => "ALTER TABLE t RENAME $old TO $name",
			'rename new' => "ALTER TABLE t RENAME $new TO $name",
			'drop' => "ALTER TABLE t DROP $old");

		push @transactions, [] if @{ $transactions[-1] } && rand() < 0.3;
		push @{ $transactions[-1] }, $sql{$step};
		$new_has_rule = $step eq 'rename new' if $step =~ /rename/ && $name eq 'id';
		$new = $name if $step eq 'add' || $step eq 'rename new';
		$old = $step eq 'drop' ? '' : $step eq 'rename old' ? $name : $old;
	}
	return ([ map { join '; ', @$_ } @transactions ], $old, $new, $generated, $new_has_rule);
}

# The hint of the transaction's error, or undef if it commits.
sub refusal
{
	my ($sql) = @_;
	my $messages = $t->messages("BEGIN; $sql; COMMIT");

	return if $messages !~ /ERROR/;
	return $messages =~ /ERROR.*^HINT:  ([^\n]*)/ms ? $1 : $messages;
}

sub deploy
{
	my @entries = @_;

	return $app->run('CALL mlcache.deploy_rules($json$' . encode_json(\@entries) . '$json$)');
}

# Does a change of the row reach the key with this id?
sub is_followed
{
	my ($entry, $id) = @_;
	my $read = $entry->{tag} ? "SELECT mlcache.fetch('n', 'SELECT n FROM t', tags => '{t:$id}')" : "SELECT mlcache.get('t:$id')";

	$t->sql("SELECT mlcache.invalidate_tag('t:1'), mlcache.invalidate_tag('t:101')") if $entry->{tag};
	$t->apply('UPDATE t SET n = 1');
	$t->quiesce;
	$entry->{action} ? $t->put("t:$id") : $t->sql($read);
	$t->apply('UPDATE t SET n = 7');
	return $entry->{action} ? $t->present("t:$id") eq '' : $t->sql($read) =~ /7/;
}

srand($ENV{MLC_SEED} // 1);
for (1 .. (MlcTest::LONG ? 600 : 60))
{
	my @keyed = map { [ key => 't:{id}', @$_ ] } [], [ action => 'delete' ], [ columns => [qw(id n)] ],
	  [ loader => 'SELECT n FROM t WHERE id = $1' ], [ filter => 'id > 0' ];
	my $entry = { relation => 't', @{ one_of(@keyed, [ tag => 't:{id}' ]) } };
	my ($transactions, $old, $new, $generated, $new_has_rule) = random_migration();
	my $name = JSON::PP->new->canonical->encode($entry) . ' ' . join ' | ', @$transactions;
	my $findings = "SELECT count(*) FROM mlcache.health() WHERE finding ~ '^rule (drifted|not bound)'";
	my $hint;

	$app->run("SELECT mlcache.apply_rules('[]', prune => true); $table");
	deploy($entry);
	my $refused = first { defined($hint = refusal($transactions->[$_])) } 0 .. $#$transactions;

	if (defined $refused)
	{
		$outcomes{refused}++;
		$transactions->[$refused] = one_of("$hint $transactions->[$refused]", "$transactions->[$refused]; $hint");
		is($app->error_of(join '; ', @$transactions[ $refused .. $#$transactions ]), '', "the hint works: $name");
		is($app->error_of(join '; ', $table, @$transactions), '', '...also without the rule');
		next;
	}

	# The two columns get different values, so that a rule on the wrong one shows.
	my $id = $new eq 'id' || $new_has_rule || !$old ? 101 : 1;

	$app->run("UPDATE t SET $new = 101") if $new && !$generated;
	if ($t->sql($findings) == 0)
	{
		$outcomes{followed}++;
		ok(is_followed($entry, $id), "the rule follows: $name");
	}
	elsif ($new eq 'id' && $generated =~ /VIRTUAL/)
	{
		like($app->error_of("CALL mlcache.deploy_rules('" . encode_json([$entry]) . "')"), qr/virtual generated column "id"/,
			"the same file is refused: $name");
	}
	elsif ($new eq 'id')
	{
		$outcomes{reported}++;
		deploy($entry);
		ok($t->sql($findings) == 0 && is_followed($entry, $id), "the same file mends the finding: $name");
	}
	else
	{
		ok(($entry->{loader} || $entry->{filter}) && $old ne 'id', "only a text that names a missing column is reported: $name");
	}
}
ok($outcomes{$_}, "some were $_") for qw(followed reported refused);

$app->run($table);
deploy({ relation => 't', key => 't:{id}' });
$app->run('ALTER TABLE t RENAME id TO former; ALTER TABLE t ADD id int');
deploy({ relation => 't', key => 't:{former}' });
is($t->sql("SELECT count(*) FROM mlcache.health() WHERE finding = 'rule drifted'"), 0, 'a file may keep the renamed column');

# ---------- the other refusals ----------

my %row = (relation => 't', key => 't:{id}');
my $query = { key => 'q:{id}', query => 'SELECT n FROM t WHERE id = {id}' };
my $function = 'CREATE OR REPLACE FUNCTION f(int) RETURNS int STABLE LANGUAGE plpgsql AS $$BEGIN %s; RETURN 1; END$$';

for ([ 'ALTER TABLE t DROP id', \%row, { relation => 't', tag => 't:{id}' }, { %row, key => 'other:{id}', action => 'delete' } ],
	[ 'ALTER TABLE t RENAME TO u; ALTER TABLE u DROP id', \%row ],
	[ 'ALTER TABLE t SET UNLOGGED', \%row, { %row, key => 'other:{id}' }, $query ],
	[ 'ALTER TABLE t ENABLE ROW LEVEL SECURITY', \%row, $query ],
	[ 'CREATE TABLE child () INHERITS (t)', \%row ],
	[ 'ALTER TABLE t DROP CONSTRAINT t_pkey', { %row, action => 'update' }, { %row, key => 'other:{id}', action => 'refresh' } ],
	[ 'ALTER TABLE t RENAME id TO "{id}"', \%row ],
	[ 'ALTER TABLE t DROP id', { %row, merge => { n => 'sum', insert => \1 } } ],
	[ 'ALTER TABLE t ALTER n TYPE text', { %row, merge => { n => 'sum', insert => \1 } } ],
	[ 'ALTER TABLE t ALTER id TYPE text, ALTER n TYPE text', { %row, key => 't:{id}-{n}' } ],
	[ sprintf($function, "EXECUTE 'SELECT 1'"), { %$query, query => 'SELECT f(n) FROM t WHERE id = {id}' } ])
{
	my ($migration, @entries) = @$_;
	my $schema = "$table; " . sprintf $function, 'NULL';

	$app->run("SELECT mlcache.apply_rules('[]', prune => true); $schema");
	deploy(@entries);
	my $hint = refusal($migration) // 'it is not refused';

	is($app->error_of("$hint $migration"), '', "the hint works: $migration");
	is($app->error_of("$schema; $hint $migration"), '', '...also without the rules');
}

# ---------- what the newer majors add ----------

my $majors = MlcMajors->new($t, $ENV{MLC_SEED} // 1, strong => 1);

for (1 .. (MlcTest::LONG ? 100 : 12))
{
	$majors->cache_all;

	my $migration = $majors->migrate;

	is($majors->stale_keys, '', "no read is stale after $migration");
	$majors->cache_all;
	$t->apply(join '; ', map { $majors->change } 1 .. 5);
	is($majors->stale_keys, '', '...nor after changes');
}

$t->stop;
done_testing();
