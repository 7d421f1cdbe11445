/*-------------------------------------------------------------------------
 *
 * delivery/cluster/master.c
 *	  The dialect of a master of a Redis Cluster.
 *
 * A command may declare keys of one hash slot only, so many keys go as plain arguments
 * of a function, which says which of them are elsewhere.  An index lies in one hash slot
 * with all its members, so a tag has an index in each.  Whatever a master turns out not
 * to have is handed to detour.c.  Gathering keys by hash slot would pay only from about
 * 65,536 keys a batch on.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "delivery/cluster/detour.h"
#include "delivery/cluster/master.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/send.h"
#include "delivery/deliver/stream.h"
#include "redis/index.h"
#include "utils/builtins.h"

#define HASH_SLOTS_A_CALL 1000
#define FEW_MEMBERS 50
#define INDEXES_COST 3000		/* for mlc_bulk_admit(), of all hash slots */

/* A removal by tag goes through a master's hash slots, a stretch of them at a time. */
typedef struct MasterBulk
{
	MlcBulk		bulk;
	int			first;			/* hash slot of this stretch */
	int			next;			/* and of the next one */
	int			length;			/* how many of them are this master's */
	int			done;			/* and have been gone through */
} MasterBulk;

static bool read_step(MlcTarget *target, MlcReply *reply, void *arg);

/* ---- tags and patterns ---- */

/* Lists the hash tags of a stretch that begins at *hash_slot, and moves that.  Returns how many. */
static int
list_stretch(MlcTarget *target, int *hash_slot, StringInfo tags)
{
	int			n = 0;

	initStringInfo(tags);
	for (; *hash_slot < MLC_SLOTS && n < HASH_SLOTS_A_CALL; (*hash_slot)++)
	{
		char		tag[16];

		if (!mlc_map_owns(target, *hash_slot))
			continue;
		if (n++ > 0)
			appendStringInfoChar(tags, ' ');
		appendBinaryStringInfo(tags, tag, pg_ultoa_n(mlc_cluster_tag(*hash_slot), tag));
	}
	return n;
}

/* There is no ASKING here, since only a refusal tells us that an index is on its way. */
static void
queue_untag(MlcTarget *target, MasterBulk *walk)
{
	StringInfoData tags;

	walk->next = walk->first;
	walk->length = list_stretch(target, &walk->next, &tags);
	if (walk->length > 0)
		mlc_pipeline_ask(target,
						 mlc_call_untag_slots(target->server->ns, walk->bulk.name, walk->bulk.version,
											  MLC_BULK_UNTAG, walk->done, &walk->bulk.cursor, tags.data),
						 read_step, walk);
}

static void
queue_scan(MlcTarget *target, MlcBulk *bulk)
{
	mlc_detour_ask(target, mlc_call_purge(target->server->ns, &bulk->cursor, MLC_BULK_SCAN, bulk->name, bulk->version),
				   read_step, bulk);
}

static bool
read_step(MlcTarget *target, MlcReply *reply, void *arg)
{
	MlcBulk    *bulk = arg;
	MlcStepAnswer step;

	if (!mlc_bulk_read(target, bulk, reply, &step))
		return false;
	if (!target->aside)
	{
		mlc_detour_add_keys(target, step.keys);
		mlc_detour_add_indexes(target, bulk, step.slots_missing);
	}
	if (bulk->by_index)
	{
		MasterBulk *walk = arg;

		/* A step that finds few members was paid for at the start. */
		if ((step.removed >= FEW_MEMBERS || !bulk->cursor.done) && !mlc_bulk_go_on(target, bulk))
			return true;
		walk->done = step.slots_done;
		if (walk->done >= walk->length)
		{
			walk->first = walk->next;
			walk->done = 0;
		}
		queue_untag(target, walk);
	}
	else if (bulk->cursor.done)
		MLC_FAULT("relay-swept");
	else if (mlc_bulk_go_on(target, bulk))
		queue_scan(target, bulk);
	if (mlc_conn_unsent(target->conn) > 0)
		(void) mlc_pipeline_push(target);
	return true;
}

static void
queue_bulk(MlcTarget *target, MlcBatchEvent *event)
{
	if (!mlc_bulk_admit(target, event, event->op == MLC_OP_PATTERN ? 2 * MLC_BULK_SCAN_COST : INDEXES_COST))
		return;
	if (event->op == MLC_OP_PATTERN)
	{
		foreach_ptr(char, glob, mlc_bulk_globs(event))
			queue_scan(target, mlc_bulk_create(target, event, glob, sizeof(MlcBulk)));
	}
	else if (!MLC_FAULT_SKIP("relay-untag"))
	{
		StringInfo	name = makeStringInfo();

		mlc_index_text(name, mlc_bulk_index_kind(event), event->key, event->keylen);
		queue_untag(target, mlc_bulk_create(target, event, name->data, sizeof(MasterBulk)));
	}
}

/* The name of an index is mlc:state:{TAG}tag:NAMESPACE:WHAT. */
static bool
empty_index(MlcTarget *target, const char *index)
{
	const char *open = strchr(index, '{');
	const char *close = strchr(index, '}');
	size_t		to_what = strlen("}tag:") + strlen(target->server->ns) + 1;
	MlcBulk		bulk = {.by_index = true,.version = MLC_BULK_ANY_VERSION};

	if (open == NULL || close == NULL || strlen(close) < to_what)
		return true;
	bulk.name = pstrdup(close + to_what);
	return mlc_detour_untag(target, &bulk, pnstrdup(open + 1, close - open - 1));
}

static bool
purge_tags(MlcTarget *target, const char *glob)
{
	bool		good = mlc_bulk_purge(target, "mlc:state:{*}tag:", glob, empty_index);

	mlc_detour_remove(mlc_master(target)->group);
	return good;
}

static bool
has_free_keys(MlcTarget *target)
{
	StringInfoData tags;
	int			hash_slot = 0;

	while (list_stretch(target, &hash_slot, &tags) > 0)
	{
		MlcReply   *reply = mlc_call_ask(target->conn,
										 mlc_call_indexes(target->server->ns, "f", tags.data));

		if (reply == NULL || reply->type != MLC_REPLY_INTEGER || reply->integer > 0)
			return true;
	}
	return false;
}

/* ---- keys ---- */

/* Notes the keys that a reply says are elsewhere.  True: the whole command was refused. */
static bool
is_redirected(MlcTarget *target, MlcReply *reply, MlcParcel *parcel)
{
	bool		refused = mlc_cluster_is_redirect(reply);

	if (target->aside)
		return refused;			/* The parcel may have gone with its batch. */
	for (int i = 0; refused && i < parcel->nevents; i++)
		mlc_detour_add_event(target, parcel->events[i]);
	for (size_t i = 3; reply->type == MLC_REPLY_ARRAY && i < reply->nelements; i++)
	{
		int64		number = reply->elements[i]->integer;	/* see MLC_CALL_COUNTS */

		if (number >= 1 && number <= parcel->nevents)
			mlc_detour_add_event(target, parcel->events[number - 1]);
	}
	return refused;
}

static bool
read_keys(MlcTarget *target, MlcReply *reply, void *parcel)
{
	return is_redirected(target, reply, parcel) || mlc_send_read(target, reply, parcel);
}

static bool
read_free_key(MlcTarget *target, MlcReply *reply, void *parcel)
{
	return is_redirected(target, reply, parcel) || mlc_send_read_free_key(target, reply, NULL);
}

static bool
read_stream(MlcTarget *target, MlcReply *reply, void *parcel)
{
	if (reply->type != MLC_REPLY_ERROR)
		return mlc_stream_read(target, reply, NULL);
	if (!mlc_cluster_is_redirect(reply) || target->aside)
		return false;
	mlc_stream_redirected(target, parcel);
	return mlc_detour_add_streamed(target, parcel, reply);
}

static void
queue_parcel(MlcTarget *target, MlcParcel *parcel)
{
	MlcAddress	to = mlc_send_address(target);

	switch (parcel->kind)
	{
		case MLC_PARCEL_KEEP:
		case MLC_PARCEL_UNLINK:
			mlc_pipeline_ask(target, mlc_layout_parcel(&to, parcel), read_keys, parcel);
			target->stat->invalidated += parcel->kind == MLC_PARCEL_UNLINK;
			break;
		case MLC_PARCEL_STRONG:
			mlc_pipeline_ask(target, mlc_call_remove(mlc_layout_keys(parcel), to.ns, ""),
							 read_keys, parcel);
			break;
		case MLC_PARCEL_APPLY:
		case MLC_PARCEL_UNSET:
			mlc_pipeline_ask(target, mlc_layout_apply(&to, parcel, true), read_keys, parcel);
			break;
		case MLC_PARCEL_SET:
		case MLC_PARCEL_TOUCH:
			to.indexes = mlc_map_hash_slot(parcel->events[0]);
			mlc_pipeline_ask(target, mlc_layout_parcel(&to, parcel), read_free_key, parcel);
			break;
		case MLC_PARCEL_BULK:
			queue_bulk(target, parcel->events[0]);
			break;
		case MLC_PARCEL_STREAM:
			mlc_pipeline_ask(target, mlc_layout_parcel(&to, parcel), read_stream, parcel);
			break;
	}
}

static bool
remove_keys(MlcTarget *target, const MlcArgs *keys, const char *owner)
{
	return mlc_detour_call(target, mlc_call_remove(keys, target->server->ns, owner)) != NULL;
}

const MlcDialect mlc_master_dialect = {
	.limits = {[MLC_PARCEL_STRONG] = 64,[MLC_PARCEL_APPLY] = 64,[MLC_PARCEL_UNSET] = 64},
	.queue = queue_parcel,
	.holds = mlc_map_holds,
	.ask = mlc_detour_ask,
	.call = mlc_detour_call,
	.remove = remove_keys,
	.purge_tags = purge_tags,
	.has_free_keys = has_free_keys
};
