/*-------------------------------------------------------------------------
 *
 * launch/uninstall.c
 *	  What DROP EXTENSION and DROP DATABASE need of the workers.
 *
 * A relay that finds the extension gone drops its slot.  But there may be no
 * relay, because it is turned off or has no worker process, so the commit of
 * DROP EXTENSION leaves word for the launcher.
 *
 * DROP DATABASE drops an idle slot by itself and fails at once on one that is in
 * use, so it waits here until the launcher has ended the relay.  If it fails
 * later, the relay comes back and nothing is lost.
 *
 * Locks: MlcShared.lock, briefly.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/process.h"
#include "catalog/objectaccess.h"
#include "catalog/pg_database.h"
#include "catalog/pg_extension.h"
#include "commands/extension.h"
#include "decode/slot.h"
#include "launch/uninstall.h"
#include "lock/keeper.h"
#include "miscadmin.h"
#include "redis/visit.h"
#include "replication/slot.h"

#define LEAVE_WAIT 5000			/* ms; as long as PostgreSQL waits for
								 * sessions */

static object_access_hook_type prev_object_access_hook = NULL;
static bool extension_dropped = false;	/* any, in this transaction */

static void
await_workers(Oid dbid)
{
	MlcRelayShared *relay = mlc_segment_relay(dbid, false);
	TimestampTz began = GetCurrentTimestamp();

	while (((relay && relay->attended) || mlc_keeper_runs(dbid)) &&
		   !TimestampDifferenceExceeds(began, GetCurrentTimestamp(), LEAVE_WAIT))
	{
		if (relay)
			relay->dropping = true;
		mlc_segment_wake_launcher();
		mlc_process_nap(10);
	}
}

/* PostgreSQL calls it with the object locked, after it has checked the owner. */
static void
object_access(ObjectAccessType access, Oid classId, Oid objectId, int subId,
			  void *arg)
{
	if (prev_object_access_hook)
		prev_object_access_hook(access, classId, objectId, subId, arg);
	if (access == OAT_DROP && classId == ExtensionRelationId)
		extension_dropped = true;
	else if (access == OAT_DROP && classId == DatabaseRelationId &&
			 objectId != MyDatabaseId)
		await_workers(objectId);
}

static void
xact_callback(XactEvent event, void *arg)
{
	MlcRelayShared *relay;

	if (!extension_dropped)
		return;
	if (event == XACT_EVENT_PRE_COMMIT)
	{
		extension_dropped = !OidIsValid(get_extension_oid("mlcache", true));
		return;
	}
	extension_dropped = false;
	if (event != XACT_EVENT_COMMIT || (relay = mlc_segment_my_relay()) == NULL)
		return;
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	relay->uninstalled = true;
	LWLockRelease(mlc_shared->lock);
	mlc_segment_wake_launcher();
}

void
mlc_uninstall_init(void)
{
	prev_object_access_hook = object_access_hook;
	object_access_hook = object_access;
	RegisterXactCallback(xact_callback, NULL);
}

void
mlc_uninstall_finish(MlcRelayShared *relay)
{
	bool		uninstalled;
	ListCell   *lc;

	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	uninstalled = relay->uninstalled;
	if (uninstalled)
		relay->wanted = relay->uninstalled = false;
	LWLockRelease(mlc_shared->lock);
	if (!uninstalled)
		return;
	foreach(lc, mlc_visit_list(relay->dbid))
	{
		MlcVisit   *visit = lfirst(lc);

		if (visit->state == MLC_VISIT_REFUSED)
			mlc_visit_remove(visit);
		else if (visit->state != MLC_VISIT_LEFT)
			mlc_visit_set_state(visit, MLC_VISIT_LEFT);
	}
	if (mlc_slot_usage(relay->dbid, NULL, NULL) >= 0)
		ReplicationSlotDrop(mlc_slot_name(relay->dbid), true);
}
