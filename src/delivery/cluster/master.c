/*-------------------------------------------------------------------------
 *
 * delivery/cluster/master.c
 *	  The dialect of a master of a Redis Cluster.
 *
 * A command may declare keys of one hash slot only, so many keys go as plain arguments
 * of a function, which says which of them are elsewhere.  Whatever a master turns out not
 * to have is handed to detour.c.  Gathering keys by hash slot would pay only from about
 * 65,536 keys a batch on.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "base/throttle.h"
#include "common/string.h"
#include "delivery/cluster/asking.h"
#include "delivery/cluster/detour.h"
#include "delivery/cluster/master.h"
#include "delivery/cluster/notes.h"
#include "delivery/cluster/tags.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/purge.h"
#include "delivery/deliver/send.h"
#include "delivery/deliver/stream.h"

static bool read_step(MlcTarget *target, MlcReply *reply, void *arg);

/* ---- tags and patterns ---- */

static void
queue_scan(MlcTarget *target, MlcBulk *bulk)
{
	mlc_asking_ask(target, mlc_call_purge(target->server->ns, &bulk->cursor, MLC_BULK_SCAN, bulk->name, bulk->version),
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
		mlc_notes_add_keys(target, step.keys);
	if (bulk->cursor.done)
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
	if (event->op != MLC_OP_PATTERN)
		mlc_tags_queue(target, event);
	else if (mlc_bulk_admit(target, event, 2 * MLC_BULK_SCAN_COST))
	{
		foreach_ptr(char, glob, mlc_bulk_globs(event))
			queue_scan(target, mlc_bulk_create(target, event, glob, sizeof(MlcBulk)));
	}
}

static bool
purge_tags(MlcTarget *target, const char *glob)
{
	bool		good = mlc_bulk_purge(target, "mlc:state:{*}tag:", glob, mlc_tags_empty_index);

	mlc_detour_remove(mlc_master(target)->group);
	return good && (glob == NULL || mlc_detour_end_index_scan(target));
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
		mlc_notes_add_event(target, parcel->events[i]);
	for (size_t i = 3; reply->type == MLC_REPLY_ARRAY && i < reply->nelements; i++)
	{
		int64		number = reply->elements[i]->integer;	/* see MLC_CALL_COUNTS */

		if (number >= 1 && number <= parcel->nevents)
			mlc_notes_add_event(target, parcel->events[number - 1]);
	}
	return refused;
}

static bool
read_keys(MlcTarget *target, MlcReply *reply, void *parcel)
{
	return is_redirected(target, reply, parcel) || mlc_send_read(target, reply, parcel);
}

/* The session that has set the key has committed long since, so only the log can tell. */
static void
log_unstored(MlcTarget *target, MlcBatchEvent *event)
{
	static MlcThrottle throttle;
	static const char *const hint = "An index of that hash slot may be full, or maxmemory-policy may be unsafe.";

	if (mlc_throttle_admits(&throttle, hint))
		ereport(LOG,
				(errmsg("mlcache: server \"%s\" has not stored a value of set() in hash slot %d",
						target->label, mlc_map_hash_slot(event)),
				 errhint("%s", hint)));
}

static bool
read_free_key(MlcTarget *target, MlcReply *reply, void *arg)
{
	MlcParcel  *parcel = arg;

	if (!target->aside && parcel->kind == MLC_PARCEL_SET && reply->type == MLC_REPLY_ARRAY && reply->elements[2]->integer > 0)
		log_unstored(target, parcel->events[0]);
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
	return mlc_asking_call(target, mlc_call_remove(keys, target->server->ns, owner)) != NULL;
}

/* Does the text of a guard end with our stamp?  See lua/keys.lua. */
static bool
has_own_stamp(const MlcTarget *target, const MlcReply *text)
{
	char	   *stamp = psprintf("|@%s|", target->server->ns);

	return text->type == MLC_REPLY_STRING && pg_str_endswith(text->str, stamp);
}

/* A scan also meets names that the master cannot serve to us.  Those must not stop a purge. */
static bool
is_out_of_reach(const MlcReply *reply)
{
	return mlc_cluster_is_redirect(reply) || reply->error == MLC_REDIS_NOPERM ||
		(reply->error == MLC_REDIS_CLUSTERDOWN && strstr(reply->str, "slot not served") != NULL);
}

/* An entry that has moved ahead of its indexes is in none if its former master loses them. */
static bool
remove_stamped(MlcTarget *target, List *keys)
{
	List	   *own = NIL;

	foreach_ptr(char, key, keys)
	{
		StringInfo	guard = makeStringInfo();
		const char *argv[] = {"MGET", NULL};

		mlc_key_guard(key, strlen(key), guard);
		argv[1] = guard->data;
		mlc_call_append(target->conn, mlc_call_plain("ASKING", "+"));
		mlc_conn_append(target->conn, lengthof(argv), argv, NULL);
	}
	foreach_ptr(char, key, keys)
	{
		MlcReply   *reply;

		if (!mlc_target_good(target, mlc_conn_reply(target->conn), "ASKING"))
			return false;
		reply = mlc_conn_reply(target->conn);
		if (reply && is_out_of_reach(reply))
			continue;
		if (!mlc_target_good(target, reply, "MGET"))
			return false;
		if (reply->type == MLC_REPLY_ARRAY && reply->nelements == 1 && has_own_stamp(target, reply->elements[0]))
			own = lappend(own, key);
	}

	/* A value may have yet to follow its guard. */
	foreach_ptr(char, key, own)
		mlc_notes_add_key(target, key);
	mlc_detour_remove(mlc_master(target)->group);
	return mlc_purge_keys(target, own);
}

const MlcDialect mlc_master_dialect = {
	.limits = {[MLC_PARCEL_STRONG] = 64,[MLC_PARCEL_APPLY] = 64,[MLC_PARCEL_UNSET] = 64},
	.queue = queue_parcel,
	.holds = mlc_map_holds,
	.ask = mlc_asking_ask,
	.call = mlc_asking_call,
	.remove = remove_keys,
	.purge_tags = purge_tags,
	.end_index_scan = mlc_detour_end_index_scan,
	.remove_stamped = remove_stamped,
	.has_free_keys = mlc_tags_has_free_keys
};
