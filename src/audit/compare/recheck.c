/*-------------------------------------------------------------------------
 *
 * audit/compare/recheck.c
 *	  Suspects: copies that differ from their rows, until it is known why.
 *
 * When is a difference a proof?  The order of steps is
 *
 *	 1. entry and guard are read, by one command;
 *	 2. a new snapshot is taken and the row read with it;
 *	 3. the end of WAL is noted: P;
 *	 4. the server has applied everything up to P;
 *	 5. entry and guard are read again, and are letter by letter the same;
 *	 6. the row is read with another new snapshot, and differs still.
 *
 * The content of the entry was visible before step 1, so the snapshot of step 2
 * sees it or something newer.  If that is newer, the change was visible in
 * step 2, so its commit record lies before P; the relay has applied it by
 * step 4, which removes the entry or sets it anew under another version, and a
 * reader's lease from before has died with it.  So an entry that is the same
 * in step 5 had to equal the row of step 2.  Step 6 is for two fills that
 * cannot be told apart, which takes a row that went there and back while no
 * WAL was written between the fills: the new snapshot then finds them equal.
 *
 * So the load does not matter: a key that changes all the time shows another
 * guard in step 5, and is asked again, MAX_ROUNDS times at most; one that was
 * another each time is being kept up to date.
 *
 * A loader may read other tables, or say something new each time: with one,
 * the row must be the same in steps 2 and 6.  An entry that is missing has no
 * version; there the row must be the same tuple in both snapshots, since then
 * it has been there all the time; and the relay must have had nothing left to load
 * again, which it does after it has called a change applied.
 *
 * That an entry has no valid guard needs no proof, since both are read at once.
 * But Redis may evict a guard alone, so an entry without any is a violation only
 * if its value is wrong too, and that takes the proof above.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/commit_ts.h"
#include "access/transam.h"
#include "access/xlog.h"
#include "audit/compare/recheck.h"
#include "base/fault.h"
#include "base/grow.h"
#include "base/hash.h"
#include "base/process.h"
#include "base/wal.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "rule/access.h"
#include "shm/delivery.h"
#include "shm/segment.h"
#include "storage/condition_variable.h"
#include "storage/ipc.h"
#include "utils/inval.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#define MAX_ROUNDS 30
#define PAUSE 100				/* ms between two looks at missing entries */
#define LOOK_AGAIN 20			/* ms: the state of a server wakes nobody */

typedef struct Suspect
{
	char	   *key;
	uint32		keylen;
	MlcVerdict	verdict;
	int			round;
	bool		kept;
	uint64		reloaded;		/* as of the first round; max: before it */
	uint64		digest;			/* of entry and guard */
	size_t		entrylen;
	uint64		row_digest;
	MlcRow		row;			/* which tuple; the payload is gone */
} Suspect;

struct MlcSuspects
{
	MlcAudit   *audit;
	MlcRule    *rule;
	MlcRows    *rows;
	MlcRemote  *remote;
	MemoryContext owner;
	MemoryContext context;		/* of the suspects at hand */
	int			n;
	int			size;
	Suspect    *list;
	XLogRecPtr	position;		/* P of the last one */
	bool		hopeless;		/* the relay was waited for in vain */
	bool		calm;			/* in this round, it had nothing to load again */
	uint64		reloaded;		/* as of this round */
	HTAB	   *reported;		/* hashes of keys; NULL: none */
};

MlcSuspects *
mlc_recheck_begin(MlcAudit *audit, MlcRule *rule, MlcRows *rows,
				  MlcRemote *remote)
{
	MlcSuspects *suspects = palloc0(sizeof(MlcSuspects));

	suspects->audit = audit;
	suspects->rule = rule;
	suspects->rows = rows;
	suspects->remote = remote;
	suspects->owner = CurrentMemoryContext;
	suspects->context = AllocSetContextCreate(CurrentMemoryContext,
											  "mlcache audit suspects",
											  ALLOCSET_DEFAULT_SIZES);
	return suspects;
}

int
mlc_recheck_count(MlcSuspects *suspects)
{
	return suspects->n;
}

static void
add(MlcSuspects *suspects, const MlcCopy *copy, MlcVerdict verdict, int round,
	XLogRecPtr position)
{
	MemoryContext old = MemoryContextSwitchTo(suspects->context);
	Suspect    *suspect;

	suspects->list = mlc_grow(suspects->context, suspects->list, suspects->n,
							  &suspects->size, sizeof(Suspect));
	suspect = &suspects->list[suspects->n++];
	suspect->key = pnstrdup(copy->key, copy->keylen);
	suspect->keylen = copy->keylen;
	suspect->verdict = verdict;
	suspect->round = round;
	suspect->kept = copy->kept;
	suspect->reloaded = PG_UINT64_MAX;
	suspect->digest = mlc_copy_digest(copy);
	suspect->entrylen = copy->entrylen;
	suspect->row = copy->row;
	suspect->row_digest = mlc_row_digest(&copy->row);
	suspects->position = Max(suspects->position, position);
	MemoryContextSwitchTo(old);
}

void
mlc_recheck_add(MlcSuspects *suspects, const MlcCopy *copy,
				MlcVerdict verdict, bool ordered, XLogRecPtr position)
{
	add(suspects, copy, verdict, 0, position);

	/* nothing is the same as this */
	if (!ordered)
		suspects->list[suspects->n - 1].digest = 0;
}

/* ---- waiting for the relay ---- */

static bool
has_applied(MlcRelayShared *relay, Oid serverid, XLogRecPtr position, bool for_refill)
{
	bool		applied = true;
	int			n = 0;

	/* of a cluster, every master */
	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	for (int i = 0; i < MLC_MAX_TARGETS; i++)
	{
		MlcTargetStat *stat = &relay->targets[i];

		if (stat->state == MLC_TARGET_UNUSED || stat->serverid != serverid)
			continue;
		n++;
		applied = applied && stat->state == MLC_TARGET_ARMED &&
			stat->applied_tli == GetWALInsertionTimeLine() &&
			(for_refill ? stat->refill_lsn : stat->applied_lsn) >= position;
	}
	LWLockRelease(mlc_shared->lock);
	return n > 0 && applied;
}

static bool
wait_for_relay(Oid serverid, XLogRecPtr position, int timeout, bool for_refill)
{
	MlcRelayShared *relay = mlc_segment_my_relay();
	TimestampTz end = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), timeout);
	bool		applied;

	if (relay == NULL)
		return false;
	if (has_applied(relay, serverid, position, for_refill))
		return true;

	/* what no commit has flushed, pruning say, the relay would not get to see */
	XLogFlush(position);
	pg_atomic_fetch_add_u32(&relay->hurry, 1);
	PG_ENSURE_ERROR_CLEANUP(mlc_delivery_end_hurry, PointerGetDatum(relay));
	{
		mlc_segment_wake(relay);
		ConditionVariablePrepareToSleep(&relay->progress);
		while (!(applied = has_applied(relay, serverid, position, for_refill)) &&
			   GetCurrentTimestamp() < end)
			(void) ConditionVariableTimedSleep(&relay->progress, LOOK_AGAIN,
											   PG_WAIT_EXTENSION);
		ConditionVariableCancelSleep();
	}
	PG_END_ENSURE_ERROR_CLEANUP(mlc_delivery_end_hurry, PointerGetDatum(relay));
	mlc_delivery_end_hurry(0, PointerGetDatum(relay));
	return applied;
}

bool
mlc_recheck_wait(Oid serverid, XLogRecPtr position, int timeout)
{
	return wait_for_relay(serverid, position, timeout, false);
}

bool
mlc_recheck_wait_to_refill(Oid serverid, XLogRecPtr position, int timeout)
{
	return wait_for_relay(serverid, position, timeout, true);
}

/* ---- reporting ---- */

static const char *
describe(MlcSuspects *suspects, const MlcCopy *copy, MlcFinding *finding)
{
	switch (finding->verdict)
	{
		case MLC_VERDICT_STALE:
			if (copy->entry == NULL)
				return "The cache says that there is no such row, but the row exists.";
			return suspects->rule->loader ?
				"The loader returns a different value." : "The cached value differs from the row.";
		case MLC_VERDICT_MISSING:
			return "The row is not cached.";
		case MLC_VERDICT_ORPHAN:
			return copy->row.state == MLC_ROW_FOREIGN ?
				"No row can have this key." : "There is no such row.";
		case MLC_VERDICT_CORRUPT:
			return copy->type ? psprintf("The key holds a Redis %s, not a string.", copy->type) :
				"The cached value is not valid JSON.";
		case MLC_VERDICT_UNGUARDED:
			if (copy->entry == NULL)
				return "Another program has overwritten the record that mlcache stores beside the key.";
			switch (copy->kind)
			{
				case MLC_GUARD_NONE:
					return "Redis lacks the record that mlcache stores beside each value.";
				case MLC_GUARD_GARBAGE:
					return "Another program has overwritten the record that mlcache stores beside the key.";
				default:
					return "The record that mlcache stores beside the key says that no value is cached.";
			}
		case MLC_VERDICT_UNKNOWN:
			return "The query returns a different value, but its result can change although no row does.";
		default:
			return "";
	}
}

/* Could the clock or a volatile function have caused this difference, as the document's ttl allows? */
static bool
is_allowed_by_ttl(const MlcRule *rule, const MlcCopy *copy, MlcVerdict verdict)
{
	bool		row_is_gone = verdict == MLC_VERDICT_ORPHAN && copy->row.state == MLC_ROW_NONE;

	return (verdict == MLC_VERDICT_STALE || row_is_gone) && mlc_access_changes_by_itself(rule);
}

/* Does the entry lack a guard, but would be no finding if it had one? */
static bool
lacks_only_guard(const MlcSuspects *suspects, const MlcCopy *copy)
{
	MlcCopy		guarded = *copy;
	MlcVerdict	verdict;

	if (copy->entry == NULL || copy->kind != MLC_GUARD_NONE)
		return false;
	guarded.kind = MLC_GUARD_ENTRY;
	verdict = mlc_copy_judge(&guarded, mlc_rows_are_comparable(suspects->rows));
	return verdict == MLC_VERDICT_FRESH || verdict == MLC_VERDICT_UNKNOWN || is_allowed_by_ttl(suspects->rule, copy, verdict);
}

static void
report(MlcSuspects *suspects, const MlcCopy *copy, MlcVerdict verdict,
	   XLogRecPtr position)
{
	MlcFinding	finding;
	bool		found;

	/* a scan may meet a key twice */
	if (suspects->reported == NULL)
		suspects->reported = mlc_hash_create(suspects->owner, "mlcache audit findings", 256, sizeof(uint64), sizeof(uint64));
	(void) hash_search(suspects->reported, &copy->hash, HASH_ENTER, &found);
	if (found)
		return;

	memset(&finding, 0, sizeof(finding));
	finding.rule = suspects->rule;
	finding.server = suspects->remote->server;
	finding.link = suspects->remote->link;
	finding.key = copy->key;
	finding.keylen = copy->keylen;
	finding.verdict = is_allowed_by_ttl(suspects->rule, copy, verdict) ? MLC_VERDICT_UNKNOWN : verdict;
	finding.has_cached = copy->kind == MLC_GUARD_ENTRY ||
		copy->kind == MLC_GUARD_ABSENT;
	finding.lo = copy->lo;
	finding.hi = copy->hi;
	finding.is_harmless = lacks_only_guard(suspects, copy);
	if (copy->row.state == MLC_ROW_FOUND && verdict != MLC_VERDICT_UNGUARDED)
	{
		finding.has_row = true;
		finding.row.tli = GetWALInsertionTimeLine();
		finding.row.lsn = position;
		finding.xmin = copy->row.xmin;
		if (track_commit_timestamp && TransactionIdIsNormal(finding.xmin) &&
			!TransactionIdGetCommitTsData(finding.xmin, &finding.committed, NULL))
			finding.committed = 0;
	}
	finding.detail = describe(suspects, copy, &finding);
	if (finding.verdict == MLC_VERDICT_UNKNOWN)
		suspects->audit->incomparable++;
	else
		suspects->audit->counts[verdict]++;

	/* This keeps mlc_walk_publish() from counting a violation. */
	suspects->audit->told_violations += finding.is_harmless;
	suspects->audit->report(suspects->audit->arg, &finding);
}

/* ---- settling ---- */

/* Somebody may have changed the rule, and with it what is right. */
static bool
rule_stands(MlcRule *rule)
{
	MlcRule    *now;

	AcceptInvalidationMessages();
	now = mlc_rule_by_id(rule->id);
	return now != NULL && now->secret == rule->secret;
}

static bool
is_same_tuple(const MlcRow *a, const MlcRow *b)
{
	return a->xmin == b->xmin && a->tableoid == b->tableoid &&
		ItemPointerEquals((ItemPointer) &a->tid, (ItemPointer) &b->tid);
}

static bool
is_proven(MlcSuspects *suspects, const Suspect *suspect, const MlcCopy *copy,
		  MlcVerdict verdict)
{
	if (copy->type)
		return true;
	if (verdict == MLC_VERDICT_UNGUARDED && (copy->kind != MLC_GUARD_NONE || lacks_only_guard(suspects, copy)))
		return true;
	if (verdict == MLC_VERDICT_MISSING)
		return suspect->verdict == MLC_VERDICT_MISSING &&
			is_same_tuple(&suspect->row, &copy->row) &&
			(suspects->calm || suspects->reloaded > suspect->reloaded);
	if (suspect->digest != mlc_copy_digest(copy) &&
		!MLC_FAULT_SKIP("audit-same-entry"))
		return false;
	return suspects->rule->loader == NULL ||
		suspect->row_digest == mlc_row_digest(&copy->row);
}

static void
look_for_types(MlcSuspects *suspects, MlcCopy *copies, int n)
{
	MlcCopy   **odd = palloc(sizeof(MlcCopy *) * n);
	const char **types = palloc(sizeof(char *) * n);
	int			nodd = 0;

	for (int i = 0; i < n; i++)
		if (copies[i].entry == NULL && (copies[i].kind == MLC_GUARD_NONE ||
										copies[i].kind == MLC_GUARD_ENTRY))
			odd[nodd++] = &copies[i];
	mlc_remote_types(suspects->remote, odd, nodd, types);
	for (int i = 0; i < nodd; i++)
		if (strcmp(types[i], "none") != 0 && strcmp(types[i], "string") != 0)
			odd[i]->type = types[i];
}

/* Entries and guards once more, from where they came. */
static void
read_again(MlcSuspects *suspects, MlcCopy *copies, int n)
{
	if (suspects->remote->link == NULL)
	{
		for (int i = 0; i < n; i++)
			mlc_copy_from_l1(&copies[i], suspects->rule, NULL);
		return;
	}
	mlc_remote_ask_copies(suspects->remote, copies, n);
	mlc_remote_copies(suspects->remote, copies, n);
	mlc_copy_parse_guards(copies, n);
	look_for_types(suspects, copies, n);
}

/* One round; those that are neither guilty nor innocent yet stay. */
static void
settle_once(MlcSuspects *suspects)
{
	MlcRelayShared *relay = mlc_segment_my_relay();
	MlcAudit   *audit = suspects->audit;
	MemoryContext round = suspects->context;
	int			n = suspects->n;
	Suspect    *list = suspects->list;
	MlcCopy    *copies;
	XLogRecPtr	position;
	int			outages;

	MemoryContextSwitchTo(round);
	copies = palloc0(sizeof(MlcCopy) * n);
	for (int i = 0; i < n; i++)
	{
		mlc_copy_key(&copies[i], list[i].key, list[i].keylen);
		copies[i].kept = list[i].kept;
		copies[i].expected_len = list[i].entrylen;
	}
	MLC_FAULT("audit-before-recheck");
	outages = suspects->remote->outages;
	suspects->reloaded = relay ? pg_atomic_read_u64(&relay->reloaded) : 0;
	suspects->calm = relay != NULL && pg_atomic_read_u32(&relay->reloads) == 0;
	pg_read_barrier();
	read_again(suspects, copies, n);

	/* what is to be loaded again may have been lost after we looked for it */
	if (outages != suspects->remote->outages)
		suspects->calm = false;

	MLC_FAULT("audit-before-rows");
	mlc_copy_push_snapshot();
	mlc_rows_load(suspects->rows, copies, n);
	position = mlc_wal_insert_end();
	PopActiveSnapshot();

	/* the next round's suspects, in a context of their own */
	suspects->context = AllocSetContextCreate(suspects->owner,
											  "mlcache audit suspects",
											  ALLOCSET_DEFAULT_SIZES);
	suspects->n = 0;
	suspects->list = NULL;
	suspects->position = InvalidXLogRecPtr;

	if (rule_stands(suspects->rule))
		for (int i = 0; i < n; i++)
		{
			MlcVerdict	verdict = mlc_copy_judge(&copies[i],
												 mlc_rows_are_comparable(suspects->rows));

			audit->has_unloaded |= copies[i].row.state == MLC_ROW_UNKNOWN;
			if (verdict == MLC_VERDICT_FRESH || verdict == MLC_VERDICT_NOTHING)
				audit->counts[MLC_VERDICT_FRESH] += verdict == MLC_VERDICT_FRESH && !list[i].kept;
			else if (verdict == MLC_VERDICT_UNKNOWN)
				audit->incomparable++;
			else if (is_proven(suspects, &list[i], &copies[i], verdict))
				report(suspects, &copies[i], verdict, position);
			else if (list[i].round < MAX_ROUNDS)
			{
				add(suspects, &copies[i], verdict, list[i].round + 1, position);
				suspects->list[suspects->n - 1].reloaded =
					Min(list[i].reloaded, suspects->reloaded);
			}
			else if (suspects->rule->loader || list[i].kept)
				audit->unsettled++;
			else
			{
				/*
				 * set anew between any two looks: alive, if never caught
				 * equal
				 */
				audit->incomparable++;
			}
		}
	MemoryContextSwitchTo(suspects->owner);
	MemoryContextDelete(round);
}

void
mlc_recheck_settle(MlcSuspects *suspects)
{
	MemoryContext old = MemoryContextSwitchTo(suspects->owner);

	while (suspects->n > 0)
	{
		CHECK_FOR_INTERRUPTS();
		if (!MLC_FAULT_SKIP("audit-wait") &&
			!mlc_recheck_wait(suspects->remote->serverid, suspects->position,
							  suspects->hopeless ? 0 : suspects->audit->timeout))
		{
			suspects->hopeless = true;
			suspects->audit->unsettled += suspects->n;
			MemoryContextReset(suspects->context);
			suspects->n = 0;
			suspects->list = NULL;
			suspects->position = InvalidXLogRecPtr;
			break;
		}
		settle_once(suspects);
		if (suspects->n > 0 && suspects->list[0].kept)
			mlc_process_nap(PAUSE); /* lets the relay get on */
	}
	MemoryContextSwitchTo(old);
}
