# shellcheck shell=bash
# test/lib/assert.sh
#	  Assertions and queries for tests in bash.  Source test/lib/env.sh first.

passed=0 failed=0
is()							# GOT EXPECTED WHAT
{
	if [ "$1" = "$2" ]; then
		passed=$((passed + 1))
	else
		failed=$((failed + 1))
		printf 'not ok - %s: %s: got "%s"\n   got: %s\n   expected: %s\n' "${0#"$MLC_TOP"/}" "$3" "${1%%$'\n'*}" "$1" "$2"
	fi
}
query() { psql -XAtq -v ON_ERROR_STOP=1 -c "$1"; }
# The first is committed when the second runs.
queries() { psql -XAtq -v ON_ERROR_STOP=1 -c "$1" -c "$2"; }
applied()						# CHANGE
{
	[ "$(queries "$1" "SELECT mlcache.wait_applied(mlcache.last_commit_version(), '$MLC_PATIENCE s')")" = t ] ||
		mlc_die "not applied: $1"
}
armed() { [ "$(query "SELECT state FROM mlcache.stat_servers")" = armed ]; }

verdict()
{
	echo "$passed passed, $failed failed"
	[ "$failed" -eq 0 ] || exit 1
}
