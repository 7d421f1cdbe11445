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
 * queue, until the last delay after it settles.  That queue never pauses delivery.
 *
 * The queues are in memory.  The state in Redis has a position, "pending", that lies before
 * every commit with a deletion to come, and the slot does not pass it.  A target that
 * connects is taken back to it (arming.c), so those commits are delivered again.  The
 * position moves only when all that was sent has been answered, and it reaches a replica
 * behind the deletions.  So keys can be passed over while their target is down.
 *
 * A held batch must cost neither the slot nor the removal of dead catalog rows.  Before
 * it would, it is released: the slot may pass it, though "pending" does not.  Only memory has its
 * keys then, so it stays there until Redis has a later "pending".  If a target connects with a
 * "pending" that neither the slot nor memory reaches back to, the timed deletions were the last, and
 * health() says so.  A purge in their place would empty the cache at an ordinary restart.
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
#define SENT (HELD + 1)			/* released batches that "pending" has yet to
								 * pass */
#define STEP_PAUSE 10			/* ms, so that batches share commands */
#define TELL_PAUSE 200			/* ms between two moves of "pending" */
#define KEYS_A_STEP (4 * MLC_BATCH_EVENTS)	/* from each queue */
#define PURGE_ADVICE \
	"Once the standbys have caught up, call mlcache.invalidate_pattern() for the keys of each rule with the action \"delete\"." \
	" It deletes all that match, also those of an unconfirmed rule."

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
	dlist_head	queues[SENT + 1];
	dlist_head	purging;		/* purges that have left the last queue */
	MlcUnlinks	unlinks;
	Size		bytes;			/* in the queues of the delays */
	Size		held_bytes;		/* in HELD and SENT */
	MlcVersion	timed_from;		/* what "pending" would be without HELD */
	MlcVersion	released_from;	/* before the released batches that are to go */
	MlcVersion	unreleased_from;	/* and before the others */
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

static bool
must_make_room(const MlcRepeats *repeats)
{
	return repeats->held_bytes > (Size) mlc_relay_work_mem * 1024;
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
	return must_make_room(repeats) ? repeats->stepped_at : held_until(head);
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

/* The given position, or an earlier one before the deletions that the live targets are owed. */
static XLogRecPtr
limit_by_pending(XLogRecPtr lsn, bool with_released)
{
	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		const MlcRepeats *repeats = destination->repeats;

		if (repeats == NULL)
			continue;
		foreach_ptr(MlcTarget, target, destination->targets)
		{
			MlcVersion	pending = told_pending(repeats, target);

			if (repeats->released_from.lsn != InvalidXLogRecPtr)
				pending = with_released ? earlier(pending, repeats->released_from) : repeats->unreleased_from;
			if (mlc_target_is_live(target) && pending.lsn != InvalidXLogRecPtr)
				lsn = Min(lsn, pending.lsn);
		}
	}
	return lsn;
}

XLogRecPtr
mlc_repeat_limit(XLogRecPtr lsn)
{
	return limit_by_pending(lsn, false);
}

XLogRecPtr
mlc_repeat_settled_limit(XLogRecPtr lsn)
{
	return limit_by_pending(lsn, true);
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
	return Max(timed, mlc_repeat_settled_limit(lsn));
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
	for (int i = 0; i <= SENT; i++)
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
	repeats->unreleased_from = earlier(repeats->unreleased_from, before);

	/*
	 * A target with a new nonce has not been told of the released batches
	 * yet.
	 */
	before = earlier(before, repeats->released_from);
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

static void
report_dropped(const MlcDestination *destination)
{
	(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_DELETED_EARLY, destination->server->name,
							  "Deletions that waited for a standby or an older transaction have been dropped by a restart or new options, after the slot had let go of them. Their keys can keep old rows.",
							  PURGE_ADVICE);
}

/*
 * A lost "pending" may have lain before released batches.  So a purge in doubt is repeated.  It spares
 * unconfirmed rules, which have lost deletions if a standby lacks what the slot has passed, and memory does too.
 */
static void
make_up_for_lost_pending(MlcDestination *destination)
{
	Oid			server = destination->server->serverid;

	foreach_ptr(MlcTarget, target, destination->targets)
	{
		MlcVersion	before = target->frontier->applied;

		if (!target->frontier->may_lack_held || !mlc_target_is_live(target))
			continue;
		target->frontier->may_lack_held = false;
		foreach_ptr(MlcRelayRule, rule, mlc_rulebook_deleting(server))
		{
			if (!mlc_rulebook_is_held(rule, server))
				enqueue_purge(destination, before, before.lsn, rule, NULL);
			else if (need_repeats(destination)->released_from.lsn == InvalidXLogRecPtr && mlc_standbys_are_behind(mlc_slot_confirmed()))
				report_dropped(destination);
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

	for (int i = 0; i <= HELD; i++)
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
	dlist_push_tail(&destination->repeats->queues[queue], &copy->node);
	destination->repeats->held_bytes += GetMemoryChunkSpace(copy);
}

static bool
is_late(const MlcRepeats *repeats, const Repetition *done)
{
	int64		settled_at = done->settling.settled_at;

	if (!mlc_delays_await_readers())
		return false;
	return settled_at == 0 || settled_at + mlc_delays_last() / 2 > repeats->stepped_at;
}

/* The batch has left the queue of the last delay, and is about to be sent. */
static void
end_delays(MlcDestination *destination, Repetition *done)
{
	destination->repeats->bytes -= GetMemoryChunkSpace(done);
	if (is_late(destination->repeats, done))
		hold(destination, HELD, done);
}

/* The same for HELD. */
static void
end_hold(MlcDestination *destination, Repetition *held)
{
	destination->repeats->held_bytes -= GetMemoryChunkSpace(held);
	if (held_until(held) > destination->repeats->stepped_at)
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_DELETED_EARLY, destination->server->name,
								  "The deletions that wait for a standby or an older transaction have filled mlcache.relay_work_mem. The oldest were sent early, so their keys can keep old rows.",
								  "Raise that setting. " PURGE_ADVICE);
	else if (held->is_released)
		hold(destination, SENT, held);
}

/* ---- batches that the slot may pass ---- */

void
mlc_repeat_release(XLogRecPtr lsn)
{
	release_to = lsn;
}

static bool
must_release(const Repetition *waiting)
{
	if (waiting->before.lsn < release_to)
		return true;

	/*
	 * PostgreSQL keeps only one candidate for restart_lsn, which therefore
	 * trails twice as far as the confirmed position.  So a quarter of the
	 * limit takes the slot to half of it.
	 */
	if (mlc_intake_position().lsn > waiting->before.lsn + mlc_slot_retention_limit() / 4)
		return true;

	/* The window counts dead rows only from when they are released. */
	return mlc_slot_max_dead_rows >= 0 && mlc_slot_dead_rows() - waiting->dead_rows > (uint64) mlc_slot_max_dead_rows;
}

static void
release_batches(MlcRepeats *repeats)
{
	dlist_iter	iter;

	dlist_foreach(iter, &repeats->queues[HELD])
	{
		Repetition *held = dlist_container(Repetition, node, iter.cur);

		held->is_released |= must_release(held);
	}
}

/* Do all targets that the slot waits for have the "pending" that they were last told? */
static bool
all_have_answered(const MlcDestination *destination)
{
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (target->state == MLC_TARGET_GIVEN_UP)
			continue;
		if (!mlc_target_is_live(target))
			return false;
		if (strcmp(destination->repeats->told[target->number].nonce, target->frontier->nonce) != 0)
			return false;
	}
	return true;
}

/* All have answered.  So what "pending" has yet to pass may go too, if memory is short. */
static void
forget_sent(MlcRepeats *repeats)
{
	MlcVersion	pending = earlier(repeats->released_from, repeats->unreleased_from);

	while (!dlist_is_empty(&repeats->queues[SENT]))
	{
		Repetition *sent = dlist_head_element(Repetition, node, &repeats->queues[SENT]);
		bool		is_passed = pending.lsn == InvalidXLogRecPtr || sent->before.lsn < pending.lsn;

		if (!is_passed && !must_make_room(repeats))
			return;
		repeats->held_bytes -= GetMemoryChunkSpace(sent);
		dlist_delete(&sent->node);
		pfree(sent);
	}
}

/* Queues again what a target may have missed since "pending".  Returns false if memory does not reach back. */
static bool
requeue_sent(MlcRepeats *repeats, XLogRecPtr pending)
{
	MlcVersion	kept_from = oldest_in(&repeats->queues[SENT], true, repeats->released_from);

	if (kept_from.lsn == InvalidXLogRecPtr || kept_from.lsn > pending)
		return false;
	repeats->released_from = kept_from;
	while (!dlist_is_empty(&repeats->queues[SENT]))
	{
		dlist_node *node = dlist_tail_node(&repeats->queues[SENT]);

		dlist_delete(node);
		dlist_push_head(&repeats->queues[HELD], node);
	}
	return true;
}

/* For the targets that have just connected with a "pending" that the slot has passed. */
static void
make_up_for_slot(MlcDestination *destination)
{
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		MlcFrontier *frontier = target->frontier;

		if (frontier->passed_pending == InvalidXLogRecPtr || !mlc_target_is_live(target))
			continue;
		if (!requeue_sent(need_repeats(destination), frontier->passed_pending) && !frontier->has_lost_keys)
			report_dropped(destination);
		frontier->passed_pending = InvalidXLogRecPtr;
	}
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

		owed.before = earlier(owed.before, due->before);
		for (int at = 0; !due->is_purge && at < due->len; at += (int) strlen(due->names + at) + 1)
			keys = lappend(keys, due->names + at);
		if (queue == HELD)
			end_hold(destination, due);
		else if (is_last)
			end_delays(destination, due);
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

static void
move_pending(MlcDestination *destination, MlcVersion missed)
{
	MlcRepeats *repeats = destination->repeats;
	MlcVersion	unreleased = oldest_in(&repeats->purging, false, missed);
	MlcVersion	released = oldest_in(&repeats->purging, true, nothing);

	for (int i = 0; i < HELD; i++)
		unreleased = oldest_in(&repeats->queues[i], false, unreleased);
	repeats->timed_from = earlier(released, unreleased);
	unreleased = oldest_in(&repeats->queues[HELD], false, unreleased);
	released = oldest_in(&repeats->queues[HELD], true, released);
	repeats->unreleased_from = unreleased;
	repeats->released_from = released;
	repeats->told_at = repeats->stepped_at;
	foreach_ptr(MlcTarget, target, destination->targets)
		tell(repeats, target, earlier(released, unreleased));
}

/* All that was sent to the destination has been answered. */
static void
step(MlcDestination *destination)
{
	MlcRepeats *repeats = destination->repeats;
	MlcOwed		missed = mlc_unlink_retry(&repeats->unlinks, destination);
	MlcTarget  *first = linitial(destination->targets);
	bool		is_answered = all_have_answered(destination);
	List	   *live = NIL;

	show_deadline(destination, missed.due != 0 ? missed.due : next_due(repeats));
	forget_finished_purges(repeats, first->frontier->held);
	repeats->stepped_at = mlc_clock_ms();
	if (is_answered)
		forget_sent(repeats);
	if (repeats->stepped_at >= repeats->told_at + TELL_PAUSE)
	{
		if (is_answered)
			release_batches(repeats);
		move_pending(destination, missed.before);
	}
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (mlc_target_is_live(target))
			live = lappend(live, target);
	}
	for (int i = 0; i <= HELD; i++)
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
		make_up_for_slot(destination);
		make_up_for_lost_keys(destination);
		make_up_for_lost_pending(destination);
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
