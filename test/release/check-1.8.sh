# shellcheck shell=bash
# test/release/check-1.8.sh
#	  Rules from a file, a comparison, a locked read, and the record of the buffers in Redis.

check_1_8()						# N WHEN
{
	is "$(query 'SELECT my_deploy()')" 0 "$2: the same file changes no rule"
	applied "UPDATE fare SET n = $1"
	is "$(query "SELECT my_locked('product:fare:1'), mlcache.get('product:fare_n:1')")" "$1|$1" "$2: the file's rules follow the row"
	is "$(query 'SET client_min_messages = warning; TABLE my_comparison')" 'own:1|differs|n' "$2: compare() finds the field"
	is "$(query 'TABLE my_applied')" t "$2: a view waits for Redis"

	# Redis has taken a change in check_1_1, so the flusher has looked at what became of the buffer.
	is_restored || is "$(grep -c 'changes may be lost' primary/log)" 0 "$2: the upgrade raises no alarm"
}
