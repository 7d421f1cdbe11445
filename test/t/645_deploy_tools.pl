# The migrations of docs/run/deploy.md, also for files saved on Windows.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use File::Basename qw(dirname);
use File::Path qw(make_path);
use IPC::Run;
use MlcKeys;
use PostgreSQL::Test::Utils;
use Test::More;

my $t = MlcKeys->new('deploy_tools');
my $guide = slurp_file("$FindBin::RealBin/../../docs/run/deploy.md");
my $dir = PostgreSQL::Test::Utils::tempdir_short();
my $table = 'CREATE TABLE fare (id int PRIMARY KEY, price int)';
my @django = ($ENV{MLC_PYTHON} // '/usr/bin/python3', qw(-m django migrate --settings settings));
my ($rules) = $guide =~ /2.json <<'END'\n(.*?)^END/ms;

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
	my $output;

	save('rules/2.json', $file);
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

my @knex = qw(node node_modules/knex/bin/cli.js);
my @psql = (qw(psql -X -c), $table =~ s/TABLE/TABLE IF NOT EXISTS/r, qw(-f deploy.sql -v));
my %migrations = (ruby => 'db/migrate/2_deploy_rules2.rb', python => 'shop/migrations/0002_rules.py', js => 'migrations/2_rules.js');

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

$t->stop;
done_testing();
