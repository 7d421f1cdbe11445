/*-------------------------------------------------------------------------
 *
 * launch/uninstall.c
 *	  Cleans up after a DROP EXTENSION that no relay has seen (ddl/uninstall.c).
 *
 * Locks: MlcShared.lock, briefly.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "delivery/decode/slot.h"
#include "launch/uninstall.h"
#include "redis/visit.h"
#include "replication/slot.h"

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
