# shellcheck shell=bash
# test/release/common.sh
#	  What test/release/walk and the files of checks share.  Source test/lib/suite.sh first.
#
# The walk sets "release", the directory "released", and "stage", which is stored, restarted,
# updated or restored.  Its server is "primary" until a dump is restored, and its Redis is "redis".

release_is_before() { ! printf '%s\n' "$1" "${release:?}" | sort -CV; }

# Today's library works with the SQL objects of 1.9 and later, and refuses older ones.
objects_are_refused() { release_is_before 1.9; }

is_restored() { [ "${stage:?}" = restored ]; }

#
# Servers.
#

# The release's users of Redis may do anything.  They get today's ACL in the upgrade.
start_release()					# SERVER REDIS
{
	local user

	start_redis "$2"
	for user in mlcache app; do
		redis "$2" ACL SETUSER "$user" on '>secret' allkeys allchannels allcommands >/dev/null
	done
	MLC_PG_BINDIR=${released:?}/root$MLC_PG_BINDIR start_postgres "$1" "wal_retrieve_retry_interval = 100ms"
}

# The file's server is the Redis that was started last.
run_store_file()				# VERSION
{
	psql -XAtq -v ON_ERROR_STOP=1 -v url="$MLC_REDIS_URL" -f "$MLC_TOP/test/release/store-$1.sql" >/dev/null
}

apply_acl()						# REDIS
{
	is "$(grep '^ACL SETUSER' "$MLC_TOP/docs/reference/redis.md" | redis "$1" | sort -u)" OK "$1 takes the manual's ACL"
}

restart_with_today()			# SERVER REDIS
{
	stop_postgres "$1"
	apply_acl "$2"
	start_postgres "$1"
}

# Leaves the messages of the update in "update_said".
update_extension()
{
	update_said=$(query "SET lock_timeout = '$MLC_PATIENCE s'; ALTER EXTENSION mlcache UPDATE" 2>&1) ||
		mlc_die "not ok: the update fails: $update_said"
	is "$(query "SELECT extversion FROM pg_extension WHERE extname = 'mlcache'")" \
		"$(sed -n "s/^default_version = '\(.*\)'/\1/p" "$MLC_TOP/mlcache.control")" "it is updated"
	is "$(query "SELECT obj_description(oid, 'pg_extension') FROM pg_extension WHERE extname = 'mlcache'")" \
		"$(query "SELECT comment FROM pg_available_extensions WHERE name = 'mlcache'")" "and described as a new one is"
}

# A worker that misses an object fails and is started again, which only the log shows.
stop_and_read_log()				# SERVER
{
	stop_postgres "$1"
	is "$(grep -E 'PANIC:|TRAP:|was terminated by signal|ERROR: .* does not exist' "$1/log" || true)" '' \
		"nothing has crashed or was missed in $1"
}

#
# Assertions.
#

answers() { [ "$(query "$1")" = "$2" ]; }

# An assertion that may take a while to become true.  The walk ends if it does not,
# since each later one would wait as long.
comes()							# QUERY EXPECTED WHAT
{
	mlc_until answers "$1" "$2" || mlc_die "not ok: $3; got $(query "$1"), expected $2"
	passed=$((passed + 1))
}

wait_armed()					# WHEN
{
	mlc_until answers "SELECT state FROM my_servers WHERE server = 'redis'" armed ||
		mlc_die "$1: not armed: $(query 'TABLE my_health')"
}

is_refused()					# STATEMENT WHAT
{
	local said

	said=$(psql -XAtq -v VERBOSITY=verbose -c "$1" 2>&1) || true
	[[ $said != *'ERROR:  55000:'*'ALTER EXTENSION mlcache UPDATE'* ]] || said=refused
	is "$said" refused "before the update, $2 is refused with an error that names the update"
}

#
# Reading the caches.
#

namespace() { query 'SELECT mlcache.lock_namespace()'; }
as_application() { redis "$1" --user app --pass secret --no-auth-warning "${@:2}"; }
read_n() { query "SELECT mlcache.get('$1')::json->>'n'"; }
is_cached() { read_n "$1" >/dev/null && [ "$(redis redis EXISTS "$1")" = 1 ]; }

# The key is cached afterwards, so that the next stop shows that a change reaches it.
key_shows()						# KEY N WHEN
{
	is "$(read_n "$1")" "$2" "$3: $1 follows its rows"
	mlc_until is_cached "$1" || mlc_die "$3: $1 is not cached"
}

# For the action "delete", whose keys the application stores.
change_deletes()				# CHANGE KEY WHAT
{
	redis redis SET "$2" old >/dev/null
	applied "$1"
	is "$(redis redis EXISTS "$2")" 0 "$3"
}
