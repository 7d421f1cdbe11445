# The alert rules and the dashboard: a real Prometheus scrapes the real exporter through an outage.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::RealBin/lib";
use HTTP::Tiny;
use IPC::Run;
use JSON::PP;
use MlcRedis;
use MlcTest;
use PostgreSQL::Test::Utils;
use Test::More;

my ($sharedir) = run_command([qw(pg_config --sharedir)]);
my $installed = "$sharedir/extension";
my $here = "$FindBin::RealBin/prometheus";
my ($port, $exporter_port) = map { MlcRedis::free_port() } 1, 2;
my $http = HTTP::Tiny->new(proxy => undef, http_proxy => undef, https_proxy => undef);
my @children;

sub is_installed
{
	my ($program) = @_;

	return grep { -x "$_/$program" } split /:/, $ENV{PATH};
}

# The data of an answer of Prometheus' API, or undef.
sub ask
{
	my ($path, %form) = @_;
	my $response = $http->get("http://127.0.0.1:$port/api/v1/$path?" . $http->www_form_urlencode(\%form));

	return $response->{success} ? decode_json($response->{content})->{data} : undef;
}

# How many series the expression has now.
sub series
{
	my ($expression) = @_;

	return scalar @{ (ask('query', query => $expression) // {})->{result} // [] };
}

sub start_prometheus
{
	my ($node) = @_;
	my $dir = PostgreSQL::Test::Utils::tempdir();
	local $ENV{DATA_SOURCE_NAME} =
	  sprintf('user=exporter dbname=postgres host=%s port=%d sslmode=disable', $node->host, $node->port);

	append_to_file("$dir/prometheus.yml", <<"YAML");
global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [$installed/mlcache_alerts.yaml]
scrape_configs: [{job_name: mlcache, static_configs: [{targets: ['127.0.0.1:$exporter_port']}]}]
YAML
	push @children, IPC::Run::start([ 'prometheus-postgres-exporter', "--web.listen-address=127.0.0.1:$exporter_port",
			"--extend.query-path=$installed/mlcache_queries.yaml", qw(--disable-default-metrics --disable-settings-metrics) ]);
	push @children, IPC::Run::start([ 'prometheus', "--web.listen-address=127.0.0.1:$port",
			"--config.file=$dir/prometheus.yml", "--storage.tsdb.path=$dir/data" ]);
	return;
}

# No alert has ever been pending, except that of missing metrics after a scrape that timed out.
sub check_quiet
{
	my ($t) = @_;
	my $alerts = 'count_over_time(ALERTS[1h])';
	my $excused = 'count_over_time(ALERTS{alertname="MlcacheMetricsMissing"}[1h]) and on () min_over_time(up[1h]) == 0';
	my %evaluations;

	# The first two may have begun before the scrapes.
	$t->wait_for('an evaluation of the rules', sub {
		$evaluations{ ask('rules')->{groups}[0]{lastEvaluation} } = 1;
		return keys %evaluations > 2;
	});
	return is_deeply([ map { $_->{metric}{alertname} } @{ ask('query', query => "$alerts unless ($excused)")->{result} } ],
		[], 'all is quiet at first');
}

# As Grafana would ask, with the variables filled in.
sub check_dashboard
{
	my ($began) = @_;
	my $dashboard = decode_json(slurp_file("$installed/mlcache_dashboard.json"));
	my ($metric, $label) = $dashboard->{templating}{list}[1]{query} =~ /^label_values\((\w+), (\w+)\)$/;
	my $instances = ask("label/$label/values", 'match[]' => $metric);

	is_deeply($instances, ["127.0.0.1:$exporter_port"], 'the dashboard offers the exporter');
	for my $panel (@{ $dashboard->{panels} })
	{
		for my $target (@{ $panel->{targets} })
		{
			my $query = $target->{expr} =~ s/\$instance/$instances->[0]/gr =~ s/\$__rate_interval/1m/gr;
			my $data = ask('query_range', query => $query, start => $began, end => time + 1, step => 1);

			ok($data && @{ $data->{result} }, "$panel->{title}: query $target->{refId} has data");
		}
	}
	return;
}

sub outage
{
	my $t = MlcTest->new('dashboard', no_tables => 1);
	my $began = time;

	$t->sql(<<'SQL');
CREATE TABLE fence (n int);
CREATE TABLE p AS SELECT 1 id, 0 n;
ALTER TABLE p ADD PRIMARY KEY (id);
SELECT mlcache.attach('p', key => 'p:{id}');
CREATE ROLE exporter LOGIN IN ROLE pg_monitor;
SQL
	$t->quiesce;
	$t->sql("SELECT mlcache.get('p:1') FROM generate_series(1, 3); SELECT mlcache.audit('p')");
	start_prometheus($t->node);
	$t->wait_for('two scrapes', sub { series('count_over_time(mlcache_server_armed[1h]) > 1') });
	check_quiet($t);

	$t->redis->kill9;
	$t->sql('UPDATE p SET n = 1');
	$t->ok_soon(sub { series('ALERTS{alertname="MlcacheServerNotServing", redis="redis"}') }, 'an outage starts its alert');
	$t->ok_soon(sub { series('ALERTS{alertname="MlcacheCriticalFinding", finding="server down"}') }, 'and that of its finding');
	$t->ok_soon(sub { series('mlcache_last_lag_seconds > 2') }, 'the lag grows');
	$t->redis->start;
	$t->ok_soon(sub { series('mlcache_server_armed == 1') && !series('ALERTS{alertname="MlcacheServerNotServing"}') },
		'the alert ends with the outage');
	check_dashboard($began);
	$_->kill_kill for splice @children;
	return $t->stop;
}

END
{
	my $status = $?;

	$_->kill_kill for @children;
	$? = $status;	## no critic (RequireLocalizedPunctuationVars)
}

IPC::Run::run([ $ENV{MLC_PYTHON} // '/usr/bin/python3', "$here/collector.py" ],
	'<', "$installed/mlcache_queries.yaml", '>', \my $collector);
is(slurp_file("$installed/mlcache.collector.yaml"), $collector, "sql_exporter's collector has the same queries and metrics");

SKIP:
{
	skip 'Prometheus or its exporter is not installed', 1
	  if grep { !is_installed($_) } qw(promtool prometheus prometheus-postgres-exporter);
	command_ok([ qw(promtool check rules), "$installed/mlcache_alerts.yaml" ], 'the rules are valid');
	command_ok([ qw(promtool test rules), "$here/alerts_test.yaml" ], 'and fire when they should');
	outage();
}
done_testing();
