# Random transactions overlap, with savepoints, TOAST, vacuum and DDL, while two servers leave,
# return, or come back from a snapshot.  The oracle is what SELECT shows before and after a round,
# so it owes nothing to WAL.  No row is written by two steps, since the second would hide the loss
# of the first.  The transactions also write the tables of MlcMajors, which get a migration after
# each round.  MLC_SEED chooses other steps.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use Digest::MD5 qw(md5_hex);
use JSON::PP;
use MlcKeys;
use MlcMajors;
use MlcSession;
use MlcTest;
use Test::More;

my $seed = $ENV{MLC_SEED} // 1;
my $rounds = MlcTest::LONG ? 40 : 5;
my $rows = 100;					# of each table in a round
my @tables = qw(item doc file);
my $t = MlcKeys->new('oracle', server => "stream '1000000'",
	conf => "mlcache.delete_delays = ''\nmlcache.purge_threshold = 1000\nlogical_decoding_work_mem = 64kB");
my %redis = (redis => $t->redis, second => MlcRedis->new('oracle-second')->start);
my @servers = sort keys %redis;

$t->apply(<<"SQL");
CREATE SERVER second FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $redis{second}->url ]}', stream '1000000', $TIMEOUTS);
CREATE TABLE fence (n int);
CREATE TABLE item (id int PRIMARY KEY, body text);
ALTER TABLE item ALTER body SET STORAGE EXTERNAL;
CREATE TABLE doc (LIKE item INCLUDING ALL);
CREATE TABLE file (LIKE item INCLUDING ALL);
CREATE TABLE unruled (LIKE item INCLUDING ALL);
SELECT mlcache.attach('item', 'item:{id}', action => 'delete'), mlcache.attach('file', 'file:{id}', action => 'delete'),
	mlcache.attach('doc', 'doc:{id}', action => 'replicate')
SQL

my %table_of_rule = split /[|\n]/, $t->sql("SELECT id, split_part(key, ':', 1) FROM mlcache.rules");
my $majors = MlcMajors->new($t, $seed);
my @writers = map { { session => $t->node->background_psql('postgres') } } 1 .. 4;
my $neighbor = MlcSession->new($t);
my $relay = $t->running_relay;
my ($last_id, %unpurged);

# The libraries draw from rand() too, and not equally often in each run.
sub pick
{
	my (@choices) = @_;

	$seed = md5_hex($seed);
	return $choices[ hex(substr $seed, 0, 7) % @choices ];
}

# ---------- the writers ----------

sub run_in_transaction
{
	my ($writer, $sql) = @_;

	$sql = "BEGIN; $sql" unless $writer->{steps}++;
	$writer->{session}{timeout}->start;
	return $writer->{session}->query_safe($sql);
}

sub end_transaction
{
	my ($writer) = @_;

	run_in_transaction($writer, pick(('COMMIT') x 4, 'ROLLBACK', "PREPARE TRANSACTION 'p'; COMMIT PREPARED 'p'"));
	$writer->{steps} = 0;
	return;
}

sub write_row
{
	my ($writer) = @_;
	my $table = pick(@tables, qw(item unruled));
	my $id = ++$last_id;
	my $body = "repeat('$id.', " . pick(1, 1, 2000, 20_000) . ')';
	my $sql = pick(
		"UPDATE $table SET body = $body WHERE id = $id",
		"UPDATE $table SET id = -id, body = $body WHERE id = $id",
		"DELETE FROM $table WHERE id = $id",
		"DELETE FROM $table WHERE id = $id; INSERT INTO $table VALUES ($id, $body)",
		"INSERT INTO $table VALUES ($id, $body), (-$id, $body) ON CONFLICT (id) DO UPDATE SET body = excluded.body");

	$sql .= '; ' . $majors->change;
	return run_in_transaction($writer, pick($sql, $sql, "SAVEPOINT a; $sql", "SAVEPOINT a; $sql; RELEASE a",
			"SAVEPOINT a; SAVEPOINT b; $sql; RELEASE b; ROLLBACK TO a",
			"CREATE TABLE scratch$id AS SELECT $body; $sql; DROP TABLE scratch$id"));
}

# More chunks than the purge threshold, among which a neighbor's commits fall.
sub replace_values
{
	my ($writer) = @_;
	my $id = ++$last_id;

	run_in_transaction($writer, 'SELECT pg_advisory_lock(1)');
	$neighbor->begin('DO $$ BEGIN WHILE NOT pg_try_advisory_xact_lock(1) LOOP'
		  . ' INSERT INTO fence VALUES (0); COMMIT; PERFORM pg_sleep(0.001); END LOOP; END $$');
	run_in_transaction($writer, "DELETE FROM file WHERE id = $id; INSERT INTO file VALUES ($id, repeat('x', 1000000));" x 10
		  . 'SELECT pg_advisory_unlock(1)');
	$neighbor->ask('SELECT 1') eq '1' or die 'the neighbor has failed';
	return;
}

# Some of these give up where a writer is in the way.
sub maintain
{
	my $table = pick(@tables);
	my $said = $t->messages("SET lock_timeout = '10ms'; " . pick(
			"VACUUM (ANALYZE, TRUNCATE false) $table", 'VACUUM (TRUNCATE false) pg_class, pg_attribute', "VACUUM FULL $table",
			"ALTER TABLE $table ALTER body SET STATISTICS " . pick(1 .. 9), 'ALTER TABLE file ADD extra int; ALTER TABLE file DROP extra'));

	die $said if $said =~ /ERROR: (?!.*lock timeout)/;
	return;
}

# A checkpoint is a place where decoding may begin.
sub work
{
	pick((\&write_row) x 6, (\&end_transaction) x 2, (sub { $t->sql('CHECKPOINT') }) x 3, \&maintain)->(pick(@writers)) for 1 .. 15;
	return;
}

# ---------- the servers ----------

sub wait_served
{
	my (@names) = @_;
	my $version = $t->sql('INSERT INTO fence VALUES (0); SELECT mlcache.last_commit_version()');

	for my $name (@names)
	{
		$t->wait_for("$name to have $version", sub {
			my $state = $redis{$name}->try('FCALL', 'mlc_state', 0, $t->ns);

			return ref $state eq 'ARRAY' && ($state->[1] // '') ge $version && $state->[4] == 1;
		});
	}
	return;
}

sub let_slot_advance
{
	my $end = $t->sql('CHECKPOINT; SELECT pg_current_wal_lsn(); INSERT INTO fence VALUES (0)');

	$t->set_relay_conf('mlcache.redelivery_window = 0');
	$t->wait_for('the slot', sub { $t->slot("confirmed_flush_lsn >= '$end'") eq 't' });
	return $t->set_relay_conf("mlcache.redelivery_window = '1h'");
}

# Each of these returns what brings the server back.
sub pause
{
	my ($name) = @_;

	$t->sql("SELECT mlcache.pause('$name')");
	$t->wait_state('paused', $name);
	return sub { $t->sql("SELECT mlcache.resume('$name')") };
}

sub crash_after_snapshot
{
	my ($name) = @_;

	$redis{$name}->command('SAVE');
	write_row(my $writer = pick(@writers));
	end_transaction($writer);
	wait_served($name);
	$redis{$name}->kill9;
	return sub { $redis{$name}->start };
}

# ---------- the oracle ----------

sub read_rows
{
	return { split /[|\n]/, $t->sql(join ' UNION ALL ', map { "SELECT '$_:' || id, md5(body) FROM $_" } @tables) };
}

sub digest_of
{
	my ($json) = @_;

	return defined $json ? md5_hex(decode_json($json)->{body}) : '';
}

# What is wrong with a server's keys, and with its events behind an ID.  A purge excuses a missing
# key or event, if the stream tells of it.
sub differences
{
	my ($name, $since, $before, $after) = @_;
	my %keys = (%$before, %$after);
	my (%purged, %event, @wrong);

	for my $entry (@{ $redis{$name}->command('XRANGE', 'mlc:events', "($since", '+') })
	{
		my %field = @{ $entry->[1] };

		next if defined $field{rule} && !$table_of_rule{ $field{rule} };
		$purged{ $table_of_rule{ $field{rule} } } = 1 if $field{op} eq 'truncate';
		next unless $field{key};
		push @wrong, "$field{key} has two events" if $event{ $field{key} };
		$event{ $field{key} } = \%field;
		$keys{ $field{key} } //= '';
	}
	$unpurged{$_} += !$purged{$_} for @tables;
	for my $key (sort keys %keys)
	{
		my ($table) = split /:/, $key;
		my $row = $after->{$key} // '';
		my $changed = $row ne ($before->{$key} // '');
		my $cached = $redis{$name}->command('GET', $key);

		push @wrong, "$key is stale" if defined $cached && ($table eq 'doc' ? digest_of($cached) : $cached) ne $row;
		push @wrong, "$key has an event without a change" if $event{$key} && !$changed;
		next if $purged{$table};
		push @wrong, "$key has no event" if $changed && !$event{$key};
		push @wrong, "$key is missing" if !defined $cached && $row && ($table eq 'doc' || !$changed);
		push @wrong, "$key has a wrong payload" if $table eq 'doc' && $event{$key} && digest_of($event{$key}{payload}) ne $row;
	}
	return @wrong;
}

note "seed $seed";
wait_served(@servers);
for my $round (1 .. $rounds)
{
	$last_id = $round * $rows;
	$t->sql("DELETE FROM $_; INSERT INTO $_ SELECT $last_id + g, repeat('o', 1 + g % 2 * 3000) FROM generate_series(1, $rows) g")
	  for @tables, 'unruled';
	$majors->cache_all;
	wait_served(@servers);

	my $before = read_rows();
	my %since = map { $_ => $redis{$_}->command(qw(XREVRANGE mlc:events + - COUNT 1))->[0][0] } @servers;
	my ($long_away, $briefly_away) = @{ pick([@servers], [ reverse @servers ]) };

	$_->command('MSET', map { $_ => $before->{$_} } grep { !/^doc/ } keys %$before) for values %redis;
	work();
	let_slot_advance();

	my $return = pick(\&pause, \&crash_after_snapshot)->($long_away);

	work();
	wait_served($briefly_away);
	pick(\&pause, \&crash_after_snapshot, \&crash_after_snapshot)->($briefly_away)->();
	wait_served($briefly_away);
	replace_values(pick(@writers)) if pick(0, 1);
	work();
	$return->();
	work();
	end_transaction($_) for @writers;
	wait_served(@servers);

	my $after = read_rows();

	is(join(', ', differences($_, $since{$_}, $before, $after)), '', "round $round: $_ agrees with the tables") for @servers;
	is($majors->stale_keys, '', "round $round: so do the reads");
	$majors->cache_all;

	my $migration = $majors->migrate;

	is($majors->stale_keys, '', "...also after $migration");
}
is($t->running_relay, $relay, 'one relay has done it all');
cmp_ok($unpurged{$_}, '>=', $rounds, "purges have excused at most half of the comparisons of $_") for qw(item doc);

$_->quit for $neighbor, map { $_->{session} } @writers;
$t->stop;
$redis{second}->stop;
done_testing();
