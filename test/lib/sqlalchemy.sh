# shellcheck shell=bash
# test/lib/sqlalchemy.sh
#	  SQLAlchemy 2 for the tests.  Debian 12 has only 1.4, so there the package of
#	  Debian 13, which is pure Python, is unpacked into MLC_CACHE.
#
# Source test/lib/env.sh first, and call mlc_work.

. "$MLC_TOP/test/lib/cache.sh"
. "$MLC_TOP/test/lib/debian.sh"

# Sets "sqlalchemy_path" to a directory for PYTHONPATH, or to nothing if none is needed.
# Where there is none to be had, it ends the job as skipped.
find_sqlalchemy()
{
	sqlalchemy_path=
	! "$MLC_PYTHON" -c 'from sqlalchemy import Uuid' 2>/dev/null || return 0
	if [ "$(mlc_os ID)" != debian ]; then
		echo "skip: the jobs that use SQLAlchemy 2 ($MLC_PYTHON lacks it; MLC_PYTHON names another)"
		exit 0
	fi
	mlc_cache sqlalchemy-trixie fetch_sqlalchemy
	# shellcheck disable=SC2034
	sqlalchemy_path=$MLC_CACHE/sqlalchemy-trixie
}

fetch_sqlalchemy()				# DIR
{
	mlc_unpack_from_debian "$1" trixie python3-{sqlalchemy,typing-extensions} && "$MLC_PYTHON" -m compileall -q "$1"
}
