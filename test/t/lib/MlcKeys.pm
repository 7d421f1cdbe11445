# MlcKeys.pm
#	  An MlcTest whose Redis also holds the keys of an application.
package MlcKeys;

use strict;
use warnings;
use parent 'MlcTest';

use List::Util qw(sum0);
use MlcWait;

# Those of attach_pages().  The last two could have no guard in their hash slots.
our @PAGES = map { "page:$_" } 'a', 'New York', '/a:b%41', '}{', '{}';

sub new
{
	my ($class, $name, %options) = @_;

	return $class->SUPER::new($name, no_tables => 1, %options);
}

# The errors, warnings and notices of some statements.
sub messages
{
	my ($self, $sql) = @_;

	return ($self->node->psql('postgres', $sql))[2];
}

# Sets keys as an application does.
sub put
{
	my ($self, @keys) = @_;

	$self->redis->command('SET', $_, 'old') for @keys;
	return;
}

# Those of the keys that exist, with commas between them.
sub present
{
	my ($self, @keys) = @_;

	return join ',', grep { $self->redis->command('EXISTS', $_) } @keys;
}

# The server's file, which ends with the cluster's record.
sub record
{
	my ($self) = @_;

	return join '', map { PostgreSQL::Test::Utils::slurp_file($_) } glob $self->node->data_dir . '/mlcache/*.used';
}

# Until the stored record has these masters, and all their moves.  A loss before that purges all.
sub wait_for_record
{
	my ($self) = @_;
	my $moving = qr/^cmdstat_cluster\|(?:setslot|syncslots|addslots|addslotsrange|failover):calls=(\d+)/m;

	for my $master (grep { MlcCluster::knows_master($_, $_) } $self->redis->masters)
	{
		$self->wait_for('the record', sub {
			my $moves = sum0($master->command('INFO', 'commandstats') =~ /$moving/g);

			return $self->record =~ /cluster record\0(\d+).* $master->{port} 1 -1 \d+ $moves /s
			  && "$1" eq $master->command('FCALL', 'mlc_record_number', 0, $self->ns, 0)
			  && $master->command('FCALL', 'mlc_state', 0, $self->ns)->[4];
		});
	}
	return;
}

# So many keys that purges go on between deliveries.
sub enlarge
{
	my ($self) = @_;

	$self->redis->command('EVAL', "for i = 1, 20001 do redis.call('SET', 'filler:' .. i, '') end", 0);
	return;
}

# Runs statements, or code, that only the next relay hears of.
sub without_relay
{
	my ($self, $sql) = @_;

	$self->set_conf('mlcache.relay_enabled = off');
	$self->wait_for('the relay to end', sub { $self->relay_pid eq '' });
	ref $sql ? $sql->() : $self->sql($sql);
	$self->clear_fault;
	$self->running_relay;
	$self->apply("SELECT mlcache.invalidate('fence')");
	return;
}

sub attach_pages
{
	my ($self) = @_;
	my $rows = join ', ', map { "('" . s/^page://r . "', 0)" } @PAGES;

	$self->sql("CREATE TABLE page (name text PRIMARY KEY, n int); INSERT INTO page VALUES $rows");
	return $self->apply("SET mlcache.confirm_template = 'page:{name}';"
		  . " SELECT mlcache.attach('page', 'page:{name}', action => 'delete')");
}

# Sets the delays, which hold for the deletions that are pending too.
sub delays
{
	my ($self, $delays) = @_;

	$self->sql("ALTER SYSTEM SET mlcache.delete_delays = '$delays'; SELECT pg_reload_conf()");
	$self->set_relay_fault if $self->relay_pid ne '';
	return;
}

# Waits out the delays of all commits so far, and leaves one of 20 ms.  Their deletions come in order.
sub pass_delays
{
	my ($self) = @_;

	$self->delays('10min');
	$self->apply("SELECT mlcache.invalidate('page:last')");
	$self->put('page:last');
	$self->delays('20ms');
	$self->wait_for('the last delay', sub { !$self->present('page:last') });
	return $self->apply("SELECT mlcache.invalidate('fence')");
}

# The position behind which a single Redis is still owed deletions, or ''.
sub pending
{
	my ($self) = @_;

	return $self->redis->command('FCALL', 'mlc_repeat_from', 0, $self->ns);
}

# The pages are set after a change has been applied, and before a fault.  They must go.
sub loses_late_set
{
	my ($self, $name, %options) = @_;

	$self->delays('10min');
	$self->apply($options{change} // 'UPDATE page SET n = n + 1');
	$self->put(@PAGES);
	$options{fault}->() if $options{fault};
	$self->delays('1ms');
	return $self->is_soon(sub { $self->present(@PAGES) }, '', "a late SET goes $name");
}

1;
