# MlcBuffer.pm
#	  The workloads of write-back through Redis, and their judge.
#
# Transfer i adds i to one account and takes i from another, and enters i and -i
# into their sets.  So each balance is a counter that must equal the sum of its set
# (nothing twice), the sets say which transfers have arrived (nothing lost), and all
# balances add up to 0 (the bank).  MLC_BUFFER_SCALE multiplies the transfers.
package MlcBuffer;

use strict;
use warnings;
use MlcSession;
use Test::More;

my $scale = $ENV{MLC_BUFFER_SCALE} // 1;
my $accounts = 12;

# new(MlcTest)
sub new
{
	my ($class, $t) = @_;

	$t->sql(<<"SQL");
CREATE TABLE fence (n int);
CREATE TABLE account (id int PRIMARY KEY, balance bigint, transfers int[]);
INSERT INTO account SELECT g, 0, '{}' FROM generate_series(0, $accounts - 1) g;
SELECT mlcache.attach('account', key => 'a:{id}', action => 'update',
	merge => '{"balance": "sum", "transfers": "union", "insert": true}');
SQL
	return bless { t => $t, ns => $t->ns, last => 0, forgone => {} }, $class;
}

# What mlc_merge answers, be it an error.
sub offer
{
	my ($self, $key, @pairs) = @_;
	my $answer = $self->{t}->redis->try('FCALL', 'mlc_merge', 1, $key, $self->{ns}, @pairs);

	return ref $answer ? $$answer : $answer;
}

# The same until it is taken.
sub merge
{
	my ($self, @change) = @_;

	$self->{t}->wait_for("Redis to take @change", sub { $self->offer(@change) eq 'ok' });
}

# Makes transfers, and returns their numbers.  Without a count, as many as the scale says.
sub transfer
{
	my ($self, $count) = @_;
	my @numbers = map { ++$self->{last} } 1 .. $count // 50 * $scale;

	$self->merge('a:' . int rand $accounts, balance => $_, transfers => "[$_]") for map { ($_, -$_) } @numbers;
	return @numbers;
}

# These transfers are going to be lost.
sub forgo
{
	my ($self, @numbers) = @_;

	$self->{forgone}{$_} = 1 for @numbers;
}

sub flush
{
	my $t = $_[0]{t};

	$t->wait_for('a flush', sub { eval { $t->sql("SELECT mlcache.flush('account')"); 1 } });

	# A slow flush() may have asked for one more turn, which must be over.
	$_[0]->wait_look if $_[0]{pauses};
}

# Until the paused flusher begins a look at Redis.
sub wait_look
{
	my $t = $_[0]{t};
	my $holder = $t->hold('buffer-watch');

	$t->wait_held('buffer-watch');
	$holder->quit;
}

# From now on the flusher applies changes only when it is asked to.
sub pause
{
	my ($self, $more) = @_;
	my $t = $self->{t};
	my $interval = 1000 + ++$self->{pauses};

	$t->set_conf("mlcache.flush_interval = ${interval}s\nmlcache.fault_points = 'buffer-watch=wait'\n" . ($more // ''));
	$t->wait_for('the setting',
		sub { $t->sql_patiently("SELECT current_setting('mlcache.flush_interval')::interval = '$interval s'") eq 't' });
	$self->flush;
}

# Wrong counters, the bank's total, transfers that have arrived, and the sum of their numbers.
sub books
{
	my ($self, $rows) = @_;

	return $self->{t}->sql(<<"SQL");
SELECT count(*) FILTER (WHERE balance <> coalesce(total, 0)), sum(balance), sum(n), sum(size)
FROM $rows a, LATERAL (SELECT sum(x) AS total, count(*) AS n, sum(abs(x)) AS size FROM unnest(transfers) x) s
SQL
}

sub expected
{
	my ($self) = @_;
	my @kept = grep { !$self->{forgone}{$_} } 1 .. $self->{last};
	my $size = 0;

	$size += 2 * $_ for @kept;
	return join '|', 0, 0, 2 * @kept, $size;
}

sub is_shown
{
	my ($self, $name) = @_;
	my $rows = "(SELECT r.* FROM mlcache.mget(ARRAY(SELECT 'a:' || id FROM account)),"
	  . ' json_populate_record(NULL::account, value::json) r)';

	is($self->books($rows), $self->expected, "$name: reads show each change once");
}

sub is_applied
{
	my ($self, $name) = @_;

	$self->flush;
	is($self->books('account'), $self->expected, "$name: each change is in the table once");
	is($self->{t}->sql('SELECT sum(lost) FROM mlcache.stat_writers'),
		2 * keys %{ $self->{forgone} }, "$name: the count of those lost");
}

# Restarts without mlcache.buffer_keys while changes wait in Redis.  After a dump, the records have another lineage and place.
sub is_collected_without_buffer
{
	my ($self, $name) = @_;
	my $t = $self->{t};

	$self->pause('mlcache.buffer_keys = 100');
	$self->transfer;

	my $holder = $t->hold('buffer-watch');

	$t->wait_held('buffer-watch');
	$t->sql("UPDATE mlcache.buffer SET lineage = 'of a dump', place = 0");
	$t->sql("ALTER SYSTEM SET mlcache.$_") for 'buffer_keys = 0', 'redelivery_window = 0', 'flush_interval = 100';
	$t->node->restart;
	$holder->quit;
	delete $self->{pauses};
	$t->is_soon("SELECT count(*) FROM mlcache.buffer WHERE state = 'open'", 0, "$name: no buffer is left");
	$self->is_applied($name);
	is($self->offer('a:1', balance => 0), 'unarmed', "$name: Redis takes no more");
}

sub finding { return $_[0]{t}->sql("SELECT detail FROM mlcache.health() WHERE finding = '$_[1]'") }

1;
