/*-------------------------------------------------------------------------
 *
 * delivery/deliver/unlink.c
 *	  Deletes plain keys on whichever target has them.
 *
 * In a cluster a key is remembered until some master has accepted its deletion.  The first
 * try goes by the map.  Later ones go to all masters with ASKING, so they need not read a
 * redirection, and reach a new master as soon as the map has it.
 *
 * A single Redis that fails is caught up from WAL instead (pending.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/guc.h"
#include "base/list.h"
#include "delivery/deliver/dialect.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/pending.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/unlink.h"
#include "redis/cluster.h"
#include "utils/memutils.h"

#define RETRY_PAUSE 100			/* ms */

typedef struct Unlink
{
	MlcOwed		owed;
	bool		done;
	char		key[FLEXIBLE_ARRAY_MEMBER];
} Unlink;

static MlcCall *
unlink_call(List *keys, int from, int most)
{
	MlcCall    *call = mlc_call_plain("UNLINK", "i");

	for (int i = from; i < Min(from + most, list_length(keys)); i++)
		mlc_command_add_cstr(&call->cmd, list_nth(keys, i));
	return call;
}

static bool
read_unlinked(MlcTarget *target, MlcReply *reply, void *arg)
{
	if (reply->type == MLC_REPLY_ERROR)
		return mlc_cluster_is_redirect(reply);
	((Unlink *) arg)->done = true;
	return true;
}

static void
unlink_by_map(MlcUnlinks *unlinks, MlcDestination *destination, char *key, MlcOwed owed)
{
	MemoryContext old = MemoryContextSwitchTo(destination->context);
	size_t		len = strlen(key);
	Unlink	   *entry = palloc0(sizeof(Unlink) + len + 1);

	entry->owed = owed;
	memcpy(entry->key, key, len + 1);
	unlinks->sent = lappend(unlinks->sent, entry);
	MemoryContextSwitchTo(old);
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (mlc_target_is_live(target) && target->dialect->holds(target, key, len))
			mlc_pipeline_ask(target, unlink_call(list_make1(key), 0, 1), read_unlinked, entry);
	}
}

void
mlc_unlink_keys(MlcUnlinks *unlinks, MlcDestination *destination, List *keys, MlcOwed owed)
{
	int			most = destination->kind->dialect->limits[MLC_PARCEL_UNLINK];

	if (destination->kind->discover)
	{
		foreach_ptr(char, key, keys)
			unlink_by_map(unlinks, destination, key, owed);
	}
	else if (mlc_target_is_live(linitial(destination->targets)))
	{
		for (int from = 0; from < list_length(keys); from += most)
			mlc_pipeline_ask(linitial(destination->targets), unlink_call(keys, from, most), NULL, NULL);
	}
}

static void
collect_missed(MlcUnlinks *unlinks, MlcDestination *destination)
{
	MemoryContext old = MemoryContextSwitchTo(destination->context);

	foreach_ptr(Unlink, entry, unlinks->sent)
	{
		if (entry->done)
		{
			pfree(entry);
			continue;
		}
		unlinks->owed.due = unlinks->missed == NIL ? entry->owed.due : Min(unlinks->owed.due, entry->owed.due);
		unlinks->owed.before = mlc_pending_earlier(unlinks->owed.before, entry->owed.before);
		unlinks->missed = lappend(unlinks->missed, entry);
		unlinks->bytes += GetMemoryChunkSpace(entry);
	}
	list_free(unlinks->sent);
	unlinks->sent = NIL;
	MemoryContextSwitchTo(old);
}

static List *
take_missed(MlcUnlinks *unlinks)
{
	List	   *missed = unlinks->missed;

	memset(unlinks, 0, sizeof(MlcUnlinks));
	unlinks->retry_at = mlc_clock_ms() + RETRY_PAUSE;
	return missed;
}

MlcOwed
mlc_unlink_retry(MlcUnlinks *unlinks, MlcDestination *destination)
{
	MlcTarget  *away = NULL;
	MlcOwed		owed;

	collect_missed(unlinks, destination);
	owed = unlinks->owed;
	if (unlinks->missed == NIL)
		return owed;
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (!mlc_target_is_live(target))
			away = target;
	}
	if (unlinks->bytes > (Size) mlc_relay_work_mem * 1024 ||
		(away && away->state == MLC_TARGET_GIVEN_UP))
	{
		MlcTarget  *loser = away ? away : linitial(destination->targets);

		loser->frontier->has_lost_keys = true;
		list_free_deep(take_missed(unlinks));
	}
	else if (away == NULL && mlc_clock_ms() >= unlinks->retry_at)
		unlinks->sent = take_missed(unlinks);
	foreach_ptr(Unlink, entry, unlinks->sent)
	{
		MlcCall    *call;

		foreach_ptr(MlcTarget, target, destination->targets)
		{
			call = unlink_call(list_make1(entry->key), 0, 1);
			target->dialect->ask(target, call, read_unlinked, entry);
		}
	}
	return owed;
}
