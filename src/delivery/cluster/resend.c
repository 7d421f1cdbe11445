/*-------------------------------------------------------------------------
 *
 * delivery/cluster/resend.c
 *	  Sends what a master has refused to the one that has it now.
 *
 * Most refusals only mean that the map is old, or that a listing names an index which has moved.
 * Those events and indexes go to their owner with the usual commands.  What the owner itself
 * refuses is in a hash slot that is on its way, and stays in the notes for detour.c.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "delivery/cluster/notes.h"
#include "delivery/cluster/resend.h"
#include "delivery/cluster/slots.h"
#include "delivery/cluster/tags.h"
#include "delivery/deliver/aside.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/send.h"

#define MOST_RESENDS 3			/* of one batch */

/* The master to send it to, or NULL if the map names the one that has refused, or none that is reached. */
static MlcTarget *
new_owner(MlcGroup *group, int hash_slot)
{
	foreach_ptr(MlcTarget, target, group->destination.targets)
	{
		if (mlc_target_is_reached(target) && mlc_map_owns(target, hash_slot))
			return mlc_notes_has_refused(target, hash_slot) ? NULL : target;
	}
	return NULL;
}

/* A master that has refused a hash slot of its own knows best where that has gone. */
static void
refresh_map(MlcGroup *group)
{
	foreach_ptr(MlcTarget, target, group->destination.targets)
	{
		for (int hash_slot = 0; mlc_pipeline_is_idle(target) && hash_slot < MLC_SLOTS; hash_slot++)
		{
			MlcClusterMap *map;
			char	   *error;

			if (!mlc_notes_has_refused(target, hash_slot) || !mlc_map_owns(target, hash_slot))
				continue;
			group->informant = target->number;
			if ((map = mlc_map_ask(group, &error)) != NULL)
				(void) mlc_map_take(group, map);
			return;
		}
	}
}

/* Takes the events for the target out of the notes, and marks their hash slots. */
static List *
take_events(MlcTarget *target, List *events, bool *taken)
{
	int			kept = 0;

	foreach_ptr(MlcBatchEvent, event, events)
	{
		if (new_owner(mlc_master(target)->group, mlc_map_hash_slot(event)) == target)
			taken[mlc_map_hash_slot(event)] = true;
		else
			lfirst(list_nth_cell(events, kept++)) = event;
	}
	return list_truncate(events, kept);
}

/* They go in the order of the batch.  Its tags, patterns and purges go along, since they may take a value again. */
static bool
queue_events(MlcTarget *target, MlcDetours *detours)
{
	bool	   *taken = palloc0(MLC_SLOTS * sizeof(bool));
	List	   *with_bulks = NIL;
	List	   *events = NIL;
	bool		sets = false;

	detours->events = take_events(target, detours->events, taken);
	detours->touches = take_events(target, detours->touches, taken);
	foreach_ptr(MlcBatchEvent, event, mlc_send_select(target, mlc_master(target)->group->batch))
	{
		if (mlc_map_is_for_all(event))
			with_bulks = lappend(with_bulks, event);
		else if (taken[mlc_map_hash_slot(event)])
		{
			with_bulks = lappend(with_bulks, event);
			events = lappend(events, event);
			sets |= event->payload != NULL;
		}
	}
	return mlc_send_queue(target, sets && !MLC_FAULT_SKIP("resend-bulks") ? with_bulks : events, NULL);
}

static void
queue_indexes(MlcTarget *target, MlcLostIndexes *lost)
{
	List	   *numbers = NIL;
	int			kept = 0;
	ListCell   *lc;

	foreach(lc, lost->numbers)
	{
		if (new_owner(mlc_master(target)->group, mlc_slots_hash_slot(lfirst_int(lc))) == target)
			numbers = lappend_int(numbers, lfirst_int(lc));
		else
			lfirst_int(list_nth_cell(lost->numbers, kept++)) = lfirst_int(lc);
	}
	lost->numbers = list_truncate(lost->numbers, kept);
	if (numbers != NIL && !MLC_FAULT_SKIP("resend-indexes"))
		mlc_tags_queue_slots(target, &lost->bulk, numbers, false);
}

bool
mlc_resend(MlcGroup *group)
{
	MlcDetours *detours = group->detours;
	List	   *targets = group->destination.targets;
	bool		complete[MLC_MAX_TARGETS];
	bool		sent = false;

	if (detours == NULL || group->failed || mlc_aside_any(targets) || detours->resends++ == MOST_RESENDS)
		return false;
	refresh_map(group);

	/* Flushing may read replies, which add to the notes. */
	foreach_ptr(MlcTarget, target, targets)
	{
		complete[target->number] = !mlc_target_is_reached(target) || queue_events(target, detours);
		foreach_ptr(MlcLostIndexes, lost, detours->indexes)
			queue_indexes(target, lost);
	}
	foreach_ptr(MlcTarget, target, targets)
	{
		if (!mlc_aside_is_awaited(target))
			continue;
		sent = true;
		mlc_send_flush(target, complete[target->number]);
	}
	return sent;
}
