# MlcRecipes.pm
#	  The operations of the manual, as MlcBusyDay performs them.
#
# purges: the manual says that caches start empty.  long: only in the long form.
# gaps: Redis may lose events that the consumer has read.  layouts: those that it is for, if not all.
package MlcRecipes;

use strict;
use warnings;

my $PLAIN = qr/single|two servers/;

# A recipe of statements, with commits of the application between them.
sub statements
{
	my ($name, $statements, %options) = @_;

	return recipe($name, sub {
		my ($t) = @_;

		for my $sql (@{$statements})
		{
			$t->sql($sql);
			$t->let_commit;
		}
	}, %options);
}

sub recipe
{
	my ($name, $perform, %options) = @_;

	return { name => $name, perform => $perform, layouts => qr/./, %options };
}

sub pause
{
	my ($t, $server, $finding) = @_;

	$t->sql("SELECT mlcache.pause('$server')");
	$t->wait_state('paused', $server);
	$t->is_honest($finding);
	return $t->sql("SELECT mlcache.resume('$server')");
}

sub give_up
{
	my ($t) = @_;

	$t->configure('slot_max_retained', "'16MB'");
	$t->sql("SELECT mlcache.pause('redis')");
	$t->wait_for('the limit', sub { $t->sql('SELECT pg_switch_wal()'); $t->let_commit; $t->stat('state') eq 'given up' });
	$t->is_honest(qr/given up/);
	$t->sql("SELECT mlcache.resume('redis')");
	return $t->configure('slot_max_retained', 'DEFAULT');
}

sub stop_relay
{
	my ($t, $sql) = @_;

	$t->configure('relay_enabled', 'off');
	$t->wait_for('the relay to end', sub { $t->relay_pid eq '' && $t->slot('active') eq 'f' });
	$t->is_honest(qr/relay down/);
	$t->sql($sql) if $sql;
	return $t->configure('relay_enabled', 'DEFAULT');
}

sub restart
{
	my ($t, $mode) = @_;

	$t->node->stop($mode);
	return $t->node->start;
}

sub restart_redis
{
	my ($t) = @_;

	$t->redis->command('SAVE');
	$t->ask('change', $t->{row});
	$t->let_commit;
	$t->redis->kill9;
	return $t->redis->start;
}

sub move
{
	my ($t) = @_;
	my @new = $t->add_server('redis2');
	my $rules = "FROM mlcache.rules WHERE 'redis' = ANY (servers)";

	$t->apply("SELECT mlcache.set_servers(coalesce(key, tag), servers || '{redis2}', relation) $rules");
	$t->judge({ name => 'both Redis servers' });
	$t->use_redis(@new);
	$t->sql("SELECT mlcache.set_servers(coalesce(key, tag), array_remove(servers, 'redis'), relation) $rules");
	$t->sql('DROP SERVER redis CASCADE');
	$t->let_commit;
	return $t->sql('ALTER SERVER redis2 RENAME TO redis');
}

sub change_url
{
	my ($t) = @_;
	my ($redis, $url) = $t->new_redis;

	$t->use_redis($redis, $url);
	return $t->sql("ALTER SERVER redis OPTIONS (SET url '$url')");
}

sub rotate_password
{
	my ($t) = @_;

	$t->redis->command(qw(ACL SETUSER relay on >old >new ~* &* +@all));
	$t->apply("CREATE USER MAPPING FOR PUBLIC SERVER redis OPTIONS (username 'relay', password 'old')");
	$t->apply("ALTER USER MAPPING FOR PUBLIC SERVER redis OPTIONS (SET password 'new')");
	$t->judge({ name => 'two passwords' });
	$t->redis->command(qw(ACL SETUSER relay <old));
	$t->let_commit;
	return $t->sql('DROP USER MAPPING FOR PUBLIC SERVER redis');
}

sub restart_nginx
{
	my ($t) = @_;

	$t->{nginx}->kill_kill;
	$t->let_commit;
	return $t->start_nginx;
}

sub restore_beside
{
	my ($t) = @_;
	my $dump = $t->node->basedir . '/dump';

	$t->sql('CREATE DATABASE restored');
	$t->node->command_ok([ 'pg_dump', '-Fc', '-f', $dump, 'postgres' ], 'the dump');
	$t->node->command_ok([ 'pg_restore', '--single-transaction', '-d', 'restored', $dump ], 'the restore');
	$t->let_commit;
	return $t->sql('ALTER DATABASE restored RENAME TO staging; DROP DATABASE staging');
}

sub reinstall
{
	my ($t) = @_;

	$t->sql_patiently('DROP EXTENSION mlcache CASCADE');
	$t->wait_for('the slot to go', sub { $t->slot('active') eq '' });
	$t->create_servers;
	return $t->ask('attach');
}

sub promote
{
	my ($t) = @_;

	$t->node->stop('immediate');
	$t->{node} = $t->{standby};
	$t->node->promote;
	return $t->add_standby;
}

sub replace_by_sentinel
{
	my ($t) = @_;

	$t->wait_for('a failover', sub { !ref(($t->{set}->sentinels)[0]->try(qw(SENTINEL FAILOVER mymaster))) });
	return $t->use_redis($t->{set}->wait_master_is_not($t->redis));
}

sub replace_in_cluster
{
	my ($t) = @_;

	$t->redis->move_slot($t->redis->slot('mlc:events'), $t->redis->owner(0));
	$t->wait_for_record;
	$t->redis->wait_replicated($t->redis->owner(0));
	$t->redis->fail_over($t->redis->owner(0));
	return $t->use_redis($t->redis);
}

sub reshard
{
	my ($t) = @_;

	my $added = $t->redis->add_node;

	$t->redis->move_slot($t->redis->slot($_), /strong/ ? $t->redis->other_master($_) : $added, between => sub { $t->let_commit })
	  for map { "$_:" . ($t->{row} + 1) } qw(strong deleted replicated);
	$t->redis->move_slot($t->redis->slot('mlc:events'), $t->redis->other_master('mlc:events'), between => sub { $t->let_commit });
	return $t->use_redis($t->redis);
}

my @RECIPES = (
	recipe('a restart', sub { restart(@_, 'fast') }),
	recipe('a pause of Redis', sub { pause(@_, 'redis', qr/paused/) }),
	recipe('a stopped relay', \&stop_relay),
	recipe('a move to another Redis', \&move, purges => 1, layouts => $PLAIN),
	recipe('a Redis that was given up', \&give_up, purges => 1),
	statements('a renamed server', [ 'ALTER SERVER redis RENAME TO cache', 'ALTER SERVER cache RENAME TO redis' ]),
	statements('the switch', [ 'SELECT mlcache.disable()', 'SELECT mlcache.enable()' ], purges => 1),
	statements('a flush', ["SELECT mlcache.invalidate_pattern('*')"], purges => 1),
	statements('REINDEX CONCURRENTLY and VACUUM', [ 'REINDEX TABLE CONCURRENTLY link', 'VACUUM ANALYZE link, joined' ]),
	statements('a migration', [ map { "ALTER TABLE $_ ADD note text" } qw(strong replicated joined page) ], purges => 1),
	recipe('a new password', \&rotate_password, layouts => $PLAIN),
	recipe('a restart of nginx', \&restart_nginx, purges => 1),
	recipe('a restart of the standby', sub { $_[0]{standby}->restart }),
	recipe('a crash', sub { restart(@_, 'immediate') }),
	recipe('a Redis that comes back with old data', \&restart_redis, gaps => 1, layouts => $PLAIN, long => 1),
	recipe('a pause of nginx', sub { pause(@_, 'web', qr/HTTP cache lags/) }, long => 1),
	recipe('a dropped slot',
		sub { stop_relay(@_, "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE plugin = 'mlcache'") },
		purges => 1, long => 1),
	recipe('a new url', \&change_url, purges => 1, layouts => $PLAIN, long => 1),
	recipe('FLUSHALL', sub { $_[0]->redis->command('FLUSHALL'); $_[0]->put_foreign_keys }, purges => 1, long => 1),
	recipe('a restore beside the original', \&restore_beside, long => 1),
	statements('VACUUM FULL and CLUSTER', [ 'VACUUM FULL eventual, deleted, page', 'CLUSTER joined USING joined_pkey' ], long => 1),
	statements('a server option', [ map { "ALTER SERVER redis OPTIONS ($_)" } "ADD timeout '2000'", 'DROP timeout' ], long => 1),
	statements('the switch of one rule', [ map { "SELECT mlcache.$_('strong')" } qw(disable enable) ], long => 1),
	statements('an audit and a warm-up',
		[ "SELECT mlcache.audit('eventual', repair => true)", "SELECT mlcache.warm('updated')" ], long => 1),
	statements('altered rules',
		[ "SELECT mlcache.alter_rule('weak', ttl => '1 h')", "SELECT mlcache.alter_query('joined:{k}', ttl => '1 h')" ],
		purges => 1, long => 1),
	statements('a rule that goes and comes',
		[ "SELECT mlcache.detach('eventual')", "SELECT mlcache.attach('eventual', 'eventual:{id}')" ], purges => 1, long => 1),
	statements('reloaded tables',
		[ map { "BEGIN; TRUNCATE $_; INSERT INTO $_ SELECT id, -1000 FROM link; COMMIT" } qw(page watched held replicated) ],
		purges => 1, long => 1),
	statements('the result cache off and on', [ map { "SELECT mlcache.cache_results($_)" } qw(false true) ], long => 1),
	recipe('a failover by Sentinel', \&replace_by_sentinel, gaps => 1, layouts => qr/sentinel/),
	recipe('resharding', \&reshard, layouts => qr/cluster/),
	recipe('a failover in the cluster', \&replace_in_cluster, gaps => 1, layouts => qr/cluster/),
	recipe('a new installation', \&reinstall, purges => 1, long => 1),
	recipe('a failover of PostgreSQL', \&promote, purges => 1));

# MLC_RECIPES is a regular expression that chooses by name.
sub of
{
	my ($layout) = @_;
	my @fitting = grep { $layout =~ $_->{layouts} } @RECIPES;

	return grep { $_->{name} =~ $ENV{MLC_RECIPES} } @fitting if $ENV{MLC_RECIPES};
	return grep { $ENV{MLC_LONG} || !$_->{long} } @fitting;
}

1;
