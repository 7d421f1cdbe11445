# What a load reads below a function's SET clause is the same for all.  What outlives the clause is not.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcTest;
use Test::More;

my $t = MlcTest->new('set_clauses', no_tables => 1);

$t->sql(<<'SQL');
CREATE TABLE shop AS SELECT unnest('{north,south}'::text[]) AS tenant; SELECT mlcache.watch('shop');
CREATE DOMAIN own AS text CHECK (VALUE = current_setting('app.tenant'));
CREATE FUNCTION northern() RETURNS text LANGUAGE sql SET app.tenant = north
	AS $$ SELECT tenant FROM shop WHERE tenant = current_setting('app.tenant') $$;
CREATE FUNCTION checked() RETURNS text LANGUAGE sql SET app.tenant = north AS 'SELECT min(tenant)::own FROM shop';
CREATE FUNCTION opened(c refcursor) RETURNS void LANGUAGE plpgsql SET app.tenant = north
	AS $$ BEGIN OPEN c FOR SELECT tenant FROM shop WHERE tenant = current_setting('app.tenant'); END $$;
CREATE FUNCTION fetched(c refcursor, OUT tenant text) LANGUAGE plpgsql
	AS 'BEGIN PERFORM opened(c); FETCH c INTO tenant; CLOSE c; END';
SQL
$t->quiesce;

sub recorded
{
	my ($statements) = @_;

	return $t->sql("SET app.tenant = south; BEGIN; SELECT mlcache.begin_recording('page') AS key \\gset\n"
		. "$statements; SELECT fill FROM mlcache.end_recording(:'key'); COMMIT") =~ s/\s+/ /gr;
}

is(recorded('SELECT northern()'), 'north t', 'a setting that the function sets needs no scope');
is(recorded("SELECT fetched('c')"), 'south f', 'a cursor that is fetched outside it does');
is(recorded('SELECT checked(); SELECT max(tenant)::own FROM shop'), 'north south f', 'and so does a domain');
$t->stop;
done_testing();
