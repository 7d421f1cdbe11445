# The calls that change rules give way to the application, and leave their session as it was.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcJob;
use MlcTest;
use Test::More;

my $t = MlcTest->new('calls_give_way', no_tables => 1, conf => "client_min_messages = error\ndeadlock_timeout = 2s");
my ($admin, $application) = map { MlcJob->new($t) } 1 .. 2;

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE post (id int PRIMARY KEY, n int, body text);
CREATE TABLE reply (id int PRIMARY KEY, post int, body text) PARTITION BY LIST (id);
CREATE TABLE reply_1 PARTITION OF reply FOR VALUES IN (1);
CREATE TABLE reply_2 PARTITION OF reply DEFAULT;
CREATE SEQUENCE own START 77;
SELECT mlcache.attach('fence', 'fence:{n}');
SQL
$t->quiesce;

my $session = <<'SQL';
SELECT lastval(), (SELECT md5(string_agg(setting || source, ',' ORDER BY name)) FROM pg_settings WHERE name !~ '^plpgsql'),
	(SELECT count(*) FROM pg_locks WHERE pid = pg_backend_pid() AND NOT fastpath)
SQL
$admin->run(q{SET log_lock_waits = on; SELECT nextval('own')});
my $as_found = $admin->run($session);
my $query = 'SELECT p.n, r.body FROM post p JOIN reply r ON r.post = p.id WHERE p.id = {id}';

# What the application has done when the call comes.  Then it takes all tables, which the call must not hold.
for (
	[ 'DELETE FROM post', q{attach('post', 'post:{id}', consistency => 'strong')} ],
	[ 'TABLE post', q{detach('post')} ],
	[ 'DELETE FROM reply_2', q{attach('reply', 'reply:{id}', capture => 'trigger')} ],
	[ 'TABLE reply_2', q{alter_rule('reply', capture => 'wal')} ],
	[ 'DELETE FROM reply', q{detach('reply')} ],
	[ 'DELETE FROM reply', "attach_query('page:{id}', '$query')" ],
	[ 'TABLE reply', q{alter_query('page:{id}', 'SELECT n FROM post WHERE id = {id}')} ],
	[ 'DELETE FROM reply_2', "alter_query('page:{id}', '$query')" ],
	[ 'TABLE reply', q{detach_query('page:{id}')} ],
	[ 'DELETE FROM post', q{attach('post', 'post:{id}', merge => '{"n": "sum", "insert": true}')} ],
	[ 'TABLE post', q{detach('post')} ],
	[ 'LOCK reply', q{attach('post', 'post:{id}', loader => 'SELECT count(*) FROM reply WHERE post = $1')} ],
  )
{
	my ($before, $call) = @$_;

	$application->run("BEGIN; $before");
	like($admin->error_of("SET LOCAL $_ = '30 ms'; SELECT mlcache.$call"), qr/timeout/, "$_ ends $call") for qw(lock_timeout statement_timeout);
	ok($admin->start("SELECT mlcache.$call"), "it waits after $before");
	is($application->error_of('LOCK post, reply; COMMIT') . $admin->finish, '', 'both succeed');
	is($admin->run($session), $as_found, 'and the session is as it was');
}

$admin->run("SELECT mlcache.attach_query('page:{id}', '$query'); ALTER TABLE reply RENAME post TO parent");
is($admin->run($session), $as_found, 'so it is after a migration that gives a document new rules');

# The application comes for an older lock, when the call has had PostgreSQL's one check for a deadlock.
for ([ '', '|deadlock detected' ], [ 'ddl-deadlock-checks=skip', 'deadlock detected|' ])
{
	my ($points, $errors) = @$_;

	$application->run(q{BEGIN; DELETE FROM reply});
	$admin->start(<<"SQL");
BEGIN; SET LOCAL deadlock_timeout = '10 ms'; SET LOCAL mlcache.fault_points = '$points';
LOCK post; SELECT mlcache.attach('reply', 'reply:{id}')
SQL
	$t->wait_for('that check', sub { $t->sql(q{SELECT bool_or(waitstart < now() - '0.5 s'::interval) FROM pg_locks}) eq 't' });
	is($application->error_of('TABLE post') . '|' . $admin->finish, $errors,
		$points ? 'without further checks the application is the victim' : 'the call is the victim');
	$_->run('ROLLBACK') for $application, $admin;
}

$t->sql(<<'SQL');
CREATE VIEW recent AS TABLE fence;
SELECT mlcache.attach_query('news:{id}', 'SELECT p.n FROM post p JOIN recent r ON r.n = p.id WHERE p.id = {id}');
CREATE TABLE account (id int PRIMARY KEY);
SELECT mlcache.attach('account', 'account:{id}', consistency => 'strong');
SQL

# What another transaction has done, the statement that waits for it, and what must be free meanwhile.
for (
	[ 'TABLE reply', 'DROP VIEW "page:{id}_document"', 'LOCK "page:{id}_document" IN ACCESS SHARE MODE' ],
	[ 'ALTER TABLE post ADD more int', 'CREATE OR REPLACE VIEW recent AS TABLE fence', 'LOCK recent IN ACCESS SHARE MODE' ],
	[ q{SELECT mlcache.attach('fence', 'gate:{n}')}, q{SELECT mlcache.set_servers('account:{id}', '{redis}')}, 'LOCK account' ],
  )
{
	my ($before, $statement, $lock) = @$_;

	$application->run("BEGIN; $before");
	ok($admin->start($statement), "$statement waits");
	is($application->error_of($lock) . $application->error_of('COMMIT') . $admin->finish, '', '...and holds nothing meanwhile');
}

for my $call (q{attach('doomed', 'd:{id}')}, q{attach('doomed', tag => 'd')}, q{alter_rule('doomed')}, q{detach('doomed')})
{
	$t->sql(q{CREATE TABLE doomed (id int PRIMARY KEY); SELECT mlcache.attach('doomed', 'doomed:{id}')});
	$application->run('BEGIN; DELETE FROM doomed');
	$admin->start("SELECT mlcache.$call");
	$application->run('DROP TABLE doomed; COMMIT');
	like($admin->finish, qr/does not exist/, "the table is dropped while $call waits");
}

# ---------- Redis is looked at while writers go on ----------

my $gate = q{(classid, objid) FROM mlcache.fault_lock('preview-scanned')};

$t->sql('CREATE TABLE product (id int PRIMARY KEY)');
$admin->run(q{SET mlcache.fault_points = 'preview-scanned=wait'});
for my $call (q{attach('product', 'new:{id}')}, q{attach_query('query:{id}', 'SELECT * FROM product WHERE id = {id}')})
{
	$application->run("SELECT pg_advisory_lock$gate");
	ok($admin->start("SELECT mlcache.$call"), "$call looks at Redis");
	is($t->sql("SELECT count(*) FROM pg_locks WHERE relation = 'product'::regclass AND pid = " . $admin->pid), 0, '...without a lock');
	$application->run("SELECT pg_advisory_unlock$gate");
	is($admin->finish, '', '...and succeeds');
}

$t->stop;
done_testing();
