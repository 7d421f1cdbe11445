# Documents that take long to load again do not keep other changes waiting.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('refresh', cold => 10);
my @keys = map { "d:$_" } 1 .. 200;

$t->sql(<<'SQL');
CREATE TABLE d (id int PRIMARY KEY, n int, pace float8 DEFAULT 0);
INSERT INTO d SELECT g, 0 FROM generate_series(1, 200) g;
CREATE FUNCTION slowly(int) RETURNS text STABLE LANGUAGE sql AS $$ SELECT 'document' FROM pg_sleep(0.01) $$;
SELECT mlcache.attach('d', key => 'd:{id}', action => 'refresh', loader => 'SELECT public.slowly($1)');
SQL
$t->quiesce;

sub documents { return grep { defined } @{ $t->redis->command('MGET', @keys) } }
sub refiller { return $t->sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'mlcache refiller'") }

# Changes a document, and returns once its load is held.
sub hold_load
{
	my ($id, @faults) = @_;
	my $holder = $t->hold('reload-snapshot');

	$t->set_relay_fault('reload-snapshot=wait', @faults);
	$t->sql("UPDATE d SET n = n + 1 WHERE id = $id");
	$t->wait_held('reload-snapshot');
	return $holder;
}

my $holder = hold_load(1);

$t->sql('UPDATE u SET n = n + 1 WHERE id = 1001; UPDATE d SET n = n + 1 WHERE id = 2');
$t->wait_applied;
ok($t->is_held('reload-snapshot'), 'changes are applied while a loader runs');
$t->sql('SELECT pg_terminate_backend(' . refiller() . ')');
$t->clear_fault;
$holder->quit;
$t->is_soon(sub { $t->redis->command('GET', 'd:2') }, 'document', 'the next refiller loads what waited');

# Documents that change all the time do not keep others from their turn.
my $hot = $t->node->background_psql('postgres');

$hot->query_until(qr/begun/, <<'SQL');
\echo begun
DO $$
BEGIN
	WHILE NOT EXISTS (SELECT FROM fence WHERE n = -1) LOOP
		UPDATE d SET n = n + 1 WHERE id <= 150;
		COMMIT;
		PERFORM pg_sleep(0.02);
	END LOOP;
END
$$;
SQL
$t->let_grow('SELECT n FROM d WHERE id = 1', 10);
$t->sql('UPDATE d SET n = n + 1 WHERE id > 150');
$t->wait_applied;
# however long each of them takes
my $there = 0;
while ($there < 50)
{
	my $last = $there;

	last unless $t->comes_true('the others',
		sub { ($there = $t->redis->command('EXISTS', map { "d:$_" } 151 .. 200)) > $last });
}
is($there, 50, 'documents that change all the time do not keep others from their turn');
$t->sql('INSERT INTO fence VALUES (-1)');
$hot->quit;

# A few are loaded under leases that were asked for together.  Those behind a slow one
# are given back, and asked for again.
$t->sql(<<'SQL');
CREATE OR REPLACE FUNCTION slowly(int) RETURNS text STABLE LANGUAGE sql AS
	$$ SELECT 'document' FROM public.d, pg_sleep(pace) WHERE id = $1 $$;
SQL
$t->sql('UPDATE d SET n = n + 1');
$t->wait_applied;
$t->wait_for('all documents', sub { documents() == @keys });
$t->sql('UPDATE d SET pace = 0.11 WHERE id <= 10; UPDATE d SET n = n + 1 WHERE id <= 64');
$t->wait_applied;
$t->is_soon(sub { scalar documents() }, scalar @keys, 'documents are loaded, however long the others take');
$t->sql('UPDATE d SET pace = 0 WHERE id <= 10');
$t->quiesce;
$t->wait_for('all documents', sub { documents() == @keys });

# A document that could not be loaded is left to its readers, who need not wait for
# the lease.  Once the next one is there, that round is over.
sub left_to_readers
{
	my $holder = hold_load(3, @_);

	$t->sql('SELECT pg_cancel_backend(' . refiller() . ')');
	$t->wait_for('the end of the load', sub { !$t->is_held('reload-snapshot') });
	$holder->quit;
	$t->sql('UPDATE d SET n = n + 1 WHERE id = 4');
	$t->wait_applied;
	$t->wait_for('the next document', sub { $t->redis->command('EXISTS', 'd:4') });
	return $t->sql("SELECT mlcache.get('d:3'); SELECT source FROM mlcache.last_read()");
}

is(left_to_readers(), "document\nload", 'a reader loads at once what the refiller could not');
is(left_to_readers('reload-give-back=skip'), "document\nrow", 'and finds the lease taken where it is not given back');

$t->stop;
done_testing();
