# shellcheck shell=bash
# test/release/own_cache.sh
#	  What the walks from 1.5 on add to dashboard.sh: the action "delete", the stores for
#	  Rails and Laravel, and maintained and verified results.
#
# Source test/lib/suite.sh first, and set "release".

. "$MLC_TOP/test/release/dashboard.sh"

deletes_work()					# N WHEN
{
	redis redis MSET product:own_7_1 old product:articles old product:seen_1 kept product:seen_2 kept >/dev/null
	applied "UPDATE article SET n = $1"
	is "$(redis redis EXISTS product:own_7_1 product:articles)" 0 "$2: a write deletes the application's keys"

	redis redis MSET product:own_7_2 old product:own_session_9f kept >/dev/null
	applied "TRUNCATE article; INSERT INTO article VALUES (1, 7, $1)"
	is "$(redis redis KEYS 'product:own_*')" product:own_session_9f "$2: a purge takes only keys that a row could give"
	is "$(query 'SELECT matching, examples_without_row FROM my_preview')" '2|{product:seen_2}' "$2: a preview finds keys"
}

store_hits()					# N INTERPRETER PROGRAM
{
	local got

	got=$("$2" "$here/$3" "$released/source/contrib" "$MLC_REDIS_SOCKET" "$(query 'SELECT mlcache.lock_namespace()')")
	[[ $got = "$1 "* ]] || mlc_die "not ok: $3 prints $got, expected $1"
	[ "$got" = "$1 $1" ]
}

# Each call adds 1 to the table and to the caller's "total".
is_maintained()
{
	local count='SELECT maintained FROM my_result_totals' before got

	before=$(query "$count") total=$((total + 1))
	query 'INSERT INTO turnover VALUES (1)'
	got=$(PGOPTIONS='-c mlcache.result_incremental=on' sum_of turnover)
	[ "$got" = "$total" ] || mlc_die "not ok: the turnover is $got, expected $total"
	[ "$(query "$count")" -gt "$before" ]
}

is_verified()					# N
{
	local before

	before=$(query 'SELECT matches FROM my_verify')
	PGOPTIONS='-c mlcache.result_verify=1' is_hit sale "$1" &&
		answers "SELECT matches > $before AND mismatches = 0 FROM my_verify" t
}

works_as_in_1_5()				# N WHEN
{
	local total

	results_work "$@"
	dashboard_works "$@"

	# What store-1.5.sql has made.
	deletes_work "$@"
	mlc_until store_hits "$1" ruby rails.rb || mlc_die "$2: the release's store for Rails has no hit"
	mlc_until store_hits "$1" php laravel.php || mlc_die "$2: the release's store for Laravel has no hit"
	total=$(query 'SELECT count(*) FROM turnover WHERE n = 1')
	mlc_until is_maintained || mlc_die "$2: no sum is maintained"
	mlc_until is_verified "$1" || mlc_die "$2: no hit is verified"
}
