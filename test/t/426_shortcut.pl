# Plain commits are delivered without PostgreSQL's replay, and give the same events.  Random
# transactions run beside DDL, and the relay decodes that WAL once for each server that is resumed.
# MLC_SEED chooses other transactions.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcRedis;
use MlcSession;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my $seed = $ENV{MLC_SEED} // 1;
my $steps = $ENV{MLC_LONG} ? 20_000 : 1000;
my @safeguards = qw(shortcut-subtransactions shortcut-rows-only shortcut-purge);
my $t = MlcTest->new('shortcut', no_tables => 1, conf => <<'CONF');
mlcache.purge_threshold = 20
mlcache.delete_delays = ''
CONF

srand $seed;
note "seed $seed";

my %spare = map { ("spare$_" => MlcRedis->new("shortcut-spare$_")) } 1 .. @safeguards + 2;
my @spares = sort keys %spare;

for my $name (@spares)
{
	$spare{$name}->start;
	$t->sql("CREATE SERVER $name FOREIGN DATA WRAPPER mlcache OPTIONS (url '${\ $spare{$name}->url}', $TIMEOUTS)");
}
$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE item (gone int, id int PRIMARY KEY, n int, body text);
ALTER TABLE item DROP gone, ALTER body SET STORAGE EXTERNAL;
CREATE TABLE unruled (LIKE item INCLUDING ALL);
CREATE TABLE deleted (LIKE item INCLUDING ALL);
CREATE TABLE valued (LIKE item INCLUDING ALL);
CREATE TABLE captured (LIKE item INCLUDING ALL);
CREATE TABLE changing (LIKE item INCLUDING ALL);
CREATE TABLE tree (LIKE item INCLUDING ALL) PARTITION BY HASH (id);
CREATE TABLE leaf0 PARTITION OF tree FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE leaf1 (body text, n int, id int PRIMARY KEY);
ALTER TABLE tree ATTACH PARTITION leaf1 FOR VALUES WITH (MODULUS 2, REMAINDER 1);
CREATE TABLE typed (LIKE item, u uuid NOT NULL DEFAULT gen_random_uuid(), c char(4) NOT NULL DEFAULT 'a:b',
	d date NOT NULL DEFAULT '2020-02-29', m numeric NOT NULL DEFAULT 1.50);
ALTER TABLE typed REPLICA IDENTITY FULL;
CREATE TABLE optional (LIKE item INCLUDING ALL);
ALTER TABLE optional REPLICA IDENTITY FULL;
CREATE TYPE color AS ENUM ('red');
CREATE TABLE colored (LIKE item, c color DEFAULT 'red', PRIMARY KEY (id, c));
CREATE TABLE named (name text PRIMARY KEY, n int);
ALTER TABLE named ALTER name SET STORAGE EXTERNAL;
INSERT INTO named VALUES (repeat('x', 2500), 0);
SELECT mlcache.attach(name::regclass, name || ':{id}') FROM unnest('{item,tree,changing}'::text[]) name;
SELECT mlcache.attach('item', 'weak:{id}', consistency => 'weak');
SELECT mlcache.attach('deleted', 'deleted:{id}:{en|de}', action => 'delete');
SELECT mlcache.attach('deleted', 'all_deleted', action => 'delete');
SELECT mlcache.attach('valued', 'valued:{id}', action => 'update');
SELECT mlcache.attach('captured', 'captured:{id}', capture => 'trigger');
SET mlcache.confirm_template = 'typed:{id}:{u}:{c}:{d}:{m}';
SELECT mlcache.attach('typed', 'typed:{id}:{u}:{c}:{d}:{m}', action => 'delete');
SELECT mlcache.attach('optional', 'optional:{n}', action => 'delete');
SELECT mlcache.attach('colored', 'colored:{id}:{c}');
SELECT mlcache.attach('named', 'named:{name}');
SELECT pg_replication_origin_create('elsewhere');
SQL
$t->wait_armed($_) for @spares;
$t->wait_applied;

sub pause
{
	$t->sql("SELECT mlcache.pause('$_[0]')");
	$t->wait_state('paused', $_[0]);
	return;
}

pause($_) for @spares;

# ---------- the WAL ----------

sub pick { return $_[ rand @_ ] }
sub lsn { return sprintf '%08s%08s', split '/', $_[0] }

my @tables = ((qw(item deleted tree changing typed)) x 3, qw(unruled unruled valued captured colored optional));

# Each writer has its own rows.
sub change
{
	my ($writer) = @_;
	my $table = pick(@tables);
	my ($id, $other) = map { 100 * $writer + int rand 8 } 1 .. 2;
	my $insert = "INSERT INTO $table (id, n, body) SELECT";
	my $unless = "WHERE NOT EXISTS (SELECT FROM $table WHERE id = $id)";
	my @plain = (
		"$insert $id, 0, 'text' $unless",
		"$insert $id, NULL, NULL $unless",
		"UPDATE $table SET n = $other WHERE id = $id",
		"UPDATE $table SET n = 1 WHERE id / 100 = $writer",
		"UPDATE $table SET id = $id WHERE id = $other AND NOT EXISTS (SELECT FROM $table WHERE id = $id)",
		"DELETE FROM $table WHERE id = $id");
	my $plain = pick(@plain);

	return $plain if rand() < 0.8;
	return pick(
		"$insert $id, 0, repeat('x', 5000) $unless",
		"$insert $id, 0, '' ON CONFLICT DO NOTHING",
		"$insert g, 0, '' FROM generate_series(50, 79) g; DELETE FROM $table WHERE id BETWEEN 50 AND 79",
		"DO \$\$ BEGIN $plain; EXCEPTION WHEN division_by_zero THEN END \$\$",
		"DO \$\$ BEGIN $plain; PERFORM 1 / 0; EXCEPTION WHEN division_by_zero THEN END \$\$",
		"SELECT mlcache.set('free:$id', 'value')",
		"UPDATE named SET n = n + 1");
}

# These fail where a writer is in the way, or where they have been run already.
sub ddl
{
	my $table = pick(qw(changing changing changing item tree deleted unruled));

	return pick(
		"SELECT mlcache.attach('changing', 'second:{id}')",
		"SELECT mlcache.detach('changing', 'second:{id}')",
		"SELECT mlcache.attach('unruled', 'unruled:{id}')",
		"SELECT mlcache.detach('unruled')",
		"SELECT mlcache.alter_rule('changing', 'changing:{id}', action => '${\ pick(qw(update invalidate invalidate))}')",
		"ALTER TABLE changing ALTER id TYPE ${\ pick(qw(int bigint numeric))}",
		"ALTER TABLE changing REPLICA IDENTITY ${\ pick(qw(FULL DEFAULT))}",
		"ALTER TABLE $table ADD extra int DEFAULT 7",
		"ALTER TABLE $table DROP extra",
		'ALTER TABLE tree DETACH PARTITION leaf1',
		'ALTER TABLE tree ATTACH PARTITION leaf1 FOR VALUES WITH (MODULUS 2, REMAINDER 1)',
		"VACUUM FULL $table",
		"TRUNCATE $table",
		"ANALYZE $table");
}

my @sessions = map { MlcSession->new($t) } 0 .. 3;
my @is_open;
my $concurrent = 0;

$_->ask('SET lock_timeout = 1; SET client_min_messages = error') for @sessions;
$sessions[3]->ask("SELECT pg_replication_origin_session_setup('elsewhere')");
$t->set_relay_fault('intake-trace=skip');

my $log = $t->log_position;
my $first = lsn($t->sql('SELECT pg_current_wal_insert_lsn()'));

# Whatever the seed, each table has small and large commits, and each safeguard one that needs it.
for my $table (@tables)
{
	$sessions[1]->ask("INSERT INTO $table (id, n) SELECT generate_series(1, $_), 0; DELETE FROM $table") for 1, 30;
}
for my $sql (('SAVEPOINT s; INSERT INTO item VALUES (2)', "SELECT mlcache.set('free', '')", 'UPDATE named SET n = 0') x 3)
{
	$sessions[1]->ask("BEGIN; INSERT INTO item VALUES (1); $sql; COMMIT; DELETE FROM item");
}

# A table that was plain gets other rules or columns, also while a writer's transaction is open.
for my $case (
	[ 'changing', map { "SELECT mlcache.alter_rule('changing', 'changing:{id}', action => '$_')" } qw(update invalidate) ],
	[
		'typed',
		"ALTER TABLE typed ADD late int DEFAULT 7; SELECT mlcache.attach('typed', 'late:{late}', action => 'delete')",
		"SELECT mlcache.detach('typed', 'late:{late}'); ALTER TABLE typed DROP late"
	])
{
	my ($table, @migrations) = @$case;
	my $write = "INSERT INTO $table (id, n) VALUES (1, 0); DELETE FROM $table";

	for my $migration (@migrations)
	{
		$sessions[1]->ask($write);
		$sessions[2]->ask('BEGIN; INSERT INTO item VALUES (1); DELETE FROM item');
		$t->sql($migration);
		$sessions[2]->ask("$write; COMMIT");
		$sessions[1]->ask($write);
	}
}

for my $step (1 .. $steps)
{
	my $writer = 1 + int rand 3;
	my $session = $sessions[$writer];

	if (rand() < 0.05)
	{
		my $answer = $sessions[0]->ask(ddl());

		$concurrent++ if $answer !~ /ERROR/ && grep { $_ } @is_open;
	}
	elsif ($is_open[$writer] && rand() < 0.5)
	{
		$session->ask(pick(('COMMIT') x 8, 'ROLLBACK', "PREPARE TRANSACTION 'p'; COMMIT PREPARED 'p'"));
		$is_open[$writer] = 0;
	}
	else
	{
		my $begin = !$is_open[$writer] && rand() < 0.3 ? 'BEGIN; ' : '';
		my $origin = $writer == 3 ? "SELECT pg_replication_origin_xact_setup('0/$step', '2020-01-01'); " : '';

		$is_open[$writer] ||= $begin ne '';
		$session->ask($begin . $origin . change($writer));
	}
}
$_->ask('COMMIT') for @sessions;
$_->quit for @sessions;

my $end = $t->wait_applied;

# ---------- its events ----------

# What the relay has logged of each commit since $log.  A commit that begins again starts afresh.
sub commits
{
	my %commits;

	for (split /\n/, slurp_file($t->node->logfile, $log))
	{
		my ($at, $what) = m{LOG:  intake (\w+/\w+) (.*)} or next;

		$at = lsn($at);
		next if $at le $first || $at gt uc substr $end, 8;
		$commits{$at} = { way => $1, events => [] } if $what =~ s/^(shortcut|replay) //;
		push @{ $commits{$at}{events} }, $what;
	}
	return \%commits;
}

# The same for a further pass over the WAL, with these switches.  A server that was set aside would cause another.
sub decode_again
{
	my $server = shift @spares;

	$t->set_relay_fault(map { "$_=skip" } 'intake-trace', 'relay-aside', @_);
	$log = $t->log_position;
	$t->sql("SELECT mlcache.resume('$server')");
	$t->wait_for("the WAL again for $server",
		sub { $t->sql("SELECT applied >= '$end' FROM mlcache.stat_servers WHERE server = '$server'") eq 't' });
	return commits();
}

sub taken
{
	my ($commits, $way) = @_;

	return map { "@{ $_->{events} }" } grep { $_->{way} eq $way } values %$commits;
}

my %passes = ('as they come' => commits(), 'as a backlog' => decode_again());
my $replayed = decode_again('relay-shortcut');

# The commits whose events are not those of the replay.  Whether a replayed one is purged for its
# size depends on the keys that its batch has already.
sub differences
{
	my ($commits) = @_;
	my @differences;

	for my $at (sort keys %{ { %$commits, %$replayed } })
	{
		my ($got, $expected) = map { $_->{$at} ? "@{ $_->{$at}{events} }" : 'nothing' } $commits, $replayed;

		next if $commits->{$at} && $commits->{$at}{way} eq 'replay' && "$got $expected" =~ /outgrown/;
		push @differences, "$at has $got, and not $expected" if $got ne $expected;
	}
	return @differences;
}

cmp_ok($concurrent, '>', $steps / 200, 'DDL has committed beside open transactions');
is(scalar taken($replayed, 'shortcut'), 0, 'the switch makes the relay replay every commit');
ok(scalar(grep { /outgrown/ } taken($replayed, 'replay')), 'some of which are too large');
for my $name (sort keys %passes)
{
	my @short = taken($passes{$name}, 'shortcut');
	my %prefixes = map { $_ => 1 } map { /key ([a-z_]+)/g } @short;

	is(join("\n", differences($passes{$name})), '', "commits give the same events $name");
	cmp_ok(scalar @short, '>', keys(%$replayed) / 10, 'and many take the shortcut: ' . @short . ' of ' . keys %$replayed);
	delete @prefixes{qw(late second unruled)};
	is(join(' ', sort keys %prefixes), 'all_deleted changing deleted item optional tree typed weak', 'under all plain rules, and no others');
	is(scalar(grep { /outgrown/ } @short), 0, 'but none that is too large');
}
for my $safeguard (@safeguards)
{
	my $commits = decode_again($safeguard);

	is(scalar keys %$commits, scalar keys %$replayed, "without $safeguard the commits are the same");
	ok(scalar differences($commits), 'but their events differ');
}

# ---------- the slot's statistics ----------

$t->set_relay_fault;

my $counted = $t->sql('SELECT total_txns FROM pg_stat_replication_slots');

$t->sql("INSERT INTO item VALUES (-$_)") for 10 .. 29;
$t->is_soon("SELECT total_txns >= $counted + 20 FROM pg_stat_replication_slots", 't', 'the slot counts plain commits');

$t->stop;
done_testing();
