# shellcheck shell=bash
# test/release/rule_file.sh
#	  What the walks from 1.8 on add to coverage.sh: rules from a file, a comparison and a locked read.
#
# Source test/lib/suite.sh first, and set "release".

. "$MLC_TOP/test/release/coverage.sh"

takes_change() { [ "$(redis redis FCALL mlc_merge 1 product:page:1 "$(query 'SELECT mlcache.lock_namespace()')" peak 0)" = ok ]; }

works_as_in_1_8()				# N WHEN
{
	works_as_in_1_7 "$@"

	# What store-1.8.sql has made.
	is "$(query 'SELECT my_deploy()')" 0 "$2: the same file changes no rule"
	applied "UPDATE fare SET n = $1"
	is "$(query "SELECT my_locked('product:fare:1'), mlcache.get('product:fare_n:1')")" "$1|$1" "$2: the file's rules follow the row"
	is "$(query 'SET client_min_messages = warning; TABLE my_comparison')" 'own:1|differs|n' "$2: compare() finds the field"
	is "$(query 'TABLE my_applied')" t "$2: a view waits for Redis"

	# Redis takes a change only after the flusher has looked at what became of the buffer.
	mlc_until takes_change || mlc_die "$2: Redis takes no change"
	query "SELECT mlcache.flush('page')" >/dev/null
	[ "$2" = restored ] || is "$(grep -c 'changes may be lost' primary/log)" 0 "$2: the upgrade raises no alarm"
}
