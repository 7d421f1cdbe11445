# mlcache.result_verify: the client gets the real result, a wrong entry raises an alarm,
# and nothing else does.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use MlcWait;
use PostgreSQL::Test::Utils;
use Test::More;

my $primary = $MlcScenes::primary = MlcNode->new('primary');
my $node = $primary;
my $ALWAYS = 'results-admission=skip,recheck=skip';

$primary->init(allows_streaming => 1);
$primary->append_conf('postgresql.conf', <<"CONF");
shared_preload_libraries = mlcache
log_statement = none
mlcache.result_verify = 1
mlcache.fault_points = '$ALWAYS'
CONF
$primary->start;

sub sql { my ($text) = @_; return MlcScenes::observe($node, $text) }
sub session { my (@settings) = @_; return MlcScenes::session($node, @settings) }
sub without { my ($safeguard) = @_; return ('mlcache.fault_points' => "$ALWAYS,$safeguard=skip") }

sub ask
{
	my ($session, @statements) = @_;
	my ($status, $out, $err) = $session->run([ map { [ $_, 0 ] } @statements ]);

	die "@statements: $err" if $status;
	return $out;
}

# What has become of the runs since the last call, as in "matches=2 uncompared=1".
sub outcome
{
	return sql(<<'SQL') =~ s/\n.*//sr;
SELECT string_agg(key || '=' || value, ' ') FROM (
	SELECT matches, mismatches, inconclusive, runs - matches - mismatches - inconclusive AS uncompared
	FROM mlcache.stat_result_verify) counts, json_each_text(to_json(counts)) WHERE value <> '0';
SELECT mlcache.reset_stats()
SQL
}

# The cache misses a rewrite of the table, so its entries become wrong.
sub corrupt
{
	my $writer = MlcScenes::session($primary, without('watch-ddl'));

	return ask($writer, 'ALTER TABLE item ALTER v TYPE int USING v + 1');
}

sql(<<'SQL');
CREATE EXTENSION mlcache; SELECT mlcache.cache_results(); CREATE ROLE clerk;
CREATE TABLE item (id int PRIMARY KEY, grp int NOT NULL, v int, code int UNIQUE, unread int);
INSERT INTO item SELECT n, n % 2, n FROM generate_series(1, 4) n;
CREATE TABLE shelf (grp int PRIMARY KEY); INSERT INTO shelf VALUES (0), (1);
CREATE FUNCTION v_of(int) RETURNS int LANGUAGE plpgsql
	AS 'DECLARE found int; BEGIN SELECT v INTO found FROM item WHERE id = $1; RETURN found; END';
CREATE FUNCTION any_v() RETURNS int LANGUAGE sql AS 'SELECT v FROM item';
CREATE FUNCTION last_v() RETURNS int LANGUAGE plpgsql
	AS 'DECLARE found int; BEGIN FOR found IN SELECT v FROM item LOOP END LOOP; RETURN found; END';
CREATE FUNCTION all_v() RETURNS SETOF int LANGUAGE plpgsql AS 'BEGIN RETURN QUERY SELECT v FROM item; END';
SQL
ask(session(), 'TABLE shelf');    # switches the database on

my $reader = session();
my $total = "SELECT sum(v) FROM item WHERE 'hunter2' <> '' /* hunter3 */";
my $finding = "SELECT severity, subject FROM mlcache.health() WHERE finding = 'result mismatch'";

is(sql("SELECT boot_val, min_val, max_val, context FROM pg_settings WHERE name = 'mlcache.result_verify'"),
	'0|0|1|superuser', 'it is a share that an administrator sets');
is(ask($reader, ($total) x 3), "10\n10\n10", 'a dry run gives the results');
is(sql("SELECT count(*), hits, max(ms) = min(ms) FROM mlcache.result_payoff WHERE item ~ '^sav' GROUP BY 2"),
	'2|2|t', 'the payoff has what would have been saved, and says that all of it was forgone');
is(sql('SELECT forgone_ms > 0 FROM mlcache.stat_result_verify'), 't', 'which is some time');
is(outcome(), 'matches=2', 'each would-be hit was compared');

ask(session('mlcache.result_verify' => 0.25), ($total) x 1000);
my ($compared) = outcome() =~ /^matches=(\d+)$/;
ok($compared > 150 && $compared < 350, 'a share runs about that many hits');    # seven standard deviations

corrupt();
is(ask(session('mlcache.result_verify' => 0), $total), 10, 'at 0 a wrong entry is served');
is(ask($reader, $total), 14, 'at 1 the client gets the real result');
is(ask(session('mlcache.result_verify' => 0), $total), 14, 'the entry is removed');
is(sql($finding), 'critical|postgres', 'health() has a finding');
like(slurp_file($node->logfile), qr/result mismatch in database "postgres"\n.*SELECT sum\(v\) FROM item WHERE \?/, 'the log has the statement');
is(outcome(), 'mismatches=1', 'it is counted');
is(sql($finding), '', 'a reset of the statistics ends the finding');

# The extended protocol, with a fetch for each count.
sub open_portal
{
	my ($session, $statement, $text) = @_;

	$session->put('P', pack('Z*Z*n', $statement, $text, 0)) if $text;
	return $session->put('B', pack('Z*Z*nn N/a* n', 'portal', $statement, 0, 1, 'hunter4', 0));
}

sub fetch
{
	my ($session, @counts) = @_;

	$session->put('E', pack('Z*N', 'portal', $_)) for @counts;
	$session->put('S', '');
	die $session->{err} if $session->answer;
	return ask($session);
}

my $generic = session(plan_cache_mode => 'force_generic_plan');
my $rows = "SELECT v FROM item WHERE \$1 <> '' ORDER BY id";
my $first = 'SELECT v FROM item WHERE id = 1';

ask($reader, "PREPARE bare AS $first", 'PREPARE custom AS SELECT v FROM item WHERE id = $1');
ask($generic, "PREPARE generic AS $rows");
my %ways = (
	'EXECUTE without parameters' => sub { ask($reader, 'EXECUTE bare') },
	'EXECUTE with a custom plan' => sub { ask($reader, 'EXECUTE custom(1)') },
	'EXECUTE with a generic plan' => sub { ask($generic, "EXECUTE generic('hunter5')") },
	'an unnamed statement' => sub { open_portal($reader, '', "$rows, v"); fetch($reader, 0) },
	'a named one in three fetches' => sub { open_portal($generic, 'generic'); fetch($generic, 2, 2, 2) },
	'REPEATABLE READ' => sub { ask($reader, 'BEGIN ISOLATION LEVEL REPEATABLE READ', "$first AND true", 'COMMIT') },
	'an entry that a setting splits' => sub { ask($reader, 'SET my.id = 1', "$first * current_setting('my.id')::int") },
	'query() without Redis' => sub { ask($reader, "SELECT mlcache.query('$first')->0->>'v'") });

for my $way (sort keys %ways)
{
	$ways{$way}->() for 1, 2;
	corrupt();
	my $real = sql($first);

	like($ways{$way}->(), qr/\A$real$/m, "$way gives the real result");
	$ways{$way}->();
	is(outcome(), 'matches=1 mismatches=1', '... and finds and removes a wrong entry');
}
unlike(slurp_file($node->logfile), qr/hunter/, 'no literal, comment or parameter is logged');

# ---- what is not compared ----

sub start_over
{
	sql('UPDATE item SET v = 0; UPDATE item SET v = id');
	return outcome();
}

start_over();
for my $count (0, 2)
{
	open_portal($generic, 'generic');
	fetch($generic, $count);
}
is(outcome(), 'uncompared=1', 'a part of the rows is not compared');
for (1, 2)
{
	open_portal($reader, '', "$rows LIMIT 1");
	fetch($reader, 1);
}
is(outcome(), 'matches=1', 'unless no other can follow');

# A scene must have its outcome, and without its safeguard raise a false alarm.
sub no_false_alarm
{
	my ($title, $safeguard, $expected, $scene) = @_;

	start_over();
	$scene->(session());
	is(outcome(), $expected, $title);
	start_over();
	$scene->(session(without($safeguard)));
	return is(outcome(), 'mismatches=1', "... but not without $safeguard");
}

# Runs the statement until it waits at a fault point, then the action, and then the rest.
sub meanwhile
{
	my ($session, $statement, $point, $action) = @_;

	sql("SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock('$point')");
	ask($session, "SET mlcache.fault_points = '" . ask($session, 'SHOW mlcache.fault_points') . ",$point=wait'");
	$session->put('Q', "$statement\0");
	MlcWait::wait_for($point, sub { sql("SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND wait_event_type ~ '^(Lock|Extension)'") });
	$action->();
	sql('SELECT pg_advisory_unlock_all()');
	die $session->{err} if $session->answer;
	return;
}

no_false_alarm('a commit after the lookup ends the comparison', 'verify-exact', 'uncompared=1', sub {
	my ($session) = @_;

	ask($session, $total);
	meanwhile($session, $total, 'verify-chosen', sub { sql('UPDATE item SET v = 0') });
});
no_false_alarm('an entry that is newer than the statement matches', 'verify-new-snapshot', 'matches=1', sub {
	my ($session) = @_;
	my $other = session();

	ask($_, "PREPARE late AS $total") for $session, $other;
	meanwhile($session, 'EXECUTE late', 'results-before-lookup', sub { ask($other, 'UPDATE item SET v = 0', 'EXECUTE late') });
});
no_false_alarm('a statement between two fetches ends the comparison', 'verify-interrupt', 'uncompared=1', sub {
	my ($session) = @_;

	ask($session, 'SET my.id = 1');
	open_portal($session, 'split', "SELECT v, current_setting('my.id'), \$1::text FROM item");
	fetch($session, 0);
	ask($session, 'BEGIN');
	open_portal($session, 'split');
	fetch($session, 1);
	ask($session, 'SET my.id = 2');
	fetch($session, 0);
	ask($session, 'COMMIT');
});
sql(q{CREATE FUNCTION due() RETURNS date LANGUAGE plpgsql AS $$BEGIN RETURN date '01/02/2030'; END$$});
no_false_alarm('a function that was compiled under another setting is inconclusive', 'verify-trial', 'inconclusive=1', sub {
	my ($session) = @_;

	ask($session, 'SET DateStyle = DMY', 'SELECT due(), v FROM item', 'RESET DateStyle');
	ask($_, 'SELECT due() + v FROM item') for session(), $session;
});

my $patient = session('mlcache.result_max_age' => '1h');

start_over();
ask($patient, $total);
sql('UPDATE item SET v = 0');
is(ask($patient, $total) . ' ' . outcome(), '0 uncompared=1', 'what a maximum age forgives is neither served nor compared');

my $rechecking = session('mlcache.fault_points' => 'results-admission=skip,recheck-slow=skip');

ask($rechecking, 'SELECT sum(v) FROM item WHERE id < 3');
sql('UPDATE item SET v = 9 WHERE id = 4');
ask($rechecking, 'SELECT sum(v) FROM item WHERE id < 3');
is(outcome(), 'matches=1', 'what a recheck has kept is compared');

start_over();
ask($reader, 'SELECT 1 / (v - 5) FROM item');
corrupt();
ask($reader, 'BEGIN', 'SAVEPOINT s');
like(($reader->run([ [ 'SELECT 1 / (v - 5) FROM item', 0 ] ]))[2], qr/division by zero/, 'the client gets the error of the run');
ask($reader, 'ROLLBACK TO s', $first, $first, 'COMMIT');
is(outcome(), 'matches=1 uncompared=1', 'and the next statement is compared');

# ---- which differences prove something ----

my @moved = ('SELECT id, v, ARRAY[v], NULL::text, v::text FROM item', 'SELECT v FROM item ORDER BY grp LIMIT 1');
my $before = ask($reader, @moved);

sql('UPDATE item SET unread = 1 WHERE id = (SELECT id FROM item ORDER BY grp LIMIT 1)');
isnt(ask($reader, @moved), $before, 'a write to a column that nobody has read moves a row');
is(outcome(), 'matches=1 inconclusive=1', 'the order does not count, and a tie at a LIMIT is inconclusive');

chomp(my @cases = grep { /\S/ } <DATA>);
for my $plans ('', 'SET enable_seqscan = off; SET enable_hashagg = off; SET enable_hashjoin = off; SET jit = off')
{
	start_over();
	ask($reader, $plans, map { s/^\w+: //r } @cases);
	corrupt();
	for my $case (@cases)
	{
		my ($expected, $statement) = split /: /, $case, 2;

		ask($reader, $statement);
		is(sql($finding) ? outcome() . ', an alarm' : outcome(), $expected eq 'wrong' ? 'mismatches=1, an alarm' : 'inconclusive=1', $case);
	}
}

SKIP:
{
	skip 'NOT NULL NOT VALID needs PostgreSQL 18', 2 if $node->pg_version < 18;
	my $top = 'SELECT id FROM invoice ORDER BY number DESC LIMIT 1';

	sql('CREATE TABLE invoice (id int, number int UNIQUE); INSERT INTO invoice SELECT generate_series(1, 9);'
		  . ' ALTER TABLE invoice ADD NOT NULL number NOT VALID');
	start_over();
	isnt(ask(session(cpu_index_tuple_cost => 1000), $top), ask(session(seq_page_cost => 1000), $top), 'two plans choose among NULLs');
	is(outcome(), 'inconclusive=1', 'and those tie, although a constraint forbids new ones');
}

# ---- a standby ----

start_over();
$primary->backup('backup');
$node = $MlcScenes::standby = MlcNode->new('standby');
$node->init_from_backup($primary, 'backup', has_streaming => 1);
$node->append_conf('postgresql.conf', "mlcache.fault_points = '$ALWAYS,results-worker=skip'");
$node->start;
MlcWait::wait_for('a match', sub { ask(session(), $total) && outcome() eq 'matches=1' });
MlcScenes::observe($primary, 'UPDATE item SET v = 1');
MlcScenes::replayed();
is(ask(session(without('results-catch-up')), $total), 4, 'a standby that has missed a commit gives the real result');
is(sql($finding), 'critical|postgres', 'and has the finding');
is(outcome(), 'mismatches=1', 'and its own counts');

# ---- what health() advises ----

my $advice = $finding =~ s/severity, subject/advice/r;

MlcWait::wait_for('a match', sub { ask(session(), $total) && outcome() eq 'matches=1' });
MlcScenes::observe($primary, 'UPDATE item SET v = 2');
MlcScenes::replayed();
ask(session(without('results-catch-up')), $total);
my ($there, $here) = sql($advice) =~ /(SELECT .*?;)/g;

sql($here);
is(sql($finding), '', 'the advice ends the finding of a standby');
$node = $primary;
MlcWait::wait_for('a match', sub { ask(session(), $total) && outcome() eq 'matches=1' });
corrupt();
ask(session(), $total);
like(sql($advice), qr/^\Q$there/, 'its part for the primary is what that advises');
sql(sql($advice));
is(sql($finding), '', 'which ends the finding there');
done_testing();

__DATA__
wrong: SELECT v FROM item WHERE id = 1 LIMIT 1
wrong: SELECT grp, v FROM item ORDER BY grp, id LIMIT 2
wrong: SELECT v FROM item ORDER BY id DESC LIMIT 2 OFFSET 1
wrong: SELECT v FROM item ORDER BY v LIMIT 1
wrong: SELECT v FROM item LIMIT 10
wrong: SELECT v FROM item WHERE v > 3 LIMIT 2
wrong: SELECT v FROM item LEFT JOIN shelf USING (grp) WHERE shelf.grp IS DISTINCT FROM 5 ORDER BY id LIMIT 1
wrong: SELECT grp, sum(v) FROM item GROUP BY grp ORDER BY 2, 1 LIMIT 1
wrong: SELECT min(id), max(v), avg(v), sum(v::numeric), count(DISTINCT v::float) FROM item
wrong: SELECT array_agg(v ORDER BY id), string_agg(DISTINCT v::text, ',') FROM item
wrong: SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY id), sum(v) FROM item WHERE id = 1
wrong: SELECT ARRAY(SELECT v FROM item ORDER BY id)
wrong: SELECT DISTINCT v FROM item
wrong: SELECT DISTINCT ON (grp) v FROM item ORDER BY grp, id
wrong: SELECT v FROM item EXCEPT SELECT grp FROM shelf
wrong: SELECT rank() OVER (ORDER BY grp), sum(v) OVER (ORDER BY grp) FROM item
wrong: SELECT lag(v) OVER (ORDER BY id) FROM item
wrong: SELECT v::float, nullif(v, 2) FROM item
wrong: SELECT v_of(1)
wrong: SELECT * FROM all_v()
wrong: SELECT mlcache.query('SELECT v FROM item ORDER BY id LIMIT 1', ttl => '1h')

open: SELECT v FROM item LIMIT 1
open: SELECT v FROM item OFFSET 1
open: SELECT v FROM item WHERE grp = 1 LIMIT 1
open: SELECT v FROM item WHERE id > 1 LIMIT 1
open: SELECT v FROM item ORDER BY code LIMIT 1
open: SELECT v FROM shelf JOIN item USING (grp) ORDER BY shelf.grp LIMIT 1
open: SELECT (SELECT v FROM item WHERE grp = shelf.grp LIMIT 1) FROM shelf
open: WITH few AS MATERIALIZED (SELECT v FROM item LIMIT 2) SELECT sum(v) FROM few
open: SELECT sum(v::float) FROM item
open: SELECT max(v::numeric) FROM item
open: SELECT v::numeric FROM item GROUP BY 1
open: SELECT v::numeric FROM item EXCEPT SELECT grp FROM shelf
open: SELECT json_agg(v ORDER BY grp) FROM item
open: SELECT ARRAY(SELECT v FROM item)
open: SELECT DISTINCT ON (grp) v FROM item
open: SELECT v, row_number() OVER (ORDER BY grp) FROM item
open: SELECT sum(v) OVER (ORDER BY grp ROWS 1 PRECEDING) FROM item
open: SELECT any_v()
open: SELECT last_v()
open: SELECT * FROM all_v() WITH ORDINALITY
open: SELECT all_v(), generate_series(1, 3)
open: SELECT mlcache.query('SELECT v FROM item LIMIT 1')
open: SELECT mlcache.query('SELECT v, statement_timestamp() FROM item', ttl => '1h')
