# shellcheck shell=bash
# test/release/check-1.4.sh
#	  A role's maximum age, and views of the result cache's statistics.

as_dashboard() { PGUSER=dashboard "$@"; }

check_1_4()						# N WHEN
{
	query "TRUNCATE visit; INSERT INTO visit VALUES ($1)"
	mlc_until as_dashboard sum_is_hit visit "$1" || mlc_die "$2: the dashboard has no hit"
	query "INSERT INTO visit VALUES (1)"
	is "$(as_dashboard sum_of visit) $(sum_of visit)" "$1 $(($1 + 1))" "$2: one role has a maximum age"

	is "$(query "SELECT hits > 0 FROM my_payoff WHERE item = 'saved by hits'")" t "$2: the payoff counts hits"
	is "$(query "SELECT main_reason ~ 'left out' AND cure <> '' FROM my_results
		WHERE query = 'SELECT sum(n) FROM ledger'")" t "$2: a miss has a reason and a cure"
	is "$(query "TABLE my_result_history" 2>&1 >/dev/null)" '' "$2: the history can be read"
}
