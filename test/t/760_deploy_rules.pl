# deploy_rules(): files as people save them, mistakes, busy tables, and what migrations leave to it.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use Encode qw(encode);
use IPC::Run;
use JSON::PP;
use MIME::Base64;
use MlcJob;
use MlcKeys;
use PostgreSQL::Test::Utils;
use MlcTest;
use Test::More;

my $t = MlcKeys->new('deploy_rules', conf => "mlcache.delete_delays = ''\ndeadlock_timeout = 100ms");
my ($app, $rival, $writer) = map { MlcJob->new($t) } 1 .. 3;
my $rules = "SELECT string_agg(coalesce(key, tag), ' ' ORDER BY coalesce(key, tag)) FROM mlcache.rules";
my $drifted = "SELECT string_agg(subject, ' ' ORDER BY subject) FROM mlcache.health() WHERE finding = 'rule drifted'";

sub call
{
	my ($text, @options) = @_;

	return 'CALL mlcache.deploy_rules(' . join(', ', "\$json\$$text\$json\$", map { "$_ => true" } @options) . ')';
}

sub deploy
{
	my ($entries, @options) = @_;

	return call(encode_json($entries), @options);
}

sub read_key
{
	my ($key) = @_;

	$t->apply("SELECT mlcache.invalidate('fence')");
	return $t->sql("SELECT mlcache.get('$key')");
}

$t->sql(<<'SQL');
CREATE TABLE a (id int PRIMARY KEY, n int, name varchar(9)); CREATE TABLE b (LIKE a INCLUDING ALL);
INSERT INTO a SELECT generate_series(0, 9), 1, 'x'; INSERT INTO b SELECT id, 2 FROM a
SQL
my ($on_a, $on_b) = map { +{ relation => $_, key => "$_:{id}" } } qw(a b);
my $query = { key => 'q:{n}', query => 'SELECT id FROM a WHERE n = {n}' };

like($t->messages(deploy([ $on_a, $query ])), qr/NOTICE:  attached key 'a:\{id\}' of a\n.*NOTICE:  attached query 'q:\{n\}'/s, 'each change is told');
is($t->messages(deploy([$on_a])) . $t->sql($rules), 'a:{id} q:{n}', 'without prune the other rules stay');
like($t->messages("SET default_transaction_isolation = serializable;\n" . deploy([ +{ %$on_a, ttl => 9 } ], 'prune')),
	qr/detached query.*altered key 'a:\{id\}' of a: \{ttl\}/s, 'prune detaches, at any default isolation');
like($t->messages('BEGIN; ' . deploy([])), qr/inside a transaction block.*apply_rules/s, 'a transaction block is refused');

# ---------- a mistake changes nothing ----------

my %table = (relation => 'a', key => 'x:{id}');

for ([ 'nope', { %table, key => 'x:{nope}' } ],
	[ 'nope', { %$query, query => 'SELECT nope FROM a WHERE n = {n}' } ],
	[ 'unknown shape', { %$query, shape => 'round' } ],
	[ 'cannot be strong', { %$query, query => 'SELECT a.id FROM a JOIN b USING (id) WHERE a.n = {n}', consistency => 'strong' } ],
	[ 'unknown consistency', { %table, consistency => 'firm' } ],
	[ 'cannot have the option "ttl"', { %table, action => 'delete', ttl => 9 } ],
	[ 'not unique', { %table, key => 'x:{n}', action => 'update' } ],
	[ 'cannot evaluate a filter', { %table, filter => 'n > 0', capture => 'wal' } ],
	[ 'unknown merge rule', { %table, merge => { n => 'most' } } ],
	[ 'must not be empty', { %table, columns => [] } ],
	[ 'too long', { %table, loader => 'no SQL' x 501 } ],
	[ 'same keys', { %table, key => 'b:{id}', action => 'delete' } ],
	[ 'same keys', { %$query, key => 'b:{n}' } ])
{
	my ($message, $entry) = @$_;
	my $file = encode_json([ $on_b, $entry ]);

	like($app->error_of(call($file, 'prune')) . $t->sql($rules), qr/^entry 2 .*$message.*a:\{id\}$/, "nothing changes: $message");
	like($app->error_of("SELECT mlcache.apply_rules(\$json\$$file\$json\$, dry_run => true)"), qr/$message/, '...and a dry run finds it');
}

# ---------- files as people save them ----------

my $text = qq([{"relation": "a",\n "key": "caf\x{e9}\x{1f600}:{id}"}]\n);
my $key = encode('UTF-8', "caf\x{e9}\x{1f600}:{id}");
my $windows = $text =~ s/\n/\r\n/gr;
my %ways = (
	deploy_rules => sub { call($_[0], 'prune') },
	apply_rules => sub { "SELECT mlcache.apply_rules(to_jsonb(\$json\$$_[0]\$json\$::text), prune => true)" });

sub saved
{
	my ($encoding, $content) = @_;

	return encode_base64(encode($encoding, $content));
}

my @readable = (
	[ 'a text', encode('UTF-8', $text) ],
	[ 'a text with a mark', encode('UTF-8', "\x{feff}$windows") ],
	[ 'UTF-8', saved('UTF-8', $text) ],
	[ 'UTF-8 with a mark', saved('UTF-8', "\x{feff}$windows") ],
	[ 'UTF-8 with two marks', saved('UTF-8', "\x{feff}\x{feff}$text") ],
	[ 'UTF-16LE with a mark', saved('UTF-16LE', "\x{feff}$windows") ],
	[ 'UTF-16BE with a mark', saved('UTF-16BE', "\x{feff}$text") ],
	[ 'base64 with CRLF', saved('UTF-8', $text) =~ s/\n/\r\n/gr ]);
my ($has_nul, $is_invalid) = ('DETAIL: .*UTF-16 without the mark, or UTF-32', 'DETAIL: .*Windows code page, or damaged');
my @unreadable = (
	[ 'a code page', saved('cp1252', $windows), 2, $is_invalid ],
	[ 'a code page with CR', saved('MacRoman', $text =~ s/\n/\r/gr), 2, $is_invalid ],
	[ 'UTF-16LE without a mark', saved('UTF-16LE', $windows), 1, $has_nul ],
	[ 'UTF-16BE without a mark', saved('UTF-16BE', $text), 1, $has_nul ],
	[ 'UTF-32LE', saved('UTF-32LE', "\x{feff}$text"), 1, $has_nul ],
	[ 'UTF-32BE', saved('UTF-32BE', "\x{feff}$text"), 1, $has_nul ],
	[ 'a NUL', saved('UTF-8', "$text\0"), 3, $has_nul ],
	[ 'UTF-16 with a byte more', encode_base64(encode('UTF-16', $text) . "\n"), 3, $is_invalid ],
	[ 'half a surrogate pair', encode_base64(encode('UTF-16', $text) =~ s/\xde\x00//r), 2, $is_invalid ],
	[ 'a character beyond Unicode', encode_base64(qq([\n"\xf4\x90\x80\x80"])), 2, $is_invalid ]);

for my $way (sort keys %ways)
{
	for (@readable)
	{
		my ($form, $file) = @$_;

		$app->run($_) for call('[]', 'prune'), $ways{$way}->($file);
		is($t->sql("SELECT count(*) FROM mlcache.rules WHERE key = convert_from('$key', 'UTF8')"), 1, "$way reads $form");
	}
	for (@unreadable)
	{
		my ($form, $file, $line, $cause) = @$_;

		like($t->messages($ways{$way}->($file)),
			qr/ERROR: .*neither UTF-8 nor UTF-16 with a byte order mark, in line $line\n$cause.*\nHINT: +Save the file as UTF-8/, "$way refuses $form");
	}
	like($app->error_of($ways{$way}->($_->[0])), qr/$_->[1]/, "$way refuses: $_->[1]")
	  for [ '', 'empty' ], [ saved('UTF-16', "\r\n"), 'empty' ], [ '{}', 'JSON array' ],
	  [ '[1, {"relation": "a", "key": "a:{id}", "relation": "b", "key": "b:{id}"}]', 'entry 2 has the field "key" twice' ],
	  [ '[{"relation": "a", "key": "a:{id}", "merge": {"n": "sum", "n": "last"}}]', 'field "n" twice' ];
}
like($t->messages(call(encode_base64('[' . "\n" . '{"key": "a\u0000"}]'))), qr/ERROR: .*line 2/s, 'the refusal of an escaped NUL names its line');

for ([ "\x{a0}", 'delete' ], [ "\x{202f}", 'invalidate' ], [ "\x{200b}", 'delete' ])
{
	my ($space, $action) = @$_;

	like($t->messages(deploy([ { relation => 'a', key => "x:{id}$space", action => $action } ], 'prune')),
		qr/ERROR: .*must be corrected or confirmed.*no-break or zero-width space/s, sprintf('U+%04X in a template is refused', ord $space));
}
unlike($t->messages(deploy([ { relation => 'a', key => "voil\x{e0} {id}" } ], 'prune')), qr/WARNING|ERROR/, '...and a plain blank is not');

# The client says that it sends LATIN1.  A database in SQL_ASCII converts nothing, so UTF-8 stays whole there.
$ways{'apply_rules with an array'} = sub { "SELECT mlcache.apply_rules(\$json\$$_[0]\$json\$, prune => true)" };
for my $encoding (qw(LATIN1 SQL_ASCII UTF8))
{
	$t->sql("CREATE DATABASE other ENCODING '$encoding' LOCALE 'C' TEMPLATE template0");
	my $session = MlcJob->new($t, 'other');
	my $file = qq([{"relation": "a", "key": "caf\x{e9}:{id}"}]);
	my $outcome = sub {
		$session->run(call('[]', 'prune'));
		return $session->error_of($_[0]) || $session->run("SELECT convert_to(key, 'UTF8') FROM mlcache.rules");
	};
	my $whole = '\x636166c3a93a7b69647d';

	$session->run('CREATE EXTENSION mlcache; CREATE TABLE a (id int PRIMARY KEY); SET client_encoding = LATIN1');
	is($outcome->(call(saved('UTF-8', "\x{feff}$file"))), $whole, "base64 from a client in LATIN1, into $encoding");
	for my $way (sort keys %ways)
	{
		is($outcome->($ways{$way}->(encode('UTF-8', $file))),
			$encoding eq 'SQL_ASCII' ? $whole : "the rules seem to be UTF-8, but the client's encoding is LATIN1", "...UTF-8 to $way");
		is($outcome->($ways{$way}->(encode('latin1', $file))), $whole, "...LATIN1 to $way") if $encoding ne 'SQL_ASCII';
	}
	$session->terminate;
	$t->sql_patiently('DROP DATABASE other');
}

# ---------- waiting, and failing halfway ----------

$app->run(deploy([ +{ %$on_a, ttl => 9 } ], 'prune'));
$t->quiesce;
$writer->run('BEGIN; UPDATE b SET n = n');
like($t->messages("SET lock_timeout = 50;\n" . deploy([ $on_a, $on_b ])), qr/ERROR:  entry 2.*has committed 1 of 2 changes/s, 'a failure says how far it came');
ok($app->start(deploy([ $on_a, $on_b ])), 'the next run waits for its table');
ok($rival->start(deploy([ $on_a, $on_b ])), '...and another waits for its turn');
$writer->run('COMMIT');
is($app->finish . $rival->finish . $t->sql($rules), 'a:{id} b:{id}', '...and plans after the wait');

$writer->run('BEGIN; UPDATE b SET n = n');
$app->start(deploy([ +{ %$on_b, key => 'late:{id}' } ]));
$writer->run('ALTER TABLE b RENAME TO gone; CREATE TABLE b (LIKE gone INCLUDING ALL); INSERT INTO b TABLE gone; COMMIT');
like($app->finish, qr/table b has been replaced/, 'no rule goes to a table that is swapped out meanwhile');
$app->run($_) for 'DROP TABLE gone', deploy([], 'prune');

# ---------- tables that are written in both orders ----------

my $script = PostgreSQL::Test::Utils::tempdir() . '/load';

append_to_file($script, <<'SQL');
BEGIN;
\if :client_id % 2 = 0
UPDATE a SET n = n WHERE id = :client_id;
\sleep 30 ms
UPDATE b SET n = n WHERE id = :client_id;
\else
UPDATE b SET n = n WHERE id = :client_id;
\sleep 41 ms
UPDATE a SET n = n WHERE id = :client_id;
\endif
SELECT nextval('commits');
COMMIT;
SELECT mlcache.get('s:9');
SELECT 1 / (mlcache.get('p:9') !~ 'id')::int;
SQL
my @private = ({ relation => 'a', key => 'p:{id}', loader => 'SELECT $1' }, { relation => 'b', key => 'p:{id}' });

$app->run($_) for 'CREATE TABLE next_a (LIKE a INCLUDING ALL)', deploy(\@private);
$app->run($_) for 'CREATE SEQUENCE commits', deploy([ { relation => 'a', key => 's:{id}' } ]);
my $load = IPC::Run::start([ qw(pgbench -n -c 8 -T 3600 -f), $script, $t->node->connstr('postgres') ], '>&', \my $errors);

END { local $? = $?; $load->kill_kill if $load }

my $joined = { key => 'both:{id}', query => 'SELECT a.n + b.n FROM a JOIN b USING (id) WHERE id = {id}', shape => 'value' };

$t->let_grow('SELECT last_value FROM commits', 20);
is($app->error_of(deploy([ $on_a, $on_b ])), '', 'a rule for each busy table');
is($app->error_of(deploy([ map { +{ relation => $_, key => 's:{id}' } } qw(b a) ])), '', 'two that share a key');
like($t->messages(deploy([ +{ %{ $private[0] }, relation => 'next_a' }, @private ])), qr/detached [^\n]* of \S*b\n.*detached [^\n]* of \S*a\n(?!.*ERROR)/s,
	'the rule that loads a key is the last to go');
is($app->error_of(deploy([ +{ %{ $private[0] }, relation => 'b' }, map { +{ relation => $_, key => 's:{id}' } } qw(b a) ], 'prune')),
	'', 'a rule that invalidated gets its loader before the others go');
is($app->error_of(deploy([$joined])), '', 'a query of both');
$t->is_soon("SELECT count(*) FROM mlcache.health() WHERE subject = 'both:{id}'", 0, '...is complete soon');

like($t->messages(deploy([ { key => 'pair:{id}', query => 'SELECT a.n FROM a JOIN b ON b.id = a.n WHERE a.id = {id}', action => 'delete' } ])),
	qr/CREATE INDEX ON public.a \(n\).*attached query/s, 'one that deletes gets through too, and suggests its index');
$load->signal('TERM');
$load->finish;
undef $load;
unlike($errors, qr/error/i, 'no write or read has failed, or has shown the rows of a table that only invalidates');
is(read_key('s:9') . read_key('both:9'), '{"id":9,"n":2,"name":null}3', 'the keys are loaded as the files say');
for ([ a => 4 ], [ b => 5 ])
{
	$t->sql("UPDATE $_->[0] SET n = n + 1 WHERE id = 9");
	is(read_key('both:9'), $_->[1], "the query follows $_->[0]");
}

# ---------- the same file gives the same rules ----------

my @sharers = map { +{ relation => $_, key => 's:{id}' } } qw(a b);

$app->run(deploy($_, 'prune')) for \@sharers, [ +{ %{ $sharers[1] }, loader => 'SELECT $1' }, $sharers[0] ], \@sharers;
like(read_key('s:1'), qr/"n":1/, "yesterday's file loads a key from yesterday's table");

$app->run(deploy($_, 'prune')) for map { [ $on_a, { relation => 'a', tag => 'a:{id}', @$_ } ] } [], [ servers => ['redis'] ];
is($t->sql('SELECT string_agg(tag, $$ $$) FROM mlcache.rules WHERE servers IS NOT NULL'), 'a:{id}', 'a tag gets its servers');
is($t->sql('SELECT count(*) FROM mlcache.rules WHERE servers IS NULL'), 1, '...and the key of the same spelling does not');

$app->run(deploy([ +{ %$on_a, action => 'delete', columns => ['n'], capture => 'wal' } ], 'prune'));
is($t->sql("SELECT mlcache.export_rules() -> 0 ->> 'capture'"), 'wal', 'an export names a capture that is not the default');

# ---------- what a migration has swapped ----------

my @file = (
	{ relation => 'a', key => 'l:{id}', loader => 'SELECT f(b.n) FROM a JOIN b USING (id) WHERE id = $1', filter => "f(n) > 0 AND name IN ('x', 'y')" },
	{ relation => 'b', key => 'l:{id}' },
	{ relation => 'c', key => 'c:{id}' },
	{ relation => 'c', tag => 'tag:{id}' });

# The rules do not follow, as they did not under an older release, which noted no owner.
sub swap
{
	my ($name, $n) = @_;

	return "CREATE TABLE new (LIKE $name INCLUDING ALL); INSERT INTO new VALUES (1, $n); BEGIN; ALTER TABLE $name RENAME TO old_$name;"
	  . " ALTER TABLE new RENAME TO $name; SELECT forget_owners(); COMMIT";
}

$t->sql(q{CREATE FUNCTION forget_owners() RETURNS void LANGUAGE sql SECURITY DEFINER AS 'UPDATE mlcache.attached_table SET owner = NULL'});
$app->run('CREATE FUNCTION f(int) RETURNS int IMMUTABLE RETURN $1; CREATE TABLE c (id int PRIMARY KEY, n int)');
$app->run(deploy(\@file, 'prune'));
$app->run('ALTER TABLE a ALTER name TYPE varchar(20), ALTER n TYPE int');
is($t->sql($drifted) . $t->messages(deploy(\@file)), '', 'a text that is bound anew has not drifted');
for ([ "a loader's table", swap('b', 7), 'l:{id} l:{id}', 'l:1', 7 ],
	[ 'a function', 'ALTER FUNCTION f RENAME TO g; CREATE FUNCTION f(int) RETURNS int IMMUTABLE RETURN 2 * $1', 'l:{id} l:{id}', 'l:1', 14 ],
	[ "the rule's own table", swap('c', 5), 'c:{id} tag:{id}', 'c:1', '{"id":1,"n":5}' ])
{
	my ($what, $migration, $subjects, $read, $value) = @$_;

	$app->run($migration);
	is($t->sql($drifted), $subjects, "health() reports a swap of $what");
	$app->run(deploy(\@file));
	is($t->sql($drifted) . read_key($read), $value, '...and the same file mends it');
}
is($t->sql("SELECT count(*) FROM mlcache.health() WHERE finding ~ '^rule'"), 0, 'no finding is left');
$writer->run('BEGIN; LOCK b');
is($t->sql($drifted), '', 'health() does not wait for a migration');
$writer->run('ALTER FUNCTION f RENAME TO h; COMMIT');
is($t->sql($drifted), '', 'a mere rename is no finding');
like($t->messages(deploy(\@file)), qr/^[^\n]*WARNING:  entry 1 .* does not fit the schema(?!.*ERROR)/s, '...and a deploy keeps the rule, with a warning');
$app->run('ALTER FUNCTION h RENAME TO f; ALTER TABLE b RENAME n TO m');
is($t->sql($drifted), '', "nor is a column's");
$app->run('ALTER TABLE b RENAME m TO n; ALTER TABLE b RENAME TO away');
is($t->sql($drifted), '', "...or a table's");
$app->run('CREATE TABLE b (id int)');
is($t->sql($drifted), 'l:{id} l:{id}', '...until one that does not fit takes its name');
$app->run('DROP TABLE b; ALTER TABLE away RENAME TO b');

@file = ({ relation => 'a', key => 'now:{id}', loader => "SELECT \$1, (SELECT timestamptz 'now')" });
$app->run(deploy(\@file, 'prune'));
is($t->sql($drifted) . $t->messages(deploy(\@file)), '', "a loader with 'now' has not drifted");

$app->run('CREATE TABLE wide (id int PRIMARY KEY, s varchar(9), at timestamp, n int, m int); INSERT INTO wide (id, n, m) VALUES (1, 5, 3)');
my %loaders = (
	star => 'SELECT to_json(w) FROM (SELECT * FROM wide WHERE id = $1) w',
	joined => 'WITH w AS (SELECT wide.*, a.name FROM wide JOIN a USING (id)) SELECT name FROM w WHERE id = $1',
	exists => 'SELECT $1 WHERE EXISTS (SELECT * FROM wide)',
	casts => q{SELECT $1 FROM wide WHERE s IN ('x', 'y') AND at > '2020-01-01'},
	named => 'SELECT n - m FROM wide WHERE id = $1');

@file = map { +{ relation => 'wide', key => "$_:{id}", loader => $loaders{$_} } } sort keys %loaders;
$app->run($_) for deploy(\@file, 'prune'), 'ALTER TABLE wide ADD secret int, ALTER s TYPE text, ALTER at TYPE timestamptz';
is($t->sql($drifted) . $t->messages(deploy(\@file)), '', 'an added column or another type is no drift');
unlike(read_key('star:1'), qr/secret/, '...and the same file shows no new column');
$app->run('ALTER TABLE wide RENAME n TO x; ALTER TABLE wide RENAME m TO n; ALTER TABLE wide RENAME x TO m');
is($t->sql($drifted), 'exists:{id} joined:{id} star:{id}', 'swapped columns under a star are');
is(read_key('named:1'), -2, '...while a loader that names them has followed');
$app->run($_) for deploy([], 'prune'), 'DROP TABLE wide';

my $lost = "SELECT string_agg(subject, ' ' ORDER BY subject) FROM mlcache.health() WHERE finding ~ '^rule lost' AND advice ~ '^Deploy'";

@file = ({ relation => 'a', key => 'l:{id}' }, { relation => 'c', key => 'l:{id}' }, { relation => 'c', tag => 'tag:{id}' });
$app->run($_) for deploy(\@file, 'prune'), 'DROP TABLE old_c; ' . swap('c', 5);
is($t->sql("SELECT change FROM mlcache.apply_rules('" . encode_json([ $file[2] ]) . "', dry_run => true) WHERE relation = 'old_c'::regclass"),
	"extra\nextra", 'apply_rules detaches nothing without prune');
$app->run('BEGIN; DROP TABLE old_c; SELECT forget_owners(); COMMIT');
is($t->sql($lost), 'l:{id} tag:{id}', 'dropping a table that was swapped out leaves a finding');
$app->run($_) for deploy(\@file), "SELECT mlcache.detach('c')";
is($t->sql($lost), '', '...which the same file ends for good');

my $member = 'CREATE TABLE member (id int PRIMARY KEY)';
my $shown = 'CREATE FUNCTION shown(int) RETURNS int RETURN $1';

@file = (
	{ relation => 'member', key => 'member:{id}', loader => 'SELECT shown($1)' },
	{ relation => 'c', key => 'member:{id}' },
	{ relation => 'member', tag => 'members' });
$app->run($_) for "$member; $shown", deploy(\@file, 'prune'), 'DROP TABLE member';
is($t->sql($lost), 'member:{id}', 'a dropped table is reported if another one would serve its key');
$app->run($member);
is($t->sql($lost) . read_key('member:1'), 1, '...until the table is made again');
$app->run("DROP FUNCTION shown CASCADE; $shown");
is($t->sql($lost), 'member:{id}', 'so is a loader that CASCADE drops');
$app->run(deploy(\@file));
my ($hint) = $t->messages('ALTER TABLE member ENABLE ROW LEVEL SECURITY') =~ /HINT:  (.*)/;
$app->run($hint);
is($t->sql($rules), 'members', 'a hint that detaches the rule which loads a key detaches its other rules too');
$app->run($_) for deploy([ @file[ 1, 2 ], { relation => 'member', key => 'member:{id}' } ]), 'DROP TABLE member';
is($t->sql($lost), '', 'a table that only invalidated may go for good');

$app->run('CREATE SCHEMA live CREATE TABLE d (id int PRIMARY KEY, n int); CREATE SCHEMA next CREATE TABLE d (LIKE live.d INCLUDING ALL)');
@file = map { +{ relation => 'live.d', $_ => 'd:{id}' } } qw(key tag);
$app->run($_) for deploy(\@file, 'prune'), 'INSERT INTO next.d VALUES (1, 8); ALTER SCHEMA live RENAME TO former';
is($t->sql($drifted), '', 'a renamed schema is no finding');
$app->run('ALTER SCHEMA next RENAME TO live');
is($t->sql($drifted) . read_key('d:1'), '{"id":1,"n":8}', '...and the rules follow a swapped one');
is($t->messages(deploy(\@file)), '', '...so the same file changes nothing');

# ---------- names that the file has given up ----------

my $findings = "SELECT count(*) FROM mlcache.health() WHERE finding ~ '^rule'";

for ([ invalidate => 'CALL mlcache.deploy_rules' ], [ delete => 'SELECT mlcache.apply_rules' ])
{
	my ($action, $call) = @$_;
	my $edited = encode_json([ { relation => 'person', key => 'u:{login}', action => $action } ]);

	$app->run('CREATE TABLE account (name int PRIMARY KEY, nick int)');
	$app->run(deploy([ { relation => 'account', key => 'u:{name}', action => $action } ], 'prune'));
	$app->run($_) for 'ALTER TABLE account RENAME name TO login; ALTER TABLE account RENAME TO person', "$call('$edited')";
	$app->run('ALTER TABLE person RENAME nick TO name; CREATE TABLE account ()');
	is($t->sql($rules), 'u:{login}', "$action: a key stays with the column that the file names");
	is($t->sql($findings), 0, "...and the table's former name is free");
	$app->run('DROP TABLE account; ALTER TABLE person RENAME TO account; CREATE TABLE person ()');
	is($t->sql($findings), 1, '...but its present one is not');
	$app->run($_) for deploy([], 'prune'), 'DROP TABLE account, person';
}

# ---------- a key gets another source ----------

my %moved = (key => 'm:{id}', shape => 'value');
my $deleting = { relation => 'c', key => 'm:{n}', action => 'delete' };

my ($from_a, $from_b, $from_c) = map { +{ relation => $_, key => 'm:{id}' } } qw(a b c);
my $loading = { %$from_a, loader => 'SELECT $1 + 12' };
my $join = { %moved, query => 'SELECT 11 FROM a JOIN c USING (id) WHERE id = {id}' };
my $tables = "SELECT string_agg(relation::text, ' ' ORDER BY id) FROM mlcache.rules";

$app->run(deploy([ $on_a, $from_a ]));
for ([ 'a query', { %moved, query => 'SELECT 11 FROM a WHERE id = {id}' }, 11 ],
	[ 'another parameter', { %moved, key => 'm:{i}', query => 'SELECT 12 FROM a WHERE id = {i}' }, 12 ],
	[ 'a rule', $loading, 13 ],
	[ 'another column', { relation => 'a', key => 'm:{n}', loader => 'SELECT $1 + 13' }, 14 ])
{
	my ($what, $entry, $value) = @$_;

	like($t->messages(deploy([$entry])), qr/WARNING:  entry 1 .* replaces the rule/, "a key moves to $what without prune");
	is(read_key('m:1') . $t->sql($rules), "${value}a:{id} $entry->{key}", '...and is loaded by it');
}
is($app->error_of(deploy([ +{ %$deleting, relation => 'a' } ])), '', '...or to a rule that deletes');

$app->run('CREATE SCHEMA tenant CREATE TABLE a (LIKE public.a INCLUDING ALL)');
for ([ "another table's loader", [$loading], $from_c ],
	[ 'a query that reads more tables', [$join], { %$loading, relation => 'c' } ],
	[ 'a query, to show whole rows', [$join], $from_a ],
	[ 'a loader, to show whole rows', [$loading], { %$from_a, key => 'm:{n}' } ],
	[ "another tenant's table", [$from_a], { %$from_a, relation => 'tenant.a' } ],
	[ 'a table that its query does not read', [$from_b], $join ],
	[ 'another table with a shorter template', [ +{ %$from_a, key => 'm:{name}' } ], { %$from_c, key => 'm:v2-{id}' } ],
	[ 'an older table with other columns', [ $from_a, $from_c ], $from_c ],
	[ 'an older copy', [ $from_a, $from_b ], $from_b ],
	[ 'an older copy with a loader', [ $loading, $from_b ], $from_b ],
	[ 'a table that invalidates its loader', [ $loading, $from_c ], { %$loading, consistency => 'strong' } ])
{
	my ($what, $before, $entry) = @$_;

	$app->run(deploy($_, 'prune')) for [], $before;
	like($app->error_of(deploy([$entry])), qr/not in the file/, "an entry takes no key from $what");
}
for ([ 'a table that is listed first', [$from_a], [ $from_c, $from_a ], 'c a' ],
	[ 'the rules of its tables', [$join], [ $loading, $from_c ], 'a c' ],
	[ 'a strong rule', [ $from_a, $from_c ], [ +{ %$from_a, consistency => 'strong' } ], 'a' ],
	[ 'a rule that updates', [ $from_a, $from_c ], [ +{ %$from_a, action => 'update' } ], 'a' ],
	[ 'nobody, beside a rule that invalidates', [ $loading, $from_c ], [$loading], 'a c' ],
	[ 'nobody, beside a longer template', [ +{ %$from_a, key => 'm:{name}.json' } ], [ +{ %$from_b, key => 'm:{name}' } ], 'a b' ],
	[ 'nobody, beside a template of numbers', [$from_a], [ +{ %$from_b, key => 'm:v2-{id}' } ], 'a b' ])
{
	my ($what, $before, $after, $expected) = @$_;

	$app->run(deploy($_, 'prune')) for [], $before;
	is($app->error_of(deploy($after)) . $t->sql($tables), $expected, "a key goes to $what");
}
$app->run("UPDATE a SET name = 'y' WHERE id = 3");
for my $source ({ relation => 'a' }, { query => 'SELECT name FROM a WHERE name = {name}' })
{
	$app->run($_) for deploy([ +{ %$source, key => 'm:{name}' } ], 'prune'), deploy([ +{ %$source, key => 'm:v2-{name}', confirmed => \1 } ]);
	like(read_key('m:v2-y'), qr/"name": ?"y"/, 'a new version of a key is not read through the old template');
}
my ($page, $page_v2) = map { +{ relation => 'a', key => "page_$_\{name}", columns => [$_ ? 'n' : 'id'], confirmed => \1 } } '', 'v2_';

$app->run(deploy([$page], 'prune'));
like($t->messages(deploy([ { relation => 'a', key => $page_v2->{key}, confirmed => \1 } ])), qr/not in the file.*HINT:  Give this entry/s, 'a longer template gets a hint that works');
like($app->error_of(deploy($_)), qr/older rule 'page_\{name\}' also matches/, '...and is refused beside a listed rule too')
  for [ $page, $page_v2 ], [ $page_v2, $page ];
$app->run($_) for deploy([], 'prune'), deploy([ $page_v2, $page ]);
like(read_key('page_v2_y'), qr/"n":1/, '...but works if it is the older one');

$app->run($_) for 'CREATE TABLE post (id int PRIMARY KEY, uid uuid)', deploy([ { relation => 'post', key => 'post:{id}' } ], 'prune');
$app->run(deploy([ { relation => 'post', key => 'post:{uid}' } ]));
is($t->sql($rules), 'post:{id} post:{uid}', 'a rule stays if the types keep its keys apart from those of a new entry');

$app->run(deploy([ $deleting ], 'prune'));
like($app->error_of(deploy([ { relation => 'a', key => 'm:{id}' } ])), qr/not in the file/, 'a rule that deletes is not replaced');

my $merging = { relation => 'c', key => 'm:{id}', merge => { n => 'sum', insert => \1 } };

$app->run(deploy([$merging], 'prune'));
like($app->error_of(deploy([ { relation => 'a', key => 'm:{id}' } ])), qr/not in the file/, 'nor is one that merges');
$app->run(swap('c', 6));
is($app->error_of(deploy([$merging])) . $t->sql($drifted), '', '...unless the entry merges too');

$app->run(<<'SQL');
CREATE TABLE changer (xid xid8);
CREATE FUNCTION note_changer() RETURNS trigger LANGUAGE plpgsql AS
	'BEGIN INSERT INTO public.changer VALUES (pg_current_xact_id()); RETURN NULL; END';
CREATE TRIGGER note_changer AFTER INSERT OR DELETE ON mlcache.merge_column FOR EACH ROW EXECUTE FUNCTION note_changer()
SQL
$merging->{key} = 'v2:m:{id}';
like($t->messages(deploy([$merging])), qr/already has merge rules.*HINT:.*in one transaction/s, 'a second key cannot merge');
is($app->error_of(deploy([$merging], 'prune')) . $t->sql($rules), 'v2:m:{id}', 'merge rules move to a new key');
is($t->sql('SELECT count(*), count(DISTINCT xid) FROM changer'), '2|1', '...in one commit');
$app->run('DROP FUNCTION note_changer CASCADE');
like($t->messages($_->[0]), qr/HINT:.*(one|the same) transaction/, "the hint keeps the merge rules: $_->[1]")
  for [ deploy([ +{ %$merging, merge => { n => 'last' } } ]), 'other ones' ],
  [ 'ALTER TABLE c DROP id', 'a refused migration' ],
  [ "SELECT mlcache.attach('c', 'v2:m:{id}')", 'a second attach' ],
  [ 'BEGIN; ALTER TABLE c RENAME TO c_before; ROLLBACK', 'a swap' ];

$app->run('CREATE TABLE heir (id int PRIMARY KEY, n int)');
for ([ 'v2:m:{id}', 'old:{id}', 'a merging key passes to an earlier entry' ], [ 'old:{id}', 'v2:m:{id}', 'two merging tables swap their keys' ])
{
	my ($of_heir, $of_c, $name) = @$_;
	my $error = $app->error_of(deploy([ +{ %$merging, relation => 'heir', key => $of_heir }, +{ %$merging, key => $of_c } ], 'prune'));

	is($error . $t->sql("SELECT string_agg(key, ' ' ORDER BY relation::text) FROM mlcache.merge_rules"), "$of_c $of_heir", $name);
}
$app->run('DROP TABLE heir');

# ---------- a key that another role's rule shares ----------

my ($seller, $buyer) = map { MlcJob->new($t) } 1, 2;
my ($item, $item_page, $cost) = map { +{ relation => $_, key => 'item:{id}' } } qw(item item_page cost);
my $new_item = "CREATE TABLE item (id int PRIMARY KEY, name text); INSERT INTO item VALUES (1, 'chair')";
my $handed_over = qr/the keys 'item:\{id\}' would show the rows of "cost"/;
my $unread = qr/have lost the rule that loads them/;

$app->run($_) for deploy([], 'prune'),
  'CREATE ROLE seller; CREATE ROLE buyer; GRANT CREATE ON SCHEMA public TO seller, buyer; GRANT USAGE ON FOREIGN SERVER redis TO seller, buyer';
$seller->run($_) for "SET ROLE seller; $new_item; CREATE TABLE item_page (LIKE item INCLUDING ALL)", deploy([$item]);
$buyer->run('SET ROLE buyer; CREATE TABLE cost (id int PRIMARY KEY, price int); INSERT INTO cost VALUES (1, 7)');
unlike($t->messages("SET ROLE buyer;\n" . deploy([$cost])), qr/WARNING|ERROR/, "a role may invalidate another's key");
$seller->run(deploy([ $item, $item_page ]));
like($seller->error_of($_->[0]), $handed_over, "a key is not handed to the other role by $_->[1]")
  for [ deploy([ $item_page, $item ]), 'a new first entry' ],
  [ deploy([$item_page], 'prune'), 'prune' ],
  [ deploy([ +{ %$item, key => 'item:{name}' } ], 'prune'), 'another column' ],
  [ "SELECT mlcache.apply_rules('" . encode_json([ $item_page, $item ]) . "')", 'apply_rules' ];
like($seller->error_of(deploy([$item_page])), qr/not in the file/, '...or by an entry that replaces its rule');
like(read_key('item:1'), qr/chair/, '...and still shows its table');
is($seller->error_of(deploy([ +{ %$item, ttl => 9 } ], 'prune')), '', 'its rule may be altered, and a later one pruned');
is($buyer->error_of(deploy([], 'prune')) . $seller->error_of(deploy([ $item_page, $item ])) . $buyer->error_of(deploy([$cost])),
	'', 'the key moves while the other rule is detached');
is($seller->error_of(deploy([], 'prune')), '', "another role's rule cannot keep a file from giving the key up");
like($t->messages("SELECT mlcache.get('item:1')"), $unread, '...and does not inherit it');
$buyer->run(deploy([], 'prune'));
$seller->run(deploy([$item]));
$buyer->run(deploy([$cost]));
$seller->run('DROP TABLE item');
$t->sql('UPDATE mlcache.attached_table SET definition = NULL');
$seller->run($_) for $new_item, deploy([$item]);
like($t->messages("SELECT mlcache.get('item:1')"), $unread, '...nor from a rule that an older release dropped with its table');
$buyer->run(deploy([], 'prune'));
$seller->run($_) for deploy([], 'prune'), deploy([$item]);
$buyer->run(deploy([$cost]));
like(read_key('item:1'), qr/chair/, 'the rules can be attached anew');
unlike($t->messages("SET ROLE buyer; SELECT mlcache.detach('cost')"), qr/WARNING|ERROR/, 'a rule that only invalidates the key may go');
$app->run(deploy([], 'prune'));

$seller->run("SELECT mlcache.attach('item', 'both:{id}', action => 'delete')");
$buyer->run("SELECT mlcache.attach('cost', 'both:{id}', action => 'delete')");
$t->unconfirm('both:{id}');
is($t->sql("SET ROLE $_; SELECT mlcache.confirm('both:{id}'), mlcache.confirm('both:{id}')"), '1|0', "the $_ confirms only her own rule of a shared key")
  for qw(seller buyer);
$app->run($_) for deploy([], 'prune'), 'DROP TABLE item, item_page, cost';

# ---------- rules that the file never had ----------

$app->run('CREATE TABLE e (slug int, slug2 int)');
$app->run(deploy([ map { +{ relation => 'e', key => "e:{$_}", action => 'delete' } } qw(slug slug2) ], 'prune'));
$app->run('ALTER TABLE e DROP slug; ALTER TABLE e RENAME slug2 TO slug');
is($t->sql('SELECT jsonb_array_length(mlcache.export_rules())'), 1, 'an export repeats no rule');
is($app->error_of(deploy([], 'prune')) . $t->sql($rules), '', 'prune detaches two rules that a migration has made equal');
$app->run('DROP TABLE e');

$app->run($_) for 'CREATE VIEW v AS SELECT id, n FROM a', deploy([ { key => 'v:{id}', query => 'SELECT n FROM v WHERE id = {id}' } ]);
$writer->run('BEGIN; UPDATE b SET n = n');
$app->run('CREATE OR REPLACE VIEW v AS SELECT id, n FROM b');
is($t->sql("SELECT count(*) FROM mlcache.rule WHERE key = '#'"), 1, 'a query is left to the monitor');
is($t->sql($rules), 'v:{id}', '...and its temporary source is no rule');
$writer->run('COMMIT');

# ---------- "confirmed" ----------

my $unconfirmed = "SELECT count(*) FROM mlcache.health() WHERE finding = 'rule not confirmed'";
my @rowless = map { "shop:$_" } 901 .. 904;
my $start_over = deploy([$on_b], 'prune');    # one rule keeps the relay running

sub left_after
{
	my ($statement) = @_;

	$t->quiesce;
	$t->put(@rowless);
	my $said = $t->messages($statement);

	$t->quiesce;
	return join ' ', ($said =~ /(WARNING|ERROR)/)[0] // 'quiet', $t->present(@rowless) eq '' ? 'purged' : 'kept', $t->sql($unconfirmed);
}

sub deploy_unconfirmed
{
	my ($entry) = @_;

	$app->run($_) for $start_over, deploy([$entry]);
	return $t->unconfirm($entry->{key});
}

for my $source ({ relation => 'a' }, { query => 'SELECT n FROM a WHERE id = {id}' })
{
	my %plain = (%$source, key => 'shop:{id}', action => 'delete');
	my %confirmed = (%plain, confirmed => \1);
	my $dry_run = "SELECT change, options FROM mlcache.apply_rules('" . encode_json([ \%confirmed ]) . "', dry_run => true) WHERE key ~ 'shop'";

	deploy_unconfirmed(\%plain);
	is(left_after(deploy([ +{ %plain, confirmed => \0 } ])), 'quiet kept 1', join(' ', keys %$source) . ': "confirmed": false leaves a rule unconfirmed');
	is($t->sql($dry_run) . $t->sql($unconfirmed), 'alter|{confirmed}1', '...a dry run shows what "confirmed" would do');
	is(left_after(deploy([ \%confirmed ])), 'quiet purged 0', '...the word confirms the rule that exists');
	is(left_after(deploy([ \%confirmed ])), 'quiet kept 0', '...and purges only once');
	is(left_after(deploy([ \%plain ])), 'quiet kept 0', '...leaving it out changes nothing');
}
my $by_text = { relation => 'a', key => 'shop:{name}', action => 'delete' };
my $confirming = encode_json([ +{ %$by_text, confirmed => \1 } ]);

$app->run($start_over);
is(left_after("BEGIN; SELECT mlcache.apply_rules('$confirming'); SELECT mlcache.detach('a'); SELECT mlcache.attach('a', 'shop:{name}', action => 'delete')"),
	'ERROR kept 0', 'the word confirms no later call');
is(left_after(call($confirming)), 'quiet purged 0', 'it lets a template with a text through');
like($app->error_of(deploy([ +{ %$by_text, confirmed => 'yes' } ])), qr/field "confirmed": true or false/, 'it is a boolean');

$app->run($_) for $start_over, 'CREATE TABLE stock (id int PRIMARY KEY); ALTER TABLE stock OWNER TO seller; REVOKE ALL ON FUNCTION mlcache.confirm FROM PUBLIC';
my $stock = { relation => 'stock', key => 'shop:{id}', action => 'delete' };

deploy_unconfirmed($stock);
is(left_after("SET ROLE seller;\n" . deploy([ +{ %$stock, confirmed => \1 } ])), 'ERROR kept 1', 'it needs the right to call confirm()');
$app->run($_) for $start_over, 'GRANT EXECUTE ON FUNCTION mlcache.confirm TO PUBLIC';

my $second = MlcRedis->new('second')->start;
my %on_both = (relation => 'a', key => 'shop:{id}', action => 'delete');
my $on_second = deploy([ +{ %on_both, servers => ['second'], confirmed => \1 } ]);

$app->run("CREATE SERVER second FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $second->url ]}', $TIMEOUTS)");
deploy_unconfirmed(\%on_both);
is(left_after($on_second), 'quiet kept 0', 'the word does not confirm a rule on a server that it leaves');
is($t->messages($on_second), '', '...and that file changes nothing the second time');
$app->run($_) for $start_over, 'DROP SERVER second';
$t->quiesce;
$second->stop;

# ---------- a test database ----------

my $hook = { relation => 'hook', key => 'hook:{path}', action => 'delete', confirmed => \1 };
my @cached = map { "hook:$_" } qw(a b c d);

$app->run("CREATE TABLE hook (path text PRIMARY KEY); INSERT INTO hook VALUES ('a'), ('b'), ('c'), ('d')");
$app->run(deploy([$hook], 'prune'));
$t->quiesce;
$t->put(@cached);
$t->sql($_) for 'CREATE ROLE tester; CREATE ROLE stranger', 'CREATE DATABASE ci OWNER tester';
my $ci = MlcJob->new($t, 'ci');
my $url = $t->sql("SELECT option_value FROM pg_foreign_server, pg_options_to_table(srvoptions) WHERE option_name = 'url'");

$ci->run("CREATE EXTENSION mlcache; CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url'); CREATE TABLE hook (path text PRIMARY KEY)");
like($ci->error_of('SET LOCAL ROLE stranger; SELECT mlcache.for_tests()'), qr/permission denied/, 'for_tests() is not for everybody');
$ci->run('SET LOCAL ROLE tester; SELECT mlcache.for_tests(), mlcache.for_tests()');
like($ci->error_of(deploy([ +{ %$hook, confirmed => \0 } ])), qr/must be confirmed/, 'a test database refuses what production refuses');
for my $name ('it takes a confirmed rule, and warns that the keys are not its own', '...also if the file is unchanged')
{
	my $said = ($t->node->psql('ci', deploy([$hook])))[2];

	like($said, qr/^(?!.*ERROR).*WARNING:  [^\n]*used by another database.*HINT:  Give the tests a Redis database number/s, $name);
}
$ci->run("INSERT INTO hook VALUES ('a')");
is($ci->run('SELECT mlcache.wait_applied(timeout => $$60 s$$)'), 't', 'wait_applied() needs no version');
is($t->present(@cached), join(',', @cached), "...and the other's keys stay");

# No database has a rule for these keys yet.
@cached = map { "early:$_" } qw(a b c d);
$app->run(deploy([], 'prune'));
$ci->run(deploy([], 'prune'));
$t->put(@cached);
$ci->run(deploy([ +{ %$hook, key => 'early:{path}' } ]));
$t->is_soon(sub { $t->present(@cached) }, '', 'a test database purges the keys that no other database has claimed');

$t->stop;
done_testing();
