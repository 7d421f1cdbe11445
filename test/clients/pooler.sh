# shellcheck shell=bash
# test/clients/pooler.sh
#	  A PgBouncer in transaction mode before the server that was started last.
#
# Source test/lib/suite.sh first, and call mlc_work.

poolers=()

# Exports MLC_POOLER, the directory of its socket, unless it is not installed.
start_pooler()					# SETTING DATABASE...
{
	local pgbouncer database

	if ! pgbouncer=$(PATH=$PATH:/usr/sbin command -v pgbouncer); then
		echo "skip: clients behind PgBouncer (it is not installed)"
		return
	fi
	export MLC_POOLER=$MLC_WORK/pooler${#poolers[@]}
	mlc_as mkdir "$MLC_POOLER"
	{
		printf '%s\n' '[pgbouncer]' "listen_port = $PGPORT" "unix_socket_dir = $MLC_POOLER" \
			'auth_type = any' 'pool_mode = transaction' "$1" '[databases]'
		for database in "${@:2}"; do
			echo "$database host=$PGHOST port=$PGPORT user=$PGUSER"
		done
	} >"$MLC_POOLER/ini"
	mlc_exec "$pgbouncer" "$MLC_POOLER/ini" >"$MLC_POOLER/log" 2>&1 </dev/null &
	poolers+=($!)
	disown $!
	[ ${#poolers[@]} -gt 1 ] || mlc_on_exit stop_poolers
	mlc_until test -S "$MLC_POOLER/.s.PGSQL.$PGPORT"
}
stop_poolers() { kill "${poolers[@]}"; }
