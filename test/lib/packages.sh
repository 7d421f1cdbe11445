# shellcheck shell=bash
# test/lib/packages.sh
#	  Which Linux this is, and what it calls the packages that test/setup knows by Debian's names.

# What the first tier needs.  On Fedora, libpq-devel conflicts with the server's headers.
MLC_PACKAGES='
debian                     fedora                   suse                     arch             alpine
python3                    python3                  python3                  python           python3
gcc                        gcc                      gcc                      gcc              gcc
make                       make                     make                     make             make
ccache                     ccache                   ccache                   ccache           ccache
libc6-dev                  glibc-devel              glibc-devel              glibc            musl-dev
pkg-config                 pkgconf-pkg-config       pkg-config               pkgconf          pkgconf
postgresql                 postgresql-server        postgresql-server        postgresql       postgresql
postgresql                 postgresql-contrib       postgresql-contrib       postgresql       postgresql-contrib
postgresql-client          postgresql-server-devel  postgresql-server-devel  postgresql       postgresql-dev
postgresql-server-dev-all  postgresql-server-devel  postgresql-server-devel  postgresql       postgresql-dev
postgresql-server-dev-all  redhat-rpm-config        postgresql-server-devel  postgresql       postgresql-dev
libpq-dev                  postgresql-server-devel  postgresql-devel         postgresql-libs  libpq-dev
libhiredis-dev             hiredis-devel            hiredis-devel            hiredis          hiredis-dev
libssl-dev                 openssl-devel            libopenssl-devel         openssl          openssl-dev
libcurl4-openssl-dev       libcurl-devel            libcurl-devel            curl             curl-dev
redis-server               valkey                   valkey                   valkey           redis
redis-tools                valkey                   valkey                   valkey           redis
util-linux                 util-linux               util-linux               util-linux       util-linux
diffutils                  diffutils                diffutils                diffutils        diffutils
procps                     procps-ng                procps                   procps-ng        procps-ng
openssl                    openssl                  openssl                  openssl          openssl
perl                       perl                     perl                     perl             perl
libipc-run-perl            perl-IPC-Run             perl-IPC-Run             perl-ipc-run     perl-ipc-run
python3-redis              python3-redis            python3-redis            python-redis     py3-redis
python3-psycopg2           python3-psycopg2         python3-psycopg2         python-psycopg2  py3-psycopg2'

# Prints a heading of the table, or nothing.
mlc_family()
{
	local id

	for id in $(mlc_os ID) $(mlc_os ID_LIKE); do
		case $id in
			debian | ubuntu) echo debian ;;
			fedora | rhel) echo fedora ;;
			suse | arch | alpine) echo "$id" ;;
			*) continue ;;
		esac
		return
	done
}

# The RPMs of postgresql.org install into /usr/pgsql-N, and have that version in their names.
mlc_pgdg_names()
{
	if [[ ${PG_CONFIG:-} =~ /pgsql-([0-9]+)/ ]]; then
		sed -E "s/-server-devel$/-devel/; s/^postgresql-/postgresql${BASH_REMATCH[1]}-/"
	else
		cat
	fi
}

# Prints this system's names on one line, as far as they are known.
mlc_packages()					# DEBIAN-PACKAGE...
{
	local family

	family=$(mlc_family)
	if [ "$family" = debian ]; then
		# An extension's package has no name without a version of PostgreSQL.
		printf '%s\n' "$@" | sed '/^postgresql--/d'
	else
		awk -v family="$family" -v asked=" $* " '
			$1 == "debian" { for (i = 2; i <= NF; i++) if ($i == family) column = i }
			column && index(asked, " " $1 " ") { print $column }' <<<"$MLC_PACKAGES"
	fi | mlc_pgdg_names | sort -u | paste -sd ' '
}

mlc_install_advice()			# DEBIAN-PACKAGE...
{
	local names

	names=$(mlc_packages "$@")
	case ${names:+$(mlc_family)} in
		debian) echo "run: sudo apt-get install $names" ;;
		fedora) echo "run (on RHEL with EPEL, CRB and a stream of PostgreSQL 15 or later enabled): sudo dnf install $names" ;;
		suse) echo "run: sudo zypper install $names" ;;
		arch) echo "run: sudo pacman -S --needed $names" ;;
		alpine) echo "run: sudo apk add $names" ;;
		*) echo "install what is missing with this system's package manager" ;;
	esac
}
