# Findings that mean stale keys raise an alert without a call of health(), and their advice ends it.
# The monitor looks ten times a second here.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use JSON::PP;
use MlcKeys;
use PostgreSQL::Test::Utils;
use Test::More;

my $FAST = "mlcache.fault_points = 'monitor-second=skip'";
my $t = MlcKeys->new('stale_alerts', conf => "mlcache.alert_pause = 0\nmlcache.delete_delays = ''");
my $position = 0;

# The alerts of this name that have begun and not ended, by subject.
sub raised
{
	my ($name) = @_;
	my %raised;

	for my $alert (map { decode_json($_) } slurp_file($t->node->logfile, $position) =~ /mlcache alert: (\{.*\})\n/g)
	{
		next if $alert->{alert} ne $name;
		$raised{ $alert->{subject} } = $alert;
		delete $raised{ $alert->{subject} } if $alert->{state} eq 'over';
	}
	return values %raised;
}

# Returns the advice.
sub begins
{
	my ($name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	$t->ok_soon(sub { scalar raised($name) }, "$name begins");
	return (raised($name))[0]{advice};
}

sub ends
{
	my ($name, $sql) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	$t->sql($sql) if $sql;
	return $t->ok_soon(sub { !raised($name) }, "...and ends");
}

sub looks
{
	my ($n) = @_;
	my $now = $t->sql('SELECT clock_timestamp()');

	return $t->wait_for("$n looks", sub { $t->sql("SELECT count(*) >= $n FROM mlcache.stat_history WHERE seconds = 1 AND at > '$now'") eq 't' });
}

sub restart
{
	my (@settings) = @_;

	$t->node->stop;
	$t->set_conf(join "\n", $FAST, @settings);
	$position = $t->log_position;
	return $t->node->start;
}

$t->set_conf($FAST);
$t->sql(<<'SQL');
CREATE TABLE a (id int PRIMARY KEY, n int);
CREATE TABLE b (id int PRIMARY KEY);
INSERT INTO a SELECT id, id * 10 FROM generate_series(1, 20) id;
SELECT mlcache.attach('a', 'a:{id}', action => 'delete');
SELECT mlcache.attach('b', 'b:{id}', action => 'update');
SELECT mlcache.attach_query('q:{id}', 'SELECT n FROM a WHERE id = {id}', action => 'delete');
SQL
$t->wait_armed;
looks(10);
is($t->count_log(qr/mlcache alert/, 0), 0, 'nothing is said while all is well');

# ---------- what only the catalogs show ----------

$t->sql("SELECT mlcache.disable('b', 'b:{id}')");
ends('caching disabled', begins('caching disabled'));
$t->sql("SELECT mlcache.pause('redis')");
ends('server paused', begins('server paused'));

$t->sql("UPDATE mlcache.rule SET servers = '{old}' WHERE key = 'a:{id}'");
ends('rule without its server', begins('rule without its server'));

$t->sql('DROP VIEW ' . $t->sql('SELECT view FROM mlcache.documents') . ' CASCADE');
ends('query dropped', begins('query dropped') =~ /(DELETE.*)/);

$t->sql("UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'b_pkey'::regclass");
my $advice = begins('rule not unique');
my $migration = $t->node->background_psql('postgres');

$migration->query_safe('BEGIN; LOCK b');
looks(10);
is($t->count_log(qr/"rule not unique","state":"over"/, 0), 0, '...lasts while its table is locked');
$migration->quit;
ends('rule not unique', $advice);

# ---------- what only Redis shows ----------

$t->redis->command('SET', "a/$_", 'old') for 1 .. 5;
begins('rule matches nothing');
$t->redis->command('SET', "a:$_", encode_json({ id => $_ + 0, n => $_ * 10 })) for 1 .. 20;
ends('rule matches nothing');

my $violations = "SELECT count(*) FROM mlcache.health() WHERE finding = 'violations'";

$t->put('a:99');
$t->sql("SELECT mlcache.audit('a')");
is($t->sql($violations), 0, 'a key without a row is no violation');
$t->redis->command('SET', 'a:1', '{"id":1,"n":9}');
$t->sql("SELECT mlcache.audit('a')");
$t->sql(begins('violations'));
$t->quiesce;
is($t->sql($violations) . $t->present('a:1', 'a:2'), '0a:2', '...and its advice removes the stale key');

# ---------- a flood of one kind ----------

$t->sql("INSERT INTO mlcache.dropped_query SELECT 'lost' || n FROM generate_series(1, 100) n");
begins('query dropped');
$t->sql('SELECT mlcache.disable()');
ends('caching disabled', begins('caching disabled'));
ends('query dropped', 'DELETE FROM mlcache.dropped_query');

# ---------- without a relay ----------

restart('mlcache.relay_enabled = off');
begins('relay down');
$t->set_conf($FAST);
ends('relay down');

$t->sql("SELECT mlcache.detach('b'); DROP TABLE a");
$t->wait_for('the end of the relay', sub { $t->relay_pid eq '' });
begins('rule lost in a migration');
restart();
ends('rule lost in a migration', begins('rule lost in a migration') =~ /(DELETE FROM.*)/);
$t->is_soon("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'mlcache monitor'", 0, 'then the monitor leaves');

$t->stop;
done_testing();
