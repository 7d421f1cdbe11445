/*-------------------------------------------------------------------------
 *
 * delivery/deliver/sibling.c
 *	  Two servers of one database that have one namespace in one Redis.
 *
 * A Redis process arms a namespace once for all its numbered databases.  So the relay feeds
 * the second server under a private namespace.  Plain GET and SET work there, and guarded
 * readers, who know only the declared namespace, get no hits.
 *
 * The private name is a hash of where both servers lead, and is in use while it has a record
 * (redis/visit.c).  So it outlasts a restart, and ends when either server moves or goes.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "common/hashfn.h"
#include "common/pg_prng.h"
#include "delivery/deliver/sibling.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "redis/claim.h"
#include "redis/visit.h"
#include "shm/trouble.h"

static MlcServer *
with_private_namespace(const MlcServer *server, const MlcServer *sibling)
{
	uint64		hash = hash_combine64(server->place + server->serverid, sibling->place + sibling->serverid);
	char	   *ns = psprintf("second.%016llx", (unsigned long long) hash);
	List	   *settings = list_make1(makeDefElem("namespace", (Node *) makeString(ns), -1));
	MlcServer  *result;

	/* The first option of a name counts. */
	settings = list_concat(settings, server->settings);
	result = mlc_server_make(MyDatabaseId, server->serverid, server->name, settings);
	result->paused = server->paused;
	return result;
}

MlcServer *
mlc_sibling_find_server(Oid serverid, MlcSibling **sibling)
{
	MlcServer  *server = mlc_server_find(serverid);
	ListCell   *lc;

	*sibling = NULL;
	if (server == NULL)
		return NULL;
	foreach(lc, mlc_server_all())
	{
		MlcServer  *other = lfirst_oid(lc) != serverid ? mlc_server_find(lfirst_oid(lc)) : NULL;
		MlcServer  *second;

		if (other == NULL || strcmp(other->ns, server->ns) != 0)
			continue;
		second = with_private_namespace(server, other);
		if (mlc_visit_find(second, MLC_VISIT_USED) == NULL)
			continue;
		*sibling = palloc(sizeof(MlcSibling));
		(*sibling)->serverid = other->serverid;
		(*sibling)->detail = psprintf("The namespace \"%s\" in this Redis belongs to server \"%s\". "
									  "Changes still reach this Redis, but only a plain GET gets hits from it.",
									  server->ns, other->name);
		(*sibling)->advice = mlc_claim_namespace_fix(server);
		return second;
	}
	return server;
}

bool
mlc_sibling_yield(const MlcServer *server, Oid sibling)
{
	foreach_ptr(MlcTarget, other, mlc_targets)
	{
		MlcServer  *second;

		if (other->server->serverid != sibling)
			continue;
		second = with_private_namespace(server, other->server);
		if (mlc_visit_find(second, MLC_VISIT_USED) == NULL)
			mlc_visit_record(second, MLC_VISIT_USED, pg_prng_uint64(&pg_global_prng_state));
		if (mlc_visit_find(second, MLC_VISIT_USED) == NULL)
			return false;
		pg_atomic_fetch_add_u32(&mlc_relay->generation, 1);
		return true;
	}
	return false;
}

void
mlc_sibling_report(const MlcTarget *target)
{
	const MlcSibling *sibling = target->sibling;
	const char *name = target->server->name;

	if (sibling &&
		mlc_trouble_report(MyDatabaseId, MLC_FINDING_NAMESPACE_SHARED, name, sibling->detail, sibling->advice))
		ereport(WARNING,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("mlcache: server \"%s\" shares its namespace with another server", name),
				 errdetail("%s", sibling->detail),
				 errhint("%s", sibling->advice)));
}
