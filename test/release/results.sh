# shellcheck shell=bash
# test/release/results.sh
#	  The walk from a release that has the result cache: that of watched.sh, with the
#	  cache's exceptions, and a transaction that the release has prepared.
#
# Source test/lib/suite.sh first, and set "release".

. "$MLC_TOP/test/release/watched.sh"

sum_of() { query "SELECT sum(n) FROM $1"; }
hits_of() { query "SELECT coalesce(sum(hits), 0) FROM my_results WHERE query = 'SELECT sum(n) FROM $1'"; }
is_hit()						# TABLE N
{
	local before

	before=$(hits_of "$1")
	[ "$(sum_of "$1")" = "$2" ] || mlc_die "not ok: the sum of $1 is $(sum_of "$1"), expected $2"
	[ "$(hits_of "$1")" -gt "$before" ]
}

# What store-1.3.sql has made.
results_work()					# N WHEN
{
	local table

	query "UPDATE sale SET n = $1; UPDATE ledger SET n = $1; UPDATE archive.sale SET n = $1"
	for table in ledger archive.sale; do
		is "$(sum_of $table) $(sum_of $table) $(sum_of $table) $(sum_of $table) $(hits_of $table)" "$1 $1 $1 $1 0" \
			"$2: $table is left out of the result cache"
	done
	mlc_until is_hit sale "$1" || mlc_die "$2: the result cache gives no hit"
	is "$(query 'SELECT active FROM my_result_totals')" t "$2: the result cache is active"
}

walk_with_results()				# FILE... to store beside that of 1.2
{
	run_release store-1.2.sql "$@"
	is "$(todays_client)" '1 hit' "today's Python client has hits on a server of ${release:?}"
	query "BEGIN; UPDATE sale SET n = 2; PREPARE TRANSACTION 'of $release'"
	change_library
	is "$(sum_of sale) $(sum_of sale) $(sum_of sale)" '1 1 1' "what $release has prepared does not show"
	query "COMMIT PREPARED 'of $release'"
	is "$(sum_of sale)" 2 "until it is committed"
	walk_on
}
