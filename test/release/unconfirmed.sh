# shellcheck shell=bash
# test/release/unconfirmed.sh
#	  What the walks from 1.6 on add to own_cache.sh: a rule that is not confirmed, and
#	  the stream of events.
#
# Source test/lib/suite.sh first, and set "release".

. "$MLC_TOP/test/release/own_cache.sh"

# What store-1.6.sql has made.
stays_unconfirmed()				# N WHEN
{
	redis redis SET product:login_1 old >/dev/null
	applied 'DELETE FROM login; INSERT INTO login VALUES (1)'
	is "$(redis redis EXISTS product:login_1)" 0 "$2: an unconfirmed rule deletes the key of a changed row"
	is "$(query "SELECT count(*) FROM my_health WHERE finding = 'rule not confirmed'")" 1 "$2: and is still reported"
	# The dump is restored beside an empty Redis.
	[ "$2" = restored ] || is "$(redis redis EXISTS product:login_10{1..5})" 5 "$2: its first purge is still held"
}

stream_goes_on()				# N WHEN
{
	local values

	applied "DO \$\$BEGIN PERFORM mlcache.set('product:streamed', '$1'); END\$\$"
	values=$(redis redis XRANGE mlc:events - + | awk '$0 == "product:streamed" { at = NR + 6 } NR == at')
	is "${values##*$'\n'}" "$1" "$2: the stream goes on"
	is "$(sort <<<"$values" | uniq -d)" '' "$2: and repeats nothing"
}

works_as_in_1_6()				# N WHEN
{
	works_as_in_1_5 "$@"
	stays_unconfirmed "$@"
	stream_goes_on "$@"
}
