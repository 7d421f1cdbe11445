/*-------------------------------------------------------------------------
 *
 * ddl/uninstall.c
 *	  What DROP EXTENSION, DROP DATABASE and a copy of a database need of the workers.
 *
 * A relay that finds the extension gone drops its slot.  But there may be no
 * relay, because it is turned off or has no worker process, so the commit of
 * DROP EXTENSION leaves word for the launcher.
 *
 * DROP DATABASE drops an idle slot by itself and fails at once on one that is in
 * use, so it waits here until the launcher has ended the relay.  If it fails
 * later, the relay comes back and nothing is lost.  CREATE DATABASE does the same for
 * its template, since the launcher would take most of a second to notice it.
 *
 * Locks: MlcShared.lock, briefly.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/catalog.h"
#include "base/commit.h"
#include "base/compat.h"
#include "base/list.h"
#include "base/process.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_database.h"
#include "catalog/pg_extension.h"
#include "commands/dbcommands.h"
#include "commands/defrem.h"
#include "commands/extension.h"
#include "ddl/uninstall.h"
#include "lock/keeper.h"
#include "miscadmin.h"
#include "shm/segment.h"
#include "storage/lmgr.h"
#include "storage/procarray.h"
#include "utils/acl.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"

#define LEAVE_WAIT 5000			/* ms; as long as PostgreSQL waits for
								 * sessions */

static bool extension_dropped = false;	/* any, in this transaction */

static bool
is_drained(MlcRelayShared *relay)
{
	return !relay->ready || pg_atomic_read_u64(&relay->applied_lsn) >= pg_atomic_read_u64(&relay->want_lsn);
}

/* With drain, the launcher decides how long a relay that is behind may stay. */
static void
await_workers(Oid dbid, bool drain)
{
	MlcRelayShared *relay = mlc_segment_relay(dbid, false);
	TimestampTz began = GetCurrentTimestamp();

	while (((relay && relay->attended) || mlc_keeper_runs(dbid)) &&
		   !TimestampDifferenceExceeds(began, GetCurrentTimestamp(), LEAVE_WAIT))
	{
		if (relay && (!drain || is_drained(relay)))
			relay->dropping = true;
		mlc_segment_wake_launcher();
		mlc_process_nap(10);
	}
}

void
mlc_uninstall_dropping(Oid classid, Oid objectid)
{
	if (classid == ExtensionRelationId)
		extension_dropped = true;
	else if (classid == DatabaseRelationId && objectid != MyDatabaseId)
		await_workers(objectid, false);
}

static bool
may_copy(Oid dbid)
{
	Form_pg_database database = mlc_catalog_cached_form(DATABASEOID, dbid);
	Form_pg_authid role = mlc_catalog_cached_form(AUTHOID, GetUserId());

	if (database == NULL || !(database->datistemplate || has_privs_of_role(GetUserId(), database->datdba)))
		return false;
	return superuser() || (role && role->rolcreatedb);
}

void
mlc_uninstall_copying(CreatedbStmt * statement)
{
	Oid			dbid = InvalidOid;

	foreach_ptr(DefElem, option, statement->options)
	{
		if (strcmp(option->defname, "template") == 0 && option->arg)
			dbid = get_database_oid(defGetString(option), true);
	}
	if (!OidIsValid(dbid) || mlc_shared == NULL || mlc_segment_relay(dbid, false) == NULL ||
		IsTransactionBlock() || !may_copy(dbid))
		return;

	/*
	 * The statement takes this lock next.  It fails anyway while others are
	 * connected.
	 */
	LockSharedObject(DatabaseRelationId, dbid, 0, ShareLock);
	if (CountDBConnections(dbid) == 0)
		await_workers(dbid, true);
}

void
mlc_uninstall_before_commit(void)
{
	MLC_ASSERT_ANNOUNCED(extension_dropped);
	if (extension_dropped)
		extension_dropped = !OidIsValid(get_extension_oid("mlcache", true));
}

void
mlc_uninstall_end(bool committed)
{
	bool		dropped = extension_dropped;
	MlcRelayShared *relay;

	MLC_ASSERT_ANNOUNCED(extension_dropped);
	extension_dropped = false;
	if (!dropped || !committed || (relay = mlc_segment_my_relay()) == NULL)
		return;
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	relay->uninstalled = true;
	LWLockRelease(mlc_shared->lock);
	mlc_segment_wake_launcher();
}
