/*-------------------------------------------------------------------------
 *
 * delivery/deliver/delayed.c
 *	  The queues of deletions that are repeated after a delay.
 *
 * A deletion is repeated after each of mlcache.delete_delays, and a purge after the last.  The keys
 * of a batch pass through one queue for each delay.  Deletions of different batches are never merged.
 *
 * A standby or an older transaction can show the old row for longer than that.  So a batch
 * that settles late (settle.c) is held in one more queue, until the last delay after it settles.
 * That queue never pauses delivery.
 *
 * The slot keeps a commit until its last deletion (pending.c).  Losing the slot would purge every
 * rule, so a deletion stops waiting when it holds too much WAL.
 *
 * Each step also sends what has fallen due in late.c, for which neither the slot nor delivery waits.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/clock.h"
#include "base/delays.h"
#include "base/guc.h"
#include "base/list.h"
#include "delivery/decode/slot.h"
#include "delivery/deliver/delayed.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/late.h"
#include "delivery/deliver/pending.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/scope.h"
#include "delivery/deliver/settle.h"
#include "delivery/deliver/unlink.h"
#include "delivery/deliver/void.h"
#include "lib/ilist.h"
#include "miscadmin.h"
#include "model/keytype.h"
#include "redis/calls_deliver.h"
#include "shm/trouble.h"
#include "utils/memutils.h"

#define HELD MLC_MAX_DELAYS		/* the queue behind those of the delays */
#define STEP_PAUSE 10			/* ms, so that batches share commands */
#define TELL_PAUSE 200			/* ms between two moves of "pending" */
#define KEYS_A_STEP (4 * MLC_BATCH_EVENTS)	/* from each queue */

/* The keys of one batch, or one purge as mlc_delayed_spell_purge() gives it. */
typedef struct Repetition
{
	dlist_node	node;
	int64		sent_at;		/* by mlc_clock_ms() */
	MlcVersion	before;			/* its commits come after this */
	MlcSettling settling;
	bool		is_purge;
	XLogRecPtr	floor;			/* of a purge that is being repeated */
	int			len;
	char		names[FLEXIBLE_ARRAY_MEMBER];	/* each ends with a zero */
} Repetition;

typedef struct MlcRepeats
{
	dlist_head	queues[HELD + 1];
	dlist_head	purging;		/* purges that have left the last queue */
	MlcUnlinks	unlinks;
	Size		bytes;			/* in the queues of the delays */
	Size		held_bytes;
	MlcVersion	timed_from;		/* what "pending" would be without HELD */
	XLogRecPtr	keep_wal_from;	/* older commits hold too much WAL */
	int64		stepped_at;
	int64		told_at;
} MlcRepeats;

/*
 * Above half of its limit, the slot is to let go of all but the last quarter, as it does of the
 * redelivery window.  Later deletions go on waiting, since an open import may be what holds the WAL.
 */
static XLogRecPtr
first_wal_to_keep(void)
{
	uint64		limit = mlc_slot_retention_limit();

	return mlc_slot_retained() > limit / 2 ? GetXLogWriteRecPtr() - limit / 4 : InvalidXLogRecPtr;
}

/* When a repetition's wait in a queue is over.  The setting may have lost that queue's delay. */
static int64
end_of_wait(const Repetition *repetition, int queue)
{
	int			last = mlc_delete_delays.n - 1;

	if (queue == HELD)
		return mlc_settle_due(&repetition->settling, repetition->sent_at);
	return repetition->sent_at + (last < 0 ? 0 : mlc_delete_delays.ms[Min(queue, last)]);
}

/* Says what keeps a repetition from waiting any longer, or returns NULL. */
static const char *
reason_to_hurry(const MlcRepeats *repeats, const Repetition *repetition, int queue)
{
	if (repetition->before.lsn < repeats->keep_wal_from)
		return "have kept half of the WAL that max_slot_wal_keep_size or mlcache.slot_max_retained allows";
	if (queue == HELD && repeats->held_bytes > (Size) mlc_relay_work_mem * 1024)
		return "have filled mlcache.relay_work_mem";
	return NULL;
}

/* When the head of a queue is due. */
static int64
due_at(MlcRepeats *repeats, int queue)
{
	Repetition *head;

	if (dlist_is_empty(&repeats->queues[queue]))
		return PG_INT64_MAX;
	head = dlist_head_element(Repetition, node, &repeats->queues[queue]);
	return reason_to_hurry(repeats, head, queue) ? repeats->stepped_at : end_of_wait(head, queue);
}

static int64
next_due(MlcRepeats *repeats)
{
	int64		next = PG_INT64_MAX;

	for (int i = 0; i <= HELD; i++)
		next = Min(next, due_at(repeats, i));
	return next;
}

/* health() compares this with the clock, and so notices a relay that hangs too. */
static void
show_deadline(MlcDestination *destination, int64 due)
{
	if (due == PG_INT64_MAX)
		due = 0;
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (target->stat->repeat_due == due)
			continue;
		LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
		target->stat->repeat_due = due;
		LWLockRelease(mlc_shared->lock);
	}
}

/* Only answers put it back. */
static void
bring_deadline_forward(MlcDestination *destination)
{
	foreach_ptr(MlcTarget, target, destination->repeats ? destination->targets : NIL)
	{
		int64		due = next_due(destination->repeats);

		if (due < (target->stat->repeat_due != 0 ? target->stat->repeat_due : PG_INT64_MAX))
			show_deadline(destination, due);
	}
}

/* ---- what is still to come ---- */

static MlcVersion
oldest_in(dlist_head *queue, MlcVersion oldest)
{
	dlist_iter	iter;

	dlist_foreach(iter, queue)
		oldest = mlc_pending_earlier(oldest, dlist_container(Repetition, node, iter.cur)->before);
	return oldest;
}

XLogRecPtr
mlc_delayed_done(XLogRecPtr applied, bool with_held)
{
	XLogRecPtr	timed = applied;

	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		if (destination->repeats == NULL)
			continue;
		foreach_ptr(MlcTarget, target, destination->targets)
		{
			MlcVersion	pending = with_held ? target->frontier->pending : destination->repeats->timed_from;

			if (mlc_target_is_live(target) && pending.lsn != InvalidXLogRecPtr &&
				pending.tli == MLC_REPEAT_LOST_KEYS)
				return InvalidXLogRecPtr;
		}
		if (destination->repeats->timed_from.lsn != InvalidXLogRecPtr)
			timed = Min(timed, destination->repeats->timed_from.lsn);
	}
	return with_held ? mlc_pending_limit(applied) : Max(timed, mlc_pending_limit(applied));
}

/* ---- adding ---- */

static MlcRepeats *
need_repeats(MlcDestination *destination)
{
	/* A list that is all zeros is empty. */
	if (destination->repeats == NULL)
		destination->repeats = MemoryContextAllocZero(destination->context, sizeof(MlcRepeats));
	return destination->repeats;
}

static void
enqueue(MlcDestination *destination, MlcVersion before, XLogRecPtr end, bool is_purge, const char *names, int len)
{
	Repetition *repetition = MemoryContextAlloc(destination->context, sizeof(Repetition) + len);
	MlcRepeats *repeats = need_repeats(destination);

	repetition->sent_at = mlc_clock_ms();
	repetition->before = before;
	repetition->settling = mlc_settle_begin(end);
	repetition->is_purge = is_purge;
	repetition->len = len;
	memcpy(repetition->names, names, len);
	dlist_push_tail(&repeats->queues[0], &repetition->node);
	repeats->bytes += GetMemoryChunkSpace(repetition);
	repeats->timed_from = mlc_pending_earlier(repeats->timed_from, before);
	foreach_ptr(MlcTarget, target, destination->targets)
		mlc_pending_tell(target, mlc_pending_earlier(target->frontier->pending, before));
	bring_deadline_forward(destination);
}

void
mlc_delayed_add_keys(MlcDestination *destination, MlcVersion before, XLogRecPtr end, const StringInfoData *keys)
{
	enqueue(destination, before, end, false, keys->data, keys->len);
}

StringInfo
mlc_delayed_spell_purge(const MlcBatchEvent *purge)
{
	const char *name = mlc_scope_name(purge);
	StringInfo	text = makeStringInfo();

	appendBinaryStringInfo(text, name, (int) strlen(name) + 1);
	if (purge->parts)
		appendBinaryStringInfo(text, purge->parts->data, purge->parts->len);
	return text;
}

void
mlc_delayed_add_purge(MlcDestination *destination, MlcVersion before, XLogRecPtr end, const StringInfoData *purge)
{
	enqueue(destination, before, end, true, purge->data, purge->len);
}

/* ---- late readers ---- */

void
mlc_delayed_note_settled(MlcDestination *destination)
{
	dlist_iter	iter;

	if (destination->repeats == NULL)
		return;
	for (int i = 0; i <= HELD; i++)
	{
		dlist_foreach(iter, &destination->repeats->queues[i])
			mlc_settle_update(&dlist_container(Repetition, node, iter.cur)->settling);
	}
}

/* It holds a copy, since a purge is in the list "purging" meanwhile. */
static void
hold_if_late(MlcDestination *destination, const Repetition *done)
{
	MlcRepeats *repeats = destination->repeats;
	Repetition *copy;

	if (!mlc_settle_is_late(&done->settling, repeats->stepped_at))
		return;
	copy = MemoryContextAlloc(destination->context, sizeof(Repetition) + done->len);
	memcpy(copy, done, sizeof(Repetition) + done->len);
	dlist_push_tail(&repeats->queues[HELD], &copy->node);
	repeats->held_bytes += GetMemoryChunkSpace(copy);
}

/* ---- deleting ---- */

static void
report_early(const MlcDestination *destination, const char *reason)
{
	(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_DELETED_EARLY, destination->server->name,
							  psprintf("Keys that wait for their repeated deletion %s. The oldest were deleted early, so they may hold old rows.", reason),
							  "Raise that setting. " MLC_PENDING_EARLY_ADVICE);
}

static void
unlink_keys(MlcDestination *destination, List *keys, MlcOwed owed)
{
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
		if (!mlc_rulebook_any_gives(replicating, key))
			own = lappend(own, key);
	}
	mlc_unlink_keys(&destination->repeats->unlinks, destination, own, owed);
}

bool
mlc_delayed_repeats_pattern(Oid server, const char *glob)
{
	bool		any = false;

	foreach_ptr(MlcRelayRule, rule, mlc_rulebook_deleting(server))
	{
		if (!mlc_keytype_may_match(glob, rule->template))
			continue;
		if (rule->is_held)
			return false;
		any = true;
	}
	return any;
}

/* Can the scope still have keys of a rule with the action "delete"? */
static bool
is_still_deleted(Oid server, const char *name)
{
	MlcScope	scope;

	foreach_ptr(MlcRelayRule, rule, mlc_rulebook_deleting(server))
	{
		if (strcmp(rule->signature, name) == 0)
			return true;
	}
	return mlc_scope_parse(name, &scope) && scope.kind == MLC_SCOPE_PATTERN &&
		mlc_delayed_repeats_pattern(server, scope.text);
}

/* Returns the position of its floor, which is invalid if there is nothing to purge. */
static XLogRecPtr
purge_again(MlcTarget *target, char *purge, int len, bool is_quiet)
{
	int			skip = (int) strlen(purge) + 1;
	StringInfoData parts = {.data = purge + skip,.len = len - skip};

	if (!is_still_deleted(target->server->serverid, purge))
		return InvalidXLogRecPtr;
	return mlc_void_repeat(target, purge, parts.len > 0 ? &parts : NULL, is_quiet);
}

static void
forget_finished_purges(MlcRepeats *repeats, XLogRecPtr lowest_floor)
{
	while (!dlist_is_empty(&repeats->purging))
	{
		Repetition *purge = dlist_head_element(Repetition, node, &repeats->purging);

		if (lowest_floor != InvalidXLogRecPtr && lowest_floor <= purge->floor)
			return;
		dlist_delete(&purge->node);
		pfree(purge);
	}
}

/* Sends what is due in one queue to the live targets, and passes it to the next queue. */
static void
run_queue(MlcDestination *destination, int queue, List *targets)
{
	MlcRepeats *repeats = destination->repeats;
	MlcOwed		owed = {.due = due_at(repeats, queue)};
	bool		is_last = queue + 1 >= mlc_delete_delays.n;
	List	   *keys = NIL;
	List	   *finished = NIL;
	const char *early = NULL;

	while (due_at(repeats, queue) <= repeats->stepped_at && list_length(keys) < KEYS_A_STEP)
	{
		dlist_node *node = dlist_pop_head_node(&repeats->queues[queue]);
		Repetition *due = dlist_container(Repetition, node, node);

		owed.before = mlc_pending_earlier(owed.before, due->before);
		for (int at = 0; !due->is_purge && at < due->len; at += (int) strlen(due->names + at) + 1)
			keys = lappend(keys, due->names + at);
		if (end_of_wait(due, queue) > repeats->stepped_at)
			early = reason_to_hurry(repeats, due, queue);
		if (queue == HELD)
			repeats->held_bytes -= GetMemoryChunkSpace(due);
		else if (is_last)
		{
			repeats->bytes -= GetMemoryChunkSpace(due);
			hold_if_late(destination, due);
		}
		if (is_last)
			finished = lappend(finished, due);
		else
			dlist_push_tail(&repeats->queues[queue + 1], node);
	}
	if (early)
		report_early(destination, early);
	if (keys != NIL)
		unlink_keys(destination, keys, owed);
	foreach_ptr(Repetition, done, finished)
	{
		if (done->is_purge && targets != NIL)
		{
			done->floor = purge_again(linitial(targets), done->names, done->len, false);
			dlist_push_tail(&repeats->purging, &done->node);
		}
		else
			pfree(done);
	}
}

/* So much later, a key may have lost its rule, or the rule its action. */
static void
run_late(MlcDestination *destination, MlcTarget *live)
{
	List	   *deleting = mlc_rulebook_deleting(destination->server->serverid);
	MlcOwed		owed = {.due = destination->repeats->stepped_at};
	List	   *keys = NIL;

	foreach_ptr(StringInfoData, due, mlc_late_take(destination, KEYS_A_STEP))
	{
		bool		is_purge = (int) strlen(due->data) < due->len;

		if (is_purge)
			(void) purge_again(live, due->data, due->len, true);
		else if (mlc_rulebook_any_gives(deleting, due->data))
			keys = lappend(keys, due->data);
	}
	if (keys != NIL)
		unlink_keys(destination, keys, owed);
}

/* missed lies before the deletions that a cluster has yet to accept. */
static void
move_pending(MlcDestination *destination, MlcVersion missed)
{
	MlcRepeats *repeats = destination->repeats;
	MlcVersion	oldest = oldest_in(&repeats->purging, missed);

	for (int i = 0; i < HELD; i++)
		oldest = oldest_in(&repeats->queues[i], oldest);
	repeats->timed_from = oldest;
	oldest = oldest_in(&repeats->queues[HELD], oldest);
	repeats->told_at = repeats->stepped_at;
	foreach_ptr(MlcTarget, target, destination->targets)
		mlc_pending_tell(target, oldest);
}

/* All that was sent to the destination has been answered. */
static void
step(MlcDestination *destination)
{
	MlcRepeats *repeats = destination->repeats;
	MlcOwed		missed = mlc_unlink_retry(&repeats->unlinks, destination);
	MlcTarget  *first = linitial(destination->targets);
	List	   *live = NIL;

	show_deadline(destination, missed.due != 0 ? missed.due : next_due(repeats));
	forget_finished_purges(repeats, first->frontier->held);
	repeats->stepped_at = mlc_clock_ms();
	repeats->keep_wal_from = first_wal_to_keep();
	if (repeats->stepped_at >= repeats->told_at + TELL_PAUSE)
		move_pending(destination, missed.before);
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (mlc_target_is_live(target))
			live = lappend(live, target);
	}
	for (int i = 0; i <= HELD; i++)
		run_queue(destination, i, live);
	if (live != NIL)
		run_late(destination, linitial(live));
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
	return destination->targets != NIL;
}

void
mlc_delayed_run(MlcDestination *destination)
{
	MemoryContext context;
	MemoryContext old;

	if (mlc_late_due_at(destination) != PG_INT64_MAX)
		(void) need_repeats(destination);
	if (!may_step(destination))
	{
		bring_deadline_forward(destination);
		return;
	}
	context = AllocSetContextCreate(CurrentMemoryContext, "mlcache repetitions", ALLOCSET_DEFAULT_SIZES);
	old = MemoryContextSwitchTo(context);
	step(destination);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
}

long
mlc_delayed_timeout(long limit)
{
	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		int64		left = destination->repeats ? next_due(destination->repeats) - mlc_clock_ms() : limit;

		if (destination->repeats && destination->repeats->bytes > 0 && mlc_delays_await_readers())
			left = Min(left, mlc_settle_pause());
		if (destination->targets != NIL && mlc_target_is_live(linitial(destination->targets)))
			left = Min(left, mlc_late_due_at(destination) - mlc_clock_ms());
		limit = Min(limit, Max(left, STEP_PAUSE));
	}
	return limit;
}

bool
mlc_delayed_is_full(void)
{
	Size		bytes = 0;

	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		if (destination->repeats)
			bytes += destination->repeats->bytes;
	}
	return bytes > (Size) mlc_relay_work_mem * 1024;
}
