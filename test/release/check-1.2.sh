# shellcheck shell=bash
# test/release/check-1.2.sh
#	  Watched tables, and a document that uses read sets.

# From 1.2 on, a fresh install has a script of its own.  sql/versions.sql updates the objects
# that the chain of update scripts makes, so the two must agree.
objects_of_release()
{
	{
		echo 'BEGIN;'
		sed '/^CREATE EXTENSION/,$d' "$MLC_TOP/sql/versions.sql"
		echo "CREATE EXTENSION mlcache VERSION '${release:?}'; SELECT * FROM mlctest.shape() ORDER BY 1, 2; ROLLBACK;"
	} | psql -XAtq -v ON_ERROR_STOP=1 -d template1
}

stored_watches() { query "SELECT * FROM my_watched ORDER BY relation::text"; }
change_watched() { echo "UPDATE stock SET n = $1; UPDATE depot.bin SET n = $1"; }
query_hits() { query "SELECT coalesce(sum(hits_l1 + hits_l2), 0) FROM mlcache.stat_queries"; }

query_is_hit()					# TABLE N
{
	local before got

	before=$(query_hits)
	got=$(query "SELECT mlcache.query('SELECT n FROM $1 WHERE id = 1')->0->>'n'")
	[ "$got" = "$2" ] || mlc_die "not ok: a query of $1 gives $got, expected $2"
	[ "$(query_hits)" -gt "$before" ]
}

read_sets_show()				# N WHEN
{
	local table

	for table in stock depot.bin; do
		mlc_until query_is_hit "$table" "$1" || mlc_die "$2: a query of $table is not cached"
	done
	key_shows product:stock:1 "$1" "$2"
}

prepare_1_2()
{
	watches=$(stored_watches)
	objects_of_release >released.objects
}

check_1_2()						# N WHEN
{
	applied "$(change_watched "$1")"
	read_sets_show "$1" "$2"
	is "$(stored_watches)" "$watches" "$2: the same tables are watched"
}

backlog_1_2() { query "$(change_watched 2)"; }

arrived_1_2()
{
	read_sets_show 2 "the backlog"
	is "$(objects_of_release | diff released.objects - || true)" '' "VERSION '$release' makes what a fresh install of it made"
	is "$(($(wc -l <released.objects) > 500))" 1 "and those objects were described"
}

conclude_1_2()					# WHEN
{
	query "CREATE TABLE depot.later PARTITION OF depot.bin DEFAULT"
	is "$(query "SELECT count(*) FROM my_watched WHERE relation = 'depot.later'::regclass")" 1 \
		"$1: a table that $release watched takes new partitions"
}
