/*-------------------------------------------------------------------------
 *
 * delivery/cluster/detour.c
 *	  Keys of a Redis Cluster that are on their way to another master.
 *
 * While a hash slot moves key by key, each of its keys is on either side, and so is
 * each guard; commands about what is not there are refused.  Such keys are
 * removed from every master, whatever each has of them, which needs no
 * knowledge of the move and does no harm; and what is replicated or set is set
 * where it belongs.  A hash slot may be on its way for as long as it likes.
 *
 * So may the index of a tag, on another side than its members: all masters are
 * asked for it, and members of which one of them has not all are such keys, too.
 * A key that is set enters its indexes wherever these are.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "base/utf8.h"
#include "delivery/cluster/asking.h"
#include "delivery/cluster/detour.h"
#include "delivery/cluster/notes.h"
#include "delivery/cluster/owed.h"
#include "delivery/cluster/record.h"
#include "delivery/cluster/slots.h"
#include "delivery/cluster/tags.h"
#include "delivery/deliver/aside.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/purge.h"
#include "delivery/deliver/send.h"
#include "model/glob.h"
#include "redis/index.h"
#include "redis/open.h"
#include "redis/outsider.h"
#include "redis/script.h"
#include "utils/memutils.h"

#define REMOVE_KEYS 256			/* a call */
#define TRIES 5					/* until the map stays what it was */

/* ---- removing ---- */

/* Waits for all masters that are reached.  False: one of them went down. */
static bool
drain_all(MlcGroup *group)
{
	List	   *asked = NIL;
	bool		good = true;

	foreach_ptr(MlcTarget, target, group->destination.targets)
	{
		if (!mlc_target_is_reached(target))
			continue;
		(void) mlc_pipeline_push(target);
		asked = lappend(asked, target);
	}
	foreach_ptr(MlcTarget, target, asked)
		good &= mlc_pipeline_drain(target);
	return good;
}

static bool
untag_everywhere(MlcGroup *group)
{
	foreach_ptr(MlcTarget, target, group->destination.targets)
	{
		foreach_ptr(MlcLostIndexes, lost, mlc_target_is_reached(target) ? group->detours->indexes : NIL)
			mlc_tags_queue_slots(target, &lost->bulk, lost->numbers, true);
	}
	return drain_all(group);
}

/* Removes the members of indexes that the target has given to a master in no map.  False: it has failed. */
static bool
untag_outside(MlcTarget *target, const Bitmapset *slots)
{
	MlcGroup   *group = mlc_master(target)->group;
	List	   *moves = NIL;
	List	   *keys = NIL;

	if (!mlc_outsider_find_moves(group->map, mlc_master(target)->node, target->conn, slots, &moves))
		return mlc_target_good(target, NULL, NULL);

	/* Without a record nothing is served, and a purge is to come. */
	foreach_ptr(MlcOutsideMove, move, group->record.number < 0 ? NIL : moves)
	{
		if (!mlc_outsider_untag(&target->server->options, target->server->ns, move, &keys))
			mlc_record_erase(group, false);
	}
	return mlc_target_is_live(target) && mlc_purge_keys(target, keys);
}

static List *
keys_to_remove(MlcDetours *detours)
{
	List	   *keys = list_copy(detours->keys);

	foreach_ptr(MlcBatchEvent, event, detours->events)
		keys = lappend(keys, event->key);
	return keys;
}

/* Has every master remove what it has of the keys.  False: one of them went down. */
static bool
remove_everywhere(MlcGroup *group)
{
	List	   *keys = keys_to_remove(group->detours);

	foreach_ptr(MlcTarget, target, group->destination.targets)
	{
		if (!mlc_target_is_reached(target))
			continue;
		for (int from = 0; from < list_length(keys); from += REMOVE_KEYS)
		{
			MlcArgs    *some = mlc_call_args(NULL, 0);

			for (int i = from; i < Min(from + REMOVE_KEYS, list_length(keys)); i++)
				mlc_command_add_cstr(some, list_nth(keys, i));
			mlc_asking_ask(target, mlc_call_remove(some, target->server->ns, ""), NULL, NULL);
		}
	}
	return drain_all(group);
}

/* ---- setting ---- */

/* The live master that a redirection names, or else the one that has the hash slot. */
static MlcTarget *
master_at(MlcGroup *group, int hash_slot, const MlcNode *address)
{
	foreach_ptr(MlcTarget, target, group->destination.targets)
	{
		if (address ? address->nslots == 0 || !mlc_cluster_same_node(&mlc_master(target)->address, address) :
			!mlc_map_owns(target, hash_slot))
			continue;
		group->detours->met_absent = !mlc_target_is_live(target);
		return mlc_target_is_live(target) ? target : NULL;
	}
	group->detours->met_absent = address != NULL;
	return NULL;
}

/*
 * The node to ask for a key, which may be on its way there: then with ASKING,
 * which is sent.  NULL: none, or down.
 */
static MlcTarget *
find(MlcGroup *group, int hash_slot, const char *key)
{
	const MlcNode *address = NULL;
	bool		asking = false;

	for (int attempt = 0; attempt < 3; attempt++)
	{
		MlcTarget  *target = master_at(group, hash_slot, address);
		MlcReply   *reply;

		if (target == NULL ||
			(asking && !mlc_asking_send(target)))
			return NULL;
		reply = mlc_command_simple(target->conn, "EXISTS", key, NULL);
		if (reply == NULL)
		{
			mlc_target_fail(target, mlc_conn_error(target->conn));
			return NULL;
		}
		if (!mlc_cluster_is_redirect(reply))
			return asking && !mlc_asking_send(target) ? NULL : target;
		address = mlc_outsider_redirected_to(group->map, target->conn, reply);
		asking = reply->error == MLC_REDIS_ASK;
	}
	return NULL;
}

/* Sets one entry, wherever its hash slot is going. */
static bool
set_value(MlcGroup *group, MlcBatchEvent *event, int64 ttl,
		  const char *payload, uint32 payloadlen)
{
	char		version[MLC_VERSION_LEN + 1];

	mlc_version_print(event->version, version);
	for (int attempt = 0; attempt < 3; attempt++)
	{
		MlcTarget  *target = find(group, mlc_map_hash_slot(event), event->key);
		MlcReply   *reply;

		if (target == NULL)
			return false;
		reply = mlc_call_ask(target->conn,
							 mlc_call_apply(true, mlc_call_args(event->key, event->keylen),
											target->server->ns, target->frontier->nonce, "r", ttl, version,
											mlc_call_args(payload ? payload : "", payloadlen)));
		if (reply && event->op == MLC_OP_SET && reply->error == MLC_REDIS_OOM)
			return true;		/* it is removed, as anywhere */
		if (!mlc_target_good(target, reply, "delivery"))
			return false;
		if (reply->type == MLC_REPLY_ARRAY && reply->nelements == 3)
			return true;

		/* a command with the key tells why it was refused */
		reply = mlc_command_simple(target->conn, "EXISTS",
								   event->key, NULL);
		if (reply == NULL)
			return mlc_target_good(target, reply, "EXISTS");
		if (reply->error == MLC_REDIS_NOPERM)
			return true;		/* so nothing can be there */
	}
	return false;
}

/* ---- free keys ---- */

static bool
takes_tag(const MlcBatchEvent *bulk, const char *tag, uint32 len)
{
	const char *glob = bulk->rule->tag_glob;

	if (bulk->op == MLC_OP_TRUNCATE)
		return glob && mlc_glob_match(glob, strlen(glob), tag, len);
	return bulk->op == MLC_OP_TAG && len == bulk->keylen && memcmp(tag, bulk->key, len) == 0;
}

/* Does a later tag, pattern or purge of the batch remove what the event sets? */
static bool
is_overtaken(MlcGroup *group, MlcBatchEvent *event, MlcBody body)
{
	foreach_ptr(MlcBatchEvent, bulk, group->detours->bulks)
	{
		MlcBody		tags = body;
		const char *tag;
		uint32		len;

		if (mlc_version_compare(bulk->version, event->version) <= 0)
			continue;
		if (bulk->op == MLC_OP_PATTERN &&
			mlc_utf8_test(mlc_glob_match, bulk->key, bulk->keylen, event->key, event->keylen))
			return true;
		while (mlc_event_body_next_tag(&tags, &tag, &len))
			if (takes_tag(bulk, tag, len))
				return true;
	}
	return false;
}

/* Enters the key into one index, wherever that is. */
static bool
enter_index(MlcGroup *group, MlcBatchEvent *event, int64 ttl, char kind,
			const char *text, uint32 len)
{
	StringInfoData name;
	MlcTarget  *target;

	initStringInfo(&name);
	mlc_index_name(&name, group->destination.server->ns, mlc_map_hash_slot(event), kind, text, len);
	target = find(group, mlc_map_hash_slot(event), name.data);
	return target && mlc_target_call(target, mlc_call_enter(name.data, name.len, event->key,
															event->keylen, ttl));
}

static bool
enter_indexes(MlcGroup *group, MlcBatchEvent *event, MlcBody body)
{
	const char *tag;
	uint32		len;

	if (!enter_index(group, event, body.ttl, MLC_INDEX_FREE, NULL, 0))
		return false;
	while (mlc_event_body_next_tag(&body, &tag, &len))
		if (!enter_index(group, event, body.ttl, MLC_INDEX_TAG, tag, len))
			return false;
	return true;
}

/*
 * A key that is set enters its indexes first, since an invalidation must find
 * it, and once more, since a member without an entry may be tidied away.
 */
static bool
set_on_its_way(MlcGroup *group, MlcBatchEvent *event, MlcBody body)
{
	return enter_indexes(group, event, body) &&
		set_value(group, event, body.ttl, body.value, body.valuelen) &&
		enter_indexes(group, event, body);
}

/* Where its hash slot has arrived, the usual call does it. */
static bool
set_free_key(MlcGroup *group, MlcBatchEvent *event)
{
	MlcAddress	to;
	MlcTarget  *target = master_at(group, mlc_map_hash_slot(event), NULL);
	MlcBody		body;
	MlcReply   *reply;

	if (!mlc_event_body_open(&body, event->payload, event->payloadlen) ||
		is_overtaken(group, event, body) || MLC_FAULT_SKIP("relay-detour-set"))
		return true;
	if (target == NULL)
		return false;
	body.ttl = mlc_batch_time_left(event, body.ttl);
	to = mlc_send_address(target);
	to.indexes = mlc_map_hash_slot(event);
	reply = mlc_call_ask(target->conn, mlc_layout_free_key(&to, event));
	if (reply && (reply->error == MLC_REDIS_OOM || reply->error == MLC_REDIS_NOPERM))
		return true;			/* it is removed, as anywhere */
	if (reply && mlc_cluster_is_redirect(reply))
		return set_on_its_way(group, event, body);
	return mlc_target_good(target, reply, "delivery");
}

/* One that is in two places at once keeps its time to live. */
static bool
touch(MlcGroup *group, MlcBatchEvent *event)
{
	MlcTarget  *target = find(group, mlc_map_hash_slot(event), event->key);
	MlcBody		body;
	MlcReply   *reply;

	if (target == NULL)
		return false;
	if (!mlc_event_body_open(&body, event->payload, event->payloadlen))
		return true;
	reply = mlc_call_ask(target->conn,
						 mlc_call_touch(mlc_call_args(event->key, event->keylen), target->server->ns,
										target->frontier->nonce, event->version,
										mlc_batch_time_left(event, body.ttl)));
	return (reply && mlc_cluster_is_redirect(reply)) ||
		mlc_target_good(target, reply, "touch");
}

/* ---- all of it ---- */

static bool
set_values(MlcGroup *group)
{
	MlcDetours *detours = group->detours;

	detours->bulks = list_copy(group->batch->purges);
	for (int i = 0; i < group->batch->nevents; i++)
		if (mlc_event_is_bulk(group->batch->events[i].op))
			detours->bulks = lappend(detours->bulks, &group->batch->events[i]);
	foreach_ptr(MlcBatchEvent, event, list_concat_copy(detours->events, detours->touches))
	{
		bool		failed;

		detours->met_absent = false;
		failed = (event->op == MLC_OP_REPLICATE &&
				  !set_value(group, event, event->rule->ttl, event->payload, event->payloadlen)) ||
			(event->op == MLC_OP_SET && !set_free_key(group, event)) ||
			(event->op == MLC_OP_TOUCH && !touch(group, event));

		/*
		 * A master that is down gets the batch again.  One that no map has
		 * yet takes no value, and will be purged.
		 */
		if (failed && !detours->met_absent)
			return false;
	}
	return true;
}

/* The hash slots of all that was noted. */
static Bitmapset *
noted_slots(MlcDetours *detours)
{
	Bitmapset  *slots = NULL;
	ListCell   *lc;

	foreach_ptr(char, key, keys_to_remove(detours))
		slots = bms_add_member(slots, mlc_cluster_slot(key, strlen(key)));
	foreach_ptr(MlcBatchEvent, event, detours->touches)
		slots = bms_add_member(slots, mlc_map_hash_slot(event));
	foreach_ptr(MlcLostIndexes, lost, detours->indexes)
	{
		foreach(lc, lost->numbers)
			slots = bms_add_member(slots, mlc_slots_hash_slot(lfirst_int(lc)));
	}
	return slots;
}

static bool
same_owners(const Bitmapset *slots, MlcClusterMap *a, MlcClusterMap *b)
{
	for (int hash_slot = -1; (hash_slot = bms_next_member(slots, hash_slot)) >= 0;)
	{
		if (a->owner[hash_slot] == MLC_NO_NODE || b->owner[hash_slot] == MLC_NO_NODE ||
			!mlc_cluster_same_node(&a->nodes[a->owner[hash_slot]], &b->nodes[b->owner[hash_slot]]))
			return false;
	}
	return true;
}

static bool
deliver(MlcGroup *group)
{
	Bitmapset  *slots = noted_slots(group->detours);

	/*
	 * If a master is set aside or has just been added, the whole batch will
	 * come again.  Keys that a pattern has led to must keep their guards
	 * until then, or they would not be found again.
	 */
	bool		comes_again = mlc_aside_any(group->destination.targets) || mlc_map_awaits_added(group);

	if (bms_is_empty(slots))
		return true;
	for (int hash_slot = -1; (hash_slot = bms_next_member(slots, hash_slot)) >= 0;)
		mlc_owed_add(group, hash_slot);
	if (comes_again)
		group->detours->keys = NIL;
	for (int attempt = 0; attempt < TRIES; attempt++)
	{
		MlcClusterMap *map;
		char	   *error;
		bool		same;

		/*
		 * A key may go from one master to another while we are between them.
		 * The second round meets it there.  A master that goes down is caught
		 * up later.
		 */
		for (int round = 0; round < MLC_ROUNDS; round++)
			if (!untag_everywhere(group))
				return true;
		foreach_ptr(MlcTarget, target, group->detours->indexes ? group->destination.targets : NIL)
		{
			if (mlc_target_is_reached(target) && !untag_outside(target, slots))
				return true;
		}
		for (int round = 0; round < MLC_ROUNDS; round++)
			if (!remove_everywhere(group))
				return true;
		if ((map = mlc_map_ask(group, &error)) == NULL)
			return false;
		same = same_owners(slots, group->map, map);
		(void) mlc_map_take(group, map);
		if (mlc_map_awaits_added(group))
			return true;
		if (group->destination.unsure)
			return false;
		if (same)
			return comes_again || set_values(group);
	}
	return false;
}

static void
forget(MlcGroup *group)
{
	if (group->detours)
		MemoryContextDelete(group->detours->context);
	group->detours = NULL;
}

void
mlc_detour_remove(MlcGroup *group)
{
	for (int round = 0; group->detours && round < MLC_ROUNDS; round++)
		(void) remove_everywhere(group);
	forget(group);
}

bool
mlc_detour_end_index_scan(MlcTarget *target)
{
	if (mlc_pipeline_drain(target) && mlc_node_may_be_giving(target->conn, &mlc_master(target)->status))
		return untag_outside(target, bms_add_range(NULL, 0, MLC_SLOTS - 1));
	return mlc_target_is_live(target);
}

bool
mlc_detour_deliver(MlcGroup *group)
{
	bool		delivered = true;

	if (group->detours && !group->failed && !MLC_FAULT_SKIP("relay-detour"))
	{
		MemoryContext old = MemoryContextSwitchTo(group->detours->context);

		delivered = deliver(group);
		MemoryContextSwitchTo(old);
	}
	forget(group);
	return delivered;
}

/* ---- the side connection, and the stream ---- */

void
mlc_detour_hang_up(MlcGroup *group)
{
	if (group->side)
		MemoryContextDelete(GetMemoryChunkContext(group->side));
	group->side = NULL;
}

/* The side connection goes to the node that the redirection names, which need not be in the map. */
bool
mlc_detour_add_streamed(MlcTarget *target, MlcParcel *parcel, const MlcReply *redirection)
{
	MlcGroup   *group = mlc_master(target)->group;
	MlcNode    *node = mlc_outsider_redirected_to(group->map, target->conn, redirection);
	MlcRedisOptions options;
	MemoryContext old;
	MlcDetours *detours;

	if (node == NULL)
		return false;
	if (group->side == NULL || mlc_conn_port(group->side) != node->port || strcmp(mlc_conn_host(group->side), node->host) != 0)
	{
		mlc_detour_hang_up(group);
		mlc_cluster_options(&target->server->options, node, &options);
		group->side = mlc_conn_create(AllocSetContextCreate(group->destination.context, "mlcache side connection",
															ALLOCSET_SMALL_SIZES), &options);
	}
	detours = mlc_notes_open(target, &old);
	detours->streamed = lappend(detours->streamed, parcel);
	detours->streamer = target;
	MemoryContextSwitchTo(old);
	return true;
}

bool
mlc_detour_check_stream(MlcMaster *master)
{
	MlcTarget  *target = &master->target;
	MlcReply   *reply = mlc_command_simple(target->conn, "EXISTS", MLC_STREAM, NULL);
	bool		may_repeat = mlc_version_compare(target->frontier->applied, master->streamed) < 0;

	if (reply && mlc_cluster_is_redirect(reply) && (may_repeat || mlc_map_holds(target, MLC_STREAM, strlen(MLC_STREAM))))
		master->group->owes_gap = true;
	return reply != NULL || mlc_target_good(target, NULL, NULL);
}

/* Returns NULL, or why not all were appended. */
static const char *
append_streamed(MlcDetours *detours, MlcConn *conn)
{
	MlcAddress	to = mlc_send_address(detours->streamer);
	char	   *error = NULL;

	if (mlc_conn_check_closed(conn) && (!mlc_conn_open(conn) || !mlc_script_ensure(conn, &error)))
		return error ? error : mlc_conn_error(conn);
	foreach_ptr(MlcParcel, parcel, detours->streamed)
	{
		mlc_call_append(conn, mlc_call_plain("ASKING", "+"));
		mlc_call_append(conn, mlc_layout_parcel(&to, parcel));
	}
	for (int i = 0; i < 2 * list_length(detours->streamed); i++)
	{
		MlcReply   *reply = mlc_conn_reply(conn);

		if (reply == NULL)
			return mlc_conn_error(conn);
		if (reply->type == MLC_REPLY_ERROR)
			return reply->str;
	}
	return MLC_FAULT_SKIP("relay-stream-reply") ? "The reply was lost." : NULL;
}

void
mlc_detour_stream(MlcGroup *group)
{
	MlcDetours *detours = group->detours;
	const char *error;

	if (detours == NULL || detours->streamed == NIL)
		return;
	error = append_streamed(detours, group->side);
	MLC_FAULT("relay-stream-appended");
	if (error)
	{
		/* The node may have appended some, and the batch comes again. */
		group->owes_gap = true;
		mlc_target_fail(detours->streamer, psprintf("The stream of events has moved to a node that refuses it: %s", error));
		mlc_detour_hang_up(group);
	}
	forget(group);
}
