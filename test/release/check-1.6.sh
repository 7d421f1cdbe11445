# shellcheck shell=bash
# test/release/check-1.6.sh
#	  A rule that is not confirmed, the logins that match it, and the stream of events.

logins() { redis redis EXISTS product:login_10{1..5}; }

# Prints the severity with which health() calls a rule unconfirmed, if it does.
unconfirmed()					# TABLE
{
	query "SELECT severity FROM my_health WHERE finding = 'rule not confirmed' AND subject ~ '$1'"
}

stays_unconfirmed()				# N WHEN
{
	change_deletes 'DELETE FROM login; INSERT INTO login VALUES (1)' product:login_1 \
		"$2: an unconfirmed rule deletes the key of a changed row"
	is "$(logins)" 5 "$2: the logins that match it are kept"
	if [ "${stage:?}" = stored ]; then
		is "$(unconfirmed login)" warning "$2: and it is reported"
		return
	fi
	is "$(unconfirmed login)" critical "$2: and it is reported as critical"
	applied 'TRUNCATE login'
	is "$(logins)" 5 "$2: TRUNCATE keeps the logins"
	applied "ALTER TABLE login ADD n$1 int"
	is "$(logins)" 5 "$2: and so does ADD COLUMN"
	[ "$stage" != updated ] ||
		is "$(sed -n 's/^WARNING:  cache rule \(.*\) is never purged until you confirm it.*/\1/p' <<<"${update_said?}")" \
			"'product:login_{id}'" "the update warns of that rule alone"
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
	stays_unconfirmed "$@"
	stream_goes_on "$@"
}

restoring_1_6() { printf 'SET %s secret\n' product:login_10{1..5} | redis redis >/dev/null; }

conclude_1_6()					# WHEN
{
	query 'CALL mlcache.deploy_rules(mlcache.export_rules()::text)' >/dev/null
	applied 'TRUNCATE login'
	is "$(logins) $(unconfirmed login)" '5 critical' "$1: a deploy of the exported rules confirms nothing"
	applied "SELECT FROM mlcache.confirm('product:login_{id}')"
	is "$(logins) $(unconfirmed login)" '0 ' "$1: confirm() purges the rule, and ends the finding"
}
