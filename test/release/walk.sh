# shellcheck shell=bash
# test/release/walk.sh
#	  What the walks from all releases share.  A walk's argument is the directory
#	  in which test/release/run has put the release: its source, and a PostgreSQL
#	  with it below "root".  Source test/lib/suite.sh first.

. "$MLC_TOP/test/npm/modules.sh"

here=$MLC_TOP/test/release
released=${1:?test/release/run starts the walks}
PATH=$MLC_PG_BINDIR:$PATH
mlc_work
cd "$MLC_WORK" || exit 1

start_released() { MLC_PG_BINDIR=$released/root$MLC_PG_BINDIR start_postgres "$@"; }

# Redis grants only what the release's manual asked for; that of 1.0 forgot the keys of fetch().
start_guarded_redis()			# NAME PAGE
{
	local page=$released/source/$2

	# From 1.7 on, the page is in the reference.
	[ -e "$page" ] || page=$released/source/docs/reference/${2##*/}
	start_redis "$1"
	grep '^ACL SETUSER' "$page" | sed '/ on >/s/~product:\*/& ~#*/' | redis "$1" >/dev/null
}
as_application() { redis "$1" --user app --pass secret --no-auth-warning "${@:2}"; }

run_file() { psql -XAtq -v ON_ERROR_STOP=1 -v url="$MLC_REDIS_URL" -f "$here/$1"; }
answers() { [ "$(query "$1")" = "$2" ]; }
wait_armed()					# WHEN
{
	mlc_until answers "SELECT state FROM mlcache.stat_servers WHERE server = 'redis'" armed ||
		mlc_die "$1: not armed: $(query 'TABLE my_health')"
}

# An assertion that may take a while to become true.  The walk ends if it does not,
# since each later one would wait as long.
comes()							# QUERY EXPECTED WHAT
{
	mlc_until answers "$1" "$2" || mlc_die "not ok: $3; got $(query "$1"), expected $2"
	passed=$((passed + 1))
}

interface() { { run_file interface.sql && redis redis FUNCTION LIST | grep '^mlc_'; } | sort; }
ranges() { query "SELECT name, min_val, max_val FROM pg_settings WHERE name LIKE 'mlcache.%' AND min_val <> ''"; }
narrowed() { ranges | awk -F '|' 'NR == FNR { min[$1] = $2; max[$1] = $3; next }
	$1 in min && ($2 + 0 > min[$1] + 0 || $3 + 0 < max[$1] + 0)' promised.ranges -; }
stored() { query "SELECT * FROM my_rules ORDER BY id"; }

# Notes what the release offers and has stored, for works() to compare.
note_release()					# RELEASE
{
	is "$(query "SELECT default_version FROM pg_available_extensions WHERE name = 'mlcache'")" "$1" "$1 runs"
	wait_armed "$1"
	rules=$(stored)
	interface >promised
	ranges >promised.ranges
}

update_extension()
{
	query "ALTER EXTENSION mlcache UPDATE"
	is "$(query "SELECT extversion FROM pg_extension WHERE extname = 'mlcache'")" \
		"$(sed -n "s/^default_version = '\(.*\)'/\1/p" "$MLC_TOP/mlcache.control")" "it is updated"
	is "$(query "SELECT obj_description(oid, 'pg_extension') FROM pg_extension WHERE extname = 'mlcache'")" \
		"$(query "SELECT comment FROM pg_available_extensions WHERE name = 'mlcache'")" "and described as a new one is"
}

read_n() { query "SELECT mlcache.get('$1')::json->>'n'"; }
cached() { read_n "$1" >/dev/null && [ "$(redis redis EXISTS "$1")" = 1 ]; }

# What store-1.0.sql has made.  Each call leaves every key cached, so that the
# next one shows that a change reaches it.
works()							# N WHEN
{
	local kind

	wait_armed "$2"
	applied "UPDATE item SET n = $1"
	is "$(redis redis GET product:replica:1)" "{\"id\":1,\"shelf\":1,\"n\":$1}" "$2: a row is replicated"
	for kind in plain update strong filter shelf; do
		is "$(read_n "product:$kind:1")" "$1" "$2: the rule $kind follows the row"
		mlc_until cached "product:$kind:1" || mlc_die "$2: the rule $kind caches nothing"
	done
	is "$(query "SELECT mlcache.fetch('all', 'SELECT n FROM item', tags => '{items}')")" \
		"[{\"n\":$1}]" "$2: a tag follows its table"
	is "$(query "INSERT INTO guarded VALUES ($1, mlcache.lock_acquire_xact('guarded:$1'))
		RETURNING token > ALL (SELECT token FROM guarded)")" t "$2: fencing tokens grow"
	is "$(as_application redis FCALL mlc_get 1 product:plain:1 me 1000 \
		"$(query 'SELECT mlcache.lock_namespace()')" | sed -n 1p)" hit "$2: an application has hits"
	is "$(query "SET client_min_messages = warning; SELECT * FROM mlcache.audit('item')" 2>&1)" '' "$2: no copy is wrong"
	is "$(query "SELECT * FROM my_health WHERE severity = 'critical'" 2>&1)" '' "$2: nothing is critical"
	is "$(stored)" "$rules" "$2: the rules are the same"
	is "$(interface | comm -23 promised -)" '' "$2: all of the interface is there, without new overloads"
	is "$(narrowed)" '' "$2: the settings take all values that they took"
}

# A dump has neither.  Programs take locks, which needs mlcache_admin.
ROLES='CREATE ROLE app LOGIN; CREATE ROLE program LOGIN IN ROLE app'
MEMBERS='GRANT mlcache_writer TO app; GRANT mlcache_admin TO program'

store_1_1()
{
	run_file store-1.0.sql >/dev/null
	query "$ROLES; $MEMBERS"
	run_file store-1.1.sql >/dev/null
}

documents() { query "TABLE my_documents ORDER BY key" && query "TABLE my_merge_rules ORDER BY 1, 2, 3"; }

# What store-1.1.sql has made.  The walk has noted documents() in $documents.
documents_work()				# N WHEN
{
	local key

	applied "UPDATE actor SET n = $1"
	for key in film:1 cast:1 actor:7 total; do
		is "$(PGUSER=app read_n "product:$key")" "$1" "$2: the document $key follows its tables"
		mlc_until cached "product:$key" || mlc_die "$2: the document $key is not cached"
	done
	is "$(documents)" "${documents:?}" "$2: documents and merge rules are the same"
}

# Runs PROGRAM.py and PROGRAM.js with the release's clients.  Call npm_modules first.
# The programs have no vary, for which clients warn from 1.4 on.
clients_print()					# PROGRAM EXPECTED WHEN
{
	local socket=$MLC_WORK/redis/redis.sock clients=$released/source/clients

	is "$(PYTHONPATH=$clients/python "$MLC_PYTHON" -BW ignore::FutureWarning "$here/$1.py" "$socket" 2>&1)" "$2" "$3: the release's Python client runs $1"
	is "$(NODE_PATH=$MLC_NODE_MODULES node --no-warnings "$here/$1.js" "$clients/node" "$socket" 2>&1)" "$2" "$3: the release's Node client runs $1"
}

# A worker that misses an object of the newest script fails, and is started again.
finish()						# SERVER...
{
	local server

	for server; do
		is "$(grep -E 'PANIC:|was terminated by signal|ERROR: .* does not exist' "$server/log" || true)" '' \
			"nothing has crashed or was missed in $server"
	done
	verdict
}
