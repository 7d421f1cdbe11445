# No hit outlives a late relay, and a session sees its own last commit however late the relay is.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcSession;
use MlcTest;
use Test::More;

my $t = MlcTest->new('late_relay', no_tables => 1, no_deadline => 1);

$t->sql(<<'SQL');
CREATE TABLE plain (id int PRIMARY KEY, n int);
CREATE TABLE weak (LIKE plain INCLUDING ALL);
CREATE TABLE whole (LIKE plain INCLUDING ALL);
CREATE TABLE strong (LIKE plain INCLUDING ALL);
CREATE TABLE tagged (LIKE plain INCLUDING ALL);
CREATE TABLE watched (LIKE plain INCLUDING ALL);
CREATE TABLE maker (LIKE plain INCLUDING ALL);
CREATE TABLE uncached (n int);
CREATE TABLE item (id int PRIMARY KEY, maker_id int);
CREATE INDEX ON item (maker_id);
INSERT INTO item VALUES (5, 1);
INSERT INTO strong VALUES (1, 0);
SELECT mlcache.attach('plain', 'plain:{id}'), mlcache.attach('weak', 'weak:{id}', consistency => 'weak'),
	mlcache.attach('whole', 'whole:{id}', action => 'replicate'), mlcache.attach('strong', 'strong:{id}', consistency => 'strong'),
	mlcache.attach('tagged', tag => 'tagged:{id}'), mlcache.watch('watched');
SELECT mlcache.attach_query('item:{id}', 'SELECT n FROM item i JOIN maker m ON m.id = maker_id WHERE i.id = $1');
SQL

my %reads = (
	(map { $_ => "get('$_:1')" } qw(plain weak whole)),
	maker => "get('item:5')",
	watched => "query('SELECT n FROM watched')",
	tagged => "fetch('tagged', 'SELECT n FROM tagged', tags => '{tagged:1}')");
my @tables = sort keys %reads;
my $many = q{mget('{plain:1,weak:1,whole:1}')};

$t->sql("INSERT INTO $_ VALUES (1, 0)") for @tables;
$t->quiesce;
$t->sql(q{SELECT mlcache.set('login', '{"n":7}')});

my ($writer, $reader) = map { MlcSession->new($t) } 1 .. 2;

sub shown
{
	my ($session, @calls) = @_;

	return join '', map { $session->ask("SELECT * FROM mlcache.$_") =~ /"n":(\d+)/g } @calls;
}

sub source
{
	my ($session, $call) = @_;

	shown($session, $call);
	return $session->ask('SELECT source FROM mlcache.last_read()');
}

sub cache_all
{
	$t->quiesce;
	for my $call (values %reads, "get('strong:1')", "get('login')")
	{
		$t->wait_for("$call in L1", sub { source($writer, $call) eq 'L1' });
	}
	return;
}

sub hold_relay
{
	my $holder = $t->hold('relay-turn');

	$t->wait_held('relay-turn');
	return $holder;
}

sub peek { my ($key) = @_; return $t->redis->command('FCALL', 'mlc_peek', 1, $key, $t->ns)->[0] }

# ---------- a session's own commit ----------

$t->set_relay_fault('relay-turn=wait');
cache_all();
my $holder = hold_relay();

$writer->ask('INSERT INTO uncached VALUES (1); UPDATE strong SET n = 0; NOTIFY somebody');
is(source($writer, $reads{plain}), 'L1', 'commits that need no relay cost a session no hit');
shown($reader, "get('strong:1')");
$writer->ask("UPDATE $_ SET n = 1") for @tables;
is(shown($reader, $reads{$_}) . shown($writer, $reads{$_}), '01', "$_: only the writer sees its commit") for @tables;
is(shown($writer, $many, "get('plain:1', max_age => '1 h')"), '1111', 'also among many keys, and with a generous max_age');
like(source($writer, "get('$_')"), qr/^L[12]$/, "it keeps its hits of $_") for qw(strong:1 login);
is(source($writer, "get('plain:2')"), 'load', 'and it still fills');
$writer->ask(q{SET mlcache.fault_points = 'read-own-commit=skip'});
is(shown($writer, $reads{plain}), 0, 'without the safeguard it gets the old row');
$writer->ask('RESET mlcache.fault_points');
$t->sql(q{BEGIN; UPDATE plain SET n = 2; PREPARE TRANSACTION 'late'});
$reader->ask(q{COMMIT PREPARED 'late'});
is(shown($reader, $reads{plain}), 2, 'COMMIT PREPARED counts too');
$holder->quit;

# ---------- the deadline ----------

$t->set_relay_conf('mlcache.read_set_timeout = 1s');
cache_all();
$holder = hold_relay();
$t->sql(join ';', map { "UPDATE $_ SET n = 3" } @tables);
$t->is_soon(sub { shown($reader, $reads{$_}) }, 3, "$_: no hit outlives the deadline") for @tables;
is(shown($reader, $many), 333, 'nor among many keys');
is(source($reader, "get('plain:3')"), 'row', 'nothing is filled meanwhile');
is(join(' ', map { peek($_) } qw(plain:1 item:5 whole:1 whole:2)), join(' ', ('unarmed') x 4),
	'programs get neither a hit, nor a miss that could mean "no such row"');
is(source($reader, "get('strong:1')") . ' ' . peek('strong:1'), 'L1 hit', 'a strong key keeps its hits');
is(shown($reader, "get('login')") . ' ' . peek('login'), '7 hit', 'and so does a value of set()');
$holder->quit;
$t->is_soon(sub { source($reader, $reads{plain}) }, 'L1', 'hits return with the relay');

# ---------- a way back that waits ----------

$t->set_relay_conf("mlcache.read_set_timeout = 1s\nmlcache.document_timeout = 1h");
cache_all();
$writer->ask('BEGIN; LOCK item');
$t->sql('UPDATE maker SET n = 4');
$t->is_soon(sub { peek('item:5') }, 'unarmed', 'a relay that cannot find the changed documents is late too');
$writer->ask('COMMIT');

$_->quit for $writer, $reader;
$t->stop;
done_testing();
