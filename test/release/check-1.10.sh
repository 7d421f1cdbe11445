# shellcheck shell=bash
# test/release/check-1.10.sh
#	  A rule that a file has confirmed, and a query that ignores columns at its owner's wish.

check_1_10()					# N WHEN
{
	change_deletes "TRUNCATE pier" product:pier_1 "$2: the rule that a file has confirmed purges its keys"
	change_deletes "UPDATE quay SET n = $1" product:quay_1 "$2: the query with a trigger deletes its key"
	is "$(ignores_unread_columns quay)" t "$2: and counts only the columns that it reads"
}
