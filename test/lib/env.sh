# shellcheck shell=bash
# test/lib/env.sh
#	  What every test script sources first: where things are, who the servers
#	  run as, one work directory, one clean-up.
#
# Sets
#	  MLC_TOP       root of the checkout
#	  PG_CONFIG     pg_config in use (the caller's, else the newest installed)
#	  MLC_PG_BINDIR, MLC_PGXS_DIR	its programs; .../lib/pgxs
#	  MLC_REDIS_SERVER, MLC_REDIS_CLI	Redis, or Valkey where there is no Redis (or the
#	                caller says so)
#	  MLC_RUN_AS    whom servers run as: postgres for root, else empty
#	  MLC_PATIENCE  seconds until what must happen counts as failed, for every wait
# and defines
#	  mlc_work      makes MLC_WORK, a private directory that servers can write
#	  mlc_after_setup	takes up the programs and the user that test/setup has brought
#	  mlc_watch PID LOG	waits for a child, shows its progress, returns its status
#	  mlc_as CMD    runs CMD as MLC_RUN_AS, with this environment
#	  mlc_exec CMD  the same instead of this shell
#	  mlc_on_exit F	runs function F at exit, the last registered first; MLC_WORK
#	                is removed after all of them
#	  mlc_free_port	prints a loopback port nobody listens on just now
#	  mlc_wait_for SECONDS CMD	until CMD succeeds; fails when the time is up
#	  mlc_until CMD	the same for MLC_PATIENCE
#	  mlc_copy_tree DIR	copies the checkout
#	  mlc_pg_of SUITE	prints the PostgreSQL that a Debian or Ubuntu carries
#	  mlc_os FIELD	prints a field of /etc/os-release, or nothing
#	  mlc_mirror [-security]	prints where apt gets this system's Debian from
#	  mlc_log, mlc_die
#
# A script that sources this file must not set an EXIT or ERR trap of its own.
# When "set -e" ends it, its last line names the command that failed.
# If it fails and MLC_LOGS is set, the logs in MLC_WORK are copied there.
# Written for bash.

MLC_TOP=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
export MLC_TOP

mlc_log() { printf '%s\n' "$*" >&2; }

mlc_die()
{
	mlc_log "${0##*/}: $*"
	exit 1
}

# The bash 3.2 of a Mac must get this far.
[ "$(uname -s)" = Linux ] || mlc_die "this needs Linux.  With Docker, run in the checkout:" \
	"docker run --rm --init --shm-size=1g -v \"\$PWD:/mlcache\" -w /mlcache debian:forky" \
	"test/$([ "${0##*/}" = quickstart ] && echo quickstart || echo check)"

# Debian keeps the servers' programs out of PATH, and python3 may be one that
# does not see the packages' modules: the tests ask for these by variable.
if [ -z "${MLC_PYTHON:-}" ]; then
	MLC_PYTHON=/usr/bin/python3
	[ -x "$MLC_PYTHON" ] || MLC_PYTHON=$(command -v python3 || echo "$MLC_PYTHON")
fi
export MLC_PYTHON

# Only root has nginx, varnishd and pgbouncer in its PATH.
[[ :$PATH: = *:/usr/sbin:* ]] || PATH=$PATH:/usr/sbin

# PGXS cannot work with a PostgreSQL whose path has a blank.
[[ ${TMPDIR:-} != *[[:space:]]* ]] || export TMPDIR=/tmp

# The tests name their own servers.  A service would win over that.
unset PGSERVICE PGHOSTADDR
# initdb gives a server the caller's time zone.
export TZ=UTC

# The flags of a quick build.  Outside Debian, glibc warns of _FORTIFY_SOURCE at -O0.
export MLC_UNOPTIMIZED='-O0 -g0 -Wno-cpp'

# The other two are for PostgreSQL's test modules and for pg_ctl.
export MLC_PATIENCE=${MLC_PATIENCE:-60}
export PG_TEST_TIMEOUT_DEFAULT=$MLC_PATIENCE PGCTLTIMEOUT=$MLC_PATIENCE

[ -z "${PG_CONFIG:-}" ] || command -v "$PG_CONFIG" >/dev/null || mlc_die "PG_CONFIG names no program: $PG_CONFIG"

mlc_find_pg_config()
{
	local found

	found=${PG_CONFIG:-$(command -v pg_config || true)}
	# Debian's /usr/bin/pg_config falls back to libpq-dev's, which knows no server
	if [[ -z $found || (${PG_CONFIG:-pg_config} =~ ^(/usr/bin/)?pg_config$ && ! -x $("$found" --bindir)/initdb) ]]; then
		found=$(ls -d /usr/lib/postgresql/*/bin/pg_config 2>/dev/null | sort -V | tail -n 1) || true
	fi
	printf '%s\n' "$found"
}

# Done by every script at its start, and again once the packages are there.
# What is not found stays empty, so that the next call looks for it again.
mlc_find_programs()
{
	MLC_REDIS_SERVER=${MLC_REDIS_SERVER:-$(command -v redis-server || command -v valkey-server || true)}
	MLC_REDIS_CLI=${MLC_REDIS_CLI:-${MLC_REDIS_SERVER:+${MLC_REDIS_SERVER%-server}-cli}}
	export MLC_REDIS_SERVER MLC_REDIS_CLI
	PG_CONFIG=$(mlc_find_pg_config)
	[ -n "$PG_CONFIG" ] || return 1
	MLC_PG_BINDIR=$("$PG_CONFIG" --bindir)
	MLC_PGXS_DIR=$(cd "$(dirname "$("$PG_CONFIG" --pgxs)")/../.." 2>/dev/null && pwd)
	export PG_CONFIG MLC_PG_BINDIR MLC_PGXS_DIR
}
mlc_find_programs || true

# PostgreSQL refuses to run as root.
if [ "$(id -u)" -eq 0 ]; then
	MLC_RUN_AS=${MLC_RUN_AS:-postgres}
else
	MLC_RUN_AS=
fi
export MLC_RUN_AS

# setpriv and not runuser or su: it becomes the command instead of waiting for
# it.  mlc_exec replaces the shell, for "mlc_exec server &": $! is then the
# server's own pid.
mlc_exec()
{
	[ -n "$MLC_RUN_AS" ] || exec "$@"
	HOME=${MLC_WORK:-/nonexistent} USER=$MLC_RUN_AS LOGNAME=$MLC_RUN_AS \
		exec setpriv --reuid="$MLC_RUN_AS" --regid="$MLC_RUN_AS" --init-groups -- "$@"
}
mlc_as() { (mlc_exec "$@"); }

# For PGOPTIONS.  An isolation spec cannot include a file, so it gets the barrier's SQL in a setting.
mlc_barrier_option() { echo "-c mlctest.barrier=$(base64 <"$MLC_TOP/test/lib/quiesce.sql" | tr -d '\n')"; }

mlc_exit_functions=()

mlc_on_exit() { mlc_exit_functions=("$1" "${mlc_exit_functions[@]}"); }

mlc_cleanup()
{
	local status=$? why=${mlc_why:-} f

	trap - EXIT
	trap '' INT TERM HUP
	for f in "${mlc_exit_functions[@]}"; do
		"$f" || true
	done
	if [ "${mlc_work_owner:-}" = $$ ]; then
		[[ $status -eq 0 || -z ${MLC_LOGS:-} ]] || mlc_copy_logs "$MLC_LOGS" || true
		mlc_remove_work
	fi
	[ "$status" -eq 0 ] || [ -z "$why" ] || mlc_log "${0##*/}: $why"
	exit "$status"
}
trap mlc_cleanup EXIT
set -o errtrace
trap 'mlc_why="status $? at ${BASH_SOURCE[0]:-$0}:$LINENO: ${BASH_COMMAND//[[:cntrl:]]/ }"; [[ $- = *e* ]] || mlc_why=' ERR
trap 'mlc_why=interrupted; exit 130' INT
trap 'mlc_why=terminated; exit 143' TERM
trap 'mlc_why="hung up"; exit 129' HUP

# A server may still be writing, so tar's complaints are no failure.  GitHub takes no colon in a name.
mlc_copy_logs()					# DIR
{
	mkdir -p "$1" && (cd "$MLC_WORK" &&
		find . -type f \( -name log -o -name '*.log' -o -name 'regress_log_*' -o -name '*.diffs' \) -print0 |
		tar --null -T - --transform 's/:/-/g' -cf -) | tar -C "$1" --no-same-owner -xf -
} 2>/dev/null

mlc_remove_work()
{
	if [ -n "${MLC_KEEP:-}" ]; then
		mlc_log "kept: $MLC_WORK"
	else
		# a process of ours may still be writing its last line
		rm -rf "$MLC_WORK" || rm -rf "$MLC_WORK"
	fi
}

# A short path: a unix socket's name must fit into 107 bytes.  MLC_KEEP=1 keeps
# the directory.  Made once a process; a script started by another makes its own.
mlc_work()
{
	[ -z "${mlc_work_owner:-}" ] || return 0
	MLC_WORK=$(mktemp -d "${TMPDIR:-/tmp}/mlc.XXXXXX") || mlc_die "no work directory"
	mlc_work_owner=$$
	chmod 755 "$MLC_WORK"
	# On a fresh machine the user comes with the packages: see mlc_after_setup.
	! id "$MLC_RUN_AS" >/dev/null 2>&1 || chown "$MLC_RUN_AS:" "$MLC_WORK"
	export MLC_WORK
}

mlc_after_setup()
{
	mlc_find_programs || mlc_die "no pg_config names a PostgreSQL server"
	! id "$MLC_RUN_AS" >/dev/null 2>&1 || chown "$MLC_RUN_AS:" "$MLC_WORK"
}

# Prints the last line of LOG every MLC_PROGRESS seconds, 15 by default.
mlc_watch()						# PID LOG
{
	local began=$SECONDS told=$SECONDS

	# Nobody writes to it: a read that times out is a sleep that starts no process.
	[ -p "$2.idle" ] || mkfifo "$2.idle"
	while kill -0 "$1" 2>/dev/null; do
		read -rt 0.2 <>"$2.idle" || true
		[ $((SECONDS - told)) -ge "${MLC_PROGRESS:-15}" ] || continue
		told=$SECONDS
		printf '  %s, %d s: %.70s\n' "$(basename "$2" .log)" $((told - began)) \
			"$(tail -n 20 "$2" | sed -n '/[^[:space:]]/h; ${g; s/.* -c -o /compiling /; p}' | tr -cd ' -~')"
	done
	rm -f "$2.idle"
	wait "$1"
}

mlc_os() { sed -n "s/[\"']//g; s/^$1=//p" /etc/os-release 2>/dev/null || true; }

# Each Debian and Ubuntu carries one PostgreSQL.
mlc_pg_of()
{
	case $1 in
		focal) echo 12 ;;
		bullseye) echo 13 ;;
		jammy) echo 14 ;;
		bookworm) echo 15 ;;
		noble) echo 16 ;;
		trixie) echo 17 ;;
		forky) echo 18 ;;
		*) return 1 ;;
	esac
}

# What apt is configured with; the archive is the same for every suite.
mlc_mirror()					# "", "-updates" or "-security"
{
	local codename

	codename=$(. /etc/os-release && echo "$VERSION_CODENAME")
	apt-get indextargets --format '$(REPO_URI)' 'Identifier: Packages' \
		"Codename: $codename$1" 'Component: main' | grep -m 1 .
}

# The port lies below those that Linux gives to connections, and below those of the TAP
# tests.  A directory reserves it against the other jobs of the check.
mlc_free_port()
{
	"$MLC_PYTHON" - "${MLC_CHECK:-${MLC_WORK:-}}" <<-'PYTHON'
		import contextlib, os, random, socket, sys
		for port in random.sample(range(7000, 10000), 3000):
		    with contextlib.suppress(OSError), socket.socket() as probe:
		        probe.bind(("127.0.0.1", port))
		        if sys.argv[1]:
		            os.mkdir(f"{sys.argv[1]}/port.{port}")
		        print(port)
		        sys.exit()
		sys.exit("no port is free")
	PYTHON
}

mlc_wait_for()
{
	local deadline=$((SECONDS + $1))

	shift
	until "$@"; do
		[ "$SECONDS" -lt "$deadline" ] || return 1
		sleep 0.05
	done
}
mlc_until() { mlc_wait_for "$MLC_PATIENCE" "$@"; }

# Copies the checkout, without history and without what a build left, into a
# directory that is there; readable by everybody.
mlc_copy_tree()
{
	tar -C "$MLC_TOP" --exclude=./.git --exclude=./build --exclude='*.o' --exclude='*.d' --exclude='*.so' \
		--exclude='*.stamp' --exclude=__pycache__ --exclude=node_modules -cf - . | tar -C "$1" --no-same-owner -xf -
	chmod -R u+rwX,go+rX "$1"
}

# Was the installed library built with TEST_BUILD=yes?  In any other, "NAME=skip" in
# mlcache.fault_points does nothing.
mlc_has_switches() { grep -q mlc_fault_skip "$("$PG_CONFIG" --pkglibdir)/mlcache.so"; }
mlc_need_switches() { mlc_has_switches || mlc_die "this needs a test build: make TEST_BUILD=yes install"; }
