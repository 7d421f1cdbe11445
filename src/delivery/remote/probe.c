/*-------------------------------------------------------------------------
 *
 * delivery/remote/probe.c
 *	  Asks a primary which keys of a rule have rows.
 *
 * postgres_fdw sends no semijoin, so it would fetch every row of each key, and a key may stand
 * for a whole category.  Here the primary gets all keys in one query, and stops at a key's first row.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/catalog.h"
#include "base/list.h"
#include "base/subxact.h"
#include "delivery/remote/condition.h"
#include "delivery/remote/probe.h"
#include "foreign/foreign.h"

struct MlcRemoteProbe
{
	MemoryContext context;
	MlcFollowed *followed;
	bool		is_exact;
	char	   *conninfo;
	MlcLogin   *conn;
	char	   *condition;
};

static void
find_login(void *arg)
{
	MlcRemoteProbe *probe = arg;
	Oid			relid = probe->followed->rule->relid;

	probe->conninfo = mlc_login_conninfo(GetForeignTable(relid)->serverid, mlc_catalog_owner(relid));
}

MlcRemoteProbe *
mlc_remote_probe_open(const MlcRule *rule, bool is_exact)
{
	MlcRemoteProbe *probe = palloc0(sizeof(MlcRemoteProbe));

	probe->context = CurrentMemoryContext;
	probe->followed = mlc_followed_make(rule);
	probe->is_exact = is_exact;
	return mlc_subxact_try(find_login, probe) == NULL ? probe : NULL;
}

static void
connect_probe(MlcRemoteProbe *probe)
{
	MemoryContext old = MemoryContextSwitchTo(probe->context);

	probe->conn = mlc_login_connect_in_context(probe->conninfo);
	probe->condition = mlc_remote_condition(probe->conn, probe->followed, probe->is_exact);
	MemoryContextSwitchTo(old);
}

List *
mlc_remote_probe_ask(MlcRemoteProbe *probe, const List *keys)
{
	List	   *found = NIL;

	if (probe->condition == NULL)
		connect_probe(probe);

	/*
	 * For a column with few values the planner expects a scan to find each at
	 * once, but a key may have no row.
	 */
	mlc_login_send(probe->conn, psprintf("SET LOCAL enable_seqscan = off; SELECT column1 FROM %s WHERE EXISTS (SELECT FROM %s r WHERE %s)",
										 mlc_remote_keys(probe->followed, keys, 0, list_length(keys)),
										 mlc_followed_table(probe->followed), probe->condition));
	(void) mlc_login_await(probe->conn, -1);
	foreach_ptr(List, row, mlc_login_rows(probe->conn))
		found = lappend_int(found, mlc_remote_key_number(linitial(row), 0, list_length(keys)));
	return found;
}
