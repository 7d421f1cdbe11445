/*-------------------------------------------------------------------------
 *
 * delivery/cluster/tags.c
 *	  Removals by tag on a master of a Redis Cluster.
 *
 * An index lies in one hash slot with all its members, so a tag may have one in each.  The
 * master's listing says which (listing.c).  While the listings are incomplete, all its hash
 * slots are asked.  Indexes and members that it turns out not to have go to detour.c.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "delivery/cluster/asking.h"
#include "delivery/cluster/notes.h"
#include "delivery/cluster/slots.h"
#include "delivery/cluster/tags.h"
#include "redis/calls_listing.h"
#include "redis/index.h"

#define FEW_MEMBERS 50
#define ALL_SLOTS_COST 3000		/* for mlc_bulk_admit() */
#define LISTED_COST 200

/* A removal goes through its hash slots a stretch at a time. */
typedef struct TagWalk
{
	MlcBulk		bulk;
	List	   *numbers;		/* of the hash slots */
	int			done;			/* so many have been gone through */
	bool		asking;
} TagWalk;

static bool read_step(MlcTarget *target, MlcReply *reply, void *arg);

static void
queue_step(MlcTarget *target, TagWalk *walk)
{
	int			next = walk->done;
	MlcCall    *call;

	if (walk->done >= list_length(walk->numbers))
		return;
	call = mlc_call_untag_slots(target->server->ns, walk->bulk.name, walk->bulk.version, MLC_BULK_UNTAG, 0,
								&walk->bulk.cursor, mlc_slots_stretch(walk->numbers, &next));
	if (walk->asking)
		mlc_asking_ask(target, call, read_step, walk);
	else
		mlc_pipeline_ask(target, call, read_step, walk);
}

static bool
read_step(MlcTarget *target, MlcReply *reply, void *arg)
{
	TagWalk    *walk = arg;
	MlcStepAnswer step;

	if (!mlc_bulk_read(target, &walk->bulk, reply, &step))
		return false;
	if (!target->aside)
		mlc_notes_add_keys(target, step.keys);
	if (!target->aside && !walk->asking)
		mlc_notes_add_indexes(target, &walk->bulk, step.slots_missing);

	/* The first step by the listing says which hash slots are left. */
	if (walk->numbers == NIL)
	{
		MemoryContext old = MemoryContextSwitchTo(mlc_pipeline_context(target));

		walk->numbers = mlc_slots_parse(reply->elements[5]->str);
		MemoryContextSwitchTo(old);
	}
	else
		walk->done += (int) step.slots_done;

	/* A step that finds few members was paid for at the start. */
	if (walk->done >= list_length(walk->numbers) ||
		((step.removed >= FEW_MEMBERS || !walk->bulk.cursor.done) && !mlc_bulk_go_on(target, &walk->bulk)))
		return true;
	queue_step(target, walk);
	(void) mlc_pipeline_push(target);
	return true;
}

static void
walk_slots(MlcTarget *target, TagWalk *walk, const List *numbers)
{
	MemoryContext old = MemoryContextSwitchTo(mlc_pipeline_context(target));

	walk->numbers = list_copy(numbers);
	MemoryContextSwitchTo(old);
	queue_step(target, walk);
}

void
mlc_tags_queue(MlcTarget *target, const MlcBatchEvent *event)
{
	const char *token = mlc_master(target)->group->batch_listing;
	StringInfo	name;
	TagWalk    *walk;

	if (!mlc_bulk_admit(target, event, token ? LISTED_COST : ALL_SLOTS_COST) || MLC_FAULT_SKIP("relay-untag"))
		return;
	name = makeStringInfo();
	mlc_index_text(name, mlc_bulk_index_kind(event), event->key, event->keylen);
	walk = mlc_bulk_create(target, event, name->data, sizeof(TagWalk));
	if (token)
		mlc_pipeline_ask(target, mlc_call_untag_listed(target->server->ns, walk->bulk.name, walk->bulk.version,
													   MLC_BULK_UNTAG, token), read_step, walk);
	else
		walk_slots(target, walk, mlc_slots_of_master(target));
}

void
mlc_tags_queue_slots(MlcTarget *target, const MlcBulk *bulk, const List *numbers, bool asking)
{
	MemoryContext context = mlc_pipeline_context(target);
	TagWalk    *walk = MemoryContextAllocZero(context, sizeof(TagWalk));

	walk->bulk = *bulk;
	walk->bulk.name = MemoryContextStrdup(context, bulk->name);
	walk->bulk.scope = MemoryContextStrdup(context, bulk->scope);
	memset(&walk->bulk.cursor, 0, sizeof(MlcCursor));
	walk->asking = asking;
	walk_slots(target, walk, numbers);
}

/* The name of an index is mlc:state:{TAG}tag:NAMESPACE:WHAT. */
bool
mlc_tags_empty_index(MlcTarget *target, const char *index)
{
	const char *open = strchr(index, '{');
	const char *close = strchr(index, '}');
	size_t		to_what = strlen("}tag:") + strlen(target->server->ns) + 1;
	MlcScan		scan = {0};
	bool		good = true;

	if (open == NULL || close == NULL || strlen(close) < to_what)
		return true;
	while (mlc_cursor_loop(&scan, good))
	{
		MlcCall    *call = mlc_call_untag_slots(target->server->ns, close + to_what, MLC_BULK_ANY_VERSION,
												MLC_BULK_UNTAG, 0, &scan.cursor, pnstrdup(open + 1, close - open - 1));
		MlcStepAnswer step;

		good = mlc_call_read_step(mlc_asking_call(target, call), &scan.cursor, &step);
		if (good)
			mlc_notes_add_keys(target, step.keys);
	}
	return good;
}

bool
mlc_tags_has_free_keys(MlcTarget *target)
{
	List	   *numbers = mlc_slots_of_master(target);

	for (int next = 0; next < list_length(numbers);)
	{
		MlcReply   *reply = mlc_call_ask(target->conn,
										 mlc_call_indexes(target->server->ns, "f", mlc_slots_stretch(numbers, &next)));

		if (reply == NULL || reply->type != MLC_REPLY_INTEGER || reply->integer > 0)
			return true;
	}
	return false;
}
