# A row that gives only a part of a key deletes the keys with that part.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use Test::More;

my $t = MlcKeys->new('parts', conf => "mlcache.delete_delays = ''\nmlcache.relay_work_mem = 1MB");
my @keys = qw(p:a*:en p:a*:x:y p:ab:en p:a:b:en p:a:en p:lock);

sub survivors
{
	my ($sql) = @_;

	$t->put(@keys);
	$t->apply($sql);
	return $t->present(@keys);
}

$t->sql(<<'SQL');
CREATE TABLE product (id int PRIMARY KEY, slug text, n int);
CREATE TABLE image (product_id int);
CREATE TABLE locale (code text PRIMARY KEY);
INSERT INTO product VALUES (1, 'a*', 0), (2, 'ab', 0), (3, 'a:b', 0), (4, NULL, 0)
SQL
like($t->messages(<<'SQL'), qr/\A[^\n]*each change of "product", "locale", "image" takes a scan of Redis(?!.*WARNING).*list them/s, 'one warning names all tables, and recommends a list');
SET mlcache.confirm_template = 'p:{s}:{l}';
SELECT mlcache.attach_query('p:{s}:{l}', 'SELECT p.*, (SELECT count(*) FROM image WHERE product_id = p.id)
	FROM product p, locale WHERE slug = {s} AND code = {l}', 'delete')
SQL
$t->apply("SELECT mlcache.invalidate('fence')");
is($t->sql('SELECT DISTINCT reach FROM mlcache.document_sources'), 'part', 'the reach');
is(survivors('UPDATE product SET n = 1 WHERE id IN (1, 4)'), 'p:ab:en,p:a:b:en,p:a:en,p:lock', 'a value is no glob');
is(survivors('INSERT INTO image VALUES (3)'), 'p:a*:en,p:a*:x:y,p:ab:en,p:a:en,p:lock',
	'a join finds the part, in any reading of the key');
is(survivors("BEGIN; INSERT INTO locale VALUES ('y'); UPDATE product SET slug = 'a' WHERE id = 2; COMMIT"),
	'p:a*:en,p:lock', 'one pass serves old and new values of different parts');
is(survivors('BEGIN; INSERT INTO image VALUES (1); TRUNCATE locale; COMMIT'), 'p:lock', 'parts do not narrow a purge');

# Has the relay left a change to a pass?
sub change_without_pass
{
	my ($id) = @_;
	my $before = $t->redis->command('FCALL', 'mlc_voids', 0, $t->ns);

	$t->sql("UPDATE product SET n = n + 1 WHERE id = $id");
	return $t->wait_for('its floor', sub { "@{ $t->redis->command('FCALL', 'mlc_voids', 0, $t->ns) }" ne "@$before" });
}

$t->put(@keys);
$t->set_relay_fault('void-lift=skip');
change_without_pass(1);
$t->wait_for('the scan', sub { $t->present('p:a*:en') eq '' });
change_without_pass(3);
$t->set_relay_fault;
$t->is_soon(sub { $t->present(@keys) }, 'p:ab:en,p:a:en,p:lock', 'a value that comes during a pass gets the next');
$t->apply("SELECT mlcache.invalidate('fence')");

$t->put(@keys);
$t->set_relay_fault('void-step=skip');
change_without_pass(1);
$t->sql("SELECT pg_terminate_backend(@{[ $t->running_relay ]}, $MlcWait::PATIENCE * 1000)");
$t->clear_fault;
$t->is_soon(sub { $t->present(@keys) }, 'p:lock', 'a new relay has lost the parts, and takes all keys');

$t->delays('10min');
$t->apply('INSERT INTO image VALUES (1)');
$t->put(@keys);
$t->delays('1ms');
$t->quiesce;
is($t->present(@keys), 'p:ab:en,p:a:b:en,p:a:en,p:lock', 'the repetition has the same parts');
is(survivors('INSERT INTO locale SELECT generate_series(1, 20000)'), 'p:lock', 'too many parts become a purge');

$t->stop;

done_testing();
