# A column of regrole or regdatabase prints a name, so a rename must leave no cache with the old one.
# A rename from another database is not noticed, so attach warns of such a column.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('renamed');

for my $kind (grep { $t->sql("SELECT to_regtype('reg$_')") } 'role', 'database')
{
	my $entry = "SELECT mlcache.get('$kind:1')::json ->> 'name'";
	my $result = "SELECT mlcache.query('SELECT name FROM ${kind}s')::json -> 0 ->> 'name'";

	$t->apply(<<"SQL");
CREATE $kind old_name;
CREATE TABLE ${kind}s (id int PRIMARY KEY, name reg$kind);
INSERT INTO ${kind}s VALUES (1, 'old_name');
SELECT mlcache.attach('${kind}s', '$kind:{id}'), mlcache.watch('${kind}s')
SQL
	$t->quiesce;
	$t->wait_for('a cached row', sub { $t->sql($entry) eq 'old_name' && $t->present("$kind:1") });
	is($t->sql($result), 'old_name', "a query prints the name of a $kind");
	$t->apply("ALTER $kind old_name RENAME TO new_name");
	is($t->sql($result), 'new_name', '...and the new name after a rename');
	is($t->sql($entry), 'new_name', '...and so does an entry');
}

$t->sql(<<'SQL');
CREATE DOMAIN member AS regrole;
CREATE TABLE report (id int PRIMARY KEY, title text, readers member[], kind regclass);
CREATE TABLE privilege (id int PRIMARY KEY, acl aclitem[])
SQL
for ([ "attach('report', 'r:{id}')", 1 ],
	[ "attach('report', 'r:{id}', action => 'delete')", 1 ],
	[ "attach('privilege', 'r:{id}')", 1 ],
	[ "attach('report', 'r:{id}', columns => '{title, kind}')", 0 ],
	[ "attach('report', tag => 'reports')", 0 ],
	[ "attach('report', 'r:{id}', loader => 'SELECT readers::text FROM report WHERE id = \$1')", 1 ],
	[ "attach('report', 'r:{id}', loader => 'SELECT title FROM report WHERE id = \$1')", 0 ],
	[ "attach_query('r:{id}', 'SELECT readers FROM report WHERE id = {id}')", 1 ],
	[ "attach_query('r:{id}', 'SELECT title, kind FROM report WHERE id = {id}')", 0 ])
{
	my ($call, $warnings) = @$_;
	my $said = $t->messages("BEGIN; SELECT mlcache.$call; ROLLBACK");

	like($said, $warnings ? qr/WARNING:  .*'r:\{id\}'.* the name of a role or database/s : qr/\A(?!.*(WARNING|ERROR))/s,
		$call . ($warnings ? ' warns' : ' does not warn'));
}

$t->stop;
done_testing();
