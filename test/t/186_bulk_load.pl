# The keys of a bulk load under a strong rule are collected in runs.  Each of them
# is invalidated all the same, and no other.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('bulk_load', no_tables => 1,
	conf => "mlcache.negative_ttl = 1h\nmlcache.capture_work_mem = 1500kB\nmlcache.purge_threshold = 200000");

$t->sql('CREATE TABLE fence (n int)');
for my $action ('invalidate', 'update')
{
	my $table = "to_$action";
	my @loaded = map { "$table:$_" } 1, 10001, 10002, 40000, 50002, 50005;
	my @spared = map { "$table:$_" } 0, 50003, 50004;
	my $read = join ';', map { "SELECT mlcache.get('$_')" } @loaded;

	$t->sql("CREATE TABLE $table (id int PRIMARY KEY);"
		  . " SELECT mlcache.attach('$table', key => '$table:{id}', consistency => 'strong', action => '$action')");
	$t->quiesce;
	$t->fill_key($_) for @loaded, @spared;
	$t->sql($read);
	$t->set_relay_fault();
	my $relay = $t->hold('relay-turn');
	$t->wait_held('relay-turn');

	# The list alone would not hold so many keys in this memory.
	$t->sql(<<"SQL");
BEGIN;
COPY $table FROM PROGRAM 'seq 15000; seq 25000 40000';
SAVEPOINT a; INSERT INTO $table VALUES (50002); RELEASE a;
SAVEPOINT b; INSERT INTO $table VALUES (50003);
SAVEPOINT c; INSERT INTO $table VALUES (50004); RELEASE c;
ROLLBACK TO b; RELEASE b;
INSERT INTO $table VALUES (50005);
SET mlcache.quarantine_max_keys = 20000;
COMMIT;
SQL
	my $rows = join "\n", map { '{"id":' . s/.*://r . '}' } @loaded;

	is($t->sql($read), $rows, "$action: the rows are read before the relay has come by");
	$relay->quit;
	$t->quiesce;
	like($t->look_up($_), qr/^(lease|\{)/, "$_ is no longer absent") for @loaded;
	is($t->look_up($_), 'absent', "$_ stays cached") for @spared;

	$t->fill_key("$table:200000");
	$t->sql("COPY $table FROM PROGRAM 'seq 140000 200000'");
	$t->quiesce;
	is($t->sql("SELECT mlcache.get('$table:200000')"), '{"id":200000}', 'past the memory no key is missed');
}

$t->stop;
done_testing();
