# shellcheck shell=bash
# test/lib/debian.sh
#	  Packages of pure Python from other suites of Debian.  apt checks them against the
#	  archive's keys, with lists of its own, and installs nothing.
#
# Source test/lib/env.sh first, and call mlc_work.

# Makes DIR a directory for PYTHONPATH, with the latest version that the suites have of each package.
mlc_unpack_from_debian()		# DIR 'SUITE...' PACKAGE...
(
	local apt suite package work=$MLC_WORK/apt-${2// /-}

	mkdir -p "$work"/{lists/partial,archives/partial,parts} "$(dirname "$1")"
	cd "$work" || exit
	apt=(-qq -o Dir::Etc::sourcelist="$work/sources.list" -o Dir::Etc::sourceparts="$work/parts"
		-o Dir::State::lists="$work/lists" -o Dir::State::status=/dev/null -o Dir::Cache="$work" -o APT::Sandbox::User=root
		-o Acquire::Retries=3 -o Acquire::Languages=none)
	if [ ! -e sources.list ]; then
		for suite in $2; do
			echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $(mlc_mirror "") $suite main"
		done >sources.list
		apt-get "${apt[@]}" update || exit
	fi
	rm -rf tree ./*.deb
	for package in "${@:3}"; do
		apt-get "${apt[@]}" download "$package=$(apt-cache "${apt[@]}" madison "$package" | awk 'NR == 1 { print $3 }')" || exit
		dpkg-deb -x "$package"_*.deb tree || exit
	done
	mv tree/usr/lib/python3/dist-packages "$1"
)
