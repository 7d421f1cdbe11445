# shellcheck shell=bash
# test/lib/recent_python.sh
#	  A Python from conda-forge with what Debian 12 lacks: Django's pool, SQLAlchemy 2 and
#	  template strings.  It is installed once for the machine.
#
# Source test/lib/env.sh first.

. "$MLC_TOP/test/lib/cache.sh"

fetch_recent_python()			# DIR
{
	micromamba create -qy -p "$1" --override-channels -c conda-forge python=3.14 'python_abi=3.14=*_cp314' \
		django=6.0 sqlalchemy=2.0 greenlet psycopg=3.3 psycopg-pool redis-py >&2
}

# Sets "recent_python", unless MLC_DJANGO_PYTHON names one.  A contributor need not have
# micromamba, and the job then ends as skipped.  CI must.
# shellcheck disable=SC2034
find_recent_python()
{
	recent_python=${MLC_DJANGO_PYTHON:-}
	[ -z "$recent_python" ] || return 0
	if [ -z "${CI:-}" ] && ! command -v micromamba >/dev/null; then
		echo "skip: the jobs on a recent Python (they need micromamba)"
		exit 0
	fi
	mlc_cache recent-python-1 fetch_recent_python
	recent_python=$MLC_CACHE/recent-python-1/bin/python
	export PYTHONTZPATH=$MLC_CACHE/recent-python-1/share/zoneinfo
}
