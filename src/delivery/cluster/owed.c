/*-------------------------------------------------------------------------
 *
 * delivery/cluster/owed.c
 *	  Which keys must be sent again when batches come again for one master.
 *
 * While a master is not connected, as when it has just been added or its state has moved, nothing
 * is called applied, and afterwards those batches are decoded again.  A master that got their keys
 * twice could show an older row for a moment, and would have to be disarmed.  So only the keys of
 * those hash slots are sent again that could not be served.  Tags and patterns go to all.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "delivery/cluster/owed.h"
#include "delivery/deliver/aside.h"
#include "delivery/deliver/frontier.h"

static bool
all_is_applied(const MlcGroup *group)
{
	foreach_ptr(MlcTarget, target, group->destination.targets)
	{
		if (mlc_target_is_live(target) && mlc_version_compare(target->frontier->applied, group->owed.sent) < 0)
			return false;
	}
	return true;
}

void
mlc_owed_begin_batch(MlcGroup *group)
{
	MlcOwedKeys *owed = &group->owed;

	if (all_is_applied(group))
	{
		if (owed->has_slots)
			memset(owed->slots, 0, sizeof(owed->slots));
		owed->has_slots = false;
		mlc_owed_forget(group);
		owed->is_known = true;
	}
	owed->sent = mlc_version_later(owed->sent, group->batch->applying);

	/* A purge that comes again takes the rows that were replicated after it. */
	if (group->batch->purges != NIL)
		mlc_owed_forget(group);
}

void
mlc_owed_add(MlcGroup *group, int hash_slot)
{
	group->owed.slots[hash_slot] = group->owed.has_slots = !MLC_FAULT_SKIP("owed-slots");
}

void
mlc_owed_add_master(MlcTarget *target)
{
	for (int hash_slot = 0; hash_slot < MLC_SLOTS; hash_slot++)
	{
		if (mlc_map_owns(target, hash_slot))
			mlc_owed_add(mlc_master(target)->group, hash_slot);
	}
}

void
mlc_owed_note(MlcGroup *group)
{
	bool		is_reached[MLC_NO_NODE + 1] = {0};
	int			nreached = 0;

	if (group->map == NULL)
		return;
	foreach_ptr(MlcMaster, master, group->destination.targets)
	{
		if (master->group && master->node >= 0 && mlc_target_is_reached(&master->target))
		{
			is_reached[master->node] = true;
			nreached++;
		}
	}
	for (int hash_slot = 0; nreached < group->map->nnodes && hash_slot < MLC_SLOTS; hash_slot++)
	{
		if (!is_reached[group->map->owner[hash_slot]])
			mlc_owed_add(group, hash_slot);
	}
}

void
mlc_owed_end_batch(MlcGroup *group)
{
	mlc_owed_note(group);
	if (group->failed || mlc_aside_any(group->destination.targets))
		mlc_owed_forget(group);
	if (group->owed.is_known)
		group->owed.delivered = mlc_version_later(group->owed.delivered, group->batch->end);
}

void
mlc_owed_forget(MlcGroup *group)
{
	group->owed.is_known = false;
	memset(&group->owed.delivered, 0, sizeof(MlcVersion));
}

bool
mlc_owed_is_delivered(const MlcGroup *group, MlcBatchEvent *event)
{
	return mlc_version_compare(event->version, group->owed.delivered) <= 0 &&
		!group->owed.slots[mlc_map_hash_slot(event)];
}

bool
mlc_owed_is_nothing(MlcTarget *target)
{
	const MlcOwedKeys *owed = &mlc_master(target)->group->owed;

	for (int hash_slot = 0; hash_slot < MLC_SLOTS; hash_slot++)
	{
		if (owed->slots[hash_slot] && mlc_map_owns(target, hash_slot))
			return false;
	}
	return owed->is_known && mlc_version_compare(owed->delivered, owed->sent) >= 0;
}
