# shellcheck shell=bash
# test/lib/conda.sh
#	  A PostgreSQL from conda-forge that this system's compiler and tests can use.
#	  Source test/lib/env.sh first.

# conda-forge builds with a compiler and a C library of its own, and PGXS hands on their flags.
mlc_conda_adapt()				# PREFIX
{
	local makefile=$1/lib/pgxs/src/Makefile.global flag

	sed -i 's/^CC = .*/CC = gcc/' "$makefile"
	# These would come after COPT.
	sed -i '/^CPPFLAGS = /s/ -D_FORTIFY_SOURCE=2 -O2//' "$makefile"
	for flag in $("$1/bin/pg_config" --cflags); do
		[[ $flag = -W* ]] || continue
		gcc -Wall "$flag" -fsyntax-only -x c /dev/null 2>/dev/null || sed -i "s/ $flag / /" "$makefile"
	done
	sed -i '/^#define HAVE_XLOCALE_H/d' "$1/include/server/pg_config.h"

	# In early minor releases this template does not pass -Wextra.
	sed -i '1i #pragma GCC system_header' "$1/include/server/lib/simplehash.h"

	# conda-forge leaves out the Perl modules for TAP tests.  This system's can run other versions.
	cp -RL "$MLC_PGXS_DIR/src/test/perl" "$1/lib/pgxs/src/test/"
}

# The servers' user must be able to read PREFIX.
mlc_conda_install()				# PREFIX PACKAGE...
{
	(umask 022 && micromamba create -y -p "$1" --override-channels -c conda-forge "${@:2}" &&
		mlc_conda_adapt "$1")
}
