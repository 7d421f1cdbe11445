# shellcheck shell=bash
# test/lib/first_build.sh
#	  Takes a machine that may lack everything to a private PostgreSQL with mlcache, and
#	  shows a person the progress.  test/quickstart and test/measure begin with it.
#
# Source test/lib/env.sh first, and call mlc_work.  The process whose id is in "child" is ended at exit.
. "$MLC_TOP/test/lib/install.sh"

child=
stop_child() { [ -z "$child" ] || { kill "$child" 2>/dev/null && wait "$child"; }; }

# Runs a step, and shows only its progress unless it fails.
quietly()						# NAME COMMAND...
{
	local log=$MLC_WORK/$1.log

	"${@:2}" >"$log" 2>&1 </dev/null &
	child=$!
	MLC_PROGRESS=5 mlc_watch "$child" "$log" || { tail -n 50 "$log" >&2; mlc_die "$1 failed: $(tail -n 1 "$log")"; }
	child=
}

# Builds, and turns each of the compiler's command lines into a count.
build()							# [MAKE-ARGUMENT...]
{
	local line compiled=0 sources

	sources=$(find "$MLC_TOP/src" -name '*.c' | wc -l)
	mlc_build "$MLC_WORK/tree" COPT="${COPT:--g0}" "$@" 2>&1 | while IFS= read -r line; do
		case $line in
			*' -c -o '*) echo "compiling file $((++compiled)) of $sources" ;;
			*) printf '%s\n' "$line" ;;
		esac
	done
}

# JOB tells test/setup what to install.  The copy of PostgreSQL below DIR becomes the one in use.
mlc_first_build()				# JOB DIR [MAKE-ARGUMENT...]
{
	mlc_on_exit stop_child
	echo 'Building mlcache for a private copy of PostgreSQL.  That takes a few minutes.'
	quietly setup "$MLC_TOP/test/setup" "$1"
	mlc_after_setup
	mlc_private_postgres "$2"
	quietly build build "${@:3}"
	quietly install mlc_install "$MLC_WORK/tree"
	echo "Built for $("$PG_CONFIG" --version) in $SECONDS s."
}
