# shellcheck shell=bash
# test/lib/source.sh
#	  The source of PostgreSQL or another package, from Debian.  Source
#	  test/lib/env.sh first, and call mlc_work.

# Fetches the newest source that can be had, with apt lists of its own, so that
# the system's stay as they are.
fetch_package_source()			# PACKAGE; sets "source"
{
	local package=$1 apt dir=$MLC_WORK/source version mirror suite got=

	mkdir -p "$dir/lists/partial" "$dir/archives/partial" "$dir/parts"
	# shellcheck disable=SC1091
	. /etc/os-release
	# Only a released Debian has all three.
	for suite in "" -updates -security; do
		if mirror=$(mlc_mirror "$suite"); then
			echo "deb-src $mirror $VERSION_CODENAME$suite main"
		fi
	done >"$dir/sources.list"
	apt=(-q -o Dir::Etc::sourcelist="$dir/sources.list" -o Dir::Etc::sourceparts="$dir/parts"
		-o Dir::State::lists="$dir/lists" -o Dir::Cache="$dir" -o APT::Sandbox::User=root
		-o Acquire::Retries=3)
	cd "$dir" || return 1
	apt-get "${apt[@]}" update || return 1
	# an index may name a version whose files have left the archive
	for version in $(apt-cache "${apt[@]}" showsrc "$package" |
		sed -n 's/^Version: //p' | sort -rVu); do
		if apt-get "${apt[@]}" source --download-only --tar-only "$package=$version"; then
			got=$version
			break
		fi
	done
	[ -n "$got" ] || return 1
	mkdir tree
	tar -xf "$dir"/"$package"_*.orig.tar.* -C tree --strip-components=1 || return 1
	# shellcheck disable=SC2034
	source=$dir/tree
}

fetch_source() { fetch_package_source "postgresql-$1"; }
