# Calls that are wrong or unclear are errors: a time zone that is not named, and a shared key that changes hands.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('unclear');

# ---------- the time zone ----------

$t->sql(<<'SQL');
CREATE TABLE sale (id int PRIMARY KEY, at timestamptz, day date, total int);
CREATE VIEW sale_day AS SELECT id, at::date AS sold FROM sale;
CREATE FUNCTION day_of(n int) RETURNS text STABLE LANGUAGE sql AS 'SELECT at::date::text FROM sale WHERE id = n';
CREATE FUNCTION hour_of(n int) RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT extract(hour FROM at) FROM sale WHERE id = n); END';
CREATE FUNCTION as_day(n int) RETURNS date STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT at FROM sale WHERE id = n); END';
CREATE FUNCTION late(n int) RETURNS bool STABLE LANGUAGE sql AS 'SELECT at >= day FROM sale WHERE id = n';
CREATE FUNCTION since(timestamp) RETURNS bigint STABLE LANGUAGE sql AS 'SELECT count(*) FROM sale WHERE at >= $1';
CREATE FUNCTION shown(n int) RETURNS timestamptz STABLE LANGUAGE sql AS 'SELECT at FROM sale WHERE id = n';
CREATE FUNCTION year_of(n int) RETURNS text STABLE LANGUAGE sql AS $$SELECT to_char(day, 'YYYY') FROM sale WHERE id = n$$;
CREATE FUNCTION named(n int) RETURNS date STABLE LANGUAGE sql AS $$SELECT (at AT TIME ZONE 'Asia/Tokyo')::date FROM sale WHERE id = n$$;
CREATE FUNCTION pinned(timestamptz) RETURNS date STABLE SET TimeZone = 'Asia/Tokyo' RETURN $1::date;
SQL

my $unnamed = qr/ERROR: .*computes with the time zone.*HINT: .*'(Europe\/Berlin|UTC)'/s;

sub query { return "SELECT FROM mlcache.attach_query('q:{id}', \$\$SELECT $_[0] FROM sale WHERE id = {id}\$\$, shape => 'value', ttl => '1 h');" }
sub loader { return "SELECT FROM mlcache.attach('sale', 'l:{id}', ttl => '1 h', loader => \$\$SELECT $_[0] FROM sale WHERE id = \$1\$\$);" }
sub undone { return $t->messages("BEGIN; @_ ROLLBACK") }

my $stored = $t->sql(query('at::date') . loader('at::date') . 'SELECT mlcache.export_rules()');

$t->sql("ALTER DATABASE postgres SET TimeZone = 'Europe/Berlin'");
is($t->sql("SELECT string_agg(subject, ' ' ORDER BY subject) FROM mlcache.health() WHERE advice ~ 'Europe/Berlin'"), 'l:{id} q:{id}', 'stored rules are reported');
unlike($t->messages("SELECT mlcache.apply_rules(\$file\$$_\$file\$)"), qr/ERROR/, '...and can be deployed') for $stored, $stored =~ s/"ttl": "[^"]*"/"ttl": "2 h"/gr;
like($t->messages("SELECT mlcache.alter_$_"), $unnamed, '...but get no such text anew')
  for "query('q:{id}', query => 'SELECT at::time FROM sale WHERE id = {id}')", "rule('sale', loader => 'SELECT at::time FROM sale WHERE id = \$1')";
$t->sql("SELECT mlcache.apply_rules('[]', prune => true)");

for ('at::date', 'day::timestamptz', 'at > day', "date_trunc('day', at)", 'current_date', "at + interval '1 month'",
	'(SELECT sold FROM sale_day v WHERE v.id = sale.id)', 'day_of(id)', 'hour_of(id)', 'as_day(id)', 'late(id)', 'since(day)',
	'total::text::timestamptz', 'left(at::text, 10)', 'at::text::date')
{
	like(undone(query($_)) . undone(loader($_)), qr/$unnamed.*$unnamed/s, "refused: $_");
}
for ('at', "(at AT TIME ZONE 'UTC')::date", "date_trunc('day', at, 'UTC')", 'extract(epoch FROM at)', "at > now() - interval '2 h'",
	'year_of(id)', 'shown(id)', "at::text || '!'", 'concat(at::text)', 'named(id)', 'pinned(at)')
{
	unlike(undone(query($_), loader($_)), qr/ERROR/, "accepted: $_");
}
unlike(undone(query('at::date') =~ s/\$\$/\$\$SET TimeZone = 'Europe\/Berlin'; /r), qr/ERROR/, 'the hint cures it');
my $since = "SELECT FROM mlcache.attach_query('since:{at}', 'SELECT count(*) FROM sale WHERE at >= {at}');";

like(undone($since, "SELECT mlcache.get('since:2030-03-05');"), qr/ERROR: .*has no offset/, 'a time in a key needs its offset');
unlike(undone($since, "SELECT mlcache.get('since:2030-03-05Z');"), qr/ERROR/, '...and is read with one');
$t->sql("ALTER DATABASE postgres SET TimeZone = 'Etc/GMT'");
unlike(undone(query('at::date')), qr/ERROR/, 'UTC has aliases');
like(undone("SET TimeZone = 'Asia/Tokyo';", query('at::date')), $unnamed, "the session's zone counts");
like(undone("SET TimeZone = 'Asia/Tokyo';", $_), $unnamed, '...also for a literal') for query("at > '2030-03-05'"), loader("at > '2030-03-05'");
unlike(undone("SET TimeZone = 'Asia/Tokyo';", loader("at > '2030-03-05 00:00+01'")), qr/ERROR/, '...unless it has an offset');
like(undone("CREATE ROLE app; ALTER ROLE app SET TimeZone = 'Europe/Berlin';", query('at::date')), $unnamed, "and so does a role's");

# ---------- shared keys ----------

my $staff = "CREATE TABLE staff (id int PRIMARY KEY, name text); INSERT INTO staff VALUES (1, 'Ann');";
my $salary = 'CREATE TABLE salary (id int PRIMARY KEY, amount int); INSERT INTO salary VALUES (1, 555);';
my ($first, $second) = map { "SELECT FROM mlcache.attach('$_', 's:{id}');" } qw(staff salary);
my $loading = $first =~ s/\);/, loader => 'SELECT name FROM staff WHERE id = \$1');/r;
my $inherits = qr/ERROR:  the keys 's:\{id\}' would show the rows of "salary".*HINT: .*detach\('public.salary'/s;
my $lost = qr/ERROR: .*have lost the rule that loads them/;

sub shown { return $t->messages("DO \$\$BEGIN RAISE WARNING '%', mlcache.get('s:1'); END\$\$") }
sub only_salary { return qq{'[{"relation": "salary", "key": "s:{id}"}]', prune => true} }

$t->sql($staff . $salary);
like(undone($second, $loading), qr/ERROR: .*loads a different value.*loader first/s, 'a loader is not attached second');
$t->sql($first . $second);
like($t->messages($_), $inherits, "refused: $_")
  for "SELECT mlcache.detach('staff')", "BEGIN; SELECT mlcache.detach('staff'); $first COMMIT",
  'SELECT mlcache.apply_rules(' . only_salary() . ', dry_run => true)', 'CALL mlcache.deploy_rules(' . only_salary() . ')';
$t->sql("SELECT mlcache.attach('staff', 'z:{id}')");
like($t->messages("BEGIN; SELECT mlcache.detach('staff', 's:{id}'); SELECT mlcache.apply_rules(" . only_salary() . '); COMMIT'),
	$inherits, '...also if the transaction goes on to prune another key');
$t->sql("SELECT mlcache.detach('staff', 'z:{id}')");
unlike($t->messages("BEGIN; $_ COMMIT"), qr/ERROR/, "accepted: $_")
  for "SAVEPOINT s; SELECT mlcache.detach('staff'); ROLLBACK TO s;",
  "SELECT mlcache.detach('staff'); SELECT mlcache.detach('salary'); $first $second",
  "SELECT mlcache.detach('staff'); $first SELECT mlcache.detach('salary'); $second";

$t->sql('DROP TABLE staff');
like(shown(), $lost, 'reads fail once the table is dropped');
$t->sql('SELECT mlcache.apply_rules(' . only_salary() . ')');
like(shown(), $lost, '...also after a deploy');
$t->sql("SELECT mlcache.alter_rule('salary', ttl => '2 h')");
like(shown(), $lost, '...or a change of the other rule');
$t->sql('CREATE TABLE staff (number int PRIMARY KEY)');
like($t->messages("SELECT mlcache.detach('staff')"), $inherits, 'a rule that waits for its table is not detached alone');
$t->sql("DROP TABLE staff; $staff");
like(shown(), qr/Ann/, '...until the table returns');
for ("DROP TABLE staff; $staff $loading", "BEGIN; DROP TABLE staff; $staff $first COMMIT", "DROP TABLE staff, salary; $staff $salary $loading $second",
	"BEGIN; DROP TABLE staff, salary; $staff $salary $first $second COMMIT", "DROP TABLE staff, salary; $staff $first $salary $second")
{
	$t->sql($_);
	like(shown(), qr/Ann/, 'a replayed migration keeps the order of the rules');
}
my $dump = $t->node->basedir . '/dump';

$t->node->command_ok([ qw(pg_dump -Fc -t staff -t salary -f), $dump, 'postgres' ], 'a dump');
$t->node->command_ok([ qw(pg_restore --clean --exit-on-error -d postgres), $dump ], '...is restored over the tables');
like(shown(), qr/Ann/, '...and the key is as before');
$t->sql("DROP TABLE salary; SELECT mlcache.detach('staff'); $salary");
like(shown(), qr/no cache rule/, 'a rule that waited behind a detached one does not return');
$t->sql($first . $second);
$t->sql("DROP TABLE staff; SELECT mlcache.detach('salary'); $second");
like(shown(), qr/555/, 'a rule that is attached anew may load the key');

$t->stop;
done_testing();
