# A tag in a Redis Cluster asks only the hash slots that have an index of it, and misses none.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcListed;
use Test::More;

my $t = MlcListed->new('cluster_listing', patient => 1, cluster => { replicas => 0 });
my $cluster = $t->redis;
my $made = 0;

$t->apply("CREATE TABLE product (id int PRIMARY KEY, n int); INSERT INTO product VALUES (1, 0);
	SELECT mlcache.attach('product', tag => 'product:{id}')");

# A new key, which is its own tag.
sub tagged
{
	my $key = 'page:' . ++$made;

	$t->apply("SELECT mlcache.set('$key', 'old', tags => '{$key}')");
	return $key;
}

sub goes_unless
{
	my ($skip, $key, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;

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

for my $skip ('', 'listing-scans')
{
	my $key = tagged();

	$t->restart_relay($t->skipping($skip));
	$t->wait_listed;
	goes_unless($skip, $key, 'an index from before the listings is found');
}

for my $skip ('', 'listing-second-scan')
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
	goes_unless($skip, $key, 'so is one that leaves and returns during a scan');
}

for my $skip ('', 'cluster-settled')
{
	my $key = tagged();
	my ($slot, $to) = ($cluster->slot($key), $cluster->other_master($key));
	my $asked = $cluster->calls('exists');

	$cluster->move_keys($slot, $to);
	$t->restart_relay($t->skipping($skip));
	$t->wait_for('three surveys', sub { $cluster->calls('exists') - $asked >= 3 * 16_383 });
	$t->wait_listed if $skip;
	goes_unless($skip, $key, 'and one that is on its way during both');
	$cluster->move_slot($slot, $to);
}

# Without new listings, which would mend what follows.
sub keep_listings
{
	my ($skip) = @_;

	$t->restart_relay;
	$t->wait_listed;
	return $t->set_relay_fault($t->skipping('listing', $skip));
}

for my $skip ('', 'resend-indexes')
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

for my $skip ('', 'listing-lost')
{
	keep_listings($skip);
	my $key = tagged();
	my $position = $t->log_position;

	$cluster->owner($cluster->slot($key))->command('FUNCTION', 'FLUSH');
	$t->wait_log(qr/is armed/, $position);
	goes_unless($skip, $key, 'an index is found when its master has lost its listing');
}

my $added = $cluster->add_node;

for my $skip ('', 'listing-dropped')
{
	keep_listings($skip);
	my $key = 'added:' . ++$made;
	my $slot = $cluster->slot($key);
	my $home = $cluster->owner($slot);

	$added->command('CONFIG', 'SET', 'cluster-allow-replica-migration', 'no');
	$cluster->move_slot($slot, $added);
	$t->apply("SELECT mlcache.set('$key', 'old', tags => '{$key}')");
	$t->wait_listed;
	$cluster->move_slot($slot, $home);
	$t->wait_for('three masters', sub { $t->sql('SELECT count(*) FROM mlcache.stat_nodes') == 3 });
	goes_unless($skip, $key, 'and when the master that has listed it is removed');
}

$t->stop;
done_testing();
