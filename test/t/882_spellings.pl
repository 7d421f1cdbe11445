# Under the action "delete" a value means all its usual spellings, and no others.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('spellings', conf => "mlcache.delete_delays = ''\nmlcache.audit_rate = 0");
my @true = qw(t true True 1);
my @false = (qw(f false False 0), '');
my @null = (qw(null None <nil> nil NULL), '');

# The keys of the first row, those of the second, and keys that no row could give.
my @first = (
	(map { "done:1:$_" } @false), (map { "parent:$_" } @null), 'code:XY', 'code:XY   ', (map { "price:$_" } qw(100.00 100.0 100)),
	(map { "bare$_:x" } @null[ 0 .. 4 ]), 'pair:None:0', 'pair::');
my @second = ((map { "done:2:$_" } @true), 'parent:7', 'code:ABCDE', 'price:10.50', 'price:10.5', 'bare7:x', 'pair:7:True');
my @foreign = qw(done:1:maybe done:1:2 done:1:TRUE done:1:null done::t done:null:t parent:none parent:session bare:x);
my @templates = qw(done:{id}:{done} parent:{parent} code:{code} price:{price} bare{parent}:x pair:{parent}:{done});
my $confirm = "SET mlcache.confirm_template = E'code:{code}\\nprice:{price}';";

$t->sql('CREATE DOMAIN flag AS boolean; CREATE DOMAIN ticker AS char(5); CREATE DOMAIN amount AS numeric(9, 2)');
$t->put(@foreign);
for my $case ([ 'wal', 'boolean', 'char(5)', 'numeric(9, 2)' ], [ 'trigger', 'flag', 'ticker', 'amount' ])
{
	my ($capture, $boolean, $char, $numeric) = @$case;

	$t->apply(<<"SQL" . join '', map { "SELECT mlcache.attach('task', '$_', action => 'delete', capture => '$capture');" } @templates);
DROP TABLE IF EXISTS task;
CREATE TABLE task (id int PRIMARY KEY, done $boolean NOT NULL, parent int, code $char UNIQUE, price $numeric UNIQUE, n int);
ALTER TABLE task REPLICA IDENTITY FULL;
INSERT INTO task VALUES (1, false, NULL, 'XY', 100, 0), (2, true, 7, 'ABCDE', 10.5, 0);
$confirm
SQL
	$t->put(@first, @second, 'price:1', 'price:10');
	is($t->sql("SELECT string_agg(key, ',' ORDER BY key) FROM mlcache.audit('task') WHERE class = 'orphan'"),
		'price:1,price:10', "$capture: the audit finds the rows of all spellings");
	$t->apply('UPDATE task SET n = 1 WHERE id = 1');
	is($t->present(@first, @second, 'price:1', 'price:10'), join(',', @second, 'price:1', 'price:10'), '...a change deletes those of its row');
	$t->apply('DELETE FROM task WHERE id = 2');
	is($t->present(@second), '', '...and so does a DELETE');
	$t->put(@first, @second);
	$t->apply('TRUNCATE task');
	is($t->present(@first, @second, @foreign), join(',', @foreign), '...and a purge takes all of them, and nothing else');
}

$t->apply("INSERT INTO task VALUES (1, false, NULL, 'XY', 100, 0)");
$t->put(map { "done:1:$_" } @false);
is($t->sql("SELECT matching, without_row FROM mlcache.preview('task', 'done:{id}:{done}')"), '5|0', 'preview counts them');
$t->apply("SELECT mlcache.invalidate('done:1:False'), mlcache.invalidate_pattern('done:*:fals?')");
is($t->present(map { "done:1:$_" } @false), 'done:1:f,done:1:0,done:1:', 'a call invalidates the spelling that it names');

$t->apply('ALTER TABLE task ALTER done DROP NOT NULL');
$t->apply('TRUNCATE task');
is($t->present('done:1:null', 'done::t'), 'done::t', 'a column that becomes nullable gains those of NULL');

# ---------- attached queries ----------

$t->apply(<<'SQL');
SET client_min_messages = error;
CREATE TABLE team (id int PRIMARY KEY, is_open boolean);
CREATE TABLE member (team_id int, n int);
INSERT INTO team VALUES (1, true), (2, false);
INSERT INTO member VALUES (1, 0), (2, 0);
SELECT mlcache.attach_query('open:{o}', 'SELECT * FROM team JOIN member ON team_id = id WHERE is_open = {o}', 'delete');
SELECT mlcache.attach_query('list:{o}:{page}', 'SELECT * FROM team WHERE is_open = {o} OFFSET {page}', 'delete')
SQL
my @lists = qw(list:True:1 list:1: list:t:null list:False:1 list::2 list:true:last);

$t->put('open:true', 'open:0', @lists);
$t->apply('UPDATE member SET n = 1 WHERE team_id = 1');
is($t->present('open:true', 'open:0'), 'open:0', 'a way back gives all spellings');
$t->put('open:true');
$t->apply('UPDATE team SET id = id WHERE id = 1');
is($t->present('open:true', 'open:0', @lists), 'open:0,list:False:1,list::2,list:true:last', '...as do a column and a part of a key');

# ---------- many such columns ----------

my @columns = map { ("b$_", "n$_") } 1 .. 7;
my $wide = join ':', 'wide', map { "{$_}" } @columns;
my @wide = map { 'wide' . ":$_" x 7 } 'False:None', 'false:', '0:null', ':';

$t->apply('CREATE TABLE wide (' . join(', ', map { /b/ ? "$_ boolean DEFAULT false" : "$_ int" } @columns) . ");"
	  . "SELECT mlcache.attach('wide', '$wide', action => 'delete')");
$t->put(@wide);

my $events = "SELECT events FROM mlcache.stat_rules WHERE key = '$wide'";
my $before = $t->sql($events);

$t->apply('INSERT INTO wide DEFAULT VALUES');
is($t->present(@wide), '', 'values of one kind are then spelled alike');
is($t->sql($events) - $before, @false * @null, '...which bounds the keys of a row');

$t->stop;

done_testing();
