# MlcBusyDay.pm
#	  A database with every kind of cache (test/t/busy), a standby and nginx, whose writer never
#	  pauses.  run() takes it through the recipes of MlcRecipes, and judges it after each.
package MlcBusyDay;

use strict;
use warnings;
use parent 'MlcKeys';

use IPC::Run;
use JSON::PP;
use MlcFar;
use MlcRecipes;
use MlcSentinel;
use PostgreSQL::Test::Utils;
use Test::More;

my $TRIP = 10;					# ms
my $WINDOW = 60;				# s, the default of mlcache.redelivery_window
my @FOREIGN = qw(session:7 deleted:all page:7:lock);
my $FINDINGS = q{SELECT string_agg(finding || ': ' || subject, ', ') FROM mlcache.health()}
  . q{ WHERE severity IN ('warning', 'critical') AND finding !~ 'hit|slow way back'};
my @children;

# The layout is 'single', 'two servers', 'sentinel' or 'cluster'.
sub new
{
	my ($class, $layout) = @_;

	# The late repeat of one recipe's purge would be taken for a purge by a later recipe.
	my %options = (bare => 1, conf => "max_worker_processes = 24\nwal_keep_size = 256MB\nmlcache.delete_late_after = 0");

	$options{cluster} = {} if $layout eq 'cluster';
	$options{sentinel} = MlcSentinel->new('set')->start(2) if $layout eq 'sentinel';
	my $self = $class->SUPER::new('busy', %options);
	my %kind = (cluster => ", cluster 'true'", sentinel => ", sentinel 'mymaster'");

	@{$self}{qw(layout set)} = ($layout, $options{sentinel});
	$self->{url} = MlcFar->new($self->redis, $TRIP)->url if !$kind{$layout};
	$self->{ports} = { map { $_ => MlcRedis::free_port() } qw(nginx site) };
	$self->start_nginx;
	$self->{server_options} = "stream '10000'" . ($kind{$layout} // '');
	$self->create_servers;
	$self->use_redis($self->redis);
	$self->ask('install');
	$self->add_standby;
	$self->ask('start');
	return $self;
}

sub create_servers
{
	my ($self) = @_;

	$self->create_server($self->{server_options});
	$self->sql('CREATE SERVER web FOREIGN DATA WRAPPER mlcache'
		  . " OPTIONS (url 'http://127.0.0.1:$self->{ports}{nginx}/mlcache', kind 'nginx')");
	($self->{spare}) = $self->add_server('spare') if $self->{layout} eq 'two servers';
	return;
}

# Returns a new Redis, and its distant url.
sub new_redis
{
	my $redis = MlcRedis->new('another')->start;

	return ($redis, MlcFar->new($redis, $TRIP)->url);
}

sub add_server
{
	my ($self, $name) = @_;
	my ($redis, $url) = $self->new_redis;

	$self->sql("CREATE SERVER $name FOREIGN DATA WRAPPER mlcache OPTIONS (url '$url', stream '10000')");
	return ($redis, $url);
}

sub add_standby
{
	my ($self) = @_;

	$self->{standby} = $self->new_standby('standby' . ++$self->{standbys});
	return $self->use_redis($self->redis);
}

# As docs/http.md sets it up.
sub start_nginx
{
	my ($self) = @_;
	my $dir = PostgreSQL::Test::Utils::tempdir_short();
	my ($site) = slurp_file("$ENV{MLC_TOP}/docs/http.md") =~ /```nginx\n(.*?)```/s;
	my $paths = join '', map { "${_}_temp_path $dir/$_;" } qw(client_body proxy fastcgi uwsgi scgi);
	local $ENV{PATH} = "$ENV{PATH}:/usr/sbin";

	$site =~ s{/etc/nginx}{$ENV{MLC_TOP}/contrib/http};
	$site =~ s{/var/cache}{$dir};
	$site =~ s/:8000/:$self->{ports}{site}/;
	$site =~ s/listen 80/listen 127.0.0.1:$self->{ports}{nginx}/;
	append_to_file("$dir/conf", "include /etc/nginx/modules-enabled/*.conf; daemon off; pid $dir/pid;"
		  . " events {} http { access_log off; $paths $site }");
	push @children, $self->{nginx} = IPC::Run::start([ 'nginx', '-e', 'stderr', '-c', "$dir/conf" ]);
	return;
}

# Calls a method of the application.
sub ask
{
	my ($self, @words) = @_;
	local $ENV{PYTHONPATH} = "$ENV{MLC_TOP}/clients/python";

	@{$self}{qw(in out)} = (encode_json(\@words) . "\n", '');
	if (!$self->{application})
	{
		push @children, $self->{application} = IPC::Run::start(
			[ $ENV{MLC_PYTHON} // '/usr/bin/python3', "$ENV{MLC_TOP}/test/t/busy/application.py" ],
			'<', \$self->{in}, '>', \$self->{out});
	}
	$self->{application}->pump while $self->{out} !~ /\n/;
	return decode_json($self->{out})->[0];
}

# Points the application at a Redis, where it also keeps keys that are no copies.
sub use_redis
{
	my ($self, $redis, $url) = @_;

	$self->{redis} = $redis;
	$self->{url} = $url if $url;
	$self->put_foreign_keys if !$redis->{is_used}++;
	return $self->ask('connect', {
		%{ $self->{ports} },
		primary => $self->node->connstr('postgres'),
		standby => ($self->{standby} // $self->node)->connstr('postgres'),
		$self->{set} ? (sentinels => [ map { 0 + $_->{port} } $self->{set}->sentinels ]) : (),
		$self->{layout} eq 'cluster' ? (cluster => 0 + ($redis->masters)[0]{port}) : (redis => $redis->socket) });
}

sub put_foreign_keys
{
	my ($self) = @_;

	return $self->put(@FOREIGN);
}

sub configure
{
	my ($self, $name, $value) = @_;

	return $self->sql("ALTER SYSTEM SET mlcache.$name = $value; SELECT pg_reload_conf()");
}

# Until each table has been written twice more.
sub let_commit
{
	my ($self) = @_;
	my $goal = $self->ask('count_commits') + 32;

	return $self->wait_for('the writer', sub { $self->ask('count_commits') >= $goal });
}

sub faults
{
	my ($self) = @_;

	return JSON::PP->new->canonical->encode($self->ask('faults', $self->{row}));
}

# For a recipe that has stopped deliveries: makes copies stale, and expects a finding.
sub is_honest
{
	my ($self, $finding) = @_;

	$self->ask('change', $self->{row});
	like($self->faults, qr/stale/, "$self->{recipe}: something is stale meanwhile");
	return $self->ok_soon(sub { $self->sql($FINDINGS) =~ $finding }, "$self->{recipe}: and health() says so");
}

# The slot stays a window behind, so it is judged for the recipes that are older than that.
# Each relay begins the window anew.
sub releases_wal
{
	my ($self, $window) = @_;

	return if !$self->sql("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'mlcache relay'"
		  . " AND backend_start < now() - interval '$window s'") && $window > 0;
	while (@{ $self->{ends} } && $self->{ends}[0]{at} + $window <= time)
	{
		my $end = shift @{ $self->{ends} };

		$self->is_soon(sub { $self->slot("confirmed_flush_lsn > '$end->{lsn}'") }, 't', "$end->{name}: WAL is released");
	}
	return;
}

# A machine that stalls for mlcache.document_timeout costs the documents, and health() says so.
sub purged
{
	my ($self) = @_;
	my @cold = @{ $self->ask('cold') };
	my $has_stalled = @cold && $self->sql("SELECT count(*) FROM mlcache.health() WHERE finding = 'slow way back'");

	return grep { !($has_stalled && /^joined:/) } @cold;
}

# The position up to which nginx has had all purges and their repetitions, as in a version.
sub pages_done
{
	my ($self) = @_;
	my ($path) = grep { !/keys\z/ } glob $self->node->data_dir . '/pg_stat/mlcache.http.*';

	return sprintf '%016X', $path && -s $path ? unpack('Q', slurp_file($path)) : 0;
}

# A purge comes again after the last delay, and must not be taken for one of the next recipe.
# Only the positions of the versions count, and a cluster does not tell its own.
sub wait_repeated
{
	my ($self, $version) = @_;

	$self->wait_for('the repeated purges of pages', sub { $self->pages_done ge uc substr($version, 8) });
	return if $self->{layout} eq 'cluster';
	return $self->wait_for('the repeated purges', sub { substr($self->pending || $version, 8) ge substr($version, 8) });
}

sub judge_events
{
	my ($self, $recipe) = @_;
	my $written = $self->sql('SELECT max(id) FROM ledger');

	$self->ok_soon(sub { $self->ask('last_consumed') > $written }, "$recipe->{name}: the consumer keeps up");
	my $report = $self->ask('report_events');

	is_deeply($report->{faults}, [], "$recipe->{name}: no event is repeated, older or lost in silence")
	  or diag explain $report;
	is($report->{gaps}, 0, "$recipe->{name}: the stream has no gap") if !$recipe->{purges} && !$recipe->{gaps};
	return;
}

sub judge
{
	my ($self, $recipe) = @_;
	my $name = $recipe->{name};
	my $faults = sub { $self->faults };

	$self->is_soon($faults, '{}', "$name: what was cached before is right, and hits") if $self->{row};
	$self->{row} = $self->ask('move_on');
	$self->is_soon($faults, '{}', "$name: so is what was written meanwhile");
	my $recovered = $self->sql('SELECT mlcache.fill_version()');

	$self->{spare}->command('SET', "page:$self->{row}", 'old') if $self->{spare};
	is_deeply($self->ask('change', $self->{row}), [], "$name: exact reads show a later change at once");
	$self->ask('store_late', $self->{row});
	$self->is_soon($faults, '{}', "$name: the others follow, despite a late SET");
	$self->is_soon(sub { $self->{spare}->command('EXISTS', "page:$self->{row}") }, 0, "$name: the other server follows")
	  if $self->{spare};
	$self->wait_repeated($recovered) if $recipe->{purges};
	$self->judge_events($recipe);
	push @{ $self->{ends} }, { name => $name, at => time, lsn => $self->node->lsn('insert') };
	$self->releases_wal($WINDOW);
	$self->is_soon($FINDINGS, '', "$name: health() is quiet");
	is($self->present(@FOREIGN), join(',', @FOREIGN), "$name: no other key is gone");
	is_deeply([ $self->purged ], [], "$name: nothing was purged") if !$recipe->{purges};
	$self->wait_for('warm caches', sub { !@{ $self->ask('cold') } && $self->faults eq '{}' });
	return $self->let_commit;
}

sub run
{
	my ($self) = @_;

	for my $recipe ({ name => 'the start', purges => 1, perform => sub { } }, MlcRecipes::of($self->{layout}))
	{
		$self->{recipe} = $recipe->{name};
		$recipe->{perform}->($self);
		$self->judge($recipe);

		# Each later recipe would wait out the same fault.
		last if !Test::More->builder->is_passing;
	}
	$self->configure('redelivery_window', 0);
	$self->releases_wal(0);
	is($self->count_log(qr/TRAP:|was terminated by signal/), 0, 'no process has crashed');
	$_->kill_kill for splice @children;
	$self->{standby}->stop;
	return $self->stop;
}

END
{
	my $status = $?;

	$_->kill_kill for @children;
	$? = $status;	## no critic (RequireLocalizedPunctuationVars)
}

1;
