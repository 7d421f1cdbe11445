/*-------------------------------------------------------------------------
 *
 * delivery/deliver/repeat.c
 *	  Deletes the keys of an application again, some time after their commit.
 *
 * An application that fills with a plain SET may store an old row just after the commit
 * has deleted its key.  So the action "delete" repeats each deletion after each of
 * mlcache.delete_delays, and a purge after the last.  The keys of a batch pass through one
 * queue for each delay.  Deletions of different batches are never merged.
 *
 * A standby or an older transaction can show the old row for longer than that.  So a batch
 * that has not settled (settle.c) half a delay before its last deletion is held in one more
 * queue, until the last delay after it settles.  That queue never pauses delivery.  A long
 * transaction lets many batches settle at once, so they leave it at a limited pace.
 *
 * The queues are in memory.  The state in Redis has a position, "pending", that lies before
 * every commit with a deletion to come, and the slot does not pass it.  A target that
 * connects is taken back to it (arming.c), so those commits are delivered again.  The
 * position moves only when all that was sent has been answered, and it reaches a replica
 * behind the deletions.  So keys can be passed over while their target is down.
 *
 * A held batch must cost neither the slot nor the removal of dead catalog rows.  Before it
 * would, it is sent early and released: "pending" passes it.  It is still sent once more
 * after it settles, but a relay that ends or has lost the target by then does not make up for it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/delays.h"
#include "base/guc.h"
#include "base/list.h"
#include "delivery/decode/intake.h"
#include "delivery/decode/slot.h"
#include "delivery/deliver/dialect.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/joining.h"
#include "delivery/deliver/purge.h"
#include "delivery/deliver/repeat.h"
#include "delivery/deliver/settle.h"
#include "delivery/deliver/standbys.h"
#include "delivery/deliver/unlink.h"
#include "delivery/deliver/void.h"
#include "lib/ilist.h"
#include "redis/calls_deliver.h"
#include "miscadmin.h"
#include "shm/trouble.h"
#include "utils/memutils.h"

#define HELD MLC_MAX_DELAYS		/* the queue behind those of the delays */
#define RELEASED (HELD + 1)		/* and the one behind that */
#define HELD_PACE 4				/* held batches go this much faster than they
								 * came */
#define STEP_PAUSE 10			/* ms, so that batches share commands */
#define TELL_PAUSE 200			/* ms between two moves of "pending" */
#define KEYS_A_STEP (4 * MLC_BATCH_EVENTS)	/* from each queue */

/* The keys of one batch, or the signature of one purge and any parts that it has. */
typedef struct Repetition
{
	dlist_node	node;
	int64		sent_at;		/* by mlc_clock_ms() */
	MlcVersion	before;			/* its commits come after this */
	uint64		dead_rows;		/* mlc_slot_dead_rows() at sent_at */
	MlcSettling settling;
	bool		is_purge;
	bool		is_only_if_late;	/* it is not repeated after the last delay */
	bool		is_released;	/* the slot may have passed its commits */
	XLogRecPtr	floor;			/* of a purge that is being repeated */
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
	dlist_head	queues[RELEASED + 1];
	dlist_head	purging;		/* purges that have left the last queue */
	MlcUnlinks	unlinks;
	Size		bytes;			/* in the queues of the delays */
	Size		held_bytes;		/* in HELD and RELEASED */
	MlcVersion	timed_from;		/* what "pending" would be without HELD */
	MlcVersion	released_from;	/* before all that were released */
	int64		paced_sent_at;	/* of the last held batch that went on time */
	double		paced_at;		/* when that was due */
	int64		stepped_at;
	int64		told_at;
	ToldPending told[MLC_MAX_TARGETS];
} MlcRepeats;

static const MlcVersion nothing = {0};
static XLogRecPtr release_to = InvalidXLogRecPtr;

/* The result has MLC_REPEAT_LOST_KEYS if either has. */
static MlcVersion
earlier(MlcVersion a, MlcVersion b)
{
	MlcOwed		both = {.before = a};
	MlcOwed		other = {.before = b};

	mlc_unlink_owe(&both, other);
	return both.before;
}

/* Must the head of this queue of held batches go for want of memory?  The oldest go first. */
static bool
must_make_room(MlcRepeats *repeats, int queue)
{
	if (repeats->held_bytes <= (Size) mlc_relay_work_mem * 1024)
		return false;
	return queue == RELEASED || dlist_is_empty(&repeats->queues[RELEASED]);
}

/*
 * PostgreSQL keeps only one candidate for restart_lsn, which therefore trails twice as far as
 * the confirmed position.  So a quarter of the limit takes the slot to half of it.
 */
static bool
holds_too_much_wal(const Repetition *held)
{
	return mlc_intake_position().lsn > held->before.lsn + mlc_slot_retention_limit() / 4;
}

static bool
must_release(const Repetition *held)
{
	if (held->before.lsn < release_to || holds_too_much_wal(held))
		return true;

	/* The window counts dead rows only from when "pending" has passed them. */
	return mlc_slot_max_dead_rows >= 0 && mlc_slot_dead_rows() - held->dead_rows > (uint64) mlc_slot_max_dead_rows;
}

static int64
held_until(const Repetition *held)
{
	if (!mlc_delays_await_readers())
		return held->sent_at;
	if (held->settling.settled_at == 0)
		return held->sent_at + mlc_delete_max_lag + mlc_delays_last();
	return held->settling.settled_at + mlc_delays_last();
}

/* The same, or later if that is too soon after the batch before it.  A lull counts as one delay. */
static double
paced_until(const MlcRepeats *repeats, const Repetition *held)
{
	int64		gap = Min(Max(held->sent_at - repeats->paced_sent_at, 0), mlc_delays_last());

	return Max((double) held_until(held), repeats->paced_at + (double) gap / HELD_PACE);
}

/* When the head of a queue is due.  The setting may have lost that queue's delay. */
static int64
due_at(MlcRepeats *repeats, int queue)
{
	int			last = mlc_delete_delays.n - 1;
	int			delay = last < 0 ? 0 : mlc_delete_delays.ms[Min(queue, last)];
	Repetition *head;

	if (dlist_is_empty(&repeats->queues[queue]))
		return PG_INT64_MAX;
	head = dlist_head_element(Repetition, node, &repeats->queues[queue]);
	if (queue < HELD)
		return head->sent_at + delay;
	if (must_make_room(repeats, queue))
		return repeats->stepped_at;
	if (queue == HELD && must_release(head))
		return repeats->stepped_at;
	return (int64) paced_until(repeats, head);
}

static int64
next_due(MlcRepeats *repeats)
{
	int64		next = PG_INT64_MAX;

	for (int i = 0; i <= RELEASED; i++)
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

/* ---- the position in Redis ---- */

/* Looks only at those that were released, or only at the others. */
static MlcVersion
oldest_in(dlist_head *queue, bool is_released, MlcVersion oldest)
{
	dlist_iter	iter;

	dlist_foreach(iter, queue)
	{
		const Repetition *repetition = dlist_container(Repetition, node, iter.cur);

		if (repetition->is_released == is_released)
			oldest = earlier(oldest, repetition->before);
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

void
mlc_repeat_release(XLogRecPtr lsn)
{
	release_to = lsn;
}

XLogRecPtr
mlc_repeat_settled_limit(XLogRecPtr lsn)
{
	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		if (destination->repeats && destination->repeats->released_from.lsn != InvalidXLogRecPtr)
			lsn = Min(lsn, destination->repeats->released_from.lsn);
	}
	return mlc_repeat_limit(lsn);
}

XLogRecPtr
mlc_repeat_timed_limit(XLogRecPtr lsn)
{
	XLogRecPtr	timed = lsn;

	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		if (destination->repeats && destination->repeats->timed_from.lsn != InvalidXLogRecPtr)
			timed = Min(timed, destination->repeats->timed_from.lsn);
	}
	return Max(timed, mlc_repeat_limit(lsn));
}

bool
mlc_repeat_has_lost_keys(bool with_held)
{
	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		foreach_ptr(MlcTarget, target, destination->repeats ? destination->targets : NIL)
		{
			MlcVersion	pending = with_held ? told_pending(destination->repeats, target) : destination->repeats->timed_from;

			if (with_held)
				pending = earlier(pending, destination->repeats->released_from);
			if (mlc_target_is_live(target) && pending.lsn != InvalidXLogRecPtr &&
				pending.tli == MLC_REPEAT_LOST_KEYS)
				return true;
		}
	}
	return false;
}

/* ---- taking notes ---- */

static MlcRepeats *
need_repeats(MlcDestination *destination)
{
	if (destination->repeats)
		return destination->repeats;
	destination->repeats = MemoryContextAllocZero(destination->context, sizeof(MlcRepeats));
	for (int i = 0; i <= RELEASED; i++)
		dlist_init(&destination->repeats->queues[i]);
	dlist_init(&destination->repeats->purging);
	return destination->repeats;
}

/* The commits lie between before and end. */
static Repetition *
enqueue(MlcDestination *destination, MlcVersion before, XLogRecPtr end, bool is_purge, const char *names, int len)
{
	Repetition *repetition = MemoryContextAlloc(destination->context, sizeof(Repetition) + len);
	MlcRepeats *repeats = need_repeats(destination);

	repetition->sent_at = mlc_clock_ms();
	repetition->before = before;
	repetition->dead_rows = mlc_slot_dead_rows();
	repetition->settling = mlc_settle_begin(end);
	repetition->is_purge = is_purge;
	repetition->is_only_if_late = false;
	repetition->is_released = false;
	repetition->len = len;
	memcpy(repetition->names, names, len);
	dlist_push_tail(&repeats->queues[0], &repetition->node);
	repeats->bytes += GetMemoryChunkSpace(repetition);
	repeats->timed_from = earlier(repeats->timed_from, before);
	foreach_ptr(MlcTarget, target, destination->targets)
		tell(repeats, target, earlier(told_pending(repeats, target), before));
	bring_deadline_forward(destination);
	return repetition;
}

static Repetition *
enqueue_purge(MlcDestination *destination, MlcVersion before, XLogRecPtr end, const MlcRelayRule *rule,
			  const StringInfoData *parts)
{
	StringInfoData text;
	Repetition *purge;

	initStringInfo(&text);
	appendBinaryStringInfo(&text, rule->signature, (int) strlen(rule->signature) + 1);
	if (parts)
		appendBinaryStringInfo(&text, parts->data, parts->len);
	purge = enqueue(destination, before, end, true, text.data, text.len);
	pfree(text.data);
	return purge;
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
		foreach_ptr(MlcRelayRule, rule, mlc_rulebook_deleting(target->server->serverid))
		{
			mlc_purge_log(rule, "It is not known which of its keys must be deleted again.");
			enqueue_purge(destination, before, before.lsn, rule, NULL);
		}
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

static bool
is_attach(const MlcBatchEvent *purge)
{
	return purge->parts == NULL && purge->version.lsn == purge->rule->distrusted.lsn;
}

/*
 * The first purge of a rule or of a server follows no change of rows.  But a standby may lack
 * changes from before it.
 */
static void
note_purge(MlcDestination *destination, MlcVersion before, XLogRecPtr end, const MlcBatchEvent *purge, bool is_first)
{
	if (is_first && !mlc_standbys_are_behind(end))
		return;
	if (!mlc_purge_is_held(purge, destination->server->serverid))
		enqueue_purge(destination, before, end, purge->rule, purge->parts)->is_only_if_late = is_first;
}

/* A server's first purge is in no batch.  While it is pending, each connection begins before it. */
static void
note_first_purge(MlcDestination *destination)
{
	Oid			server = destination->server->serverid;

	foreach_ptr(MlcTarget, target, destination->targets)
	{
		MlcBatchEvent purge = {.op = MLC_OP_TRUNCATE,.version = target->frontier->began_at};

		if (purge.version.lsn == InvalidXLogRecPtr || !mlc_target_is_live(target))
			continue;
		target->frontier->began_at = nothing;
		if (!mlc_joining_came_after(server, purge.version.lsn))
			continue;
		foreach_ptr(MlcRelayRule, rule, mlc_rulebook_deleting(server))
		{
			purge.rule = rule;
			note_purge(destination, purge.version, purge.version.lsn, &purge, true);
		}
	}
}

void
mlc_repeat_note(MlcDestination *destination, const MlcBatch *batch)
{
	List	   *deleting = mlc_rulebook_deleting(destination->server->serverid);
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
	foreach_ptr(MlcBatchEvent, event, mlc_plan_select(batch, destination->server->serverid, before))
	{
		if (deletes_key(event, deleting))
			appendBinaryStringInfo(&keys, event->key, (int) event->keylen + 1);
		else if (event->op == MLC_OP_TRUNCATE && stays_attached(event->rule, deleting))
			note_purge(destination, before, batch->applying.lsn, event, is_attach(event));
	}
	if (keys.len > 0)
		enqueue(destination, before, batch->applying.lsn, false, keys.data, keys.len);
	pfree(keys.data);
}

/* ---- late readers ---- */

static void
note_settled(MlcRepeats *repeats)
{
	dlist_iter	iter;

	for (int i = 0; i <= RELEASED; i++)
	{
		dlist_foreach(iter, &repeats->queues[i])
			mlc_settle_update(&dlist_container(Repetition, node, iter.cur)->settling);
	}
}

/* It holds a copy, since a purge is in the list "purging" meanwhile. */
static void
hold(MlcDestination *destination, int queue, const Repetition *done)
{
	Repetition *copy = MemoryContextAlloc(destination->context, sizeof(Repetition) + done->len);

	memcpy(copy, done, sizeof(Repetition) + done->len);
	copy->is_only_if_late = false;
	copy->is_released = queue == RELEASED;
	dlist_push_tail(&destination->repeats->queues[queue], &copy->node);
	destination->repeats->held_bytes += GetMemoryChunkSpace(copy);
}

static void
hold_if_late(MlcDestination *destination, const Repetition *done)
{
	int64		settled_at = done->settling.settled_at;

	if (!mlc_delays_await_readers())
		return;
	if (settled_at != 0 && settled_at + mlc_delays_last() / 2 <= destination->repeats->stepped_at)
		return;
	hold(destination, HELD, done);
}

static void
report_early(const MlcDestination *destination, const char *detail)
{
	(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_DELETED_EARLY, destination->server->name, detail,
							  "Raise that setting, and call mlcache.invalidate_pattern() once the standbys have caught up.");
}

/* The batch has left HELD or RELEASED, and is about to be sent. */
static void
end_hold(MlcDestination *destination, int queue, Repetition *held)
{
	MlcRepeats *repeats = destination->repeats;
	double		due = paced_until(repeats, held);
	bool		lacks_memory = must_make_room(repeats, queue);

	repeats->held_bytes -= GetMemoryChunkSpace(held);
	if ((int64) due <= repeats->stepped_at)
	{
		repeats->paced_at = due;
		repeats->paced_sent_at = held->sent_at;
	}

	/* One that has waited only for its turn is not early. */
	if (held_until(held) <= repeats->stepped_at)
		return;
	if (lacks_memory)
	{
		report_early(destination, "The deletions that wait for a standby or an older transaction have filled mlcache.relay_work_mem. The oldest were sent early, so their keys can keep old rows.");
		return;
	}
	if (holds_too_much_wal(held))
		report_early(destination, "The deletions that wait for a standby or an older transaction have held a quarter of max_slot_wal_keep_size or mlcache.slot_max_retained. The oldest were sent early, and their keys can keep old rows if the relay restarts or loses Redis before the wait is over.");
	hold(destination, RELEASED, held);
}

/* ---- deleting ---- */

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

static void
purge_again(MlcTarget *target, Repetition *purge)
{
	const char *signature = purge->names;
	int			skip = (int) strlen(signature) + 1;
	StringInfoData parts = {.data = purge->names + skip,.len = purge->len - skip};
	MlcVersion	now = target->frontier->applied;

	purge->floor = ++now.lsn;
	foreach_ptr(MlcRelayRule, rule, mlc_rulebook_deleting(target->server->serverid))
	{
		if (strcmp(rule->signature, signature) == 0 && !mlc_void_covers(target, signature, now))
			mlc_void_take_parts(target, signature, now, parts.len > 0 ? &parts : NULL);
	}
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

	while (due_at(repeats, queue) <= repeats->stepped_at && list_length(keys) < KEYS_A_STEP)
	{
		dlist_node *node = dlist_pop_head_node(&repeats->queues[queue]);
		Repetition *due = dlist_container(Repetition, node, node);

		if (!due->is_released)
			owed.before = earlier(owed.before, due->before);
		for (int at = 0; !due->is_purge && at < due->len; at += (int) strlen(due->names + at) + 1)
			keys = lappend(keys, due->names + at);
		if (queue >= HELD)
			end_hold(destination, queue, due);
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
	if (keys != NIL)
		unlink_keys(destination, keys, owed);
	foreach_ptr(Repetition, done, finished)
	{
		if (done->is_purge && !done->is_only_if_late && targets != NIL)
		{
			purge_again(linitial(targets), done);
			dlist_push_tail(&repeats->purging, &done->node);
		}
		else
			pfree(done);
	}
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
	if (repeats->stepped_at >= repeats->told_at + TELL_PAUSE)
	{
		MlcVersion	oldest = oldest_in(&repeats->purging, false, missed.before);

		for (int i = 0; i < MLC_MAX_DELAYS; i++)
			oldest = oldest_in(&repeats->queues[i], false, oldest);
		repeats->timed_from = oldest;
		oldest = oldest_in(&repeats->queues[HELD], false, oldest);
		repeats->released_from = oldest_in(&repeats->purging, true, nothing);
		repeats->released_from = oldest_in(&repeats->queues[RELEASED], true, repeats->released_from);
		repeats->told_at = repeats->stepped_at;
		foreach_ptr(MlcTarget, target, destination->targets)
			tell(repeats, target, oldest);
	}
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (mlc_target_is_live(target))
			live = lappend(live, target);
	}
	for (int i = 0; i <= RELEASED; i++)
		run_queue(destination, i, live);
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
mlc_repeat_run(void)
{
	bool		has_looked = mlc_rulebook_any_deletes() && mlc_settle_look();

	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		MemoryContext context;
		MemoryContext old;

		if (has_looked && destination->repeats)
			note_settled(destination->repeats);
		make_up_for_lost_keys(destination);
		note_first_purge(destination);
		if (!may_step(destination))
		{
			bring_deadline_forward(destination);
			continue;
		}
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
		int64		left = destination->repeats ? next_due(destination->repeats) - mlc_clock_ms() : limit;

		if (destination->repeats && destination->repeats->bytes > 0 && mlc_delays_await_readers())
			left = Min(left, mlc_settle_pause());
		limit = Min(limit, Max(left, STEP_PAUSE));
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
