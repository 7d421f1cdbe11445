# A strong transaction with too many keys closes its own rule and no other, and
# the rule opens again however the transaction ends.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('many_keys', no_deadline => 1, no_tables => 1,
	conf => "mlcache.quarantine_max_keys = 2\nmlcache.l1_size = 0");
my $redis = $t->redis;

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE s (id int PRIMARY KEY, n int);
CREATE TABLE other (LIKE s INCLUDING ALL);
INSERT INTO s SELECT generate_series(1, 5), 0;
INSERT INTO other TABLE s;
SELECT mlcache.attach('s', key => 's:{id}', consistency => 'strong', action => 'update');
SELECT mlcache.attach('other', key => 'other:{id}', consistency => 'strong');
SQL
$t->quiesce;

my $many = 'UPDATE s SET n = n + 1';

sub get { return $t->sql("SELECT mlcache.get('$_[0]')") }

sub cached
{
	my ($key) = @_;

	$t->wait_for("$key in Redis", sub { get($key); $t->look_up($key) =~ /^\{/ });
	return $t->look_up($key);
}

sub hold_relay
{
	my $holder = $t->hold($_[0]);

	$t->set_relay_fault("$_[0]=wait");
	return $holder;
}

for my $sql ($many, 'BEGIN; TRUNCATE s; INSERT INTO s SELECT generate_series(1, 5), 9; COMMIT')
{
	cached($_) for 's:1', 'other:1';
	my $holder = hold_relay('relay-before-applying');

	$t->sql($sql);
	$t->wait_held('relay-before-applying');
	is($t->look_up('s:1'), 'quarantined', "$sql: the rule is closed while the relay is behind");
	is(get('s:1'), $t->row('s:1'), 'a read in SQL takes the row');
	is($t->look_up('other:1'), $t->row('other:1'), 'another rule is hit');
	like($t->sql("SELECT mlcache.get('other:1'); SELECT source FROM mlcache.last_read()"), qr/L2$/, 'in SQL, too');
	is($t->stat('state'), 'catch-up', 'the state tells that something waits');
	$holder->quit;
	$t->wait_armed;
	my $answer = $t->look_up('s:1');
	my $row = $t->row('s:1');
	like($answer, qr/^(lease|\Q$row\E)$/, 'once the server is called armed, the rule is open');
}
is($t->stat('errors'), 0, 'the relay has kept its connection');

$t->node->psql('postgres', "SET mlcache.fault_points = 'strong-after-quarantine=error'; $many");
is(cached('s:1'), $t->row('s:1'), 'it opens after an abort');

$t->sql("BEGIN; $many; PREPARE TRANSACTION 'p'");
$t->sql("INSERT INTO fence VALUES (1); SELECT mlcache.wait_applied(mlcache.last_commit_version(), '$PATIENCE s')");
is($t->look_up('s:1'), 'quarantined', 'it stays closed under a prepared transaction');
$t->sql("COMMIT PREPARED 'p'");
is(cached('s:1'), $t->row('s:1'), 'and opens after it');

# The release of an earlier commit arrives late, with its row.
for my $when ('closed', 'open again')
{
	my $version = $t->wait_applied;

	cached('s:1');
	$redis->command('FCALL', 'mlc_quarantine', 1, 's:1', $t->ns, '', 'late', 0, 1);
	my $holder = $when eq 'closed' && hold_relay('relay-before-applying');
	$t->sql('TRUNCATE s');
	$t->wait_armed unless $holder;
	is($redis->command('FCALL', 'mlc_release', 1, 's:1', $t->ns, 'late', $version, 1, 0, '{"old":1}')->[0],
		0, "a late release sets no row when the rule is $when");
	$holder->quit if $holder;
	$t->sql('INSERT INTO s SELECT generate_series(1, 5), 0');
}

cached('s:1');
my $position = $t->log_position;
$t->node->psql('postgres', "SET mlcache.fault_points = 'strong-before-release=kill'; $many");
$t->wait_log(qr/server "redis" is connected/, $position);
is(cached('s:1'), $t->row('s:1'), 'it opens after a crash');

$t->stop;
done_testing();
