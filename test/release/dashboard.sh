# shellcheck shell=bash
# test/release/dashboard.sh
#	  What the walks from 1.4 on add to results.sh: a role's maximum age, and views of
#	  the result cache's statistics.
#
# Source test/lib/suite.sh first, and set "release".

. "$MLC_TOP/test/release/results.sh"

dashboard() { PGUSER=dashboard "$@"; }

# What store-1.4.sql has made.
dashboard_works()				# N WHEN
{
	# A dump has no roles.
	answers "SELECT to_regrole('dashboard')" dashboard ||
		query "CREATE ROLE dashboard LOGIN; ALTER ROLE dashboard SET mlcache.result_max_age = '1h'"
	query "TRUNCATE visit; INSERT INTO visit VALUES ($1)"
	mlc_until dashboard is_hit visit "$1" || mlc_die "$2: the dashboard has no hit"
	query "INSERT INTO visit VALUES (1)"
	is "$(dashboard sum_of visit) $(sum_of visit)" "$1 $(($1 + 1))" "$2: one role has a maximum age"

	is "$(query "SELECT hits > 0 FROM my_payoff WHERE item = 'saved by hits'")" t "$2: the payoff counts hits"
	is "$(query "SELECT main_reason ~ 'left out' AND cure <> '' FROM my_results
		WHERE query = 'SELECT sum(n) FROM ledger'")" t "$2: a miss has a reason and a cure"
}
