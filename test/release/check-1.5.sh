# shellcheck shell=bash
# test/release/check-1.5.sh
#	  The action "delete", and maintained and verified results.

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
	PGOPTIONS='-c mlcache.result_verify=1' sum_is_hit sale "$1" &&
		answers "SELECT matches > $before AND mismatches = 0 FROM my_verify" t
}

check_1_5()						# N WHEN
{
	local total

	deletes_work "$@"
	key_shows product:rails:1 "$1" "$2"
	key_shows product:laravel:1 "$1" "$2"
	total=$(query 'SELECT count(*) FROM turnover WHERE n = 1')
	mlc_until is_maintained || mlc_die "$2: no sum is maintained"
	mlc_until is_verified "$1" || mlc_die "$2: no hit is verified"
}

backlog_1_5()
{
	redis redis MSET product:own_7_1 old product:articles old >/dev/null
	query "UPDATE article SET n = 2"
}

arrived_1_5() { is "$(redis redis EXISTS product:own_7_1 product:articles)" 0 "the backlog deletes the application's keys"; }
