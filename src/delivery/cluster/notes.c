/*-------------------------------------------------------------------------
 *
 * delivery/cluster/notes.c
 *	  What the masters of a Redis Cluster have refused of the batch in flight.
 *
 * resend.c takes what has a new owner, and detour.c the rest.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "delivery/cluster/notes.h"
#include "delivery/cluster/slots.h"
#include "utils/memutils.h"

MlcDetours *
mlc_notes_open(MlcTarget *target, MemoryContext *old)
{
	MlcGroup   *group = mlc_master(target)->group;

	if (group->detours == NULL)
	{
		MemoryContext context = AllocSetContextCreate(group->destination.context, "mlcache detours",
													  ALLOCSET_DEFAULT_SIZES);

		group->detours = MemoryContextAllocZero(context, sizeof(MlcDetours));
		group->detours->context = context;
	}
	*old = MemoryContextSwitchTo(group->detours->context);
	return group->detours;
}

static void
note_refusal(MlcDetours *detours, const MlcTarget *target, int hash_slot)
{
	detours->refused[target->number] = bms_add_member(detours->refused[target->number], hash_slot);
}

void
mlc_notes_add_event(MlcTarget *target, MlcBatchEvent *event)
{
	MemoryContext old;
	MlcDetours *detours = mlc_notes_open(target, &old);

	note_refusal(detours, target, mlc_map_hash_slot(event));
	if (event->op == MLC_OP_TOUCH)
		detours->touches = lappend(detours->touches, event);
	else
		detours->events = lappend(detours->events, event);
	MemoryContextSwitchTo(old);
}

void
mlc_notes_add_key(MlcTarget *target, const char *key)
{
	MemoryContext old;
	MlcDetours *detours = mlc_notes_open(target, &old);

	detours->keys = lappend(detours->keys, pstrdup(key));
	MemoryContextSwitchTo(old);
}

void
mlc_notes_add_keys(MlcTarget *target, const MlcReply *keys)
{
	for (size_t i = 0; i < keys->nelements; i++)
		mlc_notes_add_key(target, keys->elements[i]->str);
}

void
mlc_notes_add_indexes(MlcTarget *target, const MlcBulk *bulk, const MlcReply *tags)
{
	MemoryContext old;
	MlcDetours *detours;
	MlcLostIndexes *lost;

	if (tags->nelements == 0)
		return;
	detours = mlc_notes_open(target, &old);
	lost = palloc0(sizeof(MlcLostIndexes));
	lost->bulk = *bulk;
	lost->bulk.name = pstrdup(bulk->name);
	lost->bulk.scope = pstrdup(bulk->scope);
	for (size_t i = 0; i < tags->nelements; i++)
	{
		lost->numbers = list_concat(lost->numbers, mlc_slots_parse(tags->elements[i]->str));
		note_refusal(detours, target, mlc_cluster_slot(tags->elements[i]->str, tags->elements[i]->len));
	}
	detours->indexes = lappend(detours->indexes, lost);
	MemoryContextSwitchTo(old);
}
