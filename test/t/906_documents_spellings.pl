# A change finds the documents whose keys are a char(n) or a numeric, and no spelling stays stale.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('documents_spellings', conf => "mlcache.delete_delays = ''\nmlcache.audit_rate = 0");
my $join = 'SELECT b.n + sum(r.n) FROM book b JOIN review r ON r.book = b.id WHERE b.id = {id} GROUP BY b.n';
my $twice = 'SELECT n + (SELECT sum(n) FROM review WHERE book = {id}) FROM book WHERE id = {id}';
my $grouped = 'SELECT b.n + r.n FROM book b JOIN (SELECT book, sum(n) n FROM review GROUP BY 1) r ON r.book = b.id WHERE b.id = {id}';

$t->sql('CREATE DOMAIN code AS char(3); CREATE DOMAIN amount AS numeric(9, 2)');

# Makes two books with a review each, and attaches the query.  Returns the reaches.
sub attach
{
	my ($id, $book, $query, $options) = @_;

	$t->sql(<<"SQL");
SELECT mlcache.detach_query(key) FROM mlcache.documents;
DROP TABLE IF EXISTS book, review;
CREATE TABLE book (id $id PRIMARY KEY, n int);
CREATE TABLE review (book $book, n int);
INSERT INTO book VALUES ('7', 1), ('8', 2);
INSERT INTO review VALUES ('7', 1), ('8', 2);
SQL
	my $reaches = $t->sql("SET mlcache.confirm_template = 'k:{id}'; SELECT string_agg(reach, ', ' ORDER BY relation::text)"
		  . " FROM mlcache.attach_query('k:{id}', '$query', shape => 'value', $options)");

	$t->wait_armed;
	$t->quiesce;
	return $reaches;
}

sub get { return $t->sql("SELECT concat_ws(' ', " . join(', ', map { "mlcache.get('$_')" } @_) . ')') }

# The types of the two columns, the query, its reaches, and the spellings of an application's keys.
for my $case (
	[ 'char(3)', 'code', $join, 'column, column', '', '  ' ],
	[ 'char(3)', 'char(5)', $join, 'column, query', '', '  ' ],
	[ 'char(3)', 'varchar', $join, 'column, query', '', '  ' ],
	[ 'bpchar', 'bpchar', $join, 'column, query', '' ],
	[ 'char(3)', 'char(3)', $grouped, 'column, column', '', '  ' ],
	[ 'numeric(9)', 'int', $join, 'column, query', '', '.0' ],
	[ 'numeric(9)', 'numeric(12)', $twice, 'column, column', '', '.0' ],
	[ 'amount', 'int', $join, 'column, query', '', '.0', '.00' ],
	[ 'numeric', 'numeric(9, 2)', $join, 'column, query', '', '.0' ])
{
	my ($id, $book, $query, $reaches, @ends) = @$case;
	my @others = map { "k:8$_" } @ends;
	my @keys = ((map { "k:7$_" } @ends), @others);

	is(attach($id, $book, $query, "action => 'delete'"), $reaches, "delete: $id and $book");
	for my $table (qw(book review))
	{
		$t->put(@keys);
		$t->apply("UPDATE $table SET n = 3 WHERE n = 1");
		is($t->present(@keys), join(',', @others), "...a change of $table deletes its own keys");
	}
}

# A row that gives only a part of the key finds that part in each spelling.
$t->apply(<<'SQL');
CREATE TABLE shelf (code char(3), size numeric(5, 2));
INSERT INTO shelf VALUES ('a', 10), ('b', 10), ('a', 1);
SET mlcache.confirm_template = 'shelf:{code}:{size}:{page}';
SELECT mlcache.attach_query('shelf:{code}:{size}:{page}', 'SELECT FROM shelf WHERE code = {code} AND size = {size} OFFSET {page}',
	action => 'delete');
SQL
$t->quiesce;
my @pages = map { "shelf:$_:0" } 'a:10', 'a  :10.00', 'a:10.0', 'b:10', 'a:1';

$t->put(@pages);
$t->apply("DELETE FROM shelf WHERE code = 'a' AND size = 10");
$t->quiesce;
is($t->present(@pages), 'shelf:b:10:0,shelf:a:1:0', 'a part of a key');

# mlcache itself stores any spelling of a key, so read sets find them.
for my $case ([ 'char(3)', '', '%20%20' ], [ 'amount', '', '.0', '.00' ])
{
	my ($type, @ends) = @$case;
	my @keys = map { "k:7$_" } @ends;

	is(attach($type, $type, $join, "action => 'invalidate'"), 'read set, read set', "invalidate: $type");
	$t->is_soon(sub { get(@keys, 'k:8'); $t->present(@keys, 'k:8') }, join(',', @keys, 'k:8'), '...each spelling is cached');
	$t->apply('UPDATE review SET n = 4 WHERE n = 1');
	is($t->present(@keys, 'k:8'), 'k:8', '...and a change removes only its own');
}

for my $case (
	[ 'char(3)', 'char(5)', $twice, qr/has type character\(\d\), and can equal keys that are spelled differently/ ],
	[ 'int', 'numeric', 'SELECT n FROM review WHERE book = {id}', qr/has type numeric, and can equal/ ],
	[ 'float8', 'float8', $join, qr/has type double precision, and can equal/ ],
	[ 'numeric', 'numeric', $grouped, qr/its column of type numeric, .* outside a subquery that groups/ ])
{
	my ($id, $book, $query, $cause) = @$case;

	like(attach($id, $book, $query, "action => 'delete'"), qr/all$/, "$id and $book: no way back");
	like($t->messages("SELECT mlcache.alter_query('k:{id}', query => '$query ')"), $cause, '...and the warning says why');
}

$t->stop;
done_testing();
