# shellcheck shell=bash
# test/release/check-1.11.sh
#	  A rule that deletes the application's keys.

check_1_11() { change_deletes "UPDATE buoy SET n = $1" product:buoy_1 "$2: the rule deletes its key"; }
