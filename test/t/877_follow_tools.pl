# Rules follow their tables through what real tools do: pg_restore, pg_repack, Rails, Django and Prisma.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use MlcKeys;
use PostgreSQL::Test::Utils;
use Test::More;

my $t = MlcKeys->new('tools', drops => 1, conf => "mlcache.delete_delays = ''");
my $node = $t->node;
my $dump = $node->basedir . '/dump';
my $attach = <<'SQL';
SELECT mlcache.attach('product', 'own:{id}', action => 'delete');
SELECT mlcache.attach('product', 'p:{id}', loader => 'SELECT price FROM product WHERE id = $1', filter => 'price > 0');
SQL

local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($node->host, $node->port, 'postgres');
local $ENV{PGOPTIONS} = '-c client_min_messages=error';

sub succeeds
{
	my (@command) = @_;
	my ($out, $err);

	return IPC::Run::run(\@command, '>', \$out, '2>', \$err) || diag("@command: $err") && 0;
}

sub has { return IPC::Run::run([ 'sh', '-c', "$_[0] 2>/dev/null" ]) }

# Runs the tool.  Then each rule is there once, and a change reaches the keys.
sub survives
{
	my ($name, @command) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	ok(succeeds(@command), "$name succeeds");
	$t->wait_armed;
	$t->apply('GRANT USAGE ON SCHEMA public TO app; INSERT INTO product VALUES (1, 5) ON CONFLICT (id) DO UPDATE SET price = 5');
	my $before = $t->sql("SELECT mlcache.get('p:1')");

	$t->put('own:1');
	$t->apply('UPDATE product SET price = 7');
	return is($before . $t->present('own:1') . $t->sql(<<'SQL'), '57|own:{id} p:{id}|0', '...and the rules work');
SELECT mlcache.get('p:1'), (SELECT string_agg(key, ' ' ORDER BY key) FROM mlcache.rules WHERE relation = 'product'::regclass),
	(SELECT count(*) FROM mlcache.health() WHERE finding ~ '^rule (lost|drifted|not bound)')
SQL
}

$t->sql(<<"SQL");
CREATE ROLE app;
CREATE SCHEMA side; CREATE TABLE side.keep (n int PRIMARY KEY); SELECT mlcache.attach('side.keep', 'keep:{n}');
CREATE TABLE product (id int PRIMARY KEY, price int); INSERT INTO product VALUES (1, 1);
ALTER TABLE product OWNER TO app;
$attach
SQL
$t->wait_armed;

# ---------- restores ----------

succeeds('pg_dump', '-Fc', '-t', 'product', '-f', $dump) or die;
survives("pg_restore --clean @$_ of one table", 'pg_restore', '--clean', @$_, '-d', 'postgres', $dump) for [], ['--single-transaction'];

# The rules have other ids than in the dump, and follow to the table before their rows come.
$t->sql("SELECT mlcache.detach('product'); $attach");
succeeds('pg_dump', '-Fc', '-f', $dump) or die;
succeeds('pg_dump', '-n', 'public', '-n', 'mlcache', '-e', 'mlcache', '-f', "$dump.sql") or die;
for my $change ('', "SELECT mlcache.detach('product'); $attach")
{
	$t->sql("$change SELECT mlcache.alter_rule('product', 'p:{id}', ttl => '1 h'); DROP SCHEMA public CASCADE");
	survives('a restore into the dropped schema', 'psql', '-Xq', '-f', "$dump.sql");
	is($t->sql("SELECT ttl FROM mlcache.rules WHERE key = 'p:{id}'"), '', '...as the dump has them');
}

survives("pg_restore --clean @$_ of the database", 'pg_restore', '--clean', '--if-exists', @$_, '-d', 'postgres', $dump) for [], ['--single-transaction'];
$t->sql("SELECT mlcache.detach('product'); ALTER TABLE product OWNER TO CURRENT_USER; $attach");

# ---------- migration tools ----------

SKIP:
{
	skip 'pg_repack is not installed', 2 unless $t->sql("SELECT count(*) FROM pg_available_extensions WHERE name = 'pg_repack'");
	$t->sql('CREATE EXTENSION pg_repack');
	survives('pg_repack', 'pg_repack', '-d', 'postgres', '-t', 'product');
}

SKIP:
{
	skip 'Active Record is not installed', 2 unless has('ruby -e \'gem "activerecord"; gem "pg"\'');
	survives('Rails', 'ruby', '-e', <<'RUBY');
require "active_record"
ActiveRecord::Base.establish_connection(adapter: "postgresql", database: "postgres")
ActiveRecord::Schema.define do
  create_table(:product, force: :cascade) { |t| t.integer :price }
  create_table(:product_new) { |t| t.integer :price }
  transaction { rename_table :product, :product_old; rename_table :product_new, :product }
  drop_table :product_old
end
RUBY
}

SKIP:
{
	skip 'Django is not installed', 2 unless has('/usr/bin/python3 -c "import django, psycopg2"');
	survives('Django', '/usr/bin/python3', '-c', <<'PYTHON');
import django
from django.conf import settings
from django.db import connection, migrations, models
from django.db.migrations.state import ProjectState

settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres"}})
django.setup()
migration = migrations.Migration("rebuild", "shop")
fields = [("id", models.BigAutoField(primary_key=True)), ("price", models.IntegerField())]
migration.operations = [
    migrations.CreateModel("Copy", fields, {"db_table": "product_new"}),
    migrations.RunSQL("INSERT INTO product_new TABLE product; DROP TABLE product CASCADE"),
    migrations.AlterModelTable("Copy", "product"),
]
with connection.schema_editor() as editor:
    migration.apply(ProjectState(), editor)
PYTHON
}

# Prisma sends a migration as one string.  "migrate reset" drops the schema first.
my $prisma = 'CREATE TABLE "product" ("id" SERIAL NOT NULL, "price" INTEGER NOT NULL, CONSTRAINT "Product_pkey" PRIMARY KEY ("id"));';

survives("Prisma's DropTable and CreateTable", 'psql', '-Xc', qq{DROP TABLE "product"; $prisma});
survives("Prisma's reset", 'psql', '-Xv', 'ON_ERROR_STOP=1', map { ('-c', $_) } 'DROP SCHEMA "public" CASCADE', 'CREATE SCHEMA "public"', $prisma, $attach);

$t->stop;

done_testing();
