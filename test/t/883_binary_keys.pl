# Purges delete keys with zero bytes, but not the sets in which frameworks list the entries of a tag.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my @values = ("search/\0", "search/a\0b", "search/\0\xc3\xa9\xff", "search/\0}", "search/\1");
my @cached_sets = ('search/ids', "search/\1ids");
my @tag_sets = ("search/\0tags\0book", "search/\1tags\1book");
my @foreign = ("search\0/a", "book:1\0lock");

for my $options ([], [ cluster => {} ])
{
	my $name = @$options ? 'cluster' : 'single';
	my $t = MlcKeys->new($name, drops => 1, conf => "mlcache.delete_delays = ''", @$options);
	my $fill = sub {
		$t->put(@values, @foreign);
		$t->redis->command('SADD', $_, 1) for @cached_sets, @tag_sets;
	};
	my $left = sub { $t->present(@values, @cached_sets, @tag_sets, @foreign) };
	my $spared = join ',', @tag_sets, @foreign;

	$t->apply(<<'SQL');
SET client_min_messages = error;
CREATE TABLE book (id int PRIMARY KEY);
SET mlcache.confirm_template = 'search/{rest}';
SELECT mlcache.attach('book', 'book:{id}', action => 'delete');
SELECT mlcache.attach_query('search/{rest}', 'SELECT {rest}::text FROM book', 'delete')
SQL
	for my $sql ('INSERT INTO book VALUES (2)', "SELECT mlcache.invalidate_pattern('*')", 'TRUNCATE book')
	{
		$fill->();
		$t->apply($sql);
		is($left->(), $spared, "$name: $sql");
	}

	$t->delays('10min');
	$t->apply('INSERT INTO book VALUES (3)');
	$fill->();
	$t->delays('1ms');
	$t->is_soon($left, $spared, "$name: a repeated purge");
	$t->delays('');
	$t->quiesce;

	$fill->();
	$t->sql('SET client_min_messages = error; DROP EXTENSION mlcache CASCADE');
	$t->is_soon($left, $spared, "$name: the purge of a whole server");
	$t->stop;
}

done_testing();
