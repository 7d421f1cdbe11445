# The migrations of docs/run/deploy.md, and the hooks that 1.9 had there, also for files saved on Windows.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use Encode qw(decode encode);
use File::Basename qw(dirname);
use File::Path qw(make_path);
use IPC::Run;
use MlcKeys;
use PostgreSQL::Test::Utils;
use Test::More;

my $t = MlcKeys->new('deploy_tools');
my $guide = slurp_file("$FindBin::RealBin/../../docs/run/deploy.md");
my $hooks = slurp_file("$FindBin::RealBin/deploys/hooks_of_1_9.md");
my $dir = PostgreSQL::Test::Utils::tempdir_short();
my $table = 'CREATE TABLE fare (id int PRIMARY KEY, price int)';
my @django = ($ENV{MLC_PYTHON} // '/usr/bin/python3', qw(-m django migrate --settings settings));
my ($rules) = $guide =~ /2.json <<'END'\n(.*?)^END/ms;
my $rules_file;    # where the tools look for it
my $output;    # of the last tool

sub save
{
	my ($name, $text) = @_;

	make_path(dirname("$dir/$name"));
	unlink "$dir/$name";
	return append_to_file("$dir/$name", $text);
}

# The rules afterwards, or what the command has said if it fails.
sub run_tool
{
	my ($command, $file) = @_;

	save($rules_file, $file);
	{
		local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE)} = ($t->node->host, $t->node->port, 'app', 'postgres');
		IPC::Run::run($command, '<', \undef, '>&', \$output, init => sub { chdir $dir }) or return $output;
	}
	return $t->sql("SELECT string_agg(concat(key, ' ', xmin), ' ' ORDER BY id) FROM mlcache.rule WHERE id IN (SELECT id FROM mlcache.rules)");
}

save('deploy.sql', $guide =~ /deploy.sql <<'END'\n(.*?)^END/ms);

save('config/database.yml', "production: {adapter: postgresql, database: postgres}\n");
save('config/environment.rb', "Rails.application.initialize!\n");
save('db/migrate/1_fares.rb', "class Fares < ActiveRecord::Migration[6.1]\n def up() execute('$table') end\nend\n");
save('Rakefile', <<'RUBY');
ENV["RAILS_ENV"] = "production"
require "logger"
require "rails"
require "active_record/railtie"
class Shop < Rails::Application
  config.root = __dir__
  config.eager_load = false
  config.secret_key_base = "test"
end
Rails.application.load_tasks
RUBY

save("shop/$_.py", '') for qw(__init__ models migrations/__init__);
save('shop/migrations/0001_initial.py',
	"from django.db import migrations\nclass Migration(migrations.Migration):\n operations = [migrations.RunSQL('$table')]\n");
save('settings.py', <<'PYTHON');
from pathlib import Path
BASE_DIR = Path(__file__).parent
SECRET_KEY = "test"
INSTALLED_APPS = ["shop"]
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres"}}
PYTHON

$t->sql('CREATE ROLE app LOGIN; GRANT CREATE ON SCHEMA public TO app; GRANT USAGE ON FOREIGN SERVER redis TO app');

symlink $ENV{NODE_PATH}, "$dir/node_modules" or die "no Node modules: $!";
save('knexfile.js', "module.exports = { client: 'pg', connection: {} };\n");
save('migrations/1_fares.js', "exports.up = (knex) => knex.raw('$table');\nexports.down = () => {};\n");

# Characters that a tool might take for its own.
$rules =~ s/priced:/pric\xc3\xa9d's%s?:/;
my $attached = qr/^fare:\{id\} \d+ pric\xc3\xa9d's%s\?:\{p\} \d+ shop:fare\/\{id\} \d+$/;
my $clean_up = "SELECT mlcache.apply_rules('[]', prune => true); DROP TABLE IF EXISTS fare, schema_migrations, django_migrations";

# ---------- the guide's migrations ----------

my @knex = qw(node node_modules/knex/bin/cli.js);
my @psql = (qw(psql -X -c), $table =~ s/TABLE/TABLE IF NOT EXISTS/r, qw(-f deploy.sql -v));
my %migrations = (ruby => 'db/migrate/2_deploy_rules2.rb', python => 'shop/migrations/0002_rules.py', js => 'migrations/2_rules.js');

$rules_file = 'rules/2.json';
save('rules/1.json', '[{"relation": "fare", "key": "before:{id}"}]');
save($migrations{$_}, $guide =~ /^```$_\n(.*?)^```/ms) for keys %migrations;
for ([ psql => [ @psql, 'file=rules/2.json' ], [ @psql, 'file=rules/1.json' ] ],
	[ Rails => [qw(rake db:migrate)], [qw(rake db:rollback)] ],
	[ Django => \@django, [ @django, qw(shop 0001) ] ],
	[ Knex => [ @knex, 'migrate:latest' ], [ @knex, 'migrate:down' ] ])
{
	my ($tool, $up, $down) = @$_;

	like(run_tool($up, $rules =~ s/5 min/soon/r), qr/entry 1.*field "ttl"/, "$tool fails on a bad file");
	my $first = run_tool($up, "\xef\xbb\xbf" . $rules =~ s/\n/\r\n/gr);

	like($first, $attached, '...and deploys the mended one, with a BOM and CRLF');
	is(run_tool($up, '[]'), $first, '...but only once') if $tool ne 'psql';
	like(run_tool($down, $rules), qr/^before:\{id\} \d+$/, '...going down leaves the rules of the file before');
	like(run_tool($up, $rules), $attached, '...and going up again prunes those');
	$t->sql($clean_up);
}

$t->sql("SET ROLE app; $table");
my ($flyway_up, $flyway_down) = $guide =~ /^```sql\n(CALL .*?)^```/msg;

like(run_tool([ qw(psql -X -c), $flyway_up ], ''), qr/^fare:\{id\} \d+$/, "Flyway's script attaches");
is(run_tool([ qw(psql -X -c), $flyway_down ], ''), '', '...and the other one detaches');

my ($export) = $guide =~ /`(psql [^`]*export_rules[^`]*)`/;

run_tool([ @psql, 'file=rules/2.json' ], $rules);
run_tool([ 'sh', '-c', $export ], '');
$t->sql("SELECT mlcache.apply_rules('[]', prune => true)");
like(run_tool([ @psql, 'file=rules/1.json' ], ''), $attached, 'the exported file can be deployed');

my ($dump) = $guide =~ /^(pg_dump .*) shop/m;
my ($schema) = run_command([ 'sh', '-c', qq{$dump "\$0"}, $t->node->connstr('postgres') ]);
like($schema, qr/CREATE TABLE public.fare/, 'the dump for CI has the table');
unlike($schema, qr/CREATE VIEW/, '...and no view that would hinder its migrations');

# ---------- the hooks of 1.9 ----------

$t->sql($clean_up);
unlink map { "$dir/$_" } values %migrations;
$rules_file = 'rules.json';
save('lib/tasks/mlcache.rake', $hooks =~ /^```ruby\n(.*?)^```/ms);
save('db/migrate/3_later.rb', "class Later < ActiveRecord::Migration[6.1]\nend\n");
save('shop/management/__init__.py', $hooks =~ /^```python\n(.*?)^```/ms);

# A migration that the code lacks: the latest, one of another branch or app, and one that was deleted long ago.
my %histories = (
	Rails => [
		'INSERT INTO schema_migrations VALUES (4)',
		"UPDATE schema_migrations SET version = 2 WHERE version = '4'",
		"UPDATE schema_migrations SET version = 0 WHERE version = '2'"
	],
	Django => [
		"INSERT INTO django_migrations (app, name, applied) VALUES ('shop', '2', now())",
		"UPDATE django_migrations SET app = 'blog' WHERE name = '2'",
		"UPDATE django_migrations SET id = 0 WHERE name = '2'"
	]);
my $advice = qr/only new keys.*psql -f deploy\.sql/s;

for ([ Rails => qw(rake db:migrate) ], [ 'Rails with db:prepare' => qw(rake db:prepare) ], [ Django => @django ])
{
	my ($tool, @command) = @$_;
	my $first = run_tool(\@command, $rules);

	like($first, $attached, "the hook for $tool migrates and attaches");
	is(run_tool(\@command, "\xef\xbb\xbf" . $rules =~ s/\n/\r\n/gr), $first, '...changes nothing for a BOM and CRLF');
	like(run_tool(\@command, $rules =~ s/5 min/soon/r), qr/entry 1.*field "ttl"/, '...and fails on a bad file');

	# Both tasks of Rails have the same hook.
	if ($tool !~ /prepare/)
	{
		my ($newer, $other, $deleted) = @{ $histories{$tool} };
		my $altered = $rules =~ s/5 min/6 min/r;
		my $added = ', {"relation": "fare", "key": "new:{id}"}, {"relation": "fare", "tag": "fares"}]';

		is(run_tool(\@command, '[]'), $first, '...never prunes');
		unlike($output, $advice, '...and has no advice while it knows all migrations');

		# An old container, or a release after a rollback.
		$t->sql($newer);
		like(run_tool(\@command, encode('UTF-16', decode('UTF-8', $altered =~ s/\]$/$added/r))),
			qr/^\Q$first\E new:\{id\} \d+ +\d+$/, '...adds only the new key and tag beside a migration that it lacks');
		like($output, $advice, '...and says how to deploy the rest');
		my $extended = run_tool(\@command, $rules =~ s/\{p\}/{price}/gr);
		like($extended, qr/^\Q$first\E/, '...takes no renamed parameter for a new key');
		$t->sql($other);
		is(run_tool(\@command, $altered), $extended, '...alters nothing beside an earlier timestamp or an unknown app');

		my $unfit = $rules =~ s/\]$/, {"relation": "fare", "key": "gone:{dropped}"}, {"relation": "fare", "key": "late:{id}"}]/r;
		like(run_tool(\@command, $unfit), qr/^\Q$extended\E late:\{id\} \d+$/, '...goes on after an entry whose column is gone');
		like($output, qr/column "dropped"/, '...and warns of it');

		$t->sql($deleted);
		run_tool(\@command, $altered);
		is($t->sql('SELECT max(ttl) FROM mlcache.rules'), '00:06:00', '...but is not stopped by an old one');

		# Without a migration, nothing tells whether the query is an older release's or a newer one's.
		my $turned = run_tool(\@command, '[{"key": "fare:{id}", "query": "SELECT price FROM fare WHERE id = {id}"}]');
		like(run_tool(\@command, $rules), qr/not in the file.*prune => true/s, '...fails if its key would show other rows');
		$t->sql($newer);
		is(run_tool(\@command, $rules), $turned, "...but starts beside a newer migration, and leaves that release's rule");
	}
	$t->sql("SELECT mlcache.apply_rules('[]', prune => true); DROP TABLE IF EXISTS fare, schema_migrations");
}

is(run_tool($_, $rules), '', "no rules without all migrations: @$_") for [qw(rake db:migrate VERSION=0)], [ @django, qw(shop zero --fake) ];

# A test database with MIGRATE set to False.  The signal is sent alone, since migrate creates its table before Django 4.1.
$t->sql("DROP TABLE django_migrations; SET ROLE app; $table");
append_to_file("$dir/settings.py", "MIGRATION_MODULES = {'shop': None}\n");
my $signal = 'import shop.management, django.core.management.sql as sql; sql.emit_post_migrate_signal(0, False, "default")';
like(run_tool([ $django[0], qw(-m django shell --settings settings -c), $signal ], $rules),
	qr/^fare:\{id\} \d+ pric/, 'Django attaches in a database without migrations');

$signal = "from django.db import transaction\nwith transaction.atomic(): $signal";
like(run_tool([ $django[0], qw(-m django shell --settings settings -c), $signal ], $rules =~ s/"fare:/"atomic:/r),
	qr/ atomic:\{id\} \d+$/, '...and inside a transaction');

$t->stop;
done_testing();
