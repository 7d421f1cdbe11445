# Where PostgreSQL decodes otherwise than the relay assumes, the result is the slow way or a purge.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('assumed', conf => 'mlcache.relay_work_mem = 16MB');

$t->apply(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE wide (id int PRIMARY KEY, n int, body text);
ALTER TABLE wide ALTER body SET STORAGE EXTERNAL, REPLICA IDENTITY FULL;
INSERT INTO wide VALUES (0, 0, ''), (1, 0, repeat('x', 5000000));
CREATE TABLE thin (id int PRIMARY KEY, n int);
INSERT INTO thin VALUES (1, 0);
CREATE TABLE packed (id int PRIMARY KEY, body text);
INSERT INTO packed VALUES (1, '');
SELECT mlcache.attach('packed', 'packed:{id}');
SELECT mlcache.attach('wide', 'wide:{id}'), mlcache.attach('thin', 'thin:{id}', action => 'update')
SQL

# The entries that are left after a change of row 1, whose record is too long to be read.
sub left_by_long_record
{
	$t->quiesce;
	$t->put('wide:0', 'wide:1');
	$t->sql('UPDATE wide SET n = n + 1 WHERE id = 1');
	$t->quiesce;
	return $t->present('wide:0', 'wide:1');
}

# The entry of a row whose change is rolled back, in a savepoint that is folded.
sub after_folded_rollback
{
	$t->fill_key('thin:1');
	$t->sql(<<'SQL');
BEGIN;
DO $$ BEGIN FOR i IN 1 .. 17000 LOOP BEGIN INSERT INTO fence VALUES (i); EXCEPTION WHEN unique_violation THEN END; END LOOP; END $$;
SAVEPOINT a; UPDATE thin SET n = 7; ROLLBACK TO a;
COMMIT
SQL
	$t->quiesce;
	return $t->redis->command('GET', 'thin:1');
}

# The entries that are left after row 1 gets a value whose chunks are discarded.
sub left_by_long_value
{
	$t->put('packed:0', 'packed:1');
	$t->apply(q{UPDATE packed SET body = repeat('x', 5000000)});
	return $t->present('packed:0', 'packed:1');
}

# What is left of a key from before its rule, which is attached after too many other changes of rules.
sub left_by_late_attach
{
	my ($name) = @_;

	$t->put("$name:1");
	$t->sql(<<"SQL");
SET mlcache.confirm_template = '$name:{id}';
BEGIN;
DO \$\$ BEGIN FOR i IN 1 .. 1020 LOOP UPDATE mlcache.rule SET id = id WHERE key = 'packed:{id}'; END LOOP; END \$\$;
SELECT mlcache.attach('thin', '$name:{id}');
COMMIT
SQL
	$t->quiesce;
	return $t->present("$name:1");
}

is(left_by_long_value(), 'packed:0', 'a long value removes its key');
$t->set_relay_fault('reorder-discard=skip');
is(left_by_long_value(), '', '...and purges its rule if the replay keeps its chunks');

$t->set_relay_conf('mlcache.purge_threshold = 10', 'sieve-new-cid=skip', 'sieve-guard=skip');
is(left_by_late_attach('early'), 'early:1', 'without NEW_CID and the guard, the purge of a new rule is lost');
$t->set_relay_conf('mlcache.purge_threshold = 10', 'sieve-new-cid=skip');
is(left_by_late_attach('late'), '', 'the guard has all rules purged');
$t->set_relay_fault;

is(left_by_long_record(), '', 'a long record purges its rule');

for ([ ignored => 'large-stand-in=skip' ], [ queued => 'sieve-filter=skip' ])
{
	my ($fate, $fault) = @$_;

	$t->set_relay_fault($fault, 'sieve-guard=skip');
	is(left_by_long_record(), 'wide:0,wide:1', "without the guard, a stand-in that is $fate loses the change");
	$t->set_relay_fault($fault);
	is(left_by_long_record(), '', '...and with it, that is a purge');
}

$t->set_relay_fault('sieve-filter=skip', 'sieve-guard=skip');
is(after_folded_rollback(), '{"id":1,"n":7}', 'without the filter and the guard, a row that was rolled back is cached');
$t->set_relay_fault('sieve-filter=skip');
is(after_folded_rollback(), undef, 'the guard makes a purge of that');

$t->set_relay_fault('sieve-top=skip');
$t->sql('BEGIN; INSERT INTO fence VALUES (0); SAVEPOINT a; INSERT INTO fence VALUES (0); COMMIT');
$t->wait_log(qr/reorder buffer of this PostgreSQL is not as expected/);
is(left_by_long_record(), 'wide:0', 'with an unexpected reorder buffer, a long record is read and delivered');

$t->stop;
done_testing();
