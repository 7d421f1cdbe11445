# The action "delete": the application fills its keys, and mlcache only deletes them.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('delete', server => "stream '1000'",
	conf => "mlcache.redelivery_window = 0\nmlcache.relay_work_mem = 1MB");
my $redis = $t->redis;
my @pages = @MlcKeys::PAGES;

$t->delays('');
$t->attach_pages;
$t->put(@pages[ 1 .. $#pages ]);
$redis->command('RPUSH', $pages[0], 'a');
$t->apply('UPDATE page SET n = 1');
is($t->present(@pages), '', 'keys go as the application spells them, whatever their type');
ok((grep { "@{ $_->[1] }" =~ /^op invalidate key page:New York / }
		  @{ $redis->command('XRANGE', 'mlc:events', '-', '+') }), 'the stream tells of them');
cmp_ok($t->sql('SELECT events FROM mlcache.stat_rules WHERE id = 1'), '>=', scalar @pages, 'and so do the statistics');

$t->put('page:a');
is($t->sql("SELECT mlcache.get('page:a')::json ->> 'n', mlcache.get('page:New York')::json ->> 'n'"),
	'1|1', 'get reads the table');
$t->sql("SELECT mlcache.warm('page'), mlcache.get_row(NULL::page, 'a')");
is($t->look_up('page:a') . $t->look_up('page:b'), 'quarantined' x 2, 'a program gets no lease');
is_deeply([ $redis->command('KEYS', '*page:*'), $redis->command('GET', 'page:a') ],
	[ ['page:a'], 'old' ], 'and none of them writes');

$t->put(@pages, 'pages');
$t->apply("SELECT mlcache.invalidate_pattern('p*[ks}]')");
is($t->present(@pages, 'pages'), 'page:a,page:/a:b%41,page:}{,pages', 'a pattern takes what a row could give');

like($t->messages("SELECT mlcache.attach('page', 'x:{name}', action => 'delete', $_)"),
	qr/action "delete" (cannot have the option|cannot be strong)/, "refused: $_")
  for "consistency => 'strong'", "ttl => '1 h'", "negative_ttl => '1 h'", "stale => '1 s'",
  "loader => 'SELECT 1'", q(merge => '{"n": "sum"}'::jsonb);
like($t->messages("SELECT mlcache.attach('page', 'page:by:{n}')"), qr/both by the application and by mlcache/, 'refused: a rule within its keys');

# ---------- documents ----------

my @lists = ('list:all', 'by:New York', 'upper:NEW YORK', 'paged:2');

$t->sql(<<'SQL');
SELECT mlcache.attach_query('list:all', 'SELECT * FROM page', 'delete');
SELECT mlcache.attach_query('by:{name}', 'SELECT n FROM page WHERE name = {name}');
SET mlcache.confirm_template = 'by:{name}';
SELECT mlcache.alter_query('by:{name}', action => 'delete');
SET mlcache.confirm_template = 'upper:{name}';
SELECT mlcache.attach_query('upper:{name}', 'SELECT n FROM page WHERE upper(name) = {name}', 'delete');
SQL
like($t->messages("SELECT mlcache.attach_query('paged:{p}', 'SELECT * FROM page LIMIT 2 OFFSET {p}', 'delete')"),
	qr/WARNING: .*takes a scan of Redis/, 'a document warns of scans');
like($t->messages(<<'SQL'), qr/each change of "page" takes(?!.*WARNING).*is not strict/s, '...once, with the obstacle that the user can remove');
BEGIN;
SET mlcache.confirm_template = 'twice:{k}';
SELECT mlcache.attach_query('twice:{k}', 'SELECT 1 FROM page a, page b WHERE concat(a.name) = {k}', 'delete')
SQL
like($t->messages("SELECT mlcache.attach_query('x', 'TABLE page', 'del')"), qr/HINT: .*'delete'/,
	'the error for a wrong action names this one');
$t->apply('UPDATE page SET n = 2');
$t->put(@lists, 'by:a', 'paged:lock');
$t->apply("UPDATE page SET n = 3 WHERE name = 'New York'");
is($t->present(@lists, 'by:a', 'paged:lock'), 'by:a,paged:lock', 'documents are deleted');

for my $option ('--no-owner', '--schema-only')
{
	my $dump = $t->node->basedir . '/dump.sql';

	$t->node->command_ok([ 'pg_dump', $option, '-f', $dump, 'postgres' ], "pg_dump $option");
	$t->sql('CREATE DATABASE copy');
	$t->node->command_ok([ qw(psql -qX -v ON_ERROR_STOP=1 -f), $dump, 'copy' ], '...is restored');
	is($t->node->safe_psql('copy', "SELECT count(*) FROM mlcache.rules WHERE action = 'delete'"), 5, '...with the rules');
	$t->sql('DROP DATABASE copy');
}
$t->apply('SELECT mlcache.detach_query(key) FROM mlcache.documents');

# ---------- the late SET ----------

$t->loses_late_set('after a change');
$t->loses_late_set('after a purge', change => 'ALTER TABLE page ADD extra int');
$t->loses_late_set('when invalidate() names the key too',
	change => "BEGIN; UPDATE page SET n = 4; SELECT mlcache.invalidate('page:a'); COMMIT");
$t->loses_late_set('across a crash',
	fault => sub {
		my ($relay, $position) = ($t->running_relay, $t->log_position);

		$t->put('page:bystander');

		# At first "pending" may still be that of the case before.
		$t->ok_soon(sub { $t->slot("confirmed_flush_lsn - '0/0'") == hex substr $t->pending, 8 }, 'the slot waits for the last deletion');
		kill 'KILL', $relay;
		$t->wait_log(qr/is armed/, $position);
	});
is($t->present('page:bystander'), 'page:bystander', '...which takes no purge');
$t->loses_late_set('across the loss of the slot',
	fault => sub {
		$t->without_relay('SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots');
		$t->put(@pages);
	});
$t->loses_late_set('when the relay ends before it has repeated that purge',
	fault => sub {
		$t->without_relay('SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots');
		$t->put(@pages);
		$t->without_relay('SELECT');
	});
$t->loses_late_set('when the relay and the data of Redis are both lost',
	fault => sub {
		$t->without_relay(sub { $redis->command('FLUSHALL') });
		$t->put(@pages);
	});

my $attach = "SET mlcache.confirm_template = 'page:{name}'; SELECT mlcache.attach('page', 'page:{name}', action => 'delete')";

$t->loses_late_set('when a migration attaches the rule anew',
	change => "BEGIN; UPDATE page SET n = 4; SELECT mlcache.detach('page'); $attach; COMMIT");

$t->delays('10min');
$t->apply('UPDATE page SET n = 5');
$t->put('page:a');
$t->delays('1ms, 10min');
$t->is_soon(sub { $t->present('page:a') }, '', 'each delay has its deletion');
$t->put('page:a');
$t->delays('1ms, 2ms');
$t->is_soon(sub { $t->present('page:a') }, '', '...also the second');
like($t->messages("ALTER SYSTEM SET mlcache.delete_delays = '$_'"), qr/ascending times/, "no delays: $_")
  for '2s, 1s', 'soon', '1h', '1,2,3,4,5,6,7,8,9';

# Over twice as many bytes of keys as the queue holds: the last wait until the first have left it.
my ($first, $last) = map { 'page:' . sprintf '%0250d', $_ } 1, 9000;

$t->delays('10min');
$t->put($first, $last);
$t->sql("INSERT INTO page SELECT lpad(g::text, 250, '0') FROM generate_series($_ - 999, $_) g")
  for map { $_ * 1000 } 1 .. 9;
$t->wait_log(qr/pending deletions fill/);
is($t->present($first, $last), $last, 'a full queue pauses decoding');
$t->put($first);
$t->delays('1ms');
$t->is_soon(sub { $t->present($first, $last) }, '', '...and drops nothing');

$t->loses_late_set('when Redis was down at the commit, and comes back empty',
	change => "SELECT mlcache.invalidate('fence')",
	fault => sub {
		$redis->stop;
		$t->sql('UPDATE page SET n = 6 WHERE length(name) < 250');
		$redis->start;
		$t->apply("SELECT mlcache.invalidate('fence')");
		$t->put(@pages);
	});

$t->stop;

done_testing();
