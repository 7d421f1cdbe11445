# A tag in a Redis Cluster asks only the hash slots that have an index of it, and misses none.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcListed;
use PostgreSQL::Test::Utils;
use Test::More;

my $t = MlcListed->new('cluster_listing', patient => 1, cluster => { replicas => 0 }, no_tables => 1);
my $cluster = $t->redis;
my $made = 0;

# mlcache has only the rights that the manual gives it.
my ($rights) = slurp_file("$FindBin::RealBin/../../docs/reference/redis.md") =~ /^ACL SETUSER mlcache (on .*)/m;

sub add_user
{
	$_->command(qw(ACL SETUSER mlcache), split(' ', $rights), qw(+asking +cluster|slots +cluster|nodes +cluster|countkeysinslot +zcard
		~page:* ~added:* ~*many*)) for @_;
	return;
}

add_user($cluster->masters);
$t->sql("CREATE USER MAPPING FOR PUBLIC SERVER redis OPTIONS (username 'mlcache', password 'secret')");
$t->apply("CREATE TABLE fence (n int); CREATE TABLE product (id int PRIMARY KEY, n int); INSERT INTO product VALUES (1, 0);
	SELECT mlcache.attach('product', tag => 'product:{id}')");

# An index cannot be kept to its limit without ZCARD.
$_->command(qw(ACL SETUSER mlcache -zcard)) for $cluster->masters;
$t->sql("SELECT mlcache.set('page:counted', 'x')");
$t->ok_soon(sub { $t->sql('SELECT last_error FROM mlcache.stat_servers') =~ /ACL|user executing/ }, 'a missing right is an error');
is($cluster->copies('page:counted'), 0, '...and nothing is stored');
add_user($cluster->masters);
$t->apply("SELECT mlcache.delete('page:counted')");

# Sets a key, by default a new one, with itself as its tag.  A next relay would set it again, and
# so list it, unless the masters know that it is applied.
sub tagged
{
	my ($key) = (@_, 'page:' . ++$made);

	$t->sql("SELECT mlcache.set('$key', 'old', tags => '{$key}')");
	$t->quiesce;
	return $key;
}

sub goes_unless
{
	my ($skip, $key, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	$cluster->copies($key) or die "$key is gone before its tag";
	$t->apply("SELECT mlcache.invalidate_tag('$key')");
	return is(scalar $cluster->copies($key), $skip ? 1 : 0, $skip ? "...but not without $skip" : $name);
}

$t->ok_soon(sub { $t->cost('UPDATE product SET n = n + 1') < 100 }, 'a commit with a tag takes under 100 commands');
$t->ok_soon(sub { $t->cost("SELECT mlcache.invalidate('page:0')") < 100 }, 'and so does invalidate()');

# More hash slots than a call takes, and more members in one than a step looks at.
$t->apply("SELECT count(mlcache.set(key, 'old', tags => '{many}'))
	FROM generate_series(1, 1500) n, unnest(ARRAY['many:' || n, '{many}:' || n % 300]) key");
$t->apply("SELECT mlcache.invalidate_tag('many')");
is(scalar(map { @{ $_->command('KEYS', '*many*') } } $cluster->masters), 0, 'a tag of many keys leaves none');
$t->ok_soon(sub { $t->cost("SELECT mlcache.invalidate_tag('many')", 'exists') == 0 }, 'and no listed index');

for my $skip ($t->with_and_without('listing-scans'))
{
	my $key = tagged();

	$t->restart_relay($t->skipping($skip));
	$t->wait_listed;
	goes_unless($skip, $key, 'an index from before the listings is found');
}

# A new relay decodes the commits of mlcache.redelivery_window once more.
{
	my $began = $t->sql('SELECT now()');

	tagged();
	my $turn = $t->hold('relay-turn');

	$t->restart_relay('relay-turn=wait');
	$t->sql('UPDATE product SET n = n + 1');
	$turn->quit;
	$t->apply('UPDATE product SET n = n + 1');
	is($t->stat("lag_ms_max <= 1000 * extract(epoch FROM clock_timestamp() - '$began')"), 't',
		'commits that were applied before do not count as lag');
}

{
	my $key = tagged();
	my $master = $cluster->owner($cluster->slot($key));
	my ($index) = map { "$_-full" } @{ $master->command('KEYS', "*:t:$key") };
	my $position = $t->log_position;

	$master->command('EVAL', "for i = 1, 250000 do redis.call('ZADD', KEYS[1], 9e12, i) end", 1, $index);
	$t->apply("SELECT mlcache.set('$key', 'new', tags => '{$key-full}')");
	is(scalar $cluster->copies($key), 0, 'set() into a full index removes the old value');
	ok($t->count_log(qr/has not stored a value of set\(\) in hash slot ${\ $cluster->slot($key)}\b/, $position), 'and is logged');
	$master->command('UNLINK', $index);
	$t->quiesce;
}

# The relay takes no step between batches, as if those left it no time.
for my $skip ($t->with_and_without('listing-hurry'))
{
	$t->restart_relay($t->skipping('cluster-step', $skip));
	my $is_cheap = sub { $t->cost("SELECT mlcache.invalidate_tag('none')", 'exists') < 100 };

	$skip ? ok(!grep({ $is_cheap->() } 1 .. 10), "...but not without $skip") :
	  $t->ok_soon($is_cheap, 'tags that lack listings have them made');
}

# The relay then stands before its last step, in which it closes the old listings.  A survey that
# differs from the one before, as after a master has stalled, cannot spoil a scan that is over.
{
	my $master = $cluster->owner(0);
	my $opens = sub { grep { /^FCALL\S* mlc_listing_open/ } map { "@{ $_->[3] }" } reverse @{ $master->command(qw(SLOWLOG GET -1)) } };

	$t->restart_relay($t->skipping('cluster-step'));
	$t->wait_listed;
	$master->command(qw(CLUSTER SETSLOT 0 STABLE));
	$t->wait_recorded;
	$master->command(qw(CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 100000));
	$master->command(qw(SLOWLOG RESET));
	$t->set_fault;
	$t->wait_for('the next step', sub { scalar $opens->() });
	like(($opens->())[0], qr/ \z/, 'a disturbance after the scan opens no new listing');
	$master->command(qw(CONFIG SET slowlog-log-slower-than -1));
}

for my $skip ($t->with_and_without('cluster-counted'))
{
	my $key = tagged();
	my $slot = $cluster->slot($key);
	my ($home, $away) = ($cluster->owner($slot), $cluster->other_master($key));
	my ($scanning, $scanned) = map { $t->hold($_) } qw(listing-scanning listing-scanned);

	$t->restart_relay('listing-scanning=wait', 'listing-scanned=wait', $t->skipping($skip));
	$t->wait_held('listing-scanning');
	$cluster->move_keys($slot, $away);
	$scanning->quit;
	$t->wait_held('listing-scanned');
	$cluster->move_slot($slot, $_) for $away, $home;
	$scanned->quit;
	$t->wait_listed;
	goes_unless($skip, $key, 'so is one that leaves and returns during the scan');
}

if ($cluster->migrates_atomically)
{
	my $slot = $cluster->slot('page:0');
	my @masters = ($cluster->other_master('page:0'), $cluster->owner($slot));
	my $scanned = $t->hold('listing-scanned');

	$t->restart_relay('listing-scanning=wait', 'listing-scanned=wait');
	$t->wait_held('listing-scanned');
	$cluster->move_range($slot, $slot, $_) for @masters;
	my $scanning = $t->hold('listing-scanning');

	$scanned->quit;
	$t->ok_soon(sub { $t->is_held('listing-scanning') }, 'a scan is also repeated after atomic migrations there and back');
	$scanning->quit;
}

for my $skip (MlcTest::LONG ? ('', 'cluster-calm') : ())
{
	my $key = tagged();
	my ($slot, $to) = ($cluster->slot($key), $cluster->other_master($key));
	my $position = $t->log_position;

	$cluster->move_keys($slot, $to);
	$t->restart_relay($t->skipping($skip));
	$t->ok_soon(sub { $t->count_log(qr/invalidating a tag searches all hash slots/, $position) }, 'the log says why tags are dear') unless $skip;
	$t->wait_listed if $skip;
	goes_unless($skip, $key, 'and one that is on its way all the time');
	$cluster->move_slot($slot, $to);
}

if (MlcTest::LONG)
{
	my $key = tagged();
	my ($master) = $cluster->masters;

	$master->command(qw(ACL SETUSER mlcache -info));
	$t->restart_relay;
	goes_unless('', $key, 'tags work if a master does not count moves');
	ok(!grep({ $t->cost("SELECT mlcache.invalidate_tag('none')", 'exists') < 16_384 } 1 .. 5), 'by asking all hash slots');
	$master->command(qw(ACL SETUSER mlcache +info));
}

# Without new listings, which would mend what follows.
sub keep_listings
{
	my ($skip) = @_;

	$t->restart_relay;
	$t->wait_listed;
	return $t->set_relay_fault($t->skipping('listing', $skip));
}

for my $skip ($t->with_and_without('resend-indexes'))
{
	keep_listings($skip);
	my $key = tagged();

	$cluster->move_slot($cluster->slot($key), $cluster->other_master($key));
	goes_unless($skip, $key, 'an index that has moved is found by the listing of its old master');
	$t->wait_listed;
	next if $skip;
	$t->set_fault;
	$t->ok_soon(sub { $t->cost("SELECT mlcache.invalidate_tag('$key')", 'exists') == 0 }, 'new listings do not name it');
}

for my $skip ($t->with_and_without('listing-lost'))
{
	keep_listings($skip);
	my $key = tagged();
	my $position = $t->log_position;

	$cluster->owner($cluster->slot($key))->command('FUNCTION', 'FLUSH');
	$t->wait_log(qr/is armed/, $position);
	goes_unless($skip, $key, 'an index is found when its master has lost its listing');
}

# The library is reloaded just before new listings are opened beside the old ones.
{
	$t->restart_relay;
	$t->wait_listed;
	my $key = tagged();
	my ($owner, $other) = ($cluster->owner($cluster->slot($key)), $cluster->other_master($key));
	my $opening = $t->hold('listing-opening');

	$t->set_relay_fault('listing-opening=wait');
	$cluster->move_slot($cluster->slot($key) + 1, $other);
	$t->wait_held('listing-opening');
	$owner->command('FUNCTION', 'RESTORE', $owner->command('FUNCTION', 'DUMP'), 'REPLACE');
	$t->set_fault($t->skipping('listing'));
	$opening->quit;
	goes_unless('', $key, 'also if the relay has not noticed that yet');
}

# Moves a key away from the master that lists its index, and lets the relay know.  Returns both masters.
sub move_away
{
	my ($key) = @_;
	my ($from, $to) = ($cluster->owner($cluster->slot($key)), $cluster->other_master($key));

	$cluster->move_slot($cluster->slot($key), $to);
	$t->apply("SELECT mlcache.set('page:{$key}', 'by the new map')");
	return ($from, $to);
}

# Until the master of a key has all commits so far, whatever becomes of the others.
sub wait_delivered
{
	my ($key, $master) = @_;

	$t->sql("SELECT mlcache.set('page:{$key}', 'later')");
	return $t->wait_for('a later commit', sub { ($master->command('GET', "page:{$key}") // '') =~ /later/ });
}

for my $skip ($t->with_and_without('listing-unanswered'))
{
	keep_listings($skip);
	my $key = tagged();
	my ($from, $to) = move_away($key);
	my $batch = $t->hold('relay-before-applying');

	$t->set_relay_fault('relay-before-applying=wait', $t->skipping('listing', $skip));
	$t->sql("SELECT mlcache.invalidate_tag('$key')");
	$t->wait_held('relay-before-applying');
	$from->command(qw(ACL SETUSER mlcache -fcall));
	$batch->quit;
	wait_delivered($key, $to);
	is($to->command('EXISTS', $key), $skip ? 1 : 0, $skip ? "...but not without $skip" : 'a moved index is found when its old master fails over the tag');
	$from->command(qw(ACL SETUSER mlcache +fcall));
	$t->wait_applied;
}

for my $skip (MlcTest::LONG ? ('', 'listing-aside') : ())
{
	keep_listings($skip);
	my $key = tagged();
	my ($from, $to) = move_away($key);

	$t->wait_recorded;
	local $t->{always} = [];
	$t->set_relay_fault($t->skipping('listing', $skip));
	$from->command(qw(CLIENT PAUSE 3600000 WRITE));
	$t->sql("SELECT mlcache.invalidate_tag('$key')");
	wait_delivered($key, $to);
	$t->behind_relay(sub {
		$from->kill9;
		$from->start;
		add_user($from);
		$cluster->wait_ok(0);
	}, $t->skipping('listing', $skip));
	is($to->command('EXISTS', $key), $skip ? 1 : 0, $skip ? "...but not without $skip" : 'or is set aside and then loses its data');
}

my $added = MlcTest::LONG && $cluster->add_node;

for my $skip ($added ? ('', 'listing-dropped') : ())
{
	my $key = 'added:' . ++$made;
	my $slot = $cluster->slot($key);
	my $home = $cluster->owner($slot);

	add_user($added);
	$added->command('CONFIG', 'SET', 'cluster-allow-replica-migration', 'no');
	keep_listings($skip);
	$cluster->move_slot($slot, $added);

	# It may be purged when it joins, and would lose a key that was set before.
	$t->wait_for('four masters', sub { $t->sql("SELECT count(*) FROM mlcache.stat_nodes WHERE state = 'armed'") == 4 });
	tagged($key);
	$t->wait_listed;
	$t->behind_relay(sub { $cluster->move_slot($slot, $home) }, $t->skipping('listing', $skip));
	$t->wait_for('three masters', sub { $t->sql('SELECT count(*) FROM mlcache.stat_nodes') == 3 });
	goes_unless($skip, $key, 'and when the master that has listed it is removed');
}

$t->stop;
done_testing();
