# Decoding goes back for one server while another is away.  The slot must keep all rows of a
# long transaction that the absent one has missed.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use MlcTest;
use Test::More;

my $t = MlcKeys->new('restart', conf => "mlcache.delete_delays = ''\nmlcache.redelivery_window = 0");
my $away = MlcRedis->new('restart-away')->start;

$t->apply(<<"SQL");
CREATE SERVER away FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $away->url ]}', stream '1000', $TIMEOUTS);
CREATE TABLE fence (n int);
CREATE TABLE item (id int PRIMARY KEY, n int);
INSERT INTO item VALUES (1, 0), (2, 0), (3, 0);
SELECT mlcache.attach('item', 'item:{id}', action => 'delete')
SQL
$t->wait_armed($_) for qw(redis away);

# Writes a record of running transactions, and lets the slot pass it.
sub confirm_checkpoint
{
	my $end = $t->sql('CHECKPOINT; SELECT pg_current_wal_lsn(); INSERT INTO fence VALUES (0)');

	return $t->wait_for('the slot', sub { $t->slot("confirmed_flush_lsn >= '$end'") eq 't' });
}

my ($older, $newer) = map { $t->node->background_psql('postgres') } 1, 2;
my $first_row = $older->query_safe('BEGIN; SELECT pg_current_wal_insert_lsn(); UPDATE item SET n = 1 WHERE id = 1');

$t->sql('CHECKPOINT');
$newer->query_safe('BEGIN; INSERT INTO fence VALUES (0)');
confirm_checkpoint();
$away->command('SET', "item:$_", 'old') for 1 .. 3;
$t->sql("SELECT mlcache.pause('away')");
$t->wait_state('paused', 'away');
$older->query_safe('COMMIT');
$t->sql('CHECKPOINT');
$t->quiesce;

# The first server loses a commit, which is decoded again.
$t->redis->command('SAVE');
$t->sql('UPDATE item SET n = 1 WHERE id = 2');
$t->quiesce;
$t->redis->kill9;
$t->redis->start;
$t->quiesce;
is($t->slot("restart_lsn <= '$first_row'"), 't', 'the slot keeps the beginning of the transaction');

$newer->query_safe('COMMIT');
$_->quit for $older, $newer;
$t->sql("SELECT mlcache.resume('away')");
$t->wait_armed('away');
$t->apply("SELECT mlcache.invalidate('fence')");
is(join(',', @{ $away->command('KEYS', 'item:*') }), 'item:3', 'the returning server loses just the changed keys');
is(scalar(grep { "@{ $_->[1] }" =~ /key item:1 / } @{ $away->command(qw(XRANGE mlc:events - +)) }), 1, '...and gets the event');

$t->stop;
$away->stop;
done_testing();
