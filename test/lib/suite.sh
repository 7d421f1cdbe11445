# shellcheck shell=bash
# test/lib/suite.sh
#	  What a test script sources: env.sh, servers.sh and assert.sh, and the profile of
#	  the servers under test.  Benchmarks and the quickstart keep the product's defaults.
#
# Under the profile a process that is slow changes no result: no deadline of mlcache runs
# out before the test's own patience, and autovacuum neither takes locks nor changes plans.
# A test of a deadline sets that deadline itself, or names it in mlctest.deadlines.
# The profile names only those that also end the wait for somebody who has died.
# The exception is mlcache.read_set_timeout, which keeps its default.
# A single Redis has no default arming_timeout here, unless a test names default-term.

. "$(dirname "${BASH_SOURCE[0]}")/env.sh"
. "$MLC_TOP/test/lib/servers.sh"
. "$MLC_TOP/test/lib/assert.sh"

mlc_never=$((2 * MLC_PATIENCE))

# A late deletion would take the keys of a later case, and the barrier does not wait for it.
# refresh_timeout is at its maximum, and must stay below deadlock_timeout.
# shellcheck disable=SC2034
MLC_PROFILE="
autovacuum = off
deadlock_timeout = 5s
mlcache.delete_late_after = 0
mlctest.deadlines = 'unseen-loader, silent-master, missing-master'
mlcache.refresh_timeout = 4s
mlcache.reconnect_max = 200ms
mlcache.audit_timeout = ${mlc_never}s
mlcache.document_timeout = ${mlc_never}s
mlcache.lease_timeout = ${mlc_never}s
mlcache.synchronous_apply_timeout = ${mlc_never}s"

# The options of CREATE SERVER that belong to the profile.
export MLC_TIMEOUTS="connect_timeout '${mlc_never}000', timeout '${mlc_never}000'"

# A job with "plain:" has no profile.  The options cannot be empty, so they name a default.
# shellcheck disable=SC2034
[ -z "${MLC_DEFAULTS:-}" ] || MLC_PROFILE='' MLC_TIMEOUTS="connect_timeout '1000'"

# For mlctest.py.
export PYTHONPATH=$MLC_TOP/test/lib PYTHONDONTWRITEBYTECODE=1
