/*-------------------------------------------------------------------------
 *
 * lock/servers.c
 *	  Which Redis keeps the locks of a database, and which get copies.
 *
 * The lock server is the one with the option "locks", or else the first by name.  When
 * a new or renamed server would come first, the present one gets the option.  So the
 * choice is dumped, replicated and dropped with the server.
 *
 * A program locks in whichever Redis it has, so sessions enter their locks in the others too.
 * In a Redis Cluster the namespace is a hash tag, so that all locks are in one slot.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/extras.h"
#include "base/list.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_foreign_server.h"
#include "commands/defrem.h"
#include "lock/servers.h"
#include "nodes/makefuncs.h"
#include "redis/server.h"
#include "rule/disguise.h"
#include "rule/match.h"
#include "shm/delivery.h"
#include "storage/lmgr.h"
#include "utils/inval.h"

static MlcLink *
choose(List *servers)
{
	foreach_ptr(MlcLink, server, servers)
	{
		if (server->has_locks)
			return server;
	}
	return servers != NIL ? linitial(servers) : NULL;
}

MlcLink *
mlc_servers_node(MlcLink *link, const char *ns)
{
	MlcLink    *whole = mlc_link_whole(link);
	MlcLink    *node = mlc_link_node(whole, ns, strlen(ns));

	return node ? node : whole;
}

StaticAssertDecl(MLC_MAX_TARGETS <= 64, "each target has a bit");

bool
mlc_servers_is_live(Oid serverid)
{
	int			states = mlc_delivery_states(mlc_segment_my_relay(), serverid);
	int			live = MLC_IN_STATE(MLC_TARGET_ARMED) | MLC_IN_STATE(MLC_TARGET_CATCHUP);

	return states != 0 && (states & ~live) == 0;
}

uint64
mlc_servers_catching_up(Oid serverid)
{
	MlcRelayShared *relay = mlc_segment_my_relay();
	uint64		catching_up = 0;
	bool		all_live = true;

	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	for (int i = 0; relay && i < MLC_MAX_TARGETS; i++)
	{
		const MlcTargetStat *stat = &relay->targets[i];

		if (stat->state == MLC_TARGET_UNUSED || stat->serverid != serverid)
			continue;
		if (stat->state == MLC_TARGET_CATCHUP)
			catching_up |= UINT64CONST(1) << i;
		else if (stat->state != MLC_TARGET_ARMED)
			all_live = false;
	}
	LWLockRelease(mlc_shared->lock);
	return all_live ? catching_up : 0;
}

static bool
gets_copies(MlcLink *server, MlcLink *own)
{
	/* Nobody can lock in a cluster under a namespace that is no hash tag. */
	if (server == own || (mlc_link_is_cluster(server) && !mlc_link_is_cluster(own)))
		return false;

	/*
	 * Only the relay gives it the lock functions, and has the locks copied
	 * before it arms it.  It may do so before the first rule is committed.
	 */
	if (!mlc_match_any_rule() && !mlc_extras_any_watched())
		return mlc_servers_is_live(server->serverid);
	return !mlc_delivery_is_unreachable(server->serverid);
}

MlcLockServers
mlc_servers_find(void)
{
	MlcLockServers found = {.patience = INT_MAX};
	List	   *servers;
	MlcLink    *own;

	/* A server may have come or gone since this transaction began. */
	AcceptInvalidationMessages();
	servers = mlc_link_all(0, NULL);
	own = choose(servers);
	if (own == NULL)
		return found;
	found.ns = mlc_link_is_cluster(own) ? psprintf("{%s}", own->ns) : pstrdup(own->ns);
	found.own = mlc_servers_node(own, found.ns);
	foreach_ptr(MlcLink, server, servers)
	{
		if (gets_copies(server, own))
			found.others = lappend(found.others, mlc_servers_node(server, found.ns));
	}
	return found;
}

MlcLink *
mlc_servers_own(void)
{
	MlcLink    *own = choose(mlc_link_all(0, NULL));

	return own ? mlc_servers_node(own, own->ns) : NULL;
}

/* ---- DDL ---- */

Oid
mlc_servers_before_ddl(Node *statement)
{
	bool		renames = IsA(statement, RenameStmt) && ((RenameStmt *) statement)->renameType == OBJECT_FOREIGN_SERVER;
	MlcLink    *own;

	if (!renames && !IsA(statement, CreateForeignServerStmt) && !IsA(statement, AlterForeignServerStmt))
		return InvalidOid;
	own = choose(mlc_link_all(0, NULL));
	return own ? own->serverid : InvalidOid;
}

/* Whoever adds a server need not own this one. */
static void
set_option(Oid serverid)
{
	AlterForeignServerStmt *alter = makeNode(AlterForeignServerStmt);
	ForeignServer *server;
	MlcDisguise disguise;

	/* Another transaction may be doing the same, or dropping it. */
	LockDatabaseObject(ForeignServerRelationId, serverid, 0, ShareUpdateExclusiveLock);
	server = GetForeignServerExtended(serverid, FSV_MISSING_OK);
	if (server == NULL || mlc_server_option(server->options, "locks"))
		return;
	alter->servername = server->servername;
	alter->options = list_make1(makeDefElem("locks", (Node *) makeString("true"), -1));
	mlc_disguise_become(&disguise, BOOTSTRAP_SUPERUSERID);
	(void) AlterForeignServer(alter);
	mlc_disguise_take_off(&disguise);
}

void
mlc_servers_after_ddl(Node *statement, Oid former)
{
	List	   *servers;
	MlcLink    *own;

	if (!OidIsValid(former))
		return;
	CommandCounterIncrement();
	servers = mlc_link_all(0, NULL);
	own = choose(servers);
	if (own == NULL)
		return;
	foreach_ptr(MlcLink, server, servers)
	{
		if (server != own && server->has_locks)
			ereport(ERROR,
					(errcode(ERRCODE_DUPLICATE_OBJECT),
					 errmsg("servers \"%s\" and \"%s\" cannot both keep the locks", own->label, server->label),
					 errhint("Drop the option \"locks\" from one of them first.")));
	}

	/* Whoever changes the option means to move them. */
	if (own->serverid != former && !own->has_locks && !IsA(statement, AlterForeignServerStmt))
		set_option(former);
}
