# The warning that a rule's entries never expire, and can fill a Redis.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t;

# The templates that the statements warn of.  Nothing of them is kept.
sub warned
{
	my ($sql) = @_;
	my $messages = $t->messages("BEGIN; $sql; ROLLBACK;");

	return $messages if $messages =~ /ERROR/;
	return join ' ', $messages =~ /WARNING: +entries of '(.*?)' never expire/g;
}

sub start
{
	my (@arguments) = @_;

	$t = MlcKeys->new(@arguments);
	$t->sql('CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY)');
	return;
}

my $attach = "SELECT mlcache.attach('a', 'a:{id}')";
my $query = "SELECT mlcache.attach_query('q:{id}', 'SELECT * FROM a WHERE id = {id}'";

start('never_expire');
my $redis = $t->redis;

is(warned($attach), '', 'no maxmemory');
for my $policy ('allkeys-lru', 'noeviction', 'volatile-lru')
{
	$redis->command(qw(CONFIG SET maxmemory 1gb maxmemory-policy), $policy);
	is(warned($attach), $policy eq 'allkeys-lru' ? '' : 'a:{id}', $policy);
}
is(warned("SELECT mlcache.attach('a', $_)"), '', "nothing to say: $_")
  for "'a:{id}', ttl => '1 h'", "'a:{id}', action => 'delete'", "tag => 'a'";
is(warned("$query)"), 'q:{id}', 'attach_query');
is(warned(<<'SQL'), 'b:{id}', 'apply_rules, for a rule that follows one with a ttl');
SELECT mlcache.apply_rules('[{"relation": "a", "key": "a:{id}", "ttl": "1 h"}, {"relation": "b", "key": "b:{id}"}]')
SQL

# An ACL may lack either way to ask.
for my $denied ([qw(-config)], [qw(-info)], [qw(-config -info)])
{
	$redis->command(qw(ACL SETUSER default), @$denied);
	is(warned($attach), @$denied == 1 ? 'a:{id}' : '', "the ACL has @$denied");
	$redis->command(qw(ACL SETUSER default +@all));
}

for my $sql ($attach, "$query)")
{
	my ($hint) = $t->messages($sql) =~ /never expire.*?HINT: +([^\n]*)/s;

	is(warned($hint), '', "the hint can be typed: $hint");
}
like($t->messages("BEGIN; SELECT mlcache.attach('b', 'b:{id}', action => 'replicate'); ROLLBACK;"),
	qr/never expire.*HINT: +Leave room in Redis/s, 'replicate is not told to let its rows expire');
is(warned("SELECT mlcache.alter_rule('a', stale => '1 s')"), 'a:{id}', 'alter_rule');
is(warned("SELECT mlcache.alter_query('q:{id}', stale => '1 s')"), 'q:{id}', 'alter_query');
is(warned("SELECT mlcache.set_servers('q:{id}', '{redis}')"), 'q:{id}', 'set_servers');
is(warned(q{SELECT mlcache.apply_rules('[{"relation": "a", "key": "a:{id}", "servers": ["redis"]}]')}), 'a:{id}', '...also from a file');

my $migration = "LOCK b; SELECT mlcache.alter_rule('a', stale => '1 s')";

$t->wait_for("the monitor's look", sub { warned($migration) eq 'a:{id}' });
$t->set_conf('mlcache.monitor_enabled = off');
$t->wait_for('its end', sub { $t->sql("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'mlcache monitor'") eq '0' });
$redis->command(qw(CONFIG SET maxmemory 0));
is(warned($migration), 'a:{id}', 'while writers are locked out, it goes by that look and does not ask Redis');
$t->stop;

start('never_expire_cluster', cluster => { replicas => 0 });
is(warned($attach), '', 'a cluster without maxmemory');
($t->redis->masters)[-1]->command(qw(CONFIG SET maxmemory 1gb));
is(warned($attach), 'a:{id}', '...and with one master that has it');
$t->stop;
done_testing();
