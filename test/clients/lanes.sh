# shellcheck shell=bash
# test/clients/lanes.sh
#	  Runs suites side by side, since they spend most of their time waiting.
#
# Source test/lib/assert.sh first, and call mlc_work.  Lanes that run at the same
# time must not share a server.

suites=()

# Runs the suites one after the other in the background, each as "RUNNER SUITE".
lane()							# NAME RUNNER SUITE...
{
	local suite

	for suite in "${@:3}"; do
		suites+=("$1-${suite##*/}")
	done
	for suite in "${@:3}"; do
		"$2" "$suite" 2>&1 | tee "$MLC_WORK/$1-${suite##*/}.log" | sed -u "s/^/$1: /" ||
			touch "$MLC_WORK/$1-${suite##*/}.failed"
		echo "$1: ${suite##*/} has ended after $SECONDS s"
	done &
}

# Waits for all lanes, adds up the suites' counts, and repeats the end of each that has failed.
join_lanes()
{
	local suite count='^([1-9][0-9]*) passed, ([0-9]+) failed$' bad

	wait
	for suite in "${suites[@]}"; do
		bad=1
		if [[ $(grep -E "$count" "$MLC_WORK/$suite.log" | tail -n 1) =~ $count ]]; then
			passed=$((passed + BASH_REMATCH[1])) bad=${BASH_REMATCH[2]}
		fi
		[ "$bad" -gt 0 ] || [ ! -e "$MLC_WORK/$suite.failed" ] || bad=1
		failed=$((failed + bad))
		[ "$bad" -eq 0 ] || tail -n 60 "$MLC_WORK/$suite.log" | sed "s/^/$suite has failed: /"
	done
}
