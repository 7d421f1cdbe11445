# shellcheck shell=bash
# test/story/options.sh
#	  Checks the options that test/quickstart describes, and gives them their defaults.
#
# Source test/lib/env.sh first.

export QUICKSTART_SECONDS=${QUICKSTART_SECONDS:-30} QUICKSTART_SCALE=${QUICKSTART_SCALE:-10}
[[ $QUICKSTART_SECONDS =~ ^[1-9][0-9]{0,4}$ && $QUICKSTART_SCALE =~ ^[1-9][0-9]{0,3}$ ]] ||
	mlc_die "QUICKSTART_SECONDS must be a whole number from 1 to 99999, and QUICKSTART_SCALE from 1 to 9999"
