# shellcheck shell=bash
# test/lib/sqlalchemy.sh
#	  SQLAlchemy 2 for the tests.  Debian 12 has only 1.4, so there the package of
#	  Debian 13, which is pure Python, is unpacked into MLC_CACHE.  apt checks it
#	  against the archive's keys, with lists of its own.
#
# Source test/lib/env.sh first, and call mlc_work.

. "$MLC_TOP/test/lib/cache.sh"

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
(
	local apt package work=$MLC_WORK/sqlalchemy

	mkdir -p "$work"/{lists/partial,archives/partial,parts}
	cd "$work" || exit
	echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $(mlc_mirror "") trixie main" \
		>sources.list
	apt=(-qq -o Dir::Etc::sourcelist="$work/sources.list" -o Dir::Etc::sourceparts="$work/parts"
		-o Dir::State::lists="$work/lists" -o Dir::Cache="$work" -o APT::Sandbox::User=root
		-o Acquire::Retries=3 -o Acquire::Languages=none)
	apt-get "${apt[@]}" update || exit
	apt-get "${apt[@]}" download python3-{sqlalchemy,typing-extensions}/trixie || exit
	for package in *.deb; do
		dpkg-deb -x "$package" tree || exit
	done
	mv tree/usr/lib/python3/dist-packages "$1" && "$MLC_PYTHON" -m compileall -q "$1"
)
