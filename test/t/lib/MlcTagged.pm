# MlcTagged.pm
#	  An application whose cache has tags, with its worker, set up as docs/tags.md says.
#	  The applications' programs are in test/t/tags.
package MlcTagged;

use strict;
use warnings;
use Carp qw(croak);
use File::Basename qw(dirname);
use File::Path qw(make_path);
use IPC::Run;
use JSON::PP;
use PostgreSQL::Test::Utils;

my $top = dirname(__FILE__) . '/../../..';
my @started;

# A test that dies leaves no worker or visitor running.
END
{
	local $? = $?;
	$_->kill_kill(grace => 0) for grep { $_->pumpable } @started;
}

# The guide's blocks of one language, with this port for Redis.
sub guide
{
	my ($language, $port) = @_;

	return map { s/:6379\b/:$port/gr } slurp_file("$top/docs/tags.md") =~ /^```$language\n(.*?)^```$/msg;
}

# The application keeps its cache in the Redis database of this number.
sub new
{
	my ($class, $name, $port, $database) = @_;
	my $self = bless { name => $name, port => $port, database => $database, dir => PostgreSQL::Test::Utils::tempdir() }, $class;

	$self->{cache_url} = "redis://127.0.0.1:$port/$database";
	$self->put_file('worker.log', '');
	return $self;
}

# The guide's events are in the database 2.
sub of_each_kind
{
	my ($class, $port) = @_;

	return ($class->new('laravel', $port, 1)->laravel,
		$class->new('symfony-sets', $port, 3)->symfony('cache.adapter.redis_tag_aware'),
		$class->new('symfony-versions', $port, 4)->symfony('cache.adapter.redis'),
		$class->new('node', $port, 5)->node);
}

sub name { my ($self) = @_; return $self->{name} }

sub database { my ($self) = @_; return $self->{database} }

sub put_file
{
	my ($self, $path, $text) = @_;

	make_path(dirname("$self->{dir}/$path"));
	unlink "$self->{dir}/$path";
	append_to_file("$self->{dir}/$path", $text);
	return;
}

sub copy_files
{
	my ($self, %sources) = @_;

	$self->put_file($_, slurp_file("$top/$sources{$_}")) for keys %sources;
	return;
}

# The guide's command that begins so, with this application's name for the worker.
sub take_command
{
	my ($self, @program) = @_;
	my ($line) = grep { /^@program / } guide('sh', $self->{port});

	$self->{program} = \@program;
	$self->{worker_command} = [ split ' ', $line =~ s/\bshop$/$self->{name}/r ];
	return $self;
}

sub laravel
{
	my ($self) = @_;
	my ($connection) = guide('php', $self->{port});

	$self->copy_files(artisan => 'test/t/tags/artisan.php', 'pages.php' => 'test/t/tags/pages.php',
		'app/Console/Commands/MlcacheTags.php' => 'contrib/tags/MlcacheTags.php',
		'app/Cache/MlcacheTagWorker.php' => 'contrib/tags/MlcacheTagWorker.php');
	$self->put_file('composer.json', '{"autoload": {"psr-4": {"App\\\\": "app/"}}}');
	make_path("$self->{dir}/bootstrap/cache");
	$self->put_file('config/app.php', <<'PHP');
<?php return ['timezone' => 'UTC', 'providers' => [Illuminate\Cache\CacheServiceProvider::class,
    Illuminate\Filesystem\FilesystemServiceProvider::class, Illuminate\Redis\RedisServiceProvider::class]];
PHP
	$self->put_file('config/logging.php', "<?php return ['default' => 'log', 'channels' => ['log' => ['driver' => 'errorlog']]];");
	$self->put_file('config/cache.php', <<'PHP');
<?php return ['default' => 'redis', 'prefix' => 'shop[1]_cache', 'stores' => [
    'redis' => ['driver' => 'redis', 'connection' => 'cache'],
    'file' => ['driver' => 'file', 'path' => __DIR__ . '/../files']]];
PHP
	$self->put_file('config/database.php', <<"PHP");
<?php return ['redis' => ['client' => 'phpredis', 'options' => ['prefix' => 'laravel_database_'],
    'cache' => ['url' => '$self->{cache_url}'], $connection]];
PHP
	return $self->take_command('php', 'artisan');
}

sub symfony
{
	my ($self, $adapter) = @_;
	my ($service) = guide('yaml', $self->{port});

	$self->copy_files('bin/console.php' => 'test/t/tags/console.php', 'pages.php' => 'test/t/tags/pages.php',
		'src/Command/MlcacheTagsCommand.php' => 'contrib/tags/MlcacheTagsCommand.php',
		'src/Cache/MlcacheTagWorker.php' => 'contrib/tags/MlcacheTagWorker.php');
	$self->put_file('bin/console', "<?php require __DIR__ . '/console.php';");	# Symfony wants its kernel in a .php file.
	$self->put_file('composer.json', '{}');
	$self->put_file('assertions.ini', 'zend.assertions = 1');	# as without a php.ini.  Symfony then checks the names of tags.
	$self->put_file('config/bundles.php', "<?php return [Symfony\\Bundle\\FrameworkBundle\\FrameworkBundle::class => ['all' => true]];");
	$self->put_file('config/packages/cache.yaml', <<"YAML");
framework:
    cache:
        pools:
            shop.cache: {adapter: $adapter, provider: '$self->{cache_url}', tags: true, public: true}
YAML
	$self->put_file('config/services.yaml', <<"YAML" . $service);
services:
    _defaults: {autowire: true, autoconfigure: true}
    App\\:
        resource: '../src/'
YAML
	return $self->take_command('php', 'bin/console');
}

sub node
{
	my ($self) = @_;
	my ($worker) = guide('js', $self->{port});
	my $options = 'delays: process.argv[2]?.match(/[0-9]+/g).map(Number), prefix: process.argv[3]';

	$self->copy_files('pages.js' => 'test/t/tags/pages.js', 'my_cache.js' => 'test/t/tags/my_cache.js',
		'mlcache_tags.js' => 'contrib/tags/mlcache_tags.js');
	$self->put_file('worker.js', $worker =~ s/'shop', \{/'$self->{name}', { $options,/r);
	system_or_bail('mkdir', "$self->{dir}/node_modules");
	system_or_bail('cp', '-r', "$top/clients/node", "$self->{dir}/node_modules/mlcache");
	@$self{qw(program worker_command)} = ([qw(node pages.js)], [qw(node worker.js)]);
	return $self;
}

sub start
{
	my ($self, $command, @redirections) = @_;
	local @ENV{qw(CACHE_URL PHP_INI_SCAN_DIR)} = ($self->{cache_url}, ":$self->{dir}");

	push @started, IPC::Run::start($command, '<', '/dev/null', @redirections, init => sub { chdir $self->{dir} or croak "chdir: $!" });
	return $started[-1];
}

# Runs the application once.  test/t/tags/pages.js has the modes, and what the result holds.
sub pages
{
	my ($self, $mode) = @_;
	my ($out, $err) = ('', '');

	$self->start([ @{ $self->{program} }, 'pages', $mode ], '>', \$out, '2>', \$err)->finish or croak "$self->{name}: $out $err";
	return decode_json($out);
}

# Returns a harness that reads pages until it is killed.
sub browse
{
	my ($self) = @_;

	return $self->start([ @{ $self->{program} }, 'pages', 'browse' ]);
}

sub start_worker
{
	my ($self, @options) = @_;

	$self->{worker} = $self->start([ @{ $self->{worker_command} }, @options ], '>>', "$self->{dir}/worker.log", '2>&1');
	return;
}

sub signal_worker { my ($self, $signal) = @_; return $self->{worker}->signal($signal) }

sub is_worker_running { my ($self) = @_; return $self->{worker}->pumpable }

# Has the worker stored the stream's end?  It does that when all its work is done.
sub has_finished
{
	my ($self, $redis) = @_;
	my %stream = @{ $redis->command('XINFO', 'STREAM', 'mlc:events') };

	$self->is_worker_running or croak "$self->{name} has ended: " . $self->worker_log;
	return ($redis->command('GET', "mlc:worker:$self->{name}:position") // '') eq $stream{'last-generated-id'};
}

# Returns its exit status.
sub kill_worker
{
	my ($self) = @_;
	my $worker = delete $self->{worker};

	$worker->signal('KILL') if $worker->pumpable;
	$worker->finish;
	return $worker->result;
}

sub worker_log { my ($self) = @_; return slurp_file("$self->{dir}/worker.log") }

# How often the worker has cleared the cache since the last call.
sub new_clears
{
	my ($self) = @_;
	my $before = $self->{clears} // 0;

	$self->{clears} = () = $self->worker_log =~ /^The cache was cleared/mg;
	return $self->{clears} - $before;
}

1;
