# shellcheck shell=bash
# test/clients/pooler.sh
#	  A PgBouncer in transaction mode, or a pgpool, before the server that was started last.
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

# Exports MLC_PGPOOL, the directory of the socket of a pgpool that sends all reads to the standby.
start_pgpool()					# STANDBY'S-DIRECTORY
{
	local pgpool dir=$MLC_WORK/pgpool

	if ! pgpool=$(PATH=$PATH:/usr/sbin command -v pgpool); then
		echo "skip: clients behind pgpool (it is not installed)"
		return
	fi
	export MLC_PGPOOL=$dir
	mkdir "$dir"
	printf "%s = '%s'\n" backend_clustering_mode streaming_replication num_init_children 4 \
		listen_addresses '' pcp_listen_addresses '' port "$PGPORT" socket_dir "$dir" pcp_socket_dir "$dir" \
		logdir "$dir" pid_file_name "$dir/pid" sr_check_user "$PGUSER" sr_check_period 0 \
		backend_hostname0 "$PGHOST" backend_port0 "$PGPORT" backend_weight0 0 \
		backend_hostname1 "$1" backend_port1 "$PGPORT" backend_weight1 1 >"$dir/conf"
	"$pgpool" -n -f "$dir/conf" >"$dir/log" 2>&1 </dev/null &
	pgpool_pid=$!
	mlc_on_exit stop_pgpool
	mlc_until psql -h "$dir" -Xqc '' 2>/dev/null
}
stop_pgpool() { kill -INT "$pgpool_pid" && wait "$pgpool_pid"; }
