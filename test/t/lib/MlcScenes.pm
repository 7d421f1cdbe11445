# MlcScenes.pm
#	  Plays scenes of several sessions with the result cache off and on, and compares
#	  all that the sessions are told.
#
# A scene begins with "# TITLE" or "# TITLE [SAFEGUARD]".  Without its safeguard it must
# come out differently.  It has a schema of its own, with the tables of $TABLES.  Each
# further line is a step of a session, which a letter names:
#
#	a: SQL		runs it					a= SQL	must be a hit			a! SQL	must be none
#	a& SQL		runs until it waits		a<		lets it finish; its output is not compared
#	a@ POINT	will wait at that fault point until the step "a<", or "a< POINT" among several
#	a>			lets it finish, and compares its output
#	a? SQL		runs it only with the cache off, where PostgreSQL itself would be wrong
#	-: PERL		runs that
#
# A step without SQL repeats the scene's last SELECT or EXECUTE.  Capital letters are sessions
# of the standby, which first replays all that is there, unless it is paused.
package MlcScenes;

use strict;
use warnings;
use Test::More;

use MlcWait;
use MlcWire;

my $TABLES = 'CREATE TABLE t (id int PRIMARY KEY, v int, w int); INSERT INTO t VALUES (1, 0, 0), (2, 0, 0);'
  . 'CREATE TABLE u AS SELECT 1 AS id, 0 AS v; GRANT ALL ON t, u TO PUBLIC';
my $schemas = 0;
our ($primary, $standby);

# Whether a load counts as slow must not depend on the machine: none does, or with "recheck-slow" all do.
our $rechecks = 'recheck';
my %observers;

sub session
{
	my ($node, @startup) = @_;

	return MlcWire->new($node->host . '/.s.PGSQL.' . $node->port, user => 'postgres', database => 'postgres', @startup)
	  // die 'no connection';
}

sub observe
{
	my ($node, $sql) = @_;
	my $wire = \$observers{ $node->port };

	$$wire = session($node, 'mlcache.result_cache' => 'off') unless $$wire && $$wire->is_alive;
	my ($status, $out, $err) = $$wire->run([ [ $sql, 0 ] ]);

	die "$sql: $err" if $status;
	return $out;
}

sub replayed
{
	my $end = observe($primary, 'SELECT pg_current_wal_flush_lsn()');

	MlcWait::wait_for('replay',
		sub { observe($standby, "SELECT pg_is_wal_replay_paused() OR pg_last_wal_replay_lsn() >= '$end'") eq 't' });
}

sub stage
{
	my ($schema) = @_;

	return "CREATE SCHEMA $schema; GRANT ALL ON SCHEMA $schema TO PUBLIC; SET search_path = $schema; $TABLES";
}

# "PL name() type: BODY" and "SQL name() type: BODY" stand for CREATE OR REPLACE FUNCTION.
sub with_functions
{
	return $_[0] =~ s/^(\w:) (PL|SQL) (\S+\(.*?\)) (.*?): (.*(?:\n\t.*)*)/"$1 CREATE OR REPLACE FUNCTION $3 RETURNS $4 LANGUAGE "
	  . ($2 eq 'PL' ? 'plpgsql' : 'sql') . " AS \$body\$ $5 \$body\$"/gemr;
}

sub play
{
	my ($steps, $cache, $without) = @_;
	my $schema = 's' . ++$schemas;
	my $faults = join ',', map { "$_=skip" } 'results-admission', 'results-worker', $rechecks, $without // ();
	my (%sessions, $query, @told, @wrong);

	observe($primary, stage($schema));
	for (@$steps)
	{
		my ($who, $how, $sql) = /^(.)(.) ?(.*)/s;
		my $node = $who =~ /[A-Z]/ ? $standby : $primary;
		my $hits = sub { $cache eq 'on' && $how =~ /[=!]/ ? observe($node, 'SELECT hits FROM mlcache.stat_result_totals') : 0 };

		if ($who eq '-')
		{
			eval "package main; $sql; 1" or die $@;
			next;
		}
		replayed() if $who =~ /[A-Z]/;
		my $wire = $sessions{$who} //= session($node, search_path => $schema, application_name => "$schema$who",
			'mlcache.result_cache' => $cache, 'mlcache.fault_points' => $faults);

		$sql =~ s/SCENE/$schema/g;
		$sql =~ s/TOLD/$told[-1] =~ s{.*-> | $}{}gsr/e;
		pop @told if /TOLD/;
		$query = $sql if $sql =~ /^(SELECT|EXECUTE)/;
		$sql ||= $query;
		if ($how eq '@')
		{
			my ($point, $further) = $sql =~ /^([^,]+)(.*)/;

			observe($node, "SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock('$point')");
			$wire->run([ [ "SET mlcache.fault_points = '$faults,$point=wait$further'", 0 ] ]);
		}
		elsif ($how eq '?')
		{
			$wire->run([ [ $sql, 0 ] ]) if $cache eq 'off';
		}
		elsif ($how eq '&')
		{
			$wire->put('Q', "$sql\0");
			MlcWait::wait_for($_, sub {
				!$wire->is_alive
				  || observe($node, "SELECT wait_event_type FROM pg_stat_activity WHERE application_name = '$schema$who'") =~ /^(Lock|Extension)$/;
			});
		}
		elsif ($how =~ /[<>]/)
		{
			observe($node, /^.. / ? "SELECT pg_advisory_unlock(classid, objid) FROM mlcache.fault_lock('$sql')" : 'SELECT pg_advisory_unlock_all()');
			$wire->answer == 0 or $how eq '>' or die $wire->{err};
			push @told, "$_ -> $wire->{out} $wire->{err}" if $how eq '>';
			$wire->run([]);
		}
		else
		{
			my $before = $hits->();
			my ($status, $out, $err) = $wire->run([ [ $sql, 0 ] ]);

			push @told, "$_ -> $out $err" =~ s/$schema/SCENE/gr;
			push @wrong, "step " . @told . ", $_: $err" if $status != ($sql =~ /-- fails/ ? 3 : 0);
			push @wrong, "step " . @told . ", $_\n" . observe($node, 'SELECT query, last_reason FROM mlcache.stat_results')
			  if !$without && $cache eq 'on' && $hits->() - $before != ($how eq '=' ? 1 : 0);
		}
	}
	$_->quit for values %sessions;
	return (join("\n", @told), @wrong);
}

sub run
{
	my ($text) = @_;

	for my $scene (split /\n\n/, $text)
	{
		my ($head, @steps) = split /\n(?!\t)/, $scene;
		my ($title, $safeguard) = $head =~ /^# (.*?)(?: \[(.*)\])?$/;

		# From PostgreSQL 19 on, this setting cannot be turned off.
		next if $scene =~ /standard_conforming_strings = off/ && observe($primary, 'SHOW server_version_num') >= 190000;
		my ($plain) = play(\@steps, 'off');

		is(join("\n", play(\@steps, 'on')), $plain, $title);
		isnt((play(\@steps, 'on', $safeguard))[0], $plain, "... but not without $safeguard") if $safeguard;
	}
}

# Maintains all that can be.  "a* SQL" stands for the two misses after which a statement is.
sub run_maintained
{
	my ($text) = @_;

	local $rechecks = 'recheck=skip,delta-costs=skip,delta-lock-timeout=skip,delta-account';
	run($text =~ s/^(\w)\* (.*(?:\n\t.*)*)/$1! $2\n$1!/gmr);
}

1;
