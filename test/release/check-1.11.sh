# shellcheck shell=bash
# test/release/check-1.11.sh
#	  Rows of mlcache.held_rule that hold nothing back, a stored rule with a broad template,
#	  and a loader that is no longer cached.

prepare_1_11()
{
	is "$(query "SELECT key || ' ' || server FROM mlcache.rule r JOIN mlcache.held_rule ON rule = r.id
		WHERE key !~ 'login' ORDER BY 1" | xargs)" 'product:buoy_{id} typo product:search/{rest} redis' \
		"${release:?} has stored those rows"
}

check_1_11()					# N WHEN
{
	# 1.11 warns at each write that empties the prefix.
	local -x PGOPTIONS='-c client_min_messages=error'

	change_deletes "UPDATE buoy SET n = $1" product:buoy_1 "$2: the rule deletes its key"
	# Only the update removes the row of the dropped server.
	if [ "$release" = 1.11 ] && [[ $2 = restarted || $2 = 'dump of 1.11' ]]; then
		is "$(unconfirmed buoy)" critical "$2: the rule that had a dropped server is reported"
	else
		change_deletes 'TRUNCATE buoy; INSERT INTO buoy VALUES (1)' product:buoy_2 "$2: the rule that had a dropped server is purged"
		is "$(unconfirmed buoy)" '' "$2: and is no finding"
	fi

	change_deletes "UPDATE crew SET n = $1" product:search/emma "$2: a write empties the prefix"
	[ "${stage:?}" = stored ] || is "$(unconfirmed search)" '' "$2: which is no finding"

	change_deletes "UPDATE crew SET n = -$1" product:crew_ann "$2: the broad rule deletes its key"
	change_deletes "ALTER TABLE crew ADD n$1 int" product:crew_bob "$2: and a migration purges it"

	if [ "$2" = restarted ]; then
		redis redis SET product:stray:1 old >/dev/null
	elif [ "$2" = updated ]; then
		is "$(sed -n 's/^WARNING:  the keys of cache rule \(.*\) are not cached/\1/p' <<<"${update_said?}")" "'product:stray:{id}'" \
			"the update names the loader that loses its hits"
		is "$(redis redis EXISTS product:stray:1)" 0 "and has purged its entries"
	fi
}

conclude_1_11()					# WHEN
{
	local file

	file=$(query 'SELECT mlcache.export_rules()')
	applied "SELECT FROM mlcache.detach('crew', 'product:crew_{name}')"
	psql -XAtq -v ON_ERROR_STOP=1 -v file="$file" <<<"CALL mlcache.deploy_rules(:'file')" >/dev/null
	applied 'UPDATE crew SET n = 6'
	change_deletes 'UPDATE crew SET n = 7' product:crew_ann "$1: the exported broad rule can be deployed again"
}
