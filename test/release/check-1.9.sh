# shellcheck shell=bash
# test/release/check-1.9.sh
#	  A query with the action "delete" that deploy_rules has attached.

ignores_unread_columns()		# TABLE
{
	query "SELECT bool_and(columns IS NOT DISTINCT FROM '{id,n}') FROM mlcache.rule WHERE relation = '$1'::regclass"
}

check_1_9()						# N WHEN
{
	local ids='SELECT array_agg(id ORDER BY id) FROM mlcache.rule' before

	# 1.9 has stored the columns that the query reads.  The update makes it follow all
	# columns.  A restore of 1.9's dump leaves that to the query's next analysis.
	if [[ ${release:?} = 1.9 && ${stage:?} =~ ^(stored|restarted)$ ]]; then
		is "$(ignores_unread_columns stop)" t "$2: the deployed query counts only the columns that it reads"
	elif [ "$2" != 'dump of 1.9' ]; then
		is "$(ignores_unread_columns stop)" f "$2: the deployed query has no list of columns"
		change_deletes "UPDATE stop SET name = 'harbour $1'" product:stop_1 "$2: and follows a column that it does not read"
	fi

	before=$(query "$ids")
	query 'CALL my_release()' 2>/dev/null
	is "$(query "$ids")" "$before" "$2: deploying the same file replaces no rule"
	change_deletes "UPDATE stop SET n = $1" product:stop_1 "$2: the deployed query deletes its key"
	is "$(query "SELECT mlcache.get_locked('product:fare:01', wait => '1 min')::json ->> 'n'")" "$1" \
		"$2: a locked read takes another spelling"
}
