# The stream says when changes are missing from it, follows its cap down, and has no event
# that is not a user's.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('stream_gaps', no_tables => 1, server => "stream '100000'");
my $redis = $t->redis;

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE item (id serial PRIMARY KEY, n int);
SELECT mlcache.attach('item', key => 'item:{id}');
SQL
my $rule = $t->sql('SELECT id FROM mlcache.rules');
my $gap = "truncate $rule, invalidate_pattern 0";
my $seen = '-';

# The events since the last call.
sub events
{
	my @events;

	$t->quiesce;
	for my $entry (@{ $redis->command('XRANGE', 'mlc:events', $seen, '+') })
	{
		my %fields = @{ $entry->[1] };

		push @events, "$fields{op} $fields{rule}";
		$seen = "($entry->[0]";
	}
	return join ', ', @events;
}

sub alter
{
	my ($options) = @_;
	my $position = $t->log_position;

	$t->sql("ALTER SERVER redis OPTIONS ($options)");
	$t->wait_log(qr/server "redis" is connected/, $position);
	return;
}

sub with_relay_off
{
	my ($sql, @command) = @_;

	$t->set_conf('mlcache.relay_enabled = off');
	$t->wait_for('its end', sub { $t->slot('active') eq 'f' });
	$t->sql($sql);
	$redis->command(@command) if @command;
	$t->set_conf('');
	return;
}

events();
with_relay_off('INSERT INTO item DEFAULT VALUES');
is(events(), "invalidate $rule", 'a relay that catches up leaves no gap');
with_relay_off('INSERT INTO item DEFAULT VALUES; SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots');
is(events(), $gap, 'one that has lost its slot tells of it');

# Release 1.6 kept no record of what it had appended.
my @forget = ('EVAL', "redis.call('HDEL', KEYS[1], 'streamed') redis.call('HSET', KEYS[1], 'applying',"
	  . " ARGV[1] or redis.call('HGET', KEYS[1], 'applied'))", 1, 'mlc:state:' . $t->ns);
with_relay_off('INSERT INTO item DEFAULT VALUES', @forget);
is(events(), "invalidate $rule", 'an upgrade leaves no gap');
with_relay_off('SELECT', @forget, 'f' x 24);
is(events(), $gap, 'unless a batch was under way');

$redis->command('SAVE');
$t->sql('INSERT INTO item DEFAULT VALUES');
events();
$redis->kill9;
$redis->start;
is(events(), "invalidate $rule", 'a Redis that has gone back gets what it has lost');

alter('DROP stream');
$t->sql('INSERT INTO item DEFAULT VALUES');
is(events(), 'invalidate_pattern 0', 'the end of the stream is told');
is($redis->command('XLEN', 'mlc:events'), 1, 'and empties it');
alter("ADD stream '50000'");
is(events(), $gap, 'its return is a gap');
alter("SET stream '100000'");
is(events(), '', 'a higher cap is none');

$t->sql('INSERT INTO item (n) SELECT generate_series(1, 15000)');
$t->wait_applied;
$redis->command('CONFIG', 'SET', 'maxmemory', 1);
alter("SET stream '100'");
cmp_ok($redis->command('XLEN', 'mlc:events'), '<=', 200, 'a lower cap trims a Redis that is full');
$redis->command('CONFIG', 'SET', 'maxmemory', 0);
like(events(), qr/\Q$gap\E$/, 'and tells of it');

$t->set_conf('mlcache.audit_rate = 100');
$t->is_soon('SELECT max(probes) > 1 FROM mlcache.consistency', 't', 'the auditor probes');
is(events(), '', 'without an event');
$t->stop;
done_testing();
