# shellcheck shell=bash
# test/release/deployed.sh
#	  What the walks from 1.9 on add to rule_file.sh: a query that deletes and was deployed
#	  by deploy_rules.
#
# Source test/lib/suite.sh first, and set "release".

. "$MLC_TOP/test/release/rule_file.sh"

works_as_in_1_9()				# N WHEN
{
	local ids='SELECT array_agg(id ORDER BY id) FROM mlcache.rule' before

	works_as_in_1_8 "$@"

	# What store-1.9.sql has made.
	before=$(query "$ids")
	query 'CALL my_release()' 2>/dev/null
	is "$(query "$ids")" "$before" "$2: deploying the same file replaces no rule"
	redis redis SET product:stop_1 old >/dev/null
	applied "UPDATE stop SET n = $1"
	is "$(redis redis EXISTS product:stop_1)" 0 "$2: the deployed query deletes its key"
	is "$(query "SELECT mlcache.get_locked('product:fare:01', wait => '1 min')::json ->> 'n'")" "$1" \
		"$2: a locked read takes another spelling"
}
