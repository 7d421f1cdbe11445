# shellcheck shell=bash
# test/release/watched.sh
#	  The walk from a release that has watched tables: a new library that finds WAL
#	  unread, then ALTER EXTENSION, then the release's dump restored.  It has three
#	  parts, so that a release can add to it, and calls "also_works N WHEN" at each stop.
#
# Source test/lib/suite.sh first, and set "release".

. "$MLC_TOP/test/release/walk.sh"

WATCHED=(stock depot.bin)

# The objects that CREATE EXTENSION makes, as sql/versions.sql describes them.
objects_of_release()
{
	{
		echo 'BEGIN;'
		sed '/^CREATE EXTENSION/,$d' "$MLC_TOP/sql/versions.sql"
		echo "CREATE EXTENSION mlcache VERSION '${release:?}'; SELECT * FROM mlctest.shape() ORDER BY 1, 2; ROLLBACK;"
	} | psql -XAtq -v ON_ERROR_STOP=1 -d template1
}

result() { query "SELECT mlcache.query('SELECT n FROM $1 WHERE id = 1')->0->>'n'"; }
hits() { query "SELECT coalesce(sum(hits_l1 + hits_l2), 0) FROM mlcache.stat_queries"; }
hits_with()						# TABLE N
{
	local before

	before=$(hits)
	[ "$(result "$1")" = "$2" ] || mlc_die "not ok: a query of $1 gives $(result "$1"), expected $2"
	[ "$(hits)" -gt "$before" ]
}

watched() { query "SELECT * FROM my_watched ORDER BY relation::text"; }
change_watched() { echo "UPDATE stock SET n = $1; UPDATE depot.bin SET n = $1"; }

# What store-1.2.sql has made.  All of it is cached afterwards.
read_sets_show()				# N WHEN
{
	local table

	for table in "${WATCHED[@]}"; do
		mlc_until hits_with "$table" "$1" || mlc_die "$2: a query of $table is not cached"
	done
	is "$(read_n product:stock:1)" "$1" "$2: a document follows its read set"
	mlc_until cached product:stock:1 || mlc_die "$2: a document with a read set is not cached"
	clients_print memoize "$1 hit" "$2"
	is "$(watched)" "$watched" "$2: the same tables are watched"
}

all_works()						# N WHEN
{
	works "$1" "$2"
	documents_work "$1" "$2"
	clients_print program "$1 $1 $1 $1 redis" "$2"
	applied "$(change_watched "$1")"
	read_sets_show "$1" "$2"
	also_works "$1" "$2"
}

# The program has no vary, for which it is warned.
todays_client() { PYTHONPATH=$MLC_TOP/clients/python "$MLC_PYTHON" -BW ignore::FutureWarning "$here/memoize.py" "$MLC_WORK/redis/redis.sock" 2>&1; }

run_release()					# FILE... to store beside that of 1.1
{
	local file

	npm_modules >/dev/null
	start_guarded_redis redis docs/redis.md
	start_released primary
	objects_of_release >released.objects
	store_1_1
	for file; do
		run_file "$file" >/dev/null
	done
	note_release "$release"
	documents=$(documents) watched=$(watched)
	all_works 1 "$release"
	pg_dump -Fc -f dump
}

change_library()
{
	# No relay of the release reads these changes.
	queries "ALTER SYSTEM SET mlcache.relay_enabled = off" "SELECT FROM pg_reload_conf()"
	comes "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'mlcache relay'" 0 "the relay of $release leaves"
	query "UPDATE item SET n = 2; UPDATE actor SET n = 2; $(change_watched 2)"
	query "ALTER SYSTEM RESET mlcache.relay_enabled"
	stop_postgres primary
	start_postgres primary
}

walk_on()
{
	wait_armed "new library"
	applied "INSERT INTO item VALUES (9, 9, 0); DELETE FROM item WHERE id = 9"
	is "$(redis redis GET product:replica:1)" '{"id":1,"shelf":1,"n":2}' "the WAL of $release is delivered"
	is "$(read_n product:filter:1) $(read_n product:film:1) $(read_n product:total)" '2 2 2' "to rules and documents"
	read_sets_show 2 "WAL of $release"
	all_works 3 "new library"
	is "$(todays_client)" '3 hit' "today's Python client needs only the library"
	is "$(objects_of_release | diff released.objects - || true)" '' "VERSION '$release' makes what a fresh install of it made"
	is "$(($(wc -l <released.objects) > 500))" 1 "and those objects were described"

	update_extension
	all_works 4 "updated"
	query "CREATE TABLE depot.later PARTITION OF depot.bin DEFAULT"
	is "$(query "SELECT count(*) FROM my_watched WHERE relation = 'depot.later'::regclass")" 1 \
		"a table that $release watched takes new partitions"

	stop_postgres primary
	stop_redis redis
	start_guarded_redis redis docs/redis.md
	start_postgres restored
	query "$ROLES"
	pg_restore --exit-on-error -d postgres dump
	query "$MEMBERS"
	all_works 5 "restored"
	finish primary restored
}
