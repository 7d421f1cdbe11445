# Keys that pass from row to row within one transaction.  Afterwards Redis has
# exactly the rows of a replicated table, and no wrong copy under other rules.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('swapped_keys', no_refill => 1, no_tables => 1);
my $redis = $t->redis;
my @replicas = qw(wal trigger columns);
my @copies = qw(uwal utrigger strong);

$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE seat (id int PRIMARY KEY, place int NOT NULL UNIQUE DEFERRABLE INITIALLY DEFERRED, note text);
ALTER TABLE seat REPLICA IDENTITY FULL;
CREATE FUNCTION nested() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN EXECUTE NEW.note; RETURN NULL; END $$;
CREATE TRIGGER a AFTER INSERT OR UPDATE ON seat FOR EACH ROW
	WHEN (NEW.note ~ '^[A-Z]' AND pg_trigger_depth() = 0) EXECUTE FUNCTION nested();
SELECT mlcache.attach('seat', key => 'wal:{place}', action => 'replicate', capture => 'wal');
SELECT mlcache.attach('seat', key => 'trigger:{place}', action => 'replicate', capture => 'trigger');
SELECT mlcache.attach('seat', key => 'columns:{place}', action => 'replicate', capture => 'trigger', columns => '{id,place}');
SELECT mlcache.attach('seat', key => 'uwal:{place}', action => 'update', capture => 'wal');
SELECT mlcache.attach('seat', key => 'utrigger:{place}', action => 'update', capture => 'trigger');
SELECT mlcache.attach('seat', key => 'strong:{place}', action => 'update', consistency => 'strong');
SQL
$t->quiesce;

# The keys that hold another row than the table, and those that are missing.
sub compare
{
	my ($places, @prefixes) = @_;
	my %id = split /[|\n]/, $t->sql('SELECT place, id FROM seat');
	my (@wrong, @missing);

	for my $prefix (@prefixes)
	{
		my $values = $redis->command('MGET', map { "$prefix:$_" } 1 .. $places);

		for my $place (1 .. $places)
		{
			my ($cached) = ($values->[ $place - 1 ] // '') =~ /"id":(\d+)/;

			push @wrong, "$prefix:$place" if $cached && $cached != ($id{$place} // 0);
			push @missing, "$prefix:$place" if !$cached && $id{$place};
		}
	}
	return ("@wrong", "@missing");
}

sub begin_anew
{
	$t->sql("DELETE FROM seat; INSERT INTO seat VALUES (1, 1), (2, 2), (3, 3)");
	$t->wait_applied;
	$t->sql("SELECT mlcache.mget('{" . join(',', map { "$_:1,$_:2,$_:3" } @copies) . "}')");
}

my $swap = 'UPDATE seat SET place = 3 - place WHERE place < 3';
my $visit = 'UPDATE seat SET place = 2 WHERE id = 1';

begin_anew();
$t->sql($swap);
$t->wait_applied;
is_deeply([ compare(4, @replicas, @copies) ], [ '', '' ], 'a swap keeps every entry, without a reload');

for (
	[ 'swapped twice', "$swap; $swap" ],
	[ 'inserted before the holder is deleted', 'INSERT INTO seat VALUES (4, 1); DELETE FROM seat WHERE id = 1' ],
	[ 'a row comes and goes', "$visit; UPDATE seat SET place = 4 WHERE id = 1" ],
	[ 'the holder changes before it goes', "$visit; UPDATE seat SET note = 'x' WHERE id = 2; DELETE FROM seat WHERE id = 2" ],
	[ 'a savepoint is rolled back', "SAVEPOINT s; $visit; ROLLBACK TO s; DELETE FROM seat WHERE id = 2" ],
	[ 'a trigger deletes the row', "UPDATE seat SET note = 'DELETE FROM seat WHERE id = 1' WHERE id = 1" ],
	[ 'a row comes and goes in a trigger',
		"INSERT INTO seat VALUES (4, 4, 'INSERT INTO seat VALUES (5, 4); DELETE FROM seat WHERE id = 5')" ],
	[ 'truncated twice', 'SET CONSTRAINTS ALL IMMEDIATE; TRUNCATE seat; INSERT INTO seat VALUES (4, 4);'
		  . ' TRUNCATE seat; INSERT INTO seat VALUES (5, 1)', 'wal' ])
{
	my ($name, $sql, @complete) = @$_;

	begin_anew();
	$t->sql("BEGIN; $sql; COMMIT");
	$t->wait_applied;
	is((compare(4, @replicas, @copies))[0], '', "$name: no entry is wrong");
	$t->wait_for("$name: all replicas", sub { join('', compare(4, @complete ? @complete : @replicas)) eq '' });
}

# A reload sees a change that the relay has yet to deliver.
begin_anew();
my $holder = $t->hold('reload-leased');
$t->set_relay_fault('reload-leased=wait');
$t->sql("BEGIN; $visit; DELETE FROM seat WHERE id = 1; COMMIT");
$t->wait_held('reload-leased');
$t->sql("UPDATE seat SET note = 'later'");
$holder->quit;
$t->wait_applied;
$t->wait_for('the overtaken replicas', sub { join('', compare(4, @replicas)) eq '' });
$t->set_relay_fault();

# More rows than a batch usually has.
$t->sql("SELECT mlcache.detach('seat', '$_:{place}')") for 'columns', @copies;
$t->sql("DELETE FROM seat; INSERT INTO seat SELECT g, g, repeat('x', 200) FROM generate_series(1, 6000) g");
for my $savepoint ('', 'SAVEPOINT s;')
{
	$t->sql("BEGIN; $savepoint UPDATE seat SET place = 6001 - place; COMMIT");
	$t->wait_applied;
	is(length join('', compare(6000, 'wal', 'trigger')), 0, "6000 rows change places $savepoint");
}
$t->stop;
done_testing();
