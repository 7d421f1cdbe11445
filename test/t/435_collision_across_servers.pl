# A client that has met another's commit sees it, also when its own commit waits for another server.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use IPC::Run;
use MlcRedis;
use MlcTest;
use Test::More;

my $t = MlcTest->new('collision', no_tables => 1, no_deadline => 1);
my $other = MlcRedis->new('second')->start;

$t->sql(<<"SQL");
CREATE SERVER second FOREIGN DATA WRAPPER mlcache OPTIONS (url '@{[ $other->url ]}', $TIMEOUTS);
CREATE TABLE item AS SELECT 0 AS n;
CREATE TABLE job (id int PRIMARY KEY);
SELECT mlcache.watch('item'), mlcache.attach('job', key => 'job:{id}', servers => '{second}');
SQL
$t->quiesce;

# What a client of the first server reads after the statement, and its number of hits.
sub read_after
{
	my ($statement) = @_;
	my @python = ($ENV{MLC_PYTHON} // '/usr/bin/python3', '-B');

	local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($t->node->host, $t->node->port, 'postgres');
	local $ENV{PYTHONPATH} = "$FindBin::RealBin/../../clients/python";
	IPC::Run::run([ @python, "$FindBin::RealBin/lib/collision.py", $t->redis->url, $statement ],
		'>', \my $output)
	  or die 'the client has failed';
	chomp $output;
	return $output;
}

$t->wait_for('the function to be cached', sub { read_after('SELECT') eq '0 2' });
$t->sql(q{SELECT mlcache.pause('redis')});
$t->wait_state('paused', 'redis');
$t->sql('UPDATE item SET n = 1');
is(read_after('INSERT INTO job VALUES (1)'), '0 2', 'the paused server has the old value');
is(read_after('SELECT FROM item FOR UPDATE; INSERT INTO job VALUES (2)'),
	'1 1', 'which a client passes over once it has locked the new row');

$t->stop;
$other->stop;
done_testing();
