# A publication of all tables does not cover the system catalogs, so the result cache misses none of them.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('subscriber', no_tables => 1, conf => 'max_worker_processes = 16');
my $primary = $t->new_node('primary', "shared_preload_libraries = ''");
my $product = 'CREATE TABLE product (id int PRIMARY KEY)';
my $note = 'CREATE TABLE note (id int PRIMARY KEY)';

$primary->start;
$primary->safe_psql('postgres', "$product; CREATE PUBLICATION cached FOR ALL TABLES");
$t->sql($product);
$t->sql("CREATE SUBSCRIPTION cached CONNECTION \$\$" . $primary->connstr('postgres') . '$$ PUBLICATION cached');
MlcWait::wait_for('the copy', sub { $t->sql("SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel") eq 't' });
$t->sql("$note; SELECT mlcache.cache_results()");
$primary->safe_psql('postgres', $note);
$t->is_soon("SELECT string_agg(subject, ', ') FROM mlcache.health() WHERE finding = 'table not replicated'",
	'public.note', 'health() names the one table that is published but not subscribed');

$primary->stop;
$t->stop;
done_testing();
