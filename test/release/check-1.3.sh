# shellcheck shell=bash
# test/release/check-1.3.sh
#	  The result cache with its exceptions, a transaction that the release has prepared,
#	  and wrong entries that must not be served.

sum_of() { query "SELECT sum(n) FROM $1"; }
hits_of() { query "SELECT coalesce(sum(hits), 0) FROM my_results WHERE query = 'SELECT sum(n) FROM $1'"; }

sum_is_hit()					# TABLE N
{
	local before got

	before=$(hits_of "$1")
	got=$(sum_of "$1")
	[ "$got" = "$2" ] || mlc_die "not ok: the sum of $1 is $got, expected $2"
	[ "$(hits_of "$1")" -gt "$before" ]
}

# Releases before 1.5 do not see that a cast reads the tenant, and store the result for all.
mixes_tenants() { release_is_before 1.5; }
HIDDEN_TENANT="CREATE TYPE owned AS (tenant text);
	CREATE FUNCTION own(int) RETURNS owned STABLE LANGUAGE plpgsql AS 'BEGIN RETURN ROW(current_setting(''app.tenant'')); END';
	CREATE CAST (int AS owned) WITH FUNCTION own;
	CREATE FUNCTION whose() RETURNS text STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (1::owned).tenant; END'"

fetched_by()					# TENANT
{
	PGOPTIONS="-c app.tenant=$1 -c client_min_messages=warning" \
		query "SELECT mlcache.fetch('whose', 'SELECT whose()')->0->>'whose'"
}

count_served()					# KEY...
{
	local key namespace

	namespace=$(namespace)
	for key; do
		redis redis FCALL mlc_peek 1 "$key" "$namespace" | sed -n 1p
	done | grep -cx hit || true
}

store_wrong_entries()
{
	applied "$HIDDEN_TENANT"
	is "$(fetched_by north) $(fetched_by south)" 'north north' "${release:?} has stored a result for all tenants"

	# This query reads no table, so no change removes its entry, and no later check stores it anew.
	redis redis KEYS '#r:*' >other.keys
	query "SELECT mlcache.query('SELECT 1')" >/dev/null
	mapfile -t read_sets < <(redis redis KEYS '#r:*' | grep -vxFf other.keys)
	is "$(($(count_served "${read_sets[@]}") > 0))" 1 "and it serves read sets"
}

wrong_entries_are_gone()
{
	is "$(fetched_by south)" south "what $release has fetched is not served"
	is "$(count_served "${read_sets[@]}")" 0 "nor are its read sets"
}

check_1_3()						# N WHEN
{
	local table

	query "UPDATE sale SET n = $1; UPDATE ledger SET n = $1; UPDATE archive.sale SET n = $1"
	for table in ledger archive.sale; do
		is "$(sum_of $table) $(sum_of $table) $(sum_of $table) $(sum_of $table) $(hits_of $table)" "$1 $1 $1 $1 0" \
			"$2: $table is left out of the result cache"
	done
	mlc_until sum_is_hit sale "$1" || mlc_die "$2: the result cache gives no hit"
	is "$(query 'SELECT active FROM my_result_totals')" t "$2: the result cache is active"
}

leave_1_3()
{
	! mixes_tenants || store_wrong_entries
	query "BEGIN; UPDATE sale SET n = 2; PREPARE TRANSACTION 'of $release'"
}

arrived_1_3()
{
	is "$(sum_of sale) $(sum_of sale) $(sum_of sale)" '1 1 1' "what $release has prepared does not show"
	query "COMMIT PREPARED 'of $release'"
	is "$(sum_of sale)" 2 "until it is committed"
	! mixes_tenants || wrong_entries_are_gone
}
