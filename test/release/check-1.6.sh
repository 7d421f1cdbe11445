# shellcheck shell=bash
# test/release/check-1.6.sh
#	  A rule that is not confirmed, the logins that match it, and the stream of events.

stays_unconfirmed()				# WHEN
{
	change_deletes 'DELETE FROM login; INSERT INTO login VALUES (1)' product:login_1 \
		"$1: an unconfirmed rule deletes the key of a changed row"
	is "$(query "SELECT count(*) FROM my_health WHERE finding = 'rule not confirmed'")" 1 "$1: and is still reported"
	is_restored || is "$(redis redis EXISTS product:login_10{1..5})" 5 "$1: the logins that match it are kept"
}

stream_goes_on()				# N WHEN
{
	local values

	applied "DO \$\$BEGIN PERFORM mlcache.set('product:streamed', '$1'); END\$\$"
	values=$(redis redis XRANGE mlc:events - + | awk '$0 == "product:streamed" { at = NR + 6 } NR == at')
	is "${values##*$'\n'}" "$1" "$2: the stream goes on"
	is "$(sort <<<"$values" | uniq -d)" '' "$2: and repeats nothing"
}

check_1_6()						# N WHEN
{
	stays_unconfirmed "$2"
	stream_goes_on "$@"
}
