# The result cache beside plpgsql_check, which is a plugin of PL/pgSQL too.  Its release 2.3.0
# can crash while it passes an event on to a plugin that was there before it.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcNode;
use Test::More;

my $node = MlcNode->new('plugins');

$node->init;
$node->append_conf('postgresql.conf', "shared_preload_libraries = mlcache\nmlcache.fault_points = 'results-admission=skip'");
$node->start;

sub sql { my ($text) = @_; return $node->safe_psql('postgres', $text) }

if (!sql("SELECT count(*) FROM pg_available_extensions WHERE name = 'plpgsql_check'"))
{
	Test::More->builder->skip('plpgsql_check is not installed');
	done_testing();
	exit;
}
sql(<<'SQL');
CREATE EXTENSION plpgsql_check; CREATE EXTENSION mlcache; SELECT mlcache.cache_results();
CREATE TABLE sale AS SELECT 1 AS amount;
CREATE FUNCTION total(factor int) RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT factor * sum(amount) FROM sale); END';
CREATE FUNCTION faults() RETURNS bigint LANGUAGE plpgsql AS $$BEGIN RETURN count(*) FROM plpgsql_check_function('total'); END$$;
SQL

# Its passive mode plans anew behind the back of PL/pgSQL, which can then run a freed expression.
is(sql("CREATE TABLE other (); ALTER TABLE other ADD v int; SELECT count(*) FROM pg_settings WHERE name ~ '^plpgsql'"),
	0, 'DDL runs no PL/pgSQL of ours that it could check');
is(sql("SELECT total(3); DO 'BEGIN PERFORM faults(); END'; SELECT total(4)"), "3\n4", 'it is loaded in the middle of a function');
is(sql('SELECT faults()'), 0, 'also of one that mlcache is following');
is(sql(<<'SQL'), "5\n5\n6\n2", 'loaded first, it counts the runs that are no hits');
LOAD 'plpgsql_check'; SET plpgsql_check.profiler = on; SELECT total(5); SELECT total(5);
SET mlcache.result_cache = off; SELECT total(6);
SELECT max(exec_stmts) FROM plpgsql_profiler_function_statements_tb('total');
SQL
done_testing();
