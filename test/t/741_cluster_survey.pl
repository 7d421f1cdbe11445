# The relay's survey of a cluster copes with silent nodes, host names, missing rights and others' flushes.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IO::Select;
use IO::Socket::INET;
use MlcListed;
use Test::More;

my $t = MlcListed->new('cluster_survey', patient => 1, conf => "mlcache.delete_delays = ''\nmlcache.l1_size = 0",
	cluster => { masters => 2, replicas => 0, seeds => 2,
		args => [qw(--cluster-announce-hostname localhost --cluster-preferred-endpoint-type hostname)] });
my $cluster = $t->redis;
my @masters = $cluster->masters;
my $slot = $cluster->slot('page:a');

# A move is followed by a survey.
sub move { return $cluster->move_slot($slot, $cluster->other_master('page:a')) }
sub rights { return $t->sql("SELECT advice FROM mlcache.health() WHERE finding = 'cluster rights missing'") }

sub survives_move
{
	$t->put('page:a');
	move();
	$t->wait_recorded;
	return $t->present('page:a') ne '';
}

$t->sql('CREATE TABLE fence (n int)');
$t->attach_pages;
$t->wait_recorded;

# Redis counts these as it does the flush of another database, which only Valkey's clusters have.
$_->try('FLUSHDB', 'nothing') for @masters;
ok(survives_move(), 'a flush that takes no key of ours purges nothing');

# Release 1.8 stored no ids, and a count of flushes behind the departures.
$t->put('page:a');
$t->without_relay(sub {
	my ($path) = glob $t->node->data_dir . '/mlcache/*.used';
	my $record = $t->record =~ s/^(localhost \d+ 1 -1 (?:\d+ ){4})0 /${1}1 /mgr;

	die 'the record has another format' if $record eq $t->record;
	unlink $path, glob $t->node->data_dir . '/mlcache/*.nodes';
	PostgreSQL::Test::Utils::append_to_file($path, $record);
});
$t->wait_recorded;
is($t->present('page:a'), 'page:a', 'nor does a record of release 1.8');

# ---------- a node without hash slots ----------

my $node = $cluster->add_node;

$t->wait_for('its name', sub { !grep { $_->command('CLUSTER', 'NODES') !~ /^$node->{id} \S+,localhost/m } @masters });
move();
$t->ok_soon(sub { $t->record =~ /^localhost $node->{port} 0 /m }, 'it is asked by its host name');

my $firewall = IO::Socket::INET->new(LocalAddr => '127.0.0.1', Listen => 100) or die "listen: $!";
my $port = $firewall->sockport;

$node->command('CONFIG', 'SET', 'cluster-announce-port', $port);
$t->wait_for('its new port', sub { !grep { $_->command('CLUSTER', 'NODES') !~ /:$port@/ } @masters });
$t->ok_soon(sub {
	move() unless IO::Select->new($firewall)->can_read(0);
	return 0 unless IO::Select->new($firewall)->can_read(1);
	my $asker = $firewall->accept;

	$t->wait_applied;
	sysread $asker, my $login, 1000;
	return !IO::Select->new($asker)->can_read(0);
}, 'the relay delivers while it waits for a silent one');
ok(survives_move(), 'and moves are recorded without it');

# ---------- rights ----------

$_->command(qw(ACL SETUSER limited on >secret ~* &* +@all -cluster|nodes -cluster|countkeysinslot)) for $cluster->running;
$t->without_relay("CREATE USER MAPPING FOR PUBLIC SERVER redis OPTIONS (username 'limited', password 'secret')");
$t->is_soon(\&rights, 'On every node: ACL SETUSER limited +cluster|nodes +cluster|countkeysinslot', 'health() names missing rights');
ok(!survives_move(), 'which cost a purge');
$t->put('page:a');
$_->command(qw(ACL SETUSER limited +cluster|nodes +cluster|countkeysinslot)) for $cluster->running;
$t->is_soon(\&rights, '', 'a grant ends the finding');
$t->wait_for('a record without stray keys', sub { 2 == (() = $t->record =~ /^localhost \d+ 1 -1 [\d ]+ [1-9]\d* 0\b(?! )/mg) });
is($t->present('page:a'), 'page:a', 'it purges nothing');
ok(survives_move(), 'nor does the next move');

$_->command(qw(ACL SETUSER limited -cluster|countkeysinslot)) for $cluster->running;
move();
$t->is_soon(\&rights, 'On every node: ACL SETUSER limited +cluster|countkeysinslot', 'a right that is revoked is noticed too');

$t->stop;
done_testing();
