# shellcheck shell=bash
# test/release/check-1.1.sh
#	  Documents, merge rules, sites and an HTTP cache.  The walk's server is a site, and
#	  "peer" is another, which is upgraded after it.  Each upgrade finds changes pending.

#
# Documents.
#

stored_documents() { query "TABLE my_documents ORDER BY key" && query "TABLE my_merge_rules ORDER BY 1, 2, 3"; }

documents_work()				# N WHEN
{
	local key

	applied "UPDATE actor SET n = $1"
	for key in film:1 cast:1 actor:7 total; do
		PGUSER=app key_shows "product:$key" "$1" "$2"
	done
	is "$(stored_documents)" "$documents" "$2: documents and merge rules are the same"
}

# The table has gained a column since the document was attached.  Only in 1.1 does * leave it out.
poster_stays()					# WHEN
{
	local shown='{"id":1,"title":"Harbour","price":null}'

	if [ "${release:?}" = 1.1 ]; then
		shown='{"id":1,"title":"Harbour"}'
		comes "SELECT string_agg(finding || ' ' || subject, ', ') FROM my_health WHERE finding ~ '^document'" \
			'document drifted product:poster:{id}' "$1: health() tells of a document's drift"
	fi
	query "ALTER TABLE poster ALTER title TYPE varchar(20)"
	is "$(query "SELECT mlcache.get('product:poster:1')")" "$shown" "$1: a document passes a migration, and shows what it showed"
}

#
# Merged changes and sites.
#

sites=(primary peer)
site=primary
# What page 1 must add up to.  Each way of writing has a decimal place of its own.
views=0 round=0
# Those two numbers as a dump would have them now, and as each dump has them.
dumpable=
declare -A dumped

at() { site=$1 && export PGHOST=$MLC_WORK/$1; }
redis_of_site() { if [ "$site" = peer ]; then echo peer-redis; else echo redis; fi; }

subscribe()						# SITE TO
{
	at "$1"
	PGOPTIONS='-c client_min_messages=warning' query "CREATE SUBSCRIPTION $1_from_$2
		CONNECTION 'host=$MLC_WORK/$2 port=$PGPORT user=postgres dbname=postgres' PUBLICATION mlcache WITH (binary)"
}

make_sites()
{
	query "SELECT FROM mlcache.site('primary')"
	start_release peer peer-redis
	run_store_file 1.0
	run_store_file 1.1
	query "SELECT FROM mlcache.site('peer')"
	subscribe peer primary
	subscribe primary peer
}

# The flusher has heard of the new interval when it has answered flush().
flush_every()					# INTERVAL
{
	queries "ALTER SYSTEM SET mlcache.flush_interval = '$1'" "SELECT FROM pg_reload_conf()"
	mlc_until answers "SHOW mlcache.flush_interval" "$1"
	query "SELECT FROM mlcache.flush('page')"
}

buffered()						# COLUMN OPERAND...
{
	[ "$(as_application "$(redis_of_site)" FCALL mlc_merge 1 product:page:1 "$(namespace)" "$@")" = ok ]
}

write_in_three_ways()
{
	round=$((round + 1)) views=$((views + 111))
	queries "ALTER SYSTEM SET mlcache.buffer_keys = 100000" "SELECT FROM pg_reload_conf()"
	mlc_until buffered views 100 peak "$round" title "round $round" ||
		mlc_die "the Redis of $site takes no changes"
	PGUSER=app query "SELECT FROM mlcache.merge('product:page:1', '{\"views\": 10, \"tags\": [$round]}')"
	PGUSER=app query "UPDATE page SET views = views + 1 WHERE id = 1"
}

settled()						# WHEN
{
	local was=$site name

	for name in "${sites[@]}"; do
		at "$name"
		comes "SELECT views, peak, tags FROM page WHERE id = 1" "$views|$round|{$(seq -s , "$round")}" \
			"$1: $name has every change once"
		comes "SELECT mlcache.get('product:page:1')::json->>'views'" "$views" "$1: and so has its cache"
	done
	at "$was"
	dumpable="$views $round"
}

# Leaves a change in Redis, one in the queue, one that is not sealed, and a batch
# of the other site that is not applied.
leave_pending()					# OTHER-SITE
{
	local was=$site before=$views

	flush_every 1d
	write_in_three_ways
	# A dump has the table and the queue, but not what is in Redis.
	dumpable="$((before + 11)) $round"
	at "$1"
	write_in_three_ways
	query "SELECT FROM mlcache.flush('page')"
	at "$was"
	comes "SELECT received > applied FROM my_sites WHERE name = '$1'" t "a batch waits at $site"
	is "$(query "SELECT views, mlcache.get('product:page:1')::json->>'views' FROM page WHERE id = 1")" \
		"$((before + 1))|$((before + 111))" "changes wait at $site"
}

# The settings are not reloaded, so only the flusher of the next start finds what is pending.
# It must collect the changes in Redis although nobody has asked for the buffer.
flush_after_restart() { queries "ALTER SYSTEM SET mlcache.flush_interval = '100ms'" "ALTER SYSTEM RESET mlcache.buffer_keys"; }

# A merged title loses a conflict, and a merged stock is rejected by the table's check.
store_losers()
{
	query "SELECT FROM mlcache.merge('product:page:2', '{\"title\": \"Desk lamp\"}');
		UPDATE page SET title = 'Floor lamp' WHERE id = 2"
	queries "SELECT FROM mlcache.flush('page')" "SELECT FROM mlcache.merge('product:page:2', '{\"stock\": -10}')"
}

losers_come_back()				# WHEN
{
	is "$(query "SELECT stock, title FROM page WHERE id = 2")" '5|Floor lamp' "$1: what lost in $release is left out"
	query "UPDATE page SET stock = stock + 20 WHERE id = 2"
	query "SELECT count(mlcache.retry(id)) FROM my_rejected" >/dev/null
	query "SELECT count(mlcache.undo(id)) FROM my_conflicts WHERE key = 'product:page:2'" >/dev/null
	is "$(query "SELECT stock, title FROM page WHERE id = 2")" '15|Desk lamp' "$1: and can be put back"
}

upgrade_peer()
{
	local name title

	at peer
	leave_pending primary
	flush_after_restart
	restart_with_today peer peer-redis
	update_extension
	settled "both updated"
	title=$(query "SELECT title FROM page WHERE id = 1")
	for name in "${sites[@]}"; do
		at "$name"
		comes "SELECT stock, title FROM page WHERE id = 2" '15|Desk lamp' "$name has what was put back"
		comes "SELECT title FROM page WHERE id = 1" "$title" "$name has the same title"
		is "$(query "SELECT string_agg(name || ' ' || state, ', ' ORDER BY name) FROM my_sites")" \
			'peer member, primary member' "$name knows both sites"
		is "$(query "TABLE my_rejected" 2>&1)" '' "$name has rejected nothing"
	done
	stop_and_read_log peer
	at primary
}

#
# The HTTP cache.
#

varnish=
stop_varnish() { [ -z "$varnish" ] || { kill "$varnish" && wait "$varnish"; }; }
mlc_on_exit stop_varnish

get_page()						# KEY
{
	local http

	exec {http}<>"/dev/tcp/127.0.0.1/$port" || return 1
	printf 'GET /%s HTTP/1.0\r\n\r\n' "$1" >&"$http"
	tail -n 1 <&"$http" | grep -xE '[0-9]+'
}
varnish_answers() { (get_page ready) >/dev/null 2>&1; }

start_varnish()
{
	port=$(mlc_free_port)
	varnishd -F -j none -T none -a "127.0.0.1:$port" -f "$MLC_TOP/test/release/edge.vcl" -n "$MLC_WORK/varnish" \
		-p "vcl_path=$MLC_TOP/contrib/http" -p thread_pool_min=10 >varnish.log 2>&1 &
	varnish=$!
	# It runs the C compiler first, which takes minutes beside the stress tests.
	mlc_until varnish_answers || mlc_die "Varnish does not answer: $(cat varnish.log)"
	query "CREATE SERVER edge FOREIGN DATA WRAPPER mlcache
			OPTIONS (url 'http://127.0.0.1:$port', kind 'varnish', repeat_after '0');
		CREATE USER MAPPING FOR PUBLIC SERVER edge OPTIONS (password 'secret')"
}

purged()						# WHEN
{
	local version

	version=$(queries "UPDATE item SET n = n" "SELECT mlcache.last_commit_version()")
	comes "SELECT applied >= '$version' FROM my_servers WHERE server = 'edge'" t "$1: Varnish is up to date"
}

# The repeated purge of a rule drops all pages, so one round may also lose the other page.
one_page_is_purged()			# WHEN
{
	local changed other

	purged "$1"
	changed=$(get_page product:plain:1) other=$(get_page product:plain:2)
	purged "$1"
	[ "$(get_page product:plain:1)" != "$changed" ] || mlc_die "not ok: $1: the page of a changed row is not purged"
	[ "$(get_page product:plain:2)" = "$other" ]
}

#
# The stops of the walk.
#

prepare_1_1()
{
	make_sites
	if command -v varnishd >/dev/null; then
		start_varnish
	else
		echo "skip: release (the HTTP cache: Varnish is not installed)"
	fi
	documents=$(stored_documents)
	store_losers
}

check_1_1()						# N WHEN
{
	documents_work "$1" "$2"
	[ -z "$varnish" ] || mlc_until one_page_is_purged "$2" || mlc_die "not ok: $2: a change purges other pages too"
	write_in_three_ways
	settled "$2"
}

leave_1_1() { leave_pending peer; }

backlog_1_1()
{
	query "UPDATE actor SET n = 2"
	flush_after_restart
	views_at_restart=$(query "SELECT views FROM page WHERE id = 1")
}

refused_1_1()
{
	is_refused "UPDATE page SET views = views + 1000 WHERE id = 1" "a write to a table with merge rules"
	is "$(query "SELECT views FROM page WHERE id = 1")" "$views_at_restart" "before the update, the flusher waits"
}

arrived_1_1()
{
	is "$(read_n product:film:1) $(read_n product:total)" '2 2' "the backlog reaches the documents"
	settled "what was pending"
	[ -z "$varnish" ] || is "$(query "SELECT count(*) FROM mlcache.http_owner")" 1 "the HTTP cache has an owner, so copies leave it alone"
}

dumped_1_1() { dumped[$1]=$dumpable; }

restored_1_1()					# DUMP
{
	site=restored-$1 sites=("restored-$1")
	read -r views round <<<"${dumped[$1]}"
	query "SELECT FROM mlcache.site_leave()"
	[ -z "$varnish" ] || query "SELECT FROM mlcache.take_over('edge')"
	comes "SELECT views FROM page WHERE id = 1" "$views" "dump of $1: the queue is applied"
}

conclude_1_1()					# WHEN
{
	losers_come_back "$1"
	poster_stays "$1"
	is_restored || upgrade_peer
}
