# shellcheck shell=bash
# test/release/check-1.0.sh
#	  Rules of every kind, free keys, fencing tokens, and the changes that the slot keeps.

stored_rules() { query "SELECT * FROM my_rules ORDER BY id"; }
is_served() { [ "$(as_application redis FCALL mlc_get 1 "$1" me 1000 "$2" | sed -n 1p)" = hit ]; }
is_not_served() { ! is_served "$@"; }

prepare_1_0()
{
	wait_armed "${release:?}"
	rules=$(stored_rules) first_namespace=$(namespace)
}

check_1_0()						# N WHEN
{
	local kind

	wait_armed "$2"
	applied "UPDATE item SET n = $1"
	is "$(redis redis GET product:replica:1)" "{\"id\":1,\"shelf\":1,\"n\":$1}" "$2: a row is replicated"
	for kind in plain update strong filter shelf; do
		key_shows "product:$kind:1" "$1" "$2"
	done
	is "$(query "SELECT mlcache.fetch('all', 'SELECT n FROM item', tags => '{items}')")" \
		"[{\"n\":$1}]" "$2: a tag follows its table"
	is "$(query "INSERT INTO guarded VALUES ($1, mlcache.lock_acquire_xact('guarded:$1'))
		RETURNING token > ALL (SELECT token FROM guarded)")" t "$2: fencing tokens grow"
	is "$(is_served product:plain:1 "$(namespace)" && echo hit)" hit "$2: an application has hits"
	is "$(query "SET client_min_messages = warning; SELECT * FROM mlcache.audit('item')" 2>&1)" '' "$2: no copy is wrong"
	# check-1.6.sh and check-1.11.sh look at these two rules.
	is "$(query "SELECT * FROM my_health WHERE severity = 'critical'
		AND NOT (finding = 'rule not confirmed' AND subject ~ 'login|buoy')" 2>&1)" '' "$2: nothing is critical"
	is "$(stored_rules)" "$rules" "$2: the rules are the same"
}

# Crate 1 changes in the backlog, crate 2 while the library refuses calls, and crate 3 never.
leave_1_0()
{
	local id

	applied "SELECT FROM mlcache.set('product:banner', 'sale', tags => '{front}')"
	for id in 1 2 3; do
		key_shows "product:crate:$id" 0 "$release"
	done
}

backlog_1_0()
{
	query "UPDATE item SET n = 2; UPDATE crate SET n = 2 WHERE id = 1"
	is "$(redis redis EXISTS product:crate:1)" 1 "$release does not deliver the backlog"
	is "$(is_served product:crate:3 "$first_namespace" && echo hit)" hit "and its Redis still gives hits"
}

refused_1_0()
{
	is_refused "SELECT mlcache.get('product:crate:1')" "a read"
	is "$(query "SELECT severity FROM my_health WHERE finding = 'extension not updated'")" critical "health() asks for the update"
	is_refused "UPDATE item SET n = 3" "a strong commit"
	query "UPDATE crate SET n = 2 WHERE id = 2"
	mlc_until is_not_served product:crate:3 "$first_namespace" || mlc_die "not ok: before the update, Redis gives hits"
	is "$(query "SELECT count(*) FROM pg_replication_slots WHERE plugin = 'mlcache'")" 1 "before the update, the slot is kept"
}

arrived_1_0()
{
	local kept='product:crate:2 product:crate:3'

	! objects_are_refused || kept=product:crate:3
	# 1.0 has kept no record of its Redis, which thus may be a copy and is purged.
	! release_is_before 1.1 || kept=
	wait_armed "${stage:?}"
	applied "INSERT INTO item VALUES (9, 9, 0); DELETE FROM item WHERE id = 9"
	is "$(redis redis GET product:replica:1)" '{"id":1,"shelf":1,"n":2}' "the backlog is replicated"
	is "$(read_n product:filter:1) $(read_n product:update:1)" '2 2' "and reaches the other rules"
	is "$(redis redis KEYS 'product:crate:*' | sort | xargs)" "$kept" "just the keys of changed rows are deleted"
	[ -z "$kept" ] || mlc_until is_served product:crate:3 "$first_namespace" ||
		mlc_die "not ok: an entry of $release gives no hit"
}

conclude_1_0()					# WHEN
{
	! is_restored || return 0
	is "$(query "SELECT mlcache.get('product:banner')")" sale "$1: a free key of $release is still there"
	applied "SELECT FROM mlcache.invalidate_tag('front')"
	is "$(redis redis EXISTS product:banner)" 0 "$1: and goes with its tag"
}
