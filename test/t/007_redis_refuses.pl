# One command in the middle of a pipeline is answered with an error, under
# load: the batch is not acknowledged, and is delivered again.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('redis_refuses', cold => 1500);
my $log = $t->log_position;

sub refuse { $t->redis->command('ACL', 'SETUSER', 'default', '-unlink') }
sub accept_again { $t->redis->command('ACL', 'SETUSER', 'default', '+unlink') }

# ---------- under load ----------

$t->start_load;
for (1 .. 3)
{
	my $position = $t->log_position;

	$t->let_write(200);
	refuse();
	$t->wait_log(qr/Redis answered: NOPERM/, $position);
	$t->let_write(100);
	accept_again();
	$t->wait_armed;
}
$t->let_write(200);
$t->finish_load('Redis refuses a command');
is($t->purges($log), 0, 'no purge was needed');

# ---------- with and without looking at the replies ----------

# A small batch is one call.  A larger one is a pipeline, whose publication does not depend on the removal.
for my $case ([ 0, 1001, 0 ], [ 0, 1002, 100 ], [ 1, 1002, 100 ])
{
	my ($skip, $id, $more) = @$case;
	my $update = "UPDATE i SET n = n + 1 WHERE id = $id OR id < $more";
	my $old;

	$t->fill_key("i:$id");
	$old = $t->look_up("i:$id");
	is($old, $t->row("i:$id"), 'cached');
	$t->set_fault('relay-reply=skip') if $skip;
	$t->wait_applied;
	refuse();
	if ($skip)
	{
		# acknowledged, though it was refused
		$t->sql($update);
		$t->wait_applied;
		accept_again();
		$t->clear_fault;
		$t->wait_applied;
		is($t->look_up("i:$id"), $old, 'without looking at replies an invalidation is lost');
	}
	else
	{
		my $position = $t->log_position;

		$t->sql($update);
		$t->wait_log(qr/Redis answered: NOPERM/, $position);
		accept_again();
		$t->wait_applied;
		is($t->look_up("i:$id"), 'lease', 'a refused invalidation is delivered later');
	}
}
$t->stop;
done_testing();
