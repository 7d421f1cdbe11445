# shellcheck shell=bash
# test/release/check-1.7.sh
#	  A view on coverage(), a lock that mlcache_locker takes, and the grants of a role for backups.

check_1_7()						# N WHEN
{
	redis redis SET product:own_7_1 cached >/dev/null
	is "$(query "SELECT count(*) > 0 FROM my_coverage AS c WHERE c::text LIKE '%product:own\\_%'")" t \
		"$2: coverage() finds the application's keys"
	is "$(query "SET ROLE mlcache_locker; SELECT my_fenced('job:$1')")" t "$2: mlcache_locker locks and checks its token"
	is "$(query "SELECT dumped::regclass FROM pg_extension, unnest(extconfig) dumped
		WHERE extname = 'mlcache' AND NOT has_table_privilege('pg_checkpoint', dumped, 'SELECT')")" '' \
		"$2: the role for backups can read all that pg_dump reads"
}
