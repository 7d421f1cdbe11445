# Redis holds UTF-8, whatever the database's encoding is.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcDatabase;
use MlcTest;
use Test::More;

my $t = MlcTest->new('encodings', no_refill => 1, bare => 1, conf => 'mlcache.max_value_size = 1kB');
my $redis = $t->redis;

sub is_cached { return $redis->command('EXISTS', @_) }

# An encoding, a word, and bytes that have no exact form in Unicode.
my $db;
for my $case ([ 'EUC_JP', '東京', 'adf0' ], [ 'SQL_ASCII', 'Köln', 'f6' ], [ 'WIN1252', 'Köln', '81' ])
{
	my ($encoding, $word, $bytes) = @$case;
	my $ns = lc $encoding;
	my $odd = "convert_from('\\x$bytes', '$encoding')";
	my $key = "$ns:$word:$word";

	$db = MlcDatabase->new($t, $ns, create => "ENCODING '$encoding'");
	$db->change(<<"SQL");
CREATE TABLE town (name text PRIMARY KEY, v int);
SELECT mlcache.attach('town', key => '$ns:$word:{name}', action => 'replicate');
SELECT mlcache.attach('town', key => 's-$ns:{name}', consistency => 'strong');
SQL
	$db->change("INSERT INTO town VALUES ('$word', 1), ($odd, 1)");
	is($redis->command('GET', $key), qq({"name":"$word","v":1}), "$encoding: key and payload");
	is(scalar(grep { utf8::decode($_) } map { ($_, $redis->command('GET', $_)) }
			  @{ $redis->command('KEYS', "$ns:*") }),
		4, 'both rows are there as valid UTF-8');
	is($db->sql("SELECT mlcache.get('$ns:$word:' || name) = row_to_json(town)::text,"
			  . ' (mlcache.last_read()).source FROM town'),
		"t|L2\nt|L2", 'and come back as they were');
	is($db->sql("SELECT count(*) FROM mlcache.audit('town')"), 0, 'the audit agrees');
	is($db->fill_outside("s-$ns:$word", '{}'), 'ok', 'a program fills');
	$db->sql('UPDATE town SET v = 2');
	is(is_cached("s-$ns:$word"), 0, 'a strong commit removes that');

	$db->change("SELECT mlcache.set('t$word', '$word', tags => '{$word}'), mlcache.set('p$word', '')");
	is(is_cached("t$word", "p$word", "mlc:tag:$ns:t:$word"), 3, 'free keys and a tag');
	is($db->sql("SELECT mlcache.get('t$word')"), $word, 'one goes into L1');
	$db->change("SELECT mlcache.invalidate_tag('$word'), mlcache.invalidate_pattern('p$word*')");
	is($db->sql("SELECT mlcache.get('t$word'), mlcache.get('p$word') IS NULL"), '|t', 'tag and pattern remove them');
	$db->change('TRUNCATE town');
	is("@{ $redis->command('KEYS', qq($ns:*)) }", '', 'a purge finds every key');
}

is($db->fill_outside('foreign', '東京'), 'ok', 'a value that the database cannot hold');
is($db->sql("SELECT mlcache.get('foreign') IS NULL"), 't', 'is not served');

# The limit is on the size in Redis, where each of these takes three bytes.
$db->change("CREATE TABLE big AS SELECT 1 AS id, repeat('€', 500); SELECT mlcache.attach('big', key => 'big:{id}')");
is($db->sql("SELECT length(mlcache.get('big:1')); SELECT source FROM mlcache.last_read()"),
	"520\nrow", 'a value that grows past the limit is left out');

# The values that release 1.0 has left in the database's encoding are purged, once.
for my $converted (1, 0)
{
	$t->node->stop;
	$redis->command('SET', 's-win1252:Bonn', "K\xf6ln");
	$redis->command('HDEL', 'mlc:state:win1252', 'encoding') unless $converted;
	$t->node->start;
	$db->wait_applied;
	is(is_cached('s-win1252:Bonn'), $converted, $converted ? 'a restart purges nothing' : 'an upgrade does');
}
$t->stop;

# A key's slot is that of its UTF-8 form.
$t = MlcTest->new('slots', no_refill => 1, bare => 1, cluster => { replicas => 0 });
$db = MlcDatabase->new($t, 'latin', create => "ENCODING 'LATIN1'", server => "cluster 'true', arming_timeout '0'");
$db->change("CREATE TABLE town AS SELECT 'Köln' || g AS name FROM generate_series(1, 20) g;"
	  . "SELECT mlcache.attach('town', key => 'town:{name}')");
is($db->sql("SELECT mlcache.warm('town')"), 20, 'in a cluster each key finds its master');

my @digests = ("raw/\xff", "raw/\0\xff", "raw/\0\xc3\xb6");

$db->change("SET client_min_messages = error; SET mlcache.confirm_template = 'raw/{rest}';"
	  . "SELECT mlcache.attach_query('raw/{rest}', 'SELECT {rest}::text FROM town', 'delete')");
$t->redis->command('SET', $_, 'old') for @digests;
$db->change('DELETE FROM town');
is(scalar(grep { $t->redis->command('EXISTS', $_) } @digests), 0, 'a purge sends back any bytes of a key');

$t->stop;
done_testing();
