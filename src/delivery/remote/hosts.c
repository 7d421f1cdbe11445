/*-------------------------------------------------------------------------
 *
 * delivery/remote/hosts.c
 *	  The list of hosts in a connection of libpq.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "delivery/remote/hosts.h"

#define LEAST_TIMEOUT 2			/* s, as in libpq before version 17 */

static bool
is_host_list(const PQconninfoOption *option)
{
	if (option->val == NULL || strchr(option->val, ',') == NULL)
		return false;
	return strcmp(option->keyword, "host") == 0 || strcmp(option->keyword, "hostaddr") == 0 || strcmp(option->keyword, "port") == 0;
}

MlcHosts
mlc_hosts_of(PGconn *pg)
{
	PQconninfoOption *options = PQconninfo(pg);
	MlcHosts	hosts = {.count = 1};

	for (const PQconninfoOption *option = options; option && option->keyword; option++)
	{
		if (is_host_list(option))
		{
			hosts.count = 1;
			for (const char *at = option->val; *at; at++)
				hosts.count += *at == ',';
		}
		else if (option->val && strcmp(option->keyword, "connect_timeout") == 0 && atoi(option->val) > 0)
			hosts.timeout = INT64CONST(1000) * Max(atoi(option->val), LEAST_TIMEOUT);
	}
	PQconninfoFree(options);
	return hosts;
}

PGconn *
mlc_hosts_start_with_next(PGconn *pg)
{
	PQconninfoOption *options = PQconninfo(pg);
	const char **names;
	const char **values;
	int			count = 0;

	if (options == NULL)
		ereport(ERROR, (errcode(ERRCODE_OUT_OF_MEMORY), errmsg("out of memory")));
	while (options[count].keyword)
		count++;
	names = palloc0(sizeof(char *) * (count + 1));
	values = palloc0(sizeof(char *) * (count + 1));
	for (int i = 0; i < count; i++)
	{
		const char *value = options[i].val;

		if (is_host_list(&options[i]))
			value = psprintf("%s,%.*s", strchr(value, ',') + 1, (int) strcspn(value, ","), value);
		names[i] = options[i].keyword;
		values[i] = value;
	}
	PQfinish(pg);
	pg = PQconnectStartParams(names, values, false);
	PQconninfoFree(options);
	return pg;
}
