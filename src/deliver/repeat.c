/*-------------------------------------------------------------------------
 *
 * deliver/repeat.c
 *	  Deletes the keys of an application again, some time after their commit.
 *
 * An application that fills with a plain SET may store an old row just after the commit
 * has deleted its key.  So the action "delete" repeats each deletion after each of
 * mlcache.delete_delays, and a purge after the last.  The keys of a batch pass through one
 * queue for each delay.  Deletions of different batches are never merged.
 *
 * The queues are in memory.  The state in Redis has a position, "pending", that lies before
 * every commit with a deletion to come, and the slot does not pass it.  A target that
 * connects is taken back to it (arming.c), so those commits are delivered again.  The
 * position moves only when all that was sent has been answered, and it reaches a replica
 * behind the deletions.  So keys can be passed over while their target is down.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/delays.h"
#include "base/guc.h"
#include "base/list.h"
#include "deliver/dialect.h"
#include "deliver/frontier.h"
#include "deliver/repeat.h"
#include "deliver/void.h"
#include "lib/ilist.h"
#include "redis/calls_deliver.h"
#include "redis/cluster.h"
#include "utils/memutils.h"

#define STEP_PAUSE 10			/* ms, so that batches share commands */
#define TELL_PAUSE 200			/* ms between two moves of "pending" */
#define KEYS_A_STEP (4 * MLC_BATCH_EVENTS)	/* from each queue */

/* The keys of one batch, or the signature of one purge. */
typedef struct Repetition
{
	dlist_node	node;
	int64		sent_at;		/* by mlc_clock_ms() */
	MlcVersion	before;			/* its commits come after this */
	bool		is_purge;
	int			len;
	char		names[FLEXIBLE_ARRAY_MEMBER];	/* each ends with a zero */
} Repetition;

/* What a target has as "pending".  Under another nonce it may have nothing. */
typedef struct ToldPending
{
	char		nonce[MLC_NONCE_LEN + 1];
	MlcVersion	version;		/* all zero: nothing */
} ToldPending;

typedef struct MlcRepeats
{
	dlist_head	queues[MLC_MAX_DELAYS];
	Size		bytes;
	int64		stepped_at;
	int64		told_at;
	ToldPending told[MLC_MAX_TARGETS];
} MlcRepeats;

static const MlcVersion nothing = {0};

/* The result has MLC_REPEAT_LOST_KEYS if either has. */
static MlcVersion
earlier(MlcVersion a, MlcVersion b)
{
	if (a.lsn == InvalidXLogRecPtr)
		return b;
	if (b.lsn == InvalidXLogRecPtr)
		return a;
	a.tli = Min(a.tli, b.tli);
	a.lsn = Min(a.lsn, b.lsn);
	return a;
}

/* ---- the position in Redis ---- */

static MlcVersion
oldest_pending(MlcRepeats *repeats)
{
	MlcVersion	oldest = nothing;
	dlist_iter	iter;

	for (int i = 0; i < MLC_MAX_DELAYS; i++)
	{
		dlist_foreach(iter, &repeats->queues[i])
			oldest = earlier(oldest, dlist_container(Repetition, node, iter.cur)->before);
	}
	return oldest;
}

static MlcVersion
told_pending(const MlcRepeats *repeats, const MlcTarget *target)
{
	const ToldPending *told = &repeats->told[target->number];

	return strcmp(told->nonce, target->frontier->nonce) == 0 ? told->version : nothing;
}

static void
tell(MlcRepeats *repeats, MlcTarget *target, MlcVersion pending)
{
	ToldPending *told = &repeats->told[target->number];

	if (!mlc_target_is_live(target))
		return;
	if (strcmp(told->nonce, target->frontier->nonce) == 0 &&
		mlc_version_compare(told->version, pending) == 0)
		return;
	strlcpy(told->nonce, target->frontier->nonce, sizeof(told->nonce));
	told->version = pending;
	mlc_pipeline_ask(target, mlc_call_set_repeat_from(target->server->ns, told->nonce, pending),
					 NULL, NULL);
	(void) mlc_pipeline_push(target);
}

XLogRecPtr
mlc_repeat_limit(XLogRecPtr lsn)
{
	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		foreach_ptr(MlcTarget, target, destination->repeats ? destination->targets : NIL)
		{
			XLogRecPtr	pending = told_pending(destination->repeats, target).lsn;

			if (mlc_target_is_live(target) && pending != InvalidXLogRecPtr)
				lsn = Min(lsn, pending);
		}
	}
	return lsn;
}

/* ---- taking notes ---- */

static MlcRepeats *
need_repeats(MlcDestination *destination)
{
	if (destination->repeats)
		return destination->repeats;
	destination->repeats = MemoryContextAllocZero(destination->context, sizeof(MlcRepeats));
	for (int i = 0; i < MLC_MAX_DELAYS; i++)
		dlist_init(&destination->repeats->queues[i]);
	return destination->repeats;
}

static void
enqueue(MlcDestination *destination, MlcVersion before, bool is_purge, const char *names, int len)
{
	Repetition *repetition = MemoryContextAlloc(destination->context, sizeof(Repetition) + len);
	MlcRepeats *repeats = need_repeats(destination);

	repetition->sent_at = mlc_clock_ms();
	repetition->before = before;
	repetition->is_purge = is_purge;
	repetition->len = len;
	memcpy(repetition->names, names, len);
	dlist_push_tail(&repeats->queues[0], &repetition->node);
	repeats->bytes += GetMemoryChunkSpace(repetition);
	foreach_ptr(MlcTarget, target, destination->targets)
		tell(repeats, target, earlier(told_pending(repeats, target), before));
}

static void
enqueue_purge(MlcDestination *destination, MlcVersion before, const MlcRelayRule *rule)
{
	enqueue(destination, before, true, rule->signature, (int) strlen(rule->signature) + 1);
}

/* Where it is not known which keys to delete again, a purge of each rule stands in. */
static void
make_up_for_lost_keys(MlcDestination *destination)
{
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		MlcVersion	before = {MLC_REPEAT_LOST_KEYS, target->frontier->applied.lsn};

		if (!target->frontier->has_lost_keys || !mlc_target_is_live(target))
			continue;
		target->frontier->has_lost_keys = false;
		foreach_ptr(MlcRelayRule, rule, mlc_rulebook_deleting(target->server->name))
			enqueue_purge(destination, before, rule);
	}
}

/* mlcache.invalidate() names such a key under no rule, and its event replaces the rule's. */
static bool
deletes_key(const MlcBatchEvent *event, List *deleting)
{
	if (event->op != MLC_OP_INVALIDATE && event->op != MLC_OP_DELETE)
		return false;
	if (event->rule->id == MLC_RULE_FREE)
		return mlc_rulebook_any_gives(deleting, event->key);
	return mlc_rulebook_deletes(event->rule);
}

/* The template of a detached rule may live on in another, as after a new attach. */
static bool
stays_attached(const MlcRelayRule *purged, List *deleting)
{
	if (!mlc_rulebook_deletes(purged))
		return false;
	foreach_ptr(MlcRelayRule, rule, deleting)
	{
		if (strcmp(rule->signature, purged->signature) == 0)
			return true;
	}
	return false;
}

void
mlc_repeat_note(MlcDestination *destination, const MlcBatch *batch)
{
	List	   *deleting = mlc_rulebook_deleting(destination->server->name);
	MlcVersion	before = nothing;
	StringInfoData keys;

	if (deleting == NIL || mlc_delete_delays.n == 0)
		return;
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (mlc_target_is_reached(target))
			before = earlier(before, target->frontier->applied);
	}
	if (before.lsn == InvalidXLogRecPtr)
		return;

	initStringInfo(&keys);
	foreach_ptr(MlcBatchEvent, event, mlc_plan_select(batch, destination->server->name, before))
	{
		/* The purge with which a rule begins follows no change of its rows. */
		bool		is_attach = event->version.lsn == event->rule->distrusted.lsn;

		if (deletes_key(event, deleting))
			appendBinaryStringInfo(&keys, event->key, (int) event->keylen + 1);
		else if (event->op == MLC_OP_TRUNCATE && !is_attach && stays_attached(event->rule, deleting))
			enqueue_purge(destination, before, event->rule);
	}
	if (keys.len > 0)
		enqueue(destination, before, false, keys.data, keys.len);
	pfree(keys.data);
}

/* ---- deleting ---- */

static MlcCall *
unlink_call(List *keys, int from, int most)
{
	MlcCall    *call = mlc_call_plain("UNLINK", "i");

	for (int i = from; i < Min(from + most, list_length(keys)); i++)
		mlc_command_add_cstr(&call->cmd, list_nth(keys, i));
	return call;
}

/* In a cluster a command has one key, which follows one redirection.  Then key is NULL. */
static bool
read_unlinked(MlcTarget *target, MlcReply *reply, void *key)
{
	MlcDestination *destination;

	if (!mlc_cluster_is_redirect(reply))
		return reply->type != MLC_REPLY_ERROR;
	destination = mlc_destination_of(target);
	foreach_ptr(MlcTarget, other, key ? destination->targets : NIL)
	{
		char	   *address = psprintf(" %s:%d", other->options.host, other->options.port);
		const char *named = strrchr(reply->str, ' ');

		if (!mlc_target_is_live(other) || named == NULL || strcmp(named, address) != 0)
			continue;
		other->dialect->ask(other, unlink_call(list_make1(key), 0, 1), read_unlinked, NULL);
		(void) mlc_pipeline_push(other);
		return true;
	}
	target->frontier->has_lost_keys = true;
	return true;
}

static void
unlink_keys(MlcTarget *target, List *keys)
{
	int			most = Max(target->dialect->limits[MLC_PARCEL_UNLINK], 1);
	List	   *replicating = NIL;
	List	   *own = NIL;

	/* Such a rule may have taken the keys over, and nobody would fill them. */
	foreach_ptr(MlcRelayRule, rule, mlc_rulebook_all())
	{
		if (rule->replicate && rule->template && !rule->gone)
			replicating = lappend(replicating, rule);
	}
	foreach_ptr(char, key, keys)
	{
		if (target->dialect->holds(target, key, strlen(key)) &&
			!mlc_rulebook_any_gives(replicating, key))
			own = lappend(own, key);
	}
	for (int from = 0; from < list_length(own); from += most)
		mlc_pipeline_ask(target, unlink_call(own, from, most), read_unlinked,
						 MemoryContextStrdup(mlc_pipeline_context(target), list_nth(own, from)));
}

/* From here on the floor stands for the purge, and Redis keeps that. */
static void
purge_again(MlcTarget *target, const char *signature)
{
	MlcVersion	now = target->frontier->applied;

	now.lsn++;
	foreach_ptr(MlcRelayRule, rule, mlc_rulebook_deleting(target->server->name))
	{
		if (strcmp(rule->signature, signature) == 0 && !mlc_void_covers(target, signature, now))
			mlc_void_take_over(target, signature, now);
	}
}

/* When the head of a queue is due.  The setting may have lost that queue's delay. */
static int64
due_at(MlcRepeats *repeats, int queue)
{
	int			last = mlc_delete_delays.n - 1;
	int			delay = last < 0 ? 0 : mlc_delete_delays.ms[Min(queue, last)];

	if (dlist_is_empty(&repeats->queues[queue]))
		return PG_INT64_MAX;
	return dlist_head_element(Repetition, node, &repeats->queues[queue])->sent_at + delay;
}

/* Sends what is due in one queue to the live targets, and passes it to the next queue. */
static void
run_queue(MlcRepeats *repeats, int queue, List *targets)
{
	bool		is_last = queue + 1 >= mlc_delete_delays.n;
	List	   *keys = NIL;
	List	   *finished = NIL;

	while (due_at(repeats, queue) <= repeats->stepped_at && list_length(keys) < KEYS_A_STEP)
	{
		dlist_node *node = dlist_pop_head_node(&repeats->queues[queue]);
		Repetition *due = dlist_container(Repetition, node, node);

		for (int at = 0; !due->is_purge && at < due->len; at += (int) strlen(due->names + at) + 1)
			keys = lappend(keys, due->names + at);
		if (is_last)
			finished = lappend(finished, due);
		else
			dlist_push_tail(&repeats->queues[queue + 1], node);
	}
	foreach_ptr(MlcTarget, target, keys != NIL ? targets : NIL)
		unlink_keys(target, keys);
	foreach_ptr(Repetition, done, finished)
	{
		if (done->is_purge && targets != NIL)
			purge_again(linitial(targets), done->names);
		repeats->bytes -= GetMemoryChunkSpace(done);
		pfree(done);
	}
}

/* All that was sent to the destination has been answered. */
static void
step(MlcDestination *destination)
{
	MlcRepeats *repeats = destination->repeats;
	List	   *live = NIL;

	repeats->stepped_at = mlc_clock_ms();
	if (repeats->stepped_at >= repeats->told_at + TELL_PAUSE)
	{
		MlcVersion	oldest = oldest_pending(repeats);

		repeats->told_at = repeats->stepped_at;
		foreach_ptr(MlcTarget, target, destination->targets)
			tell(repeats, target, oldest);
	}
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (mlc_target_is_live(target))
			live = lappend(live, target);
	}
	for (int i = 0; i < MLC_MAX_DELAYS; i++)
		run_queue(repeats, i, live);
	foreach_ptr(MlcTarget, target, live)
		(void) mlc_pipeline_push(target);
}

static bool
may_step(MlcDestination *destination)
{
	if (destination->repeats == NULL || mlc_clock_ms() < destination->repeats->stepped_at + STEP_PAUSE)
		return false;
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (mlc_target_is_live(target) && (target->aside || !mlc_pipeline_is_idle(target)))
			return false;
	}
	return true;
}

void
mlc_repeat_run(void)
{
	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		MemoryContext context;
		MemoryContext old;

		make_up_for_lost_keys(destination);
		if (!may_step(destination))
			continue;
		context = AllocSetContextCreate(CurrentMemoryContext, "mlcache repetitions",
										ALLOCSET_DEFAULT_SIZES);
		old = MemoryContextSwitchTo(context);
		step(destination);
		MemoryContextSwitchTo(old);
		MemoryContextDelete(context);
	}
}

long
mlc_repeat_timeout(long limit)
{
	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		for (int i = 0; destination->repeats && i < MLC_MAX_DELAYS; i++)
		{
			int64		left = due_at(destination->repeats, i) - mlc_clock_ms();

			limit = Min(limit, Max(left, STEP_PAUSE));
		}
	}
	return limit;
}

bool
mlc_repeat_is_full(void)
{
	Size		bytes = 0;

	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		if (destination->repeats)
			bytes += destination->repeats->bytes;
	}
	return bytes > (Size) mlc_relay_work_mem * 1024;
}
