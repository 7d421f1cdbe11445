# Write-back through Redis under kills, pauses, restores and a failover of PostgreSQL.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcBuffer;
use MlcTest;
use Test::More;

my $t = MlcTest->new('buffer_faults', no_tables => 1, buffer => 1);
my $load = MlcBuffer->new($t);
my $redis = $t->redis;

sub batches { return scalar @{ $redis->command('KEYS', 'mlc:state:buffer/*/*') } }

# ---------- several writers and a reader, while the flusher runs ----------

$t->sql(<<'SQL');
CREATE TABLE counter (id int PRIMARY KEY, n bigint);
INSERT INTO counter VALUES (1, 0);
SELECT mlcache.attach('counter', key => 'c:{id}', action => 'update', merge => '{"n": "sum", "insert": true}');
SQL
$load->merge('c:1', n => 0);

# All writers are set going, the reader reads, and only then are their answers taken.
{
	my @clients = map { bless { dir => $redis->{dir} }, 'MlcRedis' } 1 .. 3;
	my ($reader, $queuer, $updater) = map { MlcSession->new($t) } 1 .. 3;
	my ($done, $shown, @wrong) = (0, 0);

	for my $round (1 .. 12 * ($ENV{MLC_BUFFER_SCALE} // 1))
	{
		my $least = $done;

		$queuer->begin(q(SELECT FROM mlcache.merge('c:1', '{"n": 1}')));
		$updater->begin($round % 2 ? 'UPDATE counter SET n = n' : "SELECT FROM mlcache.flush('counter')");
		$_->send('FCALL', 'mlc_merge', 1, 'c:1', $t->ns, n => 1) for (@clients) x 5;
		my @reads = split /\n/, $reader->ask("SELECT mlcache.get('c:1')::json ->> 'n';\n" x 10);

		$done += 1 + grep { $_->receive eq 'ok' } (@clients) x 5;
		$_->ask('SELECT 1') for $queuer, $updater;
		push @wrong, "round $round: @reads" if @reads != 10;
		for my $read (@reads)
		{
			push @wrong, "$read after $shown, not within $least .. $done"
			  if $read < $shown || $read < $least || $read > $done;
			$shown = $read;
		}
	}
	$_->quit for $reader, $queuer, $updater;
	is(join("\n", @wrong), '', 'a counter is never shown too high or too low, and never goes back');
	is($t->sql("SELECT FROM mlcache.flush('counter'); SELECT n FROM counter"), $done, '...and ends at the sum');
}

# Those reads had to wait for a slow Redis.  From here on a silent one must be noticed.
$t->sql('ALTER SERVER redis OPTIONS (DROP timeout)');

# ---------- PostgreSQL dies ----------

for my $fault ('buffer-after-seal=error', 'buffer-after-commit=error', 'buffer-before-commit=kill',
	'buffer-after-commit=kill')
{
	my $position = $t->log_position;
	my $sign = $fault =~ /kill/ ? qr/terminated by signal 9/ : qr/fault point.*buffer-/;

	$load->transfer;
	$t->set_fault($fault);
	$t->wait_for($fault, sub { $t->count_log($sign, $position) or !$load->transfer(1) });
	$t->clear_fault;
	$load->transfer;
	$load->is_applied($fault);
}

# ---------- Redis pauses, dies and forgets ----------

$load->transfer;
$redis->freeze;
$t->wait_for('the finding', sub { $load->finding('buffer not flushed') });
$redis->thaw;
$load->transfer;
$load->is_applied('Redis was paused');
is($load->finding('buffer not flushed'), '', 'the finding ends');

$load->pause;
$load->transfer;
$redis->command('SAVE');
$load->forgo($load->transfer(7));
$load->wait_look for 1, 2;
is($load->finding('changes lost'), '', 'nothing is lost so far');
$redis->kill9;
$redis->start;
$load->transfer;
$load->is_applied('Redis was killed');
like($load->finding('changes lost'), qr/lost 14 write-back changes/, 'health() says how many');
like($load->finding('changes may be lost'), qr/restarted/, '...and that there may be more');
my ($durable) = $t->sql("SELECT advice FROM mlcache.health() WHERE finding = 'changes lost'") =~ /(CONFIG[\w ]*)/;

$redis->kill9;
$redis->start;
$load->transfer;
$load->is_applied('a dump with pending changes that are applied by now');

$load->forgo($load->transfer(3));
$redis->command('FLUSHALL');
$load->transfer;
$load->is_applied('FLUSHALL');

# An older library that has forgotten the buffer, as after a restart of Redis, vouches for nothing.
{
	my %library = @{ $redis->command(qw(FUNCTION LIST LIBRARYNAME mlcache WITHCODE))->[0] };

	$t->node->stop;
	$redis->command(qw(FUNCTION LOAD REPLACE), $library{library_code} =~ s/(local VERSION = )(\d+)/$1 . ($2 - 1)/er);
	$t->node->start;
	$t->ok_soon(sub { $load->finding('changes may be lost') }, 'an upgrade hides no restart of Redis');
	$load->transfer;
	$load->is_applied('an upgrade');
}

# ---------- PostgreSQL fails over to a standby that lacks the last batches ----------

my $standby = PostgreSQL::Test::Cluster->new('standby');

$load->pause('mlcache.redelivery_window = 0');
$t->wait_for('all but the open batch to go', sub { batches() == 1 });
$t->node->backup('behind');
$standby->init_from_backup($t->node, 'behind', has_streaming => 1);
$standby->append_conf('postgresql.conf', "primary_conninfo = ''");
$load->forgo($load->transfer(5));
$load->flush;
$t->wait_for('the batch to go, since no standby is known', sub { batches() == 1 });

# The first of these two batches goes, which shows that the second is held back.
$t->sql("SELECT pg_create_physical_replication_slot('standby', true)");
$load->forgo($load->transfer(2));
$load->flush;
my $between = $t->sql('SELECT pg_current_wal_lsn()');
$load->transfer;
$load->flush;
$t->quiesce;
$t->sql("SELECT pg_replication_slot_advance('standby', '$between')");
$t->wait_for('the batch that the slot has passed to go', sub { batches() < 3 });
$t->node->stop('immediate');
$load->transfer;
$t->{node} = $standby;
$standby->start;
$standby->promote;
$load->transfer;
$load->is_applied('PostgreSQL failed over');

# ---------- a server is given up ----------

$redis->kill9;
$t->sql('DROP SERVER redis CASCADE');
$t->wait_for('the finding', sub { $load->finding('buffer left behind') });
$redis->start;
$t->sql("CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '" . $redis->url . "', $TIMEOUTS)");
$t->wait_armed;
$load->flush;
$t->is_soon(sub { $load->finding('buffer left behind') }, '', 'a server with the former url ends the finding');
is($redis->command(split ' ', $durable), 'OK', 'Redis takes the advice against another loss');
$t->node->stop;
done_testing();
