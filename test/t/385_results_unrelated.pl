# Events that cost only the hits which they concern, and do cost those.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use MlcScenes;
use Test::More;

our $node = $MlcScenes::primary = MlcNode->new('unrelated');
$node->init(allows_streaming => 1);
$node->append_conf('postgresql.conf', "shared_preload_libraries = 'mlcache'\nautovacuum = off\nmax_prepared_transactions = 1\n");
$node->start;
$node->safe_psql('postgres', 'CREATE EXTENSION mlcache; SELECT mlcache.cache_results(); CREATE ROLE viewer');
$node->backup('base');
$MlcScenes::standby = MlcNode->new('standby');
$MlcScenes::standby->init_from_backup($node, 'base', has_streaming => 1);
$MlcScenes::standby->start;

my %setups = (
	PARTITIONS => 'CREATE TABLE e (k int, v int) PARTITION BY LIST (k); CREATE TABLE e1 PARTITION OF e FOR VALUES IN (1);'
	  . 'CREATE TABLE e2 PARTITION OF e FOR VALUES IN (2); INSERT INTO e VALUES (1, 1)',
);
my $scenes = do { local $/ = undef; <DATA> };

$scenes =~ s/\b$_\b/$setups{$_}/g for keys %setups;
$MlcScenes::rechecks = 'recheck-slow';
MlcScenes::run(MlcScenes::with_functions($scenes));
done_testing();

__DATA__
# a bulk write concerns the readers of its partition [tags-partition]
b: PARTITIONS
a! SELECT sum(v) FROM e WHERE k < 2
A!
b: COPY e FROM PROGRAM 'echo 2,1' CSV
a=
A=
b: INSERT INTO e SELECT 2, generate_series(1, 40000)
a=
b: COPY e FROM PROGRAM 'echo 2,1; echo 1,1' CSV
a!
A!
b: INSERT INTO e SELECT 2 - n / 40000, n FROM generate_series(1, 40000) n
a!
b: UPDATE e SET k = 1 WHERE k = 2
a!
b: BEGIN; COPY e1 FROM PROGRAM 'echo 1,1' CSV; PREPARE TRANSACTION 'p'
b: COMMIT PREPARED 'p'
a!

# and those who prune while they run [tags-partition]
b: PARTITIONS
a: SET plan_cache_mode = force_generic_plan; PREPARE p AS SELECT sum(v) FROM e WHERE k = $1
a! EXECUTE p(1)
a! EXECUTE p(2)
a! SELECT sum(v) FROM e WHERE k = (SELECT max(id) FROM t)
b: COPY e2 FROM PROGRAM 'echo 2,1' CSV
a!
a! EXECUTE p(2)
a= EXECUTE p(1)

# a maximum age does not forgive a bulk update of what a policy tests
b: PARTITIONS; INSERT INTO e SELECT 2, generate_series(1, 40000); GRANT SELECT ON e TO viewer;
	ALTER TABLE e ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON e USING (v > 0)
a: SET ROLE viewer; SET mlcache.result_max_age = '1h'
a! SELECT count(*) FROM e
b: UPDATE e2 SET v = -v
a!

# a temporary table costs hits only while it exists [results-temporary]
b: PL f() bigint STABLE: BEGIN RETURN count(*) FROM t; END
b! SELECT f()
a: CREATE TEMP TABLE t () ON COMMIT DROP
a=
a: CREATE TEMP TABLE t (); DISCARD PLANS
a!
a: BEGIN; DROP TABLE t
a!
a: ROLLBACK; DISCARD PLANS
a!
a: DISCARD TEMP
a=
b: DELETE FROM t
a!
b=

# an empty temporary schema can still be the current one
b: PL f() name STABLE SET search_path = pg_temp: BEGIN RETURN current_schema; END
a: CREATE TEMP TABLE x () ON COMMIT DROP
b: CREATE TEMP TABLE x () ON COMMIT DROP
a! SELECT f() ~ 'temp'
b!
